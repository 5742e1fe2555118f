"""Writes files that survive a power cut: every fsync of the package is in this module.

Each docstring states what the call guarantees. *Durable* means that the result survives a power
cut once the call has returned. *Visible* means that readers see the result, but a power cut may
undo it.

Blocking; safe from any thread.
"""

import ctypes
import errno
import os
import re
import sys
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

from aeorsync.runtime import randomness

if TYPE_CHECKING:
    from ctypes import _NamedFuncPointer

_UNSUPPORTED_ERRNOS: Final = {errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP}
"""Errors that mean the file system cannot sync directories. A real failure is EIO."""
_START_WRITING: Final = 2
"""SYNC_FILE_RANGE_WRITE of Linux."""
_SYNCFS_ERRORS_SINCE: Final = (5, 8)
"""First version of Linux in which `syncfs` reports data that could not be written."""


def sync_file(descriptor: int) -> None:
    """Make the contents of an open file durable, though not its name (see `sync_folder`)."""
    # Only size and contents are ever read back; fdatasync does not write the times.
    os.fdatasync(descriptor)


def sync_file_and_metadata(descriptor: int) -> None:
    """Make an open file durable with its times and its mode, though not its name."""
    os.fsync(descriptor)


def start_writeback(descriptor: int, start: int, size: int) -> None:
    """Ask the kernel to start writing a range of an open file, without any guarantee.

    The disk then writes while more data arrives, so `sync_file` has less to wait for. This call
    does not wait for the disk, so write errors are still reported by `sync_file`. It does nothing
    on systems without such a call.
    """
    sync_file_range = _find_libc_function("sync_file_range")
    if sync_file_range is not None:
        sync_file_range(descriptor, start, size, _START_WRITING)


def sync_folder(path: Path) -> None:
    """Make a directory's entries durable: files created, renamed or removed there.

    Some file systems cannot sync directories (VirtualBox shared folders, some network mounts).
    Durability there depends on the file system alone.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        sync_open_folder(descriptor)
    finally:
        os.close(descriptor)


def make_folders(path: Path, mode: int = 0o777) -> None:
    """Create a folder and all missing folders above it; durable.

    Nothing happens if it exists. ``mode`` is for the folder itself, and reduced by the umask.
    """
    if path.is_dir():
        return
    make_folders(path.parent)
    path.mkdir(mode=mode, exist_ok=True)
    sync_folder(path.parent)


def sync_open_folder(folder: int) -> None:
    """Make the names in a folder that is held open durable, as `sync_folder` does."""
    try:
        os.fsync(folder)
    except OSError as error:
        if error.errno not in _UNSUPPORTED_ERRNOS:
            raise


def sync_file_system(descriptor: int) -> None:
    """Make all changes durable on the file system that holds an open file or folder.

    For many small files this is much faster than calling `sync_file` on each. It guarantees
    nothing on file systems for which `mounts.honors_syncfs` is false.

    Raises `OSError` on a write error, but only if `syncfs_reports_errors` is true.
    """
    if _syncfs(descriptor):
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))


@cache
def syncfs_reports_errors() -> bool:
    """Whether `sync_file_system` raises an error when the disk failed to write some data.

    It does so on Linux since 5.8. On other systems only syncing each file reports the error.
    """
    release = re.match(r"(\d+)\.(\d+)", os.uname().release)
    is_new = release is not None and (int(release[1]), int(release[2])) >= _SYNCFS_ERRORS_SINCE
    return is_new and sys.platform == "linux" and _find_libc_function("syncfs") is not None


def append(descriptor: int, data: bytes | bytearray | memoryview) -> None:
    """Write all of ``data`` at the file's end or current position. Visible, not durable.

    After a crash, any part of the data may remain.
    """
    rest = memoryview(data).cast("B")
    while rest:
        rest = rest[os.write(descriptor, rest) :]


def write_atomically(path: Path, data: bytes, mode: int = 0o600) -> None:
    """Create or replace the file ``path`` with ``data``; durable.

    A reader finds the old file or the new one, never a part of it, even after a crash. A crash may
    leave a temporary file, ``.<name>.<random>.tmp``.

    Its folder has to exist. ``mode`` is not reduced by the umask.
    """
    staged = path.with_name(f".{path.name}.{randomness.token_hex(8)}.tmp")
    try:
        _write_staged_file(staged, data, mode)
        # Order matters: data, then name, then folder.
        staged.replace(path)
    except BaseException:
        staged.unlink(missing_ok=True)
        raise
    sync_folder(path.parent)


def rename_into_place(staged: Path, path: Path) -> None:
    """Rename a finished, synced file to ``path``, and replace any file there; durable.

    Both are in the same folder.
    """
    staged.replace(path)
    sync_folder(path.parent)


def _write_staged_file(path: Path, data: bytes, mode: int) -> None:
    # No other user may open the file before its mode is set.
    flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
    descriptor = os.open(path, flags, 0o600)
    try:
        os.fchmod(descriptor, mode)
        append(descriptor, data)
        sync_file(descriptor)
    finally:
        os.close(descriptor)


def _syncfs(descriptor: int) -> int:
    call = _find_libc_function("syncfs")
    if call is None:
        os.sync()
        return 0
    return int(call(descriptor))


@cache
def _find_libc_function(name: str) -> "_NamedFuncPointer | None":
    """Return a system call that Python does not offer; None where the system lacks it."""
    call: _NamedFuncPointer | None = getattr(ctypes.CDLL(None, use_errno=True), name, None)
    if call is not None and name == "sync_file_range":
        call.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
        call.restype = ctypes.c_int
    return call
