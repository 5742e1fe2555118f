"""Locks on macOS.

There are no claims on directories. Byte-range locks and ``flock`` exclude each other here, so a
claim would conflict with `try_lock_directory`.
"""

import errno
import os
from pathlib import Path

from aeorsync.system.interface.files import posix_error
from aeorsync.system.posix.locks import (
    OpenDirectory,
    byte_locks,
    is_byte_locked,
    lock,
    open_lock_file,
    try_lock,
    try_lock_directory,
    unlock,
)


def claim_directory(path: Path, key: bytes) -> OpenDirectory:  # noqa: ARG001
    raise posix_error(errno.ENOLCK)
