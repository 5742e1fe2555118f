"""Decides when a watched folder needs a pass, and which paths that pass scans.

    reason      a pass starts because
    ------      ---------------------
    local       local paths changed. They are collected until a burst ends, and too many cause a
                full scan
    local       an earlier pass deferred paths, paths changed during their upload, large transfers
                finished, or a new directory may have stopped growing
    remote      the server reported a change, or the client may have missed one
    interval    the periodic full scan is due
    retry       the last pass failed, so its paths are scanned again. Or a disk error occurred a
                while ago, most likely for lack of space. Or the server lacked the content of a
                file, or lagged behind its cluster

A file that another program keeps locked is scanned again by a timer, because Windows does not
announce that a file was closed.

A server event does not trigger a pass if it leads to the state that the last pass ended with,
because it then reports that pass's own commit.

`listen_to_server` and `listen_to_folder` collect the triggers from both sides.
"""

import asyncio
import math
from collections import deque
from collections.abc import Collection, Iterable, Mapping
from contextlib import aclosing, suppress
from itertools import chain
from typing import Any, Final

from aeorsync.core.hashing import parse_hash
from aeorsync.device.folder.context import RemainingWork, UrgentChanges
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.local_checks import exclusions
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.events import Problem, ProblemReason, Report
from aeorsync.device.folder.model.options import USUAL_RESCAN_S, Options
from aeorsync.device.folder.model.remote import RemoteScope, Server
from aeorsync.device.folder.model.steps import paths_of
from aeorsync.device.folder.on_demand.state import MountBridge
from aeorsync.device.folder.pair import AnnouncedFile, ScanScope, SyncPair
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.scan.scan import PRIVATE_EXCLUSION
from aeorsync.device.folder.watch.events import IgnorePredicate
from aeorsync.device.folder.watch.reported import ReportedChanges
from aeorsync.device.folder.watch.watch import FolderWatcher, WatchTiming
from aeorsync.errors import AeorError, BadRequestError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.task_group import cancel_and_wait
from aeorsync.wire.sync import MAX_INLINE_BYTES, MAX_INLINE_FILES

MAX_PATHS_PER_PASS: Final = 2000
"""Maximum number of paths that one pass scans, most recent first."""
_OWN_CHANGES_DELAY_S: Final = 0.3
MAX_OWN_CHANGES_DELAY_S: Final = 3.0
"""After a pass that changed much, the client reads the server's report of it once nothing has
changed here for `_OWN_CHANGES_DELAY_S`, and at the latest after `MAX_OWN_CHANGES_DELAY_S`.
"""
_CHANGING_RETRY_S: Final = 0.1
MAX_CHANGING_RETRY_S: Final = 30.0
"""Initial and maximum delay between retries of a path that keeps changing."""
_IN_USE_RETRY_S: Final = 1.0
"""The initial delay for a file that another program keeps locked."""
_PROBLEM_RETRY_S: Final = 5.0
_MAX_PROBLEM_RETRY_S: Final = 300.0
"""Initial and maximum delay between retries after a disk error."""
_MAX_MISSING_CONTENT_RETRY_S: Final = 10.0
"""The maximum while content is missing on the server: no event tells when it arrives."""
_RETRYABLE_REASONS: Final = frozenset(
    (ProblemReason.DISK, ProblemReason.UNHEARD, ProblemReason.MISSING_CONTENT)
)
CONNECTED: Final = "connected"
DISCONNECTED: Final = "disconnected"
"""Reported by the client when it loses the server. It does not end a pass's retry delay."""
SUBSCRIBED_EVENT_KINDS: Final = (
    CONNECTED,
    DISCONNECTED,
    "entries_created",
    "entries_deleted",
    "conflicts_created",
    "versions_restored",
    "reset",
)
_RECONNECT_DELAY_S: Final = 5.0


