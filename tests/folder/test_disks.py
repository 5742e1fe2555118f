"""Synced folders on USB sticks, network mounts and file systems with unusual behavior."""

import asyncio
import fcntl
import mmap
import os
import shutil
import struct
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import is_recent_timestamp
from aeorsync.device.folder.pair import ScanScope
from aeorsync.device.folder.upload.large_files import LargeUpload
from aeorsync.system.linux import mounts
from tests.folder.scenarios import Person, PersonFactory, create_and_sync, paths_and_reasons, sync
from tests.support.disks.fuse_disk import mount_quirky_disk
from tests.support.disks.mounts import disk, run
from tests.support.disks.small_disk import fill_disk, tmpfs
from tests.support.nodes.processes import wait_until


def contents(folder: Path) -> dict[str, bytes | None]:
    """Return the names and file contents that a user sees, without temporary files."""
    return {
        str(path.relative_to(folder)): None if path.is_dir() else path.read_bytes()
        for path in folder.rglob("*")
        if not path.name.startswith(".aeorsync-tmp-")
    }


@pytest.fixture
def home(a: Person) -> Person:
    """A folder with some files, which are on the server."""
    a.write("vault", "secret 1")
    a.create_files("notes/é.txt")
    a.sync()
    return a


@pytest.mark.parametrize("kind", ["xfs", "exfat", "ntfs", "sshfs"])
def test_a_removable_disk_syncs_edits_and_is_recognized_after_a_remount(
    home: Person, b: Person, tmp_path: Path, kind: str
) -> None:
    home.create_files("run.sh")
    (home.path / "run.sh").chmod(0o755)
    home.sync()
    with disk(kind, tmp_path / "disk") as stick:
        b.path = stick.path
        assert not b.sync().problems
        assert contents(b.path) == contents(home.path)
        stick.pull_out()
        with pytest.raises(RootGoneError):
            b.sync()
        stick.plug_in()
        assert b.sync().changes == 0
        time.sleep(1.1)
        for name in ("vault", "run.sh", "new.txt"):
            b.write(name, "edited there")
        b.move("notes/é.txt", "notes/moved.txt")
        assert not b.sync().problems
        home.sync()
        assert home.read("vault") == "edited there"
        assert contents(home.path) == contents(b.path)
        # A disk that shows every file as executable must not change the synced modes.
        modes = [
            (home.path / name).stat().st_mode & 0o777 for name in ("vault", "new.txt", "run.sh")
        ]
        assert modes == [0o644, 0o644, 0o755]
        home.write("vault", "edited at home")
        home.delete("new.txt")
        home.sync()
        assert not b.sync().problems
        assert b.read("vault") == "edited at home"
        assert contents(b.path) == contents(home.path)


def test_entries_the_disk_cannot_store_are_reported_and_stay_on_the_server(
    a: Person, b: Person, tmp_path: Path
) -> None:
    a.create_files("a:b", "case", "Case", "plain")
    (a.path / "link").symlink_to("plain")
    a.sync()
    with disk("exfat", tmp_path / "disk") as stick:
        b.path = stick.path
        for _ in range(2):
            problems = {problem.path.lower(): problem.why for problem in b.sync().problems}
            assert problems == {
                "a:b": ProblemReason.NAME,
                "case": ProblemReason.CLASH,
                "link": ProblemReason.DISK,
            }
    assert (a.sync().changes, len(a.names)) == (0, 5)


def test_a_file_is_not_downloaded_until_there_is_enough_free_space(
    home: Person, b: Person, tmp_path: Path
) -> None:
    with tmpfs(tmp_path / "small", "1m") as small:
        b.path = small / "folder"
        b.path.mkdir()
        b.sync()
        fill_disk(small / "others")
        for name in "xyz":
            home.write(name, name * 5000)
        home.write("empty", "")
        home.sync()
        outcome = b.sync()
        assert paths_and_reasons(outcome.problems) == [
            (name, ProblemReason.DISK) for name in "xyz"
        ]
        assert "No space left" in outcome.problems[0].message
        assert (outcome.bytes_received, b.read("empty")) == (0, "")
        (small / "others").unlink()
        assert not b.sync().problems
        assert contents(b.path) == contents(home.path)


def test_a_download_leaves_a_reserve_of_free_space(
    home: Person, b: Person, tmp_path: Path
) -> None:
    with tmpfs(tmp_path / "small", "1m") as small:
        b.path = small / "folder"
        b.path.mkdir()
        home.write("large", "x" * 950_000)  # it fits, but leaves less than an eighth
        home.sync()
        (problem,) = b.sync().problems
        assert (problem.path, problem.why) == ("large", ProblemReason.DISK)
        assert "0.125 MiB" in problem.message


