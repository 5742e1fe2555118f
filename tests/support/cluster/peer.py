"""A fake peer that serves a repository as an httpx transport and can misbehave on demand."""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterable
from dataclasses import dataclass, field
from typing import Any

import httpx
import msgspec

from aeorsync.core.hashing import HASH_SIZE, parse_ids
from aeorsync.errors import AeorError
from aeorsync.node.cluster.pull.referrals import Referrals
from aeorsync.node.cluster.push_receiver import PushPolicy, PushReceiver, read_offer
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.transfer.deltas import DeltaEncoder
from aeorsync.remote.connection import Connection
from aeorsync.remote.peer import PeerClient
from aeorsync.wire.deltas import WANTS_TYPE, Delta, encode_delta, parse_wants
from aeorsync.wire.framing import Codec, Decoder, Frame, Kind, encode, encode_chunk
from aeorsync.wire.peers import ClockReply, HelloEvent, RootChangedEvent, WakeReply
from aeorsync.wire.push import OfferedChunksReply, OfferReply
from aeorsync.wire.sync import DiffEnd, DiffHeader, KeyedEntry, SourcesReply, pack
from aeorsync.wire.tree_nodes import NodesHeader
from tests.support.timing.loops import until

ADDRESS = "http://peer"

Frames = list[bytes]


@dataclass
class Request:
    """A request that the fake peer received."""

    path: str
    body: bytes
    headers: dict[str, str]
    query: str


class Body(httpx.AsyncByteStream):
    """A streamed response body."""

    def __init__(self, pieces: AsyncIterator[bytes]) -> None:
        self._pieces = pieces

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for piece in self._pieces:
            yield piece

    async def aclose(self) -> None:
        await self._pieces.aclose()  # type: ignore[attr-defined]


async def stream_pieces(pieces: Iterable[bytes]) -> AsyncIterator[bytes]:
    """Yield the pieces asynchronously."""
    for piece in pieces:
        yield piece


def make_response(status: int, body: bytes = b"", **headers: str) -> httpx.Response:
    """Return a response whose body is a single piece."""
    return httpx.Response(status, headers=headers, stream=Body(stream_pieces([body])))


