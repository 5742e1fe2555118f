"""Finds the unreadable directories into which a missing file may have been moved. Blocking.

A move changes the ctime of the directory that it enters, and needs permission to write there. So
``lost+found`` and the directories of other users delay no deletion (`stages.waiting_deletions`).
"""

import os
import stat
from collections.abc import Iterable
from collections.abc import Set as AbstractSet
from contextlib import suppress

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.errors import AeorError
from aeorsync.system import files


def find_changed(context: PassContext) -> set[str]:
    """Return those that this user may have changed since their ctimes were recorded."""
    root = context.root
    return {
        path
        for path, recorded_ns in context.ledger.journal.unreadable_directories.all().items()
        if (_read_ctime(root, path) or 0) > recorded_ns and _may_write(root, path)
    }


def record_ctimes(
    context: PassContext, unread: Iterable[str], scanned: AbstractSet[str] | None
) -> None:
    """Update the records after a scan, once its deletions wait for the changed directories.

    ``scanned`` is None for a full scan. Only that has found all deletions, so only that renews
    a ctime.
    """
    records = context.ledger.journal.unreadable_directories
    before = records.all()
    updates: dict[str, int | None] = {
        path: None for path in before if scanned is None or local.is_within(path, scanned)
    }
    for path in unread:
        if (ctime_ns := _read_ctime(context.root, path)) is not None:
            # The scan may have missed a move that happened after its start.
            checked_ns = min(ctime_ns, context.began_ns)
            updates[path] = checked_ns if scanned is None else before.get(path, checked_ns)
    records.update(updates)


def _read_ctime(root: SafeRoot, path: str) -> int | None:
    """Return the ctime of a directory below the top, or None for anything else."""
    with suppress(AeorError), root.open_parent(path) as (folder, name):
        if path and (found := folder.stat(name)) and stat.S_ISDIR(found.st_mode):
            return found.st_ctime_ns
    return None


def _may_write(root: SafeRoot, path: str) -> bool:
    """Whether the user can write into a directory, or owns it and so could make it writable."""
    with suppress(OSError):
        return os.access(root.path / path, os.W_OK | os.X_OK) or files.is_own(root.path / path)
    return False
