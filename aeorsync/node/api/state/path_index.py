"""Indexes local records by path, and totals the size that each caller has stored.

The store finds a record only by its name. The index is therefore built from all records on first
use, and every writer of a record also updates it. This is safe on a shared store too: only the
leader serves WebDAV, and a process that loses that role restarts with a new `Node`.
"""

import threading
from bisect import bisect_left, bisect_right, insort
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from aeorsync.core.paths import ROOT, TreePath, is_inside


@dataclass(frozen=True, slots=True)
class IndexEntry[T]:
    """One record in a `PathIndex`."""

    name: str  # its name in the store
    path: TreePath
    quota_account: bytes  # the caller whose quota it uses
    cost: int
    value: T


class PathIndex[T]:
    """The records of one kind. Safe from any thread; lookups never wait for the disk."""

    def __init__(self) -> None:
        # Held while one record is checked and written, so that store and index agree.
        self.write_lock = threading.RLock()
        self.total_cost = 0
        self._mutex = threading.Lock()
        self._is_loaded = False
        self._by_name: dict[str, IndexEntry[T]] = {}
        self._by_path: dict[str, dict[str, IndexEntry[T]]] = {}
        self._paths: list[str] = []  # sorted
        self._costs = Counter[bytes]()
        self._last_visited = ""
        self._reserved: list[TreePath] = []

    def load(self, read_all: Callable[[], Iterable[IndexEntry[T]]]) -> None:
        """Fill the index, unless that was done before. Blocking."""
        if self._is_loaded:
            return
        with self.write_lock:
            for entry in () if self._is_loaded else sorted(read_all(), key=lambda one: one.path):
                self.put(entry)
            self._is_loaded = True

    def get(self, name: str) -> IndexEntry[T] | None:
        """Return the entry with a name."""
        return self._by_name.get(name)

    def entries_at(self, paths: Iterable[TreePath]) -> list[IndexEntry[T]]:
        """Return the entries of exactly these paths."""
        with self._mutex:
            return self._entries(paths)

    def entries_under(self, folder: TreePath) -> list[IndexEntry[T]]:
        """Return the entries of a path and of everything below it."""
        with self._mutex:
            if folder == ROOT:
                return list(self._by_name.values())
            # "0" is the character that follows "/".
            start, end = (bisect_left(self._paths, folder + suffix) for suffix in "/0")
            return self._entries([folder, *self._paths[start:end]])

    def next_round_robin(self, count: int) -> list[IndexEntry[T]]:
        """Return the entries of a few paths; repeated calls cycle through all paths."""
        with self._mutex:
            start = bisect_right(self._paths, self._last_visited)
            paths = self._paths[start : start + count]
            self._last_visited = paths[-1] if len(paths) == count else ""
            return self._entries(paths)

    def cost_of(self, quota_account: bytes) -> int:
        """Return the total cost of the entries of a caller."""
        return self._costs[quota_account]

    def put(self, entry: IndexEntry[T]) -> None:
        """Add an entry, or replace the one with its name."""
        with self._mutex:
            self._remove(entry.name)
            if entry.path not in self._by_path:
                insort(self._paths, entry.path)
            self._by_path.setdefault(entry.path, {})[entry.name] = entry
            self._by_name[entry.name] = entry
            self._costs[entry.quota_account] += entry.cost
            self.total_cost += entry.cost

    def remove(self, name: str) -> None:
        """Remove the entry with a name, if there is one."""
        with self._mutex:
            self._remove(name)

    @contextmanager
    def reserve_destination(self, folder: TreePath) -> Iterator[None]:
        """Mark a path, and everything below it, as the destination of a move in progress."""
        with self._mutex:
            self._reserved.append(folder)
        try:
            yield
        finally:
            with self._mutex:
                self._reserved.remove(folder)

    def is_reserved(self, path: TreePath) -> bool:
        """Whether a move in progress may be about to put something at a path."""
        with self._mutex:
            return any(is_inside(path, folder) for folder in self._reserved)

    def _entries(self, paths: Iterable[str]) -> list[IndexEntry[T]]:
        return [entry for path in paths for entry in self._by_path.get(path, {}).values()]

    def _remove(self, name: str) -> None:
        entry = self._by_name.pop(name, None)
        if entry is None:
            return
        self._costs[entry.quota_account] -= entry.cost
        self.total_cost -= entry.cost
        del self._by_path[entry.path][name]
        if not self._by_path[entry.path]:
            del self._by_path[entry.path]
            del self._paths[bisect_left(self._paths, entry.path)]
