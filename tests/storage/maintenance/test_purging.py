"""Tests that a purge leaves no content, hash or restorable version on any node."""

import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.cluster.feed import key_matches_filter
from aeorsync.core.globs import Filter
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.core.paths import parse, to_key
from aeorsync.errors import NotFoundError, UnavailableError
from aeorsync.storage.changes import operations
from aeorsync.storage.changes.purge import has_purged_version
from aeorsync.storage.commit.replaced_versions import past_versions, replaced_version_key
from aeorsync.storage.maintenance.collector import GRACE_MS, GarbageCollector
from aeorsync.storage.maintenance.purging import TAKEOVER_DELAY_MS, PurgeWorker
from aeorsync.storage.records.members import Members
from aeorsync.storage.records.purges import purge_and_record, read_purges
from aeorsync.storage.repository import Repository
from aeorsync.storage.snapshots import snapshots
from aeorsync.storage.snapshots.purge import preview_purge
from aeorsync.storage.snapshots.revisions import ForkRevision, PastRevision
from aeorsync.storage.store.base import CompactionResult
from aeorsync.storage.transfer.exporting import export
from aeorsync.storage.transfer.importing import import_archive
from aeorsync.storage.tree.snapshot_records import PURGES
from tests.storage.shortcuts import alone, held, snapshot, tree_nodes
from tests.support.clock import FakeClock
from tests.support.cycles import random_bytes, remove
from tests.support.repositories import (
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

SECRET, OLDER = random_bytes(5000, 1), random_bytes(5000, 2)
PATH = "/docs/secret"


@pytest.fixture
def here(tmp_path: Path, clock: FakeClock) -> Iterator[Repository]:
    """A node on a disk, on which a secret was written twice among other files."""
    with closing(open_repository(tmp_path / "here", 1, clock)) as node:
        fill(node, clock)
        yield node


@pytest.fixture
def there(clock: FakeClock) -> Repository:
    return memory_repository(2, clock)


def fill(node: Repository, clock: FakeClock) -> None:
    put_many(node, [f"/docs/{number}" for number in range(50)])
    put(node, PATH, OLDER)
    clock.now += 5000
    put(node, PATH, SECRET)
    put_many(node, [f"/docs/{number}" for number in range(50, 100)], b"y")


def purge(node: Repository, path: str = PATH) -> None:
    operation = partial(
        purge_and_record, node, purge_id="0" * 16, path=path, seen=preview_purge(node, path).seen
    )
    node.commit(operation, alone=True).result(30)


def in_snapshot(node: Repository) -> dict[str, bytes]:
    """The files of the only snapshot."""
    [kept] = snapshots.snapshots(node)
    assert node.has_trees(kept.trees)
    return files(PastRevision(node, kept.trees))


def carry_out(node: Repository, clock: FakeClock) -> bool:
    """Run a node's purge work, as its background task does."""
    purging = PurgeWorker(node, GarbageCollector(node, clock), clock, lambda: None)
    return any(purging.process_purges() for _ in range(4))


def share(target: Repository, source: Repository) -> None:
    """Exchange everything, and give ``target`` the trees of snapshots, as its task does."""
    exchange(target, source)
    names = source.store.node_names(b"", 10**6)
    target.trees.put(source.trees.read_encoded_nodes(names, 1 << 30).found)
    target.recheck_trees().result(30)


def past_of(node: Repository, path: str) -> list[str]:
    with node.view() as view:
        return [one.end for one in past_versions(view, parse(path))]


def left(node: Repository) -> list[dict[int, str]]:
    with node.view() as view:
        return [dict(one.remaining_work) for one in read_purges(node, view)]


def traces_on_disk(folder: Path, *secrets: bytes) -> list[str]:
    """Return the files on disk that contain a secret's content, hash or chunk id."""
    names = [name for one in secrets for name in (one[:40], content_hash(one), chunk_id(one))]
    sought = [*names, *(name.hex().encode() for name in names)]
    return [
        str(path)
        for path in folder.rglob("*")
        if path.is_file() and any(one in path.read_bytes() for one in sought)
    ]


def test_purge_leaves_no_trace_on_disk_and_nothing_to_restore(
    here: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    before = snapshot(here, "monday")
    put(here, "/docs/other", b"new")
    assert traces_on_disk(tmp_path, SECRET) != []
    assert past_of(here, PATH) == ["replaced"]
    purge(here)
    assert carry_out(here, clock)
    assert traces_on_disk(tmp_path, SECRET, OLDER) == []
    assert (left(here), past_of(here, PATH)) == ([{1: ""}], [])
    assert [(one.id, one.name) for one in snapshots.snapshots(here)] == [(before.id, "monday")]
    assert in_snapshot(here).keys() == {f"/docs/{number}" for number in range(100)}
    assert len(files(here)) == 101
    with pytest.raises(NotFoundError, match="nothing was deleted"):
        commit_operation(here, operations.undelete, PATH)
    with pytest.raises(NotFoundError):
        preview_purge(here, PATH)


def test_purging_a_folder_removes_its_live_and_deleted_files(
    here: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    put(here, "/docs2", b"not in it")
    for path in (PATH, "/docs/0"):
        remove(here, path)
    purge(here, "/docs")
    assert carry_out(here, clock)
    assert traces_on_disk(tmp_path, SECRET, OLDER) == []
    assert files(here) == {"/docs2": b"not in it"}


def test_file_written_after_a_purge_gets_a_new_history(here: Repository, clock: FakeClock) -> None:
    purge(here)
    put(here, PATH, b"first")
    clock.now += 5000
    put(here, PATH, b"second")
    snapshot(here, "after")
    assert carry_out(here, clock)
    assert get(here, PATH) == b"second"
    assert past_of(here, PATH) == ["replaced"]
    assert in_snapshot(here)[PATH] == b"second"


def test_purge_also_removes_the_file_from_forks(
    here: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    fork = alone(here, snapshots.make_fork, "try", "")
    put(ForkRevision(here, fork), PATH, random_bytes(5000, 3), store=here)
    put(ForkRevision(here, fork), "/docs/mine", b"stays", store=here)
    purge(here)
    assert carry_out(here, clock)
    assert traces_on_disk(tmp_path, SECRET, OLDER, random_bytes(5000, 3)) == []
    [fork] = snapshots.forks(here)
    in_fork = ForkRevision(here, fork)
    assert (get(in_fork, PATH), get(in_fork, "/docs/mine")) == (None, b"stays")
    assert get(in_fork, "/docs/1") == b"x"


def test_identical_files_elsewhere_are_kept_and_reported(
    here: Repository, clock: FakeClock
) -> None:
    put(here, "/copy", SECRET)
    snapshot(here, "monday")
    found = preview_purge(here, PATH)
    assert (found.files, found.contents, found.snapshots) == (1, 2, ["monday"])
    assert found.copies == ["/copy"]
    purge(here)
    assert carry_out(here, clock)
    assert get(here, "/copy") == SECRET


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
    here: Repository, there: Repository, clock: FakeClock
) -> None:
    unseen = put(there, "/docs/new", b"one")
    pull(here, there)
    clock.now += 5000
    put(here, "/docs/new", b"two")
    place = replaced_version_key(to_key("/docs/new"), unseen)
    with here.view() as view:
        there.merge_peer_entries([(place, view.entry(place))], 7).result()
    put(there, "/docs/new", b"three")
    seen = dict([put(here, PATH, b"later").dot])
    with there.view() as view:
        assert not has_purged_version((place, view.entry(place)), seen)


@pytest.mark.parametrize("is_gone", [False, True])
def test_every_node_purges_and_rewrites_snapshots_if_the_initiator_is_gone(
    here: Repository, there: Repository, clock: FakeClock, *, is_gone: bool
) -> None:
    snapshot(here, "monday")
    share(there, here)
    purge(there)
    pull(here, there)
    assert get(here, PATH) is None
    assert not carry_out(here, clock)
    assert left(here) == [{1: "the snapshots are being rewritten"}]
    if is_gone:
        clock.now += TAKEOVER_DELAY_MS
    else:
        assert carry_out(there, clock)
        assert {chunk_id(SECRET), chunk_id(OLDER)}.isdisjoint(held(there))
        share(here, there)
    assert carry_out(here, clock)
    assert left(here) == [{1: ""} if is_gone else {1: "", 2: ""}]
    assert {chunk_id(SECRET), chunk_id(OLDER)}.isdisjoint(held(here))
    assert PATH not in in_snapshot(here)


def test_concurrent_edit_survives_a_purge_but_its_predecessor_does_not(
    here: Repository, there: Repository, clock: FakeClock
) -> None:
    Members(here).add_missing([1, 2])
    exchange(here, there)
    purge(here)
    carry_out(here, clock)
    clock.now += 5000
    put(there, PATH, b"edited")
    assert past_of(there, PATH) == ["replaced", "replaced"]
    exchange(here, there)
    for node in (here, there):
        assert carry_out(node, clock)
        assert node.conflict(PATH).visible.conflict_type == "ModifyDelete"
        assert (get(node, PATH), past_of(node, PATH)) == (b"edited", [])


@pytest.mark.parametrize("is_edited", [False, True])
def test_after_a_concurrent_deletion_only_an_unseen_edit_is_restorable(
    here: Repository, there: Repository, clock: FakeClock, *, is_edited: bool
) -> None:
    Members(here).add_missing([1, 2])
    exchange(here, there)
    purge(here)
    assert carry_out(here, clock)
    clock.now += 5000
    if is_edited:
        put(there, PATH, b"edited")
    remove(there, PATH)
    snapshot(there, "deleted")
    share(here, there)
    third = memory_repository(3, clock)
    pull(third, here)
    before = entry_at(third, PATH)
    assert not carry_out(third, clock)
    assert entry_at(third, PATH) == before
    clock.now += TAKEOVER_DELAY_MS
    for node in (there, here):
        assert carry_out(node, clock)
        assert past_of(node, PATH) == ["deleted"] * is_edited
        assert chunk_id(SECRET) not in held(node)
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
        assert carry_out(each, clock)
        assert past_of(each, "/a") == []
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
                carry_out(node, clock)
            assert left(node)[0][1] != "", step
    with closing(open_repository(tmp_path, 1, clock)) as node:
        assert carry_out(node, clock)
        assert traces_on_disk(tmp_path, SECRET, OLDER) == []


def test_purge_is_incomplete_if_the_node_stops_before_compaction(
    here: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    purge(here)
    collector = GarbageCollector(here, clock)
    collector.run = partial(
        collector.run, progress=lambda step, *_: step == "compacting" and collector.stop()
    )
    purging = PurgeWorker(here, collector, clock, lambda: None)
    with suppress(UnavailableError):
        any(purging.process_purges() for _ in range(4))
    assert carry_out(here, clock)
    assert traces_on_disk(tmp_path, SECRET, OLDER) == []


def test_purge_is_incomplete_without_free_space_for_compaction(
    here: Repository, clock: FakeClock
) -> None:
    purge(here)
    full = patch.object(here.store, "compact", return_value=CompactionResult(held_back="no room"))
    with full, pytest.raises(UnavailableError, match="no room"):
        carry_out(here, clock)
    assert left(here) == [{here.head.node: "no room"}]


def test_tree_nodes_that_a_rewritten_snapshot_shares_are_retained(
    here: Repository, there: Repository, clock: FakeClock
) -> None:
    snapshot(here, "monday")
    share(there, here)
    purge(here)
    assert carry_out(here, clock)
    pull(there, here)
    [kept] = snapshots.snapshots(there)
    names = tree_nodes(here, kept.trees[0])
    shared = names - there.store.missing_nodes(names)
    assert len(shared) > 1
    for number in range(90, 100):  # next to the secret
        put(there, f"/docs/{number}", b"later")
    assert there.store.missing_nodes(shared) == set()


def test_later_snapshots_of_others_cause_no_further_collection(
    here: Repository, there: Repository, clock: FakeClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    Members(here).add_missing([1, 2, 3])  # the third is away, so the purge stays open
    exchange(here, there)
    purge(here)
    purging = PurgeWorker(here, GarbageCollector(here, clock), clock, lambda: None)
    while not purging.process_purges():
        pass
    pull(there, here)
    assert carry_out(there, clock)
    monkeypatch.setattr(GarbageCollector, "run", None)
    put(there, "/new", b"x")
    snapshot(there, "tuesday")
    pull(here, there)
    assert not purging.process_purges()
    share(here, there)
    assert purging.process_purges()
    assert left(here) == [{1: "", 2: ""}]


def test_unseen_file_survives_and_does_not_block_the_purge(
    here: Repository, there: Repository, clock: FakeClock
) -> None:
    exchange(here, there)
    unseen = put(there, "/docs/unseen", b"unseen")
    late = put(there, "/docs/late", b"late")
    assert unseen.incarnation == late.incarnation
    # A page of changes may bring a later version before an earlier one.
    here.receive_chunks(there.stored_chunks([chunk_id(b"late")]))
    here.merge_peer_entries([(to_key("/docs/late"), entry_at(there, "/docs/late"))], 2).result(30)
    purge(here, "/docs")
    exchange(here, there)
    assert carry_out(here, clock)
    assert not carry_out(there, clock)
    there.add_knowledge(here.known_versions())
    assert carry_out(there, clock)
    assert files(here) == files(there) == {"/docs/unseen": b"unseen"}


def test_a_filter_that_hides_the_path_hides_its_purge(there: Repository) -> None:
    put(there, "/notes/a/secret", SECRET)
    purge(there, "/notes/a")
    with there.view() as view:
        [(key, _)] = view.walk(PURGES, system=True)
    for included, passes in (("/notes/**", True), ("/notes/a/b/**", True), ("/photos/**", False)):
        assert key_matches_filter(Filter.parse([included]), key) is passes
    assert not key_matches_filter(Filter.parse(excluded=["/notes/**"]), key)


def test_with_limited_copies_content_is_removed_after_a_grace_period(
    here: Repository, there: Repository, clock: FakeClock
) -> None:
    here.policies.update(parse("/docs"), {"copies": 1}).result(30)
    exchange(here, there)
    purge(here)
    clock.now += 2 * GRACE_MS  # the other node was away
    pull(there, here)
    assert there.placement.is_limited
    assert not carry_out(there, clock)
    assert not there.missing_chunks([chunk_id(SECRET)])
    clock.now += GRACE_MS + 1000
    assert carry_out(there, clock)
    assert there.missing_chunks([chunk_id(SECRET)])


@contextmanager
def running(folder: Path, clock: FakeClock, backup: Path | None = None) -> Iterator[Repository]:
    """Open node 1 in a data folder, optionally restoring a backup first."""
    if backup:
        shutil.rmtree(folder)
        backup.rename(folder)
    with closing(open_repository(folder, 1, clock)) as node:
        yield node


@pytest.mark.parametrize("has_heard", [False, True])
def test_node_restored_from_a_backup_repeats_the_purge(
    there: Repository, clock: FakeClock, tmp_path: Path, *, has_heard: bool
) -> None:
    with running(tmp_path / "a", clock) as node:
        fill(node, clock)
        exchange(node, there)
        purge(there)
        if has_heard:
            pull(node, there)
    backup = shutil.copytree(tmp_path / "a", tmp_path / "backup")
    with running(tmp_path / "a", clock) as node:
        assert carry_out(there, clock)
        pull(node, there)
        assert carry_out(node, clock)
        pull(there, node)
        assert left(there) == [{1: "", 2: ""}]
    with running(tmp_path / "a", clock, backup) as node:
        pull(node, there)
        assert past_of(node, PATH) == ["replaced"]
        assert left(node)[0][1] != ""
        assert carry_out(node, clock)
        assert (past_of(node, PATH), left(node)) == ([], [{1: "", 2: ""}])
        assert traces_on_disk(tmp_path, SECRET, OLDER) == []


def test_restored_node_starts_the_grace_period_when_it_receives_the_purge(
    there: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    with running(tmp_path / "a", clock) as node:
        node.policies.update("/docs", {"copies": 1}).result(30)
        put(node, PATH, SECRET)
    backup = shutil.copytree(tmp_path / "a", tmp_path / "backup")
    with running(tmp_path / "a", clock) as node:
        purge(node)
        assert not carry_out(node, clock)
        pull(there, node)
    clock.now += 2 * GRACE_MS
    with running(tmp_path / "a", clock, backup) as node:
        pull(node, there)
        assert not carry_out(node, clock)
        clock.now += GRACE_MS + 1000
        assert carry_out(node, clock)
        assert traces_on_disk(tmp_path, SECRET) == []


@pytest.mark.parametrize("is_forgotten", [False, True])
@pytest.mark.parametrize("system", [False, True])
def test_importing_an_older_export_skips_purged_files(
    here: Repository, clock: FakeClock, tmp_path: Path, *, system: bool, is_forgotten: bool
) -> None:
    export(here, tmp_path / "old.export", now_ms=clock.now)
    remove(here, "/docs/7")
    purge(here)
    assert carry_out(here, clock)
    for path in ("/docs/7", *[PATH] * is_forgotten):
        assert here.remove_tombstones([(to_key(path), entry_at(here, path))]).result(30) == 1

    import_archive(here, tmp_path / "old.export", system=system)
    assert "/docs/7" in files(here)
    assert PATH not in files(here)
    assert past_of(here, PATH) == []
    assert left(here) != [{1: ""}]
    assert carry_out(here, clock)
    assert traces_on_disk(tmp_path / "here", SECRET, OLDER) == []
    assert left(here) == [{1: ""}]


def test_importing_a_newer_export_does_not_restart_the_purge(
    here: Repository, there: Repository, clock: FakeClock, tmp_path: Path
) -> None:
    purge(here)
    assert carry_out(here, clock)
    pull(there, here)
    put(there, PATH, b"another password")
    export(there, tmp_path / "new.export", now_ms=clock.now)
    import_archive(here, tmp_path / "new.export", system=True)
    assert get(here, PATH) == b"another password"
    assert left(here) == [{1: ""}]
