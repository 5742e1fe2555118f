"""Tests that a cycle requests only chunks that are missing and that fit on the disk."""

from collections.abc import Callable
from functools import partial

import pytest

from aeorsync.core.paths import parse
from aeorsync.errors import BadRequestError
from aeorsync.node.cluster.pull import transfer
from aeorsync.node.storage.changes.operations import rename
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import FULL_DISK_GRACE_MS, StoredChunk
from aeorsync.wire.deltas import Delta, encode_delta, parse_wants
from aeorsync.wire.framing import Codec, encode_chunk
from aeorsync.wire.sync import IDS_TYPE
from tests.cluster.pairs import MIB, chunk_ids_of, content_of, put_each
from tests.storage.stores import lose_chunks
from tests.support.cluster.cycles import cycle, put_large, random_bytes, remove
from tests.support.cluster.peer import FakePeer
from tests.support.disks.small_disk import FakeStorageSpace
from tests.support.messages import assert_mentions
from tests.support.storage.repositories import files, get, put
from tests.support.timing.clock import FakeClock

OLD = random_bytes(MIB)


def requested_ids(peer: FakePeer) -> list[list[bytes]]:
    """Return the chunk ids of each request."""
    bodies = [request.body for request in peer.requests_to("/sync/chunks")]
    return [[body[at : at + 32] for at in range(0, len(body), 32)] for body in bodies]


def test_large_file_is_fetched_in_ordered_bounded_batches_without_rereading(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transfer, "BATCH_BYTES", MIB)
    read, check = [], ours.check_content
    monkeypatch.setattr(ours, "check_content", lambda one: read.append(one.size) or check(one))
    data = random_bytes(7 * MIB)
    put_large(theirs, "/big", data)
    sizes = {name: size for _, name, size in theirs.references(content_of(theirs, "/big"))}
    report = cycle(ours, peer)
    pieces, *batches = requested_ids(peer)
    assert [name for batch in batches for name in batch] == list(sizes)
    assert max(sum(sizes[name] for name in batch) for batch in batches) <= MIB
    assert (report.changed, report.chunks, read) == (1, len(pieces) + len(sizes), [])
    # Most chunks are already stored, so the file is verified in a single read.
    put_large(theirs, "/big", b"!" + data)
    assert cycle(ours, peer).chunks <= 6
    assert (read, get(ours, "/big")) == ([len(data) + 1], b"!" + data)


