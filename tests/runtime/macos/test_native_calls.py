"""The macOS parts, with a native library that works, is missing, or misbehaves."""

import errno
import fcntl
import os
import resource
import socket
import struct
import subprocess
import unicodedata
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from aeorsync.system import fallbacks
from aeorsync.system.interface.changes import FileChange
from aeorsync.system.interface.files import ExchangeUnsupportedError, FileDescriptor
from aeorsync.system.macos import changes, files, network, processes, user, volumes
from aeorsync.system.macos.native import (
    access_lists,
    attributes,
    feature,
    fsevents,
    identifiers,
    mounts,
    open_files,
    renames,
)
from tests.support.fake_macos.library import BOOT_ID, MODIFIED, RENAMED, FakeLibrary, failing_with
from tests.support.folders.local import texts

FEATURES = [
    *(module.FEATURE for module in (access_lists, attributes, fsevents, mounts, renames)),
    *(
        identifiers.BOOT_ID,
        identifiers.MACHINE_ID,
        open_files.PROCESSES,
        open_files.SOLE_DESCRIPTOR_CHECK,
    ),
]
TAGS = "com.apple.metadata:_kMDItemUserTags"
EVERYONE = bytes.fromhex("abcdefabcdefabcdefabcdef0000000c")
Open = Callable[..., int]


@pytest.fixture
def missing(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Forget all self-checks. Return the directory in which the next ones run."""
    monkeypatch.setattr(fallbacks, "_reasons", {})
    for one in FEATURES:
        monkeypatch.setattr(one, "_is_decided", False)
        monkeypatch.setattr(one, "_calls", None)
    scratch = tmp_path_factory.mktemp("scratch")
    monkeypatch.setenv("TMPDIR", str(scratch))
    return scratch


@pytest.fixture
def library(monkeypatch: pytest.MonkeyPatch, missing: Path) -> FakeLibrary:  # noqa: ARG001
    library = FakeLibrary()
    monkeypatch.setattr(feature, "load_library", lambda _: library)
    monkeypatch.setattr(fcntl, "fcntl", lambda *arguments: library.fcntl(*arguments))  # noqa: PLW0108
    return library


@pytest.fixture
def opened(tmp_path: Path) -> Iterator[Open]:
    """Return a function that opens the test's directory, or a file in it, until the test ends."""
    descriptors = []

    def open_entry(name: str = "") -> int:
        flags = os.O_RDWR | os.O_CREAT if name else os.O_RDONLY
        descriptors.append(os.open(tmp_path / name, flags))
        return descriptors[-1]

    yield open_entry
    for descriptor in descriptors:
        os.close(descriptor)


def write_two_files(directory: Path) -> tuple[Path, Path]:
    for name in "ab":
        (directory / name).write_text(name)
    return directory / "a", directory / "b"


@pytest.mark.parametrize("machine", ["arm64", "x86_64"])
def test_all_self_checks_pass_and_leave_no_file_or_object(
    library: FakeLibrary, missing: Path, monkeypatch: pytest.MonkeyPatch, machine: str
) -> None:
    library.machine = machine
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(machine=machine))
    assert all([one.load() for one in FEATURES]), fallbacks.recorded()  # noqa: C419
    assert (fallbacks.recorded(), library.objects, [*missing.iterdir()]) == ({}, {}, [])
    assert processes.boot_id() == BOOT_ID.lower()
    assert user.machine_id() == bytes(range(16))


@pytest.mark.usefixtures("missing")
def test_without_the_library_every_call_falls_back_and_is_recorded(
    tmp_path: Path, opened: Open
) -> None:
    a, b = write_two_files(tmp_path)
    with pytest.raises(FileExistsError):
        files.rename_no_replace(a, b)
    with pytest.raises(ExchangeUnsupportedError):
        files.exchange(a, b)
    files.rename_no_replace(a, tmp_path / "c")
    assert texts(tmp_path) == {"b": "b", "c": "a"}
    files.sync_file(opened("b"))
    files.preallocate(opened("b"), 1, 9)
    assert b.read_bytes() == b"b" + bytes(9)
    assert files.real_path(opened()) == str(tmp_path)
    assert files.read_metadata(opened("b")).attributes == ()
    assert not volumes.capabilities(opened()).has_attributes
    assert not volumes.capabilities(opened()).detects_writers
    assert not files.is_open_for_writing(opened("b"))
    assert volumes.space(tmp_path).total
    assert (processes.boot_id(), user.machine_id()) == ("", b"")
    with pytest.raises(OSError, match="FSEvents is not available"):
        start_feed(tmp_path)
    commands = {"F_FULLFSYNC", "F_GETPATH", "F_PREALLOCATE"}
    assert fallbacks.recorded().keys() == {one.name for one in FEATURES} | commands
    assert not any("/" in reason for reason in fallbacks.recorded().values())


