"""Renames entries on the disk after the server has moved them. Blocking."""

from collections.abc import Collection, Iterable
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from typing import Final

from aeorsync.core.copy_names import append_to_name
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk import names
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import FOLDER_FINGERPRINT
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.errors import AeorError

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


def plan_making_room(
    context: PassContext, renames: list[Rename], targets: Iterable[str], yielding: Collection[str]
) -> list[Rename]:
    """Return other names for the entries at the ``targets`` that no rename takes away.

    These are unsynced entries, and those at the synced paths in ``yielding``: directories that the
    plan will delete, and new entries in the place of a directory that has moved away.
    """
    root, ledger, leaving = context.root, context.ledger, {r.disk_path for r in renames}

    def is_free(path: str) -> bool:
        is_known = ledger.synced_state(path) is not None or ledger.pending_at(path)
        return not is_known and root.fingerprint(path) is None

    aside = []
    for target in targets:
        with suppress(AeorError):
            if (
                not local.is_within(target, leaving)
                and (target in yielding or ledger.synced_state(target) is None)
                and root.fingerprint(target) is not None
            ):
                numbered = (_with_number(target, number) for number in count(2))
                aside.append(Rename(target, target, next(filter(is_free, numbered))))
    return aside


def _with_number(path: str, number: int) -> str:
    return local.sibling(path, append_to_name(local.name(path), f" ({number})"))


def rename_all(context: PassContext, renames: list[Rename]) -> None:
    """Rename entries in an order that works, and update their ``disk_path``.

    An entry whose new name is taken stays where it is. Entries that exchange their names go
    through a third name, at which the next pass finds them after a crash.
    """
    failed, parked = set[Rename](), list[tuple[Rename, str]]()
    while waiting := [r for r in renames if r.disk_path != r.target and r not in failed]:
        ready, next_in_line, blockers = _find_order(waiting)
        for rename in ready:  # it grows, so that a long chain needs only one round
            if not _rename(context, rename, rename.target, renames):
                failed.add(rename)
            elif rename in next_in_line:
                ready.append(next_in_line[rename])
        if not ready:
            # Without a blocker, a directory is to move into one that it contains.
            deepest = max(waiting, key=lambda rename: rename.disk_path.count("/"))
            blocker = blockers[0] if blockers else deepest
            parked.append((blocker, blocker.disk_path))
            aside = blocker.disk_path.partition("/")[0] + _PARKING_SUFFIX * len(parked)
            if len(parked) > len(renames) or not _rename(context, blocker, aside, renames):
                break
    for rename, path in reversed(parked):
        if rename.disk_path != rename.target:
            _rename(context, rename, path, renames)


def _find_order(waiting: list[Rename]) -> tuple[list[Rename], dict[Rename, Rename], list[Rename]]:
    """Return the possible renames, the one that each rename unblocks, and those in the way."""
    by_disk_path = {rename.disk_path: rename for rename in waiting}
    targets = {rename.target for rename in waiting}
    ready: list[Rename] = []
    next_in_line: dict[Rename, Rename] = {}
    blockers: list[Rename] = []
    for rename in waiting:
        above = list(local.path_and_ancestors(rename.target))
        in_the_way = [by_disk_path[path] for path in above if path in by_disk_path]
        blockers += in_the_way
        is_carried = any(p in by_disk_path for p in local.ancestor_folders([rename.disk_path]))
        if is_carried or targets.intersection(above[1:]):
            continue
        if not in_the_way:
            ready.append(rename)
        elif len(in_the_way) == 1:
            next_in_line[in_the_way[0]] = rename
    return ready, next_in_line, blockers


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
            state = context.ledger.pending_state(parent)
            with context.root.open_parent(parent) as (folder, name):
                folder.make_folder(name, state.closed if state else 0)
                folder.sync()
