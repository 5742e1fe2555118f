"""The second stage of a sync pass: verifies the collected changes with the server.

A change is not always what it seems. Each check prevents one kind of wrong upload or deletion:

    check                                   finds
    -----                                   -----
    `conflict_copies.adopt_conflict_copies` new files that are conflict copies
    `state_reset.adopt_outdated_files`      local files that are old versions of remote ones
    `former_state.FormerStates`             new files that were synced before a fresh start
    `stale_copies.StaleCopyFinder`          new files that were deleted on the server earlier
    `git_merge.merge_repositories`          git branches that a file-by-file sync would rewind
    `unseen.query_version_status`           remote changes from a server that lost our versions
    `forgeries.defer_forged_paths`          changes to a private folder made without its key
"""

from collections.abc import Callable

import msgspec

from aeorsync.core.reconcile import Direction
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.local_checks import state_reset
from aeorsync.folder.local_checks.conflict_copies import adopt_conflict_copies
from aeorsync.folder.model import local
from aeorsync.folder.observe.unseen import (
    VersionStatus,
    query_version_status,
)
from aeorsync.folder.pair import ScanScope, SyncPair
from aeorsync.folder.plan import stale_copies
from aeorsync.folder.stages.collect import Changes, LocalScan
from aeorsync.folder.stages.former_state import FormerStates
from aeorsync.runtime import blocking


class VerifiedChanges(msgspec.Struct, frozen=True):
    """The changes to plan.

    Attributes:
        local: The local changes that remain after the checks.
        pending: The remote changes for this pass, as encoded ledger rows sorted by path.
        status: The server's report on the synced versions that these changes would affect.
    """

    local: LocalScan
    pending: list[tuple[str, bytes]]
    status: VersionStatus


async def verify_changes(
    pair: SyncPair,
    scan_scope: ScanScope,
    context: PassContext,
    changes: Changes,
    rescan: Callable[[], LocalScan],
) -> VerifiedChanges:
    """Run the checks and return the corrected changes. ``rescan`` scans the folder again."""
    options, is_rolled_back = pair.options, pair.is_rolled_back
    scan = changes.local.scan
    pending = await blocking.run(_pending_in_scope, pair.ledger, scan_scope, changes)
    if pair.mount is not None:
        pending = await pair.mount.add_chunk_ids(context, pending, changes.local.changes)
    local_changes = await blocking.run(
        adopt_conflict_copies, context, changes.local.changes, pending
    )
    if is_rolled_back or options.direction is not Direction.PUSH:
        local_changes, deletions = await state_reset.adopt_outdated_files(
            context, local_changes, pending, is_rolled_back=is_rolled_back
        )
        pending = sorted([*pending, *deletions.items()])
    if scan_scope.paths is None and await blocking.run(_is_fresh_start, pair.ledger):
        former = FormerStates(pair, context, local_changes, dict(pending))
        await former.apply()
        local_changes, pending = former.local_changes, sorted(former.pending.items())
    finder = stale_copies.StaleCopyFinder(context, options, local_changes, pending)
    local_changes, pending = await finder.find(is_full=scan_scope.paths is None)
    if options.direction is Direction.BOTH and local_changes and pending:
        from aeorsync.folder.plan import git_merge  # noqa: PLC0415  # slow to load

        writes = not options.dry_run
        local_changes, pending = await git_merge.merge_repositories(
            context, local_changes, pending, is_rolled_back=is_rolled_back, writes=writes
        )
    if is_rolled_back:
        pair.is_rolled_back = pair.is_generation_current = False
    status = await query_version_status(context, pending, changes.remote)
    if pair.mount is not None and (status.never_seen or status.hidden):
        status = await pair.mount.correct_status(context, status, changes.remote.unreported_edits)
    if status.hidden:  # these paths no longer have a synced state
        scanned = await blocking.run(rescan)
        scan = scanned.scan
        local_changes = await blocking.run(
            adopt_conflict_copies, context, scanned.changes, pending
        )
    if pair.private is not None:
        from aeorsync.folder.observe import forgeries  # noqa: PLC0415  # loads the ciphers

        may_upload = pair.may_upload and not options.dry_run
        status = await forgeries.defer_forged_paths(
            context, pair.private, pending, status, may_upload=may_upload
        )
    return VerifiedChanges(LocalScan(local_changes, scan), pending, status)


def _is_fresh_start(ledger: Ledger) -> bool:
    return ledger.journal.fresh_start is not None


def _pending_in_scope(
    ledger: Ledger, scan_scope: ScanScope, changes: Changes
) -> list[tuple[str, bytes]]:
    """Return the pending remote changes that this pass processes. Blocking."""
    scanned = scan_scope.paths
    if scanned is None or scan_scope.all_pending:
        return ledger.pending()
    # A remote directory deletion may have been waiting for its last local entry to go.
    paths = changes.remote.paths.union(
        changes.local.changes, scanned, local.ancestor_folders(scanned)
    )
    if ledger.has_pending():
        # A change inside a directory may have been blocked by a file with the same name.
        paths = paths.union(*map(ledger.pending_inside, scanned))
    rows = ((path, ledger.pending_at(path)) for path in sorted(paths))
    return [(path, row) for path, row in rows if row is not None]