@pytest.mark.parametrize(
    ("checked", "function"),
    [
        (renames.FEATURE, "renameatx_np"),
        (mounts.FEATURE, "fstatfs"),
        (mounts.FEATURE, "statfs"),
        (mounts.FEATURE, "getfsstat"),
        (attributes.FEATURE, "fsetxattr"),
        (attributes.FEATURE, "fgetxattr"),
        (attributes.FEATURE, "fremovexattr"),
        (access_lists.FEATURE, "acl_set_fd_np"),
        (open_files.SOLE_DESCRIPTOR_CHECK, "ffsctl"),
        (open_files.PROCESSES, "proc_listpids"),
        (open_files.PROCESSES, "proc_pidinfo"),
        (open_files.PROCESSES, "proc_pidfdinfo"),
        (identifiers.BOOT_ID, "sysctlbyname"),
        (identifiers.MACHINE_ID, "gethostuuid"),
        (fsevents.FEATURE, "FSEventStreamCreate"),
        (fsevents.FEATURE, "FSEventStreamStart"),
        (fsevents.FEATURE, "_deliver"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_a_function_that_does_nothing_fails_its_self_check(
    library: FakeLibrary, monkeypatch: pytest.MonkeyPatch, checked: Any, function: str
) -> None:
    monkeypatch.setattr(fsevents, "SELF_CHECK_TIMEOUT_S", 0.01)
    setattr(library, function, lambda *_: 0)
    assert checked.load() is None
    assert ([*fallbacks.recorded()], library.objects) == ([checked.name], {})


def test_a_self_check_that_meets_a_full_disk_is_repeated(library: FakeLibrary) -> None:
    library.fsetxattr = failing_with(errno.ENOSPC)
    assert attributes.FEATURE.load() is None
    del library.fsetxattr
    assert attributes.FEATURE.load() is not None


@pytest.mark.usefixtures("library")
def test_a_self_check_never_runs_in_the_working_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TMPDIR", str(tmp_path / "gone"))
    assert renames.FEATURE.load() is None
    assert fallbacks.recorded() == {
        "renameatx_np": "its self-check failed (No such file or directory)"
    }


# Open files


@pytest.mark.starts_process
@pytest.mark.parametrize("has_use_test", [True, False])
@pytest.mark.parametrize(("mode", "writes"), [("rb", False), ("ab", True), ("r+b", True)])
def test_a_writer_in_another_process_is_found_even_after_a_rename(
    library: FakeLibrary, tmp_path: Path, mode: str, *, writes: bool, has_use_test: bool
) -> None:
    if not has_use_test:
        library.ffsctl = failing_with(errno.ENOTTY)
    a, b = write_two_files(tmp_path)
    with a.open(mode) as file:
        program = subprocess.Popen(["/bin/cat"], stdin=subprocess.PIPE, pass_fds=[file.fileno()])
    library.pids += [*[0] * 1500, program.pid]  # more than the first buffer holds
    a = a.rename(tmp_path / "displaced")
    with (
        FileDescriptor(files.open_to_read(a)) as used,
        FileDescriptor(files.open_to_read(b)) as unused,
    ):
        with program:
            assert files.is_open_for_writing(used) == writes
            assert not files.is_open_for_writing(unused)
        assert not files.is_open_for_writing(used)


def test_no_process_is_searched_for_an_unused_file(library: FakeLibrary, tmp_path: Path) -> None:
    assert open_files.PROCESSES.load()
    library.proc_listpids = Mock(return_value=0)
    with FileDescriptor(files.open_to_read(write_two_files(tmp_path)[0])) as file:
        assert not files.is_open_for_writing(file)
    library.proc_listpids.assert_not_called()


# Renames


@pytest.mark.usefixtures("library")
def test_renameatx_np_exchanges_names_and_never_replaces(tmp_path: Path, opened: Open) -> None:
    a, b = write_two_files(tmp_path)
    files.exchange(a, b)
    with pytest.raises(FileExistsError):
        files.rename_no_replace("a", "b", opened(), opened())
    with pytest.raises(ValueError, match="null byte"):
        files.rename_no_replace(a, f"{tmp_path}/c\0d")
    assert (texts(tmp_path), fallbacks.recorded()) == ({"a": "b", "b": "a"}, {})


@pytest.mark.parametrize("is_only_on_fat", [False, True])
def test_a_rename_that_ignores_its_flags_never_overwrites_a_file(
    library: FakeLibrary, tmp_path: Path, *, is_only_on_fat: bool
) -> None:
    if is_only_on_fat:
        assert renames.FEATURE.load()
        library.file_system = "msdos"
    rename = library.renameatx_np
    library.renameatx_np = lambda *arguments: rename(*arguments[:4], 0)
    a, b = write_two_files(tmp_path)
    with pytest.raises(FileExistsError):
        files.rename_no_replace(a, b)
    with pytest.raises(ExchangeUnsupportedError):
        files.exchange(a, b)
    assert texts(tmp_path) == {"a": "a", "b": "b"}


# Durability and space


def test_a_sync_uses_f_fullfsync_and_a_batch_uses_it_once(
    library: FakeLibrary, opened: Open
) -> None:
    for name in "abc":
        files.sync_in_batch(opened(name))
    files.finish_batch(opened())
    assert library.full_syncs == 1
    files.sync_file(opened("a"))
    files.sync_file_and_metadata(opened("a"))
    files.sync_directory(opened())
    assert library.full_syncs == 4


@pytest.mark.parametrize("number", [errno.ENOTSUP, errno.ENOTTY, errno.EINVAL])
def test_a_volume_without_f_fullfsync_gets_fsync(
    library: FakeLibrary, opened: Open, monkeypatch: pytest.MonkeyPatch, number: int
) -> None:
    library.fcntl, synced, file = failing_with(number), [], opened("a")
    monkeypatch.setattr(os, "fsync", synced.append)
    files.sync_file(file)
    assert (synced, [*fallbacks.recorded()]) == ([file], ["F_FULLFSYNC"])


def test_a_disk_error_of_f_fullfsync_is_not_hidden(library: FakeLibrary, opened: Open) -> None:
    library.fcntl = failing_with(errno.EIO)
    with pytest.raises(OSError, match="Input/output"):
        files.sync_file(opened("a"))


@pytest.mark.parametrize("works", [True, False])
def test_preallocated_space_is_occupied_even_if_f_preallocate_does_nothing(
    library: FakeLibrary, opened: Open, *, works: bool
) -> None:
    if not works:
        library.fcntl = lambda *_: 0
    file = opened("a")
    files.preallocate(file, 0, 1 << 20)
    assert os.fstat(file).st_blocks * 512 >= os.fstat(file).st_size == 1 << 20
    assert ("F_PREALLOCATE" not in fallbacks.recorded()) == works


def test_the_free_space_of_a_large_volume_does_not_overflow(
    library: FakeLibrary, tmp_path: Path
) -> None:
    library.blocks = (1 << 33) + 1
    assert volumes.space(tmp_path).free == library.blocks * os.statvfs(tmp_path).f_frsize


# Volumes and paths


def test_fstatfs_gives_the_type_and_locality(library: FakeLibrary, opened: Open) -> None:
    apfs = volumes.capabilities(opened())
    assert (apfs.file_system, apfs.is_network, apfs.has_attributes) == ("apfs", False, True)
    library.file_system, library.is_local = "smbfs", False
    smb = volumes.capabilities(opened())
    assert (smb.is_network, smb.has_modes, smb.has_attributes) == (True, False, False)


def test_mount_points_are_found_under_either_path_of_the_data_volume(
    library: FakeLibrary, tmp_path: Path, opened: Open
) -> None:
    library.mounts = [f"{tmp_path}/a", f"/System/Volumes/Data{tmp_path}/b/c", f"{tmp_path}x"]
    assert volumes.mount_points(opened()) == {"a", "b/c"}


def test_a_wrong_result_of_f_getpath_is_not_used(
    library: FakeLibrary, tmp_path: Path, opened: Open
) -> None:
    assert (files.real_path(opened("a")), fallbacks.recorded()) == (str(tmp_path / "a"), {})
    library.fcntl = lambda *_: b"/usr\0"
    assert files.real_path(opened()) == str(tmp_path)


# Metadata


@pytest.mark.usefixtures("library")
def test_a_replacement_keeps_finder_tags_and_the_acl_but_no_code_signature(opened: Open) -> None:
    def acl(rights: int) -> bytes:
        return struct.pack(">I32xII16sII", 0x012CC16D, 1, 0, EVERYONE, 2, rights)

    old, new, write, delete = opened("old"), opened("new"), 1 << 2, 1 << 4
    files.set_attribute(old, TAGS, b"Red\0")
    files.set_attribute(old, "com.apple.cs.CodeSignature", b"signed")
    access_lists.FEATURE.load().write(old, acl(write | delete))
    files.apply_metadata(new, files.read_metadata(old))
    assert (files.list_attributes(new), files.get_attribute(new, TAGS)) == ([TAGS], b"Red\0")
    assert files.read_metadata(new).acl == acl(write)


def test_a_dataless_file_is_a_placeholder() -> None:
    assert files.is_placeholder(SimpleNamespace(st_flags=0x40000020))
    assert not files.is_placeholder(SimpleNamespace(st_flags=0x20))  # only compressed


# FSEvents


def start_feed(top: Path) -> changes.FSEventsFeed:
    tree = SimpleNamespace(open_directory=lambda _: os.open(top, os.O_RDONLY))
    feed = changes.open_feed(tree)
    feed.watch("")
    return feed


def test_fsevents_reports_a_new_file_and_releases_its_stream(
    library: FakeLibrary, tmp_path: Path
) -> None:
    (tmp_path / "d").mkdir()
    with closing(start_feed(tmp_path)) as feed:
        (tmp_path / "d/f").touch()
        assert feed.read()[0] == (FileChange.WRITING, "d/f")
        feed.stop()
        assert feed.read() is None
    assert library.objects == {}


def test_event_paths_are_compared_in_folded_form_and_their_kinds_are_not_trusted(
    library: FakeLibrary, tmp_path: Path
) -> None:
    top = tmp_path / "Büro"
    top.mkdir()
    reported = unicodedata.normalize("NFD", f"/System/Volumes/Data{top}").replace("Bu", "bu")
    with closing(start_feed(top)) as feed:
        library.send_events({f"{reported}/gone": MODIFIED, f"{top}/d/": RENAMED, f"{top}": 0x400})
        assert feed.read() == [(FileChange.CHANGED, "gone"), (FileChange.CHANGED, "d")]


@pytest.mark.parametrize("flags", [0x1, 0x2, 0x4, 0x20, 0x40, 0x80])
def test_dropped_events_and_mounts_cause_a_full_scan(
    library: FakeLibrary, tmp_path: Path, flags: int
) -> None:
    with closing(start_feed(tmp_path)) as feed:
        library.send_events({f"{tmp_path}/d": flags})
        assert feed.read() == [(FileChange.EVERYTHING, "")]


def test_too_many_waiting_events_cause_a_full_scan(
    library: FakeLibrary, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(changes, "MAX_PENDING_EVENTS", 2)
    with closing(start_feed(tmp_path)) as feed:
        library.send_events({f"{tmp_path}/{name}": RENAMED for name in "abc"})
        assert feed.read() == [(FileChange.EVERYTHING, "")]


def test_a_moved_folder_is_watched_at_its_new_path(library: FakeLibrary, tmp_path: Path) -> None:
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
    (tmp_path / "top").symlink_to("old")
    with closing(start_feed(tmp_path / "top")) as feed:
        (tmp_path / "top").unlink()
        (tmp_path / "top").symlink_to("new")
        library.send_events({f"{tmp_path}/old": 0x20})
        assert feed.read() == [(FileChange.EVERYTHING, "")]
        (tmp_path / "new/d").mkdir()
        assert feed.read() == [(FileChange.CHANGED, "d")]


# Processes and networks


@pytest.mark.parametrize(
    ("soft", "hard", "expected"),
    [(256, resource.RLIM_INFINITY, 10_240), (256, 2000, 2000), (100_000, 200_000, 100_000)],
)
def test_the_open_file_limit_is_raised_to_a_finite_number(
    monkeypatch: pytest.MonkeyPatch, soft: int, hard: int, expected: int
) -> None:
    limits = [(soft, hard)]

    def set_limit(_: int, wanted: tuple[int, int]) -> None:
        if not 0 < wanted[0] <= 10_240:
            raise ValueError("current limit exceeds maximum limit")
        limits.append(wanted)

    monkeypatch.setattr(resource, "getrlimit", lambda _: limits[-1])
    monkeypatch.setattr(resource, "setrlimit", set_limit)
    processes.raise_open_file_limit()
    assert limits[-1] == (expected, hard)


def test_tcp_connection_info_shows_progress_without_retransmissions() -> None:
    info = bytearray(112)
    struct.pack_into("I", info, 32, 500)
    struct.pack_into("QQ", info, 64, 9000, 1000)
    options = {(socket.IPPROTO_TCP, 0x106): bytes(info)}
    sock = SimpleNamespace(getsockopt=lambda level, name, size: options[level, name][:size])
    assert network.delivery_status(sock)[:3] == (8000, True, False)
    assert network.delivery_status(SimpleNamespace(getsockopt=failing_with(errno.EINVAL)))[0] == 0


def test_a_connection_that_was_reset_can_still_be_aborted() -> None:
    network.set_reset_on_close(SimpleNamespace(setsockopt=failing_with(errno.EINVAL)), resets=True)
    with pytest.raises(OSError, match="Bad file descriptor"):
        network.set_reset_on_close(
            SimpleNamespace(setsockopt=failing_with(errno.EBADF)), resets=True
        )


def test_interface_flags_identify_a_vpn_tunnel(monkeypatch: pytest.MonkeyPatch) -> None:
    replies = {(0xC0206911, b"utun3".ljust(32, b"\0")): struct.pack("16xH14x", 0x8051)}
    monkeypatch.setattr(fcntl, "ioctl", lambda _, *request: replies[request])
    assert network.interface_status("utun3", 9) == (True, True, False)
