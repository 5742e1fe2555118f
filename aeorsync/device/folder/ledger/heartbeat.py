"""Shows other processes that a watching client is alive, and that it still responds.

The client locks single bytes of the empty file ``heartbeat`` in the folder's record:

    byte                 locked by
    ----                 ---------
    0                    the client that is responsible for the folder, and for its status note
    1                    a client that waits for another process to release the folder
    2 + seconds          the responsible client, at the monotonic time of its last heartbeat

So nothing is written: a heartbeat works on a full disk and wakes no sleeping one. The locks end
with the process. A change of the wall clock does not make a heartbeat look old. Nor does a
suspend, except on Windows, and there only until the next heartbeat.

``sync forget`` makes the file one byte longer before it deletes the record (`dismiss_watchers`). A
client that has the file open still sees that, and so can tell this command from a lost record.

On Unix, a process does not see its own locks, and loses them when it closes any descriptor of the
file, so a client must not call `read_liveness` once it has a `Heartbeat` there.
"""

import os
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path
from typing import Final

from aeorsync.runtime.clock import SystemClock
from aeorsync.system import files, locks
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.interface.locks import ByteLocks

FILE: Final = "heartbeat"
INTERVAL_S: Final = 2.0
MAX_AGE_S: Final = 30
_OWNER_LOCK_BYTE: Final = 0
_STANDBY_LOCK_BYTE: Final = 1
_FIRST_HEARTBEAT_BYTE: Final = 2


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
        self._locks: ByteLocks | None = None
        self._heartbeat_byte: int | None = None
        self._size = 0
        self._is_dismissed = False

    def is_dismissed(self) -> bool:
        """Whether `dismiss_watchers` was called for the record, which then cannot be claimed."""
        with suppress(OSError):
            self._is_dismissed |= files.fstat(self._handle).st_size > self._size
        if self._is_dismissed:
            self.close()  # some volumes keep the name of a deleted file until it is closed
        return self._is_dismissed

    def claim(self, record: Path) -> bool:
        """Become responsible for a record. Return False if it is missing or already claimed."""
        if not (self._open(record) and self._lock(_OWNER_LOCK_BYTE)):
            return False
        self._unlock(_STANDBY_LOCK_BYTE)
        return True

    def stand_by(self, record: Path) -> None:
        """Leave the responsibility to the process that syncs the folder."""
        if self._open(record):
            self._lock(_STANDBY_LOCK_BYTE)
            self._replace_heartbeat(None)
            self._unlock(_OWNER_LOCK_BYTE)

    def beat(self, *, is_current: bool) -> None:
        """Signal that the client is responding, or that it is hung if its status is outdated."""
        byte = _FIRST_HEARTBEAT_BYTE + (int(SystemClock().monotonic()) if is_current else 0)
        if self._lock(byte):
            self._replace_heartbeat(byte)

    def close(self) -> None:
        """Release all locks."""
        if self._handle >= 0:
            os.close(self._handle)
        self._handle, self._locks, self._heartbeat_byte = -1, None, None

    def _open(self, record: Path) -> bool:
        """Hold the file of a record open; it may have been deleted and created again."""
        with suppress(OSError):
            if os.path.samestat(files.fstat(self._handle), files.stat(record / FILE)):
                return True
        is_dismissed = self.is_dismissed()
        self.close()
        if is_dismissed:
            return False
        with suppress(OSError):
            self._handle = locks.open_lock_file(record / FILE)
            self._locks = locks.byte_locks(self._handle)
            self._size = files.fstat(self._handle).st_size
        return self._handle >= 0

    def _replace_heartbeat(self, byte: int | None) -> None:
        """Unlock the byte of the previous heartbeat."""
        if self._heartbeat_byte is not None and self._heartbeat_byte != byte:
            self._unlock(self._heartbeat_byte)
        self._heartbeat_byte = byte

    def _lock(self, byte: int) -> bool:
        with suppress(OSError):
            return self._locks is not None and self._locks.try_lock(byte)
        return False

    def _unlock(self, byte: int) -> None:
        if self._locks is not None:
            with suppress(OSError):
                self._locks.unlock(byte)


def dismiss_watchers(record: Path) -> None:
    """Tell all clients that are waiting for a record's folder not to open it again."""
    with (
        suppress(FileNotFoundError),
        FileDescriptor(locks.open_lock_file(record / FILE, create=False)) as handle,
    ):
        os.ftruncate(handle, files.fstat(handle).st_size + 1)


def read_liveness(record: Path) -> Liveness:
    """Return the state of the client that watches the folder of a record, in another process."""
    with suppress(OSError), files.open_reader(record / FILE) as file:
        handle = file.fileno()
        if not locks.is_byte_locked(handle, _OWNER_LOCK_BYTE):
            is_waiting = locks.is_byte_locked(handle, _STANDBY_LOCK_BYTE)
            return Liveness.STANDBY if is_waiting else Liveness.ABSENT
        oldest = max(1, int(SystemClock().monotonic()) - MAX_AGE_S)
        if locks.is_byte_locked(handle, _FIRST_HEARTBEAT_BYTE + oldest, or_later=True):
            return Liveness.ALIVE
        has_beaten = locks.is_byte_locked(handle, _FIRST_HEARTBEAT_BYTE, or_later=True)
        return Liveness.HUNG if has_beaten else Liveness.STARTING
    return Liveness.ABSENT
