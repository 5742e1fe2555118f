"""The second stage of a sync pass: verifies the collected changes with the server.

A change is not always what it seems. Each check prevents one kind of wrong upload or deletion:

    check                                   finds
    -----                                   -----
    `conflict_copies.adopt_conflict_copies` new files that are conflict copies
    `state_reset.adopt_outdated_files`      local files that are old versions of remote ones
    `former_state.FormerStates`             new files that were synced before a fresh start
    `exposure.find_exposed_namesakes`        new directories that would merge into shared ones
    `leftovers.LeftoverFinder`              new files that may have been deleted on the server
    `found_in_shares.withhold_found`        files of unknown origin in the shares of a new home
    `unsent_deletions.hold_missing`         downloads of files that the user may have deleted
    `git_merge.merge_repositories`          git branches that a file-by-file sync would rewind
    `unseen.query_version_status`           remote changes from a server that lost our versions
    `forgeries.defer_forged_paths`          changes to a private folder made without its key
"""

from collections.abc import Callable

import msgspec
from msgspec.structs import replace

from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard import leftovers, unsent_deletions
from aeorsync.device.folder.local_checks import state_reset
from aeorsync.device.folder.local_checks.conflict_copies import adopt_conflict_copies
from aeorsync.device.folder.model.remote import PendingChanges
from aeorsync.device.folder.model.waits import OUTDATED_PLAN, Wait, subtree_test
from aeorsync.device.folder.observe.changes import RemoteReport
from aeorsync.device.folder.observe.unseen import (
    VersionStatus,
    find_moved_without_version,
    query_version_status,
)
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.plan import found_in_shares, unsent
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.device.folder.stages.collect import Changes, LocalScan
from aeorsync.device.folder.stages.crossed_modes import apply_crossed_modes
from aeorsync.device.folder.stages.former_state import FormerStates
from aeorsync.device.folder.stages.pending import select_pending
from aeorsync.runtime import blocking


class VerifiedChanges(msgspec.Struct):
    """The changes to plan.

    Attributes:
        local: The local changes that remain after the checks.
        pending: The remote changes for this pass, as encoded ledger rows sorted by path.
        status: The server's report on the synced versions that these changes would affect.
        fresh_start: `Journal.fresh_start`, if this pass has searched for leftovers.
    """

    local: LocalScan
    pending: PendingChanges
    status: VersionStatus
    fresh_start: int | None = None


async def verify_changes(
    pair: SyncPair,
    scan_scope: ScanScope,
    context: PassContext,
    changes: Changes,
    rescan: Callable[[], LocalScan],
) -> VerifiedChanges:
    """Run the checks and return the corrected changes. ``rescan`` scans the folder again."""
    writes = not pair.options.dry_run
    pending = await select_pending(pair, scan_scope, context, changes)
    if pending and changes.waits:
        is_waiting = subtree_test(changes.waits)
        pending = [(path, row) for path, row in pending if not is_waiting(path)]
    if pending and pair.mount is not None:
        pending = await pair.mount.add_chunk_ids(context, pending, changes.local.changes)
    local_changes = await blocking.run(
        adopt_conflict_copies, context, changes.local.changes, pending or []
    )
    verified = VerifiedChanges(
        LocalScan(local_changes, changes.local.scan), pending or [], VersionStatus()
    )
    if pending is not None:
        await _correct_local_changes(pair, scan_scope, context, verified, writes=writes)
        waits = []
        if scan_scope.paths is None:
            waits = await blocking.run(_hold_missing, pair, context, changes.rules, verified)
        await _correct_remote_changes(pair, context, changes.remote, verified, rescan)
        if waits:
            verified.status = replace(verified.status, waits=(*verified.status.waits, *waits))
    if pair.private is not None:
        from aeorsync.device.folder.observe import forgeries  # noqa: PLC0415  # loads the ciphers

        verified.status = await forgeries.defer_forged_paths(
            context,
            pair.private,
            verified.pending,
            verified.status,
            may_upload=pair.may_upload and writes,
        )
    syncs_both_ways = pair.options.direction is Direction.BOTH and pair.options.restore is None
    if verified.pending and verified.local.changes and syncs_both_ways and writes:
        remaining, verified.pending = await apply_crossed_modes(
            context, verified.local.changes, verified.pending, verified.status
        )
        verified.local = LocalScan(remaining, verified.local.scan)
    return verified


