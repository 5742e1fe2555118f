"""The stage of a sync pass that renames items as a whole, before their contents are compared.

1. Directories that the user has renamed are moved on the server (`moves.requests`), and so are
   renamed files that someone else has edited.
2. Items that have moved on the server, those included, are renamed on the disk where that is still
   necessary, and their records move (`moves.follower`). Some moves wait (`moves.waiting`).

The changes are then out of date. The pass collects them again and repeats this stage, until
nothing moves. Private folders have no identities, and skip the stage.
"""

from collections.abc import Awaitable, Callable

import msgspec
from msgspec.structs import replace

from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChanges, LocalMoves
from aeorsync.device.folder.model.waits import subtree_test
from aeorsync.device.folder.moves import detection, exposure, requests, stranded, synced_path
from aeorsync.device.folder.moves.displaced import DisplacedItems
from aeorsync.device.folder.moves.follower import Follower
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.plan.shared_folders import is_outside_shares
from aeorsync.device.folder.stages.collect import Changes
from aeorsync.runtime import blocking


class _UserRenames(msgspec.Struct, frozen=True):
    """The renames that the user has made on the disk, and what this round has done with them.

    Attributes:
        moved: The directories that have left their paths.
        sent: The old paths of the items that this round has moved on the server.
        unsent: The directories that the plan will move file by file. It is empty if this round
            may not send renames, or has attempted one, since the next round may then send more.
        taken: The new paths at which the server has other directories.
        may_send: Whether this round may send renames.
        to_retry: All renames to send, if some of them have waited for displaced directories.
    """

    moved: LocalMoves
    sent: set[str]
    unsent: LocalMoves
    taken: set[str]
    may_send: bool
    to_retry: LocalMoves


async def follow_moves(
    pair: SyncPair,
    scan_scope: ScanScope,
    context: PassContext,
    changes: Changes,
    read_remote: Callable[[], Awaitable[object]],
    attempted: set[tuple[str, str]],
) -> ScanScope | Changes:
    """Make the possible moves. Return what to collect again, or the changes with their waits.

    One call is one *round*. ``read_remote`` stores the server's latest changes in the ledger.
    ``attempted`` collects the old and new paths of the renames that the rounds of this pass have
    requested, so that none is requested twice.
    """
    local_changes = changes.local.changes
    may_send = _may_send_renames(pair)
    may_resume = may_send and not attempted  # once in a pass
    has_resumed = may_resume and await requests.resume_exchanges(context, attempted)
    if has_resumed or await blocking.run(exposure.forget_withdrawn_work, context):
        return _next_scope(scan_scope, {WHOLE_FOLDER} if has_resumed else set())

    moved = await blocking.run(detection.find_moved_directories, context, local_changes)
    earlier_attempts = len(attempted)
    sent: set[str] = set()
    unsent: LocalMoves = {}
    taken: set[str] = set()
    to_retry: LocalMoves = {}
    if may_send:
        sent, to_retry = await _send_renames(pair, context, changes, moved, read_remote, attempted)
        if len(attempted) == earlier_attempts:
            unsent = moved
            taken = await blocking.run(requests.find_taken_names, context, moved)

    items = DisplacedItems(context, pair.options.exclude, local_changes)
    has_displaced_items = await items.locate()
    if not has_displaced_items and not taken:
        await blocking.run(pair.ledger.journal.exposing_moves.clear)
        await blocking.run(pair.ledger.journal.moves_in_use.clear)
        has_attempted_renames = len(attempted) > earlier_attempts
        return _next_scope(scan_scope, more_paths=set()) if has_attempted_renames else changes
    if await synced_path.follow(pair, context, items.locations.get(WHOLE_FOLDER)):
        return _next_scope(scan_scope, {WHOLE_FOLDER})

    # A partial scan may have missed what the user has done to the displaced items.
    to_scan = items.paths_to_scan
    also_moved = await blocking.run(
        detection.find_moved_directories, context, {}, suspects=to_scan
    )
    renames = _UserRenames(also_moved | moved, sent, unsent, taken, may_send, to_retry)
    if more_paths := _find_missing_from_scan(scan_scope, items, to_scan, renames):
        return _next_scope(scan_scope, more_paths)

    follower = Follower(pair, context, items, changes.rules, local_changes)
    changed = await _resolve_displaced(
        pair, context, items, follower, local_changes, renames, attempted
    )
    if not changed and len(attempted) == earlier_attempts:
        return replace(changes, waits=tuple(follower.waits))
    return _next_scope(scan_scope, changed)


