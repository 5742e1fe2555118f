"""Finds where the user has moved synced entries on the disk. Blocking."""

from collections.abc import Collection, Iterator
from itertools import islice
from typing import Final

from msgspec.structs import replace

from aeorsync.core.versions import Kind
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import directory_ids
from aeorsync.folder.disk.directory_ids import is_comparable, stored_directory_id
from aeorsync.folder.model import local
from aeorsync.folder.model.local import LocalChanges
from aeorsync.folder.model.remote import is_folder
from aeorsync.folder.scan.same_file import (
    BACKED_UP,
    Match,
    birth_time_ns,
    find_file_moves,
    match_file,
)

_SAMPLE_SIZE: Final = 100


def find_moved_directories(
    context: PassContext, changes: LocalChanges, suspects: Collection[str] = ()
) -> dict[str, str | None]:
    """Return the synced directories that are no longer at their paths, with their new paths.

    The new path is None if the directory was deleted, or the scan did not find it. ``suspects``
    are checked even if nothing in them has changed.
    """
    missing = {path for path, change in changes.items() if is_folder(change.synced)}
    new = {path for path, change in changes.items() if is_folder(change.fingerprint)}
    states = context.ledger.synced_states({*missing, *suspects, *local.ancestor_folders(changes)})
    stored = {
        path: stored_directory_id(state) for path, state in states.items() if is_folder(state)
    }
    ids = directory_ids.read_ids(context.root, (new | stored.keys()) - missing)
    by_id = {directory_id: path for path, directory_id in ids.items()}
    moved: dict[str, str | None] = {}
    for path, stored_id in stored.items():
        current_id = ids.get(path, directory_ids.UNKNOWN)
        if path in missing or (is_comparable(stored_id, current_id) and stored_id != current_id):
            target = by_id.get(stored_id)
            is_same = target is not None and _is_same_directory(context, path, target)
            moved[path] = target if is_same else None
    return moved


def find_directories_at(
    context: PassContext, suspects: Collection[str], places: Collection[str]
) -> dict[str, str]:
    """Return the new paths of the synced directories that are at or directly in unscanned ones."""
    states = context.ledger.synced_states(suspects)
    stored = {
        path: stored_directory_id(state) for path, state in states.items() if is_folder(state)
    }
    inside = {local.join(place, local.name(path)) for place in places for path in stored}
    # The old paths come last: a disk that ignores case may show one directory under both names.
    ids = directory_ids.read_ids(context.root, [*places, *inside, *stored])
    by_id = {directory_id: path for path, directory_id in ids.items()}
    return {
        path: target
        for path, stored_id in stored.items()
        if (target := by_id.get(stored_id))
        and target not in stored
        and _is_same_directory(context, path, target)
    }


def _is_same_directory(context: PassContext, old: str, new: str) -> bool:
    """Whether a directory with the id of a synced one is that one.

    Unless the id has both a lasting inode number and a birth time, a file in it must prove that.
    """
    root = context.root
    if root.volume.has_stable_inodes and birth_time_ns(root, new) is not None:
        return True
    for path, synced in islice(context.ledger.synced_below(old), _SAMPLE_SIZE):
        new_path = new + path[len(old) :]
        if synced.kind is not Kind.DIRECTORY and (now := root.fingerprint(new_path)):
            match = match_file(root, old=(path, synced.fingerprint), new=(new_path, now))
            if match is Match.CERTAIN:
                return True
    return root.volume.has_unique_inodes


def find_moved_files(
    context: PassContext, changes: LocalChanges, paths: Collection[str]
) -> Iterator[tuple[str, str | None]]:
    """Yield those of some synced files that have left their paths on the disk, with the new ones.

    The new path is None if no record may move there: it is a guess, or another synced file's.
    """
    if not any(path in changes for path in paths):
        return
    moves = {
        source: move
        for source, move in find_file_moves(context.root, changes).items()
        if source in paths and move.match is not Match.BACKUP
    }
    for source, (target, match) in moves.items():
        is_free = changes[target].synced is None or target in moves
        yield source, target if is_free and match is Match.CERTAIN else None


def find_likely_targets(context: PassContext, changes: LocalChanges) -> dict[str, str]:
    """Return the new paths to which the denials of synced files must extend, by synced path."""
    moves = find_file_moves(context.root, changes)
    return {source: move.target for source, move in moves.items()}


def remember_backups(context: PassContext, changes: LocalChanges) -> None:
    """Record which files were saved with a backup. Once they follow a move, nothing shows that."""
    ledger = context.ledger
    if not ledger.items.has_displaced():
        return
    moves = find_file_moves(context.root, changes)
    saved = [path for path, move in moves.items() if move.match is Match.BACKUP]
    for path, synced in ledger.synced_states(saved).items():
        fingerprint = synced.fingerprint._replace(ctime_ns=BACKED_UP)
        ledger.record_synced([(path, replace(synced, fingerprint=fingerprint))])
