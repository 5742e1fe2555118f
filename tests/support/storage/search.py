"""A repository with a search index in the test's process."""

import threading
from collections.abc import Callable, Sequence
from functools import cached_property
from pathlib import Path

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import from_key
from aeorsync.node.search import database
from aeorsync.node.search.finder import (
    Finder,
    FoundIn,
    SearchCursor,
    SearchFields,
    SearchMatch,
    SearchQuery,
)
from aeorsync.node.search.index import SearchIndex
from aeorsync.node.search.index_updater import IndexUpdater
from aeorsync.node.search.words import parse_query
from aeorsync.node.storage.repository import Repository
from tests.support.storage.repositories import memory_repository, put
from tests.support.timing.clock import FakeClock


class InProcessIndexer:
    """Does the work of `search.worker.IndexerProcess` in this process."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.is_closed = False
        self.calls: list[str] = []
        self.is_lost = False
        self._turn = threading.Lock()  # closing SQLite under another thread kills the interpreter

    @cached_property
    def index(self) -> SearchIndex:
        """The index, opened on first use just as the real worker starts on first use."""
        return SearchIndex(self.path)

    def call(self, name: str, *arguments: object, work_s: float = 0) -> object:
        del work_s
        self.calls.append(name)
        with self._turn:
            return getattr(self.index, name)(*arguments)

    def stop(self) -> None:
        """Do nothing, since there is no process to stop."""

    def close(self) -> None:
        self.is_closed = True
        with self._turn:
            self.index.close()

    def stop_if_file_is_lost(self) -> None:
        if self.is_lost:
            self.is_lost = False
            self.index.close()
            del self.index


class IndexedRepository:
    """A repository and an index that is updated on request."""

    def __init__(self, folder: Path) -> None:
        self.path = folder / database.FILE_NAME
        self.clock = FakeClock(1_800_000_000_000)
        self.repository: Repository = memory_repository(wall=self.clock)
        self.worker = InProcessIndexer(self.path)
        self.follower = IndexUpdater(self.repository, self.worker, self.clock)  # type: ignore[arg-type]

    def update_index(self) -> None:
        """Bring the index up to date."""
        while self.follower.step():
            pass
        self.follower.refresh_counts()

    def write_and_index(self, files: dict[str, bytes]) -> None:
        """Write files, and bring the index up to date."""
        for path, data in files.items():
            put(self.repository, path, data)
        self.update_index()

    def restart_updater(self) -> None:
        """Simulate a restart of the follower."""
        self.follower = IndexUpdater(self.repository, self.worker, self.clock)  # type: ignore[arg-type]

    def page(
        self,
        words: str,
        *,
        looks: SearchFields = "both",
        folder: bytes = b"",
        rules: Sequence[tuple[str, str]] = (),
        allows: Callable[[bytes, FoundIn], bool] = lambda _key, _found_in: True,
        place: SearchCursor = SearchCursor(),  # noqa: B008  # frozen
        limit: int = 100,
    ) -> tuple[list[SearchMatch], SearchCursor | None]:
        """Return one page of search results."""
        question = SearchQuery(
            parse_query(words), looks, folder, Access.from_rule_lists([rules]), allows
        )
        with database.open_reader(self.path) as index:
            return Finder(index, question).find_page(place, limit)

    def find(self, words: str, **options: object) -> list[str]:
        """Return the matching paths in result order."""
        return [from_key(one.key) for one in self.page(words, **options)[0]]  # type: ignore[arg-type]
