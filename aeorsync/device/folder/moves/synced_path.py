"""Decides what a folder does when the synced path itself is moved. The first match applies.

    case                                                  the folder
    ----                                                  ----------
    it backs a mount                                      stops
    the user has configured the new path                  follows
    `Options.keep_path` is set                            stays
    the directory is a share, or its successor is shared  follows
    the old path is refilled within an hour               waits for ``sync release``
    otherwise                                             follows

The folder may have followed before the old path is refilled. So for an hour, each pass begins by
looking at that path.
"""

from typing import Final

from aeorsync.core import paths
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.ledger.items import Identities
from aeorsync.device.folder.ledger.journal import PathChoice, VacatedPath
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Noted, Report
from aeorsync.device.folder.model.local import WHOLE_FOLDER
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.pair import SyncPair
from aeorsync.errors import ConflictError
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import folder_command
from aeorsync.wire.items import ItemLocation

REFILL_WINDOW_MS: Final = 3_600_000


class PathMovedError(ConflictError):
    """The synced path was moved, and the folder cannot continue without the user."""


async def follow(pair: SyncPair, context: PassContext, location: ItemLocation | None) -> bool:
    """Apply the table above, if the ``location`` of the synced directory shows a move.

    Return whether the folder has a new path or a new identity now, and must be scanned again.
    """
    old = pair.scope.absolute(WHOLE_FOLDER)
    if location is None or location.path is None or location.path == old:
        return False
    if pair.mount is not None:
        raise _mount_error(pair, location.path)
    if location.path == pair.options.configured_path:
        await blocking.run(setattr, pair.ledger.journal, "vacated_paths", None)
    elif pair.options.keep_path:
        return await blocking.run(_stay, pair, location)
    else:
        await blocking.run(_record_vacated, pair, location)
        await _check_vacated_paths(pair)
    await _switch(pair, location.path, location.created)
    context.scope = pair.scope
    text = f"{old} was moved to {location.path} on the server; syncing continues there"
    context.report(Noted("", local.printable(text)))
    return True


async def select_path(pair: SyncPair, report: Report) -> None:
    """Before a pass, go to the path that the user has chosen, or raise `PathMovedError`."""
    journal = pair.ledger.journal
    fixed_path = pair.options.configured_path if pair.options.keep_path else None
    before = pair.scope
    choice = journal.path_choice
    if choice is not None and choice.chosen is not None:
        if journal.vacated_paths:
            await _apply_choice(pair, choice)
        # While the setting names another path, the choice stays stored and overrides it.
        if fixed_path is None or fixed_path == choice.chosen:
            await blocking.run(setattr, journal, "path_choice", None)
    elif fixed_path is not None and _has_left_path(pair, fixed_path):
        await _switch(pair, fixed_path, created=None)
    elif choice is not None or journal.vacated_paths:
        await _check_vacated_paths(pair)
    if pair.scope != before:
        report(Noted("", local.printable(f"syncing continues with {pair.scope.prefix}")))


def _has_left_path(pair: SyncPair, path: str) -> bool:
    """Whether ``path`` is not the synced path, or the synced directory was moved away from it."""
    if path != pair.scope.absolute(WHOLE_FOLDER):
        return True
    return path in (pair.ledger.journal.vacated_paths or ())


async def find_refilled(pair: SyncPair) -> PathChoice | None:
    """Return the choice that the user has to make, if a vacated path was refilled."""
    vacated = await blocking.run(lambda: pair.ledger.journal.vacated_paths)
    if not vacated:
        return None
    locations = await pair.server.locate({path: vacated[path].created for path in vacated})
    for path, move in vacated.items():
        location = locations.get(path)
        if location is None or location.path is None or location.successor is None:
            continue
        if location.is_share or location.is_successor_shared:
            continue
        if location.path == pair.options.configured_path and path == pair.scope.prefix:
            continue  # the user has answered by correcting the setting
        # An identity is the time at which the item took its path.
        if location.successor <= move.moved_ms + REFILL_WINDOW_MS:
            return PathChoice(path, paths.parse(location.path))
    return None


