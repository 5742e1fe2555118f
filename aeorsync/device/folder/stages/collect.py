"""The first stage of a sync pass: collects the local and the remote changes.

The stage first recovers from interrupted runs and loads the ignore rules. It then scans the folder
while it reads the remote changes into the ledger. If the scan finds very many changes, the plain
additions among them are left to later passes (`stages.set_aside`).
"""

import asyncio
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.generation import RelativeAge
from aeorsync.device.folder.disk.temp_cleanup import (
    clean_temp_files,
    delete_obsolete_partials,
    needs_cleanup,
)
from aeorsync.device.folder.download.install_log import note_missing_installs
from aeorsync.device.folder.guard import unsent_deletions
from aeorsync.device.folder.ledger import backlog
from aeorsync.device.folder.ledger.exchanges import unfinished_exchanges
from aeorsync.device.folder.local_checks import exclusions, new_patterns, placeholders, state_reset
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Noted, Problem
from aeorsync.device.folder.model.local import LocalChange, LocalChanges, SyncedState
from aeorsync.device.folder.model.remote import is_folder
from aeorsync.device.folder.model.steps import SentChange
from aeorsync.device.folder.model.waits import Wait
from aeorsync.device.folder.moves import selection
from aeorsync.device.folder.observe import interrupted, joining_node
from aeorsync.device.folder.observe.changes import RemoteChangeReader, RemoteReport
from aeorsync.device.folder.observe.unseen import (
    recheck_hidden,
)
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.plan import (
    ignore_files_first,
    restoring,
)
from aeorsync.device.folder.scan.ignore import Ignore
from aeorsync.device.folder.scan.scan import Scan
from aeorsync.device.folder.scan.spellings import find_remote_names
from aeorsync.device.folder.stages.announced import select_inline_contents
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import cancel_and_wait

if TYPE_CHECKING:
    from aeorsync.device.folder.stages.set_aside import AdditionSorter


class LocalScan(msgspec.Struct, frozen=True):
    """The result of scanning the folder.

    Attributes:
        changes: The paths that differ from their synced state.
        scan: The finished scan, with the temporary files and ignore files that it found.
    """

    changes: LocalChanges
    scan: Scan


class Changes(msgspec.Struct, frozen=True):
    """The changes on both sides, and the rules under which they were collected.

    Attributes:
        rules: The ignore rules of the folder's root.
        exclusions: The automatically excluded paths, with their kinds.
        conflicted: The paths that were in conflict when the pass began.
        problems: The paths that the scan skipped. Reading an ignore file later may add more.
        may_have_moves: Whether either side may have moved an item (`stages.follow`).
        waits: The moves that wait. Each covers its paths with all their contents.
    """

    local: LocalScan
    remote: RemoteReport
    rules: Ignore
    exclusions: Mapping[str, str]
    conflicted: set[str]
    problems: list[Problem]
    may_have_moves: bool = False
    waits: tuple[Wait, ...] = ()


