"""Files are sent in batches, and a locally damaged chunk is repaired from a peer."""

import asyncio
import random
from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import msgspec
import pytest
from starlette.types import Message

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import TreePath
from aeorsync.errors import CorruptError
from aeorsync.node.api.bodies import streaming
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.framing import Decoder, Kind, parse_chunk
from aeorsync.wire.sync import CHUNKS_HEADER, FRAMES_TYPE, IDS_TYPE
from tests.api.api_requests import status_and_code
from tests.support.api.nodes import NodeClient, StandaloneMember, Start
from tests.support.storage.repositories import put

pytestmark = pytest.mark.usefixtures("in_folder")

NAME = chunk_id(b"precious")


@dataclass
class FakeChunkFetcher(StandaloneMember):
    """A fake cluster that can supply the chunk while ``holds`` is true."""

    repository: Repository | None = None
    holds: bool = True
    asked: list[set[bytes]] = field(default_factory=list)

    async def fetch_chunks(self, chunks: Collection[bytes], *_: object) -> bool:
        self.asked.append(set(chunks))
        if self.holds and self.repository is not None:
            self.repository.store_bytes(b"precious")
        return self.holds


@pytest.fixture
def helper() -> FakeChunkFetcher:
    return FakeChunkFetcher()


@pytest.fixture
def call(start: Start, tmp_path: Path, helper: FakeChunkFetcher) -> NodeClient:
    """A node with a file ``/a`` whose only chunk is damaged."""
    call = start(member=helper)
    helper.repository = call.repository
    put(call.repository, "/a", b"precious")
    call.repository.store.flush()
    pack = next((tmp_path / "packs").glob("*.pack"))
    pack.write_bytes(pack.read_bytes().replace(b"precious", b"precioux"))
    return call


def request_chunk(call: NodeClient, manner: str = "") -> tuple[list[bytes], list[bytes]]:
    """Request the chunk as a peer and return (chunks, missing)."""
    headers = {"Accept": FRAMES_TYPE, "Content-Type": IDS_TYPE, CHUNKS_HEADER: manner}
    token = call.here.mint(scope=SYNC_SCOPE)
    reply = call("POST", "/sync/chunks", content=NAME, headers=headers, token=token)
    frames = Decoder().feed(reply.content)
    held = [parse_chunk(frame.payload) for frame in frames if frame.kind is Kind.CHUNK]
    chunks = [bytes(chunk.stored) for chunk in held]
    return chunks, [frame.payload for frame in frames if frame.kind is Kind.MISSING]


def test_damaged_chunk_is_repaired_from_a_peer_during_a_read(
    call: NodeClient, helper: FakeChunkFetcher
) -> None:
    reply = call("GET", "/files/a")
    assert (reply.status_code, reply.content) == (200, b"precious")
    assert helper.asked == [{NAME}]
    assert call.read("/a") == b"precious"
    assert len(helper.asked) == 1


def test_read_fails_with_corrupt_if_no_peer_has_the_chunk(
    call: NodeClient, helper: FakeChunkFetcher
) -> None:
    helper.holds = False
    reply = call("GET", "/files/a")
    assert status_and_code(reply) == (500, "CORRUPT")
    assert "no reachable peer" in reply.json()["error"]
    assert call.status("HEAD", "/files/a") == 200
    helper.holds = True
    assert call.read("/a") == b"precious"


def test_ineffective_repair_is_not_retried_within_a_request(
    call: NodeClient, helper: FakeChunkFetcher
) -> None:
    helper.repository = None
    assert call.status("GET", "/files/a") == 500
    assert helper.asked == [{NAME}]


def test_checked_request_returns_a_repaired_chunk(
    call: NodeClient, helper: FakeChunkFetcher
) -> None:
    assert request_chunk(call)[0] == [b"precioux"]
    assert request_chunk(call, "checked") == ([b"precious"], [])
    assert helper.asked == [{NAME}]
    assert request_chunk(call) == ([b"precious"], [])