async def _check_vacated_paths(pair: SyncPair) -> None:
    """Raise if a vacated path was refilled. Otherwise forget those whose hour has passed."""
    journal = pair.ledger.journal
    oldest_ms = await blocking.run(pair.clock.now_ms) - REFILL_WINDOW_MS
    choice = await find_refilled(pair)
    await blocking.run(_record_open_choice, pair, choice)
    if choice is not None:
        raise _choice_error(pair, choice)
    vacated = journal.vacated_paths or {}
    recent = {path: move for path, move in vacated.items() if move.noticed_ms > oldest_ms}
    await blocking.run(setattr, journal, "vacated_paths", recent or None)


def _record_open_choice(pair: SyncPair, choice: PathChoice | None) -> None:
    """Store the choice that the user has to make, or that there is none. Keep a decided one."""
    with pair.ledger.transaction():
        pair.ledger.detect_external_writes()  # the user may just have answered
        stored = pair.ledger.journal.path_choice
        if stored is None or stored.chosen is None:
            pair.ledger.journal.path_choice = choice


def _record_vacated(pair: SyncPair, location: ItemLocation) -> None:
    """Remember the current path, so that later passes notice if it is refilled."""
    journal = pair.ledger.journal
    created, _ = pair.ledger.items.displaced()[WHOLE_FOLDER]
    move = VacatedPath(created, location.moved_ms, pair.clock.now_ms())
    journal.vacated_paths = (journal.vacated_paths or {}) | {pair.scope.prefix: move}


async def _apply_choice(pair: SyncPair, choice: PathChoice) -> None:
    """Switch to the old path, or to where the moved directory is now, as the user has chosen."""
    journal = pair.ledger.journal
    if choice.chosen == choice.old:
        await _switch(pair, choice.old, created=None)
    elif move := (journal.vacated_paths or {}).get(choice.old):
        locations = await pair.server.locate({choice.old: move.created})
        location = locations.get(choice.old)
        if location and location.path and location.path != pair.scope.prefix:
            await _switch(pair, paths.parse(location.path), location.created)
    await blocking.run(setattr, journal, "vacated_paths", None)


def _stay(pair: SyncPair, location: ItemLocation) -> bool:
    """Treat the moved files as deleted. Return whether the root has a new identity."""
    with pair.ledger.transaction():
        pair.ledger.journal.remote_root_gone = None
        if location.is_successor_shared:
            return False  # the follower withholds the unsent work first
        pair.ledger.items.adopt([WHOLE_FOLDER])
    return True


async def _switch(pair: SyncPair, path: str, created: int | None) -> None:
    """Sync with a path from now on.

    ``created`` is the identity that the synced directory has there. It is None if the path has
    another directory, to which none of the ledger's identities and ETags apply.
    """
    ledger = pair.ledger
    journal = ledger.journal

    def record() -> None:
        with ledger.transaction():
            journal.moved_from = journal.moved_from or pair.scope.prefix
            journal.moved_to = path
            ledger.mark_moved()
            journal.remote_root_gone = None
            journal.unreported_changes.clear()
            journal.tombstones.clear()  # their ETags are those of the old path
            journal.request_listing()
            ledger.clear_pending(ledger.pending_paths())
            if created is None:
                journal.vacated_paths = None
                ledger.items.clear()
                ledger.clear_etags()  # or the archived files would be uploaded as lost ones
            else:
                ledger.items.store({WHOLE_FOLDER: Identities(created, created)})

    await blocking.run(record)
    pair.scope = RemoteScope.from_path(path, is_home=pair.scope.is_home)
    pair.has_new_scope.set()


def _choice_error(pair: SyncPair, choice: PathChoice) -> PathMovedError:
    old = local.printable(choice.old)
    new = local.printable(choice.new)
    return PathMovedError(
        f"{old} was moved to {new} on the server, and a new folder has taken its name. Syncing "
        f"waits for your decision, and your files are kept. To continue with {new}, run "
        f"`{folder_command('release', pair.root.path, '--follow-path')}`. To continue with the "
        f"new {old}, run `{folder_command('release', pair.root.path, '--keep-path')}`"
    )


def _mount_error(pair: SyncPair, new_path: str) -> PathMovedError:
    old = local.printable(pair.scope.prefix)
    new = local.printable(new_path)
    return PathMovedError(
        f"{old} was moved to {new} on the server, and a mount cannot follow. Your unsent changes "
        f"are kept here. Move it back, or mount {new} at another directory and copy them there. "
        "To remove this mount afterwards, unmount it and run "
        f"`{folder_command('forget', pair.root.path)}`"
    )
