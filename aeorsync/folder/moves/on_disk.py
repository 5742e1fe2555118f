"""Finds where the user has moved synced entries, and moves entries after the server. Blocking."""

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from itertools import count, islice
from typing import Final

from aeorsync.core.temporary_names import is_move_to_temporary
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError
from aeorsync.folder.context import PassContext
from aeorsync.folder.disk import directory_ids, names
from aeorsync.folder.disk.directory_ids import is_comparable, stored_directory_id
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.local import FOLDER_FINGERPRINT, LocalChange
from aeorsync.folder.model.remote import is_folder
from aeorsync.folder.scan.same_file import is_same_file
from aeorsync.runtime.system import files

_SAMPLE_SIZE: Final = 100
_PARKING_SUFFIX: Final = " (moving)"


@dataclass(slots=True, eq=False)
class Rename:
    """A synced entry that is to get the server's name on the disk.

    Attributes:
        synced_path: The path of its synced state.
        disk_path: Where it is on the disk now.
        target: Where it is on the server.
    """

    synced_path: str
    disk_path: str
    target: str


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


def plan_making_room(
    context: PassContext, renames: list[Rename], obsolete: Collection[str]
) -> list[Rename]:
    """Return other names for the entries that have the new names of directories.

    These are unsynced entries, and the ``obsolete`` directories, which the plan will delete.
    """
    root, ledger, leaving = context.root, context.ledger, {r.disk_path for r in renames}

    def is_free(path: str) -> bool:
        is_known = ledger.synced_state(path) is not None or ledger.pending_at(path)
        return not is_known and root.fingerprint(path) is None

    aside = []
    for rename in renames:
        target = rename.target
        with suppress(AeorError):
            if (
                leaving.isdisjoint(local.path_and_ancestors(target))
                and (target in obsolete or ledger.synced_state(target) is None)
                and is_folder(root.fingerprint(rename.disk_path))
                and root.fingerprint(target) is not None
            ):
                numbered = (f"{target} ({number})" for number in count(2))
                aside.append(Rename(target, target, next(filter(is_free, numbered))))
    return aside


def rename_all(context: PassContext, renames: list[Rename]) -> None:
    """Rename entries in an order that works, and update their ``disk_path``.

    An entry whose new name is taken stays where it is. Entries that exchange their names go
    through a third name, at which the next pass finds them after a crash.
    """
    failed, parked = set[Rename](), list[tuple[Rename, str]]()
    while waiting := [r for r in renames if r.disk_path != r.target and r not in failed]:
        by_disk_path = {rename.disk_path: rename for rename in waiting}
        targets = {rename.target for rename in waiting}
        ready, blockers = list[Rename](), list[Rename]()
        for rename in waiting:
            above = list(local.path_and_ancestors(rename.target))
            in_the_way = [by_disk_path[path] for path in above if path in by_disk_path]
            blockers += in_the_way
            is_carried = any(p in by_disk_path for p in local.ancestor_folders([rename.disk_path]))
            if not (in_the_way or is_carried or targets.intersection(above[1:])):
                ready.append(rename)
        failed.update(r for r in ready if not _rename(context, r, r.target, renames))
        if not ready:
            blocker = blockers[0] if blockers else waiting[0]
            parked.append((blocker, blocker.disk_path))
            aside = blocker.disk_path.partition("/")[0] + _PARKING_SUFFIX * len(parked)
            if len(parked) > len(renames) or not _rename(context, blocker, aside, renames):
                break
    for rename, path in reversed(parked):
        if rename.disk_path != rename.target:
            _rename(context, rename, path, renames)


def _rename(context: PassContext, rename: Rename, to: str, renames: list[Rename]) -> bool:
    """Rename one entry durably, and note the new paths of the entries in it."""
    root, source = context.root, rename.disk_path
    if source == to or names.path_error(to) or local.is_inside(to, source):
        return False
    try:
        if (fingerprint := root.fingerprint(source)) is None:
            return False
        _make_parents(context, to)
        with root.open_parent(source) as (old, name), root.open_parent(to) as (new, new_name):
            old.move(name, new, new_name, fingerprint)
            new.sync()
            old.sync()
    except AeorError:
        return False  # the plan then deletes and downloads the files one by one
    for other in renames if is_folder(fingerprint) else (rename,):
        if local.is_inside(other.disk_path, source):
            other.disk_path = to + other.disk_path[len(source) :]
    return True


def _make_parents(context: PassContext, path: str) -> None:
    """Create the missing directories above a path, with the permissions that the server has."""
    for parent in sorted(local.ancestor_folders([path])):
        if context.root.fingerprint(parent) != FOLDER_FINGERPRINT:
            state = remote.decode(context.ledger.pending_at(parent) or b"")
            with context.root.open_parent(parent) as (folder, name):
                folder.make_folder(name, state.closed if state else 0)
                folder.sync()
