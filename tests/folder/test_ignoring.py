"""Ignore rules, tested with two synced folders and a real node."""

import asyncio
import errno
import os
import struct
from unittest.mock import patch

import pytest

from aeorsync.core.private import layout
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.plan import withheld
from aeorsync.device.folder.scan import program_files
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from tests.folder.scenarios import (
    PULL,
    Person,
    PersonFactory,
    are_equal,
    create_and_sync,
    idle,
    names_on_server,
    sync,
    watching_all,
)

WHOLE = Options(direction=Direction.PULL, exclude=(IGNORE_FILE_NAME,))
"""Options for a client that downloads everything, because it excludes the ignore files."""


def test_ignored_files_are_not_synced_until_their_rule_is_removed(a: Person, b: Person) -> None:
    a.write(IGNORE_FILE_NAME, "*.log\n")
    create_and_sync(a, b, "keep.txt", "skip.log")
    create_and_sync(b, a, "own.log")
    assert (a.names, b.names) == (
        [IGNORE_FILE_NAME, "keep.txt", "skip.log"],
        [IGNORE_FILE_NAME, "keep.txt", "own.log"],
    )
    a.write(IGNORE_FILE_NAME, "")
    sync(a, b, a)
    assert ("skip.log" in b.names, "own.log" in a.names) == (True, False)
    with Ledger(b.ledger) as ledger:
        withheld.release_withheld(ledger, "own.log")
    sync(b, a)
    assert are_equal(a, b)
    assert "own.log" in a.names


def test_a_new_client_never_uploads_what_remote_ignore_files_exclude(
    a: Person, b: Person, c: Person, person: PersonFactory
) -> None:
    a.write(IGNORE_FILE_NAME, "*.key\n")
    a.write(f"d/{IGNORE_FILE_NAME}", "secret/\n")
    a.sync()
    b.create_files("my.key", "d/secret/words", "d/plain")
    assert not b.sync().problems
    assert names_on_server(person, WHOLE) == {"d", "d/plain"}
    c.sync(PULL)
    assert c.names == [IGNORE_FILE_NAME, "d", f"d/{IGNORE_FILE_NAME}", "d/plain"]
    assert b.read("d/secret/words") == "d/secret/words"


def test_paths_ignored_by_any_version_of_an_ignore_file_are_not_uploaded(
    a: Person, b: Person, person: PersonFactory
) -> None:
    a.write(IGNORE_FILE_NAME, "*.log\n")
    b.write(IGNORE_FILE_NAME, "*.key\n")
    a.create_files("plain", "my.log", "my.key")
    b.create_files("plain", "my.key")
    for who in (b, a, b):
        assert not who.sync().failures
    assert len(a.copies) == 1
    a.create_files("new.log", "new.key")
    b.create_files("new.log")
    sync(a, b)
    assert not {"my.key", "new.log", "new.key"} & names_on_server(person, WHOLE)


async def test_the_watcher_applies_changed_ignore_rules_immediately(a: Person, b: Person) -> None:
    a.write(IGNORE_FILE_NAME, "build/\n")
    a.create_files("build/deep/x", "docs/y")
    await a.sync_async()
    async with watching_all(a, b):
        a.write(IGNORE_FILE_NAME, "docs/\n")
        await idle(a, b)
        assert b.read("build/deep/x") == "build/deep/x"
        a.write("build/deep/x", "2")
        await idle(a, b)
        assert b.read("build/deep/x") == "2"
        # A newly ignored file stays on both sides and is no longer synced.
        a.write("docs/y", "2")
        b.delete("docs/y")
        b.create_files("build/z")
        await idle(a, b)
        assert a.read("build/z") == "build/z"
    await asyncio.to_thread(sync, a, b)
    assert (a.read("docs/y"), "docs/y" in b.names) == ("2", False)
    a.write(IGNORE_FILE_NAME, "")
    await asyncio.to_thread(sync, a, b)
    assert b.read("docs/y") == "2" or a.copies


