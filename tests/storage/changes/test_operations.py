"""Tests for path operations, and that rejected operations change nothing."""

import shutil
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import content_hash
from aeorsync.core.versions import NO_CONTENT, Content, Kind
from aeorsync.errors import BadRequestError, ConflictError, NotFoundError, PreconditionError
from aeorsync.node.storage.changes.conditions import Conditions
from aeorsync.node.storage.changes.operations import (
    FileState,
    SymlinkState,
    copy,
    copy_as,
    delete,
    make_folder,
    put_file,
    put_symlink,
    rename,
    undelete,
)
from aeorsync.node.storage.changes.resolve import keep_both, resolve
from aeorsync.node.storage.commit import draft
from aeorsync.node.storage.repository import Repository
from tests.storage.shortcuts import conflict_versions, conflicts, make_conflict, texts, winner
from tests.support.storage.repositories import (
    commit_operation,
    entry_at,
    exchange,
    files,
    get,
    open_repository,
    put,
    put_many,
)
from tests.support.timing.clock import FakeClock


def write_symlink(node: Repository, path: str, target: str) -> None:
    content = Content(content_hash(target.encode()), len(target))
    commit_operation(node, put_symlink, path, SymlinkState(target, content))


def child_paths(node: Repository, folder: str) -> list[str]:
    with node.view() as view:
        return [child.path for child in view.children(folder)]


def test_files_are_read_back_and_listings_show_only_direct_children(
    node: Repository,
) -> None:
    put_many(node, ["/a", "/a.txt", "/b/x/y", "/b!", "/b/z", "/c"], b"hello")
    assert get(node, "/b/x/y") == b"hello"
    assert child_paths(node, "/") == ["/a", "/a.txt", "/b", "/b!", "/c"]
    assert child_paths(node, "/b") == ["/b/x", "/b/z"]
    assert winner(node, "/b/x").kind == Kind.DIRECTORY


def test_overwrite_keeps_creation_time_and_mode_and_a_repeat_is_a_no_op(
    node: Repository,
) -> None:
    first = put(node, "/a", b"x", executable=True, mtime=5)
    second, head = put(node, "/a", b"y"), node.head
    assert (second.created, second.base) == (first.created, first.content.hash)
    assert second.executable
    assert second.mtime != 5
    assert (put(node, "/a", b"y"), node.head) == (second, head)


def test_empty_folder_remains_and_a_non_empty_one_needs_recursive_delete(
    node: Repository,
) -> None:
    put_many(node, ["/d/a", "/e/f/a"])
    commit_operation(node, delete, "/d/a")
    assert (child_paths(node, "/"), child_paths(node, "/d")) == (["/d", "/e"], [])
    commit_operation(node, delete, "/d")
    with pytest.raises(BadRequestError, match="not empty"):
        commit_operation(node, delete, "/e")
    commit_operation(node, delete, "/e", recursive=True)
    assert (files(node), child_paths(node, "/")) == ({}, [])


def test_deleted_file_leaves_a_tombstone_and_can_be_restored_or_recreated(
    node: Repository,
) -> None:
    put(node, "/a", b"x")
    commit_operation(node, delete, "/a")
    assert get(node, "/a") is None
    with node.view() as view:
        assert ([key for key, _ in view.tombstones()], list(view.walk())) == ([b"a"], [])
    commit_operation(node, undelete, "/a")
    assert get(node, "/a") == b"x"
    commit_operation(node, delete, "/a")
    put(node, "/a", b"x")
    assert len(entry_at(node, "/a").versions) == 1


def test_a_renamed_folder_takes_everything_along(node: Repository) -> None:
    for name in ("/d/a", "/d/e/b", "/d!", "/dd"):
        put(node, name, name.encode())
    commit_operation(node, rename, "/d", "/n/p")
    assert files(node) == {"/d!": b"/d!", "/dd": b"/dd", "/n/p/a": b"/d/a", "/n/p/e/b": b"/d/e/b"}
    assert "/d" not in child_paths(node, "/")


