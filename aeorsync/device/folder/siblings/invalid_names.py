"""Keeps an item on the server while it has an invalid path on the disk. Blocking.

The scan skips such a path, so the item looks deleted. After the user has corrected the name, it
would be uploaded as a new item, without its links and denials. Its old path therefore waits.

The move is recognized by the item's inode, and then recorded in the journal, because an editor
may replace the inode. The wait ends when the invalid path is gone, or the item is found elsewhere
in the folder.

If an editor has replaced the file meanwhile, it is uploaded as a new file, without its links. If
someone else renames the item meanwhile, it ends up at both new paths.
"""

import os
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.device.folder.siblings import between_folders
from aeorsync.device.folder.siblings.synced_folder import DiskId, SyncedFolder

_MESSAGE: Final = (
    "it was moved to {target}, which is not a valid path. It was not deleted on the server, and"
    " nothing at its old path is synced. Correct the new name, or move it back. To delete it for"
    " everyone, delete it at the new path"
)


def record_moves(
    source: SyncedFolder,
    old_paths: dict[DiskId, str],
    target: SyncedFolder,
    new_paths: dict[DiskId, str],
) -> None:
    """Record the outermost items that have moved to invalid paths in ``target``.

    ``source`` is the folder of this pass, and ``target`` is that folder or a sibling.
    """
    invalid = {
        disk_id: path
        for disk_id, path in new_paths.items()
        if disk_id in old_paths and names.path_error(path)
    }
    moved = source.find_moved(old_paths, target, invalid)
    outermost = {
        old_path: str(target.root.path / new_path)
        for old_path, new_path in moved.items()
        if not local.is_within(local.parent(old_path), moved.keys())
    }
    source.ledger.journal.invalid_moves.update(outermost)


def find_waits(
    pair: SyncPair, context: PassContext, changes: LocalChanges, rules: Ignore
) -> list[Wait]:
    """Return the waits of the items that are at invalid paths, and forget the moves that ended."""
    departed = {}
    if any(map(between_folders.has_lost_entry, changes.values())):
        departed = between_folders.find_departed(context, changes)
    if departed and pair.invalid_name_parents:
        folder = SyncedFolder.of_pass(pair, rules)
        listed = folder.search_disk(departed, pair.invalid_name_parents)
        record_moves(folder, departed, folder, listed)
    records, departed_paths = pair.ledger.journal.invalid_moves, set(departed.values())
    ended = [
        old_path
        for old_path, target in records.all().items()
        if old_path not in departed_paths or not os.path.lexists(target)
    ]
    records.update(dict.fromkeys(ended))
    return [
        Wait(waits.MOVED_TO_INVALID_NAME, path, local.printable(_MESSAGE.format(target=target)))
        for path, target in records.all().items()
    ]
