"""Safe operations on the entries of a directory."""

import errno
import os
import struct
from collections.abc import Iterator
from contextlib import closing
from operator import attrgetter
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.device.folder.disk.directory import Directory, EntryChangedError, NameCollisionError
from aeorsync.device.folder.disk.root import (
    BadNameError,
    ParentGoneError,
    SafeRoot,
    translate_disk_errors,
)
from aeorsync.system import files
from aeorsync.system.linux import rename
from tests.support.disks.name_folding import fold_case, strip_trailing_dots
from tests.support.folders.local import change, put, texts
from tests.support.restricted.selection import needs
from tests.support.restricted.systems import Capability


@pytest.fixture
def folder(root: SafeRoot) -> Iterator[Directory]:
    with root.open_directory() as top:
        yield top


@pytest.mark.parametrize("lacks", ["nothing", "swaps", "swaps and links"])
@needs(Capability.NANOSECONDS)
def test_a_file_is_replaced_atomically_and_only_if_its_fingerprint_matches(
    root: SafeRoot, folder: Directory, monkeypatch: pytest.MonkeyPatch, lacks: str
) -> None:
    if "swaps" in lacks:  # as a network disk
        monkeypatch.setattr(rename, "_renameat2", None)
    if "links" in lacks:  # as exFAT through FUSE
        monkeypatch.setattr(os, "link", Mock(side_effect=PermissionError(errno.EPERM, "no links")))
    put(folder, "file", None, "one")
    with pytest.raises(EntryChangedError):
        put(folder, "file", None)
    assert texts(root.path) == {"file": "one"}
    put(folder, "file", folder.fingerprint("file"), "two")
    assert texts(root.path) == {"file": "two"}
    seen = folder.fingerprint("file")
    assert seen.mtime_ns == 1_000_000_007
    (root.path / "file").write_text("mine")
    for verb in ("place", "remove"):
        with pytest.raises(EntryChangedError):
            change(folder, verb, "file", seen)
    folder.move("file", folder, "moved", folder.fingerprint("file"))
    assert texts(root.path) == {"moved": "mine"}
    folder.remove("moved", folder.fingerprint("moved"))
    assert texts(root.path) == {}


@pytest.mark.parametrize("verb", ["place", "remove"])
def test_a_file_that_another_program_is_writing_is_not_replaced_or_removed(
    root: SafeRoot, folder: Directory, verb: str
) -> None:
    (root.path / "log").write_text("one\n")
    with (root.path / "log").open("a") as log:
        with pytest.raises(EntryChangedError):
            change(folder, verb, "log", folder.fingerprint("log"))
        log.write("two\n")
    assert texts(root.path) == {"log": "one\ntwo\n"}


@pytest.mark.parametrize("verb", ["place", "remove"])
def test_a_displaced_file_that_cannot_be_checked_gets_its_name_back(
    root: SafeRoot, folder: Directory, monkeypatch: pytest.MonkeyPatch, verb: str
) -> None:
    (root.path / "log").write_text("mine")
    # As while a file server, such as Samba, holds a lease for one of its clients.
    monkeypatch.setattr(files, "open_to_read", Mock(side_effect=BlockingIOError))
    with pytest.raises(EntryChangedError):
        change(folder, verb, "log", folder.fingerprint("log"))
    assert texts(root.path) == {"log": "mine"}


@needs(Capability.SYMLINKS)
def test_symlinks_are_never_followed(root: SafeRoot, folder: Directory, tmp_path: Path) -> None:
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/file").touch()
    (root.path / "link").symlink_to(tmp_path / "outside")
    (root.path / "to a file").symlink_to(tmp_path / "outside/file")
    with pytest.raises(ParentGoneError), root.open_directory("link"):
        pass
    for name in ("link", "to a file"):
        with pytest.raises(EntryChangedError):
            folder.open(name)


