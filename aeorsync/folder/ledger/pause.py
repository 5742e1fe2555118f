"""Lets a command ask the client that watches a folder to close it for a while.

The request is a lock on the file ``pause`` in the folder's record, so it ends with the process
that made it. A watching client polls `is_requested`.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from aeorsync.errors import BusyError
from aeorsync.folder.ledger.lock import try_lock_briefly

_FILE: Final = "pause"


@contextmanager
def request_pause(record: Path) -> Iterator[None]:
    """Request a pause during the block; ``record`` is the directory of the record. Blocking.

    Raises:
        BusyError: Another process has requested one.
    """
    handle = os.open(record / _FILE, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        try_lock_briefly(handle)  # `is_requested` holds the lock for a moment
        try:
            fcntl.flock(handle, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            text = "another command is restoring this folder; nothing was changed"
            raise BusyError(text) from error
        yield
    finally:
        os.close(handle)


def is_requested(record: Path) -> bool:
    """Whether a process requests a pause now. Blocking."""
    try:
        with (record / _FILE).open("r+b", buffering=0) as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False