class PassTriggers:
    """Collects the triggers for the next pass. Times are from the event loop's clock.

    Attributes:
        wakeup: Set whenever there may be a new trigger.
        urgent_changes: Whether a new change has arrived since the last pass began.
    """

    def __init__(
        self, wakeup: asyncio.Event | None = None, *, has_mandatory_locks: bool = False
    ) -> None:
        """``has_mandatory_locks`` is the capability of the folder's volume."""
        self._has_mandatory_locks = has_mandatory_locks
        self.wakeup = asyncio.Event() if wakeup is None else wakeup
        self.urgent_changes = UrgentChanges()
        self._is_full = False
        self._paths: dict[str, None] = {}
        """Paths that changed here, the latest last."""
        self._deferred: deque[str] = deque()
        self._recheck_times: dict[str, float] = {}
        """When to look again at paths that keep changing."""
        self._in_use_times: dict[str, float] = {}
        self._in_use_tries: dict[str, int] = {}
        """When to try files again that another program keeps locked, and how often that failed."""
        self._has_failed = False
        self._has_remote_changes = False
        self._event_root_hash = self._pass_root_hash = ""
        """The `root_hash` of the server's last event, and that of the last pass."""
        self._announced: deque[AnnouncedFile] = deque(maxlen=MAX_INLINE_FILES)
        """The small files of the server's last events, the latest first."""
        self._read_own_changes_at = self._read_own_changes_deadline = 0.0
        self._problem_paths: set[str] = set()
        self._is_server_lagging = False
        """Whether the server lags behind its cluster; the retry is then a full scan."""
        self._problem_retry_s = 0.0
        self._problem_retry_at: float | None = None

    def __len__(self) -> int:
        """Return how many local paths are waiting to be scanned.

        The whole folder counts as one, unless it only waits because a pass has failed.
        """
        is_changed = self._is_full and not self._has_failed
        return len(self._paths) + len(self._deferred) + len(self._recheck_times) + is_changed

    @property
    def has_remote_changes(self) -> bool:
        """Whether the server has changes that no pass has read."""
        return self._has_remote_changes or self._event_root_hash not in {"", self._pass_root_hash}

    async def wait_for_remote_change(self) -> None:
        """Wait until the server reports a change."""
        while not (self.has_remote_changes and self.urgent_changes.is_set):
            self.wakeup.clear()
            await self.wakeup.wait()

    def queued_paths(self) -> Iterable[str]:
        """Return the local paths that wait to be scanned, the latest changes first."""
        return chain(self._recheck_times, reversed(self._paths), self._deferred)

    def add_local(self, paths: Iterable[str] | None) -> None:
        """Register changed local paths. None means that anything may have changed."""
        if paths is None:
            self._is_full = True
        else:
            some = list(paths)
            self._queue_first(some)
            self.urgent_changes.register_changes(some)
        self.wakeup.set()

    def add_remote(self, paths: Iterable[str] | None = None, root_hash: str = "") -> None:
        """Register a remote change, with its paths and resulting root hash if known."""
        if root_hash:
            self._event_root_hash = root_hash
        else:
            self._has_remote_changes = True
        self.urgent_changes.register_changes(paths)
        self.wakeup.set()

    def add_announced(self, files: Iterable[AnnouncedFile]) -> None:
        """Remember small files for the next pass that reads the remote changes."""
        self._announced.extendleft(files)

    def pass_failed(self, scan_scope: ScanScope) -> None:
        """Schedule the scope of a failed pass for the next pass."""
        # The server may have applied a commit whose response was lost.
        self._has_failed = self._has_remote_changes = True
        self.urgent_changes.is_set = False
        if scan_scope.paths is None:
            self._is_full = True
        else:
            self._queue_first(scan_scope.paths)

    def pass_ended(
        self, remaining: RemainingWork, tries: Mapping[str, int], now: float, *, is_large: bool
    ) -> None:
        """Schedule the remaining work of a pass.

        ``tries`` gives the number of consecutive passes during which each path changed. After a
        pass that ``is_large``, reading the server's report of it is slow and is delayed.
        """
        self._pass_root_hash = remaining.root_hash
        self._is_full |= remaining.needs_full_pass
        for path in remaining.retry_paths:
            self._recheck_times[path] = now + backoff(
                tries[path], _CHANGING_RETRY_S, MAX_CHANGING_RETRY_S, jitter=1
            )
        for path, seconds in remaining.timed_waits.items():
            self._recheck_times[path] = min(now + seconds, self._recheck_times.get(path, math.inf))
        if remaining.deferred:
            self._deferred.extend(remaining.deferred)
            self.urgent_changes.expect_late_events()
        self._has_remote_changes |= remaining.has_remote_changes
        if remaining.has_remote_changes and is_large:
            self._read_own_changes_at, self._read_own_changes_deadline = (
                now + _OWN_CHANGES_DELAY_S,
                now + MAX_OWN_CHANGES_DELAY_S,
            )

    def schedule_retries(
        self, scan_scope: ScanScope, problems: Collection[Problem], now: float
    ) -> None:
        """Schedule retries for those problems of a pass that may be temporary."""
        if self._has_mandatory_locks:
            self._recheck_files_in_use(problems, now)
        again = [problem for problem in problems if problem.why in _RETRYABLE_REASONS]
        paths = paths_of(again)
        was_retry = scan_scope.reason == "retry" or scan_scope.paths is None
        is_late = any(one.why is ProblemReason.UNHEARD for one in again)
        self._is_server_lagging = is_late or (self._is_server_lagging and not was_retry)
        self._problem_paths = paths if was_retry else self._problem_paths | paths
        if not self._problem_paths:
            self._problem_retry_s, self._problem_retry_at = 0.0, None
        elif was_retry or self._problem_retry_at is None:
            is_missing = all(one.why is ProblemReason.MISSING_CONTENT for one in again)
            maximum = _MAX_MISSING_CONTENT_RETRY_S if is_missing else _MAX_PROBLEM_RETRY_S
            self._problem_retry_s = min(max(self._problem_retry_s * 2, _PROBLEM_RETRY_S), maximum)
            self._problem_retry_at = now + self._problem_retry_s

    def pop_next_scope(
        self, now: float, *, has_finished_transfer: bool = False
    ) -> ScanScope | None:
        """Remove and return the scope of the next pass, or None if no pass is due.

        Recent changes come first, then the paths that earlier passes deferred.
        ``has_finished_transfer`` means that a large transfer has finished.
        """
        self._queue_due_paths(now)
        is_early = now < self._read_own_changes_at
        has_remote_changes = self.has_remote_changes and not is_early
        is_retry = self._has_failed
        has_local_work = self._is_full or self._paths or self._deferred
        if not (is_retry or has_local_work or has_remote_changes or has_finished_transfer):
            if self._problem_retry_at is None or now < self._problem_retry_at:
                return None
            is_retry = True
            self._is_full = self._is_server_lagging
            self._queue_first(self._problem_paths)
        self._has_failed = False
        self.urgent_changes.reset()
        if self._is_full:
            self._is_full = False
            # Keep `_paths`: only a pass that is given them reads files with unchanged times.
            self._deferred.clear()
            self._consume_remote_changes()
            return ScanScope("retry" if is_retry else "interval", None)
        paths = frozenset(
            self._paths.popitem()[0] for _ in range(min(len(self._paths), MAX_PATHS_PER_PASS))
        )
        if is_retry or has_remote_changes or (paths and not is_early):
            return self._scope_with_remote_changes(paths, is_retry=is_retry)
        if paths:
            self._read_own_changes_at = min(
                now + _OWN_CHANGES_DELAY_S, self._read_own_changes_deadline
            )
        else:
            count = min(len(self._deferred), MAX_PATHS_PER_PASS)
            paths = frozenset(self._deferred.popleft() for _ in range(count))
        return ScanScope("local", paths, remote=False)

    def _queue_due_paths(self, now: float) -> None:
        """Queue the paths whose time for another check has come."""
        due = [path for path, at in self._recheck_times.items() if at <= now]
        for path in due:
            del self._recheck_times[path]
        self._queue_first(due)
        for path in [path for path, at in self._in_use_times.items() if at <= now]:
            del self._in_use_times[path]
            self._queue_first([path])
            self._has_remote_changes = True  # it may be a download that is waiting

    def _scope_with_remote_changes(self, paths: frozenset[str], *, is_retry: bool) -> ScanScope:
        """Return the scope of a partial pass that also consumes any remote changes."""
        if is_retry:
            reason = "retry"
        elif paths:
            reason = "local"
        else:
            reason = "remote"
        announced = tuple(self._announced)
        is_remote = self._consume_remote_changes()
        return ScanScope(reason, paths, is_remote, is_retry, announced if is_remote else ())

    def next_due_time(self) -> float | None:
        """Return when the next pass is due without new triggers, or None for never."""
        ends = [*self._recheck_times.values(), *self._in_use_times.values()]
        ends += [self._read_own_changes_at] if self.has_remote_changes else []
        ends += [] if self._problem_retry_at is None else [self._problem_retry_at]
        return min(ends, default=None)

    def _recheck_files_in_use(self, problems: Iterable[Problem], now: float) -> None:
        """Schedule the paths that a pass could not open, each with its own backoff."""
        in_use = {one.path for one in problems if one.why is ProblemReason.CHANGING}
        self._in_use_tries = {
            path: tries
            for path, tries in self._in_use_tries.items()
            if path in in_use or path in self._in_use_times
        }
        for path in in_use - self._in_use_times.keys():
            tries = self._in_use_tries[path] = self._in_use_tries.get(path, 0) + 1
            self._in_use_times[path] = now + backoff(
                tries, _IN_USE_RETRY_S, MAX_CHANGING_RETRY_S, jitter=1
            )

    def _consume_remote_changes(self) -> bool:
        """Clear the flag for unread remote changes, and return whether it was set."""
        has_remote_changes = self.has_remote_changes
        self._has_remote_changes, self._event_root_hash, self._read_own_changes_at = False, "", 0.0
        self._announced.clear()
        return has_remote_changes

    def _queue_first(self, paths: Iterable[str]) -> None:
        """Have the next pass look at some paths before all others."""
        for path in paths:
            self._paths.pop(path, None)
            self._paths[path] = None


