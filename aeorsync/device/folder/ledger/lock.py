"""Ensures that only one process syncs a folder with a given remote path.

lock            location             excludes
----            --------             --------
`PairLock`      beside the ledger    other processes of this user, of any release
`FolderLock`    on the folder        other users of this machine, whatever path they use
"""

import os
import time
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.errors import AeorError, BusyError
from aeorsync.system import files, locks
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.interface.locks import DirectoryClaimedError, DirectoryLock

_MAX_ATTEMPTS: Final = 10
_RETRY_DELAY_S: Final = 0.05


def try_lock_briefly(handle: int) -> bool:
    """Lock an open file; False if another process holds it for more than a moment. Blocking."""
    for _ in range(_MAX_ATTEMPTS):
        if locks.try_lock(handle):
            return True
        time.sleep(_RETRY_DELAY_S)
    return locks.try_lock(handle)


def is_locked(path: Path) -> bool:
    """Whether a process has locked a file. The test itself holds the lock for a moment."""
    with suppress(OSError), FileDescriptor(locks.open_lock_file(path, create=False)) as handle:
        return not locks.try_lock(handle, shared=True)
    return False


def lock_path(ledger: Path) -> Path:
    """Return the file that a process locks while it uses a ledger."""
    return ledger.with_name(f"{ledger.name}.lock")


class LockFileError(AeorError, OSError):
    """A lock file cannot be created. A watching client retries, as after other disk errors."""


class PairLock:
    """Held from `__init__` to `release`, or until the process ends in any way."""

    def __init__(self, path: Path) -> None:
        """Take the lock on a file, which is created; `BusyError` if another process has it."""
        try:
            self._handle = locks.open_lock_file(path)
        except OSError as error:
            text = f"cannot create {path}: {error.strerror}. Nothing was changed"
            raise LockFileError(text) from error
        try:
            is_acquired = locks.try_lock(self._handle)
        except OSError as error:
            os.close(self._handle)
            raise BusyError(
                f"{path} cannot be locked ({error.strerror}), so two processes could sync "
                "this folder at once. Start the lock service of that disk, or set "
                "XDG_STATE_HOME to a folder on another one"
            ) from error
        if not is_acquired:
            os.close(self._handle)
            raise BusyError("another aeorsync process is syncing this folder")

    def release(self) -> None:
        """Release the lock."""
        os.close(self._handle)


class FolderLock:
    """Held by the process that syncs a folder with one remote path, until `release` or exit.

    The lock belongs to the directory itself, so it needs no file and no write permission, and
    every path to the directory leads to the same lock. Other processes may sync the folder with
    other remote paths. On systems without such locks, only `PairLock` applies.

    That lock keeps a disk from being ejected, so an idle client may `suspend` it. A second lock,
    on the system's root directory, names the folder by its inode and is held throughout.
    """

    def __init__(self, folder: Path, target: str) -> None:
        """Acquire the lock or raise `BusyError`. ``target`` names the cluster and path."""
        self._folder, self._target = folder, target
        self._claim: DirectoryLock | None = None
        self._root_claim: DirectoryLock | None = None
        self.resume()
        try:
            with suppress(OSError):
                status = files.stat(folder, follow_symlinks=True)
                self._root_claim = _claim(Path("/"), f"{status.st_dev} {status.st_ino} {target}")
        except BusyError:
            self.suspend()
            raise

    def resume(self) -> None:
        """Lock the directory itself, or raise `BusyError`."""
        self._claim = self._claim or _claim(self._folder, self._target)

    def suspend(self) -> None:
        """Let go of the folder's disk."""
        if self._claim is not None:
            self._claim.release()
        self._claim = None

    def release(self) -> None:
        """Release the lock."""
        self.suspend()
        if self._root_claim is not None:
            self._root_claim.release()


def _claim(directory: Path, name: str) -> DirectoryLock | None:
    key = content_hash(name.encode(errors="surrogateescape"))
    try:
        with suppress(OSError):
            return locks.claim_directory(directory, key)
    except DirectoryClaimedError as error:
        holder = "you are" if error.user is None else f"{error.user} is"
        raise BusyError(
            f"{holder} syncing this folder with the same path on the server already, "
            "possibly under another local name"
        ) from None
    return None