@dataclass
class FakePeer(httpx.AsyncBaseTransport):
    """Implements the `/sync/*` protocol. Most attributes make the peer misbehave.

    Attributes:
        repository: The repository that the peer serves.
        page_size: The number of entries per diff page.
        clock_ms: Returns the peer's wall time.
        down: Whether to refuse connections.
        hang: The paths whose requests never get a response.
        withheld: The chunks to report as missing.
        items: Modifies the entries of a diff page.
        chunk: Encodes a chunk frame. If it returns None, the chunk is reported as missing.
        node: Modifies the body of a tree node.
        root: The root hash to claim in responses with tree nodes.
        frames: Modifies the frames of a response.
        deltas: Encodes a delta frame.
        status: A fixed status and body to respond with, by path.
        stance: The policy for offers that another node pushes.
        reply: Modifies the response to an offer.
        referrals: Answers node 1's requests for sources. Without it, the route does not exist.
    """

    repository: Repository
    page_size: int = 1000
    node_id: int = 0
    clock_ms: Callable[[], int] = lambda: 1_700_000_000_000
    down: bool = False
    hang: set[str] = field(default_factory=set)
    withheld: set[bytes] = field(default_factory=set)
    items: Callable[[list[KeyedEntry]], list[KeyedEntry]] = lambda items: items
    chunk: Callable[[StoredChunk], bytes | None] = lambda chunk: encode_chunk(
        chunk.id, Codec(chunk.codec), chunk.size, bytes(chunk.data)
    )
    node: Callable[[bytes], bytes] = lambda body: body
    root: bytes | None = None
    frames: Callable[[str, Frames], Frames] = lambda _, frames: frames
    deltas: Callable[[Delta], bytes] = encode_delta
    status: dict[str, tuple[int, bytes]] = field(default_factory=dict)
    stance: PushPolicy = field(default_factory=lambda: PushPolicy(pulls_from_peer=True))
    reply: Callable[[OfferReply], OfferReply] = lambda reply: reply
    offers: PushReceiver = field(default_factory=PushReceiver)
    referrals: Referrals | None = None
    requests: list[Request] = field(default_factory=list)
    listeners: list[asyncio.Queue[bytes]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.node_id = self.node_id or self.repository.head.node

    def remote(self, address: str = ADDRESS) -> PeerClient:
        """Return a client that is connected to this peer."""
        return PeerClient(Connection(address, lambda: "token", self))

    def requests_to(self, path: str) -> list[Request]:
        """Return the requests received for a path."""
        return [request for request in self.requests if request.path == path]

    def count(self, path: str) -> int:
        """Return the number of requests received for a path."""
        return len(self.requests_to(path))

    def json_bodies(self, path: str) -> list[dict[str, Any]]:
        """Return the decoded JSON bodies of the requests received for a path."""
        return [msgspec.json.decode(request.body) for request in self.requests_to(path)]

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        body = b"".join([piece async for piece in request.stream])  # type: ignore[union-attr]
        path = request.url.path
        self.requests.append(
            Request(path, body, dict(request.headers), request.url.query.decode())
        )
        if self.down:
            raise httpx.ConnectError("connection refused")
        if path in self.hang:
            await asyncio.Event().wait()
        if path in self.status:
            return make_response(*self.status[path])
        if path.startswith("/sync/offer"):
            return await self._handle_offer(path, body)
        if request.headers.get("content-type") == WANTS_TYPE:
            return self._frames_response("chunks", self._delta_frames(parse_wants(body)))
        if path == "/sync/sources" and self.referrals is not None:
            sources = self.referrals.refer(1, parse_ids(body), int(request.url.params["limit"]))
            return make_response(200, msgspec.json.encode(SourcesReply(sources)))
        route = self._routes().get(path)
        return make_response(404) if route is None else route(body)

    def _routes(self) -> dict[str, Callable[[bytes], httpx.Response]]:
        return {
            "/sync/clock": lambda body: self._clock(msgspec.json.decode(body)["t0"]),
            "/sync/diff": lambda body: self._frames_response(
                "diff", self._diff(msgspec.json.decode(body))
            ),
            "/sync/chunks": lambda body: self._frames_response("chunks", self._chunks(body)),
            "/sync/nodes": lambda body: self._frames_response("nodes", self._nodes(body)),
            "/sync/events": lambda _: httpx.Response(200, stream=Body(self._events())),
            "/sync/wake": lambda _: make_response(
                202, msgspec.json.encode(WakeReply(linked=self.stance.pulls_from_peer))
            ),
            "/sync/cycles": lambda _: make_response(200, b'{"noted":0}'),
            "/sync/leave": lambda _: make_response(200, b'{"removed":true}'),
        }

    async def _handle_offer(self, path: str, body: bytes) -> httpx.Response:
        async def frames() -> AsyncIterator[list[Frame]]:
            yield Decoder().feed(body)

        reply: OfferReply | OfferedChunksReply
        try:
            if path.endswith("chunks"):
                reply = await self.offers.receive_chunks(self.repository, frames())
            else:
                offer = await read_offer(frames())
                reply = await self.offers.receive_offer(self.repository, offer, self.stance)
                reply = self.reply(msgspec.structs.replace(reply, node_id=self.node_id))
        except AeorError as error:
            return make_response(error.status, msgspec.json.encode({"error": error.message}))
        return make_response(200, msgspec.json.encode(reply))

    def _frames_response(self, name: str, frames: Frames) -> httpx.Response:
        return httpx.Response(200, stream=Body(stream_pieces(self.frames(name, frames))))

    def _clock(self, t0: int) -> httpx.Response:
        now = self.clock_ms()
        reply = ClockReply(t0, now, now, self.node_id, self.repository.database_id, "test", 1)
        return make_response(200, msgspec.json.encode(reply))

    def _diff(self, query: dict[str, object]) -> Frames:
        head = self.repository.head
        mark = str(query.get("cursor") or f"list:0:{head.seq}")
        kind, at, seq, *last = mark.split(":")
        with self.repository.view() as view:
            if kind == "list":
                # Continue after the last key, like a real node, so deletions skip no entry.
                trees = enumerate((view.walk(system=True), view.tombstones(system=True)))
                placed = {f"{n}{item[0].hex()}": item for n, tree in trees for item in tree}
                left = [place for place in placed if [place] > last]
                items = [placed[place] for place in left[: self.page_size]]
                more, after = int(seq) < head.seq, f"feed:{seq}:0"
                if len(left) > self.page_size:
                    more = True
                    after = f"list:{int(at) + self.page_size}:{seq}:{left[self.page_size - 1]}"
            else:
                rows = self.repository.changes(int(at), self.page_size)
                keys = {row.key for row in rows if row.via != query.get("node_id")}
                entries = {**dict(view.walk(system=True)), **dict(view.tombstones(system=True))}
                items = [(key, entries[key]) for key in sorted(keys)]
                more = bool(rows) and rows[-1].seq < head.seq
                after = f"feed:{rows[-1].seq if rows else at}:0"
        root = head.root.hex()
        return [
            encode(
                Kind.HEADER,
                pack(DiffHeader(self.node_id, self.repository.database_id, root)),
            ),
            encode(Kind.ENTRIES, pack(self.items(items))),
            encode(Kind.END, pack(DiffEnd(after, more, root))),
        ]

    def _chunks(self, body: bytes) -> Frames:
        ids = [body[at : at + HASH_SIZE] for at in range(0, len(body), HASH_SIZE)]
        held = {chunk.id: chunk for chunk in self.repository.stored_chunks(ids)}
        given = held.keys() - self.withheld
        return self._wrap_chunk_frames(
            [(name, self.chunk(held[name]) if name in given else None) for name in ids]
        )

    def _delta_frames(self, wants: dict[bytes, tuple[bytes, ...]]) -> Frames:
        maker = DeltaEncoder(self.repository)
        sent: list[tuple[bytes, bytes | None]] = []
        for chunk in self.repository.stored_chunks(list(wants)):
            delta = maker.make(chunk, wants[chunk.id])
            frame = self.chunk(chunk) if delta is None else self.deltas(delta)
            sent.append((chunk.id, frame))
        return self._wrap_chunk_frames(sent)

    def _wrap_chunk_frames(self, sent: list[tuple[bytes, bytes | None]]) -> Frames:
        return [
            encode(Kind.HEADER, pack({})),
            *(frame for _, frame in sent if frame is not None),
            encode(Kind.MISSING, b"".join(name for name, frame in sent if frame is None)),
            encode(Kind.END, pack({})),
        ]

    def _nodes(self, body: bytes) -> Frames:
        ids = [body[at : at + HASH_SIZE] for at in range(0, len(body), HASH_SIZE)]
        found = self.repository.trees.read_encoded_nodes(ids, 1 << 20)
        head = self.repository.head
        header = NodesHeader(
            self.node_id,
            self.repository.database_id,
            (self.root or head.root).hex(),
            head.tombstone_root.hex(),
            head.seq,
        )
        bodies = [self.node(body) for body in found.found.values()]
        return [
            encode(Kind.HEADER, msgspec.msgpack.encode(header)),
            encode(Kind.ENTRIES, msgspec.msgpack.encode(bodies)),
            encode(Kind.MISSING, b"".join(found.missing)),
            encode(Kind.END, pack({})),
        ]

    async def _events(self) -> AsyncIterator[bytes]:
        head = self.repository.head
        queue: asyncio.Queue[bytes] = asyncio.Queue()
        self.listeners.append(queue)
        try:
            hello = HelloEvent(
                self.node_id, self.repository.database_id, head.root.hex(), head.seq
            )
            yield encode_event("hello", hello)
            while piece := await queue.get():
                yield piece
        finally:
            self.listeners.remove(queue)

    def send_event(self, name: str = "root", data: object = None) -> None:
        """Send an event to all open event streams."""
        head = self.repository.head
        payload = RootChangedEvent(head.root.hex(), head.seq) if data is None else data
        for queue in self.listeners:
            queue.put_nowait(encode_event(name, payload))

    async def close_event_streams(self) -> None:
        """Wait for an event stream, which a new connection may still be opening, then end all."""
        await until(lambda: self.listeners or self.down)
        for queue in self.listeners:
            queue.put_nowait(b"")


def encode_event(name: str, data: object) -> bytes:
    """Encode a server-sent event."""
    return b"event: %b\ndata: %b\n\n" % (name.encode(), msgspec.json.encode(data))
