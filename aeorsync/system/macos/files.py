"""The ``files`` part for macOS."""

import os
from contextlib import suppress
from typing import Final

from aeorsync.system.macos.attributes import (
    apply_metadata,
    get_attribute,
    list_attributes,
    read_metadata,
    remove_attribute,
    set_attribute,
)
from aeorsync.system.macos.native import mounts, open_files
from aeorsync.system.macos.native.feature import scratch_file
from aeorsync.system.macos.paths import real_path
from aeorsync.system.macos.rename import exchange, rename_no_replace
from aeorsync.system.macos.writing import (
    finish_batch,
    preallocate,
    sync_directory,
    sync_file,
    sync_file_and_metadata,
)
from aeorsync.system.posix.files import (
    create,
    fstat,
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

_SF_DATALESS: Final = 0x40000000
_ALL_BITS: Final = 0o777
_USUAL_UMASK: Final = 0o022


def open_beneath(path: str, directory: int) -> int | None:  # noqa: ARG001
    return None


def birth_time_ns(path: str, directory: int) -> int | None:
    # Setting an earlier modification time also lowers the birth time. That is harmless only on
    # volumes that do not reuse inode numbers.
    mount = mounts.find_mount(directory)
    if mount is not None and mount.file_system in mounts.NATIVE_FILE_SYSTEMS:
        with suppress(OSError):
            seconds: float = getattr(stat(path, directory), "st_birthtime", 0)
            return int(seconds * 1_000_000) * 1000 or None  # a float has no nanoseconds
    return None


def is_placeholder(found: os.stat_result) -> bool:
    return bool(getattr(found, "st_flags", 0) & _SF_DATALESS)


def is_encrypted_and_locked(directory: int) -> bool:  # noqa: ARG001
    return False


def is_open_elsewhere(descriptor: int) -> bool:  # noqa: ARG001
    return False


def is_open_for_writing(descriptor: int) -> bool:
    """Search the processes, because macOS has no leases. Only a file in use costs that much."""
    may_be_open_elsewhere = open_files.SOLE_DESCRIPTOR_CHECK.load()
    if may_be_open_elsewhere is not None and not may_be_open_elsewhere(descriptor):
        return False
    processes = open_files.PROCESSES.load()
    return processes is not None and processes.has_writer(descriptor)


def ensure_next_write_updates_times(descriptor: int) -> None:
    """Do nothing: without leases, every file would have to be flushed."""


def drop_cache(descriptor: int, offset: int = 0, size: int = 0) -> None:
    """Do nothing: reads may still come from the cache."""


def start_writeback(descriptor: int, offset: int, size: int) -> None:
    """Do nothing: macOS starts to write sequential data by itself."""


def umask() -> int:
    # Reading the mask with `os.umask` would briefly change it for all threads.
    with suppress(OSError), scratch_file(_ALL_BITS) as file:
        return _ALL_BITS & ~os.fstat(file).st_mode
    return _USUAL_UMASK