# Disks with unusual timestamps, file names or fsync behavior
@pytest.fixture
def there(home: Person, person: PersonFactory, tmp_path: Path, habit: str) -> Iterator[Person]:
    """A folder synced with ``home``, on a disk with the quirk that ``habit`` names."""
    there = person("there", home.options)
    with mount_quirky_disk(tmp_path / "disk", habit) as there.path:
        assert not there.sync().problems
        yield there


def visible(who: Person) -> list[str]:
    return [name for name in who.names if name[0] != "."]


def edit_keeping_mtime(who: Person) -> None:
    """Overwrite a file and restore its modification time, as some programs do."""
    time.sleep(3.2)  # until all timestamps on the disk are old enough to be trusted
    who.sync()
    vault = who.path / "vault"
    before = vault.stat()
    with vault.open("r+") as file:
        file.write("secret 2")
    os.utime(vault, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert (vault.stat().st_mtime_ns, vault.stat().st_size) == (before.st_mtime_ns, before.st_size)


@pytest.mark.parametrize("habit", ["late=0"])
def test_an_edit_with_unchanged_timestamps_is_not_overwritten(home: Person, there: Person) -> None:
    edit_keeping_mtime(there)
    home.write("vault", "secret 3")
    sync(home, there, home)
    for who in (home, there):
        assert {who.read(name) for name in ("vault", *who.copies)} == {"secret 2", "secret 3"}


@pytest.mark.parametrize("habit", ["late=0"])
def test_an_edit_with_unchanged_timestamps_is_not_deleted(home: Person, there: Person) -> None:
    edit_keeping_mtime(there)
    home.move("vault", "moved")
    sync(home, there, home)
    for who in (home, there):
        assert (who.read("vault"), who.read("moved")) == ("secret 2", "secret 1")


@pytest.mark.parametrize("habit", ["late=0"])
@pytest.mark.parametrize("reason", ["local", "retry"])
def test_an_edit_with_unchanged_timestamps_is_uploaded_while_watching(
    home: Person, there: Person, reason: str
) -> None:
    edit_keeping_mtime(there)
    there.sync_scope(ScanScope(reason, frozenset({"vault"})))
    home.sync()
    assert home.read("vault") == "secret 2"


@pytest.mark.parametrize("habit", ["late=6", "late=-6"])
def test_a_second_save_within_a_second_is_uploaded_despite_disk_clock_skew(
    home: Person, there: Person
) -> None:
    vault = there.path / "vault"
    for number in range(2):
        time.sleep(1.05 - time.time() % 1)  # both saves get the same timestamp
        vault.write_text(f"first {number}")
        before = vault.stat()
        there.sync()
        vault.write_text(f"later {number}")
        os.utime(vault, ns=(before.st_atime_ns, before.st_mtime_ns))
        sync(there, home)
        assert home.read("vault") == f"later {number}"


@pytest.mark.parametrize("habit", ["late=0"])
def test_a_large_file_that_was_read_within_a_tick_of_its_date_is_read_again(
    home: Person, there: Person, big: bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, finish = there.path / "big", LargeUpload.finish

    async def save_again(upload: LargeUpload) -> None:
        await finish(upload)
        monkeypatch.setattr(LargeUpload, "finish", finish)
        before = file.stat()
        there.write("big", big[::-1])
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
        await asyncio.sleep(4.2)  # a slow line: the commit follows when the date is old

    monkeypatch.setattr(LargeUpload, "finish", save_again)
    there.write("big", big)
    os.utime(file, (time.time(), time.time() + 1))  # so that a slow start does not matter
    sync(there, there, home)
    assert (home.path / "big").read_bytes() == big[::-1]


@pytest.mark.parametrize("name", ["Ü/é.txt", "Ü/e\N{COMBINING ACUTE ACCENT}.txt"])
@pytest.mark.parametrize("habit", ["decomposed"])
def test_a_name_listed_in_another_unicode_normalization_is_the_same_file(
    home: Person, there: Person, name: str
) -> None:
    home.create_files(name)
    home.sync()
    assert there.sync().problems == there.sync().problems == ()
    assert home.sync().changes == 0
    home.write(name, "edited at home")
    home.sync()
    assert not there.sync().problems
    assert there.read(name) == "edited at home"
    there.write(name, "edited there")
    create_and_sync(there, home, "Ö.txt")
    assert home.names == ["notes", "notes/é.txt", "vault", "Ö.txt", "Ü", name]
    assert home.read(name) == "edited there"
    there.delete(name)
    sync(there, home)
    assert home.names[-2:] == ["Ö.txt", "Ü"]


@pytest.mark.parametrize("habit", ["no-sync"])
def test_a_disk_without_directory_fsync_is_synced_normally(home: Person, there: Person) -> None:
    home.create_files("new/folder/file", "vault")
    home.delete("notes/é.txt")
    home.sync()
    assert not there.sync().problems
    assert contents(there.path) == contents(home.path)


@pytest.mark.parametrize("habit", ["one-case"])
def test_a_case_only_directory_rename_is_synced_in_both_directions(
    home: Person, there: Person
) -> None:
    create_and_sync(home, there, "notes/Deep/b.txt")
    home.move("notes", "Notes")
    home.move("Notes/Deep", "Notes/deep")
    home.delete("Notes/é.txt")
    home.create_files("Notes/new.txt")
    home.sync()
    assert not there.sync().problems
    wanted = ["Notes", "Notes/deep", "Notes/deep/b.txt", "Notes/new.txt", "vault"]
    assert visible(there) == wanted
    assert there.sync().changes == 0
    there.move("Notes", "NOTES")
    assert not there.sync().problems
    home.sync()
    assert home.names == [name.replace("Notes", "NOTES") for name in wanted]


@pytest.mark.parametrize("habit", ["one-case"])
def test_directories_with_colliding_names_are_not_merged(home: Person, there: Person) -> None:
    home.create_files("NOTES/é.txt", "NOTES/deep/a", "New/b", "new/deep/c")
    home.sync()
    for _ in range(2):
        assert {one.path for one in there.sync().problems} == {"NOTES", "new"}
    assert home.sync().changes == 0
    assert visible(there) == ["New", "New/b", "notes", "notes/é.txt", "vault"]


def test_a_second_write_to_a_memory_mapped_page_is_uploaded(a: Person, b: Person) -> None:
    with SafeRoot(a.path, "0" * 8) as root, root.open_directory() as top:
        if mounts.file_system_type(top.handle) == "tmpfs":
            # A disk in memory never dates such a write.
            pytest.skip("needs a temporary directory that is not in memory")
    a.write("table", "0")
    with (a.path / "table").open("r+b") as file, mmap.mmap(file.fileno(), 0) as page:
        page[:] = b"1"
        wait_until(
            lambda: not is_recent_timestamp((a.path / "table").stat().st_ctime_ns, time.time_ns())
        )
        a.sync()
        page[:] = b"2"
    sync(a, b)
    assert b.read("table") == "2"


# An fscrypt-encrypted directory inside the synced folder, which is sometimes locked
ADD_KEY, REMOVE_KEY, SET_POLICY = 0xC0506617, 0xC0406618, 0x800C6613


def ioctl(place: Path, what: int, given: bytes) -> bytes:
    handle = os.open(place, os.O_RDONLY)
    try:
        return fcntl.ioctl(handle, what, given)
    finally:
        os.close(handle)


def unlock(top: Path) -> bytes:
    """Add the encryption key to a disk, and return the key's identifier."""
    return ioctl(top, ADD_KEY, struct.pack("II32xII32x", 2, 0, 64, 0) + bytes(range(64)))[8:24]


@pytest.fixture
def encrypting(a: Person, tmp_path: Path) -> Iterator[None]:
    """Mount a file system that supports encrypted directories on the folder of ``a``."""
    if os.geteuid() != 0 or not shutil.which("mkfs.ext4"):
        pytest.skip("needs root and mkfs.ext4")
    make = ["mkfs.ext4", "-q", "-O", "encrypt", tmp_path / "image", "32m"]
    mount = ["mount", "-o", "loop", tmp_path / "image", a.path]
    if any(subprocess.run(command, check=False).returncode for command in (make, mount)):
        pytest.skip("needs a loop device and a kernel with fscrypt")
    yield
    run("umount", "--lazy", a.path)


@pytest.mark.usefixtures("encrypting")
def test_a_locked_encrypted_directory_is_not_treated_as_deleted(a: Person, b: Person) -> None:
    key, secret = unlock(a.path), a.path / "secret"
    secret.mkdir()
    ioctl(secret, SET_POLICY, struct.pack("BBBB4x16s", 2, 1, 4, 3, key))
    (secret / "link").symlink_to("plan")
    create_and_sync(a, b, "secret/plan", "secret/deep/plan", "open")
    run("sync", "--file-system", a.path)
    ioctl(a.path, REMOVE_KEY, struct.pack("II16s40x", 2, 0, key))
    assert not (secret / "plan").exists()
    b.create_files("secret/new")
    b.delete("secret/plan")
    b.sync()
    (problem,) = a.sync().problems
    assert (problem.path, problem.why) == ("secret", ProblemReason.UNREADABLE)
    assert "unlock" in problem.message
    b.sync()
    assert {path.name for path in (b.path / "secret").iterdir()} == {"deep", "link", "new"}
    unlock(a.path)
    assert not a.sync().problems
    assert a.names == ["lost+found", *b.names]


def test_a_new_unreadable_directory_is_reported_from_the_first_pass(
    a: Person, monkeypatch: pytest.MonkeyPatch
) -> None:
    def is_locked(handle: int) -> bool:
        return Path(f"/proc/self/fd/{handle}").readlink().name == "closed"

    monkeypatch.setattr("aeorsync.system.linux.encryption.is_locked", is_locked)
    a.create_files("closed/plan.txt")
    for _ in range(2):
        assert [problem.path for problem in a.sync().problems] == ["closed"]
