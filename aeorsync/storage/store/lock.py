"""Locks a data folder, so that only one process uses it.

An administrator may run a command as root on the data folder of a service that runs as another
user. To keep the folder usable by the service, files that root created are transferred to the
folder's owner before the lock is released.
"""

import fcntl
import os
import stat
from contextlib import suppress
from pathlib import Path

from aeorsync.errors import UnavailableError


class LockedError(UnavailableError):
    """Another process uses the data folder."""


class FolderLock:
    """The lock of a data folder; the system releases it when the process ends for any reason."""

    def __init__(self, folder: Path) -> None:
        """Take the lock. Raises `LockedError` if another process holds it."""
        self._folder = folder
        self._handles: list[int] = []
        try:
            # The folder is locked, too, since the lock file may be removed and made again.
            self._lock_path(folder, os.O_RDONLY | os.O_DIRECTORY)
            self._lock_path(folder / "lock", os.O_RDWR | os.O_CREAT)
        except BaseException as error:
            self.release()
            if isinstance(error, BlockingIOError):
                text = f"another aeorsync process uses {folder}; stop it, or choose another folder"
                raise LockedError(text) from error
            raise

    def _lock_path(self, path: Path, flags: int) -> None:
        handle = os.open(path, flags | os.O_CLOEXEC, 0o600)
        self._handles.append(handle)
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise
        except OSError as error:
            # Some network file systems cannot lock a folder; then the lock of the file is enough.
            if not flags & os.O_DIRECTORY:
                text = (
                    f"{path} cannot be locked ({error.strerror}), so two processes could use "
                    "this data at the same time. Start the lock service of that disk, or "
                    "choose another disk"
                )
                raise LockedError(text) from error

    def release(self) -> None:
        """Release the lock."""
        if self._handles and os.geteuid() == 0:
            with suppress(OSError):  # the folder may be gone
                _restore_ownership(self._folder)
        while self._handles:
            os.close(self._handles.pop())


def _restore_ownership(folder: Path) -> None:
    """Transfer the root-owned files in a folder to the folder's owner."""
    owner = folder.stat()
    if not owner.st_uid:
        return
    for path in (*folder.iterdir(), *folder.glob("packs/*")):
        with suppress(OSError):
            handle = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC)
            try:
                found = os.fstat(handle)
                # A file with another hard link may belong to another folder.
                if not found.st_uid and (found.st_nlink == 1 or stat.S_ISDIR(found.st_mode)):
                    os.fchown(handle, owner.st_uid, owner.st_gid)
            finally:
                os.close(handle)
