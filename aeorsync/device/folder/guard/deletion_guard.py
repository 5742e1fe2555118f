"""The mass-deletion guard: holds the deletions beyond a limit until the user decides.

The guard gathers the facts about each side, has `deletion_rules` decide, and records the result.
Young files count only for a few minutes, because an inbox or a set of rotating backups loses most
of them every day. The server stores which deletions are confirmed and reports that to the other
machines.

A hold stops a single run, which then applies only released deletions. A watching client skips the
held deletions and continues. A path stays in the journal (`holds`) until it is restored or
deleted, so a release survives a crash. For the two cases that stop every client, see
`folder_holds`.
"""

import posixpath
from collections import Counter
from collections.abc import Container, Iterable, Mapping
from collections.abc import Set as AbstractSet
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.delete_limit import ALWAYS_ALLOWED_DELETIONS, DeleteLimit
from aeorsync.core.reconcile import Direction
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Kind
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard import (
    deletion_count,
    folder_holds,
    git_checkouts,
    holds,
    routine_deletions,
    share_deletions,
)
from aeorsync.device.folder.guard.deletion_count import (
    BURST_GAP_MS,
    OWN,
    Owners,
    deletions_in_burst,
)
from aeorsync.device.folder.guard.deletion_rules import Decision, Limits, SideFacts, decide
from aeorsync.device.folder.guard.holds import HeldPaths, MassDeletionError
from aeorsync.device.folder.ledger.journal import Hold, Release
from aeorsync.device.folder.ledger.recent import RecentDeletion
from aeorsync.device.folder.model import local, waits
from aeorsync.device.folder.model.events import Noted, Side
from aeorsync.device.folder.model.options import Options, RestorePass, RestoreStep
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import Step, Wait
from aeorsync.device.folder.observe.unseen import VersionStatus
from aeorsync.device.folder.plan import restoring
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking
from aeorsync.wire.sync import ClientVersion

_YOUNG_FILE_MAX_AGE_MS: Final = 3 * DAY_MS
"""Rotation deletes over half of the files in a day only if it keeps them for under two days."""
_YOUNG_DELETION_WINDOW_MS: Final = 300_000
"""How long the deletion of a young file counts."""


class _SideState(msgspec.Struct):
    """What the guard knows about one side.

    Attributes:
        deleted: The content of each file or symlink that the plan deletes, by path.
        stored: The held paths as the pass found them in the journal.
        held: The held paths as they apply to this pass.
        summary: The stored summary of the hold.
        total: Number of files in the folder, or 0 if they were not counted.
        first_added_times: Creation times of renamed files, by new path.
        over_share_limit: See `SideFacts`.
    """

    side: Side
    deleted: dict[str, bytes]
    stored: HeldPaths
    held: HeldPaths
    summary: Hold | None
    decision: Decision = msgspec.field(default_factory=Decision)
    total: int = 0
    first_added_times: dict[str, int] = {}
    over_share_limit: set[str] = set()