@needs(Capability.MODES)
def test_permissions_of_a_file_that_is_replaced_are_kept(
    root: SafeRoot, folder: Directory
) -> None:
    secret = root.path / "secret"
    secret.write_text("old")
    secret.chmod(0o4640)
    with closing(folder.create_staged_file()) as staged:
        assert (root.path / staged.name).stat().st_mode & 0o777 == 0o600
        staged.set_times_and_mode(5, executable=True, inherited=folder.read_metadata("secret"))
        folder.install_staged(staged, "secret", folder.fingerprint("secret"))
    assert secret.stat().st_mode & 0o7777 == 0o750
    folder.set_times_and_mode(
        "secret", folder.fingerprint("secret"), 7, executable=False, sync=None
    )
    assert (secret.stat().st_mode & 0o7777, secret.stat().st_mtime_ns) == (0o640, 7)


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
@needs(Capability.MODES)
def test_a_replaced_file_keeps_its_owner_group_mode_and_acl(
    root: SafeRoot, folder: Directory
) -> None:
    plan, owners = root.path / "plan", attrgetter("st_uid", "st_gid", "st_mode")
    plan.write_text("old")
    os.chown(plan, 1234, 2345)
    plan.chmod(0o660)
    # ACL entries for the owner, user 77, the group, the mask and others.
    rights = ((1, 6, -1), (2, 4, 77), (4, 6, -1), (16, 6, -1), (32, 0, -1))
    people = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *one) for one in rights)
    os.setxattr(plan, "system.posix_acl_access", people)
    before = owners(plan.stat())
    with closing(folder.create_staged_file()) as staged:
        staged.set_times_and_mode(5, executable=False, inherited=folder.read_metadata("plan"))
        folder.install_staged(staged, "plan", folder.fingerprint("plan"))
    assert (plan.read_bytes(), owners(plan.stat())) == (b"", before)
    assert os.getxattr(plan, "system.posix_acl_access") == people


@needs(Capability.SYMLINKS)
def test_symlinks_are_placed_and_moved_and_only_empty_directories_are_removed(
    root: SafeRoot, folder: Directory
) -> None:
    with closing(folder.create_staged_symlink("/nowhere", 5)) as staged:
        placed = folder.install_staged(staged, "link", None)
    assert placed.mtime_ns == 5
    folder.make_folder("a")
    with root.open_directory("a") as below:
        folder.move("link", below, "moved", placed)
        assert not folder.remove_folder("a")
        assert below.read_link("moved") == "/nowhere"
        below.remove("moved", below.fingerprint("moved"))
    assert folder.remove_folder("a")
    assert texts(root.path) == {}


def test_a_move_does_not_overwrite_an_existing_file(root: SafeRoot, folder: Directory) -> None:
    for name in ("one", "two"):
        (root.path / name).write_text(name)
    with pytest.raises(EntryChangedError):
        folder.move("one", folder, "two", folder.fingerprint("one"))
    assert texts(root.path) == {"one": "one", "two": "two"}


def test_nothing_is_put_in_a_folder_that_was_moved_away(root: SafeRoot, tmp_path: Path) -> None:
    (root.path / "a").mkdir()
    with root.open_directory("a") as folder:
        (root.path / "a").rename(tmp_path / "away")
        (root.path / "a").mkdir()
        with pytest.raises(EntryChangedError):
            put(folder, "file", None)
        with pytest.raises(EntryChangedError):
            folder.make_folder("b")
    assert texts(tmp_path / "away") == {}


