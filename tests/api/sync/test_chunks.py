"""`POST /sync/chunks` as clients see it."""

import asyncio
import time
from collections.abc import AsyncIterator
from random import Random
from unittest.mock import AsyncMock, patch

import msgspec
import pytest

from aeorsync.core.auth.tokens import SYNC_SCOPE
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import parse, to_key
from aeorsync.errors import UnavailableError
from aeorsync.node.api.sync import chunks
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.maintenance.droppable_files import DroppableFiles, file_digest
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.compression import unpack
from aeorsync.node.storage.transfer.deltas import apply_deltas
from aeorsync.wire import framing
from aeorsync.wire.deltas import WANTS_TYPE, Delta, encode_wants, parse_delta
from aeorsync.wire.framing import Chunk, Kind
from aeorsync.wire.sync import FRAMES_TYPE, IDS_TYPE
from tests.api.blob_calls import (
    commit_framed,
    fetch_chunks_framed,
    fetch_chunks_json,
    file_entry,
    frames_of,
    hex_ids,
)
from tests.support.api.nodes import NodeClient
from tests.support.cluster.fake_placement import FakePlacement
from tests.support.storage.repositories import entry_at, put
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import run

UNKNOWN = b"\x01" * 32


def store(call: NodeClient, *texts: bytes) -> list[bytes]:
    """Store chunks on the node and return their ids."""
    for text in texts:
        call.repository.store_bytes(text)
    return [chunk_id(text) for text in texts]


def test_json_keeps_the_requested_order_and_case_and_omits_unknown_chunks(
    common: NodeClient,
) -> None:
    one, two = store(common, b"one", b"two" * 1000)
    others = [UNKNOWN.hex(), "", "ab", "abc", "\u0000", "\u0661" * 64, "zz" * 32, "a\n"]
    asked = [two.hex().upper(), *others, one.hex()]
    assert fetch_chunks_json(common, asked) == [(asked[0], b"two" * 1000), (asked[-1], b"one")]
    assert fetch_chunks_json(common, others) == fetch_chunks_json(common, []) == []


def test_frames_carry_chunks_as_stored_and_name_the_missing(common: NodeClient) -> None:
    one, two = store(common, b"one", b"two" * 1000)
    sent, missing = fetch_chunks_framed(common, [two, UNKNOWN, one, two])
    assert (sent, missing) == ([(two, b"two" * 1000), (one, b"one")], [UNKNOWN])
    assert fetch_chunks_framed(common, []) == ([], [])
    strangers = [chunk_id(b"no %d" % number) for number in range(10)]
    with patch("aeorsync.node.api.sync.chunks._MAX_IDS_PER_FRAME", 3):
        assert fetch_chunks_framed(common, strangers)[1] == strangers


def test_request_and_response_formats_are_independent(common: NodeClient) -> None:
    [one] = store(common, b"one")
    asked = {"json": {"hashes": [one.hex()]}, "headers": {"Accept": FRAMES_TYPE}}
    assert fetch_chunks_framed(common, [], content=None, **asked)[0] == [(one, b"one")]
    # A JSON response ignores the bases.
    wants = encode_wants([one], {one: store(common, b"on")})
    for kind, body in ((IDS_TYPE, one), (WANTS_TYPE, wants)):
        told = common.json("POST", "/sync/chunks", content=body, headers={"Content-Type": kind})
        assert [chunk["hash"] for chunk in told["chunks"]] == [one.hex()]


def test_more_hashes_than_aeordb_takes_are_accepted_and_read_a_batch_at_a_time(
    call: NodeClient,
) -> None:
    texts = [b"%d" % number for number in range(150)]
    ids = store(call, *texts)
    strangers = [chunk_id(b"no %d" % number) for number in range(10_001)]
    found = fetch_chunks_json(call, [name.hex() for name in (*strangers, *ids)])
    assert found == list(zip(hex_ids(*texts), texts, strict=True))
    assert fetch_chunks_framed(call, [*strangers, *ids]) == (
        list(zip(ids, texts, strict=True)),
        strangers,
    )
    with patch.object(
        call.repository, "stored_chunks", wraps=call.repository.stored_chunks
    ) as read:
        assert len(fetch_chunks_framed(call, [UNKNOWN, *ids])[0]) == 150
    assert [len(one.args[0]) for one in read.call_args_list] == [8, 64, 64, 15]


@pytest.mark.parametrize("fitting", [0, 1, 2])
def test_oversized_json_response_is_refused_before_it_begins(
    common: NodeClient, fitting: int
) -> None:
    ids = store(common, b"a" * 300, b"b" * 300, b"c" * 300)
    hashes = [name.hex() for name in ids]
    with patch("aeorsync.node.api.sync.chunks.MAX_CHUNKS_JSON_BYTES", fitting * 528):
        reply = common("POST", "/sync/chunks", json={"hashes": [UNKNOWN.hex(), *hashes]})
        assert (reply.status_code, reply.json()["code"]) == (413, "PAYLOAD_TOO_LARGE")
        assert reply.json()["chunks_so_far"] == fitting + 1
        assert len(fetch_chunks_json(common, hashes[:fitting])) == fitting
        assert len(fetch_chunks_framed(common, ids)[0]) == 3


