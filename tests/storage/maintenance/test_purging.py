"""Tests that a purge leaves no content, hash or restorable version on any node."""

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.globs import Filter
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.paths import to_key
from aeorsync.errors import NotFoundError, UnavailableError
from aeorsync.node.cluster.feed import key_matches_filter
from aeorsync.node.storage.changes import operations
from aeorsync.node.storage.changes.purge import has_purged_version
from aeorsync.node.storage.commit.replaced_versions import replaced_version_key
from aeorsync.node.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.node.storage.maintenance.purging import TAKEOVER_DELAY_MS, PurgeWorker
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots import snapshots
from aeorsync.node.storage.snapshots.purge import preview_purge
from aeorsync.node.storage.snapshots.revisions import ForkRevision
from aeorsync.node.storage.store.base import CompactionResult
from aeorsync.node.storage.transfer.exporting import export
from aeorsync.node.storage.transfer.importing import import_archive
from aeorsync.node.storage.tree.snapshot_records import PURGES
from tests.storage.shortcuts import commit_alone, snapshot, stored_chunk_ids, tree_nodes
from tests.support.cluster.cycles import random_bytes, remove
from tests.support.storage.maintenance import (
    PATH,
    end_reasons,
    purge,
    remaining_purge_work,
    run_purge_worker,
    snapshot_files,
    sync_with_snapshot_trees,
)
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    exchange,
    files,
    get,
    memory_repository,
    open_repository,
    pull,
    put,
    put_many,
)
from tests.support.timing.clock import FakeClock

SECRET, OLDER = random_bytes(5000, 1), random_bytes(5000, 2)


@pytest.fixture
def local_node(tmp_path: Path, clock: FakeClock) -> Iterator[Repository]:
    """A node on a disk, on which a secret was written twice among other files."""
    with closing(open_repository(tmp_path / "here", 1, clock)) as node:
        fill(node, clock)
        yield node


@pytest.fixture
def remote_node(clock: FakeClock) -> Repository:
    return memory_repository(2, clock)


def fill(node: Repository, clock: FakeClock) -> None:
    put_many(node, [f"/docs/{number}" for number in range(50)])
    put(node, PATH, OLDER)
    clock.now += 5000
    put(node, PATH, SECRET)
    put_many(node, [f"/docs/{number}" for number in range(50, 100)], b"y")


def files_containing_secret(folder: Path, *secrets: bytes) -> list[str]:
    """Return the files on disk that contain a secret's content, hash or chunk id."""
    names = [name for one in secrets for name in (one[:40], content_hash(one), chunk_id(one))]
    sought = [*names, *(name.hex().encode() for name in names)]
    return [
        str(path)
        for path in folder.rglob("*")
        if path.is_file() and any(one in path.read_bytes() for one in sought)
    ]


