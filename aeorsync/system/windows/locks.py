"""Locks on Windows.

A byte-range lock also prevents reading and writing there, so all locks lie far beyond the end of
any file. A directory cannot be locked at all. Its lock is a global named mutex, which nobody ever
waits for: it is held for as long as it exists, so it belongs to no thread.
"""

import ctypes
import os
import sys
import time
from ctypes import wintypes
from pathlib import Path
from typing import Final

import blake3

from aeorsync.system.interface.locks import DirectoryClaimedError
from aeorsync.system.windows import files, handles, native, security
from aeorsync.system.windows.overlapped import Overlapped

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_FILE_LOCK_OFFSET: Final = 1 << 62
_FIRST_BYTE_LOCK_OFFSET: Final = _FILE_LOCK_OFFSET + 1
_BYTE_LOCK_COUNT: Final = 1 << 61
_MAX_ATTEMPTS: Final = 100
_RETRY_DELAY_S: Final = 0.01

_FAIL_IMMEDIATELY: Final = 1
_EXCLUSIVE: Final = 2
_ERROR_ACCESS_DENIED: Final = 5
_ERROR_LOCK_VIOLATION: Final = 33
_NOT_LOCKED_ERRORS: Final = frozenset({158, _ERROR_LOCK_VIOLATION})
_ERROR_ALREADY_EXISTS: Final = 183

_DWORD: Final = wintypes.DWORD
_POINTER: Final = wintypes.LPVOID
_lock_file: Final = native.declare(
    "kernel32", "LockFileEx", wintypes.BOOL, wintypes.HANDLE, *[_DWORD] * 4, _POINTER
)
_unlock_file: Final = native.declare(
    "kernel32", "UnlockFileEx", wintypes.BOOL, wintypes.HANDLE, *[_DWORD] * 3, _POINTER
)
_create_mutex: Final = native.declare(
    "kernel32", "CreateMutexW", wintypes.HANDLE, _POINTER, wintypes.BOOL, wintypes.LPCWSTR
)


class _RangeLocks:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._held: set[int] = set()
        """Windows refuses to lock a byte twice, even for its holder."""

    def try_lock(self, offset: int) -> bool:
        for _ in range(_MAX_ATTEMPTS):
            if offset in self._held or _lock_range(
                self._descriptor, _FIRST_BYTE_LOCK_OFFSET + offset, _EXCLUSIVE | _FAIL_IMMEDIATELY
            ):
                self._held.add(offset)
                return True
            if is_byte_locked(self._descriptor, offset):
                break
            time.sleep(_RETRY_DELAY_S)  # only the test of another process was in the way
        return False

    def unlock(self, offset: int) -> None:
        if offset in self._held:
            _unlock_range(self._descriptor, _FIRST_BYTE_LOCK_OFFSET + offset)
            self._held.remove(offset)


class _DirectoryMutexes:
    """The mutexes of one directory. It is held open, so that its file ID is not reused."""

    def __init__(self, path: Path) -> None:
        self._directory = files.open_directory(path)
        self._mutexes: list[int] = []
        try:
            found = files.fstat(self._directory)
            # Some network file systems give every file the ID 0.
            self._id = f"{found.st_dev} {found.st_ino or os.path.normcase(path.resolve())}"
        except BaseException:
            self.release()
            raise

    def create(self, purpose: str) -> bool:
        """Create the mutex for a purpose. On failure, release everything and return False."""
        digest = blake3.blake3(f"{self._id}\0{purpose}".encode(errors="surrogatepass"))
        ctypes.set_last_error(0)
        mutex = _create_mutex(None, 0, f"Global\\aeorsync-directory-{digest.hexdigest(16)}")
        code = ctypes.get_last_error()
        if mutex:
            self._mutexes.append(mutex)
            if code != _ERROR_ALREADY_EXISTS:
                return True
        self.release()
        # Access is denied to the mutex of another user or of an elevated process.
        if code in {_ERROR_ALREADY_EXISTS, _ERROR_ACCESS_DENIED}:
            return False
        raise native.os_error(code)

    def release(self) -> None:
        while self._mutexes:
            native.close_handle(self._mutexes.pop())
        if self._directory >= 0:
            os.close(self._directory)
        self._directory = -1


def open_lock_file(path: Path, *, create: bool = True) -> int:
    return files.open_to_update(path, create=create, follow_symlinks=True)


def try_lock(descriptor: int, *, shared: bool = False) -> bool:
    flags = _FAIL_IMMEDIATELY | (0 if shared else _EXCLUSIVE)
    return _lock_range(descriptor, _FILE_LOCK_OFFSET, flags)


def lock(descriptor: int) -> None:
    if not _lock_range(descriptor, _FILE_LOCK_OFFSET, _EXCLUSIVE):
        raise native.os_error(_ERROR_LOCK_VIOLATION)


def unlock(descriptor: int) -> None:
    _unlock_range(descriptor, _FILE_LOCK_OFFSET)


def byte_locks(descriptor: int) -> _RangeLocks:
    return _RangeLocks(descriptor)


def is_byte_locked(descriptor: int, offset: int, *, or_later: bool = False) -> bool:
    # Windows has no call that only tests. A shared lock does not disturb the tests of others.
    start, length = _FIRST_BYTE_LOCK_OFFSET + offset, _BYTE_LOCK_COUNT - offset if or_later else 1
    if not _lock_range(descriptor, start, _FAIL_IMMEDIATELY, length):
        return True
    _unlock_range(descriptor, start, length)
    return False


def try_lock_directory(path: Path) -> _DirectoryMutexes | None:
    mutexes = _DirectoryMutexes(path)
    return mutexes if mutexes.create("lock") else None


def claim_directory(path: Path, key: bytes) -> _DirectoryMutexes:
    user = security.current_user_sid()
    mutexes = _DirectoryMutexes(path)
    # The first mutex only tells this user's claims from those of others.
    if not mutexes.create(f"claim {key.hex()} {user}"):
        raise DirectoryClaimedError(None)
    if not mutexes.create(f"claim {key.hex()}"):
        raise DirectoryClaimedError("another user")
    return mutexes


def _lock_range(descriptor: int, start: int, flags: int, length: int = 1) -> bool:
    high, low = divmod(length, 1 << 32)
    position = ctypes.byref(Overlapped(offset=start))
    if _lock_file(handles.from_descriptor(descriptor), flags, 0, low, high, position):
        return True
    if ctypes.get_last_error() == _ERROR_LOCK_VIOLATION:
        return False
    raise native.last_error()


def _unlock_range(descriptor: int, start: int, length: int = 1) -> None:
    high, low = divmod(length, 1 << 32)
    position = ctypes.byref(Overlapped(offset=start))
    is_unlocked = _unlock_file(handles.from_descriptor(descriptor), 0, low, high, position)
    if not is_unlocked and ctypes.get_last_error() not in _NOT_LOCKED_ERRORS:
        raise native.last_error()