def _find_missing_from_scan(
    scan_scope: ScanScope, items: DisplacedItems, to_scan: set[str], renames: _UserRenames
) -> set[str]:
    """Return the paths to add to the scan before the items can be resolved, if there are any."""
    scanned = scan_scope.paths
    if scanned is None:
        return set()
    if WHOLE_FOLDER in to_scan or items.has_unscanned_renames(renames.moved):
        return {WHOLE_FOLDER}
    if all(local.is_within(path, scanned) for path in to_scan - renames.sent):
        return set()
    return to_scan


def _next_scope(scan_scope: ScanScope, more_paths: set[str]) -> ScanScope:
    """Return the scope of the next round: all remote changes, and this scan with more paths."""
    if scan_scope.paths is None or WHOLE_FOLDER in more_paths:
        paths = None
    else:
        paths = scan_scope.paths | more_paths
    return replace(scan_scope, paths=paths, remote=True, all_pending=True, announced=())


async def _resolve_displaced(
    pair: SyncPair,
    context: PassContext,
    items: DisplacedItems,
    follower: Follower,
    local_changes: LocalChanges,
    renames: _UserRenames,
    attempted: set[tuple[str, str]],
) -> set[str]:
    """Take the first step that changes anything, and return the paths to scan again.

    After that, ``items`` and the changes are out of date, so the later steps wait for the next
    round. The last step is for the items that no other step can resolve.
    """
    moved = renames.moved
    changed = await blocking.run(stranded.withhold_purged, context, items, local_changes, moved)
    if not changed:
        changed = await follower.follow(moved, renames.sent, renames.taken)
    if not changed and renames.may_send:
        changed = await stranded.send_crossed_rename(context, items, moved, attempted)
    is_waiting = subtree_test(follower.waits)
    if not changed and renames.to_retry:
        # Send the postponed renames after all, unless their directories are still waiting.
        waiting = set(filter(is_waiting, renames.to_retry))
        changed = await requests.send_renames(context, renames.to_retry, attempted, waiting)
    if not changed and renames.unsent:
        changed = await blocking.run(stranded.forget_deleted_parents, context, items, moved)
    if not changed:
        changed = await stranded.leave_to_plan(pair, context, items, local_changes, moved)
    return changed


def _may_send_renames(pair: SyncPair) -> bool:
    """Whether this pass may move items on the server, which also removes their old paths."""
    options = pair.options
    may_move = pair.may_upload and options.delete_remote
    return may_move and not options.dry_run and options.restore is None


async def _send_renames(
    pair: SyncPair,
    context: PassContext,
    changes: Changes,
    moved: LocalMoves,
    read_remote: Callable[[], Awaitable[object]],
    attempted: set[tuple[str, str]],
) -> tuple[set[str], LocalMoves]:
    """Send the user's renames, except those that wait for displaced directories.

    Return the old paths of the renames that were made, and `_UserRenames.to_retry`.
    """
    files = await blocking.run(requests.find_outdated_renames, context, changes.local.changes)
    if not (moved or files):
        return set(), {}
    earlier_attempts = len(attempted)
    pending = await blocking.run(pair.ledger.pending_rows, changes.local.changes)
    exposed = await exposure.find_exposed_namesakes(context, changes.local.changes, pending)

    def is_refused(target: str) -> bool:
        if local.is_within(target, exposed):
            return True
        return is_outside_shares(pair.scope, pair.shares, target)

    renames = {**moved, **files}
    for source, target in renames.items():
        if target and is_refused(target):
            renames[source] = None  # like a deleted directory, it is left to the plan
    early = await blocking.run(requests.find_early_renames, context, renames)
    sent = await requests.send_renames(context, renames, attempted, postponed=early)
    if len(attempted) > earlier_attempts:  # a refusal may be due to a move on the server
        await read_remote()
    return sent, renames if early else {}
