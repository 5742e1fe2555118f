"""Syncs a folder with a path on a server, once or continuously.

    async with FolderSync(root, client, "/notes", options, ledger) as sync:
        outcome = await sync.run_once(report)
        await sync.watch(report)                       # until it is cancelled

A single run repeats passes (`sync_pass`) until no work is left. While watching, `watch.triggers`
decides when a pass starts and which paths it scans.

After a pass with many changes, new local edits are uploaded before the client reads the server's
report of that pass. If the server is unreachable, the client retries (`watch.retry`) and remembers
the paths that change in the meantime.
"""

import asyncio
from collections.abc import Callable
from contextlib import ExitStack, nullcontext, suppress
from importlib import import_module
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

from msgspec.structs import replace

from aeorsync.core.chunks.chunking import PLAIN
from aeorsync.core.hashing import short_hash
from aeorsync.device.folder.context import MAX_PROBLEMS, MAX_TRIES, PassContext, RemainingWork
from aeorsync.device.folder.disk import identity, names
from aeorsync.device.folder.disk.generation import Generation
from aeorsync.device.folder.disk.root import DiskClock, SafeRoot
from aeorsync.device.folder.guard.holds import MassDeletionError
from aeorsync.device.folder.guard.unsent_deletions import has_left_out_paths
from aeorsync.device.folder.ledger.backlog import Backlog
from aeorsync.device.folder.ledger.journal import Release
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.lock import FolderLock, PairLock, lock_path
from aeorsync.device.folder.ledger.registry import FolderRecord
from aeorsync.device.folder.lending.switch import read_request_id
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.folder.model.events import (
    Downloaded,
    Event,
    Mended,
    Outcome,
    PassEnded,
    PassStarted,
    Problem,
    ProblemReason,
    Report,
    Uploaded,
    discard_event,
)
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteScope, Server
from aeorsync.device.folder.moves import synced_path
from aeorsync.device.folder.pair import ScanScope, SyncPair
from aeorsync.device.folder.saves.bases import SaveBases
from aeorsync.device.folder.saves.polling import poll_reads
from aeorsync.device.folder.stages.shares import convert_to_home
from aeorsync.device.folder.status import Status, read_status
from aeorsync.device.folder.sync_pass import SyncPass
from aeorsync.device.folder.sync_run import SyncRun
from aeorsync.device.folder.transfers import TransferManager
from aeorsync.device.folder.watch.progress import ProgressMeter
from aeorsync.device.folder.watch.retry import Retry, keeps_folder_open
from aeorsync.errors import AeorError, FolderMismatchError, StartupError
from aeorsync.runtime import blocking, presence
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.concurrency.pace import Pace
from aeorsync.runtime.concurrency.task_group import loop_time, task_group, time_limit

if TYPE_CHECKING:
    from aeorsync.client.private.server import PrivateServer
    from aeorsync.device.folder.on_demand.state import MountBridge
    from aeorsync.device.folder.watch.triggers import PassTriggers
    from aeorsync.device.folder.watch.watch import FolderWatcher

RELEASE_POLL_S: Final = 1.0
LARGE_PASS_PATHS: Final = 500
"""After a pass changes this many paths, reading the server's report of them is slow."""
REMOTE_RECHECK_S: Final = 10.0
"""After a large transfer, a single run reads the remote changes again if they are this old."""
_HELD_RECHECK_S: Final = 60.0
_REFILL_POLL_S: Final = 3.0
_RETRY_DELAY_S: Final = 0.05
_MODULES_FOR_CHANGES: Final = (
    "aeorsync.client.calls.inline",
    "aeorsync.device.folder.lending.lender",
    "aeorsync.device.folder.moves.vanished",
    "aeorsync.device.folder.plan.git_merge",
    "aeorsync.device.folder.stages.execute",
    "aeorsync.device.folder.stages.follow",
    "aeorsync.device.folder.stages.set_aside",
    "aeorsync.device.folder.stages.sibling_moves",
)
"""The modules that a pass imports only when it finds changes."""
_MAX_STORED_PROBLEMS: Final = 1000
_STALLED_DELAY_S: Final = 10.0
"""The pause between full passes that only fail, as when an ignore file cannot be written."""
_UNFINISHED_PROBLEM: Final = Problem(
    "",
    ProblemReason.CHANGING,
    "the folder kept changing, so not all of it was compared; sync again",
)