async def listen_to_current_path(pair: SyncPair, triggers: PassTriggers) -> None:
    """Call `listen_to_server`, again whenever the folder has followed a move of its path."""
    while True:
        pair.has_new_scope.clear()
        listening = asyncio.create_task(listen_to_server(pair.server, pair.scope, triggers))
        moving = asyncio.create_task(pair.has_new_scope.wait())
        try:
            await asyncio.wait([listening, moving], return_when=asyncio.FIRST_COMPLETED)
            if listening.done():
                return listening.result()
        finally:
            await cancel_and_wait([listening, moving])


async def listen_to_server(server: Server, scope: RemoteScope, triggers: PassTriggers) -> None:
    """Register the server's events as triggers, until cancelled."""
    prefix = scope.prefix if scope.globs else None
    while True:
        try:
            async with aclosing(server.events(SUBSCRIBED_EVENT_KINDS, prefix=prefix)) as events:
                async for event in events:
                    triggers.add_announced(_small_files_of(event, scope))
                    triggers.add_remote(
                        _paths_of(event, scope), event.payload.get("root_hash", "")
                    )
        except AeorError as error:
            # The pass reports the error; this only has to listen when the server is back.
            if error.retry:
                triggers.add_remote(())
            await asyncio.sleep(_RECONNECT_DELAY_S)


