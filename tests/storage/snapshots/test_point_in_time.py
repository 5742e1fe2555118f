"""Tests that a point-in-time restore gives each path the content it had then."""

import pytest

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.paths import parse
from aeorsync.core.thinning import DAY_MS, HOUR_MS
from aeorsync.core.versions import decode_entry
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.storage.changes.operations import delete, make_folder, rename
from aeorsync.node.storage.changes.resolve import resolve
from aeorsync.node.storage.commit.replaced_versions import find_past_version, past_versions
from aeorsync.node.storage.maintenance.thinning import remove_surplus_versions
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.point_in_time import differences_since, snapshots_around
from aeorsync.node.storage.snapshots.restore_to_time import restore_to_time
from aeorsync.node.storage.tree.snapshot_records import REPLACED_PATH, RESOLVED
from tests.storage.shortcuts import snapshot
from tests.support.storage.maintenance import purge, restore_path_to_time, run_purge_worker
from tests.support.storage.repositories import (
    commit_operation,
    exchange,
    files,
    memory_repository,
    pull,
    put,
    put_many,
)
from tests.support.timing.clock import FakeClock


def move(node: Repository, source: str, target: str, *, by_hand: bool = False) -> None:
    """Rename as the API does or, with ``by_hand``, as a synced folder reports it."""
    if not by_hand:
        commit_operation(node, rename, source, target)
        return
    for path, text in files(node).items():
        if path.startswith(source):
            put(node, target + path[len(source) :], text)
            commit_operation(node, delete, path)
    commit_operation(node, delete, source, recursive=True)


def advance_two_hours(clock: FakeClock) -> int:
    """Let two hours go by; return the moment in the middle."""
    clock.now += 2 * HOUR_MS
    return clock.now - HOUR_MS


def test_restore_reverts_edits_and_renames(node, clock) -> None:
    old = {"/a": b"old", "/d/b": b"old, too", "/r/c": b"text"}
    for path, text in old.items():
        put(node, path, text)
    then = advance_two_hours(clock)
    put_many(node, ["/a", "/d/b"], b"new")
    commit_operation(node, rename, "/r", "/e")
    restore_path_to_time(node, then)
    assert files(node) == old


@pytest.mark.parametrize("is_made_again", [False, True])
def test_old_mtime_does_not_affect_when_a_deleted_version_is_dated(
    node, clock, is_made_again
) -> None:
    put(node, "/f", b"first")
    advance_two_hours(clock)
    put(node, "/f", b"second", mtime=5)
    second = advance_two_hours(clock)
    commit_operation(node, delete, "/f")
    deleted = advance_two_hours(clock)
    if is_made_again:
        put(node, "/f", b"third")
        advance_two_hours(clock)
    with node.view() as view:
        written = [one.arrived_ms for one in past_versions(view, parse("/f"))]
    assert len(written) == 2
    assert abs(written[0] - written[1]) >= HOUR_MS
    restore_path_to_time(node, deleted)
    assert files(node) == {}
    restore_path_to_time(node, second)
    assert files(node) == {"/f": b"second"}


@pytest.mark.parametrize("by_hand", [False, True])
def test_moved_and_edited_folder_is_restorable_at_both_paths(node, clock, by_hand) -> None:
    put(node, "/d/a", b"old")
    put(node, "/d/sub/b", b"old, too")
    then = advance_two_hours(clock)
    put(node, "/d/a", b"newer")
    advance_two_hours(clock)
    move(node, "/d", "/e", by_hand=by_hand)
    advance_two_hours(clock)
    put(node, "/e/a", b"newest")
    put(node, "/e/new", b"new")
    put(node, "/e/a", b"the last")
    advance_two_hours(clock)
    move(node, "/e", "/f", by_hand=by_hand)
    advance_two_hours(clock)
    put(node, "/f/a", b"after all")
    with node.view() as view:
        [one] = differences_since(view, parse("/f/a"), then, EVERYTHING)
        assert one.was_at == "/d/a"
        assert all(one.is_known for one in differences_since(view, parse("/"), then, EVERYTHING))
    _, before = restore_path_to_time(node, then, "/f")
    assert files(node) == {"/f/a": b"old", "/f/sub/b": b"old, too"}
    restore_path_to_time(node, before, "/f")
    assert files(node) == {"/f/a": b"after all", "/f/new": b"new", "/f/sub/b": b"old, too"}
    restore_path_to_time(node, then)
    assert files(node) == {"/d/a": b"old", "/d/sub/b": b"old, too"}