class ChangeCollector:
    """Collects the changes for one pass."""

    def __init__(self, pair: SyncPair, scan_scope: ScanScope, context: PassContext) -> None:
        self._pair = pair
        self._scan_scope = scan_scope
        self._context = context
        self._ledger = pair.ledger
        self._options = pair.options
        self._problems: list[Problem] = []
        self._conflicted: set[str] = set()
        self._needs_listing = False
        self._exclusions: dict[str, str] = {}
        self._has_lost_placeholders = False
        self._unrecorded_downloads: dict[str, SyncedState] = {}
        self._remote_names: dict[str, list[str]] = {}
        self._inline_contents: list[bytes] = []
        self._may_set_aside = True
        self._transferring: list[str] = []
        self._sorter: AdditionSorter | None = None
        self._rules = Ignore.parse(
            pair.options.include, pair.options.exclude, self._problems.append
        )

    async def run(self) -> Changes | None:
        """Return the changes, or None if they are incomplete and a full pass must follow."""
        self._transferring = self._pair.transfers.paths()
        await blocking.run(self._load_rules_and_conflicts)
        scanned, report = await self._collect_changes()
        if self._pair.may_server_be_joining:
            self._context.report_problems([joining_node.PROBLEM])
        if report.has_new_etags:  # the scan ran meanwhile, and may have read void ones
            scanned = await blocking.run(self._run_scan)
        if self._scan_scope.paths is None and not self._pair.root.preserves_names:
            scanned = await blocking.run(self._adopt_remote_names, scanned)
        if self._pair.private is None:
            await exclusions.require_not_made_private(self._context)
        if self._pair.generation.is_rolled_back or self._may_undo_deletions():
            await unsent_deletions.note_missing_from_disk(self._context, self._pair.generation)
        changes = await blocking.run(self._finish, scanned, report)
        # A later stage scans again only if it needs all changes.
        self._may_set_aside = False
        if changes is None or self._sorter is None or not self._pair.backlog.has_found:
            return changes
        confirmed = await self._sorter.confirm_local(scanned.changes, self._scan_entries)
        if confirmed is None:
            scanned = await blocking.run(self._run_scan)
        else:
            scanned = replace(scanned, changes=confirmed)
        return await blocking.run(self._finish, scanned, report)

    async def read_remote(self) -> RemoteReport:
        """Store the server's latest changes in the ledger."""
        return await self._new_reader({}).run(())

    def _may_undo_deletions(self) -> bool:
        """Whether this pass would download the missing files if its ledger is new."""
        is_full = self._scan_scope.paths is None and self._scan_scope.remote
        is_two_way = self._options.direction is Direction.BOTH and self._pair.sends_deletions
        return is_full and is_two_way and self._pair.mount is None

    def _finish(self, scanned: LocalScan, report: RemoteReport) -> Changes | None:
        if self._selection_changed(scanned, report) or self._may_miss_renames(scanned.changes):
            return None
        journal = self._ledger.journal
        may_have_moves = bool(journal.knows_items) and (
            self._ledger.items.has_displaced()
            or journal.moved_from is not None
            or bool(journal.exposing_moves or journal.moves_in_use)
            or bool(unfinished_exchanges(journal))
            or (not self._ledger.is_empty() and self._may_be_renamed(scanned.changes))
        )
        return Changes(
            scanned,
            report,
            self._rules,
            self._exclusions,
            self._conflicted,
            self._problems,
            may_have_moves,
        )

    def _may_miss_renames(self, changes: LocalChanges) -> bool:
        """Whether a path has vanished, and only a full scan can tell if it was renamed."""
        stats, scan_scope = self._context.stats, self._scan_scope
        missing = {path for path, change in changes.items() if change.fingerprint is None}
        if scan_scope.paths is None:
            stats.missing_paths = missing
            self._pair.wide_scan_ns = self._context.began_ns
            return False
        if scan_scope.is_from_watcher(is_watching=self._pair.is_watching):
            return False
        return not missing <= stats.missing_paths

    def _may_be_renamed(self, changes: LocalChanges) -> bool:
        """Whether the changes concern a directory, or a file that has changed on both sides."""
        return any(map(is_of_directory, changes.values())) or (
            len(changes) > 1 and bool(self._ledger.pending_among(changes))
        )

    def scan(self) -> LocalScan:
        """Scan the folder, cleaning up after an interrupted run if necessary. Blocking."""
        pair = self._pair
        note_missing_installs(self._ledger, pair.root)
        if self._scan_scope.paths and not pair.root.has_reliable_timestamps:
            # These files may have been written without a change to their timestamps.
            self._ledger.mark_racy(self._scan_scope.paths)
        scanned = self._run_scan()
        has_cleaned = False
        if not pair.temps_cleaned and self._scan_scope.paths is None:
            pair.temps_cleaned = True
            has_cleaned = self._clean_temp_files(scanned.scan)
        # This must follow the cleanup, which identifies temporary files by the synced state.
        downloads = self._unrecorded_downloads
        if downloads:
            with self._context.recording():
                self._ledger.record_synced(downloads.items())
        if interrupted.forget_replaced(self._ledger, pair.root) or has_cleaned or downloads:
            return self._run_scan()
        return scanned

    async def _collect_changes(self) -> tuple[LocalScan, RemoteReport]:
        """Scan the folder and read the remote changes, concurrently where that is safe."""
        if not self._scan_scope.remote:
            return await blocking.run(self.scan), RemoteReport()
        # This must precede the scan, which compares the disk with the synced state.
        unconfirmed = await interrupted.recover_commits(self._context)
        if self._scan_scope.paths is None:
            await recheck_hidden(self._context)
        may_be_interrupted = self._scan_scope.all_pending or not self._pair.temps_cleaned
        if may_be_interrupted:
            self._unrecorded_downloads = await blocking.run(
                interrupted.find_unrecorded_downloads, self._context
            )
        # The scan drops newly ignored paths. Only then does a listing store them as pending.
        scans_first = self._needs_listing and not await blocking.run(self._ledger.is_empty)
        scanned = await blocking.run(self.scan) if scans_first else None
        reading = asyncio.create_task(self._read_changes(self._new_reader(unconfirmed)))
        try:
            if self._scan_scope.reason == "retry":  # an offline client must not keep scanning
                await reading
            if scanned is None:
                scanned = await blocking.run(self.scan)
            return scanned, await reading
        finally:
            await cancel_and_wait([reading])

    async def _read_changes(self, reader: RemoteChangeReader) -> RemoteReport:
        if self._pair.may_server_be_joining:
            self._pair.may_server_be_joining = await joining_node.is_joining(self._pair.server)
        return await reader.run(self._inline_contents)

    def _new_reader(self, unconfirmed: Mapping[str, list[SentChange]]) -> RemoteChangeReader:
        return RemoteChangeReader(
            self._context,
            self._conflicted,
            unconfirmed,
            self._unrecorded_downloads,
            may_upload=self._pair.may_upload,
            online=mount.new_listing(self._context) if (mount := self._pair.mount) else None,
        )

    def _adopt_remote_names(self, scanned: LocalScan) -> LocalScan:
        """Scan again if the server has new local entries in another Unicode form."""
        self._remote_names = find_remote_names(self._ledger, scanned.changes)
        return self._run_scan() if self._remote_names else scanned

    def _load_rules_and_conflicts(self) -> None:
        """Load the conflicts and ignore rules, and notice if the patterns changed."""
        self._context.began_ns = self._pair.clock.now_ns()
        self._pair.backlog.discard_found()
        self._ledger.detect_external_writes()
        private_folders = self._pair.private_folders
        private_folders.refresh()
        if self._pair.private is None:
            private_folders.require_outside(self._pair.root.path)
        self._exclusions = exclusions.refresh(
            self._pair.root, self._ledger, private_folders.is_private
        )
        rules = replace(self._rules, is_private=private_folders.is_private)
        selection.forget_unused_paths(self._context)
        deselected = selection.later_paths(self._ledger.journal, self._options.exclude)
        self._rules = rules.with_exclusions([*self._exclusions, *deselected])
        if self._pair.ledger_checked:
            self._pair.generation.require_current(self._pair.scope)
        else:
            if self._options.direction is not Direction.PUSH:
                self._pair.may_server_be_joining = joining_node.needs_check(self._ledger.journal)
            self._discard_unreliable_state()
            self._pair.ledger_checked = True
        self._conflicted = self._ledger.conflicted_paths()
        self._rules = replace(
            self._rules, copies=ignore_files_first.ignore_file_conflict_copies(self._ledger)
        )
        journal = self._ledger.journal
        if journal.patterns_digest != self._rules.salt.hex():
            patterns = Ignore.parse(self._options.include, self._options.exclude)
            new_patterns.adopt_patterns(self._ledger, patterns)
        self._needs_listing = journal.cursor is None
        if (announced := self._scan_scope.announced) and self._pair.mount is None:
            self._inline_contents = select_inline_contents(self._pair, announced, self._exclusions)

    def _discard_unreliable_state(self) -> None:
        pair, ledger = self._pair, self._ledger
        age = pair.generation.compare(pair.scope)
        needed = state_reset.find_reset_reasons(ledger, self._options, age)
        if needed.is_needed:
            self._rules = replace(
                self._rules, copies=ignore_files_first.ignore_file_conflict_copies(ledger)
            )
            scan = self._new_scan()
            local_changes = list(scan.all_changes())
            problems: list[Problem] = []
            # The cleanup needs the synced state to identify files that were moved aside.
            if self._clean_temp_files(scan):
                problems = list(self._problems)
                local_changes = list(self._new_scan().all_changes())
            state_reset.discard_unreliable(ledger, needed, local_changes)
            self._problems[:] = problems
        ledger.journal.deletion_flags = state_reset.deletion_flags(self._options)
        pair.generation.is_rolled_back = age is not RelativeAge.SAME
        if pair.generation.is_rolled_back:
            text = f"{age.value}: both sides will be compared again"
            self._context.report(Noted("", text))

    def _selection_changed(self, scanned: LocalScan, report: RemoteReport) -> bool:
        """Whether the set of synced paths changed during this pass, so that it must restart.

        Newly found exclusions are recorded, and the next pass compares without them.
        """
        ledger, journal, paths = self._ledger, self._ledger.journal, self._scan_scope.paths
        links = exclusions.find_outside_links(self._pair.root, ledger, scanned.changes.values())
        excluded = scanned.scan.exclusions | links
        exclusions.record(ledger, excluded)
        if self._has_lost_placeholders:
            journal.request_listing()
        # Paths that are synced again are listed again, and a partial scan may miss them.
        needs_all = self._needs_listing or report.is_listing or journal.remote_root_gone
        restore = self._options.restore
        return bool(
            ignore_files_first.has_new_rules(
                ledger, self._rules.files, paths, needs_listing=self._needs_listing
            )
            or excluded
            or self._has_lost_placeholders
            or journal.patterns_digest is None  # a mount has dropped synced state
            or (needs_all and paths is not None)
            or (restore and restoring.forget_missing(ledger, restore, scanned.changes.values()))
        )

    def _run_scan(self) -> LocalScan:
        scan, paths = self._new_scan(), self._scan_scope.paths
        scan.remote_names = self._remote_names
        scanned = scan.all_changes() if paths is None else scan.changes_at(paths)
        if entries := self._entries_of_backlog():
            scanned = chain(scan.changes_at(entries, with_contents=False), scanned)
        changes = self._keep_or_set_aside(scanned)
        self._context.stats.unscanned |= scan.unread
        if paths is None:
            self._pair.invalid_name_parents.clear()
        self._pair.invalid_name_parents |= scan.invalid_name_parents
        self._context.missing_directories = frozenset(
            path
            for path, change in changes.items()
            if is_folder(change.synced) and not is_folder(change.fingerprint)
        )
        if self._pair.mount is not None:
            changes = self._pair.mount.correct_changes(self._context, changes, paths)
        if self._exclusions:
            changes = exclusions.keep_parent_directories(self._ledger, self._exclusions, changes)
        changes, has_lost = placeholders.filter_local_changes(
            self._pair.root, self._ledger, changes
        )
        self._has_lost_placeholders |= has_lost
        return LocalScan(changes, scan)

    def _entries_of_backlog(self) -> list[str]:
        """Return the local additions of the slice, and the waiting directories above the scope."""
        scan_scope = self._scan_scope
        entries = [addition.path for addition in scan_scope.additions if addition.is_local]
        if scan_scope.paths and self._pair.backlog:
            entries += self._pair.backlog.waiting_among(local.ancestor_folders(scan_scope.paths))
        return entries

    def _keep_or_set_aside(self, scanned: Iterator[LocalChange]) -> dict[str, LocalChange]:
        """Return the changes of a scan, without the additions if there are too many."""
        self._pair.backlog.discard_found(only_local=True)
        first = list(islice(scanned, backlog.MAX_PLANNED_PATHS + 1))
        is_too_much = len(first) > backlog.MAX_PLANNED_PATHS
        if not (is_too_much and self._may_set_aside and self._pair.may_sync_in_slices):
            return {change.path: change for change in chain(first, scanned)}
        from aeorsync.device.folder.stages.set_aside import AdditionSorter  # noqa: PLC0415  # slow to load

        self._sorter = AdditionSorter(
            self._pair, self._scan_scope, self._context, self._transferring
        )
        return self._sorter.sort_local(chain(first, scanned))

    def _scan_entries(self, paths: Iterable[str]) -> LocalChanges:
        """Return the changes of some additions, without those of their contents. Blocking."""
        scanned = self._new_scan().changes_at(paths, with_contents=False)
        changes = {change.path: change for change in scanned}
        return placeholders.without_new_placeholders(changes)

    def _clean_temp_files(self, scan: Scan) -> bool:
        """Clean up the temporary files that a scan has found. Return whether there were any."""
        pair = self._pair
        if self._options.dry_run or not needs_cleanup(scan.temp_files):
            return False
        delete_obsolete_partials(pair.root, self._ledger, pair.transfers.downloads.__contains__)
        # Another scan follows, so only the problems of the cleanup are kept.
        self._problems[:] = clean_temp_files(pair.root, self._ledger, scan.temp_files, pair.clock)
        return True

    def _new_scan(self) -> Scan:
        pair = self._pair
        return Scan(pair.root, self._ledger, self._rules, pair.clock, self._problems.append)


def is_of_directory(change: LocalChange) -> bool:
    """Whether a directory is or was at the path of a change."""
    return is_folder(change.fingerprint) or is_folder(change.synced)
