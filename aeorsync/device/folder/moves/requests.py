"""Sends each directory that the user has renamed to the server as one request.

The server then also moves what this folder lacks: deselected, undownloaded and newer contents. If
it refuses, the plan uploads and deletes the files one by one.

Items that exchange their names go through a temporary name (`exchanges`).
"""

from collections import defaultdict
from collections.abc import Collection, Container, Iterator
from functools import partial
from typing import Final

from aeorsync.core.dicts import without_none
from aeorsync.core.modes import missing_read_bits
from aeorsync.core.temporary_names import is_in_trash, is_temporary
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import read_modes
from aeorsync.device.folder.ledger.exchanges import PlannedRename
from aeorsync.device.folder.local_checks.exclusions import remote_private_folders
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges, LocalMoves
from aeorsync.device.folder.moves import detection, exchanges
from aeorsync.device.folder.moves.records import PathMap
from aeorsync.device.folder.plan.withheld import withheld_predicate
from aeorsync.device.folder.transfers import MIN_REQUEST_BYTES
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    DeniedError,
    DiskFullError,
    LockedError,
    NotFoundError,
)
from aeorsync.runtime import blocking
from aeorsync.wire.blobs import CommitFolder, CommitRequest
from aeorsync.wire.headers import format_mode

REFUSALS: Final = (
    BadRequestError,
    ConflictError,
    DeniedError,
    DiskFullError,
    LockedError,
    NotFoundError,
)


def find_outdated_renames(context: PassContext, changes: LocalChanges) -> dict[str, str]:
    """Return the new paths of the renamed files that a commit cannot move. Blocking.

    Someone else has edited these files, or they take each other's names, or a large upload would
    put the two paths into different passes.
    """
    ledger = context.ledger
    candidates = changes.keys() - ledger.conflicted_paths()
    renames = {
        source: target
        for source, target in detection.find_moved_files(context, changes, candidates)
        if target and not (is_temporary(target) or is_in_trash(target))  # a save, or a deletion
    }
    wanted = set(ledger.pending_among(renames))
    for source, target in renames.items():
        now = changes[target].fingerprint
        synced = changes[source].synced
        if now is None or synced is None or is_temporary(source):
            continue
        successor = changes[source].fingerprint
        is_edited = synced.fingerprint[:3] != now[:3]
        is_large = max(now.size, (successor or now).size) > MIN_REQUEST_BYTES
        if target in renames:
            wanted.update((source, target))
        elif is_large and (is_edited or successor is not None):
            wanted.add(source)
    return {source: target for source, target in renames.items() if source in wanted}


def find_early_renames(context: PassContext, moved: LocalMoves) -> set[str]:
    """Return the old paths of the items that were moved into displaced, renamed directories.

    Such a directory must follow the server before its own rename can be sent. An earlier move into
    it would create another directory with its new name. Moves into a directory whose new name is
    taken wait too, since they would end up in its namesake. Blocking.
    """
    renames = without_none(moved)
    awaited = {
        renames[source]
        for source, (created, reported) in context.ledger.items.at(renames).items()
        if created is not None and created != reported
    }
    awaited |= find_taken_names(context, moved)
    return {
        source
        for source, target in renames.items()
        if not awaited.isdisjoint(local.ancestor_folders([target]))
    }


def find_taken_names(context: PassContext, moved: LocalMoves) -> set[str]:
    """Return the new paths of renamed directories at which the server has a new one. Blocking.

    A directory that the server has moved or deleted is skipped, because the one at its new path
    may be the same directory. If a parent has moved on either side, the paths can be compared
    only after that move.
    """
    ledger = context.ledger
    taken = set()
    for source, target in without_none(moved).items():
        if not remote.is_folder(ledger.pending_state(target)):
            continue
        if ledger.synced_state(target) is not None or ledger.has_entries(target):
            continue  # this folder has synced that directory, or created it by a move into it
        parents = local.ancestor_folders([source, target])
        known = ledger.items.at({WHOLE_FOLDER, source, *parents})
        is_displaced = any(both.created != both.reported for both in known.values())
        if known[source].created is not None and not is_displaced and parents.isdisjoint(moved):
            taken.add(target)
    return taken