def _paths_of(event: Any, scope: RemoteScope) -> list[str] | None:  # noqa: ANN401  # of any server
    """Return the paths that an event is about; None if it does not say."""
    if event.kind == DISCONNECTED:
        return []
    entries = event.payload.get("entries") if event.kind != CONNECTED else None
    if not isinstance(entries, list):
        return None
    paths = [scope.relative(entry["path"]) for entry in entries if "path" in entry]
    return [path for path in paths if path is not None]


def _small_files_of(event: Any, scope: RemoteScope) -> list[AnnouncedFile]:  # noqa: ANN401
    """Return the last small files that an event announces."""
    entries = event.payload.get("entries")
    found = []
    for entry in entries[-MAX_INLINE_FILES:] if isinstance(entries, list) else ():
        match entry:
            case {"path": str(path), "size": int(size), "hash": str(text)}:
                if 0 < size <= MAX_INLINE_BYTES and (inner := scope.relative(path)):
                    with suppress(BadRequestError):
                        found.append(AnnouncedFile(inner, size, parse_hash(text)))
            case _:
                pass
    return found


def create_watcher(
    root: SafeRoot,
    ledger: Ledger,
    options: Options,
    report: Report,
    on_demand: MountBridge | None = None,
) -> FolderWatcher:
    """Return a watcher for a folder. It starts when entered, and reports its problems."""
    timing = WatchTiming(
        quiet=options.debounce_s,
        max_interval=options.rescan_s or math.inf,
        rescan=options.rescan_s or USUAL_RESCAN_S,
    )
    if on_demand is not None:
        return ReportedChanges(root, on_demand, timing)
    given = Ignore.parse(options.include, options.exclude)

    def rules() -> IgnorePredicate:
        # The top of a private folder stays watched, so that the removal of its marker is noticed.
        excluded = [
            at for at, what in ledger.journal.exclusions.all().items() if what != PRIVATE_EXCLUSION
        ]
        return PathFilter(root, given.with_exclusions(excluded)).ignores

    return FolderWatcher(root, rules, report, timing)


async def listen_to_folder(
    watch: FolderWatcher, root: SafeRoot, ledger: Ledger, triggers: PassTriggers
) -> None:
    """Register local changes as triggers, until cancelled."""
    while True:
        paths = await watch.wait_for_changes()
        if paths:
            # Each pass writes to the ledger, which may lie in the folder.
            excluded = await blocking.run(ledger.journal.exclusions.all)
            paths = frozenset(path for path in paths if not _is_excluded(path, excluded))
            if not paths:
                continue
        triggers.add_local(paths if root.preserves_names else _to_ascii_ancestors(paths))


def _is_excluded(path: str, excluded: Mapping[str, str]) -> bool:
    """Whether a change is in an excluded path, and cannot end that exclusion."""
    is_rechecked = excluded.get(path) in exclusions.RECHECKED_KINDS
    return not is_rechecked and local.is_within(path, excluded.keys())


def _to_ascii_ancestors(paths: Collection[str] | None) -> Collection[str] | None:
    """Replace non-ASCII paths, which the kernel may spell differently, with an ancestor."""
    sure = {
        next((one for one in local.path_and_ancestors(path) if one.isascii()), "")
        for path in paths or ()
    }
    return None if "" in sure else sure or paths
