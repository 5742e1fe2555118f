"""One sync pass: compares both sides, syncs them and returns the remaining work.

Each side is compared with the *synced state*, which the ledger stores for every path. The stages
run in this order, and each takes the result of those before it:

    collect    scans the folder and reads the remote changes (`stages.collect`)
    shares     brings back the shares that were removed from the disk (`stages.shares`)
    follow     renames moved items as a whole, and then collects again (`stages.follow`)
    siblings   sends the moves to and from other synced folders (`stages.sibling_moves`)
    verify     corrects changes that are stale, lost or hidden from this user (`stages.verify`)
    plan       chooses the steps, and postpones those that wait (`stages.planning`)
    offer      sends what a damaged server needs of the files to give up (`stages.last_copies`)
    report     tells the server which items have vanished (`moves.vanished`)
    guard      holds mass deletions until the user decides (`guard.deletion_guard`)
    order      lets deletions wait for the files that may replace them (`stages.waiting_deletions`)
    execute    downloads, uploads and updates conflict copies (`stages.execute`)
    clean up   removes obsolete temporary files
    repair     sends the content that the server has lost (`stages.repair`)

A stage returns the paths that must wait (`model.waits`), and whether a full pass has to follow.
Only this module acts on that. Statistics, errors and paths that changed during a step go into the
`PassContext`. A *full pass* scans the whole folder (``ScanScope.paths`` is None). Other passes
scan only the given paths. A *dry run* reports the plan instead of executing it.

The next pass handles paths that changed during this one, the server's report of this pass's
commits, and large files that are transferred in the background (`transfers`). A pass with very
many additions leaves them to later passes, which each sync one *slice* (`stages.set_aside`). An
interrupted pass can be repeated, because the ledger holds the remote changes and the synced state.

The scan does not read files that have certainly changed. The pass reads those whose content the
plan needs and keeps only their hashes. The upload reads the files again.
"""

import asyncio
from collections.abc import Container, Iterable
from contextlib import nullcontext, suppress
from typing import Final

from msgspec.structs import replace

from aeorsync.device.folder.context import PassContext, PassStats, RemainingWork, UrgentChanges
from aeorsync.device.folder.disk import directory_ids, temp_names
from aeorsync.device.folder.disk.temp_cleanup import clean_temp_files, delete_obsolete_partials
from aeorsync.device.folder.download.renamed import reassign_partials
from aeorsync.device.folder.download.respelling import apply_case_renames, find_unblocked_twins
from aeorsync.device.folder.guard import leftovers
from aeorsync.device.folder.guard.deletion_guard import DeletionGuard
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.ledger import deselected
from aeorsync.device.folder.ledger.registry import ARRIVAL_SUFFIX, DEPARTURE_SUFFIX, FolderRecord
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import (
    Planned,
    PlannedAction,
    ProblemReason,
    Report,
)
from aeorsync.device.folder.model.local import LocalChanges
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import LARGE_SHARE, OUTSIDE_LINK, Until, Wait
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.plan import deleted_directories, shared_folders
from aeorsync.device.folder.plan.ignore_files_first import has_deleted_rules
from aeorsync.device.folder.scan import same_file
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.stages import planning, stale_saves, waiting_deletions
from aeorsync.device.folder.stages.collect import ChangeCollector, Changes, is_of_directory
from aeorsync.device.folder.stages.shares import check_shares
from aeorsync.device.folder.stages.verify import VerifiedChanges, verify_changes
from aeorsync.errors import AeorError, UnexpectedResponseError
from aeorsync.runtime import blocking

_MAX_MOVE_ROUNDS: Final = 20
"""Moves that depend on each other need one round each. Further ones wait for the next pass."""
_REFILL_POLL_NS: Final = 100_000_000