def test_files_synced_under_the_rules_of_an_older_client_are_never_deleted(
    a: Person, b: Person, person: PersonFactory
) -> None:
    for who, text in ((a, "a"), (b, "b")):
        who.create_files("kept/x")
        who.write("late/x", text)
        who.sync(Options(exclude=("late",)))
        # As if the same patterns had meant `late` then, and mean `kept` now.
        with Ledger(who.ledger) as ledger:
            ledger.journal.patterns_digest, ledger.journal.ignore_files = "", None
        who.write(IGNORE_FILE_NAME, "kept/\n")
    a.delete("kept/x")
    for who in (a, b, a):
        assert not who.sync().failures
    assert b.read("kept/x") == "kept/x"
    assert {"late/x", "kept/x"} <= names_on_server(person, WHOLE)
    assert sorted(map(a.read, ("late/x", *a.copies))) == ["a", "b"]


def test_an_unreadable_ignore_file_blocks_its_directory_until_it_is_fixed(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "x")
    a.write(IGNORE_FILE_NAME, "café.txt\n".encode("latin-1"))
    a.write("café.txt", "secret")
    a.delete("x")
    (problem,) = a.sync().problems
    assert (problem.path, problem.why) == ("", ProblemReason.UNREADABLE)
    assert f"{IGNORE_FILE_NAME}: line 1" in problem.message
    assert "UTF-8" in problem.message
    b.sync()
    assert b.read("x") == "x"
    b.write(IGNORE_FILE_NAME, "café.txt\n")
    b.sync()
    assert not a.sync().problems
    b.sync()
    assert b.names == [IGNORE_FILE_NAME]


def test_a_pull_only_folder_follows_local_changes_to_its_ignore_file(a: Person, b: Person) -> None:
    b.options = PULL
    b.write(IGNORE_FILE_NAME, "x\n")
    create_and_sync(a, b, "x/1")
    assert b.names == [IGNORE_FILE_NAME]
    b.write(IGNORE_FILE_NAME, "")
    b.sync_scope(ScanScope("local", frozenset({IGNORE_FILE_NAME}), remote=False))
    assert b.read("x/1") == "x/1"
    with Ledger(b.ledger) as ledger:
        assert set(ledger.journal.ignore_files or ()) == {""}


def test_remote_changes_in_an_unreadable_directory_wait_while_others_sync(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "closed/old")
    a.create_files("closed/new", "open/new")
    a.delete("closed/old")
    a.sync()
    walk = SafeRoot.open_descriptor

    def refuse(root: SafeRoot, path: str) -> int:
        if path.startswith("closed"):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        return walk(root, path)

    with patch.object(SafeRoot, "open_descriptor", refuse):
        b.sync()
    assert b.all_contents == ["closed/old", "open/new"]
    assert not b.sync().problems
    assert are_equal(a, b)


def test_deleting_a_directory_keeps_its_excluded_files_on_other_clients(
    a: Person, b: Person
) -> None:
    a.options = Options(exclude=("*.raw",))
    create_and_sync(b, a, "photos/may/1.raw", "photos/may/1.jpg")
    a.delete("photos")
    assert a.sync().problems == a.sync().problems == ()
    b.sync()
    assert (a.names, b.all_contents) == ([], ["photos/may/1.raw"])
    assert a.sync(Options(exclude=("*.raw",), dry_run=True)).changes == 0
    create_and_sync(b, a, "photos/may/2.jpg")
    assert a.names == ["photos", "photos/may", "photos/may/2.jpg"]


@pytest.mark.parametrize("is_synced_between", [True, False])
def test_files_synced_before_being_ignored_survive_deletion_of_their_directory(
    a: Person, b: Person, *, is_synced_between: bool
) -> None:
    create_and_sync(b, a, "photos/may/1.raw", "photos/may/1.jpg", "photos/cache/1")
    a.options = Options(exclude=("*.raw", "cache/"))
    if is_synced_between:
        a.sync()
    a.delete("photos")
    assert a.sync().problems == a.sync().problems == ()
    b.sync()
    assert (a.names, b.all_contents) == ([], ["photos/cache/1", "photos/may/1.raw"])


