"""Shows other processes that a watching client is alive, and that it still responds.

The client locks single bytes of the empty file ``heartbeat`` in the folder's record:

    byte                 locked by
    ----                 ---------
    0                    the client that is responsible for the folder, and for its status note
    1                    a client that waits for another process to release the folder
    2 + seconds          the responsible client, at the monotonic time of its last heartbeat

So nothing is written: a heartbeat works on a full disk and wakes no sleeping one. The locks end
with the process. Neither a change of the wall clock nor a suspend makes a heartbeat look old.

``sync forget`` makes the file one byte longer before it deletes the record (`dismiss_watchers`). A
client that has the file open still sees that, and so can tell this command from a lost record.

These are POSIX locks. A process does not see its own, and loses them when it closes any descriptor
of the file, so a client must not call `read_liveness` once it has a `Heartbeat` there.
"""

import fcntl
import os
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import Final

from aeorsync.runtime.clock import SystemClock

FILE: Final = "heartbeat"
INTERVAL_S: Final = 2.0
MAX_AGE_S: Final = 30
_OWNER_LOCK_BYTE: Final = 0
_STANDBY_LOCK_BYTE: Final = 1
_FIRST_HEARTBEAT_BYTE: Final = 2
_LOCK_TO_END_OF_FILE: Final = 0


class Liveness(Enum):
    """The state of the watching client of a folder."""

    ABSENT = auto()
    STANDBY = auto()
    STARTING = auto()
    ALIVE = auto()
    HUNG = auto()


class Heartbeat:
    """The heartbeat of one watching client. Blocking; for one thread at a time."""

    def __init__(self) -> None:
        self._handle = -1
        self._size = 0
        self._is_dismissed = False

    def is_dismissed(self) -> bool:
        """Whether `dismiss_watchers` was called for the record, which then cannot be claimed."""
        with suppress(OSError):
            self._is_dismissed |= os.fstat(self._handle).st_size > self._size
        return self._is_dismissed

    def claim(self, record: Path) -> bool:
        """Become responsible for a record. Return False if it is missing or already claimed."""
        if not (self._open(record) and self._lock(_OWNER_LOCK_BYTE)):
            return False
        self._unlock(_STANDBY_LOCK_BYTE, 1)
        return True

    def stand_by(self, record: Path) -> None:
        """Leave the responsibility to the process that syncs the folder."""
        if self._open(record):
            self._lock(_STANDBY_LOCK_BYTE)
            self._unlock(_FIRST_HEARTBEAT_BYTE, _LOCK_TO_END_OF_FILE)
            self._unlock(_OWNER_LOCK_BYTE, 1)

    def beat(self, *, is_current: bool) -> None:
        """Signal that the client is responding, or that it is hung if its status is outdated."""
        seconds = int(SystemClock().monotonic())
        if not is_current:
            self._lock(_FIRST_HEARTBEAT_BYTE)
            self._unlock(_FIRST_HEARTBEAT_BYTE + 1, _LOCK_TO_END_OF_FILE)
        elif self._lock(_FIRST_HEARTBEAT_BYTE + seconds) and seconds:
            self._unlock(_FIRST_HEARTBEAT_BYTE, seconds)

    def close(self) -> None:
        """Release all locks."""
        if self._handle >= 0:
            os.close(self._handle)
        self._handle = -1

    def _open(self, record: Path) -> bool:
        """Hold the file of a record open; it may have been deleted and created again."""
        with suppress(OSError):
            if os.path.samestat(os.fstat(self._handle), (record / FILE).stat()):
                return True
        is_dismissed = self.is_dismissed()
        self.close()
        if is_dismissed:
            return False
        with suppress(OSError):
            self._handle = os.open(record / FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
            self._size = os.fstat(self._handle).st_size
        return self._handle >= 0

    def _lock(self, byte: int) -> bool:
        with suppress(OSError):
            fcntl.lockf(self._handle, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, byte)
            return True
        return False

    def _unlock(self, start: int, length: int) -> None:
        with suppress(OSError):
            fcntl.lockf(self._handle, fcntl.LOCK_UN, length, start)


def dismiss_watchers(record: Path) -> None:
    """Tell all clients that are waiting for a record's folder not to open it again."""
    with suppress(FileNotFoundError):
        os.truncate(record / FILE, (record / FILE).stat().st_size + 1)


def read_liveness(record: Path) -> Liveness:
    """Return the state of the client that watches the folder of a record, in another process."""
    with suppress(OSError), (record / FILE).open("rb", buffering=0) as file:
        handle = file.fileno()
        if not _is_locked(handle, _OWNER_LOCK_BYTE, 1):
            return (
                Liveness.STANDBY if _is_locked(handle, _STANDBY_LOCK_BYTE, 1) else Liveness.ABSENT
            )
        oldest = max(1, int(SystemClock().monotonic()) - MAX_AGE_S)
        if _is_locked(handle, _FIRST_HEARTBEAT_BYTE + oldest, _LOCK_TO_END_OF_FILE):
            return Liveness.ALIVE
        has_beaten = _is_locked(handle, _FIRST_HEARTBEAT_BYTE, _LOCK_TO_END_OF_FILE)
        return Liveness.HUNG if has_beaten else Liveness.STARTING
    return Liveness.ABSENT


def _is_locked(handle: int, start: int, length: int) -> bool:
    os.lseek(handle, start, os.SEEK_SET)
    try:
        os.lockf(handle, os.F_TEST, length)
    except (PermissionError, BlockingIOError):
        return True
    return False
