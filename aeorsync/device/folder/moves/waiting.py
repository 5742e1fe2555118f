"""Decides which of the server's moves must wait on this disk.

    rule                      the item keeps its name until   reason
    ----                      -----------------------------   ------
    *no new readers unasked*  its unsent work is released     the author chose the audience when
      (`moves.exposure`)        or removed                      saving it
    *a file in use stays*     the program has finished        its next save would recreate the
      (`_wait_for_programs`)                                    old path
    either, for another item  the other item's move has       its rename would move that item, or
      (`add_dependent_moves`)   been made                       needs a name that is not yet free

Meanwhile nothing is planned at its old or its new path, because the plan compares only paths and
would see a deletion and a new item. Only the saves of an item in use are sent (`_send_saves`).
"""

from collections.abc import Iterable
from typing import Final

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.moves import exposure, saves
from aeorsync.device.folder.moves.on_disk import Rename
from aeorsync.device.folder.moves.records import PathMap
from aeorsync.device.folder.pair import SyncPair
from aeorsync.runtime import blocking

_DEPENDS_MESSAGE: Final = (
    "it was moved to {target} on the server, and is not synced while {cause} waits"
)


async def find_waits(
    pair: SyncPair,
    context: PassContext,
    renames: list[Rename],
    changes: LocalChanges,
    former_scope: RemoteScope | None,
) -> list[Wait]:
    """Return the waits of some renames. Upload the saves of the items that wait for a program.

    ``former_scope`` is the path from which the whole folder has moved, if it has.
    """
    exposing: list[Wait] = []
    if pair.may_upload:  # a folder that only downloads exposes nothing
        exposing = await exposure.wait_for_release(context, renames, changes, former_scope)
    if former_scope is not None:
        # All records move in one step, so the whole folder waits or nothing does.
        return [
            Wait(wait.reason, wait.path, wait.message, covers=[WHOLE_FOLDER]) for wait in exposing
        ]
    targets = {
        rename.disk_path: rename.target for rename in renames if rename.disk_path != rename.target
    }
    for wait in exposing:  # it waits anyway, and the user needs only one message
        del targets[wait.path]
    in_use = await _wait_for_programs(pair, context, targets)
    if in_use and pair.may_upload:
        await _send_saves(context, changes, PathMap(targets), in_use, exposing)
    return exposing + in_use


def add_dependent_moves(
    scope: RemoteScope,
    own_waits: list[Wait],
    renames: list[Rename],
    moves: Iterable[tuple[str, str]],
) -> list[Wait]:
    """Extend some waits to each move into, out of or around their paths.

    ``moves`` are the old and new paths of all moves on both sides.
    """
    all_moves = {*moves, *((rename.disk_path, rename.target) for rename in renames)}
    staying, covered = _find_dependent_paths(own_waits, all_moves)
    cause = own_waits[0]
    is_reported = waits.subtree_test(own_waits)
    targets = {rename.disk_path: rename.target for rename in renames}
    reported = []
    for path in sorted(staying & targets.keys()):
        if is_reported(path):
            continue
        # The new path is missing from the disk meanwhile, so the message must name it.
        text = _DEPENDS_MESSAGE.format(target=scope.absolute(targets[path]), cause=cause.path)
        # If the cause is too brief to be reported, so are its consequences.
        message = local.printable(text) if cause.message else ""
        reported.append(Wait(waits.MOVE_DEPENDS, path, message))
    return [*own_waits, *reported, Wait(waits.MOVE_DEPENDS, covers=covered)]


async def _wait_for_programs(
    pair: SyncPair, context: PassContext, targets: dict[str, str]
) -> list[Wait]:
    """Apply rule *a file in use stays*. ``targets`` has the new paths, by path on the disk."""
    return await blocking.run(
        pair.open_files.find_waiting_moves,
        context,
        targets,
        pair.clock.monotonic(),
        is_watching=pair.is_watching,
    )


async def _send_saves(
    context: PassContext,
    changes: LocalChanges,
    server_paths: PathMap,
    in_use: list[Wait],
    exposing: list[Wait],
) -> None:
    """Upload the edits of items in use to their new paths, since a file may stay open for days.

    An item in use may lie in one that waits for a release, whose edits must stay here.
    """
    is_in_use = waits.subtree_test(in_use)
    is_exposing = waits.subtree_test(exposing)
    for path, change in changes.items():
        if change.synced and is_in_use(path) and not is_exposing(path):
            await saves.send_save(context, change, server_paths.apply(path))


def _find_dependent_paths(
    own_waits: list[Wait], moves: set[tuple[str, str]]
) -> tuple[set[str], set[str]]:
    """Return the paths that keep their names on the disk, and all paths that are not planned.

    A move that waits can block further ones, so the search repeats until it finds none.
    """
    staying = {path for wait in own_waits for path in wait.paths}
    covered = set(staying)
    remaining = set(moves)
    while True:
        parents = local.ancestor_folders(staying)
        dependent = {
            move
            for move in remaining
            if any(path in parents or local.is_within(path, covered) for path in move)
        }
        if not dependent:
            return staying, covered
        for source, target in dependent:
            staying.add(source)
            covered.update((source, target))
        remaining -= dependent
