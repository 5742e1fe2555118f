"""The ``files`` part for Linux."""

import ctypes
import os
import re
import struct
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.system.linux import encryption, openat2
from aeorsync.system.linux.attributes import (
    apply_metadata,
    get_attribute,
    list_attributes,
    read_metadata,
    remove_attribute,
    set_attribute,
)
from aeorsync.system.linux.leases import (
    ensure_next_write_updates_times,
    is_open_elsewhere,
    is_open_for_writing,
)
from aeorsync.system.linux.rename import exchange, rename_no_replace
from aeorsync.system.linux.syncing import (
    drop_cache,
    finish_batch,
    start_writeback,
    sync_file,
    sync_file_and_metadata,
)
from aeorsync.system.posix.files import (
    create,
    fstat,
    fsync_directory,
    hide,
    is_own,
    is_private,
    is_readable,
    list_entries,
    make_directory,
    make_private,
    make_symlink,
    open_directory,
    open_reader,
    open_subdirectory,
    open_to_append,
    open_to_read,
    open_to_update,
    preallocate_by_writing,
    read_at,
    read_symlink,
    real_name,
    remove,
    remove_directory,
    replace,
    restore_ownership,
    set_mode,
    set_symlink_times,
    set_times,
    stat,
    stat_entries,
    sync_in_batch,
    write_at,
)

_UMASK: Final = re.compile(rb"^Umask:\s*([0-7]+)$", re.MULTILINE)
_USUAL_UMASK: Final = 0o022

_AT_SYMLINK_NOFOLLOW: Final = 0x100
_STATX_BTIME: Final = 0x800
_STATX_SIZE: Final = 256
_STATX_FIELDS: Final = struct.Struct("=I76xqI")
"""Of ``struct statx``: which fields are filled, and the birth time in seconds and nanoseconds."""

_statx: Callable[..., int] | None = getattr(ctypes.CDLL(None), "statx", None)


def open_beneath(path: str, directory: int) -> int | None:
    return openat2.open_subdirectory(directory, path)


def birth_time_ns(path: str, directory: int) -> int | None:
    if _statx is None:
        return None
    buffer = ctypes.create_string_buffer(_STATX_SIZE)
    if _statx(directory, os.fsencode(path), _AT_SYMLINK_NOFOLLOW, _STATX_BTIME, buffer):
        return None
    filled, seconds, nanoseconds = _STATX_FIELDS.unpack_from(buffer.raw)
    if filled & _STATX_BTIME and seconds:
        return int(seconds * 1_000_000_000 + nanoseconds)
    return None


def real_path(descriptor: int) -> str:
    return os.readlink(f"/proc/self/fd/{descriptor}")


def is_placeholder(found: os.stat_result) -> bool:
    return False


def is_encrypted_and_locked(directory: int) -> bool:
    return encryption.is_locked(directory)


def preallocate(descriptor: int, offset: int, size: int) -> None:
    getattr(os, "posix_fallocate", preallocate_by_writing)(descriptor, offset, size)


def umask() -> int:
    with suppress(OSError):
        found = _UMASK.search(Path("/proc/self/status").read_bytes())
        if found is not None:
            return int(found[1], 8)
    return _USUAL_UMASK


def sync_directory(directory: int) -> None:
    fsync_directory(directory)
