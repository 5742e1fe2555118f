"""One sync pass: compares both sides, syncs them and returns the remaining work.

    observe    stores the remote changes since the cursor in the ledger, then the new cursor
    scan       concurrently finds the local paths that differ from their synced state
    verify     asks the server about versions that may be stale, lost or hidden from this user
    plan       chooses the steps for each path (`folder.plan`, using `core.reconcile`)
    guard      holds mass deletions until the user decides (`plan.deletion_limit`)
    execute    downloads, uploads, sends edited conflict copies, then writes new copies

The next pass handles paths that changed during this one, the server's report of this pass's
commits, and large files that are transferred in the background (`transfers`). An interrupted pass
can be repeated, because the ledger holds the remote changes and the synced state.

The scan does not read files that have certainly changed. The pass reads those whose content the
plan needs and keeps only their hashes. The upload reads the files again.
"""

import asyncio
from collections.abc import Container
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from aeorsync.core.reconcile import Direction, Policy
from aeorsync.core.versions import Kind
from aeorsync.errors import StaleError
from aeorsync.folder.conflicts import (
    adopt_conflict_copies,
    push_copy_edits,
    update_conflict_copies,
)
from aeorsync.folder.context import PassContext, PassStats, RemainingWork, Urgency
from aeorsync.folder.disk import directory_ids, identity, temp_names
from aeorsync.folder.disk.file_content import read_files
from aeorsync.folder.disk.leftovers import clean_temp_files, delete_obsolete_partials
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.download.local_writer import LocalWriter, apply_case_renames
from aeorsync.folder.download.pull import pull
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.model import local, remote
from aeorsync.folder.model.events import Noted, Problem, ProblemReason, Report
from aeorsync.folder.model.local import Content, LocalChange
from aeorsync.folder.model.options import Options
from aeorsync.folder.model.remote import RemoteScope, Server
from aeorsync.folder.model.steps import Plan
from aeorsync.folder.observe import exclusions, interrupted, placeholders, state_reset
from aeorsync.folder.observe.changes import RemoteChangeReader
from aeorsync.folder.observe.private_folders import PrivateFolders
from aeorsync.folder.observe.state_reset import RelativeAge
from aeorsync.folder.observe.unseen import (
    VersionStatus,
    query_version_status,
    recheck_hidden,
    reread_for_upload,
    withhold_hidden,
)
from aeorsync.folder.plan import (
    deleted_directories,
    git_merge,
    ignore_files_first,
    restoring,
    stale_copies,
    withheld,
)
from aeorsync.folder.plan.deletion_limit import DeletionGuard
from aeorsync.folder.plan.dry_run import report_plan
from aeorsync.folder.plan.plan import UNCHANGED, Planner
from aeorsync.folder.plan.settling import GrowingDirectories
from aeorsync.folder.scan.ignore import Ignore, Selection
from aeorsync.folder.scan.scan import Scan
from aeorsync.folder.transfers import TransferManager
from aeorsync.folder.upload.push import push
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.task_group import end

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer


class ScanScope(msgspec.Struct, frozen=True):
    """The paths and sides that a pass examines.

    Attributes:
        reason: Why the pass runs. See `events.PassStarted`.
        paths: Local paths to scan, or None for all paths.
        remote: Whether to request changes from the server.
        all_pending: Whether to also process every remote change that is pending in the ledger, as
            after an interrupted pass.
    """

    reason: str = "start"
    paths: frozenset[str] | None = None
    remote: bool = True
    all_pending: bool = False


class SyncPair(msgspec.Struct):
    """A local folder, its path on a server, and the state that all their passes share.

    Attributes:
        private: The same object as ``server`` if the folder is private, otherwise None.
        private_folders: Recognizes this machine's private folders on disk.
        is_watching: Whether the folder is watched. If so, a mass deletion is held while other
            changes continue to sync. In a single run it stops the run.
        temps_cleaned: Whether the temporary files of earlier runs were cleaned up.
        ledger_checked: Whether this run has discarded the synced state that became unreliable
            since the last run.
        is_rolled_back: Whether the folder or its ledger was restored to an older state, and the
            server has not yet been asked which files are outdated.
        is_generation_current: Whether nothing was synced since the folder's generation was
            incremented, and that generation matches the ledger's.
        tries: For each path, the number of consecutive passes during which it changed.
        problem_paths: Paths that were reported as problems.
        waiting: Paths that are not ignored and may still have a pending remote change.
        settling: New directories that are not uploaded until they stop growing.
    """

    root: SafeRoot
    ledger: Ledger
    server: Server
    scope: RemoteScope
    options: Options
    clock: WallClock
    traffic: TransferManager
    private: "PrivateServer | None" = None
    private_folders: PrivateFolders = msgspec.field(default_factory=PrivateFolders)
    is_watching: bool = False
    temps_cleaned: bool = False
    ledger_checked: bool = False
    is_rolled_back: bool = False
    is_generation_current: bool = True
    tries: dict[str, int] = msgspec.field(default_factory=dict)
    problem_paths: set[str] = msgspec.field(default_factory=set)
    waiting: set[str] = msgspec.field(default_factory=set)
    settling: GrowingDirectories = msgspec.field(default_factory=GrowingDirectories)


