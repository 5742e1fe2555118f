"""Finds the items that have gone to a sibling, but that the server does not move there. Blocking.

Such an item is uploaded as a copy (`between_folders`), so nobody may gain access by it. Its
denials are extended to the new path, and a file that takes its old path is a new item.
"""

from collections.abc import Iterable
from typing import NamedTuple

from aeorsync.folder.model import local
from aeorsync.folder.model.local import WHOLE_FOLDER
from aeorsync.folder.moves.siblings import DiskId, SyncedFolder
from aeorsync.folder.scan.same_file import Match
from aeorsync.folder.upload import similar_names
from aeorsync.folder.upload.denials import UNKNOWN_IDENTITY
from aeorsync.folder.upload.similar_names import Guess
from aeorsync.wire.items import ItemCopy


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

    @property
    def destination(self) -> str:
        """The new path on the server."""
        return self.target.scope.absolute(self.new_path)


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


def guess_saved(
    source: SyncedFolder,
    vanished: dict[DiskId, str],
    target: SyncedFolder,
    new_paths: dict[DiskId, str],
    new_files: Iterable[str],
) -> list[SiblingCopy]:
    """Pair the files that have vanished from ``source`` with the ``new_files`` that resemble them.

    An editor gives a file another inode when it saves it, so only the path reveals such a move.
    If a file's inode is in ``new_paths``, its move is known, so only the document or the backup
    beside it is guessed.
    """
    # Compare the server's paths, so that ``docs`` in both folders is not taken for one directory.
    sources = {source.scope.absolute(path): path for path in vanished.values()}
    targets = {target.scope.absolute(path): path for path in new_files}
    moves = {
        source.scope.absolute(old_path): target.scope.absolute(new_path)
        for old_path, new_path in source.find_moved(vanished, target, new_paths).items()
    }
    missing, unexplained = sources.keys() - moves.keys(), targets.keys() - moves.values()
    new_names = set(map(local.name, unexplained))
    without_namesake = {path for path in missing if local.name(path) not in new_names}
    guesses = _guess_with_saves(missing - without_namesake, unexplained, moves.items())
    # The others may have been renamed, but only to a path that no name has explained.
    unexplained.difference_update(new for _, new in guesses)
    guesses += _guess_with_saves(without_namesake, unexplained, known_moves=())
    return [SiblingCopy(source, sources[old], target, targets[new]) for old, new in guesses]


def _guess_with_saves(
    vanished: set[str], new_files: set[str], known_moves: Iterable[Guess]
) -> list[Guess]:
    """Return the guessed moves, and the documents and backups of these and the known moves."""
    guesses = list(similar_names.guess_moves(vanished, new_files))
    return [*guesses, *similar_names.guess_saves([*known_moves, *guesses], new_files)]


def list_items(copy: SiblingCopy) -> list[ItemCopy]:
    """Return an item and its contents, with their old and new paths on the server.

    They have ``is_guess``, so that they do not inherit the denials of the item's old parents.
    """
    source, target = copy.source, copy.target
    paths = [copy.old_path, *(path for path, _ in source.ledger.synced_below(copy.old_path))]
    identities = source.ledger.items.at(paths)
    return [
        ItemCopy(
            source.scope.absolute(path),
            identities[path].created or UNKNOWN_IDENTITY,
            target.scope.absolute(copy.new_path + path.removeprefix(copy.old_path)),
            is_guess=True,
        )
        for path in paths
    ]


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
