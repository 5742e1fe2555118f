"""Flushes files to permanent storage, and reserves disk space.

On macOS ``fsync`` only sends data to the drive, which may keep it in a volatile cache.
``F_FULLFSYNC`` also flushes that cache, including the data of other files.

Each volume decides whether it supports these commands, so every call checks its own result.
"""

import errno
import fcntl
import os
import struct
from typing import Final

from aeorsync.system import fallbacks
from aeorsync.system.macos.native import mounts
from aeorsync.system.posix import files as posix

_F_PREALLOCATE: Final = 42
_F_FULLFSYNC: Final = 51
_UNSUPPORTED_ERRNOS: Final = posix.UNSUPPORTED_ERRNOS | {errno.ENOTTY}
_FSTORE: Final = struct.Struct("=Iiqqq")
"""``fstore_t``: flags, position mode, offset, length, allocated bytes."""
_F_ALLOCATEALL, _F_ALLOCATEPERSIST, _F_PEOFPOSMODE = 0x4, 0x8, 3
_BLOCK_SIZE: Final = 512
"""The unit of ``st_blocks``."""


def sync_file(descriptor: int) -> None:
    if not _try_full_sync(descriptor):
        os.fsync(descriptor)


def sync_file_and_metadata(descriptor: int) -> None:
    sync_file(descriptor)


def sync_directory(directory: int) -> None:
    if not _try_full_sync(directory):
        posix.fsync_directory(directory)


def finish_batch(descriptor: int) -> None:
    _try_full_sync(descriptor)


def _try_full_sync(descriptor: int) -> bool:
    return _try_command("F_FULLFSYNC", descriptor, _F_FULLFSYNC, b"")


def preallocate(descriptor: int, offset: int, size: int) -> None:
    if not _try_preallocate(descriptor, offset, size):
        posix.preallocate_by_writing(descriptor, offset, size)


def _try_preallocate(descriptor: int, offset: int, size: int) -> bool:
    # Other file systems report success, but release the space when the file is closed.
    mount = mounts.find_mount(descriptor)
    if mount is None or mount.file_system != "apfs":
        fallbacks.record("F_PREALLOCATE", "the volume does not support it")
        return False
    request = _FSTORE.pack(_F_ALLOCATEALL | _F_ALLOCATEPERSIST, _F_PEOFPOSMODE, 0, size, 0)
    if not _try_command("F_PREALLOCATE", descriptor, _F_PREALLOCATE, request):
        return False
    os.ftruncate(descriptor, offset + size)
    if os.fstat(descriptor).st_blocks * _BLOCK_SIZE < offset + size:
        fallbacks.record("F_PREALLOCATE", "it reserved no space")
        return False
    return True


def _try_command(name: str, descriptor: int, command: int, argument: bytes) -> bool:
    """Run an ``fcntl`` command. Return False if the volume does not support it."""
    try:
        fcntl.fcntl(descriptor, command, argument or 0)
    except OSError as error:
        if error.errno not in _UNSUPPORTED_ERRNOS:
            raise
        fallbacks.record(name, "the volume does not support it")
        return False
    return True