async def send_renames(
    context: PassContext,
    moved: LocalMoves,
    attempted: set[tuple[str, str]],
    postponed: Container[str] = (),
) -> set[str]:
    """Send the renames that can be made now, and return the old paths of those that were made.

    ``moved`` has the new paths, or None for a deleted directory. ``attempted`` collects the
    renames of one pass, which are not sent again. ``postponed`` are old paths to leave for later.
    """
    sent = set[str]()
    renames = await blocking.run(lambda: list(_possible_renames(context, moved, attempted)))
    renames = [rename for rename in renames if rename.source not in postponed]
    # A move into a renamed directory would take its new name, so it waits for the next round.
    # It cannot wait if that directory needs its old name.
    arriving = {rename.target: rename.source for rename in renames}
    renames = [
        r for r in renames if arriving.keys() & local.ancestor_folders([r.target]) <= {r.source}
    ]
    enclosed = [r for r in renames if r.after == r.source and r.source in arriving]
    waiting: defaultdict[str | None, list[PlannedRename]] = defaultdict(list)
    for rename in renames:
        waiting[rename.after].append(rename)

    send = partial(_attempt_rename, context, attempted)

    ready = waiting.pop(None, [])
    for source, created, target, _ in ready:  # the list grows
        if await send(source, created, target, sent):
            sent.add(source)
            ready.extend(waiting.pop(source, ()))
    for first in (*_first_of_each_cycle(renames), *enclosed):
        if (first.source, first.target) in attempted:
            continue
        attempted.add((first.source, first.target))
        exchange = [first]
        for rename in exchange:  # the list grows
            exchange += (
                r for r in waiting[rename.source] if (r.source, r.target) not in attempted
            )
        await exchanges.send_exchange(context, exchange, send, sent)
    return sent


async def resume_exchanges(context: PassContext, attempted: set[tuple[str, str]]) -> bool:
    """Continue the interrupted exchanges of names. Return whether one has ended by a rename."""
    return await exchanges.resume_exchanges(context, partial(_attempt_rename, context, attempted))


async def _attempt_rename(
    context: PassContext,
    attempted: set[tuple[str, str]],
    source: str,
    created: int,
    target: str,
    vacated: Collection[str],
) -> bool:
    attempted.add((source, target))
    context.urgent_changes.own_paths.update((source, target))
    return await send_rename(context, source, created, target, vacated)


def _first_of_each_cycle(renames: list[PlannedRename]) -> Iterator[PlannedRename]:
    """Yield one rename from each group of items that exchange their names."""
    unvisited = {rename.source: rename.target for rename in renames}
    for rename in renames:
        path = unvisited.pop(rename.source, None)
        while path is not None and path in unvisited:
            path = unvisited.pop(path)
        if path == rename.source:
            yield rename


async def send_rename(
    context: PassContext, source: str, created: int, target: str, vacated: Collection[str] = ()
) -> bool:
    """Move an item on the server. Return False if the server refuses.

    ``vacated`` are synced directories that the server no longer has at their paths.
    """
    absolute = context.scope.absolute
    try:
        if parents := await blocking.run(new_restricted_parents, context, target, vacated):
            await context.server.commit(CommitRequest(folders=parents))
        await context.server.move_item(absolute(source), created, absolute(target))
    except REFUSALS:
        return False
    return True


def _possible_renames(
    context: PassContext, moved: LocalMoves, attempted: Container[tuple[str, str]]
) -> Iterator[PlannedRename]:
    """Yield the renames that can be sent, at once or after another of them."""
    ledger = context.ledger
    outermost = _outermost_renames(moved, attempted)
    parents = local.ancestor_folders(outermost.values())
    known = ledger.items.at({"", *outermost, *outermost.values(), *parents})
    displaced = {path for path, both in known.items() if both.created != both.reported}
    private = remote_private_folders(ledger, parents)
    is_withheld = withheld_predicate(ledger)
    for source, target in outermost.items():
        above = {*local.path_and_ancestors(target)}
        after = next((path for path in above if path in outermost), None)
        is_vacated = after is not None
        is_taken = known[target].reported is not None and not is_vacated
        # The server must not put it into the directory that used to have a parent's name.
        is_parent_other = not is_vacated and any(path in moved for path in above)
        created = known[source].created
        pending = ledger.pending_at(source)
        is_directory = remote.is_folder(ledger.synced_state(source))
        if pending and remote.is_folder(remote.decode(pending)) != is_directory:
            continue  # the identity is that of another kind of item, which has this name there
        if is_taken or is_parent_other:
            continue
        if not above.isdisjoint(private) or is_withheld(target, is_directory):
            continue
        if created is not None and displaced.isdisjoint({"", source, *above}):
            yield PlannedRename(source, created, target, after)


def _outermost_renames(moved: LocalMoves, attempted: Container[tuple[str, str]]) -> dict[str, str]:
    """Return the renames that are not yet attempted, and not inside a renamed directory."""
    renames = without_none(moved)
    carried = PathMap(renames)
    # What is in a renamed directory gets its turn when that directory's records have moved.
    return {
        source: target
        for source, target in renames.items()
        if carried.get(local.parent(source)) is None and (source, target) not in attempted
    }


def new_restricted_parents(
    context: PassContext, target: str, vacated: Collection[str]
) -> list[CommitFolder]:
    """Return the new directories above a path that the server would create too permissively."""
    parents = [
        path
        for path in sorted(local.ancestor_folders([target]))
        if context.ledger.synced_state(path) is None
        or any(up in vacated for up in local.path_and_ancestors(path))
    ]
    modes = read_modes(context.root, parents) or {}
    return [
        CommitFolder(
            path=context.scope.absolute(path), mode=format_mode(is_executable=True, closed=closed)
        )
        for path, mode in modes.items()
        if (closed := missing_read_bits(mode))
    ]
