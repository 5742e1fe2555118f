"""Ensures that only one process syncs a folder with a given remote path.

lock            location             excludes
----            --------             --------
`PairLock`      beside the ledger    other processes of this user, of any release
`FolderLock`    on the folder        other users of this machine, whatever path they use
"""

import fcntl
import os
import pwd
import struct
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.errors import BusyError
from aeorsync.runtime import randomness

_FLOCK: Final = struct.Struct("hhqqi4x")
"""``struct flock``: type, whence, start, length, process."""
_RANGE_SIZE: Final = 1 << 33
"""Size of each remote path's byte range. A lock's length encodes the 32-bit user ID."""
_RANGE_COUNT: Final = 1 << 29
_MAX_ATTEMPTS: Final = 10
_RETRY_DELAY_S: Final = 0.05


def try_lock_briefly(handle: int) -> None:
    """Lock an open file, unless another process holds it for more than a moment. Blocking."""
    for _ in range(_MAX_ATTEMPTS):
        with suppress(BlockingIOError):
            return fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        time.sleep(_RETRY_DELAY_S)
    return None


def lock_path(ledger: Path) -> Path:
    """Return the file that a process locks while it uses a ledger."""
    return ledger.with_name(f"{ledger.name}.lock")


class PairLock:
    """Held from `__init__` to `release`, or until the process ends in any way."""

    def __init__(self, path: Path) -> None:
        """Take the lock on a file, which is created; `BusyError` if another process has it."""
        self._handle = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
        try:
            fcntl.flock(self._handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            os.close(self._handle)
            text = "another aeorsync process is syncing this folder"
            if not isinstance(error, BlockingIOError):
                text = (
                    f"{path} cannot be locked ({error.strerror}), so two processes could sync "
                    "this folder at once. Start the lock service of that disk, or set "
                    "XDG_STATE_HOME to a folder on another one"
                )
            raise BusyError(text) from error

    def release(self) -> None:
        """Release the lock."""
        os.close(self._handle)


class FolderLock:
    """Held by the process that syncs a folder with one remote path, until `release` or exit.

    The kernel attaches the lock to the directory itself, so it needs no file and no write
    permission, and a symlink or bind mount leads to the same lock. Other processes may sync the
    folder with other remote paths. Each process takes a shared lock on a byte range that
    represents the remote path, and checks whether another process also has one there. On systems
    without such locks, only `PairLock` applies.
    """

    def __init__(self, folder: Path, target: str) -> None:
        """Acquire the lock or raise `BusyError`. ``target`` names the cluster and path."""
        self._handle = -1
        digest = content_hash(target.encode(errors="surrogateescape"))
        self._start = int.from_bytes(digest[:8]) % _RANGE_COUNT * _RANGE_SIZE
        with suppress(OSError, AttributeError):
            self._handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
            holder = self._acquire()
            if holder is not None:
                self.release()
                raise BusyError(
                    f"{_describe_holder(holder)} this folder with the same path on the server "
                    "already, possibly under another local name"
                )

    def release(self) -> None:
        """Release the lock."""
        if self._handle >= 0:
            os.close(self._handle)
        self._handle = -1

    def _acquire(self) -> int | None:
        """Take the lock; return the user who has it already, if there is one."""
        user = self._other_holder()
        for _ in range(_MAX_ATTEMPTS):
            if user is not None:
                break
            self._lock(fcntl.F_RDLCK, os.geteuid() + 1)
            user = self._other_holder()
            if user is None:
                return None
            # Both locked at the same time. Back off randomly, so that one of them wins.
            self._lock(fcntl.F_UNLCK, _RANGE_SIZE)
            time.sleep(randomness.fraction() * _RETRY_DELAY_S)
            user = self._other_holder()
        return user

    def _lock(self, kind: int, length: int) -> None:
        fcntl.fcntl(self._handle, fcntl.F_OFD_SETLK, _FLOCK.pack(kind, 0, self._start, length, 0))

    def _other_holder(self) -> int | None:
        """Return the ID of another user who holds the lock, or None."""
        query = _FLOCK.pack(fcntl.F_WRLCK, 0, self._start, 1, 0)
        found = _FLOCK.unpack(fcntl.fcntl(self._handle, fcntl.F_OFD_GETLK, query))
        return None if found[0] == fcntl.F_UNLCK else found[3] - 1


def _describe_holder(user: int) -> str:
    """Return the start of a sentence that says which user is syncing the folder."""
    if user == os.geteuid():
        return "you are syncing"
    with suppress(KeyError):
        return f"{pwd.getpwuid(user).pw_name} is syncing"
    return f"the user with ID {user} is syncing"