def test_purge_leaves_no_trace_on_disk_and_nothing_to_restore(
    local_node: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    before = snapshot(local_node, "monday")
    put(local_node, "/docs/other", b"new")
    assert files_containing_secret(tmp_path, SECRET) != []
    assert end_reasons(local_node, PATH) == ["replaced"]
    purge(local_node)
    assert run_purge_worker(local_node, clock)
    assert files_containing_secret(tmp_path, SECRET, OLDER) == []
    assert (remaining_purge_work(local_node), end_reasons(local_node, PATH)) == ([{1: ""}], [])
    assert [(one.id, one.name) for one in snapshots.snapshots(local_node)] == [
        (before.id, "monday")
    ]
    assert snapshot_files(local_node).keys() == {f"/docs/{number}" for number in range(100)}
    assert len(files(local_node)) == 101
    with pytest.raises(NotFoundError, match="nothing was deleted"):
        commit_operation(local_node, operations.undelete, PATH)
    with pytest.raises(NotFoundError):
        preview_purge(local_node, PATH)


def test_purging_a_folder_removes_its_live_and_deleted_files(
    local_node: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    put(local_node, "/docs2", b"not in it")
    for path in (PATH, "/docs/0"):
        remove(local_node, path)
    purge(local_node, "/docs")
    assert run_purge_worker(local_node, clock)
    assert files_containing_secret(tmp_path, SECRET, OLDER) == []
    assert files(local_node) == {"/docs2": b"not in it"}


def test_file_written_after_a_purge_gets_a_new_history(
    local_node: Repository, clock: FakeClock
) -> None:
    purge(local_node)
    put(local_node, PATH, b"first")
    clock.now += 5000
    put(local_node, PATH, b"second")
    snapshot(local_node, "after")
    assert run_purge_worker(local_node, clock)
    assert get(local_node, PATH) == b"second"
    assert end_reasons(local_node, PATH) == ["replaced"]
    assert snapshot_files(local_node)[PATH] == b"second"


def test_purge_also_removes_the_file_from_forks(
    local_node: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    fork = commit_alone(local_node, snapshots.make_fork, "try", "")
    put(ForkRevision(local_node, fork), PATH, random_bytes(5000, 3), store=local_node)
    put(ForkRevision(local_node, fork), "/docs/mine", b"stays", store=local_node)
    purge(local_node)
    assert run_purge_worker(local_node, clock)
    assert files_containing_secret(tmp_path, SECRET, OLDER, random_bytes(5000, 3)) == []
    [fork] = snapshots.forks(local_node)
    in_fork = ForkRevision(local_node, fork)
    assert (get(in_fork, PATH), get(in_fork, "/docs/mine")) == (None, b"stays")
    assert get(in_fork, "/docs/1") == b"x"


def test_identical_files_elsewhere_are_kept_and_reported(
    local_node: Repository, clock: FakeClock
) -> None:
    put(local_node, "/copy", SECRET)
    snapshot(local_node, "monday")
    found = preview_purge(local_node, PATH)
    assert (found.files, found.contents, found.snapshots) == (1, 2, ["monday"])
    assert found.copies == ["/copy"]
    purge(local_node)
    assert run_purge_worker(local_node, clock)
    assert get(local_node, "/copy") == SECRET


def test_survey_reports_former_paths_where_the_content_is_restorable(
    node: Repository, clock: FakeClock
) -> None:
    put_many(node, ["/notes", "/diary"], SECRET)
    clock.now += 10_000
    put(node, "/diary", b"a boat")
    commit_operation(node, operations.rename, "/notes", "/passwords")
    assert set(preview_purge(node, "/passwords").copies) == {"/notes", "/diary"}


def test_an_edit_that_has_not_arrived_is_not_among_what_is_purged(
    node: Repository, other: Repository, clock: FakeClock
) -> None:
    first = put(node, "/f", SECRET)
    exchange(node, other)
    clock.now += 10_000
    edit, place = put(node, "/f", b"a boat"), replaced_version_key(b"f", first)
    with node.view() as view:
        other.merge_peer_entries([(place, view.entry(place))], 7).result(30)
    assert first.n <= preview_purge(other, "/f").seen[first.incarnation] < edit.n


def test_unseen_version_survives_even_if_two_nodes_retained_it(
    local_node: Repository, remote_node: Repository, clock: FakeClock
) -> None:
    unseen = put(remote_node, "/docs/new", b"one")
    pull(local_node, remote_node)
    clock.now += 5000
    put(local_node, "/docs/new", b"two")
    place = replaced_version_key(to_key("/docs/new"), unseen)
    with local_node.view() as view:
        remote_node.merge_peer_entries([(place, view.entry(place))], 7).result()
    put(remote_node, "/docs/new", b"three")
    seen = dict([put(local_node, PATH, b"later").dot])
    with remote_node.view() as view:
        assert not has_purged_version((place, view.entry(place)), seen)


@pytest.mark.parametrize("is_gone", [False, True])
def test_every_node_purges_and_rewrites_snapshots_if_the_initiator_is_gone(
    local_node: Repository, remote_node: Repository, clock: FakeClock, *, is_gone: bool
) -> None:
    snapshot(local_node, "monday")
    sync_with_snapshot_trees(remote_node, local_node)
    purge(remote_node)
    pull(local_node, remote_node)
    assert get(local_node, PATH) is None
    assert not run_purge_worker(local_node, clock)
    assert remaining_purge_work(local_node) == [{1: "the snapshots are being rewritten"}]
    if is_gone:
        clock.now += TAKEOVER_DELAY_MS
    else:
        assert run_purge_worker(remote_node, clock)
        assert {chunk_id(SECRET), chunk_id(OLDER)}.isdisjoint(stored_chunk_ids(remote_node))
        sync_with_snapshot_trees(local_node, remote_node)
    assert run_purge_worker(local_node, clock)
    assert remaining_purge_work(local_node) == [{1: ""} if is_gone else {1: "", 2: ""}]
    assert {chunk_id(SECRET), chunk_id(OLDER)}.isdisjoint(stored_chunk_ids(local_node))
    assert PATH not in snapshot_files(local_node)


def test_concurrent_edit_survives_a_purge_but_its_predecessor_does_not(
    local_node: Repository, remote_node: Repository, clock: FakeClock
) -> None:
    Members(local_node).add_missing([1, 2])
    exchange(local_node, remote_node)
    purge(local_node)
    run_purge_worker(local_node, clock)
    clock.now += 5000
    put(remote_node, PATH, b"edited")
    assert end_reasons(remote_node, PATH) == ["replaced", "replaced"]
    exchange(local_node, remote_node)
    for node in (local_node, remote_node):
        assert run_purge_worker(node, clock)
        assert node.conflict(PATH).visible.conflict_type == "ModifyDelete"
        assert (get(node, PATH), end_reasons(node, PATH)) == (b"edited", [])


@pytest.mark.parametrize("is_edited", [False, True])
def test_after_a_concurrent_deletion_only_an_unseen_edit_is_restorable(
    local_node: Repository, remote_node: Repository, clock: FakeClock, *, is_edited: bool
) -> None:
    Members(local_node).add_missing([1, 2])
    exchange(local_node, remote_node)
    purge(local_node)
    assert run_purge_worker(local_node, clock)
    clock.now += 5000
    if is_edited:
        put(remote_node, PATH, b"edited")
    remove(remote_node, PATH)
    snapshot(remote_node, "deleted")
    sync_with_snapshot_trees(local_node, remote_node)
    third = memory_repository(3, clock)
    pull(third, local_node)
    before = entry_at(third, PATH)
    assert not run_purge_worker(third, clock)
    assert entry_at(third, PATH) == before
    clock.now += TAKEOVER_DELAY_MS
    for node in (remote_node, local_node):
        assert run_purge_worker(node, clock)
        assert end_reasons(node, PATH) == ["deleted"] * is_edited
        assert chunk_id(SECRET) not in stored_chunk_ids(node)
        assert node.conflict(PATH) is None


def test_a_conflict_is_purged_with_all_its_sides(
    node: Repository, other: Repository, clock: FakeClock
) -> None:
    put(node, "/a", b"1")
    exchange(node, other)
    put(node, "/a", SECRET)
    put(other, "/a", OLDER)
    exchange(node, other)
    purge(node, "/a")
    exchange(node, other)
    for each in (node, other):
        assert run_purge_worker(each, clock)
        assert end_reasons(each, "/a") == []
        assert [one.is_purge for one in entry_at(each, "/a").versions] == [True]


def test_purge_resumes_after_a_crash_at_any_step(tmp_path: Path, clock: FakeClock) -> None:
    with closing(open_repository(tmp_path, 1, clock)) as node:
        fill(node, clock)
        snapshot(node, "monday")
        purge(node)
    for step in ("Repository.remove_tombstones", "remove_purged_versions", "GarbageCollector.run"):
        crash = patch(
            f"{PurgeWorker.__module__}.{step}", side_effect=UnavailableError("it ends here")
        )
        with closing(open_repository(tmp_path, 1, clock)) as node:
            with crash, pytest.raises(UnavailableError, match="ends here"):
                run_purge_worker(node, clock)
            assert remaining_purge_work(node)[0][1] != "", step
    with closing(open_repository(tmp_path, 1, clock)) as node:
        assert run_purge_worker(node, clock)
        assert files_containing_secret(tmp_path, SECRET, OLDER) == []


def test_purge_is_incomplete_if_the_node_stops_before_compaction(
    local_node: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    purge(local_node)
    collector = GarbageCollector(local_node, clock)
    collector.run = partial(
        collector.run, progress=lambda step, *_: step == "compacting" and collector.stop()
    )
    purging = PurgeWorker(local_node, collector, clock, lambda: None)
    with suppress(UnavailableError):
        any(purging.process_purges() for _ in range(4))
    assert run_purge_worker(local_node, clock)
    assert files_containing_secret(tmp_path, SECRET, OLDER) == []


def test_purge_follows_a_running_garbage_collection_instead_of_failing(
    local_node: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    purge(local_node)
    collector = GarbageCollector(local_node, clock)
    purging = PurgeWorker(local_node, collector, clock, lambda: None)
    passes = []

    def purge_during_compaction(step: str, *_: int) -> None:
        if step == "compacting":
            passes.extend(purging.process_purges() for _ in range(4))

    collector.run(progress=purge_during_compaction)
    assert passes == [False] * 4
    assert remaining_purge_work(local_node) == [{1: "the content is being removed"}]
    assert purging.process_purges()
    assert files_containing_secret(tmp_path, SECRET, OLDER) == []


def test_purge_is_incomplete_without_free_space_for_compaction(
    local_node: Repository, clock: FakeClock
) -> None:
    purge(local_node)
    full = patch.object(
        local_node.store, "compact", return_value=CompactionResult(held_back="no room")
    )
    with full, pytest.raises(UnavailableError, match="no room"):
        run_purge_worker(local_node, clock)
    assert remaining_purge_work(local_node) == [{local_node.head.node: "no room"}]


def test_tree_nodes_that_a_rewritten_snapshot_shares_are_retained(
    local_node: Repository, remote_node: Repository, clock: FakeClock
) -> None:
    snapshot(local_node, "monday")
    sync_with_snapshot_trees(remote_node, local_node)
    purge(local_node)
    assert run_purge_worker(local_node, clock)
    pull(remote_node, local_node)
    [kept] = snapshots.snapshots(remote_node)
    names = tree_nodes(local_node, kept.trees[0])
    shared = names - remote_node.store.missing_nodes(names)
    assert len(shared) > 1
    for number in range(90, 100):  # next to the secret
        put(remote_node, f"/docs/{number}", b"later")
    assert remote_node.store.missing_nodes(shared) == set()


def test_later_snapshots_of_others_cause_no_further_collection(
    local_node: Repository,
    remote_node: Repository,
    clock: FakeClock,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    Members(local_node).add_missing([1, 2, 3])  # the third is away, so the purge stays open
    exchange(local_node, remote_node)
    purge(local_node)
    purging = PurgeWorker(local_node, GarbageCollector(local_node, clock), clock, lambda: None)
    while not purging.process_purges():
        pass
    pull(remote_node, local_node)
    assert run_purge_worker(remote_node, clock)
    monkeypatch.setattr(GarbageCollector, "run", None)
    put(remote_node, "/new", b"x")
    snapshot(remote_node, "tuesday")
    pull(local_node, remote_node)
    assert not purging.process_purges()
    sync_with_snapshot_trees(local_node, remote_node)
    assert purging.process_purges()
    assert remaining_purge_work(local_node) == [{1: "", 2: ""}]


def test_unseen_file_survives_and_does_not_block_the_purge(
    local_node: Repository, remote_node: Repository, clock: FakeClock
) -> None:
    exchange(local_node, remote_node)
    unseen = put(remote_node, "/docs/unseen", b"unseen")
    late = put(remote_node, "/docs/late", b"late")
    assert unseen.incarnation == late.incarnation
    # A page of changes may bring a later version before an earlier one.
    local_node.receive_chunks(remote_node.stored_chunks([chunk_id(b"late")]))
    local_node.merge_peer_entries(
        [(to_key("/docs/late"), entry_at(remote_node, "/docs/late"))], 2
    ).result(30)
    purge(local_node, "/docs")
    exchange(local_node, remote_node)
    assert run_purge_worker(local_node, clock)
    assert not run_purge_worker(remote_node, clock)
    remote_node.add_knowledge(local_node.known_versions())
    assert run_purge_worker(remote_node, clock)
    assert files(local_node) == files(remote_node) == {"/docs/unseen": b"unseen"}


def test_a_filter_that_hides_the_path_hides_its_purge(remote_node: Repository) -> None:
    put(remote_node, "/notes/a/secret", SECRET)
    purge(remote_node, "/notes/a")
    with remote_node.view() as view:
        [(key, _)] = view.walk(PURGES, system=True)
    for included, passes in (("/notes/**", True), ("/notes/a/b/**", True), ("/photos/**", False)):
        assert key_matches_filter(Filter.parse([included]), key) is passes
    assert not key_matches_filter(Filter.parse(excluded=["/notes/**"]), key)


@contextmanager
def open_node(folder: Path, clock: FakeClock, backup: Path | None = None) -> Iterator[Repository]:
    """Open node 1 in a data folder, optionally restoring a backup first."""
    if backup:
        shutil.rmtree(folder)
        backup.rename(folder)
    with closing(open_repository(folder, 1, clock)) as node:
        yield node


@pytest.mark.parametrize("has_heard", [False, True])
def test_node_restored_from_a_backup_repeats_the_purge(
    remote_node: Repository, clock: FakeClock, tmp_path: Path, *, has_heard: bool
) -> None:
    with open_node(tmp_path / "a", clock) as node:
        fill(node, clock)
        exchange(node, remote_node)
        purge(remote_node)
        if has_heard:
            pull(node, remote_node)
    backup = shutil.copytree(tmp_path / "a", tmp_path / "backup")
    with open_node(tmp_path / "a", clock) as node:
        assert run_purge_worker(remote_node, clock)
        pull(node, remote_node)
        assert run_purge_worker(node, clock)
        pull(remote_node, node)
        assert remaining_purge_work(remote_node) == [{1: "", 2: ""}]
    with open_node(tmp_path / "a", clock, backup) as node:
        pull(node, remote_node)
        assert end_reasons(node, PATH) == ["replaced"]
        assert remaining_purge_work(node)[0][1] != ""
        assert run_purge_worker(node, clock)
        assert (end_reasons(node, PATH), remaining_purge_work(node)) == ([], [{1: "", 2: ""}])
        assert files_containing_secret(tmp_path, SECRET, OLDER) == []


def test_with_limited_copies_content_waits_for_a_member_and_then_leaves_no_trace(
    clock: FakeClock, tmp_path: Path
) -> None:
    with open_node(tmp_path / "a", clock) as node:
        Members(node).add_missing([1, 2])
        node.policies.update("/docs", {"copies": 1}).result(30)
        put(node, PATH, SECRET)
        purge(node)
        assert not run_purge_worker(node, clock)
    clock.now += 100 * GRACE_MS
    with open_node(tmp_path / "a", clock) as node:
        assert not run_purge_worker(node, clock)
        GarbageCollector(node, clock).run(deleted=True)
        assert (end_reasons(node, PATH), node.missing_chunks([chunk_id(SECRET)])) == ([], set())
        Members(node).remove(2)
        assert run_purge_worker(node, clock)
        assert files_containing_secret(tmp_path, SECRET) == []


@pytest.mark.parametrize("is_forgotten", [False, True])
@pytest.mark.parametrize("system", [False, True])
def test_importing_an_older_export_skips_purged_files(
    local_node: Repository, clock: FakeClock, tmp_path: Path, *, system: bool, is_forgotten: bool
) -> None:
    export(local_node, tmp_path / "old.export", now_ms=clock.now)
    remove(local_node, "/docs/7")
    purge(local_node)
    assert run_purge_worker(local_node, clock)
    for path in ("/docs/7", *[PATH] * is_forgotten):
        assert (
            local_node.remove_tombstones([(to_key(path), entry_at(local_node, path))]).result(30)
            == 1
        )

    import_archive(local_node, tmp_path / "old.export", system=system)
    assert "/docs/7" in files(local_node)
    assert PATH not in files(local_node)
    assert end_reasons(local_node, PATH) == []
    assert remaining_purge_work(local_node) != [{1: ""}]
    assert run_purge_worker(local_node, clock)
    assert files_containing_secret(tmp_path / "here", SECRET, OLDER) == []
    assert remaining_purge_work(local_node) == [{1: ""}]


def test_importing_a_newer_export_does_not_restart_the_purge(
    local_node: Repository, remote_node: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    purge(local_node)
    assert run_purge_worker(local_node, clock)
    pull(remote_node, local_node)
    put(remote_node, PATH, b"another password")
    export(remote_node, tmp_path / "new.export", now_ms=clock.now)
    import_archive(local_node, tmp_path / "new.export", system=True)
    assert get(local_node, PATH) == b"another password"
    assert remaining_purge_work(local_node) == [{1: ""}]
