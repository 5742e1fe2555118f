"""Tests that garbage collection removes only unused data, also under concurrent use."""

import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from itertools import count
from pathlib import Path
from random import Random
from unittest.mock import Mock, patch

import pytest

from aeorsync.core.chunks import manifest
from aeorsync.core.hashing import chunk_id
from aeorsync.core.paths import join
from aeorsync.errors import BusyError, CorruptError, UnavailableError
from aeorsync.node.storage.changes.operations import FileState, delete, put_file, rename, undelete
from aeorsync.node.storage.commit.sweep_guard import SweepGuard
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.maintenance import collector, marking
from aeorsync.node.storage.maintenance.collector import (
    DAY_MS,
    GRACE_MS,
    CollectionResult,
    GarbageCollector,
)
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.revisions import ForkRevision
from aeorsync.node.storage.snapshots.snapshots import SNAPSHOTS, abandon_fork, make_fork
from aeorsync.node.storage.store.base import Commit
from aeorsync.node.storage.tree import snapshot_records
from tests.storage.shortcuts import (
    commit_alone,
    lose_record,
    make_conflict,
    put_with_manifest,
    stored_chunk_ids,
    text,
    texts,
    tree_nodes,
    winner,
)
from tests.storage.stores import lose_chunks
from tests.support.cluster.cycles import put_large, random_bytes, remove
from tests.support.storage.no_history import keep_no_versions
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    files,
    get,
    memory_repository,
    open_repository,
    pull,
    put,
    put_many,
    take_snapshot,
)
from tests.support.timing.clock import AdjustableClock, FakeClock

OLD, NEW, GARBAGE = b"old" * 100, b"new" * 100, b"garbage" * 9


@pytest.fixture
def node(tmp_path: Path, clock: FakeClock) -> Iterator[Repository]:
    with closing(open_repository(tmp_path, wall=clock)) as made:
        yield made


def collect_garbage(
    node: Repository, clock: FakeClock, after: int = GRACE_MS + 1, **how: bool
) -> CollectionResult:
    """Collect, by default long after everything that happened so far."""
    clock.now += after
    return GarbageCollector(node, clock).run(**how)


def tree_node_ids(node: Repository) -> set[bytes]:
    return set(node.store.node_names(b"", 10**6))


def store_unreferenced(node: Repository, data: bytes = GARBAGE) -> FileState:
    """Store bytes to which nothing refers."""
    content = node.store_bytes(data)
    node.store.flush()
    return FileState(content, "text/plain")


def overwrite(node: Repository) -> None:
    keep_no_versions(node)
    put(node, "/a", OLD)
    put(node, "/a", NEW)


def drop_snapshot(node: Repository, name: str) -> None:
    commit_operation(node, delete, join(SNAPSHOTS, f"{name}.json"))


def test_overwritten_content_is_collected_and_live_content_stays(
    node: Repository, clock: FakeClock
) -> None:
    overwrite(node)
    report = collect_garbage(node, clock)
    assert (report.chunks, report.live_entries, report.held_back) == (1, 1, None)
    assert report.chunk_bytes > 0
    assert (stored_chunk_ids(node), get(node, "/a")) == ({chunk_id(NEW)}, NEW)
    assert collect_garbage(node, clock).chunks == 0


def test_large_files_stay_with_their_manifests_and_nothing_is_swept_while_one_is_damaged(
    node: Repository, clock: FakeClock
) -> None:
    data = random_bytes(1_000_000)
    put_with_manifest(node, "/big", data)
    put_large(node, "/part", data[:500_000])
    put_large(node, "/part", b"small")
    assert collect_garbage(node, clock).chunks in {
        0,
        1,
    }  # the part's last chunk is in no other file
    assert get(node, "/big") == data
    overwrite(node)
    lose_chunks(node.store, [winner(node, "/big").content.refs[:32]])
    report = collect_garbage(node, clock)
    assert (report.chunks, "damaged" in report.held_back) == (0, True)
    assert chunk_id(OLD) in stored_chunk_ids(node)


def test_a_deleted_file_that_is_only_partly_here_costs_no_other_file_its_chunks(
    node: Repository, clock: FakeClock
) -> None:
    data = random_bytes(1_000_000)
    with closing(memory_repository()) as other:
        with patch.multiple(manifest, MAX_INLINE_REFS=5, _PIECE_MAX=3):
            put_large(node, "/big", data)
            put_large(other, "/a longer one", data + b"more")
        ours, theirs = winner(node, "/big").content, winner(other, "/a longer one").content
        assert (ours.depth, ours.refs[:32]) == (1, theirs.refs[:32])
        remove(other, "/a longer one")
        pull(node, other)
    take_snapshot(node, "s")
    remove(node, "/big")
    assert collect_garbage(node, clock).chunks == 0
    assert b"".join(node.read(ours)) == data


