"""Decides which of the server's moves must wait on this disk.

    the item                                               it keeps its name until
    --------                                               -----------------------
    has unsent work, and its new place has more readers    the user releases or removes the work
    has a file that a program is using                     the program has finished

Meanwhile nothing is planned at its old or its new path, except that `moves.saves` uploads the
saves of an item in use.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import filterfalse
from typing import Final

from aeorsync.core.plurals import join_first
from aeorsync.errors import NotFoundError
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.journal import ExposingMove
from aeorsync.folder.model import local, waits
from aeorsync.folder.model.local import LocalChanges
from aeorsync.folder.model.remote import PendingChanges, RemoteScope, is_folder
from aeorsync.folder.model.waits import Wait
from aeorsync.folder.moves import saves
from aeorsync.folder.moves.on_disk import Rename
from aeorsync.folder.moves.records import PathMap
from aeorsync.folder.pair import SyncPair
from aeorsync.folder.plan.withheld import withheld_predicate
from aeorsync.runtime import blocking, command_lines

_MAX_NAMED_FILES: Final = 3
_NEW_FILE_NAME: Final = "new file"
_DEPENDS_MESSAGE: Final = "it was moved on the server, and is not synced while {} waits"
_EXPOSES_MESSAGE: Final = (
    "{name} was moved to {target} on the server, where more people can read it, so it is not"
    " synced until you decide. Not sent: {files}. To keep these changes to yourself, move the"
    " files elsewhere; the server keeps its versions. To send them: {command}"
)


async def find_waits(
    pair: SyncPair,
    context: PassContext,
    renames: list[Rename],
    changes: LocalChanges,
    former_scope: RemoteScope | None,
) -> list[Wait]:
    """Return the waits of some renames, and of the synced path if it has a ``former_scope``."""
    exposing: list[Wait] = []
    if pair.may_upload:
        exposing = await _find_exposing(context, renames, changes, former_scope)
    if former_scope is not None:
        # All records move in one step, so the whole folder waits or nothing does.
        return [Wait(wait.reason, wait.path, wait.message, [""]) for wait in exposing]
    targets = {r.disk_path: r.target for r in renames if r.disk_path != r.target}
    for wait in exposing:
        del targets[wait.path]
    in_use = await blocking.run(
        pair.open_files.find_waiting_moves,
        context,
        targets,
        pair.clock.monotonic(),
        is_watching=pair.is_watching,
    )
    if in_use and pair.may_upload:
        is_in_use = waits.subtree_test(in_use)
        is_exposing = waits.subtree_test(exposing)
        server_paths = PathMap(targets)
        for path, change in changes.items():
            if change.synced and is_in_use(path) and not is_exposing(path):
                await saves.send_save(context, change, server_paths.apply(path))
    return exposing + in_use


def add_dependent_moves(
    own_waits: list[Wait], renames: list[Rename], moves: Iterable[tuple[str, str]]
) -> list[Wait]:
    """Extend some waits to each move into, out of or around their paths."""
    on_disk = {path for wait in own_waits for path in wait.paths}
    covered = set(on_disk)
    remaining = {*moves, *((rename.disk_path, rename.target) for rename in renames)}
    while True:
        above = local.ancestor_folders(on_disk)
        dependent = {
            move
            for move in remaining
            for path in move
            if path in above or local.is_within(path, covered)
        }
        if not dependent:
            break
        on_disk.update(source for source, _ in dependent)
        covered.update(*dependent)
        remaining -= dependent
    first = own_waits[0]
    text = local.printable(_DEPENDS_MESSAGE.format(first.path)) if first.message else ""
    others = filterfalse(waits.subtree_test(own_waits), on_disk & {r.disk_path for r in renames})
    reported = [Wait(waits.MOVE_DEPENDS, path, text) for path in sorted(others)]
    return [*own_waits, *reported, Wait(waits.MOVE_DEPENDS, covers=covered)]


def forget_withdrawn_work(context: PassContext) -> bool:
    """Keep the removal of a withheld edit from deleting the server's version. Blocking.

    Return whether any synced state was dropped.
    """
    ledger = context.ledger
    withdrawn = ledger.synced_states(
        synced_path
        for move in ledger.journal.exposing_moves.all().values()
        for path, synced_path in move.unsent.items()
        if not move.is_released and not context.root.exists(path)
    )
    ledger.forget(withdrawn)
    return bool(withdrawn)


async def find_exposed(
    context: PassContext, sources: Mapping[str, str], former_scope: RemoteScope | None = None
) -> set[str]:
    """Return the new paths that have more readers than their old ones, which ``sources`` has."""
    absolute, former = context.scope.absolute, former_scope or context.scope
    try:
        exposing = await context.server.find_exposing_moves(
            {absolute(new): former.absolute(old) for new, old in sources.items()}
        )
    except NotFoundError:  # an older node cannot tell
        return set()
    return {new for new in sources if absolute(new) in exposing}


async def find_exposed_namesakes(
    context: PassContext, changes: LocalChanges, pending: PendingChanges
) -> set[str]:
    """Return the new local directories that would merge with remote ones with more readers."""
    # The shares of an item itself never count as new readers, so ask about a file that
    # moves into each directory from beside it.
    sources = {
        local.join(path, _NEW_FILE_NAME): local.join(local.parent(path), _NEW_FILE_NAME)
        for path, row in pending
        if row
        and (change := changes.get(path))
        and change.is_untracked
        and is_folder(change.fingerprint)
    }
    return set(map(local.parent, await find_exposed(context, sources)))


async def _find_exposing(
    context: PassContext,
    renames: list[Rename],
    changes: LocalChanges,
    former_scope: RemoteScope | None,
) -> list[Wait]:
    unsent = await blocking.run(_find_unsent_work, context, renames, changes)
    server_paths = PathMap({rename.disk_path: rename.target for rename in renames})
    disk_paths = {
        rename.target: rename.disk_path
        for rename in renames
        if rename.disk_path in unsent and rename.disk_path != rename.target
    }
    # The user has saved the work in a directory, wherever that is now.
    sources = {
        target: local.join(server_paths.apply(local.parent(path)), local.name(path))
        for target, path in disk_paths.items()
    }
    exposed = await find_exposed(context, sources)
    if unsent and former_scope is not None and former_scope != context.scope:
        exposed |= await find_exposed(context, {"": ""}, former_scope)
    targets = {
        disk_paths.get(target, ""): context.scope.absolute(target) for target in sorted(exposed)
    }
    return await blocking.run(_record_exposing, context, targets, unsent)


def _find_unsent_work(
    context: PassContext, renames: list[Rename], changes: LocalChanges
) -> Mapping[str, dict[str, str]]:
    """Return the `ExposingMove.unsent` files at or below each path on the disk that has any."""
    unsent = defaultdict[str, dict[str, str]](dict)
    synced_paths = PathMap({rename.disk_path: rename.synced_path for rename in renames})
    states = context.ledger.synced_states(map(synced_paths.apply, changes))
    is_withheld = withheld_predicate(context.ledger)
    for path, change in changes.items():
        if change.fingerprint is None or is_folder(change.fingerprint):
            continue
        synced = states.get(synced_paths.apply(path))
        if synced is None:
            is_unsent = not is_withheld(path, False)  # noqa: FBT003
        elif change.content is not None:
            is_unsent = change.content.hash != synced.content
        else:
            is_unsent = not change.fingerprint.equals_ignoring_ctime(synced.fingerprint)
        if is_unsent:
            for above in ("", *local.path_and_ancestors(path)):
                unsent[above][path] = synced_paths.apply(path)
    return unsent


def _record_exposing(
    context: PassContext, targets: Mapping[str, str], unsent: Mapping[str, dict[str, str]]
) -> list[Wait]:
    """Store the exposing moves for ``sync release``, and return those that are not released."""
    records = context.ledger.journal.exposing_moves
    unreleased = []
    with context.ledger.transaction():
        context.ledger.detect_external_writes()
        records.remove(records.all().keys() - targets.keys())
        for path, target in targets.items():
            known = records.get(path)
            if known is None or known.target != target or not known.is_released:
                move = ExposingMove(target, unsent[path])
                records.update({path: move})
                unreleased.append(Wait(waits.MOVE_EXPOSES, path, _describe(context, path, move)))
    return unreleased


def _describe(context: PassContext, path: str, move: ExposingMove) -> str:
    text = _EXPOSES_MESSAGE.format(
        name="it" if path else "the synced folder",
        target=move.target,
        files=join_first(sorted(move.unsent, key=len), _MAX_NAMED_FILES),
        command=command_lines.release_withheld_command(context.root.path, path),
    )
    return local.printable(text)
