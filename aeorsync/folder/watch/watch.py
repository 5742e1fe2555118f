"""Reports what has changed in the folder, in bursts.

    what happens                   is reported as
    ------------                   --------------
    an entry is created, moved,    its path; a folder stands for all that is in it
    deleted, or written and closed
    a file is written and stays    its path, once nothing was written to it for a second; every few
    open                           seconds while it is written to all the time, as a log is
    very much at once              the whole folder
    the kernel lost events         the whole folder
    some time has passed           the whole folder; every few seconds where the kernel may not
                                   report all changes (NFS, SMB, FUSE, systems without inotify)

A burst ends when nothing has happened for a moment; the moment is shorter while only a few paths
have changed, as when one program saves one file. A save that is complete is reported at once: a
file that was there was written and closed, or a new one took its name. Our own writes are reported
as well: the scan finds that they are synced. What the kernel misses, the next scan of the whole
folder finds. If not every folder can be watched (the system limits the number of watches), that is
reported, and the whole folder is scanned much more often.

The kernel's events (inotify) come by a `InotifyFeed`, which runs in a thread of its own and
delivers lists of `FileChange`. The first one says whether everything is watched. From then on the
feed misses nothing, but for what it says it missed (`FileChange.EVERYTHING`). It walks the folders
on held descriptors, so the kernel never watches anything outside through a symlink.
"""

import asyncio
import errno
import os
import select
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import Final, Protocol, Self, TypeAlias

from aeorsync.folder.disk import names, temp_names
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.model import local
from aeorsync.folder.model.events import Problem, ProblemReason
from aeorsync.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.runtime import blocking, private_marker
from aeorsync.runtime.disk import inotify
from aeorsync.runtime.disk.inotify import Event, Mask
from aeorsync.runtime.disk.open_files import list_entries

MAX_PATHS: Final = 100_000
"""Maximum number of changed paths reported individually. More cause a full scan."""
SMALL_BURST_PATHS: Final = 8
_WRITE_QUIET_S: Final = 1.0
_MAX_WRITING_S: Final = 2.5
"""A file that is written to all the time is reported so long after it began, again and again."""
_MAX_BURST_QUIET_PERIODS: Final = 10
"""A continuing burst is reported after this many quiet periods."""
_RESCAN_TO_LISTING_RATIO: Final = 20
"""On shared disks, the scan interval is at least this many times the listing time."""
NOT_ALL_WATCHED: Final = "not every folder can be watched"
_LIMITED_MESSAGE: Final = NOT_ALL_WATCHED + (
    "; all folders are scanned every {poll:g} s instead, which is slower. Nothing is "
    "missed. To watch all folders, raise the limit: sysctl fs.inotify.{limit}"
)
_MASK: Final = (
    Mask.MODIFY
    | Mask.ATTRIB
    | Mask.CLOSE_WRITE
    | Mask.MOVED_FROM
    | Mask.MOVED_TO
    | Mask.CREATE
    | Mask.DELETE
    | Mask.DELETE_SELF
    | Mask.MOVE_SELF
    | Mask.ONLY_FOLDER
    | Mask.NO_UNLINKED
)
_SELF_EVENTS_MASK: Final = Mask.DELETE_SELF | Mask.MOVE_SELF | Mask.UNMOUNT
_IDLE_GATHER_MS: Final = 2
"""Time to gather events after an idle period, enough for saving one small file."""
_BUSY_GATHER_MS: Final = 10
"""The same while events keep arriving. Waking for each one would slow other threads."""
_IDLE_THRESHOLD_MS: Final = 50


@dataclass(frozen=True, slots=True, kw_only=True)
class WatchTiming:
    """How long a watcher waits, in seconds.

    Attributes:
        quiet: A burst is over when nothing has happened for so long.
        small_burst_quiet: The same for a burst of at most `SMALL_BURST_PATHS` paths, if that is
            less. It is longer than a feed gathers events before it delivers them, so a burst that
            goes on is noticed.
        rescan: Time between two scans of the whole folder.
        poll: The same where not everything can be watched, or others change the folder unseen.
    """

    quiet: float = 0.03
    small_burst_quiet: float = 0.015
    rescan: float = 300.0
    poll: float = 10.0


class FileChange(Enum):
    """What happened to a path."""

    WATCHING = "everything is watched from now on"
    LIMITED = "not everything can be watched"
    CHANGED = "it changed, or what is in it"
    SAVED = "somebody has written to it, and closed it"
    RENAMED_INTO_PLACE = "it got this name; what was reported last had it before, if that is gone"
    WRITING = "somebody is writing to it"
    EVERYTHING = "anything may have changed"


PathEvent: TypeAlias = tuple[FileChange, str]


class IgnorePredicate(Protocol):
    """Tests whether a path is ignored."""

    def __call__(self, path: str, *, is_folder: bool) -> bool:
        """Whether a path is ignored."""


