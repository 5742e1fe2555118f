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
as well: the scan finds them to be as agreed. What the kernel misses, the next scan of the whole
folder finds. If not every folder can be watched (the system limits the number of watches), that is
reported, and the whole folder is scanned much more often.
"""

import asyncio
import errno
import threading
from collections.abc import Callable, Collection
from dataclasses import dataclass
from types import TracebackType
from typing import Final, Self

from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.model.local import Flaw, Trouble
from aeorsync.folder.watch.feeds import Feed, FileChange, Piece, Skip
from aeorsync.runtime import bridge
from aeorsync.runtime.disk import inotify

MAX_PATHS: Final = 100_000
"""Up to so many changed paths are reported one by one; more of them as the whole folder."""
FEW: Final = 8
_STILL_S: Final = 1.0
_MAX_WRITING_S: Final = 2.5
"""A file that is written to all the time is reported so long after it began, again and again."""
_LONGEST: Final = 10
"""A burst that goes on is reported after so many times the quiet moment."""
_REST: Final = 20
"""Where others change the folder unseen, scans of it are at least so many listings apart."""
_LIMITED: Final = (
    "not every folder can be watched; all are looked at every {poll:g} s instead, which is slower."
    " Nothing is missed. To watch all, allow more: sysctl fs.inotify.{limit}"
)


@dataclass(frozen=True, slots=True)
class Changed:
    """What may have changed: some paths, a folder standing for all that is in it, or anything."""

    paths: frozenset[str] = frozenset()
    is_everything: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class Pace:
    """How long a watcher waits, in seconds.

    Attributes:
        quiet: A burst is over when nothing has happened for so long.
        few: The same for a burst of at most `FEW` paths, if that is less. It is longer than a feed
            gathers events before it delivers them, so a burst that goes on is noticed.
        rescan: Time between two scans of the whole folder.
        poll: The same where not everything can be watched, or others change the folder unseen.
    """

    quiet: float = 0.03
    few: float = 0.015
    rescan: float = 300.0
    poll: float = 10.0


class Watch:
    """Watches one folder during a block of ``async with``; belongs to one event loop."""

    def __init__(
        self,
        root: SafeRoot,
        rules: Callable[[], Skip],
        tell: Callable[[Trouble], None],
        pace: Pace | None = None,
    ) -> None:
        """Prepare; ``tell`` takes what cannot be watched, in the loop.

        ``rules`` reads which paths take no part now. It is called in another thread, again
        whenever an ignore file changed.
        """
        self._root = root
        self._rules = rules
        self._tell = tell
        self._pace = pace or Pace()
        self._rescan = self._pace.rescan
        self._woken = asyncio.Event()
        self._ready = asyncio.Event()
        self._failure: Exception | None = None
        self._is_limited = False
        self._scarce = "max_user_watches"
        self._is_everything = False
        self._paths: set[str] = set()
        self._writing: dict[str, float] = {}
        self._since: dict[str, float] = {}
        self._firm: set[str] = set()
        self._unsure: set[str] = set()
        """Paths to which something happened that may be half of a save: such as a new file that is
        about to replace another one."""
        self._new: set[str] = set()
        """Those of them that are new files, written and closed."""
        self._began = self._last = self._looked = 0.0

    async def __aenter__(self) -> Self:
        """Begin: changes from here on are reported.

        Raises:
            UnavailableError: The folder cannot be watched at all.
        """
        self._loop = asyncio.get_running_loop()
        self._looked = self._loop.time()
        self._feed: Feed | None = self._open()
        self._thread = threading.Thread(target=self._run, name="aeorsync-watch", daemon=True)
        self._thread.start()
        await self._ready.wait()
        if self._root.is_shared:
            soon = max(self._pace.poll, _REST * (self._loop.time() - self._looked))
            self._rescan = min(self._rescan, soon)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        """End."""
        if self._feed is not None:
            self._feed.stop()
        await bridge.run(self._thread.join)
        if self._feed is not None:
            self._feed.close()

    async def changed(self) -> Changed:
        """Wait for the next burst, and return what may have changed; a cancel loses nothing."""
        while True:
            now = self._loop.time()
            self._report_settled(now)
            if now >= self._due(now):
                return self._take(now)
            await self._wait(now)

    def written(self) -> Collection[str]:
        """Return the paths that are being written to now, and are reported later."""
        return self._writing.keys()

    def _open(self) -> Feed | None:
        try:
            return Feed(self._root, self._rules)
        except OSError as error:
            # EMFILE may also mean that the process has too many open files.
            self._scarce = "max_user_instances" if error.errno == errno.EMFILE else self._scarce
            return None

    def _run(self) -> None:
        """Deliver the feed's news; runs in the thread."""
        if self._feed is None:
            self._deliver([(FileChange.LIMITED, "")])
            return
        try:
            self._feed.run(self._deliver)
        except Exception:  # noqa: BLE001 - whatever it is, scans of the whole folder find the changes
            self._deliver([(FileChange.LIMITED, "")])

    def _deliver(self, news: list[Piece]) -> None:
        self._loop.call_soon_threadsafe(self._note, news)

    def _note(self, news: list[Piece]) -> None:
        """Take news from the feed, in the loop."""
        now = self._loop.time()
        last = ""
        for kind, path in news:
            match kind:
                case FileChange.WATCHING:
                    self._ready.set()
                case FileChange.LIMITED:
                    self._limit()
                case FileChange.CHANGED | FileChange.SAVED | FileChange.PLACED:
                    self._writing.pop(path, None)
                    self._since.pop(path, None)
                    self._weigh(kind, path, last)
                    self._change(path, now)
                case FileChange.WRITING:
                    since = self._since.setdefault(path, now)
                    self._writing[path] = min(now + _STILL_S, since + _MAX_WRITING_S)
                    if path not in self._firm:
                        # It was made a moment ago, and is not complete.
                        self._paths.discard(path)
                case FileChange.EVERYTHING:
                    self._change("", now)
            last = path
        self._woken.set()

    def _weigh(self, kind: FileChange, path: str, last: str) -> None:
        """Find out whether a change may be half of a save; ``last`` changed just before."""
        if kind is FileChange.SAVED:
            if path in self._unsure:
                self._new.add(path)
        elif kind is FileChange.PLACED and last in self._new:
            self._unsure.discard(last)
        else:
            self._unsure.add(path)

    def _limit(self) -> None:
        if not self._is_limited and inotify.available():
            text = _LIMITED.format(poll=self._pace.poll, limit=self._scarce)
            self._tell(Trouble("", Flaw.DISK, text))
        self._is_limited = True
        self._ready.set()

    def _change(self, path: str, now: float) -> None:
        if not self._paths and not self._is_everything:
            self._began = now
        self._last = now
        self._paths.add(path)
        if not path or len(self._paths) > MAX_PATHS:
            self._is_everything = True
            self._paths.clear()
        if self._is_everything:
            self._paths.clear()

    def _report_settled(self, now: float) -> None:
        """Report files as changed that are quiet again, or were written to for long."""
        for path in [path for path, until in self._writing.items() if until <= now]:
            del self._writing[path]
            self._since.pop(path, None)
            self._firm.add(path)
            self._change(path, now)

    def _due(self, now: float) -> float:
        """Return when to report something."""
        rest = self._pace.poll if self._is_limited else self._rescan
        due = self._looked + rest
        if self._paths or self._is_everything:
            quiet = self._pace.quiet
            is_few = len(self._paths) <= FEW and not self._is_everything
            wait = min(self._pace.few, quiet) if is_few else quiet
            if is_few and self._unsure.isdisjoint(self._paths):
                wait = 0.0
            due = min(due, self._last + wait, self._began + _LONGEST * quiet)
        return max(now, due)

    async def _wait(self, now: float) -> None:
        until = min([self._due(now), *self._writing.values()])
        self._woken.clear()
        try:
            async with asyncio.timeout(max(0.0, until - now)):
                await self._woken.wait()
        except TimeoutError:
            return

    def _take(self, now: float) -> Changed:
        everything = self._is_everything or not self._paths
        changed = Changed(frozenset(self._paths), is_everything=everything)
        if everything:
            self._looked = now
        self._paths, self._is_everything = set(), False
        self._firm.clear()
        self._unsure &= self._writing.keys()
        self._new.clear()
        return changed
