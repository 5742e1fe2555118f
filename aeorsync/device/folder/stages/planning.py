"""The third stage of a sync pass: turns the verified changes into a plan.

`plan.planner.Planner` decides each path. This module selects the paths, leaves out those that are
ignored, and postpones the steps that must wait (`model.waits`). Blocking.
"""

from collections.abc import Container, Iterator, Mapping

import msgspec
from msgspec.structs import replace

from aeorsync.core.reconcile import SyncPolicy
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.file_content import read_files
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.local_checks import exclusions, placeholders
from aeorsync.device.folder.model import local, remote
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import Content, LocalChange, SyncedState
from aeorsync.device.folder.model.remote import PendingChanges
from aeorsync.device.folder.model.steps import Plan
from aeorsync.device.folder.model.waits import Step, Wait, subtree_test, waiting_paths
from aeorsync.device.folder.moves import repeats
from aeorsync.device.folder.observe.unseen import (
    VersionStatus,
    adopt_kept_files,
    reread_for_upload,
    withhold_hidden,
)
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.plan import (
    deleted_directories,
    ignore_files_first,
    restoring,
    shared_folders,
    unsent,
    unstorable,
    withheld,
)
from aeorsync.device.folder.plan.planner import UNCHANGED, Planner
from aeorsync.device.folder.scan.ignore import PathFilter
from aeorsync.device.folder.stages.collect import Changes
from aeorsync.device.folder.stages.stale_saves import find_doubtful_saves
from aeorsync.device.folder.stages.verify import VerifiedChanges
from aeorsync.errors import StaleError
from aeorsync.wire import limits


class PlanResult(msgspec.Struct, frozen=True):
    """A plan, and the remote changes that it leaves pending.

    Attributes:
        skipped: Paths whose remote changes are ignored or blocked by a placeholder.
        doubtful_saves: Paths whose uploads may need another base (`stages.stale_saves`).
    """

    plan: Plan
    skipped: set[str]
    doubtful_saves: frozenset[str]