class InotifyFeed:
    """Delivers events of inotify."""

    def __init__(self, root: SafeRoot, rules: Callable[[], IgnorePredicate]) -> None:
        """Open inotify. ``rules`` loads the current ignore rules, in the thread of `run`.

        Raises:
            OSError: The user has too many inotify instances, or the system has no inotify.
        """
        self._root = root
        self._rules = rules
        self._is_ignored = rules()
        self._queue = inotify.open_queue()
        try:
            self._wake, self._waker = os.pipe()
        except OSError:
            os.close(self._queue)
            raise
        self._paths: dict[int, str] = {}
        self._watch_ids: dict[str, int] = {}
        self._watched_children: dict[str, set[str]] = {}
        """Watched folders, by the folder that holds them: they move away with it."""
        self._is_limited = self._is_stopped = False

    def stop(self) -> None:
        """Make `run` return soon; from any thread."""
        self._is_stopped = True
        os.write(self._waker, b"x")

    def close(self) -> None:
        """Close the descriptors, once `run` has returned."""
        for handle in (self._queue, self._wake, self._waker):
            os.close(handle)

    def run(self, deliver: Callable[[list[PathEvent]], None]) -> None:
        """Deliver events until stopped. Blocking."""
        self._watch_tree("")
        deliver([(FileChange.LIMITED if self._is_limited else FileChange.WATCHING, "")])
        stopped, happened = select.poll(), select.poll()
        stopped.register(self._wake, select.POLLIN)
        for handle in (self._queue, self._wake):
            happened.register(handle, select.POLLIN)
        while True:
            is_busy = bool(happened.poll(_IDLE_THRESHOLD_MS))
            if not is_busy:
                happened.poll()
            if stopped.poll(_BUSY_GATHER_MS if is_busy else _IDLE_GATHER_MS):
                return
            if changes := list(self._read_events()):
                deliver(changes)

    def _read_events(self) -> Iterator[PathEvent]:
        was_limited = self._is_limited
        events = list(inotify.read(self._queue))
        if any(event.mask & (Mask.IS_FOLDER | Mask.OVERFLOW) for event in events):
            # An ignore file comes and goes with its folder, without an event of its own.
            self._is_ignored = self._rules()
        for event in events:
            yield from self._translate_event(event)
        if self._is_limited and not was_limited:
            yield FileChange.LIMITED, ""

    def _translate_event(self, event: Event) -> Iterator[PathEvent]:
        mask = event.mask
        if mask & Mask.OVERFLOW:
            # Folders that were created meanwhile are not watched yet.
            self._watch_tree("")
            yield FileChange.EVERYTHING, ""
            return
        folder = self._paths.get(event.watch)
        if folder is not None and event.name == private_marker.FILE:
            self._is_ignored = self._rules()
            self._watch_tree(folder)
            yield FileChange.EVERYTHING, ""
        if folder is None or temp_names.is_temp(event.name):
            return
        if mask & Mask.IGNORED:
            self._forget_watch(event.watch)
        elif not event.name:
            # For a folder below the root, the folder that holds it delivers an event as well.
            if mask & _SELF_EVENTS_MASK and not folder:
                yield FileChange.EVERYTHING, ""
        else:
            yield from self._translate_entry_event(local.join(folder, event.name), mask)

    def _translate_entry_event(self, path: str, mask: Mask) -> Iterator[PathEvent]:
        is_text = names.is_utf8(path)
        if mask & Mask.MODIFY:
            # An ignored log is written to all day.
            if is_text and not self._is_ignored(path, is_folder=False):
                yield FileChange.WRITING, path
            return
        if not is_text:
            # The ledger cannot store this name. A scan of the parent directory reports it.
            yield FileChange.CHANGED, local.parent(path)
            return
        if mask & Mask.IS_FOLDER:
            if mask & Mask.MOVED_FROM:
                self._unwatch_tree(path)
            may_be_read_now = mask & Mask.ATTRIB and path not in self._watch_ids
            if mask & (Mask.MOVED_TO | Mask.CREATE) or may_be_read_now:
                self._watch_tree(path)
        elif local.name(path) == IGNORE_FILE_NAME:
            # Directories that were ignored may be included now.
            self._is_ignored = self._rules()
            self._watch_tree(local.parent(path))
        if mask & Mask.CLOSE_WRITE:
            yield FileChange.SAVED, path
        elif mask & Mask.MOVED_TO and not mask & Mask.IS_FOLDER:
            yield FileChange.RENAMED_INTO_PLACE, path
        else:
            yield FileChange.CHANGED, path

    def _watch_tree(self, path: str) -> None:
        """Watch a folder and all below it; each is watched before it is listed."""
        left = [path]
        while left and not self._is_stopped:
            path = left.pop()
            if path and self._is_ignored(path, is_folder=True):
                continue
            try:
                with self._root.open_descriptor(path) as handle:
                    left += [
                        local.join(path, name) for name in self._watch_directory(handle, path)
                    ]
            except OSError as error:
                # Otherwise the folder is gone or unreadable, and an event tells when that changes.
                self._is_limited |= error.errno in {errno.EMFILE, errno.ENFILE}

    def _watch_directory(self, handle: int, path: str) -> list[str]:
        """Watch one folder; return the names of the folders in it."""
        if os.fstat(handle).st_dev != self._root.settings.device:
            return []
        try:
            number = inotify.watch(self._queue, handle, _MASK)
        except OSError:
            self._is_limited = True
            return []
        self._forget_watch(number)
        self._paths[number] = path
        self._watch_ids[path] = number
        if path:
            self._watched_children.setdefault(local.parent(path), set()).add(path)
        folders = [one.name for one in list_entries(handle) if one.is_dir(follow_symlinks=False)]
        return [name for name in folders if names.is_utf8(name)]

    def _unwatch_tree(self, path: str) -> None:
        """Stop watching a folder and all below it."""
        left = [path]
        while left:
            below = left.pop()
            left += self._watched_children.get(below, ())
            number = self._watch_ids.get(below)
            if number is not None:
                self._forget_watch(number)
                inotify.unwatch(self._queue, number)

    def _forget_watch(self, number: int) -> None:
        path = self._paths.pop(number, None)
        if path is None or self._watch_ids.get(path) != number:
            return
        del self._watch_ids[path]
        around = self._watched_children.get(local.parent(path), set())
        around.discard(path)
        if not around:
            self._watched_children.pop(local.parent(path), None)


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
        self._root = root
        self._rules = rules
        self._on_problem = on_problem
        self._timing = timing
        self._rescan = self._timing.rescan
        self._woken = asyncio.Event()
        self._ready = asyncio.Event()
        self._is_limited = False
        self._exhausted_limit = "max_user_watches"
        self._is_everything = False
        self._paths: set[str] = set()
        self._writing: dict[str, float] = {}
        self._writing_since: dict[str, float] = {}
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
        self._feed: InotifyFeed | None = None
        try:
            self._feed = InotifyFeed(self._root, self._rules)
        except OSError as error:
            if error.errno == errno.EMFILE:  # or the process has too many open files
                self._exhausted_limit = "max_user_instances"
        self._thread = threading.Thread(target=self._run, name="aeorsync-watch", daemon=True)
        self._thread.start()
        try:
            await self._ready.wait()
        except asyncio.CancelledError:
            await self.__aexit__()
            raise
        if self._root.is_network_share:
            soon = max(
                self._timing.poll,
                _RESCAN_TO_LISTING_RATIO * (self._loop.time() - self._last_full_scan),
            )
            self._rescan = min(self._rescan, soon)
        return self

    async def __aexit__(self, *_: object) -> None:
        if self._feed is not None:
            self._feed.stop()
        await blocking.run(self._thread.join)
        if self._feed is not None:
            self._feed.close()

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

    def paths_being_written(self) -> Collection[str]:
        """Return the paths that are being written to now, and are reported later."""
        return self._writing.keys()

    def _run(self) -> None:
        """Deliver the feed's events. This runs in the watcher thread."""
        if self._feed is not None:
            with suppress(Exception):  # whatever it is, scans of the whole folder find the changes
                return self._feed.run(self._deliver)
        return self._deliver([(FileChange.LIMITED, "")])

    def _deliver(self, changes: list[PathEvent]) -> None:
        self._loop.call_soon_threadsafe(self._process_events, changes)

    def _process_events(self, changes: list[PathEvent]) -> None:
        """Process events from the feed, in the event loop."""
        now = self._loop.time()
        last = ""
        for kind, path in changes:
            match kind:
                case FileChange.WATCHING:
                    self._ready.set()
                case FileChange.LIMITED:
                    self._fall_back_to_polling()
                case FileChange.CHANGED | FileChange.SAVED | FileChange.RENAMED_INTO_PLACE:
                    self._writing.pop(path, None)
                    self._writing_since.pop(path, None)
                    self._track_partial_save(kind, path, last)
                    self._record_change(path, now)
                case FileChange.WRITING:
                    since = self._writing_since.setdefault(path, now)
                    self._writing[path] = min(now + _WRITE_QUIET_S, since + _MAX_WRITING_S)
                    if path not in self._reported_while_open:
                        # The file was just created and is not complete yet.
                        self._paths.discard(path)
                case FileChange.EVERYTHING:
                    self._record_change("", now)
            last = path
        self._woken.set()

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
        if not self._is_limited and inotify.is_available():
            text = _LIMITED_MESSAGE.format(poll=self._timing.poll, limit=self._exhausted_limit)
            self._on_problem(Problem("", ProblemReason.DISK, text))
        self._is_limited = True
        self._ready.set()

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
        rest = self._timing.poll if self._is_limited else self._rescan
        due = self._last_full_scan + rest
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
        return changed
