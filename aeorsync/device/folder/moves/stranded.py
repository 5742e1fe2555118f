"""Leaves the displaced items that cannot follow to the plan, which compares only paths.

Those that may be uploaded are reported as vanished, and their unsent work is withheld from a
shared successor.
"""

from collections.abc import Callable
from typing import NamedTuple

from aeorsync.core.dicts import without_keys, without_none
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.items import Identities
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges, LocalMoves
from aeorsync.device.folder.model.remote import is_file, is_folder
from aeorsync.device.folder.moves import requests, selection, vanished
from aeorsync.device.folder.moves.displaced import DisplacedItems
from aeorsync.device.folder.moves.on_disk import Rename
from aeorsync.device.folder.moves.records import PathMap
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.plan import unsent
from aeorsync.runtime import blocking
from aeorsync.wire.items import ItemLocation


async def leave_to_plan(
    pair: SyncPair,
    context: PassContext,
    items: DisplacedItems,
    changes: LocalChanges,
    moved: LocalMoves,
) -> set[str]:
    """Report the items that the plan may upload, and forget the identities of all.

    Return the paths to scan again.
    """
    if pair.may_upload and not pair.options.dry_run and pair.options.restore is None:
        left = await blocking.run(vanished.find_left, context, changes)
        left.update(moved)
        with_work = local.ancestor_folders(changes).union(changes) & items.targets.keys()
        await _report(context, items, lambda at: at in with_work or local.is_within(at, left))
    return await blocking.run(_forget_identities, context, items, changes, moved)


async def report_set_aside(
    pair: SyncPair, context: PassContext, items: DisplacedItems, aside: list[Rename]
) -> None:
    """Report the directories that lose their records, because others have taken their names."""
    if aside and pair.may_upload:
        paths = {rename.synced_path for rename in aside}
        await _report(context, items, lambda path: local.is_within(path, paths))


async def _report(context: PassContext, items: DisplacedItems, at: Callable[[str], bool]) -> None:
    paths = filter(at, items.identities)
    await vanished.report_items(context, {path: items.identity_of(path) for path in paths})


async def send_crossed_rename(
    context: PassContext,
    items: DisplacedItems,
    moved: LocalMoves,
    attempted: set[tuple[str, str]],
) -> set[str]:
    """Send a rename to a name that both sides have vacated, and return its paths if it was made.

    The item that had that name may be unable to follow the server until this rename is made.
    """
    for source, target in moved.items():
        if target is None or not _is_crossed_rename(items, moved, source, target):
            continue
        if (source, target) in attempted:
            continue
        attempted.add((source, target))
        identities = await blocking.run(context.ledger.items.at, [source])
        created = identities[source].created
        if not created:
            continue
        was_made = await requests.send_rename(context, source, created, target)
        if was_made:
            return {source, target}
    return set()


def _is_crossed_rename(items: DisplacedItems, moved: LocalMoves, source: str, target: str) -> bool:
    """Whether both sides have vacated the target, and the rename depends on no other move.

    The source must not be displaced. No parent of either path may be displaced or renamed here.

    A path that the item never had on the server does not count as vacated. The directory that is
    renamed there could have the same identity as the item, and be mistaken for it.
    """
    is_vacated_on_server = target in items.targets and target not in items.found_by_memory
    is_vacated_on_disk = bool(moved.get(target))
    if not (is_vacated_on_server and is_vacated_on_disk):
        return False
    parents = local.ancestor_folders([source, target])
    is_displaced = not items.identities.keys().isdisjoint({WHOLE_FOLDER, source, *parents})
    has_renamed_parent = not parents.isdisjoint(moved)
    return not (is_displaced or has_renamed_parent)


