"""Concurrent edits keep both versions on both clients until a user resolves the conflict."""

import asyncio
import os
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync import Client
from aeorsync.device.folder.conflicts import _ConflictCopyUpdater, push_copy_edits
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.directory import Directory
from aeorsync.device.folder.download.pull import _Pull
from aeorsync.device.folder.model.events import Conflicted, Settled
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.stages import execute
from aeorsync.device.folder.stages.execute import execute_steps
from aeorsync.device.folder.upload import push
from tests.folder.scenarios import (
    Person,
    PersonFactory,
    are_equal,
    create_and_sync,
    create_conflict,
    edit_concurrently,
    sync,
    sync_with_failure,
)
from tests.support.folders.synced_folders import tree

REMOTE_ONLY_SCOPE = ScanScope("remote", frozenset())
"""A pass that fetches remote changes without scanning for local changes."""


def contents_with_copies(who: Person) -> list[str]:
    """Return the content of ``f.txt``, followed by the contents of its conflict copies."""
    return [who.read(name) for name in ("f.txt", *who.copies)]


def is_resolved(texts: dict[str, str], *people: Person) -> bool:
    return all((who.texts, who.status().conflicts) == (texts, ()) for who in people)


def test_both_clients_get_both_versions_and_conflict_copies_do_not_multiply(
    a: Person, b: Person
) -> None:
    edit_concurrently(a, b)
    a.sync()
    assert b.sync().conflicts == 1
    assert b.events.count(Conflicted("f.txt", tuple(b.copies))) == 1
    a.sync()
    assert are_equal(a, b)
    for who in (a, b):
        assert who.sync().changes == 0
        assert contents_with_copies(who) == ["by b", "by a"]
        assert [conflict.path for conflict in who.status().conflicts] == ["f.txt"]


def test_identical_edits_and_files_named_like_copies_are_not_conflicts(
    a: Person, b: Person
) -> None:
    name = "f (conflict 12ab 2026-11-21 10-00-00).txt"
    create_and_sync(a, b, "f", name)
    assert b.read(name) == name
    a.write("f", "the same")
    b.write("f", "the same")
    assert [who.sync().conflicts for who in (a, b, a)] == [0, 0, 0]
    assert are_equal(a, b)


def test_an_edit_wins_over_a_concurrent_deletion_without_a_conflict_copy(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "f")
    url = f"/files{a.remote}/f"
    etag = a.root_request("HEAD", url).headers["etag"]
    a.root_request("PUT", url, content=b"new")
    a.root_request("DELETE", url, headers={"X-AeorSync-Base": etag})
    sync(a, a)
    assert a.texts == {"f": "new"}


def sync_concurrently(*people: Person) -> None:
    """Sync two users concurrently, so that neither sees the other's uploads."""
    both, real, met = threading.Barrier(2, timeout=60), execute.push, set[int]()

    async def push(work: PassContext, plan: Plan) -> None:
        if id(work.ledger) not in met:
            met.add(id(work.ledger))
            await asyncio.to_thread(both.wait)
        await real(work, plan)

    with patch.object(execute, "push", push), ThreadPoolExecutor(2) as threads:
        list(threads.map(Person.sync, people))


def test_concurrent_uploads_conflict_only_if_their_contents_differ(a: Person, b: Person) -> None:
    for who in (a, b):
        who.create_files("a runs it", "b runs it")
        who.write("plan", f"of {who.path.parent.name}")
        (who.path / f"{who.path.parent.name} runs it").chmod(0o755)
    sync_concurrently(a, b)
    assert [who.sync().conflicts for who in (a, b, a, b)] == [1, 1, 1, 1]
    for who in (a, b):
        assert who.sync().changes == 0
        assert who.all_contents == ["a runs it", "b runs it", "of a", "of b"]
        assert {path.stat().st_mode & 0o777 for path in who.path.glob("* runs it")} == {0o755}