def test_a_rename_keeps_times_and_mode_and_takes_a_conflict_along(node: Repository) -> None:
    first = put(node, "/a", b"base")
    put(node, "/a", b"mine")
    before = put(node, "/a", b"yours", base=first.context, executable=True, mtime=42)
    commit_operation(node, rename, "/a", "/b")
    after = winner(node, "/b")
    assert (after.created, after.mtime, after.executable) == (before.created, 42, True)
    assert (conflicts(node), texts(node, "/b")) == (["/b"], [b"yours", b"mine"])


def test_a_copy_leaves_the_original(node: Repository) -> None:
    put(node, "/d/a", b"1")
    write_symlink(node, "/d/l", "a")
    assert commit_operation(node, copy, "/d", "/to") == ["/to/d", "/to/d/a", "/to/d/l"]
    assert files(node) == {"/d/a": b"1", "/to/d/a": b"1"}
    assert child_paths(node, "/to/d") == ["/to/d/a", "/to/d/l"]


FILE, LONG = FileState(NO_CONTENT, ""), ("/" + "y" * 200) * 15
RENAME_OVER, COPY_OVER = partial(rename, replaces=True), partial(copy_as, replaces=True)
REFUSED = {
    "file where a folder is": (ConflictError, "is a folder", put_file, "/d", FILE),
    "file below a file": (ConflictError, "/d/a is a file, not a", put_file, "/d/a/b", FILE),
    "file at the root": (BadRequestError, "root", put_file, "/", FILE),
    "folder where a file is": (ConflictError, "is a file", make_folder, "/d/a"),
    "folder below a symlink": (ConflictError, "/l is a symlink, not a", make_folder, "/l/x"),
    "folder at the root": (BadRequestError, "root", make_folder, "/"),
    "delete of nothing": (NotFoundError, "/none", delete, "/none"),
    "delete of the root": (BadRequestError, "root", delete, "/"),
    "rename of nothing": (NotFoundError, "/none", rename, "/none", "/x"),
    "rename onto a file": (ConflictError, "exists", rename, "/d", "/other"),
    "rename onto a folder": (ConflictError, "exists", rename, "/other", "/d"),
    "rename into itself": (BadRequestError, "itself", rename, "/d", "/d/x"),
    "rename onto itself": (BadRequestError, "the same", rename, "/d", "/d"),
    "rename below a file": (ConflictError, "not a folder", rename, "/d", "/other/x"),
    "rename too far down": (BadRequestError, "longer than", rename, "/d", LONG),
    "rename over its folder": (BadRequestError, "contains it", RENAME_OVER, "/d/a", "/d"),
    "copy of nothing": (NotFoundError, "/none", copy, "/none", "/d"),
    "copy into itself": (BadRequestError, "itself", copy, "/d", "/d"),
    "copy too far down": (BadRequestError, "longer than", copy, "/d", LONG),
    "copy over its folder": (BadRequestError, "contains it", COPY_OVER, "/d/a", "/d"),
    "restore of nothing": (NotFoundError, "nothing was deleted", undelete, "/none"),
    "restore of what is live": (ConflictError, "exists", undelete, "/other"),
    **{
        f"{settle.__name__} of {path}": (NotFoundError, "no conflict", settle, path, "winner")
        for settle in (resolve, keep_both)
        for path in ("/none", "/other", "/d", "/")
    },
}


@pytest.mark.parametrize("case", REFUSED)
def test_invalid_operation_is_rejected_and_changes_nothing(node: Repository, case: str) -> None:
    put_many(node, ["/d/a", f"/d{LONG}", "/other"])
    write_symlink(node, "/l", "/other")
    (error, words, *operation), head = REFUSED[case], node.head
    with pytest.raises(error, match=words):
        commit_operation(node, *operation)
    assert node.head == head