class SyncPass:
    """One comparison of both sides, and the changes that result from it."""

    _last_scan: Scan

    def __init__(
        self,
        pair: SyncPair,
        scan_scope: ScanScope,
        report: Report,
        stats: PassStats,
        urgency: Urgency,
    ) -> None:
        self._pair = pair
        self._scan_scope = scan_scope
        self._context = PassContext(
            pair.root,
            pair.ledger,
            pair.server,
            pair.scope,
            report,
            0,  # set by `_prepare`, since reading the clock may access the disk
            pair.traffic,
            stats,
            urgency,
            pair.tries,
        )
        self._ledger = pair.ledger
        self._options = pair.options
        self._sends = pair.options.direction is not Direction.PULL
        self._problems: list[Problem] = []
        self._conflicted: set[str] = set()
        self._needs_listing = False
        self._excluded_subtrees: dict[str, str] = {}
        self._new_excluded_subtrees: dict[str, str] = {}
        self._has_new_placeholders = False
        self._remote_excluded_subtrees: dict[str, str] = {}
        self._has_listed = False
        self._skipped: set[str] = set()
        self._rules = Ignore.parse(
            pair.options.include, pair.options.exclude, self._problems.append
        )

    async def run(self) -> RemainingWork:
        """Sync both sides and return the remaining work.

        Raises the same errors as `FolderSync.run_once`.
        """
        traffic, remaining = self._pair.traffic, self._context.remaining
        arrived = traffic.pop_finished()
        if self._scan_scope.paths is not None:
            self._scan_scope = replace(self._scan_scope, paths=self._scan_scope.paths | arrived)
        try:
            await self._run()
        except BaseException:
            traffic.put_back(arrived)
            raise
        # A pass that requests a full pass has planned nothing, so finished transfers must wait.
        left = arrived if remaining.needs_full_pass else arrived.intersection(remaining.deferred)
        traffic.put_back(left)
        traffic.discard_finished(arrived - left)
        self._count_tries()
        remaining.root_hash = await bridge.run(lambda: self._ledger.journal.cursor or "")
        return remaining

    def _count_tries(self) -> None:
        """Report paths that keep changing."""
        again, tries = self._context.remaining.retry_paths, self._pair.tries
        for path in self._context.stats.synced_paths - again:
            tries.pop(path, None)
        for path in again:
            tries[path] = tries.get(path, 0) + 1
            if self._context.keeps_changing(path):
                text = "it is being changed or used by a program; it will be checked again"
                self._context.report_problem(path, ProblemReason.CHANGING, text)

    async def _run(self) -> None:
        await bridge.run(self._prepare)
        local_changes, new_remote_paths = await self._collect_changes()
        if self._pair.private is None:
            await exclusions.require_not_converted(self._context)
        if await bridge.run(self._selection_changed, local_changes) or await bridge.run(
            restoring.forget_missing, self._ledger, self._options.restore, local_changes.values()
        ):
            self._context.remaining.needs_full_pass = True
            return
        local_changes, waiting, response = await self._verify_with_server(
            local_changes, new_remote_paths
        )
        plan = await bridge.run(self._plan, local_changes, waiting, response)
        await self._report_problems()
        if plan.remote_deletes:
            await bridge.run(read_moved, self._context.root, plan)
        is_dry = self._options.dry_run
        if (
            not is_dry
            and plan.local_deletes
            and await bridge.run(apply_case_renames, self._context, plan)
        ):
            self._context.remaining.needs_full_pass = True
            return
        scanned, is_watching = self._scan_scope.paths, self._pair.is_watching
        guard = DeletionGuard(
            self._context, self._options, plan, response, scanned=scanned, is_watching=is_watching
        )
        may_continue = await guard.check()
        if may_continue:
            await bridge.run(self._plan_deleted_directories, plan)
        if is_dry:
            report_plan(self._context, plan)
        if is_dry or not may_continue:
            return
        await self._cancel_obsolete_transfers(plan)
        with self._pair.traffic.prioritize_small_files():
            await self._execute_plan(plan)
        await guard.finish()
        await bridge.run(stale_copies.report_removed, self._context)
        await bridge.run(self._remove_stale_temps)
        self._rescan_kept_folders(plan)
        if self._scan_scope.paths is None:
            await bridge.run(directory_ids.store_missing_ids, self._pair.root, self._ledger)

    async def _collect_changes(self) -> tuple[dict[str, LocalChange], set[str]]:
        """Return the local changes and the paths that the server reports as changed."""
        if not self._scan_scope.remote:
            return await bridge.run(self._scan), set()
        # This must precede the scan, which compares the disk with the synced state.
        await interrupted.recover_commits(self._context)
        if self._scan_scope.paths is None:
            await recheck_hidden(self._context)
        if (
            self._scan_scope.all_pending or not self._pair.temps_cleaned
        ) and not self._options.dry_run:
            self._context.placed = await bridge.run(
                interrupted.find_unrecorded_downloads, self._context
            )
        # The scan forgets newly ignored paths; only then does a listing store them as pending.
        scans_first = self._needs_listing and not await bridge.run(self._ledger.is_empty)
        local_changes = await bridge.run(self._scan) if scans_first else None
        observer = RemoteChangeReader(self._context, self._conflicted, sends=self._sends)
        observing = asyncio.create_task(observer.run())
        try:
            local_changes = (
                await bridge.run(self._scan) if local_changes is None else local_changes
            )
            new_remote_paths = await observing
            self._has_listed = observer.has_listed
            return local_changes, new_remote_paths
        finally:
            await end([observing])

    async def _verify_with_server(
        self, local_changes: dict[str, LocalChange], new_remote_paths: set[str]
    ) -> tuple[dict[str, LocalChange], list[tuple[str, bytes]], VersionStatus]:
        """Ask the server about versions that may be stale, lost or hidden from this user.

        Returns:
            The updated local changes, the pending remote changes and the server's response.
        """
        remote_changes, pair = (
            await bridge.run(self._pending, local_changes, new_remote_paths),
            self._pair,
        )
        await bridge.run(adopt_conflict_copies, self._context, local_changes, remote_changes)
        if pair.is_rolled_back or self._options.direction is not Direction.PUSH:
            gone = await state_reset.adopt_outdated_files(
                self._context, local_changes, remote_changes, is_rolled_back=pair.is_rolled_back
            )
            remote_changes = sorted([*remote_changes, *gone.items()])
        stale = stale_copies.StaleCopyFinder(
            self._context, self._options, local_changes, remote_changes
        )
        remote_changes = await stale.find(is_full=self._scan_scope.paths is None)
        if self._options.direction is Direction.BOTH:
            writes = not self._options.dry_run
            remote_changes = await git_merge.merge_repositories(
                self._context,
                local_changes,
                remote_changes,
                is_rolled_back=pair.is_rolled_back,
                writes=writes,
            )
        if pair.is_rolled_back:
            pair.is_rolled_back = pair.is_generation_current = False
        response = await query_version_status(self._context, remote_changes)
        if response.hidden:  # these paths no longer have a synced state
            local_changes = await bridge.run(self._scan)
            await bridge.run(adopt_conflict_copies, self._context, local_changes, remote_changes)
        if pair.private is not None:
            from aeorsync.folder.observe import forgeries  # noqa: PLC0415  # loads the ciphers

            sends = self._sends and not self._options.dry_run
            response = await forgeries.defer_forged_paths(
                self._context, pair.private, remote_changes, response, sends=sends
            )
        return local_changes, remote_changes, response

    async def _report_problems(self) -> None:
        """Report the skipped paths, unless a full pass follows that will report them."""
        if not self._context.remaining.needs_full_pass:
            self._context.report_problems(self._problems)
        if self._scan_scope.paths is None:
            rules = self._rules.without(())
            here = await bridge.run(
                exclusions.local_problems, self._pair.root, self._excluded_subtrees, rules
            )
            self._context.report_problems(
                here + exclusions.remote_problems(self._remote_excluded_subtrees)
            )

    def _plan_deleted_directories(self, plan: Plan) -> None:
        """Add steps for the ignored files in deleted directories."""
        selection = Selection(self._pair.root, self._rules)
        deleted_directories.plan_remote(self._ledger, selection, plan)
        deleted_directories.plan_local(self._pair.root, self._ledger, selection, plan)

    def _rescan_kept_folders(self, plan: Plan) -> None:
        """Have folders scanned whose status depends on contents that this pass has not seen."""
        scanned, stats = self._scan_scope.paths, self._context.stats
        if scanned is None:
            return
        paths = [step.path for step in plan.local_deletes if step.path in stats.problems]
        paths += sorted(stats.synced_paths & self._pair.problem_paths)
        self._context.remaining.deferred += [
            path for path in paths if scanned.isdisjoint(local.path_and_ancestors(path))
        ]

    async def _execute_plan(self, plan: Plan) -> None:
        # Most passes find nothing to do.
        context = self._context
        context.report_problems(plan.problems)
        context.conflict_updates.update(plan.conflict_updates)
        await bridge.run(self._record_equal, plan)
        first, last = deleted_directories.split_at_conflicts(plan)
        if first.downloads or first.local_deletes:
            await pull(context, first, self._pair.clock)
        if plan.uploads or plan.remote_deletes:
            await push(context, plan)
        # An edited copy is committed together with the version that readers see, which `push` may
        # replace: so `push` comes first.
        if plan.copy_edits:
            deletes = self._sends and self._options.delete_remote
            await push_copy_edits(context, plan.copy_edits, pushes=self._sends, deletes=deletes)
        if plan.conflict_updates:
            await update_conflict_copies(
                context,
                LocalWriter(context, self._pair.clock),
                plan.conflict_updates,
                pushes=self._sends,
            )
        if last.downloads or last.local_deletes:
            await pull(context, last, self._pair.clock)

    async def _cancel_obsolete_transfers(self, plan: Plan) -> None:
        """Stop transfers of large files that were deleted, moved or ignored meanwhile."""
        if self._context.remaining.needs_full_pass:
            return
        scanned, traffic = self._scan_scope.paths, self._pair.traffic
        traffic.uploads.cancel_except({upload.path for upload in plan.uploads}, scanned)
        if scanned is None:
            traffic.downloads.cancel_except({download.path for download in plan.downloads})
        elif self._scan_scope.remote and traffic.downloads:
            paths, change_of = [one.path for one in traffic.downloads], self._ledger.pending_at
            waiting = await bridge.run(lambda: {at for at in paths if change_of(at) is not None})
            traffic.downloads.cancel_except(waiting)

    def _record_equal(self, plan: Plan) -> None:
        """Record paths at which both sides are equal."""
        # Mark the folder before recording any state, so no other folder is mistaken for it.
        identity.store_id(self._ledger, self._pair.root.ensure_id())
        self._context.record_scanned(plan.state_updates)

    # Scanning

    def _prepare(self) -> None:
        """Load the conflicts and ignore rules, and reset the cursor if the patterns changed.

        With different patterns other paths are synced, so the server must list everything again.
        """
        self._context.began_ns = self._pair.clock.now_ns()
        self._ledger.detect_external_writes()
        private_folders = self._pair.private_folders
        private_folders.refresh()
        if self._pair.private is None:
            private_folders.require_outside(self._pair.root.path)
        self._excluded_subtrees = exclusions.refresh(
            self._pair.root, self._ledger, private_folders.is_private
        )
        rules = replace(self._rules, is_private=private_folders.is_private)
        self._rules = rules.without(self._excluded_subtrees)
        if not self._pair.ledger_checked:
            self._discard_unreliable_state()
            self._pair.ledger_checked = True
        self._conflicted = self._ledger.conflicted()
        self._rules = replace(self._rules, copies=ignore_files_first.copies(self._ledger))
        salt = self._rules.salt.hex()
        journal = self._ledger.journal
        if journal.rules != salt:
            with self._ledger.transaction():
                journal.cursor, journal.rules = None, salt
                state_reset.begin_fresh_start(self._ledger)
        self._needs_listing = journal.cursor is None

    def _discard_unreliable_state(self) -> None:
        pair, ledger = self._pair, self._ledger
        key = state_reset.generation_key(ledger, pair.scope)
        age = state_reset.compare_generations(pair.root, ledger, key) if key else RelativeAge.SAME
        needed = state_reset.find_reset_reasons(ledger, self._options, age)
        if needed.is_needed:
            self._rules = replace(self._rules, copies=ignore_files_first.copies(ledger))
            scan = self._new_scan()
            local_changes = list(scan.all())
            problems: list[Problem] = []
            if scan.temps and not self._options.dry_run:
                # The cleanup needs the synced state to identify files that were moved aside.
                self._clean_temp_files(scan)
                problems = list(self._problems)
                local_changes = list(self._new_scan().all())
            state_reset.discard_unreliable(ledger, needed, local_changes)
            self._problems[:] = problems
        if not self._options.dry_run:
            ledger.journal.deletions = state_reset.deletion_flags(self._options)
        pair.is_rolled_back = age is not RelativeAge.SAME
        if pair.is_rolled_back:
            text = f"{age.value}: both sides will be compared again"
            self._context.report(Noted("", text))

    def _selection_changed(self, local_changes: dict[str, LocalChange]) -> bool:
        """Whether the set of synced paths changed during this pass, so that it must restart.

        Newly found excluded subtrees are recorded, and the next pass compares without them.
        """
        found = self._new_excluded_subtrees | exclusions.find_outside_links(
            self._pair.root, self._ledger, local_changes.values()
        )
        exclusions.record(self._ledger, found)
        if self._has_new_placeholders:
            self._ledger.journal.cursor = None
        files, paths, is_anew = self._rules.files, self._scan_scope.paths, self._needs_listing
        if ignore_files_first.has_new_rules(self._ledger, files, paths, needs_listing=is_anew):
            return True
        # Paths that are synced again are listed again, and a partial scan may miss them.
        needs_all = is_anew or self._has_listed or bool(self._ledger.journal.remote_gone)
        return bool(found) or self._has_new_placeholders or (needs_all and paths is not None)

    def _scan(self) -> dict[str, LocalChange]:
        pair = self._pair
        if self._scan_scope.paths and not pair.root.has_reliable_timestamps:
            # These files may have been written without a change to their timestamps.
            self._ledger.mark_racy(self._scan_scope.paths)
        scan, found = self._run_scan()
        is_swept = False
        if not pair.temps_cleaned and self._scan_scope.paths is None:
            pair.temps_cleaned = True
            if scan.temps and not self._options.dry_run:
                self._clean_temp_files(scan)
                is_swept = True
        # This must follow the cleanup, which identifies temporary files by the synced state.
        placed = self._context.placed
        if placed:
            self._ledger.record(placed.items())
        if interrupted.forget_replaced(self._ledger, pair.root) or is_swept or placed:
            _, found = self._run_scan()
        return found

    def _run_scan(self) -> tuple[Scan, dict[str, LocalChange]]:
        scan, paths = self._new_scan(), self._scan_scope.paths
        local_changes = scan.all() if paths is None else scan.some(paths)
        found = {found.path: found for found in local_changes}
        self._new_excluded_subtrees, self._last_scan = scan.exclusions, scan
        self._context.stats.unscanned |= scan.unread
        exclusions.keep_parent_directories(self._ledger, self._excluded_subtrees, found)
        self._has_new_placeholders |= placeholders.filter_local_changes(
            self._pair.root, self._ledger, found
        )
        return scan, found

    def _clean_temp_files(self, scan: Scan) -> None:
        self._drop_obsolete_parts()
        # Another scan follows, so only the problems of the cleanup are kept.
        self._problems[:] = clean_temp_files(
            self._pair.root, self._ledger, scan.temps, self._pair.clock
        )

    def _drop_obsolete_parts(self) -> None:
        delete_obsolete_partials(
            self._pair.root, self._ledger, self._pair.traffic.downloads.__contains__
        )

    def _remove_stale_temps(self) -> None:
        """Delete our partial downloads of ignored files, and those that moved with a folder."""
        pair, ledger, temps = self._pair, self._ledger, self._last_scan.temps
        self._drop_obsolete_parts()
        if pair.traffic.downloads:
            return
        for part in ledger.parts():
            if part.path in self._skipped:
                ledger.end_part(part.path)
                temps.append(local.join(local.parent(part.path), part.temp))
        ours = temp_names.TempName(pair.root.tag, "s")
        staged = [path for path in temps if temp_names.parse(local.name(path)) == ours]
        if staged:
            clean_temp_files(pair.root, ledger, staged, pair.clock)

    def _new_scan(self) -> Scan:
        pair = self._pair
        return Scan(pair.root, self._ledger, self._rules, pair.clock, self._problems.append)

    # Planning

    def _plan(
        self,
        local_changes: dict[str, LocalChange],
        remote_changes: list[tuple[str, bytes]],
        response: VersionStatus,
    ) -> Plan:
        options = self._options
        policy = Policy(options.direction, options.delete_local, options.delete_remote)
        notes, growing = self._not_to_upload(local_changes)
        planner = Planner(policy, self._conflicted, notes.keys() | growing)
        selection = Selection(self._pair.root, self._rules)
        elsewhere = placeholders.Placeholders(self._pair.root)
        is_all = self._scan_scope.paths is None or self._scan_scope.all_pending
        self._remote_excluded_subtrees = exclusions.find_remote_own_data(
            self._ledger, dict(remote_changes), is_all=is_all
        )
        is_new = self._ledger.is_empty()
        if is_all:
            self._pair.waiting.clear()
        self._pair.waiting.update(path for path, _ in remote_changes)
        # While the server's identity is in doubt, the user must decide first. Until then, versions
        # that the server has never seen are not uploaded again.
        if self._ledger.journal.server_in_doubt:
            response = VersionStatus(response.current, late=response.late, hidden=response.hidden)
        aside = response.late | response.hidden
        remote_changes = [(path, row) for path, row in remote_changes if path not in aside]
        left = self._postpone_recognised(local_changes)
        left |= (
            read_files_changed_remotely(self._context, local_changes, remote_changes)
            | response.current
        )
        left |= deleted_directories.in_moved_stores(
            local_changes, (path for path, _ in remote_changes)
        )
        copies = {
            path: found.copy for path, found in local_changes.items() if found.copy is not None
        }
        for path, copy in copies.items():
            planner.add_copy(local_changes.pop(path), copy)
        self._add_gone_copies(planner, remote_changes, copies)
        # Our own edits that the server has never seen count as if it had deleted the paths.
        lost = (self._context.unreported_edits & response.unseen).difference(
            path for path, _ in remote_changes
        )
        for path, row in (*remote_changes, *((path, b"") for path in sorted(lost))):
            if path in left or path in copies:
                continue
            found = local_changes.pop(path, None)
            found = None if path in self._context.recreated else found
            synced = (
                None
                if is_new
                else self._ledger.synced_state(path)
                if found is None
                else found.synced
            )
            synced = synced or response.resurrected.get(path)
            state = remote.decode(row)
            is_selected = selection.includes(path, is_folder=remote.is_folder(state or synced))
            if (
                self._remote_excluded_subtrees
                and not self._remote_excluded_subtrees.keys().isdisjoint(
                    local.path_and_ancestors(path)
                )
            ):
                is_selected = False
            if is_selected and not elsewhere.blocks_change(path, state):
                is_unseen = path in response.unseen
                if is_unseen and synced is not None:
                    found = found or reread_for_upload(self._context, path, synced, response)
                planner.add(path, synced, found, state, is_unseen=is_unseen)
            else:
                self._skipped.add(path)
        self._pair.waiting -= self._skipped
        for path, found in local_changes.items():
            planner.add(path, found.synced or response.resurrected.get(path), found, UNCHANGED)
        plan = self._finish(planner)
        if not self._context.remaining.needs_full_pass:  # else the next pass reports them
            withheld.report(
                self._context, (notes[path] for path in planner.skipped & notes.keys())
            )
        return plan

    def _not_to_upload(
        self, local_changes: dict[str, LocalChange]
    ) -> tuple[dict[str, str], set[str]]:
        """Return the withheld paths with their notes, and the paths in growing directories."""
        pair, context, scanned = self._pair, self._context, self._scan_scope.paths
        withholding = withheld.WithheldFinder(
            context, self._options, self._last_scan, local_changes
        )
        notes = withholding.find(is_full=scanned is None)
        if self._options.dry_run or not self._sends:
            return notes, set()
        others = {path: one for path, one in local_changes.items() if path not in notes}
        is_watching = pair.is_watching
        growing = pair.settling.postpone(
            context, pair.clock, others, scanned, is_watching=is_watching
        )
        return notes, growing

    def _add_gone_copies(
        self, planner: Planner, waiting: list[tuple[str, bytes]], known: Container[str]
    ) -> None:
        """Add the deleted conflict copies whose versions are now the visible ones.

        A partial pass may not have scanned these copies.
        """
        copies = {at: copy for at, copy in self._ledger.copies().items() if at not in known}
        rows = dict(waiting) if copies else {}
        for at, copy in copies.items():
            shown = remote.decode(rows.get(copy.path, b""))
            is_shown = shown is not None and copy.version == shown.version
            if is_shown and not copy.is_provisional and self._context.root.fingerprint(at) is None:
                planner.add_copy(LocalChange(at, None, copy=copy), copy)

    def _postpone_recognised(self, local_changes: dict[str, LocalChange]) -> frozenset[str]:
        """Defer paths whose synced state was recorded after the scan, and return them."""
        recognised = frozenset(self._context.recognised)
        self._context.remaining.retry_paths |= recognised
        for path in recognised:
            local_changes.pop(path, None)
        return recognised

    def _finish(self, planner: Planner) -> Plan:
        plan = planner.finish()
        if self._options.restore is not None:
            restoring.restrict(self._context, self._options.restore, plan)
        if not self._options.dry_run and ignore_files_first.prioritize(plan, self._ledger):
            self._ledger.journal.cursor = None
            self._context.remaining.needs_full_pass = True
        if plan.uploads:
            withhold_hidden(self._context, plan)
        if plan.uploads or plan.problems:
            exclusions.block_uploads_to_private_folders(self._context, plan)
        return plan

    def _pending(
        self, local_changes: dict[str, LocalChange], new_remote_paths: set[str]
    ) -> list[tuple[str, bytes]]:
        if self._scan_scope.paths is None or self._scan_scope.all_pending:
            return self._ledger.pending()
        scanned = self._scan_scope.paths
        # A remote directory deletion may have been waiting for its last local entry to go.
        paths = new_remote_paths | local_changes.keys() | scanned | local.folders_above(scanned)
        if self._ledger.has_pending():
            # A change inside a directory may have been blocked by a file with the same name.
            paths = paths.union(*map(self._ledger.pending_inside, scanned))
        rows = ((path, self._ledger.pending_at(path)) for path in sorted(paths))
        return [(path, row) for path, row in rows if row is not None]


