"""Mounted file systems on Linux: creates mounts, and removes those whose process has ended."""

import errno
import grp
import os
import shlex
import subprocess
import sys
import time
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from aeorsync.runtime import blocking
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.interface.fuse import FileSystem, MountError
from aeorsync.system.linux import fusermount, mounts
from aeorsync.system.linux.fuse_session import Session
from aeorsync.system.linux.fusermount import require_support

_START_TIME_FIELD: Final = 19  # in /proc/PID/stat, after the name
_PROBE_TIMEOUT_S: Final = 5
_PROBE: Final = """
import os, sys
try:
    os.statvfs(sys.argv[1])
except OSError as error:
    sys.exit(error.errno)
"""


@dataclass(eq=False)
class _Mount:
    """A mount of this process."""

    session: Session
    mount_id: str
    mount_point: str

    async def serve(self) -> None:
        await self.session.serve()

    async def unmount(self) -> None:
        # Disconnect first, so that nothing can wait for an answer from this process.
        self.session.close()
        if self in _own_mounts:
            try:
                await blocking.run_shielded(self._detach)
            finally:
                _own_mounts.discard(self)

    def _detach(self) -> None:
        # A parent directory may have been renamed. If the mount is already gone, another one may
        # have its ID, so this too removes only a stale mount.
        mount_point = mounts.find_mount_point(self.mount_id, fusermount.FILE_SYSTEM_TYPE)
        if mount_point is not None:
            clear_stale_mount(Path(mount_point))


_own_mounts: Final[set[_Mount]] = set()


async def mount(
    directory: Path,
    file_system: FileSystem,
    *,
    is_read_only: bool = False,
    admits_others: bool = False,
) -> _Mount:
    require_support()
    attached: list[tuple[int, str, str]] = []

    def attach() -> None:
        try:
            _, mount_point = _locate(directory)
            descriptor = fusermount.mount(
                mount_point, is_read_only=is_read_only, admits_others=admits_others
            )
        except MountError:
            raise
        except OSError as error:
            raise MountError(
                f"cannot mount at {directory} ({error.strerror}). Choose an empty directory that"
                " you own"
            ) from error
        mount_id = ""
        with suppress(OSError):  # somebody has already removed it
            mount_id, _ = _locate(Path(mount_point))
        attached.append((descriptor, mount_id, mount_point))

    def adopt() -> _Mount:
        descriptor, mount_id, mount_point = attached[0]
        mounted = _Mount(Session(descriptor, file_system), mount_id, mount_point)
        _own_mounts.add(mounted)
        return mounted

    try:
        await blocking.run(attach)
    except BaseException:
        if attached:  # this call was cancelled, but the thread has finished
            await adopt().unmount()
        raise
    return adopt()


def clear_stale_mount(directory: Path) -> bool:
    was_cleared = False
    while (mount_point := _find_stale_mount(directory)) is not None:
        problem = fusermount.unmount(mount_point)
        if problem and _find_stale_mount(directory) is not None:
            raise MountError(
                f"cannot remove the disconnected mount at {mount_point} ({problem}). No files are"
                f" affected. Remove it with: sudo umount --lazy {shlex.quote(mount_point)}"
            )
        was_cleared = True
    return was_cleared


def find_group(name: str) -> int | None:
    try:
        return grp.getgrnam(name).gr_gid
    except KeyError:
        return None


def program_name(pid: int) -> str:
    try:
        return Path(f"/proc/{pid}/exe").readlink().name.removesuffix(" (deleted)")
    except OSError:
        return ""


def program_age_s(pid: int) -> float | None:
    try:
        process = int(Path(f"/proc/{pid}/status").read_bytes().split(b"\nTgid:")[1].split()[0])
        fields = Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()
    except OSError:
        return None
    started_s = int(fields[_START_TIME_FIELD]) / os.sysconf("SC_CLK_TCK")
    return time.clock_gettime(time.CLOCK_BOOTTIME) - started_s


def job_of(pid: int) -> int:
    with suppress(OSError):
        if pid:  # 0 stands for a process in another namespace
            return os.getpgid(pid)
    return 0


def has_job_ended(job: int) -> bool:
    try:
        os.getpriority(os.PRIO_PGRP, job)  # 0 selects this process's group, which exists
    except OSError as error:
        return error.errno == errno.ESRCH
    return False


def _locate(directory: Path) -> tuple[str, str]:
    """Return a directory's mount ID and real path, without a request to a mount at that path."""
    with FileDescriptor(os.open(directory, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)) as handle:
        return mounts.mount_id(handle), str(Path(f"/proc/self/fd/{handle}").readlink())


def _find_stale_mount(directory: Path) -> str | None:
    """Return a directory's real path if its topmost mount is a disconnected one of aeorsync."""
    live = [own for own in tuple(_own_mounts) if not own.session.is_closed]
    if any(Path(own.mount_point) in directory.absolute().parents for own in live):
        return None
    try:
        mount_id, path = _locate(directory)
    except OSError:
        return None
    if any(own.mount_id == mount_id for own in live):
        return None
    if mounts.find_mount_point(mount_id, fusermount.FILE_SYSTEM_TYPE) != path:
        return None
    return path if _is_disconnected(path) else None


def _is_disconnected(mount_point: str) -> bool:
    """Whether no process serves a mount.

    The kernel says so at once. A stopped process never answers, so a child process asks, which
    can be killed. The kernel does not cache ``statvfs``.
    """
    probe = subprocess.Popen(  # noqa: S603 - a fixed program
        [sys.executable, "-I", "-S", "-c", _PROBE, mount_point],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    try:
        return probe.wait(_PROBE_TIMEOUT_S) in {errno.ENOTCONN, errno.ECONNABORTED}
    except subprocess.TimeoutExpired:
        probe.kill()
        with suppress(subprocess.TimeoutExpired):
            probe.wait(1)
        return False