def test_conditions_are_checked_before_anything_is_written(node: Repository) -> None:
    current = put(node, "/a", b"x").context
    head, file = node.head, FileState(node.store_bytes(b"new"), "text/plain")
    for path, conditions in (
        ("/a", Conditions(if_match=(None,))),
        ("/a", Conditions(if_match=(((1, 1),),))),
        ("/a", Conditions(if_none_match="*")),
        ("/a", Conditions(if_none_match=(current,))),
        ("/none", Conditions(if_match="*")),
    ):
        with pytest.raises(PreconditionError):
            commit_operation(node, put_file, path, file, conditions)
    with pytest.raises(PreconditionError):
        commit_operation(node, delete, "/a", conditions=Conditions(if_match=(None,)))
    assert node.head == head
    commit_operation(node, put_file, "/a", file, Conditions(if_match=(None, current)))
    commit_operation(node, put_file, "/b", file, Conditions(if_none_match="*"))
    assert files(node) == {"/a": b"new", "/b": b"new"}


@patch.object(draft, "MAX_OPEN_VERSIONS", 5)
def test_number_of_conflicting_versions_per_path_is_limited(node: Repository) -> None:
    make_conflict(node, "/a", b"1", b"2", b"3", b"4", b"5")
    with pytest.raises(ConflictError, match="resolve them first"):
        put(node, "/a", b"one more", base=())


def test_an_operation_that_fails_does_not_hurt_its_neighbours(node: Repository) -> None:
    file = FileState(node.store_bytes(b"x"), "")
    paths = [f"/{number}" if number % 2 else "/" for number in range(20)]
    futures = [node.commit(partial(put_file, path=path, file=file)) for path in paths]
    assert [future.exception(timeout=30) is None for future in futures] == [False, True] * 10
    assert len(files(node)) == 10


def test_stamps_are_monotonic_but_recover_from_a_far_future_clock(
    node: Repository, clock: FakeClock
) -> None:
    good, stamps = clock.now, []
    for number in range(5):
        stamps.append(put(node, "/a", b"%d" % number).stamp)
        clock.now -= 3000
    assert stamps == sorted(set(stamps))
    clock.now += 365 * 86_400_000
    put(node, "/during", b"x")
    clock.now = good
    assert abs(put(node, "/after", b"x").updated - good) < 60_000


def test_restored_backup_never_reuses_a_dot(tmp_path: Path, other: Repository) -> None:
    with closing(open_repository(tmp_path / "a")) as first:
        put(first, "/f", b"one")
    shutil.copytree(tmp_path / "a", tmp_path / "backup")
    with closing(open_repository(tmp_path / "a")) as again:
        later = put(again, "/f", b"two")
        exchange(again, other)
    with closing(open_repository(tmp_path / "backup")) as restored:
        mine = put(restored, "/f", b"after the restore")
        assert mine.dot != later.dot
        exchange(restored, other)
        assert {version.dot for version in conflict_versions(restored)} == {mine.dot, later.dot}
        assert restored.head.root == other.head.root


@pytest.mark.parametrize("operation", [rename, copy_as])
def test_replacing_rename_or_copy_is_a_single_commit(node: Repository, operation: object) -> None:
    for path in ("/d/a", "/d/e/b", "/x/y/c", "/f"):
        put(node, path, path.encode())
    made: list[object] = []
    node.add_commit_listener(made.append)
    with pytest.raises(ConflictError):
        commit_operation(node, operation, "/d", "/x")
    commit_operation(node, operation, "/d", "/x", replaces=True)
    commit_operation(node, operation, "/f", "/x/a", replaces=True)
    commit_operation(node, operation, "/x/e", "/x/a", replaces=True)
    assert len(made) == 3
    kept = {} if operation is rename else {"/d/a": b"/d/a", "/d/e/b": b"/d/e/b", "/f": b"/f"}
    kept |= {} if operation is rename else {"/x/e/b": b"/d/e/b"}
    assert files(node) == {"/x/a/b": b"/d/e/b", **kept}