def test_reincluded_files_are_deleted_with_their_directory(a: Person, b: Person) -> None:
    a.write(IGNORE_FILE_NAME, "*.log\n")
    a.write(f"d/{IGNORE_FILE_NAME}", "!*.log\n")
    create_and_sync(a, b, "d/e/1.log")
    a.delete("d")
    sync(a, b)
    assert a.names == [IGNORE_FILE_NAME]


def test_newly_ignored_files_are_not_deleted_with_their_directory(a: Person, b: Person) -> None:
    create_and_sync(a, b, "d/1.raw")
    a.write(f"d/{IGNORE_FILE_NAME}", "*.raw\n")
    a.sync()
    a.delete("d")
    sync(a, b)
    assert b.all_contents == ["d/1.raw"]


async def test_the_watcher_uploads_included_files_in_subdirectories_immediately(
    a: Person, b: Person
) -> None:
    a.options = Options(include=("*.txt",))
    a.create_files("docs/deep/x.txt")
    async with watching_all(a, b):
        a.write("docs/deep/x.txt", "2")
        await idle(a, b)
        assert b.read("docs/deep/x.txt") == "2"


def test_a_deleted_directory_is_removed_once_its_last_ignored_file_is_gone(
    a: Person, b: Person
) -> None:
    a.write(IGNORE_FILE_NAME, "*.o")
    create_and_sync(a, b, "d/e/x")
    b.create_files("d/e/y.o")
    a.delete("d")
    sync(a, b)
    b.delete("d/e/y.o")
    b.sync_scope(ScanScope("local", frozenset({"d/e/y.o"}), remote=False))
    assert b.names == [IGNORE_FILE_NAME]


def test_lock_files_and_temporary_files_are_ignored_by_default(a: Person, b: Person) -> None:
    a.create_files(
        ".~lock.x.odt#", "~$x.docx", ".x.txt.swp", ".git/index.lock", ".git/refs/heads/x.lock"
    )
    create_and_sync(a, b, "x.lock", ".aeorsync-tmp-0123abcd-s-0123456789abcdef")
    assert b.all_contents == ["x.lock"]
    a.write(IGNORE_FILE_NAME, "!*.swp\n")
    sync(a, b)
    assert b.read(".x.txt.swp") == ".x.txt.swp"


async def test_the_watcher_drops_the_rules_of_a_project_that_was_moved_aside(
    a: Person, b: Person
) -> None:
    a.write(f"site/{IGNORE_FILE_NAME}", "public/\n")
    a.create_files("site/public/old", "site/index")
    async with watching_all(a, b):
        a.move("site", "site-old")
        await idle(a, b)
        assert b.read("site-old/index") == "site/index"
        a.create_files("site/public/first")
        await idle(a, b)
        assert b.read("site/public/first") == "site/public/first"
        a.create_files("site/public/second")
        await idle(a, b)
        assert b.read("site/public/second") == "site/public/second"


def apple_double(fork_size: int) -> bytes:
    """A ``._NAME`` file as macOS writes it, with Finder information and a resource fork."""
    header = struct.pack(">II16xH6I", 0x51607, 0x20000, 2, 9, 50, 3760, 2, 3810, fork_size)
    return header.ljust(3810 + fork_size, b"\0")


SYSTEM_FILES = {
    ".DS_Store": b"\0\0\0\1Bud1",
    "Thumbs.db": bytes.fromhex("d0cf11e0a1b11ae1"),
    "desktop.ini": "\r\n[.ShellClassInfo]\r\n".encode("utf-16"),
    "Desktop.ini": b"[ViewState]\r\n",
    "._x": apple_double(286),
}


def test_system_files_emacs_locks_and_browser_downloads_are_ignored_by_default(
    a: Person, b: Person
) -> None:
    a.create_files(*SYSTEM_FILES, "film.mp4.crdownload")
    (a.path / ".#x").symlink_to("ada@laptop.1234")
    create_and_sync(a, b, "x", "._directory/y")
    assert b.names == ["._directory", "._directory/y", "x"]
    a.write(IGNORE_FILE_NAME, "!desktop.ini\n")
    sync(a, b)
    assert b.read("desktop.ini") == "desktop.ini"