def test_damaged_chunk_is_omitted_from_a_json_response(call: NodeClient) -> None:
    one, two = store(call, b"one", b"two")
    found = [StoredChunk(one, 0, 3, b"bad"), *call.repository.stored_chunks([two])]
    with patch.object(call.repository, "stored_chunks", return_value=found):
        assert fetch_chunks_json(call, [one.hex(), two.hex()]) == [(two.hex(), b"two")]


@pytest.mark.usefixtures("in_folder")
def test_failure_is_reported_as_a_status_or_as_an_error_frame(call: NodeClient) -> None:
    one = put(call.repository, "/a", b"one").content.refs[:32]
    headers = {"Accept": FRAMES_TYPE, "Content-Type": IDS_TYPE}
    with patch.object(call.repository, "stored_chunks", side_effect=UnavailableError("no disk")):
        assert call.status("POST", "/sync/chunks", content=one, headers=headers) == 503
        reply = call("POST", "/sync/chunks", content=one + UNKNOWN, headers=headers)
    frames = framing.Decoder().feed(reply.content)
    assert [frame.kind for frame in frames] == [Kind.HEADER, Kind.ERROR]
    assert msgspec.msgpack.decode(frames[1].payload)["code"] == "SERVICE_UNAVAILABLE"


@pytest.mark.parametrize(
    ("body", "kind", "status"),
    [
        (b"{", "", 400),
        (b'{"hashes": [5]}', "", 422),
        (b'{"hashes": ["%b"]}' % (b"a" * 600), "", 413),
        (b"x" * 33, IDS_TYPE, 400),
        (b"\1" + bytes(32), WANTS_TYPE, 400),
    ],
    ids=lambda one: repr(one)[:20],
)
def test_malformed_request_is_rejected(
    common: NodeClient, body: bytes, kind: str, status: int
) -> None:
    with patch("aeorsync.wire.limits.MAX_CHUNKS_BODY", 600):
        reply = common("POST", "/sync/chunks", content=body, headers={"Content-Type": kind})
    assert (reply.status_code, set(reply.json())) == (status, {"error", "code"})


def test_memory_budget_applies_to_clients_but_not_to_peers(call: NodeClient) -> None:
    budget = call.here.node.limits.budget
    left, budget.available = budget.available, 100
    asked = {"json": {"hashes": ["a" * 64] * 10}}
    assert call("POST", "/sync/chunks", **asked).status_code == 429
    peer = call.here.mint(scope=SYNC_SCOPE)
    assert call("POST", "/sync/chunks", token=peer, **asked).status_code == 200
    assert budget.available == 100
    budget.available = left
    assert call("POST", "/sync/chunks", **asked).status_code == 200
    assert budget.available == left


@pytest.mark.parametrize("is_deleted", [False, True])
def test_chunks_of_the_system_are_for_peers_only(call: NodeClient, *, is_deleted: bool) -> None:
    parts = [b"%04d" % number * 1000 for number in range(40)]
    commit_framed(call, [file_entry("/long", *parts)], parts)
    repository, path = call.repository, parse("/.aeordb-system/k", allow_system=True)
    content = entry_at(repository, "/long").versions[0].content
    assert content.depth
    call("DELETE", "/files/long")
    state = operations.FileState(content, "text/plain")
    repository.commit(lambda draft: operations.put_file(draft, path, state)).result()
    if is_deleted:
        repository.commit(lambda draft: operations.delete(draft, path)).result()
    secret, [shown] = [*map(chunk_id, parts), content.refs[:32]], store(call, b"open")
    hashes = [name.hex() for name in (*secret, shown)]
    assert fetch_chunks_json(call, hashes) == [(shown.hex(), b"open")]
    assert fetch_chunks_framed(call, [*secret, shown]) == ([(shown, b"open")], secret)
    assert len(fetch_chunks_json(call, hashes, token=call.here.mint(scope=SYNC_SCOPE))) == len(
        hashes
    )


def test_file_on_unreachable_nodes_is_unavailable_not_corrupt(call: NodeClient) -> None:
    repository = call.repository
    repository.placement = FakePlacement()
    assert call("PUT", "/files/away/film", content=b"film" * 5000).is_success
    key = to_key(parse("/away/film"))
    with repository.view() as view:
        marks = [file_digest(key, one.content.hash) for one in view.entry(key).versions]
    GarbageCollector(repository, FakeClock()).run(
        droppable=DroppableFiles(marks, repository.placement.digest)
    )
    refused = call("GET", "/files/away/film")
    assert (refused.status_code, refused.json()["code"]) == (503, "SERVICE_UNAVAILABLE")
    assert "no reachable node" in refused.json()["error"]


