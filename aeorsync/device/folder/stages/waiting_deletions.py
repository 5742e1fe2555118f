"""Sends deletions last, because a new file may be the deleted one, renamed and saved again.

Nothing proves that, so a deletion waits until the server has all new files that appeared with it.
A file is *new* if its path was not synced, or had another inode.

    an unsent new file                            delays a deletion
    ------------------                            -----------------
    was found with the deletion                   always
    was found before, and is on its way           if it was written within `RECENT_NS`
    was reported as a problem before              the same, in its directory, with its extension
    is a directory that stays unreadable          if it has changed (`unreadable_directories`)

A deletion also waits while a sibling folder cannot be searched, since the file may have moved
there. A proven move waits only for its new path, and a deletion that makes way for an upload never
waits.

The journal keeps the waiting deletions (`WaitingDeletions`), and a pass that scans their new files
scans them too. If such a file has a problem, the unproven ones are *held*: the user is told, and
may release them (`guard.holds`).
"""

import stat
from collections.abc import AsyncIterator, Collection, Iterable
from collections.abc import Set as AbstractSet
from contextlib import asynccontextmanager, suppress
from itertools import chain, islice
from posixpath import splitext
from typing import Final

from aeorsync.core.dicts import group_pairs
from aeorsync.core.plurals import format_count, join_first
from aeorsync.core.times import NS_PER_S
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.guard.holds import release_command
from aeorsync.device.folder.ledger.journal import Release
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.deletion_order import WaitingDeletions
from aeorsync.device.folder.model.events import Problem, ProblemReason, Side
from aeorsync.device.folder.model.local import WHOLE_FOLDER, LocalChange, LocalChanges
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import Plan, paths_of
from aeorsync.device.folder.model.waits import (
    PRIVATE_ON_SERVER,
    WITHHELD,
    Step,
    Until,
    waiting_paths,
)
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.scan.same_file import Match, find_file_moves
from aeorsync.device.folder.stages import unreadable_directories
from aeorsync.errors import AeorError
from aeorsync.runtime import blocking

RECENT_NS: Final = 3600 * NS_PER_S
_MAX_EXAMINED_PATHS: Final = 5000
"""Limits the time that a deletion spends on the paths that wait for later passes."""
_BACKLOG: Final = WHOLE_FOLDER
"""Stands for the new files that wait for their slices (`stages.set_aside`)."""
_READ_FAILURES: Final = frozenset(
    (ProblemReason.UNREADABLE, ProblemReason.DISK, ProblemReason.CHANGING)
)


def find_deletions_behind(pair: SyncPair, scanned: AbstractSet[str]) -> set[str]:
    """Return the deletions that wait only for new files at or below some paths."""
    return {
        path
        for group in pair.waiting_deletions
        if group.new_files and all(local.is_within(file, scanned) for file in group.new_files)
        for path in group.paths
    }


@asynccontextmanager
async def tracking(
    pair: SyncPair,
    scan_scope: ScanScope,
    context: PassContext,
    plan: Plan,
    changes: LocalChanges,
    skipped: Collection[Problem],
) -> AsyncIterator[None]:
    """Fill `PassContext.deletion_order` for the execution of a plan, and store what still waits.

    ``skipped`` are the problems of the scan that has found the ``changes``.
    """
    deleted = _find_deleted(changes) if pair.may_upload and pair.options.delete_remote else set()
    if deleted or pair.waiting_deletions:
        tracker = _DeletionTracker(pair, scan_scope, context, plan)
        await blocking.run(tracker.prepare, deleted, changes, skipped)
        try:
            yield
        finally:
            await blocking.run_shielded(tracker.finish)
    else:
        yield
    if scan_scope.paths is None or skipped or pair.problem_paths:
        scanned = None if scan_scope.paths is None else scan_scope.named_paths()
        unread = [problem.path for problem in skipped if problem.why in _READ_FAILURES]
        await blocking.run(unreadable_directories.record_ctimes, context, unread, scanned)


