"""Finds out what the dates of a disk tell, by a temporary file of ours.

A file whose dates, size and inode stay the same is taken for unchanged. Two things have to hold
for that, and they do on the file systems of Linux:

    each change is dated    by the ctime, which no program can set. FAT, exFAT and sshfs show the
                            mtime in its place: who edits a file and sets its old date again
                            leaves no trace, so a file is read before it is replaced or deleted
    by a clock we know      a file that changed just now may change again without another date
                            (`local.is_young`). A file server dates by its own clock, which may
                            be behind ours or ahead of it (`disk_clock`)

Blocking.
"""

import os
from contextlib import suppress
from typing import Final

from aeorsync.folder.disk.directory import Directory
from aeorsync.runtime.disk import mounts

_UNDATED: Final = frozenset(("vfat", "msdos", "exfat"))
"""Some kernels show a ctime for these, which is lost once the disk is unmounted."""
_LONG_AGO_NS: Final = 1_000_000_000 * 1_000_000_000


def are_sure(top: Directory) -> bool:
    """Whether a disk dates each change of a file, whatever programs do to its dates.

    False where that cannot be found out.
    """
    if mounts.kind(top.handle) in _UNDATED:
        return False
    with suppress(OSError):
        staged = top.stage()
        try:
            os.utime(staged.handle, ns=(_LONG_AGO_NS, _LONG_AGO_NS))
            seen = os.stat(staged.name, dir_fd=top.handle)
            return seen.st_ctime_ns != seen.st_mtime_ns
        finally:
            staged.close()
    return False


def now_ns(top: Directory) -> int:
    """Return how a disk dates what happens now, in nanoseconds since the Unix epoch."""
    staged = top.stage()
    try:
        return os.stat(staged.name, dir_fd=top.handle).st_mtime_ns
    finally:
        staged.close()