async def _correct_local_changes(
    pair: SyncPair,
    scan_scope: ScanScope,
    context: PassContext,
    verified: VerifiedChanges,
    *,
    writes: bool,
) -> None:
    """Recognize the local changes that are older than the server's state."""
    options, is_full = pair.options, scan_scope.paths is None
    is_rolled_back = pair.generation.is_rolled_back
    local_changes, pending = verified.local.changes, verified.pending
    if is_rolled_back or options.direction is not Direction.PUSH:
        local_changes, deletions = await state_reset.adopt_outdated_files(
            context, local_changes, pending, is_rolled_back=is_rolled_back
        )
        pending = sorted([*pending, *deletions.items()])
    if is_full:
        verified.fresh_start = await blocking.run(lambda: pair.ledger.journal.fresh_start)
    if verified.fresh_start is not None:
        former = FormerStates(pair, context, local_changes, dict(pending))
        await former.apply(writes=writes)
        local_changes, pending = former.local_changes, sorted(former.pending.items())
    elif local_changes and pending:
        from aeorsync.device.folder.moves import exposure  # noqa: PLC0415  # slow to load

        exposed = await exposure.find_exposed_namesakes(context, local_changes, pending)
        await blocking.run(unsent.withhold_work, context, local_changes, exposed)
    finder = leftovers.LeftoverFinder(context, options, local_changes, pending)
    local_changes, pending = await finder.find(is_full=is_full)
    if is_full and pair.scope.is_home:
        unread = verified.local.scan.unread
        await blocking.run(found_in_shares.withhold_found, context, local_changes, pending, unread)
    if options.direction is Direction.BOTH and local_changes and pending:
        from aeorsync.device.folder.plan import git_merge  # noqa: PLC0415  # slow to load

        local_changes, pending = await git_merge.merge_repositories(
            context, local_changes, pending, is_rolled_back=is_rolled_back, writes=writes
        )
    if is_rolled_back:
        await blocking.run(pair.generation.increment, pair.scope)
    verified.local, verified.pending = LocalScan(local_changes, verified.local.scan), pending


def _hold_missing(
    pair: SyncPair, context: PassContext, rules: Ignore, verified: VerifiedChanges
) -> list[Wait]:
    """Leave the paths that the user may have deleted to the next full pass. Blocking."""
    if not pair.ledger.journal.missing:
        return []
    pending = dict(verified.pending)
    held = unsent_deletions.hold_missing(
        context, rules, pending, may_delete=pair.sends_deletions and pair.mount is None
    )
    verified.pending = [(path, row) for path, row in verified.pending if path not in held]
    return [Wait(OUTDATED_PLAN, covers=held)] if held else []


async def _correct_remote_changes(
    pair: SyncPair,
    context: PassContext,
    report: RemoteReport,
    verified: VerifiedChanges,
    rescan: Callable[[], LocalScan],
) -> None:
    """Ask the server about the synced versions that its changes would replace."""
    status = await query_version_status(context, verified.pending, report)
    if pair.mount is not None and (status.never_seen or status.hidden):
        status = await pair.mount.correct_status(context, status, report.unreported_edits)
    moved = status.moved | await find_moved_without_version(context, verified.pending)
    verified.status = replace(status, moved=moved)
    if status.hidden:  # these paths no longer have a synced state
        scanned = await blocking.run(rescan)
        changes = await blocking.run(
            adopt_conflict_copies, context, scanned.changes, verified.pending
        )
        verified.local = LocalScan(changes, scanned.scan)
