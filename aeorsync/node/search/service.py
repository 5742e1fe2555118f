"""The search service of a node. The first search creates the index.

The index then tracks the tree, including after restarts. While clients write, the node pauses
between indexing steps so that writes are not slowed down.
"""

import asyncio
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from aeorsync.core import paths
from aeorsync.errors import UnavailableError
from aeorsync.node.search import database, formats
from aeorsync.node.search.changes import IndexChanges
from aeorsync.node.search.index_updater import RETRY_DELAY_MS, IndexUpdater
from aeorsync.node.search.worker import IndexerProcess
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus, Listener
from aeorsync.runtime.concurrency.task_group import time_limit
from aeorsync.runtime.worker import WorkerExitedError
from aeorsync.system.interface.files import FileInUseError
from aeorsync.wire.status import Failure, SearchState

CATCH_UP_TIMEOUT_S: Final = 0.3
"""Seconds that a search waits for the latest changes to be indexed."""
FIRST_SEARCH_TIMEOUT_S: Final = 2.0
"""The wait for the first search, which creates the index. It suffices to index a small tree."""
BUSY_PAUSE_FACTOR: Final = 50.0
"""The pause after a step under heavy write load, as a multiple of the step's duration."""
_LIGHT_LOAD_CHANGES_PER_S: Final = 20
"""The highest rate of changes per second that counts as light load."""
_LONGEST_PAUSE_S: Final = 5.0
_COUNT_S: Final = 1.0
_IDLE_TIMEOUT_S: Final = 60.0
"""Seconds without a change after which the indexer process is stopped."""
_MAX_LISTED_FAILURES: Final = 100


