"""The search of one node: begins the index when somebody first looks for something.

From then on the index follows the tree, after restarts as well. While clients write, the node
mostly pauses between the steps, so that writes are as fast as before.
"""

import asyncio
import sqlite3
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal, TypeVar

import msgspec

from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.errors import UnavailableError
from aeorsync.runtime import bridge
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus, Listener
from aeorsync.search import database, kinds
from aeorsync.search.follower import LATER_MS, Follower
from aeorsync.search.worker import LostWorkerError, Worker
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.repository import Repository

T = TypeVar("T")

PATIENCE_S: Final = 0.3
"""Seconds that a search waits for the index to learn of the last changes."""
FIRST_S: Final = 2.0
"""The same for the first search, which begins the index: all of a small tree is found at once."""
BUSY: Final = 50.0
"""How much longer than a step the node pauses after it while clients write much."""
_CALM: Final = 20
"""Changes a second that are not much."""
_LONGEST_PAUSE_S: Final = 5.0
_COUNT_S: Final = 1.0
_REST_S: Final = 60.0
"""Seconds without a change after which the process of the index ends."""
_NAMED: Final = 100


class Failure(msgspec.Struct, frozen=True):
    """A file whose text cannot be read.

    Attributes:
        path: Its path.
        reason: Why, as the program says that failed.
    """

    path: TreePath
    reason: str


class SearchState(msgspec.Struct, frozen=True):
    """How the index for `GET /search` stands.

    Attributes:
        state: ``waiting`` until somebody searches, then ``behind`` or ``ready``.
        indexed: Part of the files that can be found, 0 to 1.
        bytes: What the index takes on the disk.
        files: Files, folders and symlinks that can be found by name.
        texts: Files with a text, equal ones counted once.
        unread: Those whose text cannot be read.
        failures: The first 100 paths of these.
        missing: What is not read since a library is not installed: ``aeorsync[search]`` has all.
        problem: Why the process of the index does not run; null while all is well.
    """

    state: Literal["waiting", "behind", "ready"]
    indexed: float
    bytes: int
    files: int
    texts: int
    unread: int
    failures: list[Failure]
    missing: list[str]
    problem: str | None = None


class Search:
    """Finds files of one node. Belongs to one event loop."""

    def __init__(
        self, repository: Repository, bus: Bus[Committed], wall: WallClock, folder: Path
    ) -> None:
        """Begin nothing yet."""
        self._repository = repository
        self._bus = bus
        self._wall = wall
        self._path = folder / database.FILE_NAME
        self._worker = Worker(self._path)
        self._follower = Follower(repository, self._worker, wall)
        self._wanted = asyncio.Event()
        self._news: Listener[Committed] | None = None
        self._stepped = asyncio.Condition()
        self._whole = -1
        """Number of the last change up to which nothing is left to do."""
        self._counted = 0.0
        self._problem: str | None = None

    async def run(self) -> None:
        """Keep the index in step with the tree, once somebody wants it."""
        if not await bridge.run(self._path.exists):
            await self._wanted.wait()
        with self._bus.listen(1) as self._news:
            while not self._worker.is_closed:
                if not await self._step():
                    await self._rest(self._news)

    def close(self) -> None:
        """End the work, also in the middle of a step."""
        self._worker.close()

    async def prepare(self) -> None:
        """Begin the index if there is none, and wait a moment for the last changes.

        Raises `UnavailableError` if its process does not run, so nothing would be found.
        """
        patience = PATIENCE_S
        if not await bridge.run(self._path.exists):
            patience, self._whole = FIRST_S, -1
            self._wanted.set()
            if self._news is not None:  # somebody removed the file
                self._news.wake()
        seq = self._repository.head.seq
        with suppress(TimeoutError):
            async with asyncio.timeout(patience), self._stepped:
                await self._stepped.wait_for(lambda: self._whole >= seq or self._problem)
        if self._problem and not self._follower.counts.entries:
            raise UnavailableError(f"the index of the search does not run: {self._problem}")

    def read(self, work: Callable[[sqlite3.Connection], T]) -> T | None:
        """Read from the index; None if it is just being begun. Blocking.

        Raises `UnavailableError` if it cannot be read; one that is damaged is removed.
        """
        try:
            with database.reading(self._path) as index:
                return work(index)
        except sqlite3.Error as error:
            if database.is_broken(error):
                database.remove(self._path)
                text = "the index of the search was damaged; search again, which makes it anew"
                raise UnavailableError(text) from error
            if self._whole < 0:
                return None
            raise UnavailableError(f"the index of the search cannot be read: {error}") from error

    @property
    def indexed(self) -> float:
        """Part of the files that can be found, 0 to 1; 1 only if nothing is left to do."""
        if self._whole >= self._repository.head.seq:
            return 1.0
        with self._repository.view() as view:
            total = view.count() - view.count_system()
        counts = self._follower.counts
        return min(0.99, int(100 * (counts.entries - counts.waiting) / max(1, total)) / 100)

    @property
    def was_whole(self) -> bool:
        """Whether the index has had all paths and texts once."""
        return self._follower.was_whole

    def state(self) -> SearchState:
        """Tell how the index stands. Blocking."""
        counts, failures = self._follower.counts, None
        with suppress(UnavailableError):
            failures = self.read(_failures)
        is_begun = self._path.exists()
        indexed = self.indexed if is_begun else 0.0
        return SearchState(
            state="waiting" if not is_begun else "ready" if indexed == 1 else "behind",
            indexed=indexed,
            bytes=database.size(self._path),
            files=counts.entries,
            texts=counts.texts,
            unread=counts.failed,
            failures=failures or [],
            missing=[*kinds.missing(), *([] if kinds.HAS_GUESSES else ["old code pages"])],
            problem=self._problem,
        )

    async def _step(self) -> bool:
        """Do one step, then pause; return whether there is more to do."""
        if not self._repository.store.room.spare():
            # Files go first, and an index that is removed for them frees no room while it is open.
            await bridge.run(self._worker.stop)
            await asyncio.sleep(_REST_S)
            return True
        began, before = self._wall.monotonic(), self._repository.head.seq
        try:
            goes_on = await bridge.run(self._follower.step)
        except LostWorkerError as error:
            if self._worker.is_closed:
                return False
            self._problem = error.message
            async with self._stepped:
                self._stepped.notify_all()
            raise
        self._problem = None
        took = self._wall.monotonic() - began
        if not goes_on or began >= self._counted + _COUNT_S:
            await bridge.run(self._follower.count)
            self._counted = began
        if not goes_on and self._follower.position is not None:
            self._whole = self._follower.position.seq
        elif not self.was_whole:
            self._whole = -1
        async with self._stepped:
            self._stepped.notify_all()
        if goes_on:
            changes = self._repository.head.seq - before
            is_busy = self._repository.waiting or changes > _CALM * took
            await asyncio.sleep(min(_LONGEST_PAUSE_S, took * BUSY) if is_busy else 0)
        return goes_on

    async def _rest(self, news: Listener[Committed]) -> None:
        """Wait until something changes, or a file that was not here may be."""
        for pause in (_REST_S, LATER_MS / 1000):
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    async for _ in news:
                        return
                    self._worker.close()
                    return
            await bridge.run(self._worker.stop)


def _failures(index: sqlite3.Connection) -> list[Failure]:
    rows = index.execute(
        "SELECT key, reason FROM texts CROSS JOIN entries ON text = texts.id"
        " WHERE state = ? ORDER BY key LIMIT ?",
        (database.State.FAILED, _NAMED),
    )
    return [Failure(paths.from_key(key), reason) for key, reason in rows]
