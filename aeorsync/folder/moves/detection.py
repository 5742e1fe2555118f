"""Finds where the user has moved synced entries on the disk. Blocking."""

from collections.abc import Collection, Iterator, Mapping
from itertools import islice
from typing import Final

from aeorsync.core.temporary_names import is_move_to_temporary
from aeorsync.core.versions import Kind
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import directory_ids
from aeorsync.folder.disk.directory_ids import is_comparable, stored_directory_id
from aeorsync.folder.model import local
from aeorsync.folder.model.local import LocalChange
from aeorsync.folder.model.remote import is_folder
from aeorsync.folder.scan.same_file import is_same_file
from aeorsync.runtime.system import files

_SAMPLE_SIZE: Final = 100


def find_moved_directories(
    context: PassContext, changes: Mapping[str, LocalChange], suspects: Collection[str] = ()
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


def _is_same_directory(context: PassContext, old: str, new: str) -> bool:
    """Whether a directory with the id of a synced one is that one.

    Without birth times, a new directory may have the id of a deleted one.
    """
    with context.root.open_directory() as top:
        if files.birth_time_ns(new, top.handle) is not None:
            return True
    return any(
        (now := context.root.fingerprint(new + path[len(old) :])) is not None
        and now[:3] == synced.fingerprint[:3]
        for path, synced in islice(context.ledger.synced_below(old), _SAMPLE_SIZE)
        if synced.kind is not Kind.DIRECTORY
    )


def find_moved_files(
    context: PassContext, changes: Mapping[str, LocalChange], paths: Collection[str]
) -> Iterator[tuple[str, str | None]]:
    """Yield those of some synced files that have another path on the disk, with that path.

    The path is None if it is that of another synced file, so that no record can move there.
    """
    deleted = {
        change.synced.fingerprint.inode: (path, change.synced.fingerprint)
        for path in paths
        if (change := changes.get(path)) and change.synced
    }
    for path, change in changes.items() if deleted else ():
        now = change.fingerprint
        old = deleted.get(now.inode) if now and now.inode else None
        if not (now and old) or old[0] == path:
            continue
        if changes[old[0]].fingerprint and is_move_to_temporary(old[0], path):
            continue  # an editor's backup; the file is the one that the editor wrote
        if is_same_file(context.root, old=old, new=(path, now)):
            yield old[0], None if change.synced else path
