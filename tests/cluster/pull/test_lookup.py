"""Pulls and pushes of a file with more chunks than one window."""

import asyncio
from collections.abc import Collection
from random import Random

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.core.versions import Content
from aeorsync.node.cluster import push_receiver
from aeorsync.node.cluster.pull import fetch, lookup
from aeorsync.node.cluster.pull.downloads import FailedFiles
from aeorsync.node.cluster.push import run_push
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.storage.commit.sweep_guard import SweepGuard
from aeorsync.node.storage.maintenance.collector import GarbageCollector
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import FULL_DISK_GRACE_MS
from aeorsync.wire.limits import MAX_FILE_CHUNKS
from tests.cluster.pairs import content_of
from tests.storage.stores import lose_chunks
from tests.support.cluster.cycles import context, cycle
from tests.support.cluster.peer import FakePeer
from tests.support.disks.small_disk import FakeStorageSpace
from tests.support.messages import assert_mentions
from tests.support.storage.chunk_windows import (
    PART_SIZE,
    make_parts,
    peak_bytes,
    put_parts,
    set_window,
)
from tests.support.storage.repositories import files, get, put
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import run

PARTS = make_parts(1000)
DATA = b"".join(PARTS)


@pytest.fixture(autouse=True)
def _small_window(monkeypatch: pytest.MonkeyPatch) -> None:
    set_window(monkeypatch, 50)


def record_touches(monkeypatch: pytest.MonkeyPatch, repository: Repository) -> list[bytes]:
    """Return a list that records each chunk that is looked up and protected."""
    touched: list[bytes] = []
    touch = repository.store.touch

    def record(ids: Collection[bytes]) -> set[bytes]:
        touched.extend(ids)
        return touch(ids)

    monkeypatch.setattr(repository.store, "touch", record)
    return touched


def test_pull_in_windows_hashes_on_arrival_and_looks_each_chunk_up_a_few_times(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_parts(theirs, "/big", PARTS + PARTS[:200])
    touched = record_touches(monkeypatch, ours)
    monkeypatch.setattr(ours, "check_content", lambda _: pytest.fail("the file was read back"))
    assert not cycle(ours, peer).is_partial
    assert get(ours, "/big") == DATA + DATA[: 200 * PART_SIZE]
    assert peer.count("/sync/chunks") > 10
    assert touched.count(chunk_id(PARTS[900])) <= 5


def test_long_pull_protects_its_first_chunks_again(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(lookup, "_FULL_LOOKUP_INTERVAL_MS", -1)
    put_parts(theirs, "/big", PARTS)
    touched = record_touches(monkeypatch, ours)
    cycle(ours, peer)
    assert touched.count(chunk_id(PARTS[0])) > 10


def test_chunk_that_the_peer_lacks_in_a_late_window_fails_only_its_file(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_parts(theirs, "/big", PARTS)
    put(theirs, "/small", b"small")
    lose_chunks(theirs.store, [chunk_id(PARTS[800])])
    report = cycle(ours, peer)
    assert files(ours) == {"/small": b"small"}
    assert_mentions(report.problem_summary or "", "/big", chunk_id(PARTS[800]).hex())


def test_file_is_refused_unless_all_its_windows_fit_on_the_disk(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_parts(theirs, "/big", PARTS)
    ours.store.disk_space = FakeStorageSpace(len(DATA) // 2)
    assert cycle(ours, peer).space_needed == len(DATA)
    assert ours.missing_chunks([chunk_id(PARTS[0])])


def test_all_received_windows_are_released_when_other_writes_fill_the_disk(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put_parts(theirs, "/big", [Random(number).randbytes(PART_SIZE) for number in range(1000)])
    ours.store.disk_space = FakeStorageSpace(10 * len(DATA), truly=800 * PART_SIZE)
    assert cycle(ours, peer).space_needed > 0
    wall = FakeClock()
    wall.now += FULL_DISK_GRACE_MS
    assert GarbageCollector(ours, wall).run().chunk_bytes > 500 * PART_SIZE


def test_edits_in_all_windows_arrive_as_deltas(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    old = [Random(number).randbytes(8 * PART_SIZE) for number in range(300)]
    new = [b"edited" + part for part in old]
    put_parts(theirs, "/big", old)
    cycle(ours, peer)
    put_parts(theirs, "/big", new)
    assert cycle(ours, peer).bytes < 300 * PART_SIZE
    assert get(ours, "/big") == b"".join(new)


def test_lookup_takes_under_100_bytes_for_each_chunk(theirs: Repository) -> None:
    parts = make_parts(10_000)
    put_parts(theirs, "/big", parts)
    lose_chunks(theirs.store, [chunk_id(part) for part in parts])
    contents, space = [content_of(theirs, "/big")], lookup.SpaceCheck(theirs)
    peak = peak_bytes(lambda: lookup.ChunkLookup().find(theirs, contents, {}, space))
    assert peak < 100 * len(parts)


def test_manifest_of_the_largest_file_has_few_enough_pieces_to_be_fetched(
    theirs: Repository, ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The limits are scaled down from a million chunks to a thousand."""
    monkeypatch.setattr(lookup, "_MAX_PIECES", lookup._MAX_PIECES * 1000 // MAX_FILE_CHUNKS)
    put_parts(theirs, "/big", PARTS)
    assert not cycle(ours, peer).is_partial


def test_writer_thread_does_not_look_up_a_large_pulled_file_again(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(fetch, "_GROUP_BYTES", len(DATA) // 2)
    monkeypatch.setattr(SweepGuard, "touch_contents", lambda *_: False)
    ours.run_sweep(lambda: None).result(timeout=30)
    put_parts(theirs, "/big", PARTS)
    cycle(ours, peer)
    assert get(ours, "/big") == DATA


def test_push_in_windows_looks_each_chunk_up_a_few_times(
    ours: Repository, theirs: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    put_parts(ours, "/big", PARTS)
    touched = record_touches(monkeypatch, theirs)
    peer = FakePeer(theirs, stance=PushPolicy())
    assert not run(run_push(context(ours, peer))).is_partial
    assert get(theirs, "/big") == DATA
    assert peer.count("/sync/offer") > 10
    assert touched.count(chunk_id(PARTS[900])) <= 5


def test_repeated_offer_waits_for_the_running_verification(
    ours: Repository, theirs: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    verified: list[Content] = []

    async def verify_slowly(_: Repository, contents: list[Content]) -> FailedFiles:
        verified.extend(contents)
        await asyncio.sleep(300 if contents else 0)
        return {}

    monkeypatch.setattr(push_receiver, "verify_contents", verify_slowly)
    put_parts(ours, "/big", PARTS)
    peer = FakePeer(theirs, stance=PushPolicy())

    async def push_twice() -> None:
        first = asyncio.create_task(run_push(context(ours, peer)))
        await asyncio.sleep(100)
        await run_push(context(ours, peer))
        await first

    run(push_twice(), 1000)
    assert (len(verified), get(theirs, "/big")) == (1, DATA)
