"""The mass-deletion guard: holds the deletions beyond a limit until the user decides.

Each side is checked separately, using the first row that applies:

    deletion                                                    result
    --------                                                    ------
    part of everyday work (`routine_deletions`)                 applied, not counted
    released locally, or made by git (`git_checkouts`)          applied as confirmed
    confirmed on another machine, and the limit is not strict   applied, not counted
    confirmed at the terminal                                   applied as confirmed
    on a side that already has held deletions                   held
    over the limit                                              held
    over the limit of the previous run, in a single run         applied as confirmed
    any other                                                   applied and counted

The limit applies to the files that the folder had at any moment of the last day, so neither new
files nor a slow pace hide a mass deletion (`DeletionCount`). Young files count only for a few
minutes, because an inbox or a set of rotating backups loses most of them every day. The server
stores which deletions are confirmed and reports that to the other machines.

A hold stops a single run, which then applies only released deletions. A watching client skips the
held deletions and continues. A path stays in the journal (`holds`) until it is restored or
deleted, so a release survives a crash.

Two cases stop every client, even for one file: the synced path is gone from the server, or the
server may be a different one and has never seen a local version that it would delete or replace.
"""

import posixpath
from collections.abc import Collection, Container, Iterable
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.reconcile import Direction
from aeorsync.core.versions import Kind
from aeorsync.errors import AeorError, ConflictError
from aeorsync.folder.context import PassContext
from aeorsync.folder.ledger.journal import Hold
from aeorsync.folder.ledger.recent import DAY_MS, RecentDeletion
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Noted, ProblemReason, Side
from aeorsync.folder.model.options import (
    ALWAYS_ALLOWED_DELETIONS,
    DeleteLimit,
    Options,
    RestorePass,
    RestoreStep,
)
from aeorsync.folder.model.steps import Plan
from aeorsync.folder.observe.unseen import VersionStatus
from aeorsync.folder.plan import git_checkouts, holds, restoring, routine_deletions
from aeorsync.folder.plan.deletion_count import BURST_GAP_MS, DeletionCount, deletions_in_burst
from aeorsync.runtime import blocking
from aeorsync.runtime.command_lines import forget_command
from aeorsync.wire.sync import ClientVersion

_YOUNG_FILE_MAX_AGE_MS: Final = 3 * DAY_MS
"""Rotation deletes over half of the files in a day only if it keeps them for under two days."""
_YOUNG_DELETION_WINDOW_MS: Final = 300_000
"""How long the deletion of a young file counts."""


class MassDeletionError(ConflictError):
    """A pass would delete more than the limit allows. Only released deletions were applied.

    Attributes:
        paths: The files that need confirmation. See `Options.confirmed_paths`.
        question: The prompt to show at a terminal. It covers one side only.
    """

    code = "MASS_DELETION"

    def __init__(self, message: str, paths: Iterable[str] = (), question: str = "") -> None:
        super().__init__(message)
        self.paths = frozenset(paths)
        self.question = question or f"{message}\nDelete them anyway?"


class _SideDecision(msgspec.Struct):
    """The decision about the deletions of one side.

    Attributes:
        total: Number of files in the folder.
        held: Paths that wait for the user, including those that this pass has not scanned.
        confirmed: Paths that are deleted with this machine's confirmation.
        counted: Deletions that are applied without a confirmation.
        forgotten: Earlier deletions that no longer count, because a user has reviewed them.
        burst: Earlier deletions that led to the hold.
        first_added_times: Creation times of renamed files, by new path.
    """

    side: Side
    total: int = 0
    held: set[str] = msgspec.field(default_factory=set)
    confirmed: set[str] = msgspec.field(default_factory=set)
    counted: list[RecentDeletion] = msgspec.field(default_factory=list)
    forgotten: list[RecentDeletion] = msgspec.field(default_factory=list)
    burst: list[RecentDeletion] = msgspec.field(default_factory=list)
    first_added_times: dict[str, int] = msgspec.field(default_factory=dict)