def test_purge_leaves_no_bloom_filter_false_positive(
    node: Repository, clock: FakeClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(marking, "_MIN_BITS", 0)  # as in a store with thousands of chunks
    monkeypatch.setattr(collector, "randomness", Mock(bits=lambda _: 1))
    put(node, "/a", NEW)
    marks = marking.BloomFilter(2, 1)
    marks.add(chunk_id(NEW))
    store_unreferenced(
        node, next(data for n in count() if chunk_id(data := b"secret %d" % n) in marks)
    )
    collect_garbage(node, clock, erase_all=True)
    assert stored_chunk_ids(node) == {chunk_id(NEW)}


def test_purge_of_a_large_store_leaves_no_false_positive_of_its_smaller_filter(
    node: Repository, clock: FakeClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(collector, "_MAX_PRECISE_CHUNKS", 0)
    monkeypatch.setattr(marking, "_MIN_BITS", 0)
    salts = iter([1, 1 << 20, 1 << 40, 1 << 60])
    monkeypatch.setattr(collector, "randomness", Mock(bits=lambda _: next(salts)))
    put(node, "/a", NEW)
    first_marks = marking.BloomFilter(2, 1)
    first_marks.add(chunk_id(NEW))
    store_unreferenced(
        node, next(data for n in count() if chunk_id(data := b"secret %d" % n) in first_marks)
    )
    assert collect_garbage(node, clock, erase_all=True).chunks == 1
    assert stored_chunk_ids(node) == {chunk_id(NEW)}


def test_chunks_stay_for_a_day_after_they_were_put(node: Repository, clock: FakeClock) -> None:
    store_unreferenced(node)
    assert collect_garbage(node, clock, DAY_MS).chunks == 0
    assert collect_garbage(node, clock, DAY_MS).chunks == 1


def test_chunks_stay_for_a_day_after_being_pinned(node: Repository, clock: FakeClock) -> None:
    store_unreferenced(node)
    clock.now += 10 * DAY_MS
    assert node.pin_chunks([chunk_id(GARBAGE)]) == set()
    assert collect_garbage(node, clock, DAY_MS).chunks == 0


def test_rewriting_a_chunk_extends_its_grace_period_but_a_lookup_does_not(
    node: Repository, clock: FakeClock
) -> None:
    store_unreferenced(node)
    clock.now += 10 * DAY_MS
    file = store_unreferenced(node)
    assert collect_garbage(node, clock, DAY_MS).chunks == 0
    clock.now += 10 * DAY_MS
    assert node.chunks_to_fetch([file.content])[0] == {}
    assert collect_garbage(node, clock, 0).chunks == 1


def test_dry_run_reports_the_same_totals_and_changes_nothing(
    node: Repository, clock: FakeClock
) -> None:
    keep_no_versions(node)
    for number in range(5):
        put(node, f"/d{number % 3}/f{number}", b"%d" % number * 50)
    take_snapshot(node, "s")
    put_many(node, list(files(node)))
    drop_snapshot(node, "s")
    before = stored_chunk_ids(node), tree_node_ids(node), node.head
    told = collect_garbage(node, clock, dry_run=True)
    assert (stored_chunk_ids(node), tree_node_ids(node), node.head) == before
    assert (told.chunks, told.nodes > 0) == (5, True)
    done = collect_garbage(node, clock, 0)
    assert (done.chunks, done.nodes, done.chunk_bytes) == (5, told.nodes, told.chunk_bytes)


def test_a_snapshot_keeps_its_files_until_it_is_deleted(
    node: Repository, clock: FakeClock
) -> None:
    keep_no_versions(node)
    put(node, "/a", OLD)
    root = take_snapshot(node, "s")
    put(node, "/a", NEW)
    collect_garbage(node, clock)
    assert {chunk_id(OLD), root} <= stored_chunk_ids(node) | tree_node_ids(node)
    drop_snapshot(node, "s")
    collect_garbage(node, clock)
    assert {chunk_id(OLD), root}.isdisjoint(stored_chunk_ids(node) | tree_node_ids(node))
    assert get(node, "/a") == NEW


def test_a_fork_keeps_the_tree_it_began_with(node: Repository, clock: FakeClock) -> None:
    keep_no_versions(node)
    put(node, "/a", OLD)
    fork = commit_alone(node, make_fork, "f", "")
    put(node, "/a", NEW)
    collect_garbage(node, clock)
    assert get(ForkRevision(node, fork), "/a") == OLD
    commit_alone(node, abandon_fork, "f")
    collect_garbage(node, clock)
    assert chunk_id(OLD) not in stored_chunk_ids(node)


def test_deleted_file_is_restorable_until_deleted_files_are_collected(
    node: Repository, clock: FakeClock
) -> None:
    put(node, "/a", random_bytes(100_000))
    remove(node, "/a")
    assert collect_garbage(node, clock).freed_bytes == 0
    commit_operation(node, undelete, "/a")
    assert get(node, "/a") == random_bytes(100_000)
    remove(node, "/a")
    assert collect_garbage(node, clock, deleted=True).freed_bytes > 100_000
    with pytest.raises(UnavailableError, match="garbage-collected"):
        commit_operation(node, undelete, "/a")


def test_the_losers_of_a_conflict_stay(node: Repository, clock: FakeClock) -> None:
    make_conflict(node, "/f")
    collect_garbage(node, clock)
    assert texts(node) == [b"winner", b"loser"]


def test_nothing_is_swept_when_the_tree_cannot_be_read(node: Repository, clock: FakeClock) -> None:
    put_many(node, [f"/f{number}" for number in range(300)])
    overwrite(node)
    leaf = min(tree_nodes(node, node.head.root) - {node.head.root})
    body, before = node.store.node(leaf), stored_chunk_ids(node)
    node.store.sweep([leaf], (), 0)
    with pytest.raises(CorruptError):
        collect_garbage(node, clock)
    assert stored_chunk_ids(node) == before
    node.store.put_nodes({leaf: body})
    assert collect_garbage(node, clock).chunks == 1


def test_nothing_is_swept_while_a_snapshot_tree_is_incomplete(
    node: Repository, clock: FakeClock
) -> None:
    put_many(node, [f"/f{number}" for number in range(300)])
    root = take_snapshot(node, "s")
    put(node, "/f0", b"other")
    store_unreferenced(node)
    node.store.put_nodes({b"n" * 32: GARBAGE})
    its_own = tree_nodes(node, root) - tree_nodes(node, node.head.root)
    node.store.sweep([min(its_own - {root})], (), 0)
    report = collect_garbage(node, clock)
    assert (report.chunks, report.nodes, "snapshot s" in report.held_back) == (0, 0, True)


def test_nothing_is_swept_while_the_record_of_a_snapshot_is_damaged(
    node: Repository, clock: FakeClock
) -> None:
    put(node, "/a", OLD)
    root = take_snapshot(node, "s")
    put(node, "/a", NEW)
    lost = lose_record(node, SNAPSHOTS)
    snapshot_records._parsed.clear()
    node.recheck_trees().result(30)
    put(node, "/a", b"newer")
    with pytest.raises(CorruptError, match="record"):
        collect_garbage(node, clock)
    node.receive_chunks(lost)  # from a peer that still had it
    assert collect_garbage(node, clock).held_back is None
    assert node.trees.missing([root]) == set()
    assert chunk_id(OLD) in stored_chunk_ids(node)


def test_only_one_collection_runs_at_a_time_and_none_once_the_node_stops(
    node: Repository, clock: FakeClock
) -> None:
    only = GarbageCollector(node, clock)
    with pytest.raises(BusyError):
        only.run(progress=lambda *_: only.run())
    put(node, "/a", b"1")
    only.stop()
    with pytest.raises(UnavailableError, match="shutting down"):
        only.run()


def test_a_collection_that_is_cancelled_rewrites_no_further_pack(
    node: Repository, clock: FakeClock
) -> None:
    store_unreferenced(node, random_bytes(100_000))
    clock.now += GRACE_MS + 1
    check = Mock()
    run_before_first_call(
        node, "compact", lambda: check.configure_mock(side_effect=BusyError("cancelled"))
    )
    with pytest.raises(BusyError, match="cancelled"):
        GarbageCollector(node, clock).run(check=check)
    assert collect_garbage(node, clock).freed_bytes > 100_000


def test_the_feed_is_trimmed_and_what_is_left_is_whole(node: Repository, clock: FakeClock) -> None:
    put_many(node, [f"/f{number}" for number in range(6)])
    root = node.head.root
    put_many(node, [f"/g{number}" for number in range(24)])
    with patch.object(collector, "FEED_ROWS", 10):
        collect_garbage(node, clock)
    assert (node.store.first_seq(), node.seq_of_root(root)) == (21, None)
    assert (node.has_changes_after(19), node.has_changes_after(20)) == (False, True)
    assert [change.seq for change in node.changes(20, 100)] == list(range(21, 31))


def collect_on_day(node: Repository, day: float) -> None:
    wall = Mock(now_ms=lambda: 1_800_000_000_000 + int(day * DAY_MS), monotonic=lambda: 0)
    GarbageCollector(node, wall).run()


def test_the_feed_keeps_changes_for_at_least_half_a_year(node: Repository) -> None:
    for day, kept in ((0, [1]), (179, [1, 2]), (181, [2, 3]), (360, [2, 3, 4]), (362, [4, 5])):
        put(node, f"/{day}", b"x")
        collect_on_day(node, day)
        assert [change.seq for change in node.store.changes(0, 9)] == kept


def test_stored_responses_are_removed_but_never_within_a_day(node: Repository) -> None:
    names = [bytes([number]) * 16 for number in range(4)]
    for name, day, kept in zip(names, (0, 0.9, 1.1, 2.2), ([0], [0, 1], [1, 2], [3]), strict=True):
        node.store.commit(Commit(node.head, node.head, responses={name: name}))
        collect_on_day(node, day)
        assert sorted(stored[0] for stored in node.store.stored_responses(names)) == kept


# While others write


def run_before_first_call(
    node: Repository,
    method: str,
    action: Callable[[], object],
    applies: Callable[..., object] = lambda *_: True,
) -> None:
    """Run ``action`` when a collection first calls the given store method."""
    real = getattr(node.store, method)

    def interrupted(*arguments: object, **named: object) -> object:
        if applies(*arguments):
            setattr(node.store, method, real)
            action()
        return real(*arguments, **named)

    setattr(node.store, method, interrupted)


def test_upload_that_relies_on_an_already_swept_chunk_is_rejected(
    node: Repository, clock: FakeClock
) -> None:
    store_unreferenced(node)
    clock.now += 10 * GRACE_MS
    upload = node.begin_upload()
    upload.feed(GARBAGE)
    file = FileState(upload.finish(), "text/plain")
    assert collect_garbage(node, clock, 2 * GRACE_MS).chunks == 1
    with pytest.raises(UnavailableError, match="upload it again"):
        commit_operation(node, put_file, "/a", file)
    assert get(node, "/a") is None
    put(node, "/a", GARBAGE)
    assert get(node, "/a") == GARBAGE


def test_upload_that_races_with_the_sweep_of_its_chunk_is_rejected(
    node: Repository, clock: FakeClock
) -> None:
    store_unreferenced(node)
    begun: list[FileState] = []

    def upload() -> None:
        # The store has reported the chunk as present but has not recorded the touch yet.
        with patch.object(node.store, "touch", return_value=set()):
            begun.append(FileState(node.store_bytes(GARBAGE), ""))

    run_before_first_call(node, "sweep", upload, lambda _, chunks, *__: chunks)
    assert collect_garbage(node, clock, 2 * GRACE_MS).chunks == 1
    with pytest.raises(UnavailableError, match="upload it again"):
        commit_operation(node, put_file, "/a", begun[0])


def test_upload_started_after_the_last_collection_is_not_rechecked(
    node: Repository, clock: FakeClock
) -> None:
    collect_garbage(node, clock)
    file = FileState(node.store_bytes(NEW), "")
    with patch.object(SweepGuard, "touch_contents", return_value=True) as touch:
        commit_operation(node, put_file, "/a", file)
        touch.assert_not_called()
        collect_garbage(node, clock)
        commit_operation(node, put_file, "/b", file)
        touch.assert_called_once_with({file.content})


def test_a_peers_entry_whose_chunks_were_swept_before_it_was_applied_is_refused(
    node: Repository, other: Repository, clock: FakeClock
) -> None:
    put(other, "/a", GARBAGE)
    store_unreferenced(node)
    assert collect_garbage(node, clock).chunks == 1
    with pytest.raises(UnavailableError):
        node.merge_peer_entries([(b"a", entry_at(other, "/a"))], 8).result(30)
    pull(node, other)
    assert get(node, "/a") == GARBAGE


def test_content_committed_between_mark_and_sweep_is_kept(
    node: Repository, clock: FakeClock
) -> None:
    store_unreferenced(node)
    clock.now += 10 * GRACE_MS
    # The store's touch time does not help, because the collector already sees garbage.
    run_before_first_call(node, "node_names", lambda: put(node, "/a", GARBAGE))
    assert GarbageCollector(node, FakeClock(clock.now + 10 * GRACE_MS)).run().chunks == 0
    assert get(node, "/a") == GARBAGE


def test_a_damaged_file_can_be_renamed_after_a_collection(
    node: Repository, clock: FakeClock
) -> None:
    put(node, "/a", OLD)
    collect_garbage(node, clock)
    lose_chunks(node.store, [chunk_id(OLD)])
    commit_operation(node, rename, "/a", "/b")
    with pytest.raises(CorruptError):
        get(node, "/b")


def test_nothing_is_swept_while_an_old_view_is_open(node: Repository, clock: FakeClock) -> None:
    keep_no_versions(node)
    put(node, "/a", OLD)
    with patch.object(collector, "_OLD_READERS_S", 1), node.view() as view:
        put(node, "/a", NEW)
        report = collect_garbage(node, clock)
        assert (report.chunks, report.nodes, "being read" in report.held_back) == (0, 0, True)
        assert text(node, view.visible_at("/a").winner) == OLD
    assert collect_garbage(node, clock, 0).chunks == 1


def test_clock_set_back_does_not_collect_an_upload_in_progress() -> None:
    clock = AdjustableClock()
    node = memory_repository(wall=clock)
    running = GarbageCollector(node, clock)
    clock.now += DAY_MS
    clock.ahead = -2 * DAY_MS
    file = store_unreferenced(node)  # and not committed yet
    running.run(deleted=True)
    assert node.chunks_to_fetch([file.content])[0] == {}


def test_writers_and_readers_meet_no_failure_while_collections_run(
    node: Repository, clock: FakeClock
) -> None:
    node.policies.update("/", {"keep_versions": 0}).result(30)  # else nothing is garbage
    bodies = [random_bytes(3000, seed) for seed in range(12)]
    stop, found = threading.Event(), set[bytes]()

    def write(who: int) -> None:
        done = 0
        while not stop.is_set():
            done += 1
            try:
                put(node, f"/w{who}/f{done % 5}", bodies[(done * 7 + who) % len(bodies)])
            except UnavailableError as error:
                assert "upload it again" in error.message  # noqa: PT017

    def read() -> None:
        while not stop.wait(0.001):
            # Each collection simulates two days, so an old reader may find its chunks gone.
            with suppress(LostChunkError):
                found.update(files(node).values())

    with ThreadPoolExecutor(4) as pool:
        work = [pool.submit(write, 0), pool.submit(write, 1), pool.submit(read)]
        running, runs, swept = GarbageCollector(node, clock), 0, 0
        try:
            while runs < 10 or not (swept and found):
                clock.now += 2 * GRACE_MS  # so that every chunk is old at once
                swept += running.run().chunks
                runs += 1
        finally:
            stop.set()
        for future in work:
            future.result(60)
    assert found.union(files(node).values()).issubset(bodies)


WORDS = ["begin", "begin", "commit", "commit", "delete", "snapshot", "gc", "wait"]


@pytest.mark.parametrize("seed", range(3))
def test_whatever_happens_acknowledged_content_is_readable_and_garbage_goes(
    node: Repository, clock: FakeClock, seed: int
) -> None:
    draw, begun, expected, kept = Random(seed), [], {}, {}
    for word in draw.choices(WORDS, k=120):
        path, name = draw.choice(["/a", "/b", "/c"]), draw.choice("12")
        if word == "begin":
            begun.append((body := draw.choice(BODIES), store_unreferenced(node, body)))
        elif word == "commit" and begun:
            body, file = begun.pop(draw.randrange(len(begun)))
            with suppress(UnavailableError):
                commit_operation(node, put_file, path, file)
                expected[path] = body
        elif word == "delete" and expected.pop(path, None):
            remove(node, path)
        elif word == "snapshot" and kept.pop(name, None) is not None:
            drop_snapshot(node, name)
        elif word == "snapshot":
            take_snapshot(node, name)
            kept[name] = list(expected.values())
        elif word == "gc":
            collect_garbage(node, clock, 0)
        elif word == "wait":
            clock.now += GRACE_MS
        assert files(node) == expected
    collect_garbage(node, clock)
    assert files(node) == expected
    with node.view() as view:
        past = b"".join(data for _, data in view.tombstones(system=True))
    wanted = {body for body in BODIES if chunk_id(body) in past}.union(
        expected.values(), *kept.values()
    )
    assert {body for body in BODIES if chunk_id(body) in stored_chunk_ids(node)} == wanted


BODIES = [b"%d" % number * 40 for number in range(16)]


def test_a_read_that_a_collection_overtakes_does_not_mark_the_node_as_damaged(
    node: Repository, clock: FakeClock
) -> None:
    content = store_unreferenced(node).content
    collect_garbage(node, clock)
    with pytest.raises(LostChunkError):
        list(node.read(content))
    assert node.store.list_records("lost chunks") == {}
