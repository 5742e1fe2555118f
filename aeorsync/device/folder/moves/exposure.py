"""Applies rule *no new readers unasked* to the server's moves.

    step                      what it does                reason
    ----                      ------------                ------
    `_find_unsent_work`       lists each item's work      a move without work exposes nothing
    `_find_exposing_renames`  asks about those items      only the server knows the readers
    `_exposes_whole_folder`   asks about the synced path  it moves without a rename on the disk
    `_record_exposing`        stores the moves that wait  ``sync release`` is another process
    `forget_withdrawn_work`   notices removed work        taking an edit back is not a deletion

A release applies to one new path. If the item moves on, the user is asked again.

The message about a directory's waiting rename may name one of its subdirectories instead.
"""

from collections import defaultdict
from collections.abc import Mapping
from typing import Final

from aeorsync.core.plurals import join_first
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.journal import ExposingMove
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges
from aeorsync.device.folder.model.remote import PendingChanges, RemoteScope, is_folder
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.moves.on_disk import Rename
from aeorsync.device.folder.moves.records import PathMap
from aeorsync.device.folder.plan.withheld import withheld_predicate
from aeorsync.runtime import blocking, command_lines

type _UnsentWork = Mapping[str, dict[str, str]]
"""The `ExposingMove.unsent` files at or below each path on the disk that has any."""

_MAX_NAMED_FILES: Final = 3
_NEW_FILE_NAME: Final = "new file"
_EXPOSES_MESSAGE: Final = (
    "{name} was moved to {target} on the server, where more people can read it, so it is not"
    " synced until you decide. Not sent: {files}. To keep these changes to yourself, move the"
    " files elsewhere; the server keeps its versions. To send them: {command}"
)


async def wait_for_release(
    context: PassContext,
    renames: list[Rename],
    changes: LocalChanges,
    former_scope: RemoteScope | None,
) -> list[Wait]:
    """Return the waits of the moves that would give unsent work more readers.

    ``former_scope`` is the path from which the whole folder has moved, if it has.
    """
    unsent = await blocking.run(_find_unsent_work, context, renames, changes)
    targets = await _find_exposing_renames(context, renames, unsent)
    if unsent and await _exposes_whole_folder(context, former_scope):
        targets = {WHOLE_FOLDER: context.scope.absolute(WHOLE_FOLDER)} | targets
    return await blocking.run(_record_exposing, context, targets, unsent)


def forget_withdrawn_work(context: PassContext) -> bool:
    """Keep the removal of a withheld edit from deleting the server's version. Blocking.

    Without its synced state, the file is downloaded again. Return whether any state was dropped.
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
    """Return those new paths that have more readers than their old paths.

    ``sources`` has the old path of each new one. The old paths are in ``former_scope`` if the
    whole folder has moved.
    """
    absolute = context.scope.absolute
    old_scope = former_scope or context.scope
    moves = {absolute(new): old_scope.absolute(old) for new, old in sources.items()}
    exposed = await context.server.find_exposing_moves(moves)
    return {new for new in sources if absolute(new) in exposed}


async def find_exposed_namesakes(
    context: PassContext, changes: LocalChanges, pending: PendingChanges
) -> set[str]:
    """Return the new local directories that would merge with remote ones with more readers."""
    directories = []
    for path, remote_change in pending:
        if not remote_change:  # a deletion
            continue
        change = changes.get(path)
        if change and change.is_untracked and is_folder(change.fingerprint):
            directories.append(path)
    return await find_exposed_directories(context, directories)


async def find_exposed_directories(context: PassContext, paths: list[str]) -> set[str]:
    """Return the paths at which a remote directory has more readers than its parent."""
    # The shares of an item itself never count as new readers, so ask about a file that
    # moves into each directory from beside it.
    sources = {
        local.join(path, _NEW_FILE_NAME): local.join(local.parent(path), _NEW_FILE_NAME)
        for path in paths
    }
    exposed_files = await find_exposed(context, sources)
    return {local.parent(path) for path in exposed_files}


def _find_unsent_work(
    context: PassContext, renames: list[Rename], changes: LocalChanges
) -> _UnsentWork:
    """Return the new and edited files. Deletions and directories have no content to expose."""
    unsent = defaultdict[str, dict[str, str]](dict)
    # If the user has renamed an item too, its records are still at the old path.
    synced_paths = PathMap({rename.disk_path: rename.synced_path for rename in renames})
    states = context.ledger.synced_states(map(synced_paths.apply, changes))
    is_withheld = withheld_predicate(context.ledger)
    for path, change in changes.items():
        if change.fingerprint is None or is_folder(change.fingerprint):
            continue
        synced = states.get(synced_paths.apply(path))
        if synced is None:
            # A withheld file stays withheld at its new path, so the move need not wait for it.
            is_unsent = not is_withheld(path, False)  # noqa: FBT003
        elif change.content is not None:
            is_unsent = change.content.hash != synced.content
        else:
            # A rename changes the ctime, but is no edit.
            is_unsent = not change.fingerprint.equals_ignoring_ctime(synced.fingerprint)
        if is_unsent:
            for enclosing in (WHOLE_FOLDER, *local.path_and_ancestors(path)):
                unsent[enclosing][path] = synced_paths.apply(path)
    return unsent


async def _find_exposing_renames(
    context: PassContext, renames: list[Rename], unsent: _UnsentWork
) -> dict[str, str]:
    """Return the server's paths of the items whose work gets more readers, by path on the disk."""
    server_paths = PathMap({rename.disk_path: rename.target for rename in renames})
    # The user has chosen the place of an item that has its new name on the disk already.
    disk_paths = {
        rename.target: rename.disk_path
        for rename in renames
        if rename.disk_path in unsent and rename.disk_path != rename.target
    }
    # The user has saved the work for the readers of a directory, wherever that is now.
    sources = {
        target: local.join(server_paths.apply(local.parent(path)), local.name(path))
        for target, path in disk_paths.items()
    }
    exposed = await find_exposed(context, sources)
    return {disk_paths[target]: context.scope.absolute(target) for target in sorted(exposed)}


async def _exposes_whole_folder(context: PassContext, former_scope: RemoteScope | None) -> bool:
    """Whether the synced path has moved to a place with more readers."""
    if former_scope is None or former_scope == context.scope:
        return False
    new_path = context.scope.absolute(WHOLE_FOLDER)
    old_path = former_scope.absolute(WHOLE_FOLDER)
    return new_path in await context.server.find_exposing_moves({new_path: old_path})


def _record_exposing(
    context: PassContext, targets: Mapping[str, str], unsent: _UnsentWork
) -> list[Wait]:
    """Store the exposing moves for ``sync release``, and return those that are not released."""
    records = context.ledger.journal.exposing_moves
    unreleased = []
    with context.ledger.transaction():
        context.ledger.detect_external_writes()  # the user may have released one just now
        records.remove(records.all().keys() - targets.keys())
        for path, target in targets.items():
            known = records.get(path)
            if known is not None and known.is_released and known.target == target:
                continue
            move = ExposingMove(target, unsent[path])
            records.update({path: move})
            unreleased.append(Wait(waits.MOVE_EXPOSES, path, _describe(context, path, move)))
    return unreleased


def _describe(context: PassContext, path: str, move: ExposingMove) -> str:
    text = _EXPOSES_MESSAGE.format(
        name="the synced folder" if path == WHOLE_FOLDER else "it",
        target=move.target,
        files=join_first(sorted(move.unsent, key=len), _MAX_NAMED_FILES),
        command=command_lines.release_withheld_command(context.root.path, path),
    )
    return local.printable(text)
