"""Locks on Linux. Claims on directories are open file description (OFD) locks.

A directory cannot be opened for writing, so it only takes shared locks. Each process takes one on
a byte range that represents the key, and then checks whether another process has one there too.
"""

import errno
import fcntl
import os
import pwd
import struct
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.runtime import randomness
from aeorsync.system.interface.files import posix_error
from aeorsync.system.interface.locks import DirectoryClaimedError
from aeorsync.system.posix.locks import (
    OpenDirectory,
    byte_locks,
    is_byte_locked,
    lock,
    open_lock_file,
    try_lock,
    try_lock_directory,
    unlock,
)

_FLOCK: Final = struct.Struct("hhqqi4x")
"""``struct flock``: type, whence, start, length, process."""
_RANGE_SIZE: Final = 1 << 33
"""Size of each key's byte range. A lock's length encodes the 32-bit user ID."""
_RANGE_COUNT: Final = 1 << 29
_MAX_ATTEMPTS: Final = 10
_RETRY_DELAY_S: Final = 0.05


def claim_directory(path: Path, key: bytes) -> OpenDirectory:
    if not hasattr(fcntl, "F_OFD_SETLK"):
        raise posix_error(errno.ENOLCK)
    directory = OpenDirectory(path)
    try:
        _claim(directory.descriptor, int.from_bytes(key[:8]) % _RANGE_COUNT * _RANGE_SIZE)
    except BaseException:
        directory.release()
        raise
    return directory


def _claim(directory: int, start: int) -> None:
    user = _other_holder(directory, start)
    for _ in range(_MAX_ATTEMPTS):
        if user is not None:
            break
        _set_lock(directory, fcntl.F_RDLCK, start, os.geteuid() + 1)
        if _other_holder(directory, start) is None:
            return
        # Both locked at the same time. Back off randomly, so that one of them wins.
        _set_lock(directory, fcntl.F_UNLCK, start, _RANGE_SIZE)
        time.sleep(randomness.fraction() * _RETRY_DELAY_S)
        user = _other_holder(directory, start)
    if user is not None:
        raise DirectoryClaimedError(_describe_user(user))


def _set_lock(directory: int, kind: int, start: int, length: int) -> None:
    fcntl.fcntl(directory, fcntl.F_OFD_SETLK, _FLOCK.pack(kind, 0, start, length, 0))


def _other_holder(directory: int, start: int) -> int | None:
    """Return the user ID of another holder of the lock, or None."""
    query = _FLOCK.pack(fcntl.F_WRLCK, 0, start, 1, 0)
    found = _FLOCK.unpack(fcntl.fcntl(directory, fcntl.F_OFD_GETLK, query))
    return None if found[0] == fcntl.F_UNLCK else found[3] - 1


def _describe_user(user: int) -> str | None:
    if user == os.geteuid():
        return None
    with suppress(KeyError):
        return pwd.getpwuid(user).pw_name
    return f"the user with ID {user}"