class FolderSync:
    """Syncs one folder with one path on a server. Use it from a single event loop."""

    def __init__(  # noqa: PLR0913  # the last five are optional
        self,
        root: Path,
        client: Server,
        remote_path: str,
        options: Options,
        ledger: Path,
        *,
        private: PrivateServer | None = None,
        clock: WallClock | None = None,
        private_folders: PrivateFolders | None = None,
        max_rate: Callable[[], int] = int,
        on_demand: MountBridge | None = None,
    ) -> None:
        """Store the settings without opening anything.

        The folder ``root`` must exist. The ``ledger`` is a file outside the folder, and is created
        if necessary. The caller closes the ``client``. If the remote path is a ``private`` folder
        or is inside one, all requests go through that object. ``private_folders`` recognizes
        private folders on disk. By default only their markers count. ``max_rate`` returns the
        client's bandwidth limit in bytes per second, or 0; requests are sized to match. With
        ``on_demand``, the folder backs a mount.

        A dry run works on a copy of the ledger, so another process may be syncing the folder. It
        treats a missing folder that was never synced as empty.
        """
        self.root = root
        self.client: Server = client if private is None else private
        self._private = private
        self._private_folders = private_folders or PrivateFolders()
        self._max_rate = max_rate
        self._on_demand = on_demand
        self.remote_path = remote_path
        self.options = options
        self.ledger = ledger
        self._clock = SystemClock() if clock is None else clock
        self._pair: SyncPair | None = None
        self._pace = Pace()
        self._watcher: FolderWatcher | None = None
        self._has_synced_since_full_pass = True
        self._is_full_pass_open = False
        self._full_pass_ms = 0
        """The end of the last full pass while it is not stored, so that an idle disk can sleep."""
        self._resources = ExitStack()
        self._is_lending_due = asyncio.Event()
        self._has_pass_ended = asyncio.Event()
        self._may_be_ejected = self._is_in_pass = False
        self.folder_lock: FolderLock | None = None
        """The caller's lock, which is suspended while an external disk is idle."""
        self.login_id = ""
        """See `SyncPair.login_id`."""

    async def __aenter__(self) -> Self:
        """Open the folder and its ledger.

        Raises:
            RootGoneError: The folder does not exist or was replaced by another one.
            BusyError: Another process is syncing this folder.
            CorruptError: The ledger is damaged.
            LockFileError: The lock file beside the ledger cannot be created.
        """
        try:
            await blocking.run(self._open)
        except asyncio.CancelledError:  # the thread may have finished opening
            await blocking.run_shielded(self._close)
            raise
        if self._on_demand is not None:
            self._on_demand.private = self._private
            self._on_demand.set_open_folder(self._new_commit_context)
        return self

    async def __aexit__(self, *_: object) -> None:
        """Close the folder and its ledger. The next run resumes interrupted transfers."""
        if self._on_demand is not None:
            self._on_demand.set_open_folder(None)
        if self._pair is not None:
            await self._pair.transfers.close()
        await blocking.run_shielded(self._close)

    async def run_once(self, report: Report = discard_event) -> Outcome:
        """Make both sides equal, once.

        Raises:
            MassDeletionError: A pass would delete more than `Options.max_delete` allows; it has
                changed nothing.
            RootGoneError: The folder is gone, or another folder is in its place.
            AeorError: The server refused a request, or cannot be reached. What was done is
                recorded.
        """
        pair = self._open_pair
        meter = ProgressMeter(pair.transfers, report, backlog=pair.backlog)
        async with meter.running() as metered:
            return await self._run_until_done(ScanScope(), metered)

    async def watch(self, report: Report = discard_event, retry: Retry | None = None) -> None:
        """Sync continuously until cancelled, retrying while the server is unreachable.

        Deletions beyond `Options.max_delete` are held until the user releases them
        (`guard.deletion_guard`).

        An error is raised only if recovery needs a new client or reopening the folder. A caller
        that recovers this way passes its own ``retry`` and uses it for its own delays too.

        Raises:
            RootGoneError: The folder is gone, was replaced by another one, or was rolled back.
            LedgerLostError: The ledger was deleted. Reopening the folder starts a fresh sync.
            AeorError: The server rejects the key, or reports another permanent error.
        """
        # Imported here, because a single run does not need them.
        from aeorsync.device.folder.watch.confirmations import poll_confirmations  # noqa: PLC0415
        from aeorsync.device.folder.watch.triggers import (  # noqa: PLC0415
            PassTriggers,
            listen_to_current_path,
            listen_to_folder,
        )

        # Loaded now: the first change must not wait for them, and an upgrade may replace them.
        for module in _MODULES_FOR_CHANGES:
            import_module(module)
        pair = self._open_pair
        pair.is_watching = pair.save_bases.is_watching = True
        triggers = PassTriggers(
            pair.transfers.wakeup, has_mandatory_locks=pair.root.volume.has_mandatory_locks
        )
        self._may_be_ejected = self._on_demand is None and pair.root.may_be_ejected(self.ledger)
        self._release_idle_disk()
        # Start watching first, or changes made during the first pass could be missed.
        async with self._create_watcher(report) as watch:
            self._watcher, self._pace = watch, watch.pace
            pair.queued_paths = lambda: chain(watch.paths_being_written(), triggers.queued_paths())
            meter = ProgressMeter(
                pair.transfers,
                report,
                triggers,
                watch.paths_being_written,
                watch.pace,
                backlog=pair.backlog,
            )
            await task_group(
                listen_to_folder(watch, pair.root, pair.ledger, triggers),
                listen_to_current_path(pair, triggers),
                self._rescan_after_releases(triggers),
                self._rescan_after_refill(triggers),
                poll_confirmations(pair, triggers, watch.pace),
                self._lend_in_background(),
                poll_reads(pair.save_bases.reads, self._has_pass_ended),
                self._sync_continuously(triggers, meter, retry or Retry(report)),
            )

    @property
    def open_ledger(self) -> Ledger:
        """The ledger that the passes use. In a dry run, it is a copy."""
        return self._open_pair.ledger

    def status(self) -> Status:
        """Return the state of the folder, read from its ledger."""
        with nullcontext(self._pair.ledger) if self._pair else Ledger(self.ledger) as ledger:
            is_downloading = self._pair is not None and self._pair.backlog.left[False].paths > 0
            return read_status(ledger, is_downloading=is_downloading)

    # A single run

    async def _run_until_done(self, scan_scope: ScanScope, report: Report) -> Outcome:
        """Run passes until no work is left, and report them as one pass."""
        transfers, run = self._open_pair.transfers, SyncRun(self._clock.monotonic())
        report(PassStarted(scan_scope.reason, scan_scope.paths is None))
        next_scope: ScanScope | None = scan_scope
        passes, timed_waits, read_remote_at = 0, dict[str, float](), run.began
        while next_scope is not None:
            if next_scope.remote:
                read_remote_at = self._clock.monotonic()
            remaining = await self._run_pass(next_scope, report, run)
            passes += 1
            next_scope = await self._follow_up_scope(scan_scope, remaining, passes)
            if next_scope is None and remaining.needs_full_pass:
                run.stats.problems.setdefault("", _UNFINISHED_PROBLEM)
                report(_UNFINISHED_PROBLEM)
            timed_waits |= remaining.timed_waits
            if next_scope is None and timed_waits:
                await asyncio.sleep(max(timed_waits.values()))
                next_scope = replace(scan_scope, paths=frozenset(timed_waits), remote=True)
                passes, timed_waits = 0, {}
            if next_scope is None and self._open_pair.is_slice_due:
                next_scope, passes = await blocking.run(self._begin_slice, run), 0
            if next_scope is None and not (remaining.needs_full_pass or transfers.is_idle):
                await transfers.wait_for_finished()
                is_outdated = self._clock.monotonic() - read_remote_at >= REMOTE_RECHECK_S
                next_scope, passes = replace(scan_scope, paths=frozenset(), remote=is_outdated), 0
        if self._open_pair.lender is not None:
            await self._open_pair.lender.lend_all(report)
        return await self._finish_run(run, report)

    def _begin_slice(self, run: SyncRun) -> ScanScope:
        """Forget the paths that a single run has finished, and return its next slice. Blocking."""
        pair = self._open_pair
        pair.forget_synced_paths(run.stats)
        pair.pending_paths = pair.ledger.pending_among(pair.pending_paths)
        run.urgent_changes.reset()
        return pair.next_slice("start")

    async def _follow_up_scope(
        self, scan_scope: ScanScope, remaining: RemainingWork, passes: int
    ) -> ScanScope | None:
        """Return the scope of the next pass, or None if only large transfers are left."""
        tries, has_remote_changes = self._open_pair.tries, remaining.has_remote_changes
        retry_paths = frozenset(path for path in remaining.retry_paths if tries[path] < MAX_TRIES)
        if self.options.dry_run:
            # A dry run reports everything in one pass. Only paths that changed get a second.
            retry_paths, has_remote_changes = retry_paths if passes == 1 else frozenset(), False
        if retry_paths and passes > 1:
            await asyncio.sleep(_RETRY_DELAY_S * min(passes - 1, MAX_TRIES))
        if retry_paths or (
            (remaining.needs_full_pass or has_remote_changes) and passes < MAX_TRIES
        ):
            return replace(
                scan_scope, paths=None if remaining.needs_full_pass else retry_paths, remote=True
            )
        return None

    # While watching

    def _create_watcher(self, report: Report) -> FolderWatcher:
        from aeorsync.device.folder.watch.triggers import create_watcher  # noqa: PLC0415

        pair = self._open_pair
        return create_watcher(pair.root, pair.ledger, self.options, report, self._on_demand)

    async def _sync_continuously(
        self, triggers: PassTriggers, meter: ProgressMeter, retry: Retry
    ) -> None:
        async with meter.running() as metered:

            def report(event: Event) -> None:
                metered(event)
                # A long pass counts as a recovery as soon as it transfers its first file.
                if isinstance(event, PassEnded | Uploaded | Downloaded):
                    retry.record_success()

            scan_scope = ScanScope()
            while True:
                try:
                    await self._run_holding_disk(triggers, scan_scope, report)
                except MassDeletionError as error:
                    report(
                        PassEnded(
                            Outcome(problems=(Problem("", ProblemReason.HELD, error.message),))
                        )
                    )
                    journal = self._open_pair.ledger.journal
                    await blocking.run(setattr, journal, "folder_hold", Release.WAITING)
                    # A folder that only downloads may be waiting for a lagging node to catch up.
                    async with time_limit(None if self._open_pair.may_upload else _HELD_RECHECK_S):
                        await self._wait_for_release()
                    scan_scope = ScanScope()
                    continue
                except AeorError as error:
                    if not keeps_folder_open(error):
                        raise
                    seconds = retry.record_failure(error, is_listening=True)
                    triggers.pass_failed(scan_scope)
                    with suppress(AeorError):  # the ledger may be the reason for the failure
                        await blocking.run(self._open_pair.save_bases.update, None)
                    meter.record_failure()
                    await retry.wait(seconds, triggers.wait_for_remote_change)
                scan_scope = await self._wait_for_trigger(triggers)

    async def _run_holding_disk(
        self, triggers: PassTriggers, scan_scope: ScanScope, report: Report
    ) -> None:
        """Run a pass, during which the disk cannot be ejected."""
        self._is_in_pass = True
        try:
            if self._may_be_ejected:
                await blocking.run(self._open_pair.root.require_present)
                if self.folder_lock:
                    await blocking.run(self.folder_lock.resume)
            await self._run_triggered_pass(triggers, scan_scope, report)
        finally:
            self._is_in_pass = False

    def _release_idle_disk(self) -> None:
        if self._may_be_ejected and not self._is_in_pass and self._open_pair.transfers.is_idle:
            self._open_pair.root.release()
            if self.folder_lock:
                self.folder_lock.suspend()

    async def _run_triggered_pass(
        self, triggers: PassTriggers, scan_scope: ScanScope, report: Report
    ) -> None:
        """Run one pass and schedule its remaining work for later passes."""
        run = SyncRun(self._clock.monotonic(), triggers.urgent_changes)
        # A refusal that was already reported is retried by the next full pass, not by every pass.
        run.stats.retried = set(self._open_pair.problem_paths)
        if scan_scope.additions:  # all slices together report as many problems as one pass
            run.stats.max_problems = max(1, MAX_PROBLEMS - len(self._open_pair.problem_paths))
        report(PassStarted(scan_scope.reason, scan_scope.paths is None))
        cost = blocking.ProcessorMeter()
        with blocking.count_processor_time(cost if scan_scope.paths is None else None):
            remaining = await self._run_pass(scan_scope, report, run)
        # Schedule first, so that the end of the pass is not reported as "no work left".
        is_much = len(run.stats.synced_paths) >= LARGE_PASS_PATHS
        if scan_scope.additions:
            triggers.urgent_changes.expect_late_events()
        triggers.pass_ended(remaining, self._open_pair.tries, loop_time(), is_large=is_much)
        if scan_scope.paths is None and self._watcher is not None:
            self._watcher.record_full_pass(cost.seconds, is_large=is_much)
        outcome = await self._finish_run(run, report)
        self._is_lending_due.set()
        self._has_pass_ended.set()
        triggers.schedule_retries(scan_scope, outcome.problems, loop_time())
        is_repeated = scan_scope.paths is None and remaining.needs_full_pass
        if is_repeated and outcome.failures and not run.stats.has_synced:
            await asyncio.sleep(_STALLED_DELAY_S)

    async def _wait_for_trigger(self, triggers: PassTriggers) -> ScanScope:
        """Wait for a trigger and return the scope of the next pass."""
        transfers = self._open_pair.transfers
        while (
            scan_scope := triggers.pop_next_scope(
                loop_time(), has_finished_transfer=transfers.has_finished
            )
        ) is None:
            if self._open_pair.is_slice_due:
                triggers.urgent_changes.reset()
                return await blocking.run(self._open_pair.next_slice, "local")
            triggers.wakeup.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout_at(triggers.next_due_time()):
                    await triggers.wakeup.wait()
        return scan_scope

    async def _lend_in_background(self) -> None:
        """Lend files after passes, from the time when lending is turned on."""
        while (lender := self._open_pair.lender) is None:
            self._is_lending_due.clear()
            await self._is_lending_due.wait()
        await lender.lend_continuously(self._is_lending_due)

    async def _rescan_after_releases(self, triggers: PassTriggers) -> None:
        """Request a full scan whenever the user releases held deletions or withheld paths."""
        while True:
            await self._wait_for_release()
            self._pace.record_activity()
            triggers.add_local(None)

    async def _rescan_after_refill(self, triggers: PassTriggers) -> None:
        """Request a pass if a former path is refilled. The events cover only the current one."""
        pair = self._open_pair
        while True:
            await asyncio.sleep(_REFILL_POLL_S)
            with suppress(AeorError):  # a pass reports it
                if not await blocking.run(lambda: pair.ledger.journal.vacated_paths):
                    await self._pace.wait_while_idle()
                elif await synced_path.find_refilled(pair):
                    triggers.add_local(None)

    async def _wait_for_release(self) -> None:
        """Wait until the user releases deletions or withheld paths (``sync release``)."""
        ledger = self._open_pair.ledger

        def is_released() -> bool:
            # The kernel reports neither a lazy unmount nor that a parent directory was renamed.
            self._open_pair.root.require_present()
            ledger.require_file()
            ledger.detect_external_writes()
            rescan, ledger.journal.needs_rescan = ledger.journal.needs_rescan, None
            return bool(rescan or ledger.journal.has_new_releases)

        while True:
            self._release_idle_disk()
            await asyncio.sleep(self._pace.delay(RELEASE_POLL_S))
            if await blocking.run(is_released):
                return

    # Passes

    async def _run_pass(
        self, scan_scope: ScanScope, report: Report, run: SyncRun
    ) -> RemainingWork:
        if run.paths is not None:
            run.paths = None if scan_scope.paths is None else run.paths | scan_scope.paths
        if scan_scope.paths is None:
            await blocking.run(self._follow_lending_request, report)
        async with nullcontext() if self._on_demand is None else self._on_demand.pass_lock:
            await synced_path.select_path(self._open_pair, report)
            sync_pass = SyncPass(
                self._open_pair, scan_scope, report, run.stats, run.urgent_changes
            )
            remaining = await sync_pass.run()
        run.needs_full_pass = remaining.needs_full_pass
        return remaining

    def _follow_lending_request(self, report: Report) -> None:
        """Begin to lend if that was turned on, and begin again if it was renewed. Blocking."""
        pair = self._open_pair
        if self.options.dry_run or pair.private is not None or pair.mount is not None:
            return
        request_id = read_request_id(FolderRecord(self.ledger.parent))
        if request_id is None:
            return
        from aeorsync.device.folder.lending.lender import Lender  # noqa: PLC0415  # rare

        lender = pair.lender or Lender(pair.root, pair.ledger, pair.server, report)
        lender.unlent.follow_request(request_id)
        pair.lender, lender.report = lender, report

    def _new_commit_context(self) -> PassContext:
        pair, now = self._open_pair, self._clock.now_ns()
        return PassContext(
            pair.root, pair.ledger, pair.server, pair.scope, discard_event, now, pair.transfers
        )

    async def _finish_run(self, run: SyncRun, report: Report) -> Outcome:
        """Record and report the outcome of a run."""
        for path in run.pop_fixed_paths(self._open_pair.problem_paths):
            report(Mended(path))
        outcome = await blocking.run(self._record_outcome, run)
        report(PassEnded(outcome))
        return outcome

    def _record_outcome(self, run: SyncRun) -> Outcome:
        pair, stats = self._open_pair, run.stats
        seconds = self._clock.monotonic() - min(run.began, stats.transfers_began)
        outcome = stats.to_outcome(seconds, len(pair.ledger.journal.conflicts))
        if self.options.dry_run:
            return replace(outcome, is_dry=True)
        self._has_synced_since_full_pass |= stats.has_synced or not pair.is_watching
        pair.save_bases.update(run.paths)
        self._store_pending_count(outcome)
        self._store_problems(outcome, run)
        return outcome

    def _store_pending_count(self, outcome: Outcome) -> None:
        pair, ledger = self._open_pair, self._open_pair.ledger
        if pair.pending_paths:
            pair.pending_paths = ledger.pending_among(pair.pending_paths)
            # These directories hold only ignored files, so nothing is left to apply.
            pair.pending_paths -= {
                one.path for one in outcome.problems if one.why is ProblemReason.NOT_EMPTY
            }
        set_aside = pair.backlog.unsynced(is_local=False)
        ledger.journal.pending_count = len(pair.pending_paths) + set_aside.paths

    def _store_problems(self, outcome: Outcome, run: SyncRun) -> None:
        ledger, journal = self._open_pair.ledger, self._open_pair.ledger.journal
        problems = [(one.path, one.why.value, one.message) for one in outcome.problems]
        # A full pass ends only with the last slice of what it has set aside.
        self._is_full_pass_open |= run.paths is None
        is_abandoned = run.paths is not None and run.needs_full_pass
        ends_full_pass = self._is_full_pass_open and not (self._open_pair.backlog or is_abandoned)
        if run.paths is not None:
            # Keep the earlier problems of paths that were not scanned.
            was_rechecked = run.make_recheck_test()
            listed = {path for path, _, _ in problems}
            before = journal.problems or []
            problems += [one for one in before if not (one[0] in listed or was_rechecked(one[0]))]
            if sorted(problems) == before and not ends_full_pass:
                return
        with ledger.transaction():
            journal.problems = sorted(problems)[:_MAX_STORED_PROBLEMS]
            if ends_full_pass:
                self._is_full_pass_open = False
                self._full_pass_ms = self._clock.now_ms()
                if self._has_synced_since_full_pass:
                    journal.last_full_pass_ms = self._full_pass_ms
                    self._has_synced_since_full_pass, self._full_pass_ms = False, 0

    # Opening

    @property
    def _open_pair(self) -> SyncPair:
        if self._pair is None:
            raise StartupError("the folder is not open", 1)
        return self._pair

    def _open(self) -> None:
        names.require_utf8()
        with ExitStack() as held:
            folder, ledger = self.root, self.ledger
            if self.options.dry_run:
                from aeorsync.device.folder.ledger.scratch import scratch_copy  # noqa: PLC0415  # rare

                ledger = held.enter_context(scratch_copy(ledger))
                if not (presence.exists(ledger) or presence.exists(folder)):
                    folder = ledger.with_name("empty")
                    folder.mkdir()
            held.callback(PairLock(lock_path(ledger)).release)
            self._pair = self._make_pair(folder, held.enter_context(Ledger(ledger)))
            held.enter_context(self._pair.root)
            self._resources = held.pop_all()

    def _make_pair(self, folder: Path, ledger: Ledger) -> SyncPair:
        if self._private is None and ledger.is_private:
            raise FolderMismatchError(
                "this folder is private, but its key is missing. Nothing was sent"
            )
        if self._private is not None and not ledger.is_private:
            ledger.make_private()
        mount = None
        if self._on_demand is not None:
            from aeorsync.device.folder.on_demand.hooks import PassHooks  # noqa: PLC0415  # slow to load

            mount = PassHooks(self._on_demand, self.options)
            if not ledger.is_mount:
                ledger.make_mount()
        elif ledger.is_mount:
            raise FolderMismatchError("this folder belongs to a mount. Nothing was changed")
        if self.options.home != ledger.is_home:
            convert_to_home(folder, ledger, is_new_here=self.options.is_new_home)
        name = f"{folder.resolve()}\0{self.remote_path}\0{self.ledger.name}"
        tag = ledger.journal.tag
        if tag is None:
            # The tag is stored, so temporary files are still recognized after the folder is
            # renamed.
            tag = ledger.journal.tag = short_hash(name, 8)
        chunking = PLAIN if self._private is None else self._private.key
        root = SafeRoot(folder, tag, identity.stored_id(ledger), chunking)
        has_moved = self.options.configured_path not in {None, self.remote_path}
        if has_moved and ledger.journal.moved_to is None:
            ledger.mark_moved()
            ledger.journal.moved_to = self.remote_path
        scope = RemoteScope.from_path(
            ledger.journal.moved_to or self.remote_path, is_home=self.options.home
        )
        transfers = TransferManager(self._clock, self._max_rate)
        # A dry run writes nothing, not even the file that is used to read the disk's clock.
        clock = self._clock if self.options.dry_run else DiskClock(root, self._clock)
        return SyncPair(
            root,
            ledger,
            self.client,
            scope,
            self.options,
            clock,
            transfers,
            save_bases=SaveBases(
                root, ledger, clock, None if self._on_demand is None else self._on_demand.reads
            ),
            backlog=Backlog(ledger),
            generation=Generation(root, ledger, is_dry=self.options.dry_run),
            waiting_deletions=ledger.journal.waiting_deletions or [],
            private=self._private,
            private_folders=self._private_folders,
            mount=mount,
            shares=set(ledger.journal.shares or ()),
            login_id=self.login_id,
        )

    def _close(self) -> None:
        with self._resources:
            if self._pair is not None:
                if not self.options.dry_run:
                    self._pair.save_bases.close()
                self._pair.backlog.clear()
                with suppress(AeorError, OSError):  # the disk may be gone
                    if self._pair.mount is None and not has_left_out_paths(self._pair.ledger):
                        self._pair.generation.leave_cursor(self._pair.scope)
                if self._full_pass_ms:
                    with suppress(AeorError):  # with an older time, a fresh start deletes less
                        self._pair.ledger.journal.last_full_pass_ms = self._full_pass_ms
        self._pair = None