def test_history_from_an_unreadable_source_path_is_hidden(node, clock) -> None:
    put(node, "/secret/a", b"old")
    then = advance_two_hours(clock)
    put(node, "/secret/a", b"new")
    move(node, "/secret", "/shown")
    advance_two_hours(clock)
    put(node, "/shown/a", b"newest")
    reader = Access.read_only(["/shown/**"], [])
    with node.view() as view:
        [one] = differences_since(view, parse("/shown/a"), then, reader)
    assert one.was is None


def test_restoring_a_moved_file_ignores_the_rest_of_its_old_folder(node, clock) -> None:
    put(node, "/d/a", b"moved")
    put(node, "/d/b", b"deleted")
    put(node, "/d/c", b"stays")
    then = advance_two_hours(clock)
    move(node, "/d/a", "/e/a")
    commit_operation(node, delete, "/d/b")
    advance_two_hours(clock)
    put(node, "/e/a", b"edited")
    restore_path_to_time(node, then, "/e")
    assert files(node) == {"/d/c": b"stays", "/e/a": b"moved"}


def test_recreated_path_restores_correctly_after_thinning(node, clock) -> None:
    clock.now -= clock.now % DAY_MS
    put(node, "/f", b"first")
    then = clock.now + 30_000
    clock.now += 60_000
    commit_operation(node, delete, "/f")
    gone = clock.now + 30_000
    for text in (b"second", b"third", b"fourth"):
        clock.now += 60_000
        put(node, "/f", text)
    for _ in range(3):
        clock.now += 3 * HOUR_MS
        remove_surplus_versions(node)
        restore_path_to_time(node, then)
        assert files(node) == {"/f": b"first"}
        restore_path_to_time(node, gone)
        assert files(node) == {}


def test_file_saved_by_rename_is_not_deleted_when_its_history_has_expired(node, clock) -> None:
    put(node, "/f", b"first")
    then = advance_two_hours(clock)
    put(node, "/f", b"second")
    clock.now += 31 * DAY_MS
    put(node, "/f.tmp", b"third")
    commit_operation(node, rename, "/f.tmp", parse("/f"), replaces=True)
    assert remove_surplus_versions(node) == 1
    restore_path_to_time(node, then)
    assert files(node) == {"/f": b"third"}


def test_renamed_files_are_not_deleted_when_their_moves_have_expired(node, clock) -> None:
    put_many(node, ["/a", "/d/f"], b"old")
    then = advance_two_hours(clock)
    move(node, "/a", "/b")
    move(node, "/d", "/e")
    put(node, "/e/later", b"new")
    clock.now += 31 * DAY_MS
    with node.view() as view:
        expired = [(key, decode_entry(data)) for key, data in view.tombstones(system=True)]
    node.remove_tombstones(expired).result()
    with node.view() as view:
        found = differences_since(view, parse("/"), then, EVERYTHING)
    assert {one.path for one in found if not one.is_known} >= {"/b", "/e/f"}
    restore_path_to_time(node, then)
    assert files(node) == {"/b": b"old", "/e/f": b"old"}


def test_a_file_that_is_renamed_again_after_its_move_has_expired_is_not_deleted(
    node, clock
) -> None:
    put(node, "/d/f", b"moved twice")
    put(node, "/a", b"moved once")
    then = advance_two_hours(clock)
    move(node, "/d", "/e")
    put(node, "/later", b"new")
    clock.now += 31 * DAY_MS
    with node.view() as view:
        expired = [(key, decode_entry(data)) for key, data in view.tombstones(system=True)]
    node.remove_tombstones(expired).result()
    move(node, "/e", "/g")
    move(node, "/a", "/b")
    node.commit(
        lambda draft: restore_to_time(draft, parse("/"), then, EVERYTHING, is_expired=True),
        alone=True,
    ).result(30)
    assert files(node) == {"/a": b"moved once", "/g/f": b"moved twice"}


@pytest.mark.parametrize("is_deleted", [False, True])
def test_snapshot_supplies_versions_missing_from_the_history(node, clock, is_deleted) -> None:
    put(node, "/f", b"kept")
    advance_two_hours(clock)
    put(node, "/f", b"in a snapshot")
    then = advance_two_hours(clock)
    snapshot(node, "monday")
    advance_two_hours(clock)
    put(node, "/f", b"after")
    if is_deleted:
        commit_operation(node, delete, "/f")
    with node.view() as view:
        past = [*view.tombstones(REPLACED_PATH, system=True), *view.tombstones()]
    node.remove_tombstones([(key, decode_entry(data)) for key, data in past]).result()
    commit_operation(
        node, restore_to_time, "/", then, EVERYTHING, around=snapshots_around(node, then)
    )
    assert files(node) == {"/f": b"in a snapshot"}


