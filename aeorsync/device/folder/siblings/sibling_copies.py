"""Finds the items that have gone to a sibling, but that the server does not move there. Blocking.

Such an item is uploaded as a copy (`between_folders`), so nobody may gain access by it. It is
reported as vanished, and a file that takes its old path is a new item.
"""

from typing import NamedTuple

from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import WHOLE_FOLDER
from aeorsync.device.folder.scan.same_file import Match
from aeorsync.device.folder.siblings.synced_folder import DiskId, SyncedFolder


class SiblingCopy(NamedTuple):
    """A synced item of one folder, and the path in another one at which it is uploaded."""

    source: SyncedFolder
    old_path: str
    target: SyncedFolder
    new_path: str

    @property
    def origin(self) -> str:
        """The old path on the server."""
        return self.source.scope.absolute(self.old_path)


def find_outermost(
    source: SyncedFolder,
    old_paths: dict[DiskId, str],
    target: SyncedFolder,
    new_paths: dict[DiskId, str],
) -> list[SiblingCopy]:
    """Return the outermost items that have left one folder for the other."""
    copies: dict[str, SiblingCopy] = {}
    for old_path, disk_id in sorted((old_paths[key], key) for key in old_paths.keys() & new_paths):
        if local.is_within(old_path, copies.keys()) or source.has_entry(old_path, disk_id):
            continue
        copy = SiblingCopy(source, old_path, target, new_paths[disk_id])
        if _is_same_item(copy):
            copy = _include_moved_parents(copy)
            copies[copy.old_path] = copy
    return list(copies.values())


def _is_same_item(copy: SiblingCopy) -> bool:
    """Whether the new path has the synced item, and not one that reuses its inode."""
    synced = copy.source.ledger.synced_state(copy.old_path)
    if synced is None:
        return False
    if synced.is_folder:
        return copy.target.has_entry(copy.new_path, DiskId.of_synced(synced))
    in_target = copy.target.ledger.synced_state(copy.new_path)
    if in_target is not None and in_target.fingerprint == synced.fingerprint:
        return False  # a hard link that both folders had; a move would have changed the ctime
    return bool(copy.target.match_file(copy.new_path, (copy.old_path, synced.fingerprint)))


def _include_moved_parents(copy: SiblingCopy) -> SiblingCopy:
    """Return the outermost directory with which an item has moved, or the item.

    The search misses a directory that has replaced a synced one, and finds only its contents.
    """
    while True:
        parent = copy._replace(
            old_path=local.parent(copy.old_path), new_path=local.parent(copy.new_path)
        )
        if WHOLE_FOLDER in {parent.old_path, parent.new_path} or not _is_same_item(parent):
            return copy
        copy = parent


def is_refilled(copy: SiblingCopy) -> bool:
    """Whether a file has certainly left its old path, and an unrelated file has taken it."""
    source, old_path, target, new_path = copy
    synced = source.ledger.synced_state(old_path)
    if synced is None or synced.is_folder:
        return False
    if target.match_file(new_path, (old_path, synced.fingerprint)) is not Match.CERTAIN:
        return False
    successor = source.root.fingerprint(old_path)
    if successor is None or successor.is_folder:
        return False
    return source.has_unrelated_successor(old_path, target, new_path)