class SyncPass:
    """One comparison of both sides, and the changes that result from it."""

    def __init__(
        self,
        pair: SyncPair,
        scan_scope: ScanScope,
        report: Report,
        stats: PassStats,
        urgent_changes: UrgentChanges,
    ) -> None:
        self._pair = pair
        self._scan_scope = scan_scope
        self._context = PassContext(
            pair.root,
            pair.ledger,
            pair.server,
            pair.scope,
            report,
            0,  # set by the collect stage, since reading the clock may access the disk
            pair.transfers,
            stats,
            urgent_changes,
            pair.tries,
            save_bases=pair.save_bases,
            lender=pair.lender,
            generation=pair.generation,
        )
        self._ledger = pair.ledger
        self._options = pair.options
        self._rescanned_sources: set[str] = set()
        self._moved_between_folders: set[str] = set()

    async def run(self) -> RemainingWork:
        """Sync both sides and return the remaining work.

        Raises the same errors as `FolderSync.run_once`.
        """
        transfers, remaining = self._pair.transfers, self._context.remaining
        if self._scan_scope.reason == "retry":
            transfers.requeue_finished(transfers.discard_interrupted())
        finished = transfers.pop_finished()
        # The last pass may have claimed some.
        offered = {
            path for path in finished if path in transfers.uploads or path in transfers.downloads
        }
        if self._scan_scope.paths is not None:
            paths = self._scan_scope.paths | finished | transfers.read_ahead.paths
            paths |= self._pair.moved_out_of_sight | self._pair.waiting_for_moves
            paths |= waiting_deletions.find_deletions_behind(self._pair, paths)
            self._scan_scope = replace(self._scan_scope, paths=paths)
        try:
            # An edit that the server has lost is planned only by a pass that reads its changes.
            if offered and await blocking.run(self._unreported_among, offered):
                self._scan_scope = replace(self._scan_scope, remote=True)
            remaining.needs_full_pass = await self._run_and_repair()
        except BaseException:
            transfers.requeue_finished(finished)
            raise
        if self._pair.backlog.is_in_use:
            await blocking.run(self._end_slice)
        # A pass that requests a full pass has planned nothing, so finished transfers must wait.
        unclaimed = (
            finished if remaining.needs_full_pass else finished.intersection(remaining.deferred)
        )
        transfers.requeue_finished(unclaimed)
        transfers.discard_finished(offered - unclaimed)
        transfers.read_ahead.end_pass()
        blocked = await blocking.run(self._blocked_by_copies) if remaining.retry_paths else set()
        self._report_changing_paths(blocked)
        # The cursor is the root hash of the last server state that the pass has read.
        remaining.root_hash = await blocking.run(lambda: self._ledger.journal.cursor or "")
        return remaining

    def _accept_additions(self, verified: VerifiedChanges, plan: Plan) -> None:
        """Let later passes sync what this one has set aside. Blocking."""
        backlog = self._pair.backlog
        for wait in plan.waits:
            if wait.reason is LARGE_SHARE:
                backlog.discard_found_inside(wait.path)
        if verified.fresh_start is not None:
            backlog.fresh_start = verified.fresh_start
        if backlog.has_found:
            self._pair.wide_scan_ns = self._context.began_ns
        backlog.accept_found(replaces_all=self._scan_scope.paths is None)

    def _end_slice(self) -> None:
        """Remove the additions that this pass has dealt with from the backlog. Blocking."""
        backlog, remaining = self._pair.backlog, self._context.remaining
        if not remaining.needs_full_pass:
            # The interrupted part of a slice keeps its place in the backlog.
            unfinished = backlog.waiting_among(remaining.deferred)
            remaining.deferred = [path for path in remaining.deferred if path not in unfinished]
            additions = self._scan_scope.additions
            backlog.remove([one for one in additions if one.path not in unfinished])
            if backlog:
                return
        elif backlog:
            backlog.dropped = dict(backlog.left)
        # Only now is it known whether the key could sync nothing at all.
        if backlog.fresh_start is not None:
            leftovers.repeat_if_refused(self._context, backlog.fresh_start)
        backlog.clear()

    def _unreported_among(self, paths: set[str]) -> set[str]:
        """Return the paths with an own change that the server has yet to report. Blocking."""
        return {path for path in paths if path in self._ledger.journal.unreported_changes}

    def _blocked_by_copies(self) -> set[str]:
        """Return the server's files whose paths hold conflict copies on this disk. Blocking."""
        copies = self._context.remaining.retry_paths.intersection(self._ledger.conflict_copies())
        return set(filter(self._ledger.pending_at, copies))

    def _report_changing_paths(self, blocked: set[str]) -> None:
        """Report paths that keep changing, or that conflict copies have ``blocked``."""
        retry_paths, tries = self._context.remaining.retry_paths, self._pair.tries
        stats = self._context.stats
        refused = {
            path
            for path, problem in stats.problems.items()
            if problem.why is ProblemReason.REFUSED
        }
        for path in (stats.synced_paths - retry_paths) | refused:
            tries.pop(path, None)
        for path in retry_paths:
            tries[path] = tries.get(path, 0) + 1
            problem = stats.problems.get(path)
            is_reported = problem is not None and problem.why is ProblemReason.CHANGING
            if path in blocked:
                text = (
                    "the server has another file with the name of this conflict copy; both were "
                    "kept. Resolve the conflict to get that file"
                )
                self._context.report_problem(path, ProblemReason.CLASH, text)
            elif self._context.keeps_changing(path) and not is_reported:
                text = "it is being changed or used by a program; it will be checked again"
                self._context.report_problem(path, ProblemReason.CHANGING, text)

    async def _run_and_repair(self) -> bool:
        """Run the stages and repair the server. Return whether a full pass has to follow."""
        try:
            needs_full_pass = await self._run_stages()
        except UnexpectedResponseError:  # a node cannot list a file whose chunk list it has lost
            with suppress(AeorError):
                if await self._repair_server():
                    return True
            raise
        finally:
            self._remember_damage()
        damage, is_full = self._context.remaining.server_damage, self._scan_scope.paths is None
        if damage is None or (damage == self._pair.handled_damage and not is_full):
            return needs_full_pass
        is_repaired = bool(damage) and await self._repair_server()
        self._pair.handled_damage = damage
        return needs_full_pass or is_repaired

    def _remember_damage(self) -> None:
        """Keep the server's report for passes that apply changes without reading any."""
        if (may_need_copies := self._context.remaining.may_need_copies) is not None:
            self._pair.may_need_copies = may_need_copies

    async def _offer_last_copies(self, plan: Plan) -> None:
        self._remember_damage()
        if self._pair.may_need_copies and plan.has_steps and not self._options.dry_run:
            from aeorsync.device.folder.stages.last_copies import offer_last_copies  # noqa: PLC0415  # rare

            await offer_last_copies(self._pair, self._context, plan)

    async def _repair_server(self) -> bool:
        from aeorsync.device.folder.stages.repair import repair_server  # noqa: PLC0415  # rare

        return not self._options.dry_run and await repair_server(self._pair, self._context)

    async def _run_stages(self) -> bool:
        """Run the stages, and return whether a full pass has to follow."""
        collected = await self._collect_and_move()
        if collected is None:
            return True
        collector, changes = collected
        pair, scan_scope, context = self._pair, self._scan_scope, self._context
        verified = await verify_changes(pair, scan_scope, context, changes, collector.scan)
        planned = await blocking.run(self._plan, changes, verified)
        if planned is None:
            return True
        plan = planned.plan
        if planned.doubtful_saves:
            await stale_saves.correct_bases(pair, plan, planned.doubtful_saves)
        await self._offer_last_copies(plan)
        is_partial = plan.needs_full_pass
        if scan_scope.paths is None and not is_partial:
            pair.backlog.forget_dropped()
        guard = DeletionGuard(
            context,
            self._options,
            plan,
            verified.status,
            scanned=scan_scope.paths,
            is_watching=pair.is_watching,
            shares=pair.shares,
            is_first_sync=pair.backlog.is_first_sync,
        )
        await guard.check()
        self._schedule_waits(plan.waits)
        if not is_partial:  # else the full pass reports them
            context.report_problems(changes.problems)
            context.report_problems(filter(None, (wait.problem for wait in plan.waits)))
        if self._options.dry_run:
            if not is_partial:
                await self._plan_deleted_directories(plan, changes.rules)
                _report_plan(context, plan, guard.error)
            return is_partial
        await self._report_vanished(verified.local.changes, plan)  # also of held deletions
        if not await guard.enforce():
            return is_partial
        if pair.backlog.is_in_use:
            await blocking.run(self._accept_additions, verified, plan)
        await self._plan_deleted_directories(plan, changes.rules)
        async with waiting_deletions.tracking(
            pair, scan_scope, context, plan, verified.local.changes, changes.problems
        ):
            await self._execute_plan(plan)
        may_end_hold = await guard.finish()
        await blocking.run(self._clean_up, verified, planned)
        if pair.mount is not None:
            await pair.mount.finish_pass(context, plan, is_full=scan_scope.paths is None)
        has_new_rules = has_deleted_rules(plan, context.stats.synced_paths)
        return plan.needs_full_pass or may_end_hold or has_new_rules

    async def _report_vanished(self, changes: LocalChanges, plan: Plan) -> None:
        """Tell the server of the items that may be uploaded under other paths."""
        journal = self._ledger.journal

        def may_have_work() -> bool:
            has_link = any(wait.reason is OUTSIDE_LINK for wait in plan.waits)
            if plan.lost_paths or has_link or not _has_only_edits(changes):
                return bool(journal.knows_items)
            return bool(journal.reported_items or journal.reported_losses)

        # The full pass may find the other half of a rename, and a restore may refill the path.
        is_undecided = plan.needs_full_pass or self._options.restore is not None
        if not self._pair.may_upload or (
            is_undecided and not (plan.uploads or plan.remote_deletes)
        ):
            return
        if await blocking.run(may_have_work):
            from aeorsync.device.folder.moves import vanished  # noqa: PLC0415  # slow to load

            await vanished.report_before_plan(self._context, self._scan_scope, changes, plan)

    async def _collect_and_move(self) -> tuple[ChangeCollector, Changes] | None:
        """Return the changes that remain after all moves, or None if a full pass must follow."""
        for _ in range(_MAX_MOVE_ROUNDS):
            collected = await self._collect_and_follow()
            if collected is None:  # the ignore rules or exclusions changed: the scan is incomplete
                return None
            if not await self._move_between_folders(*collected):
                break
        else:
            return None
        collector, changes = collected
        postponed = frozenset(path for wait in changes.waits for path in wait.paths)
        self._pair.waiting_for_moves = postponed - {local.WHOLE_FOLDER}
        waits = await self._find_moves_out_of_sight(changes)
        waiting = frozenset(wait.path for wait in waits)
        has_wait_ended = not waiting.issuperset(self._pair.moved_out_of_sight)
        self._pair.moved_out_of_sight = waiting
        if has_wait_ended:  # the item may have moved again, to a path that was not scanned
            return None
        return collector, replace(changes, waits=(*changes.waits, *waits))

    async def _collect_and_follow(self) -> tuple[ChangeCollector, Changes] | None:
        """Collect the changes until no item moves. Return None if a full pass must follow."""
        pair, context, attempted = self._pair, self._context, set[tuple[str, str]]()
        for _ in range(_MAX_MOVE_ROUNDS):
            collector = ChangeCollector(pair, self._scan_scope, context)
            changes = await collector.run()
            if changes is None:
                break
            if await self._forget_departures(changes):
                continue
            scanned = changes.local.changes
            if await self._await_begun_saves(scanned) or await self._add_missed_sources(scanned):
                self._scan_scope = replace(self._scan_scope, all_pending=True, announced=())
                continue
            if await self._is_behind_renames(scanned, attempted):
                break
            if await check_shares(pair, context, scanned, is_full=self._scan_scope.paths is None):
                break
            if not await self._may_have_moves(changes):
                return collector, changes
            from aeorsync.device.folder.moves.detection import remember_backups  # noqa: PLC0415
            from aeorsync.device.folder.stages.follow import follow_moves  # noqa: PLC0415  # slow to load

            await blocking.run(remember_backups, context, scanned)
            result = await follow_moves(
                pair, self._scan_scope, context, changes, collector.read_remote, attempted
            )
            if isinstance(result, Changes):
                return collector, result
            if result.paths is None and self._scan_scope.paths is not None:
                break
            self._scan_scope = result
        return None

    async def _move_between_folders(self, collector: ChangeCollector, changes: Changes) -> bool:
        """Send the moves to and from other synced folders. Return whether to collect again."""
        pair, options = self._pair, self._options
        may_move = pair.may_upload and not options.dry_run and options.restore is None
        if not (may_move and pair.login_id) or pair.private is not None:
            return False
        if not await blocking.run(self._may_have_sibling_moves, changes.local.changes):
            return False
        from aeorsync.device.folder.stages.sibling_moves import SiblingMoves  # noqa: PLC0415  # slow to load

        moves = SiblingMoves(pair, self._context, changes)
        paths = await moves.run(collector.read_remote, self._moved_between_folders)
        if paths:
            self._moved_between_folders |= paths
            self._extend_scope(paths)
        return bool(paths)

    def _may_have_sibling_moves(self, changes: LocalChanges) -> bool:
        """Whether an item was handed over, or may have moved to or from a sibling. Blocking."""
        record = FolderRecord(self._ledger.path.parent)
        if record.handover_files(ARRIVAL_SUFFIX):
            return True
        return not _has_only_edits(changes) and bool(record.others_of_login(self._pair.login_id))

    async def _forget_departures(self, changes: Changes) -> bool:
        """Forget the items that were moved to other folders. Return whether to collect again."""
        if self._options.dry_run or not self._pair.login_id:
            return False
        record = FolderRecord(self._ledger.path.parent)
        if not await blocking.run(record.handover_files, DEPARTURE_SUFFIX):
            return False
        from aeorsync.device.folder.stages.sibling_moves import SiblingMoves  # noqa: PLC0415  # slow to load

        moves = SiblingMoves(self._pair, self._context, changes)
        if paths := await blocking.run(moves.forget_departures):
            self._extend_scope(paths)
        return bool(paths)

    def _extend_scope(self, paths: set[str]) -> None:
        """Have the next collection also scan some paths, and read the remote changes."""
        scanned = None if self._scan_scope.paths is None else self._scan_scope.paths | paths
        self._scan_scope = replace(
            self._scan_scope, paths=scanned, remote=True, all_pending=True, announced=()
        )

    async def _add_missed_sources(self, scanned: LocalChanges) -> bool:
        """Extend the scope to the old paths of renamed files. Return whether any were missed.

        In a series of renames, the disk is ahead of the watcher's events. A file that has taken
        the name of another one would then count as its save, and get its links and edits. Without
        a watcher, one that has taken the name of a new file would count as that, and lose its
        denials.

        The other hard links of an edited file are added too, because no event reports them.
        """
        pair, scan_scope = self._pair, self._scan_scope
        inodes = same_file.find_replacing_inodes(scanned)
        is_partial = scan_scope.paths is not None
        if is_partial and not scan_scope.is_from_watcher(is_watching=pair.is_watching):
            inodes |= same_file.find_arrived_inodes(scanned, pair.wide_scan_ns)
        if is_partial and (edited := same_file.find_edited_in_place(scanned)):
            inodes |= await blocking.run(same_file.find_hard_linked, pair.root, edited)
        sources = await blocking.run(self._ledger.find_by_inodes, inodes) if inodes else set()
        # Each is added only once, because a hard link or an unreadable path never shows a change.
        missed = sources.difference(scanned, self._rescanned_sources)
        self._rescanned_sources |= missed
        if missed and scan_scope.paths is not None:
            self._scan_scope = replace(scan_scope, paths=scan_scope.paths | missed)
        return bool(missed)

    async def _is_behind_renames(
        self, changes: LocalChanges, attempted: set[tuple[str, str]]
    ) -> bool:
        """Whether only a full pass can tell a deletion from a further rename."""
        scanned = self._scan_scope.paths
        if scanned is None or not (attempted or any(map(is_of_directory, changes.values()))):
            return False
        from aeorsync.device.folder.moves import out_of_sight  # noqa: PLC0415  # slow to load

        sent = {target for _, target in attempted}
        return await blocking.run(out_of_sight.needs_full_scan, self._pair, scanned, changes, sent)

    async def _find_moves_out_of_sight(self, changes: Changes) -> list[Wait]:
        """Return the waits of the moved items that would otherwise be deleted for everyone."""
        pair, options = self._pair, self._options
        context, scanned = self._context, changes.local.changes
        waits: list[Wait] = []
        if not (pair.sends_deletions and (scanned or pair.moved_out_of_sight)):
            return waits
        if options.exclude:
            from aeorsync.device.folder.moves import out_of_sight  # noqa: PLC0415  # slow to load

            waits += await blocking.run(out_of_sight.wait_for_deselected, pair, context, scanned)
        recorded_moves = await blocking.run(self._ledger.journal.invalid_moves.all)
        if pair.invalid_name_parents or recorded_moves:
            from aeorsync.device.folder.siblings import invalid_names  # noqa: PLC0415  # slow to load

            waits += await blocking.run(
                invalid_names.find_waits, pair, context, scanned, changes.rules
            )
        return waits

    async def _may_have_moves(self, changes: Changes) -> bool:
        if changes.may_have_moves:
            return True
        return same_file.has_moved_inode(changes.local.changes) and await blocking.run(
            lambda: bool(self._ledger.journal.knows_items)
        )

    async def _await_begun_saves(self, scanned: LocalChanges) -> bool:
        """Give a program time to refill the name of a file. Return whether one did."""
        root = self._pair.root
        if not self._pair.is_watching or len(scanned) < 2:  # noqa: PLR2004
            return False
        vacant = await blocking.run(
            same_file.find_begun_saves, root, scanned, self._context.began_ns
        )
        if not vacant:
            return False
        for _ in range(same_file.REFILL_NS // _REFILL_POLL_NS):
            await asyncio.sleep(_REFILL_POLL_NS / 1e9)
            if await blocking.run(lambda: any(map(root.exists, vacant))):
                return True
        return False

    def _plan(self, changes: Changes, verified: VerifiedChanges) -> planning.PlanResult | None:
        """Return the plan, or None if applying renames has made it out of date. Blocking."""
        pair, scan_scope, context = self._pair, self._scan_scope, self._context
        executes = not self._options.dry_run
        builder = planning.PlanBuilder(pair, scan_scope, context, changes, verified)
        planned = builder.build(waits_briefly=executes)
        if executes and planned.plan.local_deletes and apply_case_renames(context, planned.plan):
            return None
        if planned.plan.remote_deletes:  # so that the guard does not count moves as deletions
            plan = planning.hash_possibly_moved_files(pair.root, planned.plan)
            planned = replace(planned, plan=plan)
        if pair.shares or pair.scope.is_home:
            shared_folders.restrict_to_shares(pair.scope, pair.shares, planned.plan)
        return planned

    def _schedule_waits(self, waits: Iterable[Wait]) -> None:
        remaining = self._context.remaining
        for wait in waits:
            if wait.reason.until is Until.RETRY:
                remaining.retry_paths.add(wait.path)
            elif wait.reason.until is Until.TIME:
                remaining.timed_waits[wait.path] = wait.seconds

    def _has_new_work(self, plan: Plan) -> bool:
        """Whether a plan transfers more than the files that are already in the background."""
        transfers = self._pair.transfers
        return (
            bool(plan.copy_edits or plan.conflict_updates)
            or any(step.path not in transfers.uploads for step in plan.uploads)
            or any(step.path not in transfers.downloads for step in plan.downloads)
        )

    async def _plan_deleted_directories(self, plan: Plan, rules: Ignore) -> None:
        """Add steps for the ignored files in deleted directories."""
        root, ledger = self._pair.root, self._ledger

        def adjust() -> None:
            selection = PathFilter(root, rules)
            deleted_directories.adjust_remote_deletions(ledger, selection, plan)
            deleted_directories.adjust_local_deletions(root, ledger, selection, plan)

        if plan.local_deletes or plan.remote_deletes:
            await blocking.run(adjust)

    def _clean_up(self, verified: VerifiedChanges, planned: planning.PlanResult) -> None:
        """Remove what the plan made obsolete, and schedule what it unblocked. Blocking."""
        pair, context, scanned = self._pair, self._context, self._scan_scope.paths
        if verified.fresh_start is not None and not pair.backlog.is_in_use:
            leftovers.repeat_if_refused(context, verified.fresh_start)
        self._remove_stale_temps(verified.local.scan.temp_files, planned.skipped)
        self._rescan_kept_folders(planned.plan)
        if failed := pair.problem_paths | context.stats.problems.keys():
            context.remaining.retry_paths |= find_unblocked_twins(context, failed, scanned or ())
        if scanned is None:
            directory_ids.store_missing_ids(pair.root, self._ledger)
            if self._options.exclude or self._options.include:
                deselected.remove_missing(self._ledger, pair.root.exists)

    def _rescan_kept_folders(self, plan: Plan) -> None:
        """Schedule a scan of directories whose status depends on unscanned contents."""
        scanned, stats = self._scan_scope.paths, self._context.stats
        if scanned is None:
            return
        paths = [step.path for step in plan.local_deletes if step.path in stats.problems]
        paths += sorted(stats.synced_paths & self._pair.problem_paths)
        self._context.remaining.deferred += [
            path for path in paths if not local.is_within(path, scanned)
        ]

    async def _execute_plan(self, plan: Plan) -> None:
        pair, context = self._pair, self._context
        if pair.mount is not None:
            await pair.mount.apply_online_steps(context, plan)
        if plan.downloads:
            await reassign_partials(context, plan)
        await self._cancel_obsolete_transfers(plan)
        with (
            pair.transfers.prioritize_small_files() if self._has_new_work(plan) else nullcontext()
        ):
            context.report_problems(plan.problems)
            context.conflict_updates.update(plan.conflict_updates)
            await blocking.run(context.record_equal_paths, plan.state_updates)
            if plan.has_steps:
                from aeorsync.device.folder.stages.execute import execute_steps  # noqa: PLC0415  # slow to load

                await execute_steps(pair, context, plan)

    async def _cancel_obsolete_transfers(self, plan: Plan) -> None:
        """Stop transfers of large files that were deleted, moved or ignored meanwhile."""
        if plan.needs_full_pass:
            return
        scanned, transfers = self._scan_scope.paths, self._pair.transfers
        transfers.uploads.cancel_except(paths_of(plan.uploads), scanned)
        if scanned is None:
            transfers.downloads.cancel_except(paths_of(plan.downloads))
        elif self._scan_scope.remote and transfers.downloads:
            paths = [transfer.path for transfer in transfers.downloads]
            pending = await blocking.run(self._ledger.pending_among, paths)
            transfers.downloads.cancel_except(pending)

    def _remove_stale_temps(self, scanned_temps: list[str], skipped: Container[str]) -> None:
        """Delete partial downloads of ignored files, and those that moved with a directory."""
        pair, ledger, temps = self._pair, self._ledger, list(scanned_temps)
        if not (temps or ledger.partial_downloads()):
            return
        delete_obsolete_partials(pair.root, ledger, pair.transfers.downloads.__contains__)
        if pair.transfers.downloads:
            return
        for part in ledger.partial_downloads():
            if part.path in skipped:
                ledger.remove_partial_download(part.path)
                temps.append(local.sibling(part.path, part.temp))
        ours = temp_names.TempName(pair.root.tag, "s")  # staged downloads, never user files
        staged = [path for path in temps if temp_names.parse(local.name(path)) == ours]
        if staged:
            clean_temp_files(pair.root, ledger, staged, pair.clock)


def _has_only_edits(changes: LocalChanges) -> bool:
    """Whether every changed path still has its synced inode."""
    return all(
        change.synced
        and change.fingerprint
        and change.fingerprint.inode == change.synced.fingerprint.inode
        for change in changes.values()
    )


def _report_plan(context: PassContext, plan: Plan, stop: MassDeletionError | None) -> None:
    """Report and count the steps of a plan, and the reason why a real run would ``stop``."""
    stats = context.stats
    if stop is not None:
        context.report_problem("", ProblemReason.HELD, stop.message)
    context.report_problems(plan.problems)
    for download in plan.downloads:
        context.report(Planned(download.path, PlannedAction.DOWNLOAD, download.remote.size))
    for upload in plan.uploads:
        action = PlannedAction.CONFLICT if upload.is_conflict else PlannedAction.UPLOAD
        context.report(Planned(upload.path, action, upload.fingerprint.size))
    for step in plan.local_deletes:
        context.report(Planned(step.path, PlannedAction.DELETE_LOCAL))
    for delete in plan.remote_deletes:
        context.report(Planned(delete.path, PlannedAction.DELETE_REMOTE))
    stats.downloaded += len(plan.downloads)
    stats.uploaded += len(plan.uploads)
    stats.deleted_local += len(plan.local_deletes)
    stats.deleted_remote += len(plan.remote_deletes)