@pytest.mark.parametrize("pick", [None, "winner", "loser"])
def test_conflicted_file_is_restored_to_the_version_that_was_visible(
    node, other, clock, pick
) -> None:
    put(node, "/f", b"before")
    exchange(node, other)
    advance_two_hours(clock)
    put(node, "/f", b"mine")
    only_mine = advance_two_hours(clock)
    put(other, "/f", b"theirs")
    both = advance_two_hours(clock)
    exchange(node, other)
    assert files(node) == {"/f": b"theirs"}
    if pick is not None:
        commit_operation(node, resolve, "/f", pick)
        advance_two_hours(clock)
        put(node, "/f", b"after")
    for when, text in ((both, b"theirs"), (only_mine, b"mine")):
        with node.view() as view:
            for one in differences_since(view, parse("/f"), when, EVERYTHING):
                assert view.entry(b"f").version(one.was.id) or find_past_version(
                    view, parse("/f"), one.was.id
                )
        restore_path_to_time(node, when, "/f")
        assert files(node) == {"/f": text}
        advance_two_hours(clock)


def test_restore_can_be_undone_although_a_peer_clock_is_ahead(node, clock) -> None:
    put(node, "/f", b"old")
    then = advance_two_hours(clock)
    other = memory_repository(2, FakeClock(clock.now + 20_000))
    put(other, "/g", b"of the future")
    pull(node, other)
    put(node, "/f", b"new")
    _, before = restore_path_to_time(node, then, "/f")
    assert files(node)["/f"] == b"old"
    restore_path_to_time(node, before, "/f")
    assert files(node)["/f"] == b"new"


@pytest.mark.parametrize("is_deleted", [False, True])
def test_a_change_by_a_clock_that_was_far_behind_is_reported_as_unknown(
    node, clock, is_deleted
) -> None:
    put(node, "/f", b"good")
    then = advance_two_hours(clock)
    clock.now -= 10 * DAY_MS
    if is_deleted:
        commit_operation(node, delete, "/f")
    else:
        put(node, "/f", b"damaged")
    clock.now += 10 * DAY_MS
    with node.view() as view:
        [one] = differences_since(view, parse("/"), then, EVERYTHING)
    assert (one.path, one.is_known) == ("/f", False)


def test_deleting_a_renamed_directory_adds_no_record_for_each_file(node, clock) -> None:
    put_many(node, [f"/d/{number}" for number in range(100)])
    then = advance_two_hours(clock)
    commit_operation(node, rename, "/d", "/e")
    advance_two_hours(clock)
    rows = node.head.seq
    commit_operation(node, delete, "/e", recursive=True)
    assert node.head.seq - rows == 101 + 1
    restore_path_to_time(node, then)
    assert set(files(node)) == {f"/d/{number}" for number in range(100)}


def test_a_move_and_a_deletion_by_a_node_that_records_no_arrivals_are_dated(node, clock) -> None:
    put(node, "/old", b"text")
    then = advance_two_hours(clock)
    commit_operation(node, rename, "/old", "/new")
    advance_two_hours(clock)
    commit_operation(node, delete, "/new")
    with node.view() as view:
        records = [row for row in view.tombstones(system=True) if row[0].startswith(RESOLVED)]
    assert node.remove_tombstones([(key, decode_entry(data)) for key, data in records]).result()
    restore_path_to_time(node, then)
    assert files(node) == {"/old": b"text"}


def test_a_purged_directory_does_not_come_back(node, clock) -> None:
    commit_operation(node, make_folder, "/d/sub")
    then = advance_two_hours(clock)
    commit_operation(node, delete, "/d/sub")
    commit_operation(node, make_folder, "/d/sub")
    advance_two_hours(clock)
    purge(node, "/d")
    run_purge_worker(node, clock)
    restore_path_to_time(node, then)
    with node.view() as view:
        assert list(view.walk()) == []


def test_a_file_is_not_restored_below_what_is_a_file_now(node, clock) -> None:
    put(node, "/d/f", b"text")
    then = advance_two_hours(clock)
    commit_operation(node, delete, "/d", recursive=True)
    put(node, "/d", b"a file")
    with pytest.raises(ConflictError, match="/d is a file"):
        restore_path_to_time(node, then, "/d/f")


def test_read_only_key_cannot_restore_a_folder(node, clock) -> None:
    commit_operation(node, make_folder, "/d/empty")
    then = advance_two_hours(clock)
    commit_operation(node, delete, "/d/empty")
    reader = Access.read_only([], [])
    with pytest.raises(NotFoundError):
        restore_path_to_time(node, then, "/d", reader)
