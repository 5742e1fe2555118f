"""Flushes files and whole file systems to the drive."""

import ctypes
import os
import re
import sys
from functools import cache
from typing import TYPE_CHECKING, Final

from aeorsync.system import fallbacks
from aeorsync.system.interface.files import posix_error

if TYPE_CHECKING:
    from ctypes import _NamedFuncPointer

_START_WRITING: Final = 2
"""SYNC_FILE_RANGE_WRITE."""
_SYNCFS_ERRORS_SINCE: Final = (5, 8)
"""First version of Linux in which `syncfs` reports data that could not be written."""


def sync_file(descriptor: int) -> None:
    # Only size and contents are ever read back; fdatasync does not write the times.
    os.fdatasync(descriptor)


def sync_file_and_metadata(descriptor: int) -> None:
    os.fsync(descriptor)


def finish_batch(descriptor: int) -> None:
    """Do nothing: each ``fsync`` has flushed the drive's cache."""


def drop_cache(descriptor: int, offset: int = 0, size: int = 0) -> None:
    os.posix_fadvise(descriptor, offset, size, os.POSIX_FADV_DONTNEED)


def start_writeback(descriptor: int, offset: int, size: int) -> None:
    sync_file_range = _find_libc_function("sync_file_range")
    if sync_file_range is not None:
        sync_file_range(descriptor, offset, size, _START_WRITING)


def sync(descriptor: int) -> None:
    if _syncfs(descriptor):
        raise posix_error(ctypes.get_errno())


@cache
def syncfs_reports_errors() -> bool:
    """Whether `sync` raises an error when the disk failed to write some data.

    It does so on Linux since 5.8. On other systems only syncing each file reports the error.
    """
    release = re.match(r"(\d+)\.(\d+)", os.uname().release)
    is_new = release is not None and (int(release[1]), int(release[2])) >= _SYNCFS_ERRORS_SINCE
    return is_new and sys.platform == "linux" and _find_libc_function("syncfs") is not None


def _syncfs(descriptor: int) -> int:
    call = _find_libc_function("syncfs")
    if call is None:
        os.sync()
        return 0
    return int(call(descriptor))


@cache
def _find_libc_function(name: str) -> _NamedFuncPointer | None:
    """Return a system call that Python does not offer; None where the system lacks it."""
    call: _NamedFuncPointer | None = getattr(ctypes.CDLL(None, use_errno=True), name, None)
    if call is None:
        fallbacks.record(name, "the system lacks it")
    elif name == "sync_file_range":
        call.argtypes = (ctypes.c_int, ctypes.c_int64, ctypes.c_int64, ctypes.c_uint)
        call.restype = ctypes.c_int
    return call