def test_a_batch_never_holds_too_many_chunks_and_none_is_asked_for_twice(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(transfer, "BATCH_IDS", 3)
    put_each(theirs, {f"/f{i}": bytes([i % 7]) for i in range(21)})
    assert cycle(ours, peer).chunks == 7
    assert (sorted(map(len, requested_ids(peer))), len(files(ours))) == ([1, 3, 3], 21)


def test_empty_files_mtime_changes_and_renames_transfer_and_read_no_chunks(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    put(theirs, "/a", OLD[:100_000], mtime=1)
    put_large(theirs, "/big", OLD)
    cycle(ours, peer)
    peer.requests.clear()
    put(theirs, "/empty", b"")
    assert cycle(ours, peer).changed == 1
    monkeypatch.setattr(ours, "check_content", lambda _: 1 / 0)
    put(theirs, "/a", OLD[:100_000], mtime=2)
    assert cycle(ours, peer).files == 1
    for name in ("/a", "/big"):
        theirs.commit(partial(rename, path=parse(name), to=parse(f"/to{name}"))).result(30)
    assert cycle(ours, peer).files == 4  # two new paths and two deletions
    assert files(ours) == {"/empty": b"", "/to/a": OLD[:100_000], "/to/big": OLD}
    assert (ours.head.root, requested_ids(peer)) == (theirs.head.root, [])


def test_lost_chunk_of_a_renamed_file_is_fetched_again(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_large(theirs, "/big", OLD)
    cycle(ours, peer)
    lost = chunk_ids_of(ours, "/big")[:1]
    lose_chunks(ours.store, lost)
    theirs.commit(partial(rename, path=parse("/big"), to=parse("/moved"))).result(30)
    peer.requests.clear()
    assert cycle(ours, peer).chunks == 1
    assert (files(ours), requested_ids(peer)) == ({"/moved": OLD}, [lost])


def test_peer_that_sent_a_damaged_chunk_is_asked_to_verify_it(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    def damaged_until_looked_at(chunk: StoredChunk) -> bytes:
        has_looked = peer.requests[-1].headers.get("x-aeorsync-chunks") == "checked"
        return encode_chunk(chunk.id, Codec.RAW, 4, b"good" if has_looked else b"evil")

    put(theirs, "/a", b"good")
    peer.chunk = damaged_until_looked_at
    assert (cycle(ours, peer).problem_count, files(ours)) == (0, {"/a": b"good"})


# Free space


def test_only_files_that_fit_on_the_disk_are_fetched(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/gone", b"g")
    cycle(ours, peer)
    big = random_bytes(3 * MIB)
    put_large(theirs, "/big", big)
    small = {f"/s{number}": random_bytes(20_000, number) for number in range(10)}
    for path, body in small.items():
        put(theirs, path, body)
    remove(theirs, "/gone")
    ours.store.disk_space = FakeStorageSpace(2 * MIB)
    report = cycle(ours, peer)
    assert files(ours) == small
    assert (report.problem_count, report.space_needed) == (1, len(big))
    assert_mentions(report.problem_summary or "", "/big", "3.1 MB needed", "1.9 MB free")
    assert not any(row.size > 20_000 for row in ours.store.chunk_rows(b"", 1000))
    ours.store.disk_space = FakeStorageSpace(4 * MIB)
    assert cycle(ours, peer).space_needed == 0
    assert files(ours) == small | {"/big": big}


def test_edited_file_needs_disk_space_only_for_the_difference(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_large(theirs, "/big", OLD)
    cycle(ours, peer)
    ours.store.disk_space = FakeStorageSpace(MIB // 2)
    put_large(theirs, "/big", b"edited" + OLD)
    assert not cycle(ours, peer).is_partial
    assert files(ours) == {"/big": b"edited" + OLD}


def test_a_file_of_a_peer_that_does_not_fit_triggers_a_garbage_collection(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(theirs, "/file", random_bytes(20_000))
    ours.store.disk_space = FakeStorageSpace(10_000)
    assert cycle(ours, peer).space_needed > 0
    assert ours.store.disk_space.is_under_pressure


def test_partial_download_is_released_when_other_writes_fill_the_disk(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_large(theirs, "/big", random_bytes(12 * MIB))
    put(theirs, "/.aeordb-small", b"s")
    ours.store.disk_space = FakeStorageSpace(20 * MIB, truly=5 * MIB)
    report = cycle(ours, peer)
    assert report.space_needed > 0
    assert ours.store.disk_space.is_under_pressure
    wall = FakeClock()
    wall.now += FULL_DISK_GRACE_MS
    assert GarbageCollector(ours, wall).run().chunk_bytes > MIB
    ours.store.disk_space = FakeStorageSpace(20 * MIB)
    assert not cycle(ours, peer).is_partial
    assert files(ours) == files(theirs)


# Deltas


@pytest.fixture
def delta_peer(ours: Repository, theirs: Repository, peer: FakePeer) -> FakePeer:
    """Return a peer from which one file was already pulled."""
    put_large(theirs, "/f", OLD)
    cycle(ours, peer)
    assert request_kinds(peer) == {IDS_TYPE}, "what replaces nothing has no bases"
    peer.requests.clear()
    return peer


def request_kinds(peer: FakePeer) -> set[str]:
    return {one.headers["content-type"] for one in peer.requests_to("/sync/chunks")}


EDITED = b"8 bytes!".join(OLD[at : at + 300_000 - 8] for at in range(0, MIB, 300_000))
HALVES, LONG = random_bytes(3_000_000), random_bytes(7 * MIB, 3)


@pytest.mark.parametrize(
    ("old", "new", "most"),
    [
        (OLD, EDITED, 2000),
        (OLD, b"!" + OLD, 2000),
        (HALVES, HALVES[1_500_000:] + HALVES[:1_500_000], 5000),
        (OLD[:20_000], OLD[:10_000] + b"edit" + OLD[10_000:20_000], 200),
        (LONG, LONG[: 3 * MIB] + b"!" + LONG[3 * MIB :], 1000),
    ],
    ids=["scattered", "at the head", "swapped halves", "in a small file", "a long list of chunks"],
)
def test_edit_transfers_about_as_many_bytes_as_it_changed(
    ours: Repository, theirs: Repository, peer: FakePeer, old: bytes, new: bytes, most: int
) -> None:
    put_large(theirs, "/f", old)
    cycle(ours, peer)
    peer.requests.clear()
    put_large(theirs, "/f", new)
    assert cycle(ours, peer).bytes < most
    assert (get(ours, "/f"), content_of(ours, "/f").depth) == (new, old is LONG)
    wants = [parse_wants(one.body) for one in peer.requests_to("/sync/chunks")]
    assert not ours.missing_chunks(
        [base for one in wants for bases in one.values() for base in bases]
    )


LIES: dict[str, Callable[[Delta], Delta]] = {
    "bytes": lambda delta: delta._replace(stored=delta.stored[:-1]),
    "nothing": lambda delta: delta._replace(stored=b""),
    "size": lambda delta: delta._replace(size=delta.size - 1),
    "flipped": lambda delta: delta._replace(stored=delta.stored[:-3] + b"\0\0\0"),
}


@pytest.mark.parametrize("lie", LIES)
def test_corrupt_delta_falls_back_to_the_full_chunk(
    ours: Repository, theirs: Repository, delta_peer: FakePeer, lie: str
) -> None:
    delta_peer.deltas = lambda delta: encode_delta(LIES[lie](delta))
    put_large(theirs, "/f", EDITED)
    report = cycle(ours, delta_peer)
    assert not report.is_partial
    assert files(ours) == {"/f": EDITED}
    last = delta_peer.requests_to("/sync/chunks")[-1].headers
    assert (last["content-type"], last["x-aeorsync-chunks"]) == (IDS_TYPE, "checked")
    assert report.bytes > 100_000


def test_delta_against_an_unrequested_base_ends_the_cycle(
    ours: Repository, theirs: Repository, delta_peer: FakePeer
) -> None:
    other = put(ours, "/mine", random_bytes(5000, 9)).content.refs[:32]
    delta_peer.deltas = lambda delta: encode_delta(delta._replace(bases=(other,)))
    put_large(theirs, "/f", EDITED)
    with pytest.raises(BadRequestError, match="was not offered"):
        cycle(ours, delta_peer)
    assert get(ours, "/f") == OLD


def test_damaged_local_base_falls_back_to_the_full_chunk(
    ours: Repository, theirs: Repository, delta_peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_large(theirs, "/f", EDITED)
    old, honest = chunk_ids_of(ours, "/f"), ours.stored_chunks
    monkeypatch.setattr(
        ours, "stored_chunks", lambda ids: [c for c in honest(ids) if c.id not in old]
    )
    assert not cycle(ours, delta_peer).is_partial
    monkeypatch.undo()
    assert get(ours, "/f") == EDITED