def test_lost_and_found_is_skipped_only_at_the_top_and_unless_included(
    a: Person, b: Person
) -> None:
    a.create_files("lost+found/1", "old/lost+found/2")
    sync(a, b)
    assert b.names == ["old", "old/lost+found", "old/lost+found/2"]
    a.write(IGNORE_FILE_NAME, "!lost+found\n")
    sync(a, b)
    assert b.read("lost+found/1") == "lost+found/1"


def sync_as_older_client(*people: Person) -> None:
    with patch.object(program_files, "is_ignored_by_default", return_value=False):
        sync(*people)


def test_system_files_that_are_already_synced_stay_and_never_conflict(
    a: Person, b: Person, person: PersonFactory
) -> None:
    a.create_files("d/.DS_Store", "d/Thumbs.db")
    sync_as_older_client(a, b)
    a.write("d/.DS_Store", "a")
    b.write("d/.DS_Store", "b")
    a.delete("d/Thumbs.db")
    sync(a, b, a)
    assert (a.all_contents, b.all_contents) == (["a"], ["b", "d/Thumbs.db"])
    sync_as_older_client(older := person("older"))
    assert older.all_contents == ["d/.DS_Store", "d/Thumbs.db"]


@pytest.mark.parametrize("were_synced", [True, False])
def test_system_files_neither_keep_nor_revive_a_deleted_directory(
    a: Person, b: Person, c: Person, *, were_synced: bool
) -> None:
    create_and_sync(a, b, "d/e/x", "kept")
    for name, content in SYSTEM_FILES.items():
        b.write(f"d/e/{name}", content)
    sync_as_older_client(b) if were_synced else b.sync()
    a.sync()
    a.delete("d")
    assert a.sync().problems == b.sync().problems == ()
    sync(a, c)
    assert a.names == b.names == c.names == ["kept"]


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("._notes", b"my notes"),
        ("._x", apple_double(20_000)),
        ("thumbs.db", b"SQLite format 3\0"),
        ("desktop.ini", b"[my settings]\n"),
    ],
    ids=["notes", "resource fork", "database", "settings"],
)
def test_user_data_under_the_name_of_a_system_file_is_not_deleted_with_its_directory(
    a: Person, b: Person, name: str, content: bytes
) -> None:
    create_and_sync(a, b, "d/e/x")
    b.create_files("d/.DS_Store")
    b.write(f"d/e/{name}", content)
    a.delete("d")
    sync(a, b)
    assert b.names == ["d", "d/.DS_Store", "d/e", f"d/e/{name}"]


def test_the_server_keeps_resource_forks_and_files_that_only_begin_like_them(
    a: Person, b: Person, person: PersonFactory
) -> None:
    b.create_files("d/._notes", "d/font")
    b.write("d/._font", apple_double(20_000))
    sync_as_older_client(b)
    a.sync()
    a.delete("d")
    assert a.sync().problems == ()
    sync_as_older_client(older := person("older"))
    assert older.names == ["d", "d/._font", "d/._notes"]


def make_private_folder(who: Person, path: str) -> None:
    root, marker = f"/files{who.remote}/{path}", {"content-type": layout.MARKER_TYPE}
    who.root_request("PUT", f"{root}{layout.SUFFIX}/{IGNORE_FILE_NAME}", content=b"*\n")
    who.root_request("PUT", f"{root}{layout.SUFFIX}/{layout.KDF_FILE}", content=b"{}")
    who.root_request("PUT", root, content=layout.MARKER_CONTENT, headers=marker)


def test_the_renamed_parent_of_a_private_folder_leaves_nothing_under_its_old_name(
    a: Person, b: Person
) -> None:
    create_and_sync(a, b, "old/plain")
    make_private_folder(a, "old/diary")
    sync(a, b)
    renamed = [name.replace("old", "new") for name in a.names]
    a.move("old", "new")
    assert a.sync().problems == b.sync().problems == ()
    assert a.names == b.names == renamed
    assert a.sync().changes == b.sync().changes == 0
    assert (
        a.root_request("GET", f"/files{a.remote}/new/diary.private/{layout.KDF_FILE}").content
        == b"{}"
    )
