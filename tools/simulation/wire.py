"""A replacement for `PeerClient` that calls another node directly, without a network.

Requests are handled by the same functions that the API uses. One message of an exchange can have a
fault:

    lost        the request never arrives, and the caller gets an error
    unheard     the request is executed, but the response is lost
    twice       the request is executed twice, with one response
    asker       the caller crashes while the request is in transit
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from typing import Literal

import msgspec

from aeorsync.core.globs import Filter
from aeorsync.core.hashing import Buffer
from aeorsync.core.replication.cursors import parse_cursor
from aeorsync.errors import NotFoundError, UnavailableError
from aeorsync.node.api.sync import diff
from aeorsync.node.cluster.feed import ReaderFilter
from aeorsync.node.cluster.peers.scope import PeerScope
from aeorsync.node.cluster.push_receiver import PushPolicy, PushReceiver, read_offer
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.transfer.deltas import DeltaEncoder
from aeorsync.remote.peer import ChunkReceiver, DiffPage, TreeNodesResponse, read_tree_nodes
from aeorsync.runtime.concurrency.throttle import Throttle
from aeorsync.wire.brief import ROOT_PREFIX_DIGITS, StateDigest
from aeorsync.wire.compression import Encoding
from aeorsync.wire.deltas import Delta, DeltaBases
from aeorsync.wire.framing import Chunk, Codec, Decoder, Frame, Kind, encode, parse_chunk
from aeorsync.wire.peers import WakeReply
from aeorsync.wire.push import OfferedChunksReply, OfferHeader, OfferReply
from aeorsync.wire.sync import DiffEnd, DiffHeader, pack
from aeorsync.wire.tree_nodes import MAX_RESPONSE_BYTES, NodesHeader
from tools.simulation.disk import CrashedError, Disk

_decode = msgspec.msgpack.decode


class Wire:
    """The requests that one node can send to another.

    Attributes:
        chunks_sent: The number of chunks transferred in either direction.
    """

    def __init__(
        self,
        asker: Disk,
        server: Repository,
        offers: PushReceiver,
        stance: PushPolicy,
        fault: tuple[str, int] | None,
    ) -> None:
        self.address = "http://peer"
        self.encoding = Encoding.ZSTD
        self.throttle = Throttle()
        self.chunks_sent = 0
        self._asker = asker
        self._server = server
        self._offers = offers
        self._stance = stance
        self._given = PeerScope(stance.sync_paths, stance.excludes)
        self._fault, self._left = fault or ("", 0)

    def _carry[T](self, answer: Callable[[], T]) -> T:
        fault = self._meet_fault()
        self._before(fault)
        try:
            reply = answer()
            if fault == "twice":
                reply = answer()
        except CrashedError as crash:
            raise self._hung_up(crash) from crash
        self._after(fault)
        return reply

    def _meet_fault(self) -> str:
        self._left -= 1
        return self._fault if self._left == -1 else ""

    def _before(self, fault: str) -> None:
        if fault == "lost":
            raise UnavailableError("lost")
        if fault == "asker":
            self._asker.die()

    def _after(self, fault: str) -> None:
        if self._asker.is_dead:
            raise CrashedError(self._asker)
        if fault == "unheard":
            raise UnavailableError("unheard")

    def _hung_up(self, crash: CrashedError) -> BaseException:
        return crash if crash.disk is self._asker else UnavailableError("it died")

    async def fetch_changes(
        self,
        cursor: str | None,
        paths: Sequence[str] | None,
        asker: int | None,
        excludes: Sequence[str] | None = None,
        *,
        knowledge: bool | StateDigest = False,
        held: tuple[bytes, bytes] | None = None,
    ) -> DiffPage:
        sieve = ReaderFilter(
            Filter.parse(tuple(paths) if paths else None, tuple(excludes) if excludes else None),
            shows_system=True,
            reader_id=asker or 0,
            includes_tombstones=True,
            peer_scope=self._given,
        )
        place = None if cursor is None else parse_cursor(cursor, self._given.fingerprint)
        roots = None if held is None else (held[0].hex(), held[1].hex())
        knows = bool(knowledge)
        wishes = diff.DiffOptions(wants_knowledge=knows)
        if roots is not None and place is None:
            wishes = diff.DiffOptions(roots, knows)
        elif roots is not None:
            wishes = diff.DiffOptions(
                wants_knowledge=knows, inline_root_prefix=roots[0][:ROOT_PREFIX_DIGITS]
            )
        body = self._carry(lambda: diff._framed_page(self._server, place, sieve, wishes)[0])
        frames = Decoder().feed(body)
        return DiffPage(
            _decode(frames[0].payload, type=DiffHeader),
            [frame.payload for frame in frames if frame.kind is Kind.ENTRIES],
            _decode(frames[-1].payload, type=DiffEnd),
            [parse_chunk(frame.payload) for frame in frames if frame.kind is Kind.CHUNK],
        )

    async def fetch_chunks(
        self,
        ids: Sequence[bytes],
        receive: ChunkReceiver,
        manner: Literal["checked", "held"] | None = None,
        bases: DeltaBases | None = None,
        on_bytes: object = None,
    ) -> set[bytes]:
        del on_bytes
        del manner

        def answer() -> list[Chunk | Delta]:
            maker = DeltaEncoder(self._server)
            held = self._server.stored_chunks(list(ids))
            deltas = (
                (chunk, maker.make(chunk, (bases or {}).get(chunk.id, ()))) for chunk in held
            )
            return [
                Chunk(c.id, Codec(c.codec), c.size, bytes(c.data)) if delta is None else delta
                for c, delta in deltas
            ]

        held = self._carry(answer)
        self.chunks_sent += len(held)
        await receive(held)
        return set(ids) - {chunk.id for chunk in held}

    async def fetch_tree_nodes(self, names: Sequence[bytes]) -> TreeNodesResponse:
        if not self._given.is_everything:
            raise NotFoundError("a part has no tree")

        def answer() -> list[Frame]:
            found = self._server.trees.read_encoded_nodes(list(names), MAX_RESPONSE_BYTES)
            head = self._server.head
            header = NodesHeader(
                head.node,
                self._server.database_id,
                head.root.hex(),
                head.tombstone_root.hex(),
                head.seq,
            )
            bodies = list(found.found.values())
            return [
                Frame(Kind.HEADER, pack(header)),
                Frame(Kind.ENTRIES, msgspec.msgpack.encode(bodies)),
                Frame(Kind.MISSING, b"".join(found.missing)),
                Frame(Kind.END, pack({})),
            ]

        return read_tree_nodes(self.address, self._carry(answer), set(names), 0)

    async def wake(self, node_id: int, *, repair: bool = False) -> WakeReply:
        del node_id, repair
        return WakeReply(linked=self._stance.pulls_from_peer)

    async def push_entries(
        self,
        header: OfferHeader,
        entries: Sequence[bytes],
        missing: Collection[bytes],
        file_bytes: int = 0,
    ) -> OfferReply:
        del file_bytes
        lost = [encode(Kind.MISSING, b"".join(missing))] if missing else []
        first, last = encode(Kind.HEADER, pack(header)), encode(Kind.END, pack({}))
        body = b"".join((first, *entries, *lost, last))

        async def answer() -> OfferReply:
            offer = await read_offer(_frames(body))
            return await self._offers.receive_offer(self._server, offer, self._stance)

        return await self._push(answer)

    async def push_chunks(
        self, header: OfferHeader, chunks: Sequence[Buffer]
    ) -> OfferedChunksReply:
        self.chunks_sent += len(Decoder().feed(b"".join(chunks)))
        first, last = encode(Kind.HEADER, pack(header)), encode(Kind.END, pack({}))
        body = b"".join((first, *chunks, last))
        return await self._push(lambda: self._offers.receive_chunks(self._server, _frames(body)))

    async def _push[T](self, answer: Callable[[], Awaitable[T]]) -> T:
        fault = self._meet_fault()
        self._before(fault)
        try:
            reply = await answer()
            if fault == "twice":
                reply = await answer()
        except CrashedError as crash:
            raise self._hung_up(crash) from crash
        self._after(fault)
        return reply


async def _frames(body: bytes) -> AsyncIterator[list[Frame]]:
    yield Decoder().feed(body)