def read_files_changed_remotely(
    context: PassContext, local_changes: dict[str, LocalChange], waiting: list[tuple[str, bytes]]
) -> frozenset[str]:
    """Read the changed local files that also have a remote change. Blocking.

    Returns:
        The paths of files that changed again or could not be read.
    """
    some = {
        path: found.fingerprint
        for path, _ in waiting
        if (found := local_changes.get(path)) and found.is_unread and found.fingerprint
    }
    fresh = read_files(context.root, some, keep_data=False)
    for path, data in fresh.contents.items():
        local_changes[path] = replace(local_changes[path], content=data, is_unread=False)
    for path, error in fresh.failed.items():
        del local_changes[path]
        if isinstance(error, StaleError):
            context.remaining.retry_paths.add(path)
        else:
            context.report_problem(path, ProblemReason.UNREADABLE, error.message)
    return frozenset(fresh.failed)


def read_moved(root: SafeRoot, plan: Plan) -> None:
    """Read new files that may be moved ones, so a move is not counted as a deletion.

    Blocking. Files in a renamed directory keep their fingerprints and are not read again, because
    any write would have changed their ctime.
    """
    gone = {
        drop.synced.fingerprint: drop.synced
        for drop in plan.remote_deletes
        if drop.kind is Kind.FILE
    }
    known = {
        upload.path: Content(was.content, upload.fingerprint.size, was.chunks)
        for upload in plan.uploads
        if upload.is_unread
        and (was := gone.get(upload.fingerprint))
        and was.chunks
        and not was.is_racy
    }
    sizes = {scan_scope.size for scan_scope in gone}
    some = {
        upload.path: upload.fingerprint
        for upload in plan.uploads
        if upload.is_unread and upload.path not in known and upload.fingerprint.size in sizes
    }
    # A file that could not be read is reported when it is sent.
    known |= read_files(root, some, keep_data=False).contents
    plan.uploads = [upload.with_content(known.get(upload.path)) for upload in plan.uploads]