# Deltas
OLD = Random(1).randbytes(20_000)
NEW = OLD[:9000] + b"edited" + OLD[9000:]


@pytest.fixture
def held(call: NodeClient) -> NodeClient:
    for top, step in (("/open", 1), ("/closed", -1)):
        put(call.repository, f"{top}/old", OLD[::step])
        put(call.repository, f"{top}/new", NEW[::step])
    return call


def request_chunk(
    call: NodeClient, wanted: bytes, *bases: bytes, token: str | None = None, **headers: str
) -> list[Chunk | Delta]:
    """Request a chunk, offering delta bases, and return the chunks or deltas received."""
    headers |= {"Accept": FRAMES_TYPE, "Content-Type": WANTS_TYPE}
    body = encode_wants([chunk_id(wanted)], {chunk_id(wanted): [chunk_id(base) for base in bases]})
    frames = frames_of(call("POST", "/sync/chunks", content=body, headers=headers, token=token))
    readers = {Kind.CHUNK: framing.parse_chunk, Kind.DELTA: parse_delta}
    return [readers[frame.kind](frame.payload) for frame in frames if frame.kind in readers]


def test_useful_base_yields_a_delta_unless_whole_chunks_are_requested(
    held: NodeClient,
) -> None:
    for token in (None, held.here.mint(scope=SYNC_SCOPE)):
        [delta] = request_chunk(held, NEW, OLD, token=token)
        assert (type(delta), len(delta.stored) < 100) == (Delta, True)
        assert [unpack(chunk) for chunk in apply_deltas(held.repository, [delta])] == [NEW]
    for bases in ((), (b"unknown",), (OLD[::-1],), (NEW,)):
        [chunk] = request_chunk(held, NEW, *bases)
        assert (type(chunk), unpack(StoredChunk(*chunk))) == (Chunk, NEW)
    for headers in ({"Accept-Encoding": "identity"}, {"X-AeorSync-Chunks": "checked"}):
        assert [type(one) for one in request_chunk(held, NEW, OLD, **headers)] == [Chunk], headers


def test_unreadable_base_is_ignored(held: NodeClient) -> None:
    half = OLD[::-1][:9000] + b"edited" + OLD[::-1][9000:]
    put(held.repository, "/open/half", half)
    token = held.here.key(("/open/**", "-r--l---"))
    assert [type(one) for one in request_chunk(held, NEW, OLD, token=token)] == [Delta]
    for bases in ([OLD[::-1]], [OLD[::-1], OLD]):
        assert [type(one) for one in request_chunk(held, half, *bases, token=token)] == [Chunk]
    assert request_chunk(held, NEW[::-1], OLD, token=token) == [], (
        "nor does such a chunk come as a delta"
    )


@pytest.mark.parametrize("route", ["/sync/chunks", "/blobs"])
@pytest.mark.parametrize("was_limited", [False, True])
def test_a_chunk_that_is_on_its_way_after_a_lifted_limit_is_fetched(
    call: NodeClient, route: str, *, was_limited: bool
) -> None:
    repository, name = call.repository, chunk_id(b"a film")
    if was_limited:
        repository.policies.update(parse("/films"), {"copies": 1}).result(30)
        repository.placement.begin_scan()
        repository.policies.remove(parse("/films")).result(30)

    async def fetch_chunks(*_: object) -> bool:
        await asyncio.to_thread(repository.store_bytes, b"a film")
        return True

    with patch.object(call.here.node.member.content_fetcher, "fetch_chunks", fetch_chunks):
        if route == "/blobs":
            is_served = call("GET", f"/blobs/{name.hex()}").content == b"a film"
        else:
            is_served = fetch_chunks_framed(call, [name]) == ([(name, b"a film")], [])
    assert is_served == was_limited


def test_many_chunks_that_are_elsewhere_do_not_hold_up_the_node(call: NodeClient) -> None:
    """Under a second of work; minutes if it grows with the square of their number."""
    asked = [number.to_bytes(32) for number in range(60_000)]
    call.here.node.member.content_fetcher.fetch_chunks = AsyncMock()
    began = time.process_time()
    with patch.object(chunks, "_recoverable_chunks", lambda _, lacking: list(lacking)):
        frames = chunks._stream_frames(
            call.here.node,
            asked,
            asked,
            lambda _, some, out: out.extend(some) or [],
            is_held_only=False,
        )
        sent = run(_joined(frames))
    assert asked[-1] in sent
    assert time.process_time() - began < 15


async def _joined(frames: AsyncIterator[bytes]) -> bytes:
    return b"".join([one async for one in frames])
