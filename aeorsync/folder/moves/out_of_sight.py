"""Keeps a rename from counting as a deletion when the scan has not seen the new path. Blocking.

    an item may be at                      result                  reason
    -----------------                      ------                  ------
    a path whose event is still to come    a full pass follows     the disk is ahead of the watcher
    a deselected path (directories only)   it stays on the server  deselecting deletes nothing
    a path that the server cannot store    it stays on the server  the user will repair the name

All follow from rule *a move is not a deletion*.
"""

from collections.abc import Collection
from collections.abc import Set as AbstractSet
from typing import Final

from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import names
from aeorsync.folder.model import local, waits
from aeorsync.folder.model.local import LocalChanges
from aeorsync.folder.model.remote import is_folder
from aeorsync.folder.model.waits import Wait
from aeorsync.folder.moves import between_folders, detection, selection
from aeorsync.folder.moves.siblings import DiskId, SyncedFolder
from aeorsync.folder.pair import SyncPair
from aeorsync.folder.scan.ignore import Ignore

_DESELECTED_MESSAGE: Final = (
    "it was moved to {target}, which this computer does not sync, so the server keeps it under"
    " its old name. Move it back, or to a path that is synced. To delete it for everyone, delete"
    " {target} here"
)
_INVALID_NAME_MESSAGE: Final = (
    "it was moved to {target}, which is not a valid path, so the server keeps it under its old"
    " name. Correct the new name, or move it back. To delete it for everyone, delete it at the new"
    " path"
)


def needs_full_scan(
    pair: SyncPair, scanned: AbstractSet[str], changes: LocalChanges, sent: Collection[str]
) -> bool:
    """Whether a partial scan may have seen only one end of a rename.

    ``sent`` are the new paths of the renames that this pass has sent.
    """
    missing = {path for path, change in changes.items() if change.fingerprint is None}
    if not missing.isdisjoint(sent):  # the item was renamed again during the request
        return True
    # A download can start a pass before the watcher has reported the rename of its directory.
    directories = (path for path in missing if is_folder(changes[path].synced))
    if pair.ledger.has_pending() and any(map(pair.ledger.pending_inside, directories)):
        return True
    return _has_passed_through(pair, scanned, changes)


def find_waits(
    pair: SyncPair, context: PassContext, changes: LocalChanges, rules: Ignore
) -> list[Wait]:
    """Return the waits of the items that were moved to paths of the folder that are not synced."""
    held = _wait_for_deselected(pair, context, changes) if pair.options.exclude else []
    if pair.invalid_name_parents and any(map(between_folders.has_lost_entry, changes.values())):
        folder = SyncedFolder.of_pass(pair, rules)
        departed = between_folders.find_departed(context, changes)
        untracked = folder.find_untracked(departed, pair.invalid_name_parents)
        held += wait_for_invalid_names(folder, departed, folder, untracked)
    return held


def wait_for_invalid_names(
    source: SyncedFolder,
    old_paths: dict[DiskId, str],
    target: SyncedFolder,
    new_paths: dict[DiskId, str],
) -> list[Wait]:
    """Return the waits of the outermost items that have moved to invalid paths in ``target``."""
    invalid = {
        disk_id: path
        for disk_id, path in new_paths.items()
        if disk_id in old_paths and names.path_error(path)
    }
    moved = source.find_moved(old_paths, target, invalid)
    return [
        Wait(
            waits.MOVED_TO_INVALID_NAME,
            old_path,
            local.printable(_INVALID_NAME_MESSAGE.format(target=target.root.path / new_path)),
        )
        for old_path, new_path in sorted(moved.items())
        if not local.is_within(local.parent(old_path), moved.keys())
    ]


def _wait_for_deselected(
    pair: SyncPair, context: PassContext, changes: LocalChanges
) -> list[Wait]:
    """Return the waits of the directories that the user has moved to or into deselected ones."""
    deselected = selection.deselected_paths(pair.ledger.journal, pair.options.exclude)
    deselected_on_disk = list(filter(pair.root.exists, deselected))
    if not deselected_on_disk:
        return []
    missing = [path for path, change in changes.items() if change.fingerprint is None]
    suspects = {*missing, *local.ancestor_folders(missing), *pair.moved_out_of_sight}
    moved = detection.find_directories_at(context, suspects, deselected_on_disk)
    return [
        Wait(
            waits.MOVED_TO_DESELECTED,
            source,
            local.printable(_DESELECTED_MESSAGE.format(target=target)),
        )
        for source, target in sorted(moved.items())
    ]


def _has_passed_through(pair: SyncPair, scanned: AbstractSet[str], changes: LocalChanges) -> bool:
    """Whether a directory is missing, and another scanned path is neither synced nor on the disk.

    The directory may have been renamed to that path, and then again.
    """
    missing = {
        path
        for path, change in changes.items()
        if change.fingerprint is None and is_folder(change.synced)
    }
    if not missing:
        return False
    unchanged = scanned - changes.keys()
    others = (path for path in unchanged if not local.is_within(path, missing))
    return not all(map(pair.root.exists, others))
