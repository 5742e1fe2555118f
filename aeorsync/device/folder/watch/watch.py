"""Reports what has changed in the folder, in bursts.

    what happens                   is reported as
    ------------                   --------------
    an entry is created, moved,    its path; a folder stands for all that is in it
    deleted, or written and closed
    a file is written and stays    its path, once nothing was written to it for a second. While the
    open                           writes continue, as to a log or a download, each wait doubles
    very much at once              the whole folder
    the kernel lost events         the whole folder
    some time has passed           the whole folder; every few seconds where the kernel may not
                                   report all changes (NFS, SMB, FUSE, no notifications at all)

A burst ends when nothing has happened for a moment; the moment is shorter while only a few paths
have changed, as when one program saves one file. A save that is complete is reported at once: a
file that was there was written and closed, or a new one took its name. Our own writes are reported
as well: the scan finds that they are synced. What the kernel misses, the next scan of the whole
folder finds. If not every folder can be watched (the system limits the number of watches), that is
reported, and the whole folder is scanned more often. A folder whose scans are expensive is scanned
less often in either case (`scan_interval`).

Windows and macOS do not announce that a file was closed, so there every write counts as one to a
file that stays open. The events come from an `EventReader`, which runs in a thread of its own.
"""

import asyncio
import math
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Final, Self

from aeorsync.core.plurals import format_count
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model.events import NOT_ALL_WATCHED, Problem, ProblemReason
from aeorsync.device.folder.model.options import USUAL_RESCAN_S
from aeorsync.device.folder.watch.events import EventReader, IgnorePredicate
from aeorsync.device.folder.watch.scan_interval import ScanInterval
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.pace import Pace
from aeorsync.system import changes
from aeorsync.system.interface.changes import FileChange, PathEvent

MAX_PATHS: Final = 100_000
"""Maximum number of changed paths reported individually. More cause a full scan."""
SMALL_BURST_PATHS: Final = 8
_WRITE_QUIET_S: Final = 1.0
_MAX_WRITE_QUIET_S: Final = 5.0
"""The pause after which an open file is reported, at first and after a minute of writes. A longer
pause ends a series of writes."""
_MIN_WRITING_S: Final = 2.5
_MAX_WRITING_S: Final = 60.0
"""The first and the longest wait of a file that is written to all the time."""
_MAX_BURST_QUIET_PERIODS: Final = 10
"""A continuing burst is reported after this many quiet periods."""
_RESCAN_TO_LISTING_RATIO: Final = 20
"""On shared disks, the scan interval is at least this many times the listing time."""
_LIMITED_MESSAGE: Final = NOT_ALL_WATCHED + (
    ", so some changes are noticed only by a scan, up to {interval} late. Nothing is "
    "missed. {advice}"
)
_MAX_SHOWN_SECONDS: Final = 90


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchTiming:
    """How long a watcher waits, in seconds.

    Attributes:
        quiet: A burst is over when nothing has happened for so long.
        small_burst_quiet: The same for a burst of at most `SMALL_BURST_PATHS` paths, if that is
            less. It is longer than a feed gathers events before it delivers them, so a burst that
            goes on is noticed.
        rescan: Time between two scans of the whole folder, unless they are expensive.
        poll: The same where not everything can be watched, or others change the folder unseen.
        max_interval: The longest time between two scans, whatever they cost.
    """

    quiet: float = 0.03
    small_burst_quiet: float = 0.015
    rescan: float = USUAL_RESCAN_S
    poll: float = 10.0
    max_interval: float = math.inf


