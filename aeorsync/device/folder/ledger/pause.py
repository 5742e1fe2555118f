"""Lets a command ask the client that watches a folder to close it for a while.

The request is a lock on the file ``pause`` in the folder's record, so it ends with the process
that made it. A watching client polls `is_requested`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from aeorsync.device.folder.ledger.lock import is_locked, try_lock_briefly
from aeorsync.errors import BusyError
from aeorsync.system import locks
from aeorsync.system.interface.files import FileDescriptor

_FILE: Final = "pause"


@contextmanager
def request_pause(record: Path) -> Iterator[None]:
    """Request a pause during the block; ``record`` is the directory of the record. Blocking.

    Raises:
        BusyError: Another process has requested one.
    """
    with FileDescriptor(locks.open_lock_file(record / _FILE)) as handle:
        if not try_lock_briefly(handle):  # `is_requested` holds the lock for a moment
            raise BusyError("another command is working in this folder; nothing was changed")
        yield


def is_requested(record: Path) -> bool:
    """Whether a process requests a pause now. Blocking."""
    return is_locked(record / _FILE)