def test_held_only_request_starts_no_search_on_peers(
    call: NodeClient, helper: FakeChunkFetcher
) -> None:
    assert request_chunk(call, "held") == ([], [NAME])
    assert helper.asked == []
    # The chunk is now known to be lost, so an ordinary request starts a search.
    assert request_chunk(call) == ([b"precious"], [])


def test_a_deleted_file_is_restored_with_what_a_peer_holds(call: NodeClient) -> None:
    assert call.status("DELETE", "/files/a") == 200
    assert call.status("POST", "/files/restore", json={"path": "/a"}) == 200
    assert call.read("/a") == b"precious"


def test_a_fetch_waits_for_the_peer_too(call: NodeClient, helper: FakeChunkFetcher) -> None:
    reply = call("POST", "/files/fetch", json={"paths": ["/a"]})
    assert reply.json()["/a"]["content"] == "precious"
    assert helper.asked == [{NAME}]


def test_diff_repairs_a_damaged_chunk_list_from_a_peer(
    call: NodeClient, helper: FakeChunkFetcher, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    repository = call.repository
    call("PUT", "/files/large", content=random.Random(1).randbytes(12 << 20))
    with repository.view() as view:
        content = view.visible_at(TreePath("/large")).winner.content
    assert content.depth
    whole = call.json("POST", "/sync/diff", json={})
    [found] = repository.stored_chunks([content.refs[:32]])
    piece = msgspec.structs.replace(found, data=bytes(found.data))
    for pack in (tmp_path / "packs").glob("*.pack"):
        pack.write_bytes(pack.read_bytes().replace(piece.data, piece.data[::-1]))

    async def bring(chunks: Collection[bytes], *_: object) -> bool:
        helper.asked.append(set(chunks))
        return bool(repository.verify_and_store_chunks([piece]).created)

    monkeypatch.setattr(helper, "fetch_chunks", bring)
    repaired = call.json("POST", "/sync/diff", json={})
    repaired.pop("may_need_copies", None)  # the node has just seen a loss
    assert repaired == whole
    assert helper.asked == [{piece.id}]


def send(
    call: NodeClient, read: streaming.ReadFromOffset, sent: list[Message], *, leaves: bool
) -> None:
    """Send a file to a client that stays connected or disconnects."""
    source = streaming.ResumableReader(read, 0, batch=10)
    response = streaming.FileResponse(200, [], source.read_batch(), source, call.here.node)

    async def take(message: Message) -> None:
        sent.append(message)
        await asyncio.sleep(0)

    async def receive() -> Message:
        if not leaves:
            await asyncio.Event().wait()
        return {"type": "http.disconnect"}

    call.run(response({"type": "http"}, receive, take))


def test_damage_found_while_sending_aborts_the_response(common: NodeClient) -> None:
    def read(start: int) -> Iterator[bytes]:
        yield from (b"x" * 10 for _ in range(start, 20, 10))
        raise LostChunkError("a chunk is damaged", [b"x"])

    sent: list[Message] = []
    with pytest.raises(CorruptError):
        send(common, read, sent, leaves=False)
    assert sum(len(message.get("body", b"")) for message in sent) == 20
    assert all(message["more_body"] for message in sent[1:])


def test_reading_stops_when_the_client_disconnects(common: NodeClient) -> None:
    pieces = (b"x" * 10 for _ in range(100))
    send(common, lambda _: (piece for piece in pieces), [], leaves=True)
    assert len([*pieces]) > 95


def test_sending_resumes_at_the_right_offset_after_a_chunk_is_repaired() -> None:
    data, lost = bytes(range(100)), {74}

    def read(start: int) -> Iterator[bytes]:
        for at in range(start, len(data), 10):
            if at in lost:
                raise LostChunkError("a chunk is lost", [b"x"])
            yield data[at : at + 10]

    source = streaming.ResumableReader(read, 4)
    got = source.read_batch()
    with pytest.raises(LostChunkError):
        source.read_batch()
    lost.clear()
    assert got + b"".join(iter(source.read_batch, b"")) == data[4:]