class PlanBuilder:
    """Builds the plan of one pass."""

    def __init__(
        self,
        pair: SyncPair,
        scan_scope: ScanScope,
        context: PassContext,
        changes: Changes,
        verified: VerifiedChanges,
    ) -> None:
        self._pair = pair
        self._scan_scope = scan_scope
        self._context = context
        self._ledger = pair.ledger
        self._options = pair.options
        self._changes = changes
        self._verified = verified

    def build(self, *, waits_briefly: bool) -> PlanResult:
        """Return the plan for the verified changes.

        Without ``waits_briefly`` it includes steps that wait only for a program or for new rules.
        """
        pair, options, status = self._pair, self._options, self._verified.status
        # Each path is removed from this copy once it is planned or postponed.
        local_changes = dict(self._verified.local.changes)
        finder = withheld.WithheldFinder(
            self._context, options, self._verified.local.scan, local_changes
        )
        withheld_paths = finder.find(is_full=self._scan_scope.paths is None)
        if self._changes.waits:
            for path in list(filter(subtree_test(self._changes.waits), local_changes)):
                del local_changes[path]
        planner = Planner(
            SyncPolicy(options.direction, options.delete_local, options.delete_remote),
            self._changes.conflicted,
            has_execute_bits=not pair.root.remembers_modes,
        )
        is_all = self._scan_scope.paths is None or self._scan_scope.all_pending
        pending = dict(self._verified.pending)
        own_data = exclusions.find_remote_own_data(self._ledger, pending, is_all=is_all)
        # While the server's identity is in doubt, the user must decide first. Until then, versions
        # that the server has never seen are not uploaded again.
        if self._ledger.journal.server_in_doubt:
            status = VersionStatus(status.current, waits=status.waits, hidden=status.hidden)
        skipped = self._add_remote_changes(planner, local_changes, status, own_data)
        if is_all:
            pair.pending_paths.clear()
        pair.pending_paths.update(pending)
        pair.pending_paths -= skipped
        for path, change in local_changes.items():
            planner.add_path(
                path, change.synced or status.resurrected.get(path), change, UNCHANGED
            )
        unfinished = self._find_still_written(withheld_paths) if waits_briefly else []
        plan = planner.finish(
            lambda steps: [
                *withheld.withhold_uploads(self._context, withheld_paths, steps),
                *unfinished,
            ]
        )
        plan.postpone((*status.waits, *self._changes.waits))
        changes = self._verified.local.changes
        if status.waits:
            plan.postpone(
                repeats.wait_for_unseen_sources(self._context, changes, status.waits, plan)
            )
        self._restrict_plan(plan)
        plan.repeated_moves = repeats.find_moves_of_deleted(self._context, changes, plan)
        if status.never_seen:
            plan.lost_paths = status.never_seen
            plan.repeated_moves |= repeats.find_repeated_moves(self._ledger, plan)
            plan.lost_items = repeats.find_lost_items(self._ledger, plan, status.never_seen)
        elif self._changes.may_have_moves and plan.uploads and self._ledger.items.has_displaced():
            plan.lost_paths = frozenset(repeats.find_repeated_moves(self._ledger, plan))
        plan.postpone(self._find_exclusions(own_data))
        if waits_briefly:
            if plan.downloads:
                plan.postpone(self._find_open_files(plan))
            plan.postpone(ignore_files_first.wait_for_ignore_files(plan, self._ledger))
        if plan.local_deletes:
            pair.save_bases.record_deletions(plan.local_deletes)
        finder.record_missing_parent_ids()
        return PlanResult(plan, skipped, find_doubtful_saves(self._ledger, plan.uploads))

    def _add_remote_changes(
        self,
        planner: Planner,
        local_changes: dict[str, LocalChange],
        status: VersionStatus,
        own_data: Mapping[str, str],
    ) -> set[str]:
        """Plan the changed conflict copies and remote changes. Return the skipped paths."""
        report = self._changes.remote
        selection = PathFilter(self._pair.root, self._changes.rules)
        placeholder_files = placeholders.PlaceholderDetector(self._pair.root)
        is_first_sync = self._ledger.is_empty()
        blocked = waiting_paths(status.waits, Step.REMOTE_CHANGE) | status.hidden
        pending = [(path, row) for path, row in self._verified.pending if path not in blocked]
        # Local edits that the server has never seen count as if it had deleted the paths.
        lost_paths = (report.unreported_edits & status.never_seen).difference(dict(pending))
        lost = [(path, b"") for path in sorted(lost_paths)]
        left_out = self._postpone_unready_paths(local_changes, pending + lost) | status.current
        left_out |= self._add_changed_copies(planner, local_changes, pending)
        pending += lost
        skipped: set[str] = set()
        for path, row in pending:
            if path in left_out:
                continue
            change = local_changes.pop(path, None)
            if path in report.recreated:
                change = None
            synced = None if is_first_sync else self._synced_state(path, change)
            synced = synced or status.resurrected.get(path)
            state = remote.decode(row)
            is_included = selection.includes(path, is_folder=remote.is_folder(state or synced))
            is_own = own_data and local.is_within(path, own_data.keys())
            if not is_included or is_own or placeholder_files.blocks_change(path, state):
                skipped.add(path)
                continue
            # An unchanged online-only file cannot be uploaded again, so the server's state wins.
            is_local = change is not None or synced is None or not synced.fingerprint.is_online
            is_unseen = is_local and path in status.never_seen
            if is_unseen and synced is not None and change is None:
                change = reread_for_upload(self._context, path, synced, status)
            planner.add_path(path, synced, change, state, is_unseen=is_unseen)
        return skipped

    def _postpone_unready_paths(
        self, local_changes: dict[str, LocalChange], pending: PendingChanges
    ) -> frozenset[str]:
        """Read the files that changed on both sides. Return the paths left to a later pass."""
        postponed = self._postpone_recovered_paths(local_changes)
        if pending:
            postponed |= read_files_changed_remotely(self._context, local_changes, pending)
            postponed |= deleted_directories.paths_in_moved_private_stores(
                local_changes, (path for path, _ in pending)
            )
        return postponed

    def _add_changed_copies(
        self,
        planner: Planner,
        local_changes: dict[str, LocalChange],
        pending: PendingChanges,
    ) -> set[str]:
        """Plan the changed conflict copies. Return those taken out of ``local_changes``."""
        copies = {path: change.copy for path, change in local_changes.items() if change.copy}
        for path, copy in copies.items():
            planner.add_changed_copy(local_changes.pop(path), copy)
        self._add_deleted_copies(planner, pending, copies)
        return set(copies)

    def _synced_state(self, path: str, change: LocalChange | None) -> SyncedState | None:
        return self._ledger.synced_state(path) if change is None else change.synced

    def _add_deleted_copies(
        self, planner: Planner, pending: PendingChanges, known: Container[str]
    ) -> None:
        """Add the deleted conflict copies whose versions are now the visible ones.

        A partial pass may not have scanned these copies.
        """
        copies = {
            at: copy for at, copy in self._ledger.conflict_copies().items() if at not in known
        }
        rows = dict(pending) if copies else {}
        for at, copy in copies.items():
            remote_state = remote.decode(rows.get(copy.path))
            is_visible = remote_state is not None and copy.version == remote_state.version
            if (
                is_visible
                and not copy.is_provisional
                and self._context.root.fingerprint(at) is None
                and (self._pair.mount is None or self._ledger.online.is_unlinked(at))
            ):
                planner.add_changed_copy(LocalChange(at, None, copy=copy), copy)

    def _postpone_recovered_paths(self, local_changes: dict[str, LocalChange]) -> frozenset[str]:
        """Defer paths whose synced state was recorded after the scan, and return them."""
        recognised = frozenset(self._changes.remote.recovered_paths)
        self._context.remaining.retry_paths |= recognised
        for path in recognised:
            local_changes.pop(path, None)
        return recognised

    def _restrict_plan(self, plan: Plan) -> None:
        """Remove the steps that cannot succeed."""
        pair, context = self._pair, self._context
        if self._options.restore is not None:
            restoring.restrict_plan(context, self._options.restore, plan)
        if plan.downloads:
            plan.postpone(unstorable.find_unstorable(pair.root, self._ledger, plan))
            if pair.scope.is_home:
                waiting = () if self._scan_scope.paths is None else pair.problem_paths
                plan.postpone(
                    shared_folders.find_large_shares(
                        context, pair.shares, plan, waiting, pair.backlog.found_size_inside
                    )
                )
        if self._ledger.journal.hidden:
            if pair.scope.is_home:
                adopt_kept_files(context, pair.shares, plan)
            plan.postpone(withhold_hidden(context, plan))
        if plan.uploads or plan.problems:
            blocked = exclusions.block_uploads_to_private_folders(self._ledger, plan)
            plan.postpone(blocked)
            # The work must also stay here if the private folder is renamed, deleted or hidden.
            markers = {wait.path for wait in blocked}
            unsent.withhold_work(context, self._verified.local.changes, markers)

    def _find_still_written(self, withheld_paths: Container[str]) -> list[Wait]:
        """Return the waits of growing directories, and of unfinished saves in a mount."""
        pair, scanned = self._pair, self._scan_scope.paths
        if not pair.may_upload:
            return []
        changes = {
            path: change
            for path, change in self._verified.local.changes.items()
            if path not in withheld_paths
        }
        growing = pair.growing_directories.find_waits(
            self._context, pair.clock, changes, scanned, is_watching=pair.is_watching
        )
        if pair.mount is None:
            return growing
        if pair.mount.is_out_of_space:  # only uploads can free the disk
            growing = [replace(wait, covers=()) for wait in growing]
        return growing + pair.mount.find_unfinished_saves(changes)

    def _find_open_files(self, plan: Plan) -> Iterator[Wait]:
        pair = self._pair
        in_mount = () if pair.mount is None else pair.mount.paths_open_for_writing()
        return pair.open_files.find_waits(self._context, plan, pair.clock.monotonic(), in_mount)

    def _find_exclusions(self, remote_own_data: Mapping[str, str]) -> Iterator[Wait]:
        """Yield the excluded paths in the pass's scope, which would otherwise count as fixed."""
        scanned = self._scan_scope.paths
        excluded = {
            path: kind
            for path, kind in self._changes.exclusions.items()
            if scanned is None or local.is_within(path, scanned)
        }
        if excluded:
            user_rules = self._changes.rules.with_exclusions(())
            yield from exclusions.local_waits(self._pair.root, excluded, user_rules)
        if scanned is None:
            yield from exclusions.remote_waits(remote_own_data)


