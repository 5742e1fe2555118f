"""Locks with ``flock`` and ``lockf``.

Other releases run on the same machine, so the kind of each lock must not change.
"""

import fcntl
import os
from pathlib import Path
from typing import Final

_TO_END_OF_FILE: Final = 0


class OpenDirectory:
    """A directory that is held open, so that closing it releases its locks."""

    def __init__(self, path: Path) -> None:
        self.descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)

    def release(self) -> None:
        if self.descriptor >= 0:
            os.close(self.descriptor)
        self.descriptor = -1


class _RecordLocks:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def try_lock(self, offset: int) -> bool:
        try:
            fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, offset)
        except PermissionError, BlockingIOError:
            return False
        return True

    def unlock(self, offset: int) -> None:
        fcntl.lockf(self._descriptor, fcntl.LOCK_UN, 1, offset)


def open_lock_file(path: Path, *, create: bool = True) -> int:
    return os.open(path, os.O_RDWR | os.O_CLOEXEC | (os.O_CREAT if create else 0), 0o600)


def try_lock(descriptor: int, *, shared: bool = False) -> bool:
    try:
        fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
    except BlockingIOError:
        return False
    return True


def lock(descriptor: int) -> None:
    fcntl.flock(descriptor, fcntl.LOCK_EX)


def unlock(descriptor: int) -> None:
    fcntl.flock(descriptor, fcntl.LOCK_UN)


def byte_locks(descriptor: int) -> _RecordLocks:
    return _RecordLocks(descriptor)


def is_byte_locked(descriptor: int, offset: int, *, or_later: bool = False) -> bool:
    os.lseek(descriptor, offset, os.SEEK_SET)
    try:
        os.lockf(descriptor, os.F_TEST, _TO_END_OF_FILE if or_later else 1)
    except PermissionError, BlockingIOError:
        return True
    return False


def try_lock_directory(path: Path) -> OpenDirectory | None:
    directory = OpenDirectory(path)
    is_locked = False
    try:
        is_locked = try_lock(directory.descriptor)
    finally:
        if not is_locked:
            directory.release()
    return directory if is_locked else None