def forget_deleted_parents(
    context: PassContext, items: DisplacedItems, moved: LocalMoves
) -> set[str]:
    """Forget the identities of the rename targets' parents that the server has deleted.

    The user's renames into them can then be sent whole. If any displaced item has a shared
    successor, nothing is forgotten before `leave_to_plan`. Return the parents' paths. Blocking.
    """
    if items.with_shared_successor:
        return set()
    new_paths = without_none(moved).values()
    parents = local.ancestor_folders(new_paths) - moved.keys() - items.hidden
    deleted = {
        path
        for path, location in items.locations.items()
        if path in parents and location.state == "gone"
    }
    context.ledger.items.adopt(deleted)
    return deleted


def withhold_purged(
    context: PassContext, items: DisplacedItems, changes: LocalChanges, moved: LocalMoves
) -> set[str]:
    """Withhold the unsent work in purged items, and forget their identities.

    They may be in a private folder at another path now, so that no marker stops the upload. Return
    the paths of these items. Blocking.
    """
    if not items.purged:
        return set()
    present = {path for path, change in changes.items() if change.fingerprint}
    # A file counts only if it is still at its path on the disk, and has changed there.
    purged = {
        path
        for path in items.purged
        if path in present or not is_file(items.synced_states.get(path))
    }
    on_disk = {moved.get(path) or path for path in purged}
    with context.ledger.transaction():
        unsent.withhold_work(context, changes, directories=on_disk, items=on_disk)
        unsent.withhold_deselected(context, purged & items.deselected.keys())
        context.ledger.items.adopt(purged)
    return purged


class _IdentityUpdates(NamedTuple):
    """The changes to the ledger's identities (`ledger.items`) that end some displacements.

    Attributes:
        kept: The paths that keep their items, with the identities to store.
        adopted: The paths at which this folder takes the identity of the server's item, if any.
        disowned: The paths that have no identity until they are synced again.
    """

    kept: dict[str, Identities]
    adopted: list[str]
    disowned: list[str]


def _plan_identity_updates(context: PassContext, items: DisplacedItems) -> _IdentityUpdates:
    """Decide what happens to the identity of each displaced item. The first match applies."""
    updates = _IdentityUpdates(kept={}, adopted=[], disowned=[])
    for path, (created, reported) in items.identities.items():
        location = items.locations.get(path, ItemLocation("gone"))
        synced = items.synced_states.get(path)
        if location.path == context.scope.absolute(path):
            # The item is back at its path, perhaps with a new identity.
            updates.kept[path] = Identities(location.created, location.created)
        elif location.state == "unseen":
            # This node has not seen the item. It keeps its identity, which the next commit states.
            continue
        elif synced is not None and not is_folder(synced):
            # Until it is replaced on the disk, it is still the old file.
            updates.disowned.append(path)
        elif path in items.hidden and not reported and not location.path:
            # An ended share stays on the disk, and must not pass for the next one of its name.
            updates.kept[path] = Identities(created, created)
        elif path == WHOLE_FOLDER and reported is None:
            # A folder whose path is gone may yet return, or become visible at its new path.
            continue
        else:
            updates.adopted.append(path)
    return updates


def _forget_identities(
    context: PassContext,
    items: DisplacedItems,
    changes: LocalChanges,
    moved: LocalMoves,
) -> set[str]:
    """Update the identities and withhold exposed work. Return the paths to scan again."""
    ledger = context.ledger
    updates = _plan_identity_updates(context, items)
    # The plan would upload the work at these paths to the readers of the successor.
    exposed = items.with_shared_successor - moved.keys()
    with ledger.transaction(durable=bool(exposed)):
        withheld = unsent.withhold_work(context, changes, exposed)
        items.remember_moves([path for path in updates.adopted if path in moved])
        if ledger.is_mount:
            moved_by_others = without_keys(items.targets, moved)
            ledger.online.move_pins(PathMap(moved_by_others).apply)
        ledger.items.store(updates.kept)
        ledger.items.adopt(updates.adopted)
        ledger.items.disown(updates.disowned)
        selection.forget_unused_paths(context)
    # The user's rename of an item that is back at its path can be sent now.
    return withheld | (updates.kept.keys() & moved.keys())