class DeletionGuard:
    """Checks the plan of one pass. Call `check` before executing it and `finish` after."""

    def __init__(
        self,
        context: PassContext,
        options: Options,
        plan: Plan,
        version_status: VersionStatus,
        *,
        scanned: Container[str] | None,
        is_watching: bool,
    ) -> None:
        """``scanned`` are the local paths that the pass has scanned, or None for all."""
        self._context = context
        self._ledger = context.ledger
        self._journal = context.ledger.journal
        self._options = options
        self._plan = plan
        self._version_status = version_status
        self._scanned = scanned
        self._is_watching = is_watching
        self._now_ms = context.began_ns // 1_000_000
        first_ms = context.stats.first_guard_ms
        context.stats.first_guard_ms = first_ms or self._now_ms
        run_ms = self._now_ms - first_ms + 1 if first_ms else 0
        self._window_ms = BURST_GAP_MS if is_watching else run_ms  # in which the limit applies
        self._stored_holds: dict[str, bool] = {}  # `Journal.held` as the pass found it
        self._held: dict[Side, dict[str, bool]] = {}  # the same by side, as it applies now
        self._summaries: dict[Side, Hold] = {}
        self._has_held_paths = False
        self._error: MassDeletionError | None = None  # raised by `finish`

    async def check(self) -> bool:
        """Remove the held deletions from the plan; return False if the pass has to stop.

        Raises:
            MassDeletionError: A single run is over the limit or has lost its path on the server,
                or the server may be another one.
        """
        if self._options.restore is not None:
            await blocking.run(self._clear_holds_for_restore, self._options.restore)
            return True
        by_git = await self._removed_by_git()
        decisions = await blocking.run(self._decide_both_sides, by_git)
        if decisions is None:
            return False
        summaries = [await self._summarize_hold(one) for one in decisions if one.held]
        # If the plan was deferred, as for a new ignore file, the next pass decides.
        is_deferred = (
            not self._is_watching
            and self._context.remaining.needs_full_pass
            and all(one.held.isdisjoint(self._deleted_contents(one.side)) for one in decisions)
        )
        stops = bool(summaries) and not (self._is_watching or is_deferred)
        if not self._options.dry_run:
            await blocking.run(self._record_decisions, decisions, summaries, stops=stops)
        if stops:
            self._stop_single_run(decisions, summaries)
        elif summaries and not is_deferred:
            self._skip_held(decisions, summaries)
        for decision in decisions:
            await self._share_confirmation(decision)
        return True

    async def finish(self) -> None:
        """Remove the releases that were used, and detect changes that may end a hold.

        Raises:
            MassDeletionError: A single run has applied a release, but holds other deletions.
        """
        if self._has_held_paths:
            await blocking.run(self._clear_used_releases)
        if self._error is not None:
            raise self._error

    def _stop_single_run(self, decisions: list[_SideDecision], summaries: list[Hold]) -> None:
        """Stop the run. Deletions that the user has released are applied first."""
        message = f"{holds.describe_holds(self._context.root.path, summaries)} Then sync again"
        first = next(one for one in decisions if one.held)
        question = (
            f"{holds.format_summary(summaries[0])}\nDelete them "
            f"{holds.SIDE_PHRASES[first.side]} too?"
        )
        released = {
            path for one in decisions for path in one.confirmed if self._stored_holds.get(path)
        }
        if self._options.dry_run or not released:
            self._raise_or_report(message, first.held, question)
            return
        others = {path for side in Side for path in self._deleted_contents(side)} - released
        _remove_deletions_from_plan(self._plan, others)
        _restrict_to_deletions(self._plan, released)
        for decision in decisions:
            decision.confirmed &= released
        self._error = MassDeletionError(message, first.held, question)

    def _skip_held(self, decisions: list[_SideDecision], summaries: list[Hold]) -> None:
        """Remove the held deletions from a watching client's plan, and report them."""
        held = {path for one in decisions for path in one.held}
        _remove_deletions_from_plan(self._plan, held)
        if self._scanned is not None and self._stored_holds.keys().isdisjoint(held):
            self._context.remaining.needs_full_pass = (
                True  # the other half of a rename may be on its way
            )
        else:
            message = holds.describe_holds(self._context.root.path, summaries)
            self._context.report_problem(
                "", ProblemReason.HELD, f"{message} Everything else is still synced"
            )

    def _clear_used_releases(self) -> None:
        held = self._journal.held.all()
        self._journal.held.remove(
            x for x in held.keys() & self._context.stats.synced_paths if held[x]
        )
        if all(held.values()):
            return
        # The second half of a rename, or the pack of ``git gc``, may come after the deletions.
        for path in (*self._planned_additions(Side.LOCAL), *self._planned_additions(Side.REMOTE)):
            synced = self._ledger.synced_state(path)
            if synced is not None and synced.fingerprint.size:
                copies = (
                    copy
                    for copy, _ in self._ledger.find_by_content(
                        synced.content, ALWAYS_ALLOWED_DELETIONS
                    )
                )
                if routine_deletions.is_git_pack(path) or not held.keys().isdisjoint(copies):
                    self._context.remaining.needs_full_pass = True
                    return

    # Deciding

    def _clear_holds_for_restore(self, restore: RestorePass) -> None:
        """End the holds on the restored paths, because the user requested these changes."""
        restoring.protect_never_seen_files(
            self._context, self._plan, self._version_status.never_seen
        )
        if restore.step in {RestoreStep.APPLY, RestoreStep.REFILL} and not self._options.dry_run:
            holds.forget_held(self._ledger, restore.path, restore.unrestorable)

    def _decide_both_sides(self, by_git: set[str]) -> list[_SideDecision] | None:
        """Return the decision for each side; None if the pass has to stop. Blocking."""
        self._ledger.detect_external_writes()  # the user may have released something just now
        self._held = holds.held_paths(self._ledger)
        self._stored_holds = self._held[Side.LOCAL] | self._held[Side.REMOTE]
        self._summaries = {hold.side: hold for hold in self._journal.holds or []}
        if self._scanned is None and not self._options.dry_run:
            self._ledger.recent.expire(self._now_ms)
        if self._journal.remote_root_gone and self._stop_for_missing_path():
            return None
        if self._journal.server_in_doubt:
            self._stop_if_server_in_doubt()
        if self._held[Side.LOCAL].get(""):
            self._held[Side.LOCAL].update(dict.fromkeys(self._deleted_contents(Side.LOCAL), True))
        if self._was_server_restored():
            # Whoever released these files did not know that they would be restored.
            self._held[Side.REMOTE] = dict.fromkeys(self._held[Side.REMOTE], False)
            self._summaries[Side.REMOTE] = replace(self._summaries[Side.REMOTE], is_restored=True)
        held = self._held[Side.REMOTE]
        if not by_git.isdisjoint(held):  # the other held files are counted again
            held = {path: True for path, is_released in held.items() if is_released}
        self._held[Side.REMOTE] = held | dict.fromkeys(by_git, True)
        return [self._decide_side(side) for side in Side]

    def _decide_side(self, side: Side) -> _SideDecision:
        """Apply the table at the top of this module to one side."""
        deleted, held_flags = self._deleted_contents(side), self._held[side]
        unchecked = self._unchecked_paths(held_flags.keys() - deleted.keys())
        decision = _SideDecision(side, held={path for path in unchecked if not held_flags[path]})
        if not deleted:
            return decision
        routine = self._exempt_routine_deletions(decision, deleted)
        paths = deleted.keys() - routine
        decision.confirmed = {path for path in paths if held_flags.get(path)}
        paths -= decision.confirmed
        elsewhere = self._confirmed_elsewhere(side, paths)
        paths -= elsewhere
        # If held files have turned out not to count, the limit alone decides about the others.
        is_recounted = not held_flags.keys().isdisjoint(routine | elsewhere)
        was_held = bool(decision.held) or not (is_recounted or paths.isdisjoint(held_flags))
        planned = self._planned_deletions(paths, deleted, decision.total)
        count = DeletionCount(self._earlier_deletions(side, deleted), planned)
        self._apply_limit(decision, count, was_held=was_held)
        confirmed_remotely = self._planned_deletions(elsewhere, deleted, decision.total)
        if self._is_reviewed(decision, count, confirmed_remotely):
            decision.forgotten = count.earlier
        return decision

    def _exempt_routine_deletions(
        self, decision: _SideDecision, deleted: dict[str, bytes]
    ) -> set[str]:
        """Return the moved and regenerable files.

        Also sets ``first_added_times`` and ``total`` of the decision.
        """
        side = decision.side
        moves = self._planned_moves(side, deleted)
        decision.first_added_times = {
            new: self._ledger.recent.first_added_ms(old) for old, new in moves.items()
        }
        regenerable = set[str]()
        if self._options.max_delete.number:
            paths, written = deleted.keys() - moves.keys(), self._planned_writes(side)
            regenerable = routine_deletions.find_regenerable(self._context, side, paths, written)
        decision.total = self._count_synced_files() - len(regenerable)
        return moves.keys() | regenerable

    def _confirmed_elsewhere(self, side: Side, paths: set[str]) -> set[str]:
        """Return the paths for which this machine accepts another machine's confirmation."""
        is_trusting = side is Side.LOCAL and not self._options.max_delete.is_strict
        return paths & self._version_status.confirmed if is_trusting else set()

    def _is_reviewed(
        self, decision: _SideDecision, count: DeletionCount, elsewhere: list[RecentDeletion]
    ) -> bool:
        """Whether a person has seen a mass deletion, so that earlier deletions no longer count.

        A confirmation on another machine shows that only if the deletions exceed the limit.
        """
        if decision.held:
            return False
        if decision.confirmed:
            return True
        both = DeletionCount(count.earlier, [*count.planned, *elsewhere])
        return bool(elsewhere) and both.exceeded_since(self._options.max_delete, 0) is not None

    def _earlier_deletions(self, side: Side, deleted: Container[str]) -> list[RecentDeletion]:
        """Return the deletions of earlier passes that still count, except those planned again."""
        young_since_ms = self._now_ms - _YOUNG_DELETION_WINDOW_MS
        counting = self._ledger.recent.deletions(side, young_since_ms=young_since_ms)
        return [one for one in counting if one.path not in deleted]

    def _planned_deletions(
        self, paths: set[str], deleted: dict[str, bytes], total: int
    ) -> list[RecentDeletion]:
        """Return the records of some planned deletions."""
        return [self._make_deletion_record(path, deleted[path], total) for path in paths]

    def _make_deletion_record(self, path: str, content: bytes, total: int) -> RecentDeletion:
        """Return the record of a planned deletion."""
        born_ms, synced = self._ledger.recent.first_added_ms(path), self._ledger.synced_state(path)
        modified_ms = 0 if synced is None else synced.mtime_ns // 1_000_000
        is_young = bool(born_ms) or abs(self._now_ms - modified_ms) < _YOUNG_FILE_MAX_AGE_MS
        return RecentDeletion(path, content, born_ms, self._now_ms, total, is_young)

    def _apply_limit(
        self, decision: _SideDecision, count: DeletionCount, *, was_held: bool
    ) -> None:
        """Decide about the deletions that nobody has confirmed so far."""
        paths = {one.path for one in count.planned}
        limit = self._options.max_delete
        previous = DeleteLimit.parse(self._journal.delete_limit or str(limit))
        since = count.exceeded_since(limit, self._window_ms)
        if paths <= self._options.confirmed_paths:
            decision.confirmed |= paths
        elif since is not None or (was_held and limit == previous and not limit.is_unlimited):
            decision.held |= paths
            recent = self._ledger.recent.deletions(decision.side)
            earlier = [one for one in recent if one.path not in paths]
            decision.burst = deletions_in_burst(earlier, since or self._now_ms)
        elif not self._is_watching and (was_held or count.exceeded_since(previous, 0)):
            decision.confirmed |= paths
        else:
            decision.counted = count.planned

    def _deleted_contents(self, side: Side) -> dict[str, bytes]:
        """Return the content of each file or symlink that the plan deletes on a side, by path."""
        if side is Side.REMOTE:
            deletes = (
                delete for delete in self._plan.remote_deletes if delete.kind is not Kind.DIRECTORY
            )
            return {delete.path: delete.synced.content for delete in deletes}
        paths = (
            step.path
            for step in self._plan.local_deletes
            if step.fingerprint.kind is not Kind.DIRECTORY
        )
        return {
            path: synced.content if (synced := self._ledger.synced_state(path)) else b""
            for path in paths
        }

    def _planned_writes(self, side: Side) -> list[str]:
        """Return the paths that the plan writes on a side."""
        return [
            step.path
            for step in (self._plan.downloads if side is Side.LOCAL else self._plan.uploads)
        ]

    def _planned_additions(self, side: Side) -> list[str]:
        """Return the new files that the plan writes on a side, and the packs that it replaces."""
        if side is Side.LOCAL:
            steps = [
                (download.path, download.synced, download.remote.kind)
                for download in self._plan.downloads
            ]
        else:
            steps = [
                (upload.path, upload.synced, upload.fingerprint.kind)
                for upload in self._plan.uploads
            ]
        return [
            path
            for path, synced, kind in steps
            if kind != Kind.DIRECTORY and (synced is None or routine_deletions.is_git_pack(path))
        ]

    def _planned_moves(self, side: Side, deleted: dict[str, bytes]) -> dict[str, str]:
        """Return the new path of each deleted file that was only moved."""
        plan = self._plan
        if side is Side.LOCAL:
            arriving = {download.remote.content: download.path for download in plan.downloads}
        else:
            arriving = {
                upload.content.hash: upload.path for upload in plan.uploads if upload.content
            }
        changing = self._planned_paths().union(*self._held.values())
        return routine_deletions.find_moves(self._ledger, deleted, arriving, changing)

    def _planned_paths(self) -> set[str]:
        plan = self._plan
        lists = plan.downloads, plan.uploads, plan.local_deletes, plan.remote_deletes
        return {step.path for steps in lists for step in steps}

    def _count_synced_files(self) -> int:
        """Return the number of synced files, including those that this pass first finds equal."""
        updates = self._plan.state_updates.items()
        equal = (path for path, now in updates if now and now.kind is not Kind.DIRECTORY)
        return self._ledger.count_files() + sum(
            self._ledger.synced_state(path) is None for path in equal
        )

    def _unchecked_paths(self, paths: set[str]) -> set[str]:
        """Return the given paths that this pass has not checked, so they may still be missing."""
        paths = paths - {""} - self._plan.state_updates.keys()
        if (
            self._context.remaining.needs_full_pass or not paths
        ):  # then a part of the plan may have been put off
            return paths
        if self._scanned is None:
            return set()
        paths -= self._planned_paths().union(self._context.stats.synced_paths)
        return {
            x
            for x in paths
            if not any(ancestor in self._scanned for ancestor in local.path_and_ancestors(x))
        }

    def _was_server_restored(self) -> bool:
        """Whether the server has just undone a change that belongs to the remote side's hold.

        A restore leaves the held files as they are, since the server never lost them. It shows in
        the files that were deleted before the hold began, or uploaded since.
        """
        hold, held = self._summaries.get(Side.REMOTE), self._held[Side.REMOTE]
        if hold is None or hold.is_restored or not held:
            return False
        recent = self._ledger.recent
        additions = filter(
            None, (recent.find_addition(step.path) for step in self._plan.local_deletes)
        )
        since = hold.before_ms - BURST_GAP_MS
        if any(one.side == Side.REMOTE.value and one.added_ms >= since for one in additions):
            return True
        downloads = set(self._planned_writes(Side.LOCAL))
        deleted = (one.path for one in recent.deletions(Side.REMOTE)) if downloads else ()
        return not (downloads.isdisjoint(held) and downloads.isdisjoint(deleted))

    async def _removed_by_git(self) -> set[str]:
        """Return the planned, held and recent deletions on the server that git has caused."""
        indexes = git_checkouts.changed_indexes(self._plan)
        if (
            not indexes
            or not self._options.max_delete.number
            or self._options.max_delete.is_unlimited
        ):
            return set()

        def deleted_here() -> set[str]:
            recent = self._ledger.recent.deletions(Side.REMOTE)
            latest = {one.path for one in recent if self._now_ms - one.deleted_ms < BURST_GAP_MS}
            return latest.union(
                self._deleted_contents(Side.REMOTE), holds.held_paths(self._ledger)[Side.REMOTE]
            )

        deleted, found = await blocking.run(deleted_here), set[str]()
        for index, synced in indexes.items() if len(deleted) > ALWAYS_ALLOWED_DELETIONS else ():
            found |= await git_checkouts.removed_by_git(self._context, index, synced, deleted)
        return found

    # The two cases that stop every client

    def _stop_for_missing_path(self) -> bool:
        """Return whether the pass stops because the synced path is gone from the server.

        A key for just that path cannot tell a rename from a deletion, so the user decides.
        """
        options, deleted, held_flags = (
            self._options,
            self._deleted_contents(Side.LOCAL),
            self._held[Side.LOCAL],
        )
        files = deleted.keys() - self._planned_moves(Side.LOCAL, deleted).keys()
        if options.max_delete.is_unlimited or all(
            x in options.confirmed_paths or held_flags.get(x) for x in files
        ):
            if not options.dry_run:
                self._journal.remote_root_gone = None
            return False
        root = self._context.root.path
        message = (
            f"{local.printable(self._context.scope.absolute(''))} was renamed, moved or deleted "
            "on the server. Syncing has stopped and your files are kept. If it has a new path, "
            f"run `{forget_command(root)}` and sync with that path; a guest needs a new "
            "invitation. To delete the local files too, run "
            f"`{holds.release_command(root, Side.LOCAL)}`"
        )
        if not options.dry_run:
            self._hold_paths(files - held_flags.keys())
        if self._is_watching:
            self._context.report_problem("", ProblemReason.HELD, message)
        else:
            self._raise_or_report(f"{message}. Then sync again", files)
        return True

    def _stop_if_server_in_doubt(self) -> None:
        """Stop if a server that has never seen our versions would delete or replace one."""
        options, unseen = self._options, self._version_status.never_seen
        is_trusted = options.max_delete.is_unlimited or bool(self._held[Side.LOCAL].get(""))
        if not is_trusted:
            arriving = {download.remote.content for download in self._plan.downloads}
            deleted = self._deleted_contents(Side.LOCAL).items()
            gone = [
                path for path, content in deleted if path in unseen and content not in arriving
            ]
            downloads = [
                download
                for download in self._plan.downloads
                if download.path in unseen and not download.has_same_content
            ]
            replaced = [
                download.path for download in downloads if download.fingerprint is not None
            ]
            paths = {*gone, *replaced}
            if not paths <= options.confirmed_paths:
                if not options.dry_run:
                    self._hold_paths([""])
                self._raise_or_report(
                    f"{len(gone)} files would be deleted locally and {len(replaced)} replaced by "
                    "other versions, because the server has never seen the local versions. It "
                    "may be another server or an older backup, or the key may see less than "
                    "before. These files were kept. To accept the server's state, run "
                    f"`{holds.release_command(self._context.root.path, Side.LOCAL)}`"
                    + ("" if self._is_watching else ". Then sync again"),
                    paths,
                )
                return
            is_trusted = bool(paths)
        if (is_trusted or not self._ledger.pending_deletions()) and not options.dry_run:
            self._journal.server_in_doubt = None

    def _hold_paths(self, paths: Iterable[str]) -> None:
        """Hold paths until they are released. An earlier release does not apply to them."""
        with self._ledger.transaction():
            self._journal.held.update(dict.fromkeys(paths, False))
            self._journal.has_new_releases = None

    def _raise_or_report(self, message: str, paths: Iterable[str], question: str = "") -> None:
        """Raise `MassDeletionError`; a dry run only reports it."""
        if self._is_watching or not self._options.dry_run:
            raise MassDeletionError(message, paths, question)
        self._context.report_problem("", ProblemReason.HELD, message)

    # Recording and reporting

    async def _summarize_hold(self, decision: _SideDecision) -> Hold:
        """Return the summary of a side's hold. An existing hold keeps its start time."""
        paths = [*decision.held, *(one.path for one in decision.burst)]
        limit = str(self._options.max_delete)
        hold = self._summaries.get(decision.side)
        if hold is None or decision.held.isdisjoint(self._held[decision.side]):
            # For deletions on the server, use the server's own timestamps.
            queried = paths if decision.side is Side.LOCAL else paths[len(decision.held) :]
            on_server = await self._context.server.deletion_times(
                await self._load_synced_versions(queried)
            )
            times = [self._now_ms, *on_server.values(), *(x.deleted_ms for x in decision.burst)]
            hold = Hold(
                side=decision.side,
                directory=local.parent(paths[0]),
                before_ms=max(0, min(times) - 1),
                earlier=len(decision.burst),
            )
        directory = posixpath.commonpath([hold.directory, *set(map(local.parent, paths))])
        total = decision.total or hold.total or await blocking.run(self._ledger.count_files)
        count = len(decision.held)
        return replace(hold, count=count, total=total, limit=limit, directory=directory)

    async def _load_synced_versions(self, paths: Iterable[str]) -> dict[str, ClientVersion]:
        return await blocking.run(holds.synced_versions, self._ledger, self._context.scope, paths)

    def _record_decisions(
        self, decisions: list[_SideDecision], summaries: list[Hold], *, stops: bool
    ) -> None:
        """Store the holds and, unless the pass ``stops``, what it is about to do. Blocking."""
        journal, recent = self._journal, self._ledger.recent
        with self._ledger.transaction(durable=bool(summaries) or any(self._held.values())):
            self._record_held(decisions, stops=stops)
            waiting = holds.held_paths(self._ledger)
            kept = {side: hold for side, hold in self._summaries.items() if waiting[side]}
            journal.holds = [*(kept | {hold.side: hold for hold in summaries}).values()] or None
            if stops or not self._context.remaining.needs_full_pass:
                journal.delete_limit = str(self._options.max_delete)
            for decision in () if stops or self._ledger.is_empty() else decisions:
                added = self._planned_additions(decision.side)
                recent.record_additions(decision.side, added, self._now_ms)
                recent.record_first_added(decision.first_added_times)
                recent.forget_deletions(one.path for one in decision.forgotten)
                recent.record_deletions(decision.side, decision.counted)
                if packed := routine_deletions.packed_directories(added):
                    gone = (one.path for one in recent.deletions(decision.side))
                    recent.forget_deletions(path for path in gone if path.startswith(packed))

    def _record_held(self, decisions: list[_SideDecision], *, stops: bool) -> None:
        """Update `Journal.held`, keeping any release that arrived during the pass."""
        journal, stored = self._journal, self._stored_holds
        self._ledger.detect_external_writes()
        released_since = {x for x, now in journal.held.all().items() if now and not stored.get(x)}
        held_flags: dict[str, bool | None] = dict.fromkeys(stored)
        for decision in decisions:
            released = {
                path for path, is_released in self._held[decision.side].items() if is_released
            }
            pending = self._unchecked_paths(released & stored.keys()) | (
                released & decision.confirmed
            )
            held_flags |= dict.fromkeys(pending if stops else pending | decision.confirmed, True)
            held_flags |= {path: path in released_since for path in decision.held}
            self._ledger.recent.forget_deletions(released)
        journal.held.update(held_flags)
        self._has_held_paths = bool(journal.held)
        if self._scanned is None and not released_since:
            journal.has_new_releases = None
        was_holding = not all(stored.values())
        is_holding = any(decision.held for decision in decisions)
        if self._scanned is not None and was_holding and not is_holding:
            self._context.remaining.needs_full_pass = (
                True  # only a full pass withdraws the reported problem
            )

    async def _share_confirmation(self, decision: _SideDecision) -> None:
        """Send this machine's confirmation to the server, so other machines do not ask again."""
        options, confirmed = self._options, decision.confirmed
        if not confirmed or options.dry_run or options.direction is Direction.PULL:
            return
        if decision.side is Side.REMOTE:
            self._plan.remote_deletes = [
                x._replace(is_confirmed=x.path in confirmed) for x in self._plan.remote_deletes
            ]
        elif not self._held[Side.LOCAL].get(""):  # that release was about the server, not files
            versions = await self._load_synced_versions(confirmed - self._version_status.confirmed)
            try:
                await self._context.server.deletion_times(versions, confirm=True)
            except AeorError as error:
                text = f"other machines may ask about these deletions again: {error.message}"
                self._context.report(Noted("", text))


def _remove_deletions_from_plan(plan: Plan, held: Collection[str]) -> None:
    """Remove the deletions of some files from a plan, with their folders and conflict copies."""
    kept = local.ancestor_folders(held).union(held)
    plan.local_deletes = [step for step in plan.local_deletes if step.path not in kept]
    plan.remote_deletes = [delete for delete in plan.remote_deletes if delete.path not in kept]
    plan.copy_edits = [
        one for one in plan.copy_edits if one.change.fingerprint or one.path not in kept
    ]


def _restrict_to_deletions(plan: Plan, files: Collection[str]) -> None:
    """Reduce a plan to the deletions of some files, with their folders and conflict copies."""
    paths = local.ancestor_folders(files).union(files)
    plan.downloads, plan.uploads, plan.state_updates = [], [], {}
    plan.local_deletes = [step for step in plan.local_deletes if step.path in paths]
    plan.remote_deletes = [delete for delete in plan.remote_deletes if delete.path in paths]
    plan.copy_edits = [
        one for one in plan.copy_edits if not one.change.fingerprint and one.path in files
    ]
    plan.conflict_updates = {
        path: state for path, state in plan.conflict_updates.items() if path in files
    }