def test_names_that_collide_on_a_case_insensitive_disk_are_reported(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    (root.path / "README").write_text("mine")
    (root.path / "Docs").mkdir()
    fold_case(monkeypatch)
    with root.open_directory() as folder:
        for expected in (None, folder.fingerprint("readme")):
            with pytest.raises(NameCollisionError, match="readme"):
                put(folder, "readme", expected)
        with pytest.raises(NameCollisionError, match="docs"):
            folder.make_folder("docs")
        put(folder, "README", folder.fingerprint("README"), "newer")
        folder.make_folder("Docs")
    monkeypatch.undo()
    (root.path / "Docs").rmdir()
    assert texts(root.path) == {"README": "newer"}


@needs(Capability.ANY_NAME)
def test_a_name_that_is_too_long_or_whose_end_the_disk_cuts_off_is_refused(
    root: SafeRoot, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Otherwise FAT would rename ``Inc.`` to ``Inc`` on all machines."""
    strip_trailing_dots(monkeypatch)
    with root.open_directory() as folder:
        for name in ("x" * 300, "Inc."):
            with pytest.raises(BadNameError), translate_disk_errors(name):
                folder.make_folder(name)
        with pytest.raises(BadNameError), translate_disk_errors("etc."):
            put(folder, "etc.", None)
        put(folder, "etc", None)
    monkeypatch.undo()
    assert list(texts(root.path)) == ["etc"]


@needs(Capability.SYMLINKS)
def test_a_staged_file_is_not_resumed_if_it_is_hard_linked_or_a_symlink(
    root: SafeRoot, folder: Directory, tmp_path: Path
) -> None:
    with closing(folder.create_staged_file()) as staged:
        staged.write(b"half")
        name, staged.name = staged.name, ""  # keeps the file on close
    with closing(folder.reopen_staged(name)) as again:
        assert again.size == 4
        again.name = ""
    (tmp_path / "outside").hardlink_to(root.path / name)
    assert folder.reopen_staged(name) is None
    (root.path / name).unlink()
    (root.path / name).symlink_to(tmp_path / "outside")
    assert folder.reopen_staged(name) is None
    assert folder.reopen_staged("file") is None


def test_reading_a_file_leaves_its_access_time(root: SafeRoot, folder: Directory) -> None:
    (root.path / "file").write_text("x")
    os.utime(root.path / "file", ns=(1_000, 2_000_000_000))
    handle = folder.open("file")
    assert os.read(handle, 1) == b"x"
    os.close(handle)
    assert (root.path / "file").stat().st_atime_ns == 1_000


def test_a_directory_is_listed_from_its_start_regardless_of_its_offset(root: SafeRoot) -> None:
    """sshfs cannot rewind a directory, so the second scan reported all files as deleted."""
    (root.path / "file").write_text("x")
    with root.open_directory() as folder:
        os.lseek(folder.handle, 0, os.SEEK_END)
        assert [entry.name for entry in files.list_entries(folder.handle)] == ["file"]


@needs(Capability.MODES)
def test_changing_metadata_does_not_affect_other_hard_links_of_a_file(
    root: SafeRoot, folder: Directory, tmp_path: Path
) -> None:
    photo, backup = root.path / "photo", tmp_path / "backup"
    photo.write_bytes(bytes(range(256)) * 5000)
    backup.hardlink_to(photo)
    before = backup.stat()
    now = folder.set_times_and_mode(
        "photo", folder.fingerprint("photo"), 5_000_000_000, executable=True, sync=None
    )
    assert now == folder.fingerprint("photo")
    assert (photo.stat().st_mtime_ns, photo.stat().st_mode & 0o777) == (5_000_000_000, 0o755)
    assert (backup.stat().st_mtime_ns, backup.stat().st_mode) == (
        before.st_mtime_ns,
        before.st_mode,
    )
    assert photo.read_bytes() == backup.read_bytes()
    assert list(root.path.iterdir()) == [photo]


@pytest.mark.parametrize("mode", [0o644, 0o444])
@needs(Capability.MODES)
def test_a_replaced_file_keeps_its_extended_attributes(
    root: SafeRoot, folder: Directory, mode: int
) -> None:
    tagged = root.path / "tagged"
    tagged.write_text("old")
    attributes = {"user.xdg.tags": b"2026,important", "user.empty": b""}
    for name, value in attributes.items():
        os.setxattr(tagged, name, value)
    tagged.chmod(mode)
    with closing(folder.create_staged_file()) as staged:
        staged.write(b"new")
        staged.set_times_and_mode(5, executable=False, inherited=folder.read_metadata("tagged"))
        folder.install_staged(staged, "tagged", folder.fingerprint("tagged"))
    assert tagged.read_text() == "new"
    assert {name: os.getxattr(tagged, name) for name in os.listxattr(tagged)} == attributes


@needs(Capability.ATTRIBUTES)
def test_a_replaced_file_loses_its_capability_and_ima_attributes(
    root: SafeRoot, folder: Directory, monkeypatch: pytest.MonkeyPatch
) -> None:
    (root.path / "tool").write_text("old")
    names = ["security.capability", "security.ima", "user.tag"]
    monkeypatch.setattr(os, "listxattr", lambda _: names)
    monkeypatch.setattr(os, "getxattr", lambda *_: b"value")
    monkeypatch.setattr(os, "setxattr", written := Mock())
    with closing(folder.create_staged_file()) as staged:
        staged.set_times_and_mode(5, executable=True, inherited=folder.read_metadata("tool"))
    assert {call.args[1] for call in written.call_args_list}.intersection(names) == {"user.tag"}