def test_an_edit_just_before_identical_versions_are_merged_is_kept(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    url, anew, real = (
        f"/files{a.remote}/f",
        {"X-AeorSync-Base": '""'},
        execute.update_conflict_copies,
    )
    for mode in ("644", "755"):
        a.root_request("PUT", url, content=b"the same", headers=anew | {"X-AeorSync-Mode": mode})

    async def show(*given: Any, **more: Any) -> None:
        monkeypatch.undo()
        await asyncio.to_thread(a.root_request, "PUT", url, content=b"unseen", headers=anew)
        await real(*given, **more)

    monkeypatch.setattr(execute, "update_conflict_copies", show)
    a.sync()
    assert "unseen" in a.all_contents


# One user acts on a conflict
def test_editing_a_conflict_copy_updates_its_version_and_not_the_main_file(
    a: Person, b: Person
) -> None:
    create_conflict(a, b)
    a.write(a.copies[0], "by a, better")
    sync(a, b, a)
    assert contents_with_copies(a) == contents_with_copies(b) == ["by b", "by a, better"]


NEXT_CHANGES: dict[str, tuple[Callable[[Person], None], list[str]]] = {
    "copy edited": (lambda who: who.write(who.copies[0], "third"), ["by b", "third"]),
    "copy deleted": (lambda who: who.delete(*who.copies), ["by b"]),
    "file edited": (lambda who: who.write("f.txt", "third"), ["third", "second"]),
    "file deleted": (lambda who: who.delete("f.txt"), ["second"]),
    "copy moved over the file": (lambda who: who.move(*who.copies, "f.txt"), ["second"]),
}


@pytest.mark.parametrize("change", NEXT_CHANGES)
def test_a_change_right_after_the_upload_of_a_copy_replaces_the_uploaded_version(
    a: Person, b: Person, change: str
) -> None:
    async def push_and_change(context: PassContext, *edits: Any, **options: Any) -> None:
        await push_copy_edits(context, *edits, **options)
        while changes:
            context.remaining.retry_paths.update(a.names)  # as a watcher would queue them
            changes.pop()(a)

    make_change, expected = NEXT_CHANGES[change]
    changes = [make_change]
    create_conflict(a, b)
    a.write(a.copies[0], "second")
    with patch.object(execute, "push_copy_edits", push_and_change):
        a.sync()
    sync(a, b, a)
    assert contents_with_copies(a) == contents_with_copies(b) == expected


def test_editing_the_main_file_keeps_the_conflicting_version(a: Person, b: Person) -> None:
    create_conflict(a, b)
    b.write("f.txt", "by b, better")
    sync(b, a, b)
    assert contents_with_copies(a) == contents_with_copies(b) == ["by b, better", "by a"]


RESOLUTIONS: dict[str, tuple[Callable[[Person], None], str, str]] = {
    "the copy is deleted": (lambda who: who.delete(*who.copies), "by b", "by a"),
    "the file is deleted": (lambda who: who.delete("f.txt"), "by a", "by b"),
    "the copy is moved over it": (lambda who: who.move(*who.copies, "f.txt"), "by a", "by b"),
}


@pytest.mark.parametrize("how", RESOLUTIONS)
def test_a_version_discarded_in_a_folder_can_be_restored_with_one_call(
    a: Person, b: Person, how: str
) -> None:
    settle, kept, given_up = RESOLUTIONS[how]
    create_conflict(a, b)
    settle(a)
    sync(a, b)
    assert Settled("f.txt") in b.events
    assert is_resolved({"f.txt": kept}, a, b)
    with Client(a.node.url, a.key()) as client:
        path = f"{a.remote}/f.txt"
        old = {client.read(path, version=one.version): one for one in client.history(path).kept}
        client.restore(path, version=old[given_up.encode()].version)
    sync(a, b)
    assert a.texts == b.texts == {"f.txt": given_up}


@pytest.mark.parametrize("kept", [None, 0, 2, 3], ids=["none", "first copy", "last copy", "file"])
def test_only_the_deleted_versions_of_a_conflict_are_discarded(
    a: Person, b: Person, c: Person, person: PersonFactory, kept: int | None
) -> None:
    create_conflict(a, b, c, person("d"))
    wanted = {} if kept is None else {"f.txt": a.read(a.names[kept])}
    a.delete(*(name for number, name in enumerate(a.names) if number != kept))
    sync(a, a, a, b)
    assert is_resolved(wanted, a, b)


def assert_conflict_has_left_d(*people: Person) -> None:
    sync(*people * 2)
    for who in people:
        assert [name for name in who.names if name.startswith("d")] == []
        assert set(who.all_contents) == {"by a", "by b", "by c"}


def test_a_folder_with_a_conflict_can_be_renamed(a: Person, b: Person, c: Person) -> None:
    create_conflict(a, b, c, path="d/f.txt")
    b.move("d", "e")
    sync(b)
    assert_conflict_has_left_d(a, b, c)


def test_an_interrupted_rename_of_a_folder_with_a_conflict_leaves_nothing_behind(
    a: Person, b: Person, c: Person
) -> None:
    async def execute_as_watcher(pair: SyncPair, context: PassContext, plan: Plan) -> None:
        context.urgent_changes.is_set = True
        await execute_steps(pair, context, plan)
        context.remaining.has_remote_changes = False  # deferred paths may come first

    create_conflict(a, b, c, path="d/f.txt")
    b.move("d", "e")
    renamed = ScanScope("local", frozenset({"d", "e"}), remote=False)
    with (
        patch.object(execute, "execute_steps", execute_as_watcher),
        patch.object(push, "MAX_CHANGES_PER_COMMIT", 1),
    ):
        b.sync_scope(renamed)
    b.sync_scope(renamed)
    sync(b)
    assert_conflict_has_left_d(a, b, c)


def test_a_folder_with_a_conflict_that_is_renamed_again_during_its_upload_leaves_nothing_behind(
    a: Person, b: Person, c: Person
) -> None:
    async def rename_and_execute(pair: SyncPair, context: PassContext, plan: Plan) -> None:
        if "e/f.txt" in b.names:
            b.move("e", "g")
        await execute_steps(pair, context, plan)

    create_conflict(a, b, c, path="d/f.txt")
    b.move("d", "e")
    with patch.object(execute, "execute_steps", rename_and_execute):
        sync(b)
    sync(b)
    assert_conflict_has_left_d(a, b, c)


def test_a_conflict_copy_is_removed_if_its_directory_moves_after_an_interrupted_deletion(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "d/plan", "d/other")
    a.write("d/plan", "by a")
    b.write("d/plan", "by b")
    sync(a, b, a)
    [copy] = b.copies
    b.delete("d/plan")
    b.delete(copy)
    b.sync()
    sync_with_failure(a, _ConflictCopyUpdater, "run")
    assert not (a.path / "d/plan").exists()
    b.move("d", "e")
    sync(b, a)
    assert a.copies == []
    assert a.sync().conflicts == 0
    assert are_equal(a, b)


def test_moving_one_of_several_conflict_copies_over_the_main_file_keeps_it(
    a: Person, b: Person, c: Person
) -> None:
    create_conflict(a, b, c)
    wanted = set(contents_with_copies(a)[1:])
    a.move(a.copies[0], "f.txt")
    sync(*(a, b, c) * 2)
    assert (
        set(contents_with_copies(a))
        == set(contents_with_copies(b))
        == set(contents_with_copies(c))
        == wanted
    )


# Several users act on a conflict concurrently
def test_opposite_concurrent_resolutions_do_not_lose_both_versions(a: Person, b: Person) -> None:
    create_conflict(a, b)
    a.delete(*a.copies)
    b.delete("f.txt")
    sync(a, b, a, b, a)
    assert a.all_contents == b.all_contents
    assert a.all_contents in (["by a"], ["by b"])


LATER_ACTIONS: dict[str, Callable[[Person], object]] = {
    "deletes it": lambda who: who.delete(*who.copies),
    "deletes it and the file": lambda who: who.delete(*who.names),
    "deletes it before a pass for news": lambda who: (
        who.delete(*who.copies),
        who.sync_scope(REMOTE_ONLY_SCOPE),
    ),
    "moves it over the file": lambda who: who.move(*who.copies, "f.txt"),
}


@pytest.mark.parametrize("another", LATER_ACTIONS)
def test_a_kept_conflict_copy_survives_changes_by_other_clients(
    a: Person, b: Person, another: str
) -> None:
    create_conflict(a, b)
    b.delete("f.txt")
    b.sync()
    LATER_ACTIONS[another](a)
    sync(a, b, a)
    assert is_resolved({"f.txt": "by a"}, a, b)


def test_an_edit_made_while_deleting_the_conflict_copy_is_kept(a: Person, b: Person) -> None:
    create_conflict(a, b)
    a.delete(*a.copies)
    a.write("f.txt", "by b, and then by a")
    b.delete("f.txt")
    sync(b, a, b, a)
    assert (
        contents_with_copies(a) == contents_with_copies(b) == ["by b, and then by a", "by a"]
    )  # b kept it


def test_three_different_concurrent_resolutions_do_not_lose_all_versions(
    a: Person, b: Person, c: Person
) -> None:
    create_conflict(a, b, c)
    for number, who in enumerate((a, b, c)):
        who.delete(*who.names[:number], *who.names[number + 1 :])
    sync(*(a, b, c) * 3)
    assert a.all_contents == b.all_contents == c.all_contents != []


def test_each_of_three_versions_survives_if_some_user_kept_it(
    a: Person, b: Person, c: Person
) -> None:
    create_conflict(a, b, c)
    copies = {a.read(name): name for name in a.copies}
    b.delete("f.txt")
    sync(b, b)
    a.delete(copies[b.read("f.txt")])  # now the main file, rewritten when b kept it
    sync(*(a, b, c) * 2)
    assert a.all_contents == b.all_contents == c.all_contents == sorted(copies)


def test_a_copy_moved_over_a_concurrently_edited_file_is_kept(
    a: Person, b: Person, c: Person
) -> None:
    create_conflict(a, b, c)
    kept = a.read(a.copies[0])
    a.move(a.copies[0], "f.txt")
    c.write("f.txt", "by c, once more")
    sync(c, *(a, b, c) * 2)
    assert all(kept in contents_with_copies(who) for who in (a, b, c))


def test_a_conflict_copy_that_was_only_touched_is_still_deleted(a: Person, b: Person) -> None:
    create_conflict(a, b)
    a.delete(*a.copies)
    a.sync()
    os.utime(b.path / b.copies[0])
    b.sync_scope(REMOTE_ONLY_SCOPE)
    assert is_resolved({"f.txt": "by b"}, b)


def test_a_copy_edited_just_before_its_version_is_discarded_keeps_the_edit(
    a: Person, b: Person
) -> None:
    create_conflict(a, b)
    a.delete(*a.copies)
    a.sync()
    b.write(b.copies[0], "by a, edited by b")
    b.sync_scope(REMOTE_ONLY_SCOPE)
    sync(b, a, b)
    assert a.all_contents == b.all_contents == ["by a, edited by b", "by b"]


# Conflicts that are resolved on the server


def test_a_copy_edited_while_the_conflict_is_resolved_elsewhere_keeps_the_edit(
    a: Person, b: Person
) -> None:
    create_conflict(a, b)
    a.root_request("POST", f"/sync/dismiss{a.remote}/f.txt")
    a.write(a.copies[0], "by a, too late")
    sync(a, b, a)
    assert a.all_contents == b.all_contents == ["by a, too late", "by b"]


@pytest.mark.parametrize("name", ["", "by a.txt"])
def test_keep_both_turns_the_conflict_copy_into_a_file_and_undo_reverts_it(
    a: Person, b: Person, name: str
) -> None:
    create_conflict(a, b)
    before = sorted(tree(a.path).values())
    with Client(a.node.url, a.key()) as client:
        settled = client.keep_both(f"{a.remote}/f.txt", name)
        saved = settled.copies[0].path.rpartition("/")[2]
        sync(a, b, a)
        assert is_resolved({"f.txt": "by b", saved: "by a"}, a, b)
        client.undo_resolve(f"{a.remote}/f.txt", settled.version)
    sync(a, b, a)
    for who in (a, b):
        assert [conflict.path for conflict in who.status().conflicts] == ["f.txt"]
        # The copy's name contains its version ID, which is new. Everything else is unchanged.
        assert sorted(tree(who.path).values()) == before


def test_a_copy_edited_concurrently_with_keep_both_becomes_a_third_version(
    a: Person, b: Person
) -> None:
    create_conflict(a, b)
    b.write(b.copies[0], "by a, edited by b")
    with Client(a.node.url, a.key()) as client:
        client.keep_both(f"{a.remote}/f.txt")
    sync(a, b, a, b)
    assert set(a.all_contents) == set(b.all_contents) == {"by a", "by b", "by a, edited by b"}


def test_conflict_copies_follow_changes_of_the_conflict_policy(a: Person, b: Person) -> None:
    def say(conflicts: str) -> None:
        a.root_request("PUT", "/sync/policies", json={"path": a.remote, "conflicts": conflicts})
        assert a.sync().failures == b.sync().failures == ()

    create_conflict(a, b)
    say("newest")
    assert is_resolved({"f.txt": "by b"}, a, b)
    say("keep")
    assert contents_with_copies(a) == contents_with_copies(b) == ["by b", "by a"]
    say("newest")
    a.write("f.txt", "once more")
    assert a.sync().failures == b.sync().failures == ()
    assert a.texts == b.texts == {"f.txt": "once more"}


# Incomplete ledgers
def test_conflict_copies_are_recognized_after_the_ledger_is_lost(a: Person, b: Person) -> None:
    for who in (a, b):
        who.write("f.txt", f"by {who.path.parent.name}")
        who.write("d/f.txt", f"by {who.path.parent.name}")
    sync(a, b, a)
    before = tree(a.path)
    a.ledger.unlink()
    for who in (a, b, a):
        outcome = who.sync()
        assert (outcome.uploaded, outcome.deleted_remote, outcome.conflicts) == (0, 0, 2)
        assert tree(who.path) == before
    assert [len(conflict.copies) for conflict in a.status().conflicts] == [1, 1]


def test_a_remote_file_named_like_a_copy_is_not_deleted_with_the_conflict(
    a: Person, b: Person, c: Person
) -> None:
    create_conflict(a, b)
    (name,) = a.copies
    a.root_request("PUT", f"/files{a.remote}/{name}", content=b"by a")
    c.sync()
    a.root_request("POST", f"/sync/dismiss{a.remote}/f.txt")
    sync(a, c)
    assert a.texts == c.texts == {"f.txt": "by b", name: "by a"}


def test_a_remote_file_that_waits_for_the_name_of_a_copy_is_reported_as_a_clash(
    a: Person, b: Person
) -> None:
    create_conflict(a, b)
    (name,) = a.copies
    a.root_request("PUT", f"/files{a.remote}/{name}", content=b"another file")
    [problem] = a.sync().problems
    assert (problem.path, problem.why.value, a.read(name)) == (name, "clash", "by a")
    assert "Resolve the conflict" in problem.message
    a.root_request("POST", f"/sync/dismiss{a.remote}/f.txt")
    assert not a.sync().problems
    assert a.texts == {"f.txt": "by b", name: "another file"}


def test_a_conflict_copy_is_not_uploaded_to_a_second_server_of_the_folder(
    a: Person, b: Person, hosted: PersonFactory
) -> None:
    create_conflict(a, b)
    again, other = hosted("again"), hosted("other")
    again.path = a.path
    assert not again.sync().problems
    other.sync()
    assert other.names == ["f.txt"]
    sync(a, again)
    assert contents_with_copies(a) == ["by b", "by a"]
    assert a.status().conflicts


@pytest.mark.parametrize("then", ["edits", "deletes"])
def test_an_unrecorded_download_is_not_mistaken_for_the_replaced_version(
    a: Person, b: Person, then: str
) -> None:
    edit_concurrently(a, b)
    sync(a, b)
    sync_with_failure(a, _Pull, "_record_and_report", RuntimeError("killed"))
    assert a.read("f.txt") == "by b"
    a.write("f.txt", "by b, and then by a") if then == "edits" else a.delete("f.txt")
    sync(a, b, a)
    for who in (a, b):
        assert "by a" in who.all_contents  # no user who saw this version replaced it
        assert then == "deletes" or "by b, and then by a" in who.all_contents


def test_an_upload_not_recorded_before_a_crash_is_not_duplicated_in_a_conflict(
    a: Person, b: Person
) -> None:
    edit_concurrently(a, b)
    before = b.ledger.read_bytes()
    b.sync()
    b.ledger.write_bytes(before)
    sync(a, b, a)
    assert are_equal(a, b)
    assert sorted(contents_with_copies(b)) == ["by a", "by b"]


def test_a_download_moved_away_immediately_deletes_no_replaced_version(
    a: Person, b: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    a.write("hot", "of a")
    b.write("hot", "of b, which is newer")
    sync(a, b)
    put = Directory._replace_entry

    def put_and_move(*given: object) -> None:
        put(*given)  # type: ignore[arg-type]
        monkeypatch.undo()
        a.move("hot", "moved")

    monkeypatch.setattr(Directory, "_replace_entry", put_and_move)
    sync(a, b, a, b)
    assert set(a.all_contents) == set(b.all_contents) == {"of a", "of b, which is newer"}


def test_a_conflict_copy_names_its_writer_and_does_not_take_the_node_for_it(
    a: Person, b: Person, c: Person
) -> None:
    b.token = b.root_request("POST", "/auth/keys", json={"label": "laptop"}).json()["key"]
    create_conflict(a, b, c)
    origins = {c.read(name): name.partition("(conflict from ")[2].split()[:2] for name in c.copies}
    assert origins["by a"] == ["root", "on"]
    assert origins["by b"][0] == "laptop"
