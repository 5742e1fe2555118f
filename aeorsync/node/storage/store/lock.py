"""Locks a data folder, so that only one process uses it.

An administrator may run a command as root on the data folder of a service that runs as another
user. To keep the folder usable by the service, files that root created are transferred to the
folder's owner before the lock is released.
"""

import os
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import NoReturn

from aeorsync.errors import UnavailableError
from aeorsync.system import files, locks


class LockedError(UnavailableError):
    """Another process uses the data folder."""


class FolderLock:
    """The lock of a data folder; the system releases it when the process ends for any reason."""

    def __init__(self, folder: Path) -> None:
        """Take the lock. Raises `LockedError` if another process holds it."""
        self._folder = folder
        with ExitStack() as held:
            # The folder is locked, too, since the lock file may be removed and made again. Some
            # network file systems cannot lock a folder; then the lock of the file is enough.
            with suppress(OSError):
                held.callback((locks.try_lock_directory(folder) or self._refuse()).release)
            descriptor = locks.open_lock_file(folder / "lock")
            held.callback(os.close, descriptor)
            self._lock_file(descriptor)
            held.callback(self._restore_ownership)
            self._held = held.pop_all()

    def _lock_file(self, descriptor: int) -> None:
        try:
            is_locked = locks.try_lock(descriptor)
        except OSError as error:
            text = (
                f"{self._folder / 'lock'} cannot be locked ({error.strerror}), so two processes "
                "could use this data at the same time. Start the lock service of that disk, or "
                "choose another disk"
            )
            raise LockedError(text) from error
        if not is_locked:
            self._refuse()

    def _refuse(self) -> NoReturn:
        raise LockedError(
            f"another aeorsync process uses {self._folder}; stop it, or choose another folder"
        )

    def release(self) -> None:
        """Release the lock."""
        self._held.close()

    def _restore_ownership(self) -> None:
        """Transfer the root-owned files in the folder to the folder's owner."""
        entries = (path for pattern in ("*", "packs/*") for path in self._folder.glob(pattern))
        with suppress(OSError):  # the folder may be gone
            files.restore_ownership(self._folder, entries)