def _find_deleted(changes: LocalChanges) -> set[str]:
    """Return the deleted files, symlinks and conflict copies."""
    return {
        path
        for path, change in changes.items()
        if change.fingerprint is None and not is_folder(change.synced)
    }


class _DeletionTracker:
    """Fills the `DeletionOrder` of a pass, and stores what remains of it."""

    def __init__(
        self, pair: SyncPair, scan_scope: ScanScope, context: PassContext, plan: Plan
    ) -> None:
        self._pair = pair
        self._context = context
        self._plan = plan
        self._order = context.deletion_order
        self._journal = pair.ledger.journal
        self._scanned = None if scan_scope.paths is None else scan_scope.named_paths()
        self._files_in_slice = sum(addition.is_local for addition in scan_scope.additions)
        # These belong to the event loop, so the blocking methods use copies.
        self._uploading = paths_of(pair.transfers.uploads)
        self._queued = list(islice(pair.queued_paths(), _MAX_EXAMINED_PATHS))
        self._known_problems: set[str] = set()
        self._groups: list[WaitingDeletions] = []

    def prepare(
        self, deleted: set[str], changes: LocalChanges, skipped: Iterable[Problem]
    ) -> None:
        """Find the new files that each deletion waits for. Blocking."""
        new_files = self._find_new_files(changes, skipped)
        moves = {delete.path: target for target, delete in self._plan.find_moves().items()}
        self._order.exempt = moves.keys() | self._find_obstacles(deleted) | self._find_released()
        unexplained = new_files.difference(moves.values())
        candidates = (deleted - moves.keys()) | (unexplained & changes.keys())
        renames = find_file_moves(self._pair.root, {path: changes[path] for path in candidates})
        for source, move in renames.items():
            if move.match is Match.CERTAIN and source in deleted:
                unexplained.discard(move.target)
            if (synced := changes[source].synced) is not None:
                self._order.former_states[move.target] = synced
            moves[source] = move.target

        self._known_problems = self._find_known_problems(new_files)
        found_now = {
            path
            for path in unexplained - self._uploading
            if not local.is_within(path, self._known_problems)
        }
        found_now |= self._find_on_their_way(unexplained)
        changed = unreadable_directories.find_changed(self._context) & self._known_problems
        found_now |= self._still_among(changed, new_files)

        self._groups = self._update_stored(deleted, new_files, found_now)
        deleted = deleted.difference(*(group.paths for group in self._groups))
        self._groups += (
            WaitingDeletions(frozenset([source]), frozenset([moves[source]]), is_move=True)
            for source in deleted & moves.keys()
        )
        self._groups += self._group_by_kind(deleted - moves.keys(), unexplained, found_now)
        self._order.groups_by_path = {path: one for one in self._groups for path in one.paths}

    def finish(self) -> None:
        """Store the deletions that still wait, and report the held ones. Blocking."""
        waiting, held, stuck = list[WaitingDeletions](), set[str](), self._find_stuck()
        for group in self._groups:
            paths, new_files = (
                group.paths - self._order.sent_or_excluded,
                group.new_files - self._order.sent_or_excluded,
            )
            is_postponed = not paths.isdisjoint(self._order.postponed)
            may_hold = is_postponed and not group.is_move
            if may_hold and (reason := self._explain_hold(new_files & stuck)):
                self._report_hold(paths, reason)
                held |= paths
            if paths and (new_files or is_postponed):
                waiting.append(WaitingDeletions(paths, new_files, group.is_move))
            else:
                due = (path for path in paths if not self._was_scanned(path))
                self._context.remaining.timed_waits |= dict.fromkeys(due, 0.0)
        self._store(waiting, held)

    # Finding the new files

    def _update_stored(
        self, deleted: Collection[str], new_files: Collection[str], found_now: AbstractSet[str]
    ) -> list[WaitingDeletions]:
        """Return the groups of earlier passes.

        If a group's new file is gone, its deletions wait for all new files of this pass.
        """
        groups, backlog = list[WaitingDeletions](), self._find_backlog()
        open_paths, open_files, awaited = set[str](), set(found_now), set[str]()
        for group in self._pair.waiting_deletions:
            paths = self._still_among(group.paths, deleted)
            files = self._still_among(group.new_files - {_BACKLOG}, new_files)
            if files and files == group.new_files:
                groups.append(WaitingDeletions(paths, files, group.is_move))
            else:
                open_paths |= paths
                open_files |= files | (backlog & group.new_files)
                awaited |= group.new_files - {_BACKLOG}
        if awaited:  # an unreadable directory may have become readable
            open_files.update(path for path in new_files if local.is_within(path, awaited))
        return [*groups, WaitingDeletions(frozenset(open_paths), frozenset(open_files))]

    def _find_new_files(self, changes: LocalChanges, skipped: Iterable[Problem]) -> set[str]:
        """Return the scanned paths that need an upload, and may hold a deleted file."""
        plan = self._plan
        paths = {path for path, change in changes.items() if _is_new_file(change)}
        paths -= plan.state_updates.keys() | paths_of([*plan.downloads, *plan.local_deletes])
        # Like ignored files, these are meant to stay off the server.
        withheld = (wait for wait in plan.waits if wait.reason in {WITHHELD, PRIVATE_ON_SERVER})
        paths -= waiting_paths(withheld, Step.UPLOAD)
        for problem in skipped:
            synced = self._pair.ledger.synced_state(problem.path)
            if problem.why in _READ_FAILURES and (synced is None or synced.is_folder):
                paths.add(problem.path)
        return paths - {WHOLE_FOLDER}

    def _find_known_problems(self, new_files: Iterable[str]) -> set[str]:
        """Return the problems of earlier runs, and the new files that wait without a message."""
        timed = (wait for wait in self._plan.waits if wait.reason.until is Until.TIME)
        blocked = set(new_files) - paths_of(self._plan.uploads) - waiting_paths(timed, Step.UPLOAD)
        earlier = {path for path, _, _ in self._journal.problems or []} | self._pair.problem_paths
        reported = paths_of(self._plan.problems) | self._context.stats.problems.keys()
        return earlier | {path for path in blocked if not local.is_within(path, reported)}

    def _find_on_their_way(self, new_files: AbstractSet[str]) -> set[str]:
        """Return the recent new files that are being uploaded, or that later passes will scan."""
        uploading = self._still_among(self._uploading, new_files)
        unscanned = (path for path in self._queued if not self._was_scanned(path))
        paths = set(filter(self._is_recent_and_new, chain(uploading, unscanned)))
        return (paths - self._known_problems) | self._find_backlog()

    def _find_backlog(self) -> set[str]:
        """Return `_BACKLOG` if new files wait there. Those of a first sync replace nothing."""
        backlog = self._pair.backlog
        has_more = backlog.unsynced(is_local=True).paths > self._files_in_slice
        return {_BACKLOG} if has_more and not backlog.is_first_sync else set()

    def _group_by_kind(
        self, deleted: AbstractSet[str], new_files: AbstractSet[str], found_now: AbstractSet[str]
    ) -> list[WaitingDeletions]:
        """Return the groups of deletions that have the same new files to wait for."""
        if not deleted:
            return []
        kinds = {path: _directory_and_extension(path) for path in deleted}
        wanted = {(directory, extension) for directory, extension in kinds.values() if extension}
        unscanned = (path for path in self._known_problems if not self._was_scanned(path))
        refused = group_pairs(
            (kind, path)
            for path in chain(new_files - found_now, unscanned)
            if (kind := _directory_and_extension(path)) in wanted and self._is_recent_and_new(path)
        )
        blockers = {kind: frozenset(paths) for kind, paths in refused.items()}
        groups = group_pairs((blockers.get(kinds[path], frozenset()), path) for path in deleted)
        return [
            WaitingDeletions(frozenset(paths), earlier | found_now)
            for earlier, paths in groups.items()
        ]

    def _is_recent_and_new(self, path: str) -> bool:
        """Whether a path has an entry that was not synced there, and has changed recently."""
        with suppress(AeorError), self._pair.root.open_parent(path) as (folder, name):
            found = folder.stat(name) if path else None
            if found is None or self._context.began_ns - found.st_ctime_ns > RECENT_NS:
                return False
            synced = self._pair.ledger.synced_state(path)
            if synced is None:
                return True
            return stat.S_ISREG(found.st_mode) and local.inode(found) != synced.fingerprint.inode
        return False

    def _find_obstacles(self, deleted: Iterable[str]) -> set[str]:
        """Return the deletions in directories that files replace."""
        replaced = {
            upload.path
            for upload in self._plan.uploads
            if is_folder(upload.synced) and not upload.fingerprint.is_folder
        }
        return {path for path in deleted if local.is_within(path, replaced)} if replaced else set()

    def _was_scanned(self, path: str) -> bool:
        return self._scanned is None or local.is_within(path, self._scanned)

    def _still_among(self, paths: Iterable[str], found: Collection[str]) -> frozenset[str]:
        """Return the paths that the scan has ``found`` again, or has not examined."""
        return frozenset(path for path in paths if path in found or not self._was_scanned(path))

    # Holding

    def _find_released(self) -> set[str]:
        self._pair.ledger.detect_external_writes()
        releases = self._journal.held_behind_uploads.all()
        return {path for path, release in releases.items() if release is Release.RELEASED}

    def _find_stuck(self) -> set[str]:
        """Return the new files that will stay unsent unless the user acts."""
        if not self._order.postponed:
            return set()
        known, planned = self._known_problems, paths_of(self._plan.uploads)
        lasting = {
            path
            for path, problem in self._context.stats.problems.items()
            if problem.why is not ProblemReason.CHANGING or path in known
        }
        return {
            path
            for group in self._groups
            for path in group.new_files
            if local.is_within(path, lasting)
            or (path not in planned and local.is_within(path, known))
        }

    def _explain_hold(self, stuck: Collection[str]) -> str:
        """Return why deletions are held, or an empty string if they only wait."""
        if stuck:
            names = join_first(sorted(stuck), 1)
            return f"its content may now be in {names}, which cannot be uploaded"
        if siblings := self._order.unreadable_siblings:
            return f"it may have moved to the synced folder {min(siblings)}, which cannot be read"
        return ""

    def _report_hold(self, paths: Collection[str], reason: str) -> None:
        others = f", with {format_count(len(paths) - 1, 'other file')}," if len(paths) > 1 else ""
        command = release_command(self._pair.root.path, Side.REMOTE)
        text = (
            f"it was deleted here{others} but is kept on the server: {reason}. The deletion "
            f"follows once that is fixed. To send it now, run `{command}`"
        )
        self._context.report_problem(min(paths), ProblemReason.HELD, local.printable(text))

    def _store(self, waiting: list[WaitingDeletions], held: AbstractSet[str]) -> None:
        """Update the journal, keeping any release that arrived during the pass."""
        ledger, releases = self._pair.ledger, self._journal.held_behind_uploads
        if not held and waiting == self._pair.waiting_deletions:
            return
        paths = set[str]().union(*(group.paths for group in waiting))
        with ledger.transaction():
            ledger.detect_external_writes()
            before = releases.all()
            releases.remove(before.keys() - paths)
            releases.update(dict.fromkeys(held - before.keys(), Release.WAITING))
            self._journal.waiting_deletions = waiting or None
        self._pair.waiting_deletions = waiting


def _is_new_file(change: LocalChange) -> bool:
    now, synced = change.fingerprint, change.synced
    if now is None or not now.is_file or change.copy is not None:
        return False
    return synced is None or synced.fingerprint.inode != now.inode


def _directory_and_extension(path: str) -> tuple[str, str]:
    return local.parent(path), splitext(path)[1].lower()