class FolderWatcher:
    """Watches one folder during a block of ``async with``; belongs to one event loop."""

    def __init__(
        self,
        root: SafeRoot,
        rules: Callable[[], IgnorePredicate],
        on_problem: Callable[[Problem], None],
        timing: WatchTiming,
    ) -> None:
        """Prepare the watcher. ``on_problem`` is called in the loop if watching is limited.

        ``rules`` loads the current ignore rules. It is called in another thread, and again
        whenever an ignore file or a directory changes.
        """
        self.pace = Pace()
        self._root = root
        self._rules = rules
        self._on_problem = on_problem
        self._timing = timing
        self._poll_s = timing.poll
        self._affordable_interval = ScanInterval()
        self._woken = asyncio.Event()
        self._ready = asyncio.Event()
        self._is_limited = False
        self._reported_interval = ""
        self._open_error: OSError | None = None
        self._is_everything = False
        self._paths: set[str] = set()
        self._writing: dict[str, float] = {}
        self._writing_since: dict[str, float] = {}
        self._write_series: dict[str, tuple[float, float]] = {}
        """When each open file's series of writes began, and when it ends without another write."""
        self._reported_while_open: set[str] = set()
        """Paths that are reported although they may still be written to."""
        self._possible_partial_saves: set[str] = set()
        """Paths to which something happened that may be half of a save: such as a new file that is
        about to replace another one."""
        self._new: set[str] = set()
        """Those of them that are new files, written and closed."""
        self._began = self._last = self._last_full_scan = 0.0

    async def __aenter__(self) -> Self:
        """Begin: changes from here on are reported."""
        self._loop = asyncio.get_running_loop()
        self._last_full_scan = self._loop.time()
        self._reader: EventReader | None = None
        try:
            self._reader = EventReader(self._root, self._rules)
        except OSError as error:
            self._open_error = error
        self._thread = threading.Thread(target=self._run, name="aeorsync-watch", daemon=True)
        self._thread.start()
        try:
            await self._ready.wait()
        except asyncio.CancelledError:
            await self.__aexit__()
            raise
        if self._root.is_network_share:
            listing_s = self._loop.time() - self._last_full_scan
            self._poll_s = max(self._poll_s, _RESCAN_TO_LISTING_RATIO * listing_s)
        return self

    async def __aexit__(self, *_: object) -> None:
        self._affordable_interval.close()
        if self._reader is not None:
            self._reader.feed.stop()
        await blocking.run(self._thread.join)
        if self._reader is not None:
            self._reader.feed.close()

    async def wait_for_changes(self) -> frozenset[str] | None:
        """Wait for the next burst, and return its paths, None for all; a cancel loses nothing."""
        while True:
            now = self._loop.time()
            self._report_quiet_files(now)
            if now >= self._next_report_time(now):
                return self._pop_changes(now)
            self._woken.clear()
            with suppress(TimeoutError):
                async with asyncio.timeout_at(
                    min([self._next_report_time(now), *self._writing.values()])
                ):
                    await self._woken.wait()

    def record_full_pass(self, processor_s: float, *, is_large: bool) -> None:
        """Adapt the time between scans to a full pass. See `ScanInterval.record_pass`."""
        self._affordable_interval.record_pass(processor_s, is_large=is_large)
        self._report_limit()
        self._woken.set()

    def paths_being_written(self) -> Collection[str]:
        """Return the paths that are being written to now, and are reported later."""
        return self._writing.keys()

    def _run(self) -> None:
        """Deliver the feed's events. This runs in the watcher thread."""
        if self._reader is not None:
            with suppress(Exception):  # whatever it is, scans of the whole folder find the changes
                return self._reader.run(self._deliver)
        return self._deliver([], is_complete=False)

    def _deliver(self, events: list[PathEvent], is_complete: bool) -> None:  # noqa: FBT001
        if not is_complete:
            self._loop.call_soon_threadsafe(self._fall_back_to_polling)
        self._loop.call_soon_threadsafe(self._process_events, events)

    def _process_events(self, events: list[PathEvent]) -> None:
        """Process events from the feed, in the event loop."""
        self._ready.set()
        self.pace.record_activity()
        now = self._loop.time()
        last = ""
        for kind, path in events:
            match kind:
                case FileChange.CHANGED | FileChange.SAVED | FileChange.RENAMED_INTO_PLACE:
                    self._writing.pop(path, None)
                    self._writing_since.pop(path, None)
                    self._write_series.pop(path, None)
                    self._track_partial_save(kind, path, last)
                    self._record_change(path, now)
                    if kind is FileChange.RENAMED_INTO_PLACE:
                        # Its old name alone would be synced as a deletion.
                        self._reported_while_open.add(path)
                case FileChange.WRITING:
                    self._track_write(path, now)
                    if path not in self._reported_while_open:
                        # The file was just created and is not complete yet.
                        self._paths.discard(path)
                case FileChange.EVERYTHING:
                    self._record_change("", now)
            last = path
        self._woken.set()

    def _track_write(self, path: str, now: float) -> None:
        """Schedule the report of an open file, which waits as long as it has been written to."""
        since = self._writing_since.setdefault(path, now)
        began, ends = self._write_series.get(path, (now, now))
        if now > ends:
            began = now
        self._write_series[path] = began, now + _MAX_WRITE_QUIET_S
        wait = min(max(since - began, _MIN_WRITING_S), _MAX_WRITING_S)
        quiet = max(_WRITE_QUIET_S, _MAX_WRITE_QUIET_S * wait / _MAX_WRITING_S)
        self._writing[path] = min(now + quiet, since + wait)

    def _track_partial_save(self, kind: FileChange, path: str, last: str) -> None:
        """Track whether a change may be half of a save. ``last`` changed just before it."""
        if kind is FileChange.SAVED:
            if path in self._possible_partial_saves:
                self._new.add(path)
        elif kind is FileChange.RENAMED_INTO_PLACE and last in self._new:
            self._possible_partial_saves.discard(last)
        else:
            self._possible_partial_saves.add(path)

    def _fall_back_to_polling(self) -> None:
        self._is_limited = True
        self._report_limit()

    def _report_limit(self) -> None:
        """Report how late unwatched changes are noticed, once that is known or has changed."""
        if not (self._is_limited and self._affordable_interval.is_measured):
            return
        interval = _format_interval(self._scan_interval_s())
        advice = changes.limit_advice(self._open_error)
        if advice and interval != self._reported_interval:
            self._reported_interval = interval
            text = _LIMITED_MESSAGE.format(interval=interval, advice=advice)
            self._on_problem(Problem("", ProblemReason.DISK, text))

    def _scan_interval_s(self) -> float:
        """Return the time between two scans of the whole folder."""
        usual = self._timing.rescan
        if self._is_limited or self._root.is_network_share:
            usual = min(usual, self._poll_s)
        return min(max(usual, self._affordable_interval.seconds), self._timing.max_interval)

    def _record_change(self, path: str, now: float) -> None:
        if not self._paths and not self._is_everything:
            self._began = now
        self._last = now
        self._paths.add(path)
        if not path or len(self._paths) > MAX_PATHS:
            self._is_everything = True
        if self._is_everything:
            self._paths.clear()

    def _report_quiet_files(self, now: float) -> None:
        """Report files as changed that are quiet again, or were written to for long."""
        for path in [path for path, until in self._writing.items() if until <= now]:
            del self._writing[path]
            self._writing_since.pop(path, None)
            self._reported_while_open.add(path)
            self._record_change(path, now)

    def _next_report_time(self, now: float) -> float:
        """Return when to report something."""
        due = self._last_full_scan + self._scan_interval_s()
        if self._paths or self._is_everything:
            quiet = self._timing.quiet
            is_few = len(self._paths) <= SMALL_BURST_PATHS and not self._is_everything
            wait = min(self._timing.small_burst_quiet, quiet) if is_few else quiet
            if is_few and self._possible_partial_saves.isdisjoint(self._paths):
                wait = 0.0
            due = min(due, self._last + wait, self._began + _MAX_BURST_QUIET_PERIODS * quiet)
        return max(now, due)

    def _pop_changes(self, now: float) -> frozenset[str] | None:
        changed = frozenset(self._paths) or None  # there are none if everything may have changed
        if changed is None:
            self._last_full_scan = now
        self._paths, self._is_everything = set(), False
        self._reported_while_open.clear()
        self._possible_partial_saves &= self._writing.keys()
        self._new.clear()
        self._write_series = {
            path: series for path, series in self._write_series.items() if series[1] > now
        }
        return changed


def _format_interval(seconds: float) -> str:
    """Return a time in seconds or minutes, rounded up."""
    if seconds <= _MAX_SHOWN_SECONDS:
        return format_count(math.ceil(seconds), "second")
    return format_count(math.ceil(seconds / 60), "minute")
