"""Finds where the user has moved synced entries on the disk. Blocking."""

from collections.abc import Collection, Iterator, Mapping
from itertools import islice
from typing import Final

from msgspec.structs import replace

from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import directory_ids
from aeorsync.device.folder.disk.directory_ids import is_comparable, stored_directory_id
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import LocalChanges, SyncedState
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.scan.same_file import (
    BACKED_UP,
    Match,
    birth_time_ns,
    find_file_moves,
    match_file,
)

_SAMPLE_SIZE: Final = 100
"""How many entries of a directory are examined for a file that proves its move."""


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
    stored_ids = _stored_directory_ids(states)
    current_ids = directory_ids.read_ids(context.root, (new | stored_ids.keys()) - missing)
    paths_by_id = {directory_id: path for path, directory_id in current_ids.items()}
    moved: dict[str, str | None] = {}
    for path, stored_id in stored_ids.items():
        current_id = current_ids.get(path, directory_ids.UNKNOWN)
        is_replaced = is_comparable(stored_id, current_id) and stored_id != current_id
        if path not in missing and not is_replaced:
            continue
        target = paths_by_id.get(stored_id)
        if target is not None and _is_same_directory(context, path, target):
            moved[path] = target
        else:
            moved[path] = None
    return moved


def find_directories_at(
    context: PassContext, suspects: Collection[str], unscanned: Collection[str]
) -> dict[str, str]:
    """Return the new paths of those ``suspects`` that were moved to where no scan looks.

    A synced directory is found if it has one of the ``unscanned`` paths now, or is directly in one
    of them under its old name.
    """
    stored_ids = _stored_directory_ids(context.ledger.synced_states(suspects))
    inside = {local.join(parent, local.name(path)) for parent in unscanned for path in stored_ids}
    # The old paths come last: a disk that ignores case may show one directory under both names.
    current_ids = directory_ids.read_ids(context.root, [*unscanned, *inside, *stored_ids])
    paths_by_id = {directory_id: path for path, directory_id in current_ids.items()}
    moved = {}
    for path, stored_id in stored_ids.items():
        target = paths_by_id.get(stored_id)
        if target and target not in stored_ids and _is_same_directory(context, path, target):
            moved[path] = target
    return moved


def _stored_directory_ids(states: Mapping[str, SyncedState]) -> dict[str, int]:
    """Return the IDs that the directories among some synced states had when they were synced."""
    return {path: stored_directory_id(state) for path, state in states.items() if is_folder(state)}


def _is_same_directory(context: PassContext, old: str, new: str) -> bool:
    """Whether a directory with the id of a synced one is that one.

    Unless the id has both a lasting inode number and a birth time, a file in it must prove that.
    """
    root = context.root
    if root.volume.has_stable_inodes and birth_time_ns(root, new) is not None:
        return True
    for path, synced in islice(context.ledger.synced_below(old), _SAMPLE_SIZE):
        if synced.kind is Kind.DIRECTORY:
            continue
        new_path = new + path[len(old) :]
        fingerprint = root.fingerprint(new_path)
        if fingerprint is None:
            continue
        match = match_file(root, old=(path, synced.fingerprint), new=(new_path, fingerprint))
        if match is Match.CERTAIN:
            return True
    return root.volume.has_unique_inodes


def find_moved_files(
    context: PassContext, changes: LocalChanges, paths: Collection[str]
) -> Iterator[tuple[str, str | None]]:
    """Yield the old and new path of each synced file among ``paths`` that has moved on the disk.

    The new path is None if the file's records must not move there, because the move is uncertain
    or the file has replaced another synced file.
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
        if is_free and match is Match.CERTAIN:
            yield source, target
        else:
            yield source, None


def find_likely_targets(context: PassContext, changes: LocalChanges) -> dict[str, str]:
    """Return the new paths of the synced files that have at least likely moved, by old path."""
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