def read_files_changed_remotely(
    context: PassContext, local_changes: dict[str, LocalChange], pending: PendingChanges
) -> frozenset[str]:
    """Read the changed local files that also have a remote change. Blocking.

    Returns:
        The paths of files that changed again or could not be read.
    """
    some = {
        path: change.fingerprint
        for path, row in pending
        if (change := local_changes.get(path)) and change.is_unread and change.fingerprint
        if _is_worth_reading(change.fingerprint.size, change.synced, row)
    }
    results = read_files(context.root, some, keep_data=False)
    for path, data in results.contents.items():
        local_changes[path] = replace(local_changes[path], content=data, is_unread=False)
    for path, error in results.failed.items():
        del local_changes[path]
        if isinstance(error, StaleError):
            context.retry_later(path)
        else:
            context.report_problem(path, ProblemReason.UNREADABLE, error.message)
    return frozenset(results.failed)


def _is_worth_reading(size: int, synced: SyncedState | None, row: bytes) -> bool:
    """Whether a file of this size may be uploaded, or may equal its synced or remote version."""
    if size <= limits.MAX_FILE or (synced is not None and synced.fingerprint.size == size):
        return True
    state = remote.decode(row)
    return state is not None and state.size == size


def hash_possibly_moved_files(root: SafeRoot, plan: Plan) -> Plan:
    """Return the plan with the hashes of new files that may be moved ones. Blocking.

    The hashes keep a move from being counted as a deletion. Files in a renamed directory keep
    their fingerprints and are not read again, because any write would have changed their ctime.
    """
    gone = {
        delete.synced.fingerprint: delete.synced
        for delete in plan.remote_deletes
        if delete.kind is Kind.FILE
    }
    known = {
        upload.path: Content(was.content, upload.fingerprint.size, was.chunks)
        for upload in plan.uploads
        if upload.is_unread
        and (was := gone.get(upload.fingerprint))
        and was.chunks
        and not was.is_racy
    }
    sizes = {fingerprint.size for fingerprint in gone}
    some = {
        upload.path: upload.fingerprint
        for upload in plan.uploads
        if upload.is_unread and upload.path not in known and upload.fingerprint.size in sizes
    }
    # A file that could not be read is reported when it is sent.
    known |= read_files(root, some, keep_data=False).contents
    uploads = [upload.with_content(known.get(upload.path)) for upload in plan.uploads]
    return replace(plan, uploads=uploads)
