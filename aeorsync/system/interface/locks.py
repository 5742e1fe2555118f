"""Locks between processes. Every lock ends with its process, however that process ends.

    lock                  excludes                             ends with
    ----                  --------                             ---------
    `try_lock`, `lock`    other opens of the same file         `unlock`, or closing the descriptor
    `byte_locks`          other processes, per byte            `unlock`, or closing the descriptor
    `try_lock_directory`  other opens of the same directory    `DirectoryLock.release`
    `claim_directory`     claims with the same key             `DirectoryLock.release`

No lock prevents reading or writing. Locks of different rows do not exclude each other. A directory
is identified by its volume and file ID, so every path that leads to it leads to the same lock.
"""

from pathlib import Path
from typing import Protocol


class DirectoryClaimedError(Exception):
    """A directory is already claimed with the same key.

    Attributes:
        user: The user who holds the claim, as the subject of a sentence. None for this user.
    """

    def __init__(self, user: str | None) -> None:
        super().__init__(user)
        self.user = user


class DirectoryLock(Protocol):
    """A lock or claim on a directory."""

    def release(self) -> None:
        """Release the lock, from any thread. Further calls do nothing."""


class ByteLocks(Protocol):
    """Exclusive locks on single bytes of one open file. The bytes need not exist.

    On Unix, a process loses these locks when it closes any descriptor of the file.
    """

    def try_lock(self, offset: int) -> bool:
        """Lock a byte, or keep it locked. Return False if another process has locked it.

        Raises `OSError` if the volume has no locks.
        """

    def unlock(self, offset: int) -> None:
        """Unlock a byte, if it is locked."""


class Locks(Protocol):
    """The ``locks`` part."""

    def open_lock_file(self, path: Path, *, create: bool = True) -> int:
        """Open a file for reading, writing and locking. The caller closes the descriptor.

        A new file gets mode 0600 where modes exist. Others may delete the file while it is open.
        """

    def try_lock(self, descriptor: int, *, shared: bool = False) -> bool:
        """Lock an open file that this descriptor has not locked yet.

        Return False if a conflicting lock is held. Raises `OSError` if the volume has no locks.
        """

    def lock(self, descriptor: int) -> None:
        """Lock an open file exclusively, waiting as long as necessary."""

    def unlock(self, descriptor: int) -> None:
        """Release the descriptor's lock, if it has one, even if a child process shares it."""

    def byte_locks(self, descriptor: int) -> ByteLocks:
        """Return the byte locks of an open file. Call this once for each descriptor."""

    def is_byte_locked(self, descriptor: int, offset: int, *, or_later: bool = False) -> bool:
        """Whether another process has locked a byte, or with ``or_later`` any byte from there on.

        The result is undefined for the locks of this process. The file position may change.
        """

    def try_lock_directory(self, path: Path) -> DirectoryLock | None:
        """Lock a directory exclusively. Return None if it is already locked.

        Raises `OSError` if the directory cannot be opened or its volume cannot lock directories.
        """

    def claim_directory(self, path: Path, key: bytes) -> DirectoryLock:
        """Claim a directory for one purpose, against all users of this machine.

        ``key`` is a hash of at least 16 bytes that identifies the purpose. A claim needs no write
        permission and creates no file.

        Raises:
            DirectoryClaimedError: The directory is already claimed with this key.
            OSError: The directory cannot be opened, or the system has no such locks.
        """