class DeletionGuard:
    """Checks the plan of one pass: `check`, then `enforce` before executing it and `finish` after.

    Attributes:
        error: Why the run has to stop, if it does.
    """

    def __init__(  # four are keywords
        self,
        context: PassContext,
        options: Options,
        plan: Plan,
        version_status: VersionStatus,
        *,
        scanned: Container[str] | None,
        is_watching: bool,
        shares: AbstractSet[str] = frozenset(),
        is_first_sync: bool = False,
    ) -> None:
        """``scanned`` are the local paths that the pass has scanned, or None for all.

        ``is_first_sync`` means that the pass continues one, whose files are not young.
        """
        self.error: MassDeletionError | None = None
        self._context = context
        self._ledger = context.ledger
        self._journal = context.ledger.journal
        self._options = options
        self._plan = plan
        self._version_status = version_status
        self._scanned = scanned
        self._shares = shares
        self._is_watching = is_watching
        self._is_first_sync = is_first_sync
        self._is_plan_partial = plan.needs_full_pass
        self._now_ms = context.began_ns // 1_000_000
        first_ms = context.stats.first_guard_ms
        context.stats.first_guard_ms = first_ms or self._now_ms
        run_ms = self._now_ms - first_ms + 1 if first_ms else 0
        self._burst_ms = BURST_GAP_MS if is_watching else run_ms
        self._sides: list[_SideState] = []
        self._folder_hold: Release | None = None  # as the pass found it
        self._is_path_missing = False

    async def check(self) -> None:
        """Decide and record. Held deletions become waits of the plan, or set `error`."""
        if self._options.restore is not None:
            await blocking.run(self._clear_holds_for_restore, self._options.restore)
            return
        if not await blocking.run(self._decide, await self._removed_by_git()):
            return
        holding = [state for state in self._sides if state.decision.held]
        summaries = [await self._summarize_hold(state) for state in holding]
        # If the deletions wait anyway, as for a new ignore file, the next pass decides.
        is_deferred = self._is_plan_partial and all(
            state.decision.held.isdisjoint(state.deleted) for state in holding
        )
        if holding and self._is_watching:
            self._plan.postpone([self._wait_for_user(summaries)])
        elif holding and not is_deferred:
            self.error = MassDeletionError(
                f"{holds.describe_holds(self._context.root.path, summaries)} Then sync again",
                holding[0].decision.held,
                f"{holds.format_summary(summaries[0])}\nDelete them "
                f"{holds.SIDE_PHRASES[holding[0].side]} too?",
            )
        await blocking.run(self._record_decisions, summaries)

    async def enforce(self) -> bool:
        """Return whether to execute the plan. A run that stops first applies what is released.

        Raises:
            MassDeletionError: The run stops, and nothing is released.
        """
        released = None
        if self.error is not None:
            released = _union(
                state.decision.confirmed & state.stored.released for state in self._sides
            )
            if not released:
                raise self.error
            self._restrict_to_deletions(released)
        for state in self._sides:
            confirmed = state.decision.confirmed
            if confirmed and self._options.direction is not Direction.PULL:
                await self._share_confirmation(state.side, confirmed & (released or confirmed))
        return not self._is_path_missing

    async def finish(self) -> bool:
        """Remove the releases that were used. Return whether a full pass has to follow.

        Raises:
            MassDeletionError: A single run has applied a release, but holds other deletions.
        """
        may_end_hold = any(
            state.held.released or state.decision.held or state.decision.confirmed
            for state in self._sides
        ) and await blocking.run(self._clear_used_releases)
        if self.error is not None:
            raise self.error
        was_holding = self._folder_hold is Release.WAITING or any(
            state.stored.waiting for state in self._sides
        )
        has_ended = was_holding and not any(state.decision.held for state in self._sides)
        # Only a full pass withdraws the reported problem.
        return may_end_hold or (has_ended and self._scanned is not None)

    def _wait_for_user(self, summaries: list[Hold]) -> Wait:
        """Return the wait of a watching client's held deletions, and of their directories."""
        held = _union(state.decision.held for state in self._sides)
        covers = held | local.ancestor_folders(held)
        is_new = all(held.isdisjoint(state.stored.paths) for state in self._sides)
        if is_new and self._scanned is not None:  # the other half may be on its way
            return Wait(waits.POSSIBLY_RENAMED, covers=covers)
        message = holds.describe_holds(self._context.root.path, summaries)
        return Wait(waits.HELD, "", f"{message} Everything else is still synced", covers)

    def _restrict_to_deletions(self, files: AbstractSet[str]) -> None:
        """Reduce the plan to the deletions of some files, with their folders and copies."""
        others = _union(state.deleted for state in self._sides) - files
        paths = files | (local.ancestor_folders(files) - local.ancestor_folders(others))
        self._plan.remove_steps(Step.UPLOAD | Step.DOWNLOAD | Step.COPY_EDIT | Step.STATE_UPDATE)
        self._plan.remove_steps(
            Step.LOCAL_DELETE | Step.REMOTE_DELETE, lambda path: path not in paths
        )
        self._plan.remove_steps(
            Step.COPY_DELETE | Step.CONFLICT_UPDATE, lambda path: path not in files
        )

    def _clear_used_releases(self) -> bool:
        """Return whether the pass has added files that may show held deletions to be routine."""
        held, synced_paths = self._journal.held.all(), self._context.stats.synced_paths
        self._journal.held.remove(
            path for path in held.keys() & synced_paths if held[path] is Release.RELEASED
        )
        if Release.WAITING not in held.values():
            return False
        # The second half of a rename, or the pack of ``git gc``, may come after the deletions.
        for path in _union(map(self._planned_additions, Side)):
            synced = self._ledger.synced_state(path)
            if synced is not None and synced.fingerprint.size:
                copies = self._ledger.find_by_content(synced.content, ALWAYS_ALLOWED_DELETIONS)
                if routine_deletions.is_git_pack(path) or any(copy in held for copy, _ in copies):
                    return True
        return False

    # Gathering the facts

    def _clear_holds_for_restore(self, restore: RestorePass) -> None:
        """End the holds on the restored paths, because the user requested these changes."""
        restoring.protect_never_seen_files(
            self._context, self._plan, self._version_status.never_seen
        )
        if restore.step in {RestoreStep.APPLY, RestoreStep.REFILL}:
            holds.forget_held(self._ledger, restore)

    def _decide(self, removed_by_git: set[str]) -> bool:
        """Decide about both sides. Return False if the whole folder is held instead. Blocking."""
        self._ledger.detect_external_writes()  # the user may have released something just now
        stored, self._folder_hold = holds.held_paths(self._ledger), self._journal.folder_hold
        summaries = {hold.side: hold for hold in self._journal.holds or []}
        self._sides = here, on_server = [
            _SideState(
                side, self._deleted_contents(side), stored[side], stored[side], summaries.get(side)
            )
            for side in (Side.LOCAL, Side.REMOTE)
        ]
        if self._scanned is None:
            self._ledger.recent.expire(self._now_ms)
        if self._is_folder_held(here):
            return False
        if self._folder_hold is Release.RELEASED:
            here.held = here.held.with_released(here.deleted)
        if on_server.summary and self._was_server_restored(
            on_server.summary, on_server.held, stored[Side.LOCAL].paths
        ):
            # Whoever released these files did not know that they would be restored.
            on_server.held = HeldPaths(waiting=on_server.held.paths)
            on_server.summary = replace(on_server.summary, is_restored=True)
        if removed_by_git:
            if not removed_by_git.isdisjoint(on_server.held.paths):  # the others count again
                on_server.held = HeldPaths(released=on_server.held.released)
            on_server.held = on_server.held.with_released(removed_by_git)
        for state in self._sides:
            if state.deleted or state.held.waiting:
                state.decision = decide(self._gather_facts(state), self._read_limits())
        return True

    def _is_folder_held(self, here: _SideState) -> bool:
        context, options = self._context, self._options
        advice = "" if self._is_watching else ". Then sync again"
        if self._journal.remote_root_gone:
            files = here.deleted.keys() - self._planned_moves(here)
            self.error = folder_holds.check_missing_path(
                context, options, files, here.held, advice
            )
            if self.error is not None and self._is_watching:
                self._plan.postpone([Wait(waits.HELD, "", self.error.message)])
                self.error, self._is_path_missing = None, True
                return True
        if self.error is None and self._journal.server_in_doubt:
            self.error = folder_holds.check_server_in_doubt(
                context, options, self._plan, here.deleted, self._version_status.never_seen, advice
            )
        return self.error is not None

    def _read_limits(self) -> Limits:
        limit = self._options.max_delete
        return Limits(
            current=limit,
            previous=DeleteLimit.parse(self._journal.delete_limit or str(limit)),
            confirmed_paths=self._options.confirmed_paths,
            burst_ms=self._burst_ms,
            is_watching=self._is_watching,
        )

    def _gather_facts(self, state: _SideState) -> SideFacts:
        """Return the facts about a side, and set its ``total`` and ``first_added_times``."""
        side, deleted, recent = state.side, state.deleted, self._ledger.recent
        unchecked = self._unchecked_paths(state.held.waiting.difference(deleted))
        if not deleted:
            return SideFacts(held=state.held, unchecked=unchecked)
        moves = self._planned_moves(state)
        state.first_added_times = {new: recent.first_added_ms(old) for old, new in moves.items()}
        regenerable = set[str]()
        if self._options.max_delete.number:
            regenerable = routine_deletions.find_regenerable(
                self._context, side, deleted.keys() - moves.keys(), self._planned_writes(side)
            )
        state.total = self._count_synced_files() - len(regenerable)
        routine = moves.keys() | regenerable
        is_uncertain = state.summary is not None and state.summary.is_uncertain
        uncertain = state.held.waiting if is_uncertain else frozenset()
        if side is Side.REMOTE:
            state.over_share_limit = self._check_shares(deleted.keys() - regenerable, moves)
            routine -= state.over_share_limit | uncertain
        elif not self._options.max_delete.is_strict:
            routine |= deleted.keys() & self._version_status.moved
        if self._context.stats.moved:  # `stages.follow` may have found held files at new paths
            settled = state.held.waiting.intersection(self._context.stats.synced_paths)
            routine |= settled - self._ledger.synced_states(settled).keys()
        earlier = recent.deletions(side, young_since_ms=self._now_ms - _YOUNG_DELETION_WINDOW_MS)
        owners = self._find_owners(deleted.keys() | paths_of(earlier), regenerable, state.total)
        return SideFacts(
            planned=[
                self._make_deletion_record(path, deleted[path], owners.total_at(path))
                for path in deleted.keys() - routine
            ],
            routine=routine,
            owners=owners,
            over_share_limit=state.over_share_limit,
            uncertain=uncertain,
            earlier=[deletion for deletion in earlier if deletion.path not in deleted],
            held=state.held,
            unchecked=unchecked,
            confirmed_elsewhere=self._version_status.confirmed if side is Side.LOCAL else set(),
        )

    def _find_owners(self, paths: Iterable[str], regenerable: Iterable[str], total: int) -> Owners:
        """Return who owns some paths, and each owner's part of the ``total`` number of files."""
        scope = self._context.scope
        if not (scope.is_home or self._shares):
            return Owners(totals={OWN: total})

        def owner_of(directory: str) -> str:
            return deletion_count.owner_of(scope, self._shares, directory)

        totals = Counter[str]()
        for directory, count in self._ledger.count_files_by_directory().items():
            totals[owner_of(directory)] += count
        totals.subtract(owner_of(local.parent(path)) for path in regenerable)
        totals[OWN] += total - totals.total()  # the files that this pass first finds equal
        return Owners({path: owner_of(local.parent(path)) for path in paths}, totals)

    def _check_shares(self, deleted: AbstractSet[str], moves: Mapping[str, str]) -> set[str]:
        """Record the deletions in shares, and return those that would remove most of one."""
        ledger, limit = self._ledger, self._options.max_delete
        shared = {path for path in moves if local.is_within(path, self._shares)}
        moved = routine_deletions.find_moved_on_disk(self._context, self._plan, shared)
        excess = set[str]()
        for share in self._shares:
            lost = deleted - share_deletions.exempt_moves(ledger, share, moves, moved)
            excess.update(
                share_deletions.record_and_find_excess(ledger, share, lost, limit, self._now_ms)
            )
        return excess

    def _make_deletion_record(self, path: str, content: bytes, total: int) -> RecentDeletion:
        """Return the record of a planned deletion."""
        born_ms, synced = self._ledger.recent.first_added_ms(path), self._ledger.synced_state(path)
        modified_ms = 0 if synced is None else synced.mtime_ns // 1_000_000
        is_young = bool(born_ms) or abs(self._now_ms - modified_ms) < _YOUNG_FILE_MAX_AGE_MS
        return RecentDeletion(path, content, born_ms, self._now_ms, total, is_young)

    def _deleted_contents(self, side: Side) -> dict[str, bytes]:
        """Return the content of each file or symlink that the plan deletes on a side, by path."""
        if side is Side.REMOTE:
            return {
                delete.path: delete.synced.content
                for delete in self._plan.remote_deletes
                if delete.kind is not Kind.DIRECTORY
            }
        return {
            step.path: synced.content if (synced := self._ledger.synced_state(step.path)) else b""
            for step in self._plan.local_deletes
            if not step.fingerprint.is_folder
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
            steps = [(step.path, step.synced, step.remote.kind) for step in self._plan.downloads]
        else:
            steps = [
                (step.path, step.synced, step.fingerprint.kind) for step in self._plan.uploads
            ]
        return [
            path
            for path, synced, kind in steps
            if kind != Kind.DIRECTORY and (synced is None or routine_deletions.is_git_pack(path))
        ]

    def _planned_moves(self, state: _SideState) -> dict[str, str]:
        """Return the new path of each deleted file that was only moved."""
        plan = self._plan
        if state.side is Side.LOCAL:
            arriving = {download.remote.content: download.path for download in plan.downloads}
        else:
            arriving = {
                upload.content.hash: upload.path for upload in plan.uploads if upload.content
            }
        changing = self._plan.paths().union(*(other.held.paths for other in self._sides))
        moves = routine_deletions.find_moves(self._ledger, state.deleted, arriving, changing)
        return moves | {
            old: new for new, old in plan.repeated_moves.items() if old in state.deleted
        }

    def _count_synced_files(self) -> int:
        """Return the number of synced files, including those that this pass first finds equal."""
        updates = self._plan.state_updates.items()
        equal = (path for path, now in updates if now and now.kind is not Kind.DIRECTORY)
        return self._ledger.count_files() + sum(
            self._ledger.synced_state(path) is None for path in equal
        )

    def _unchecked_paths(self, paths: AbstractSet[str]) -> AbstractSet[str]:
        """Return the given paths that this pass has not checked, so they may still be missing."""
        paths = {path for path in paths if path not in self._plan.state_updates}
        if self._is_plan_partial or not paths:
            return paths
        if self._scanned is None:
            return set()
        return {
            path
            for path in paths - self._plan.paths() - self._context.stats.synced_paths
            if not any(ancestor in self._scanned for ancestor in local.path_and_ancestors(path))
        }

    def _was_server_restored(self, hold: Hold, held: HeldPaths, held_here: frozenset[str]) -> bool:
        """Whether the server has just undone a change that belongs to the remote side's hold.

        A restore leaves the held files as they are, since the server never lost them. It shows in
        the files that were deleted before the hold began, or uploaded since.
        """
        if hold.is_restored or not held.paths:
            return False
        recent, since = self._ledger.recent, hold.before_ms - BURST_GAP_MS
        for step in self._plan.local_deletes:
            if step.path in held_here:
                continue  # an earlier pass has reported this deletion, so it is not new
            addition = recent.find_addition(step.path)
            if addition and addition.side == Side.REMOTE.value and addition.added_ms >= since:
                return True
        downloads = set(self._planned_writes(Side.LOCAL))
        deleted = (gone.path for gone in recent.deletions(Side.REMOTE)) if downloads else ()
        return not (downloads.isdisjoint(held.paths) and downloads.isdisjoint(deleted))

    async def _removed_by_git(self) -> set[str]:
        """Return the planned, held and recent deletions on the server that git has caused."""
        indexes, limit = git_checkouts.changed_indexes(self._plan), self._options.max_delete
        if not indexes or not limit.number or limit.is_unlimited:
            return set()

        def deleted_here() -> set[str]:
            recent = self._ledger.recent.deletions(Side.REMOTE)
            latest = {
                gone.path for gone in recent if self._now_ms - gone.deleted_ms < BURST_GAP_MS
            }
            held = holds.held_paths(self._ledger)[Side.REMOTE]
            return latest.union(self._deleted_contents(Side.REMOTE), held.paths)

        deleted, removed = await blocking.run(deleted_here), set[str]()
        for index, synced in indexes.items() if len(deleted) > ALWAYS_ALLOWED_DELETIONS else ():
            removed |= await git_checkouts.removed_by_git(self._context, index, synced, deleted)
        return removed

    # Recording and reporting

    async def _summarize_hold(self, state: _SideState) -> Hold:
        """Return the summary of a side's hold. An existing hold keeps its start time."""
        held, hold = list(state.decision.held), state.summary
        burst = await blocking.run(self._find_burst, state)
        earlier = [deletion.path for deletion in burst]
        if hold is None or state.held.paths.isdisjoint(held):
            # For deletions on the server, use the server's own timestamps.
            queried = held + earlier if state.side is Side.LOCAL else earlier
            on_server = await self._context.server.deletion_times(
                await self._load_synced_versions(queried)
            )
            times = [self._now_ms, *on_server.values(), *(gone.deleted_ms for gone in burst)]
            hold = Hold(
                side=state.side,
                directory=local.parent(held[0]),
                before_ms=max(0, min(times) - 1),
                earlier=len(burst),
            )
        total = state.total or hold.total or await blocking.run(self._ledger.count_files)
        is_allowed = self._options.max_delete.allows(
            len(held) + hold.earlier, total + hold.earlier
        )
        return replace(
            hold,
            count=len(held),
            is_within_limit=is_allowed and state.decision.exceeded_since is None,
            empties_share=hold.empties_share or bool(state.over_share_limit),
            is_one_owner=hold.is_one_owner or state.decision.is_one_owner,
            total=total,
            limit=str(self._options.max_delete),
            directory=posixpath.commonpath(
                [hold.directory, *{*map(local.parent, held + earlier)}]
            ),
        )

    def _find_burst(self, state: _SideState) -> list[RecentDeletion]:
        """Return the earlier deletions that led to the hold of the planned ones. Blocking."""
        planned = state.deleted.keys() & state.decision.held
        recent = self._ledger.recent.deletions(state.side) if planned else []
        earlier = [deletion for deletion in recent if deletion.path not in planned]
        return deletions_in_burst(earlier, state.decision.exceeded_since or self._now_ms)

    async def _load_synced_versions(self, paths: Iterable[str]) -> dict[str, ClientVersion]:
        return await blocking.run(holds.synced_versions, self._ledger, self._context.scope, paths)

    def _record_decisions(self, summaries: list[Hold]) -> None:
        """Store the holds and, unless the run stops, what the pass is about to do. Blocking."""
        journal, stops = self._journal, self.error is not None
        had_holds = self._folder_hold is not None or any(
            state.stored.paths or state.held.paths for state in self._sides
        )
        with self._ledger.transaction(durable=had_holds or bool(summaries)):
            self._record_held(stops=stops)
            waiting = holds.held_paths(self._ledger)
            kept = {
                state.side: state.summary
                for state in self._sides
                if state.summary and waiting[state.side].paths
            }
            journal.holds = [*(kept | {hold.side: hold for hold in summaries}).values()] or None
            if stops or not self._is_plan_partial:
                journal.delete_limit = str(self._options.max_delete)
            for state in () if stops or self._ledger.is_empty() else self._sides:
                self._record_recent_changes(state)

    def _record_held(self, *, stops: bool) -> None:
        """Update `Journal.held`, keeping any release that arrived during the pass."""
        journal = self._journal
        self._ledger.detect_external_writes()
        released_since = {
            path for path, release in journal.held.all().items() if release is Release.RELEASED
        }.difference(*(state.stored.released for state in self._sides))
        releases: dict[str, Release | None] = dict.fromkeys(
            _union(state.stored.paths for state in self._sides)
        )
        for state in self._sides:
            released, confirmed = state.held.released, state.decision.confirmed
            unused = self._unchecked_paths(released & state.stored.paths)
            releases |= dict.fromkeys(
                unused | (released & confirmed if stops else confirmed), Release.RELEASED
            )
            releases |= {
                path: Release.RELEASED if path in released_since else Release.WAITING
                for path in state.decision.held
            }
            self._ledger.recent.forget_deletions(released)
        if (
            self._scanned is None
            and not released_since
            and journal.folder_hold is self._folder_hold
        ):
            journal.has_new_releases = None
        journal.held.update(releases)
        journal.folder_hold = None

    def _record_recent_changes(self, state: _SideState) -> None:
        recent, added = self._ledger.recent, self._planned_additions(state.side)
        if not self._is_first_sync:
            recent.record_additions(state.side, added, self._now_ms)
        recent.record_first_added(state.first_added_times)
        recent.forget_deletions(deletion.path for deletion in state.decision.forgotten)
        recent.record_deletions(state.side, state.decision.counted)
        if confirmed := state.decision.confirmed:
            share_deletions.forget(self._ledger, self._shares & local.ancestor_folders(confirmed))
        if packed := routine_deletions.packed_directories(added):
            paths = (deletion.path for deletion in recent.deletions(state.side))
            recent.forget_deletions(path for path in paths if path.startswith(packed))

    async def _share_confirmation(self, side: Side, confirmed: AbstractSet[str]) -> None:
        """Send this machine's confirmation to the server, so other machines do not ask again."""
        if side is Side.REMOTE:
            self._plan.remote_deletes = [
                delete._replace(is_confirmed=delete.path in confirmed)
                for delete in self._plan.remote_deletes
            ]
        # A release of the whole folder was about the server, not about these files.
        elif confirmed and self._folder_hold is not Release.RELEASED:
            versions = await self._load_synced_versions(confirmed - self._version_status.confirmed)
            try:
                await self._context.server.deletion_times(versions, confirm=True)
            except AeorError as error:
                text = f"other machines may ask about these deletions again: {error.message}"
                self._context.report(Noted("", text))


def _union(groups: Iterable[Iterable[str]]) -> set[str]:
    return set[str]().union(*groups)