class SearchService:
    """Searches the files of one node. Use it from a single event loop."""

    def __init__(
        self, repository: Repository, bus: Bus[Committed], wall: WallClock, folder: Path
    ) -> None:
        """Initialize the service without starting the indexer."""
        self._repository = repository
        self._bus = bus
        self._wall = wall
        self._path = folder / database.FILE_NAME
        self._worker = IndexerProcess(self._path)
        self._updater = IndexUpdater(repository, self._worker, wall)
        self._step_lock = threading.Lock()
        self._wanted = asyncio.Event()
        self._listener: Listener[Committed] | None = None
        self._stepped = asyncio.Condition()
        self._indexed_seq = -1
        """Sequence number of the last change that is fully indexed."""
        self._counted = 0.0
        self.problem: str | None = None  # why the indexer is not running
        self._watchers: set[Callable[[IndexChanges], None]] = set()

    async def run(self) -> None:
        """Keep the index in sync with the tree, starting with the first search."""
        if not await blocking.run(self._path.exists):
            await self._wanted.wait()
        with self._bus.listen(1) as self._listener:
            while not self._worker.is_closed:
                if not await self._step():
                    await self._wait_for_changes(self._listener)

    def close(self) -> None:
        """Stop indexing, even in the middle of a step."""
        self._worker.close()

    def index_new_content(self) -> None:
        """Index the files whose content has arrived after their entry."""
        self._updater.has_new_content = True
        if self._listener is not None:
            self._listener.wake()

    def remove_index(self) -> None:
        """Remove the index, which the next search rebuilds. Blocking.

        Raises `UnavailableError` if a reader keeps it open.
        """
        with suppress(FileInUseError):
            database.remove(self._path)
            return
        # On Windows, the indexer must close the file first. It is stopped only between steps,
        # because the rest of a step would store its position in the new, empty index.
        try:
            with self._step_lock, self._worker.stopped():
                database.remove(self._path)
        except FileInUseError as error:
            text = "the search index cannot be removed while it is being read; try again"
            raise UnavailableError(text) from error

    async def prepare(self) -> None:
        """Create the index if necessary, and wait briefly for the latest changes.

        Raises `UnavailableError` if the indexer is not running and nothing is indexed.
        """
        timeout_s = CATCH_UP_TIMEOUT_S
        if not await blocking.run(self._path.exists):
            timeout_s, self._indexed_seq = FIRST_SEARCH_TIMEOUT_S, -1
            self._wanted.set()
            if self._listener is not None:  # the index file was deleted
                self._listener.wake()
        seq = self._repository.head.seq
        async with time_limit(timeout_s), self._stepped:
            await self._stepped.wait_for(lambda: self._indexed_seq >= seq or self.problem)
        if self.problem and not self._updater.counts.entries:
            raise UnavailableError(f"the search indexer is not running: {self.problem}")

    @contextmanager
    def watch(self, on_change: Callable[[IndexChanges], None]) -> Iterator[None]:
        """Report the changes of each indexing step during this block."""
        self._watchers.add(on_change)
        try:
            yield
        finally:
            self._watchers.remove(on_change)

    def read[T](self, work: Callable[[sqlite3.Connection], T]) -> T | None:
        """Read from the index, or return None if it is still being created. Blocking.

        Raises `UnavailableError` if the index is unreadable. A damaged index is deleted.
        """
        try:
            with database.open_reader(self._path) as index:
                return work(index)
        except sqlite3.Error as error:
            if database.needs_rebuild(error):
                self.remove_index()
                text = "the search index was damaged; search again to rebuild it"
                raise UnavailableError(text) from error
            if self._indexed_seq < 0:
                return None
            if not self._repository.store.disk_space.available_bytes():
                # SQLite needs a little space even to read, and reports only an I/O error.
                raise UnavailableError(
                    f"the search index cannot be read ({error}) while the disk of this node is "
                    "full. Search works again once there is free space"
                ) from error
            raise UnavailableError(f"the search index cannot be read: {error}") from error

    @property
    def indexed_fraction(self) -> float:
        """The fraction of files that are searchable. It is 1 only if no work remains."""
        if self._indexed_seq >= self._repository.head.seq:
            return 1.0
        with self._repository.view() as view:
            total = view.count() - view.count_system()
        counts = self._updater.counts
        return min(0.99, int(100 * (counts.entries - counts.waiting) / max(1, total)) / 100)

    @property
    def was_fully_indexed(self) -> bool:
        """Whether all paths and texts have been indexed at least once."""
        return self._updater.was_fully_indexed

    def state(self) -> SearchState:
        """Return the status of the index. Blocking."""
        counts, failures = self._updater.counts, None
        with suppress(UnavailableError):
            failures = self.read(_list_failures)
        is_begun = self._path.exists()
        indexed = self.indexed_fraction if is_begun else 0.0
        return SearchState(
            state="waiting" if not is_begun else "ready" if indexed == 1 else "behind",
            indexed=indexed,
            bytes=database.size(self._path),
            files=counts.entries,
            texts=counts.texts,
            unread=counts.failed,
            failures=failures or [],
            missing=[*formats.unavailable_extractors()],
            problem=self.problem,
        )

    async def _step(self) -> bool:
        """Do one step, then pause; return whether there is more to do."""
        if not self._repository.store.disk_space.available_bytes():
            # Files take priority. Deleting the index frees no space while the index is open.
            await blocking.run(self._worker.stop)
            await asyncio.sleep(_IDLE_TIMEOUT_S)
            return True
        began, before = self._wall.monotonic(), self._repository.head.seq
        try:
            has_more = await blocking.run(self._update_index)
            took = self._wall.monotonic() - began
            if not has_more or began >= self._counted + _COUNT_S:
                await blocking.run(self._updater.refresh_counts)
                self._counted = began
        except WorkerExitedError as error:
            if self._worker.is_closed:
                return False
            self.problem = error.message
            async with self._stepped:
                self._stepped.notify_all()
            raise
        self.problem = None
        self._report_changes()
        if not has_more and self._updater.position is not None:
            self._indexed_seq = self._updater.position.seq
        elif not self.was_fully_indexed:
            self._indexed_seq = -1
        async with self._stepped:
            self._stepped.notify_all()
        if has_more:
            changes = self._repository.head.seq - before
            is_busy = (
                self._repository.queued_operations or changes > _LIGHT_LOAD_CHANGES_PER_S * took
            )
            await asyncio.sleep(min(_LONGEST_PAUSE_S, took * BUSY_PAUSE_FACTOR) if is_busy else 0)
        return has_more

    def _report_changes(self) -> None:
        changes, self._updater.changes = self._updater.changes, IndexChanges()
        if changes:
            for on_change in self._watchers:
                on_change(changes)

    def _update_index(self) -> bool:
        with self._step_lock:
            return self._updater.step()

    async def _wait_for_changes(self, news: Listener[Committed]) -> None:
        """Wait for a change, or until postponed files are due for a retry."""
        for pause in (_IDLE_TIMEOUT_S, RETRY_DELAY_MS / 1000):
            async with time_limit(pause):
                async for _ in news:
                    return
                self._worker.close()
                return
            await blocking.run(self._worker.stop)


def _list_failures(index: sqlite3.Connection) -> list[Failure]:
    rows = index.execute(
        "SELECT key, reason FROM texts CROSS JOIN entries ON text = texts.id"
        " WHERE state = ? ORDER BY key LIMIT ?",
        (database.ExtractionState.FAILED, _MAX_LISTED_FAILURES),
    )
    return [Failure(paths.from_key(key), reason) for key, reason in rows]
