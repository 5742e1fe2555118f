"""Reads the entries of a directory by the time of their last change, newest first.

The trees are ordered by path. However, a tree node never changes, so the time of the newest entry
below it can be cached by its id (`NodeCache.latest_ms`). A reader opens a node only when it needs
entries of that time. Only the first reader after a start has to read the whole directory.
"""

import sys
from bisect import bisect_left
from collections.abc import Callable, Iterator
from heapq import heappop, heappush
from operator import itemgetter
from typing import Final

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.hlc import TICK_BITS
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.tree.nodes import child_id
from aeorsync.core.versions import Version, decode_entry
from aeorsync.node.storage.tree.views import View, key_ranges_in_folder

ALWAYS_RECENT: Final = sys.maxsize
"""The time of a conflict. If its resolution was undone, it is newer than its stamps."""
_MAX_PENDING: Final = 200_000
"""Entries in memory beyond which a node that was read for its time is dropped again."""

type TimedEntry = tuple[int, bytes, bytes]
"""The time of an entry in milliseconds since the Unix epoch, its key and its encoding."""
type KeyRange = tuple[bytes, bytes | None]

_time_of: Final = itemgetter(0)


def readable_ranges(directory: TreePath, access: Access) -> Iterator[KeyRange]:
    """Yield key ranges that contain all paths below a directory that an API key may read."""
    roots = [to_key(TreePath(path)) for path in access.allowed_roots(Op.READ)]
    for start, stop in key_ranges_in_folder(directory, b"", system=False):
        for root in roots:
            end = min(stop or root + b"\1", root + b"\1") if root else stop
            if end is None or max(start, root) < end:
                yield max(start, root), end


class RecentEntries:
    """Reads the live and deleted entries that an API key may read. Blocking; not for forks.

    The results do not depend on hidden entries, or on what is cached.
    """

    def __init__(
        self,
        view: View,
        directory: TreePath,
        access: Access,
        is_wanted: Callable[[bytes, tuple[Version, ...]], bool],
        check: Callable[[], object],
    ) -> None:
        """``check`` is called periodically and may raise an exception to cancel the work."""
        self._read, self._times = view.cache.reader(once=True), view.cache.latest_ms
        self._access, self._is_wanted, self._check = access, is_wanted, check
        self._pending: list[TimedEntry] = []  # read but not yet taken; sorted between calls
        self._closed: list[tuple[int, bytes]] = []  # a heap of negated times and node ids
        for start, stop in readable_ranges(directory, access):
            for root in (view.head.root, view.head.tombstone_root):
                self._add_range(root, start, stop)
        self._find_newest(1)

    @property
    def next_ms(self) -> int:
        """The time of the newest entry that was not taken yet, or 0 if there is none."""
        return max(1, self._pending[-1][0]) if self._pending else 0

    def take(self, count: int, since_ms: int = ALWAYS_RECENT) -> list[TimedEntry]:
        """Return the next ``count`` entries, and all from a time on, in key order.

        Entries with the same time are always returned together.
        """
        pending = self._pending
        self._find_newest(count)
        since_ms = min(since_ms, pending[-count][0] if len(pending) >= count else 0)
        self._open_since(since_ms)
        first = bisect_left(pending, since_ms, key=_time_of)
        taken = sorted(pending[first:], key=itemgetter(1))
        del pending[first:]
        self._find_newest(1)
        return taken

    def _find_newest(self, count: int) -> None:
        """Open nodes until the newest ``count`` of the remaining entries are pending."""
        pending = self._pending
        while self._closed and len(pending) < count:
            self._open(heappop(self._closed)[1])
        pending.sort(key=_time_of)
        # Doubling the number of nodes avoids opening many old ones, and sorting after each.
        batch = 1
        while self._closed and -self._closed[0][0] > (since_ms := pending[-count][0]):
            self._open_since(since_ms, batch)
            batch *= 2

    def _open_since(self, since_ms: int, max_nodes: int = sys.maxsize) -> None:
        """Open the nodes that have entries from a time on, newest first."""
        while max_nodes and self._closed and -self._closed[0][0] >= since_ms:
            self._open(heappop(self._closed)[1])
            max_nodes -= 1
        self._pending.sort(key=_time_of)

    def _add_range(self, name: bytes, start: bytes, stop: bytes | None) -> None:
        """Add a key range of a subtree, without reading the subtrees outside of the range."""
        node = self._read(name)
        first = bisect_left(node.keys, start)
        last = len(node.keys) if stop is None else bisect_left(node.keys, stop)
        if not node.level:
            self._add_entries(node.keys[first:last], node.values[first:last])
            return
        for at, ref in enumerate(node.values[first : last + 1], first):
            if first < at < last:
                self._add_node(child_id(ref))
            else:
                self._add_range(child_id(ref), start, stop)

    def _add_node(self, name: bytes) -> int:
        """Add a whole subtree, and return its time."""
        latest_ms = self._times.get(name)
        if latest_ms is None:
            if len(self._pending) < _MAX_PENDING:
                return self._open(name)
            latest_ms = self._find_time(name)
        heappush(self._closed, (-latest_ms, name))
        return latest_ms

    def _open(self, name: bytes) -> int:
        """Add the children or entries of a node, and return its time."""
        self._check()
        node = self._read(name)
        if node.level:
            return self._cache_time(name, max(map(self._add_node, map(child_id, node.values))))
        return self._cache_time(name, self._add_entries(node.keys, node.values))

    def _find_time(self, name: bytes) -> int:
        """Return the time of a subtree without adding it."""
        if (known := self._times.get(name)) is not None:
            return known
        self._check()
        node = self._read(name)
        if node.level:
            return self._cache_time(name, max(map(self._find_time, map(child_id, node.values))))
        times = (_entry_time(decode_entry(data).versions) for data in node.values)
        return self._cache_time(name, max(times))

    def _cache_time(self, name: bytes, latest_ms: int) -> int:
        self._times[name] = latest_ms
        return latest_ms

    def _add_entries(self, keys: list[bytes], values: list[bytes]) -> int:
        """Add the readable and wanted entries, and return the latest time of all entries."""
        access, latest_ms = self._access, 0
        is_unrestricted, is_wanted, add = (
            access.is_unrestricted,
            self._is_wanted,
            self._pending.append,
        )
        for key, data in zip(keys, values, strict=True):
            versions = decode_entry(data).versions
            when = _entry_time(versions)
            if when > latest_ms:  # noqa: PLR1730  # faster than max
                latest_ms = when
            if is_wanted(key, versions) and (is_unrestricted or access.may_read(from_key(key))):
                add((when, key, data))
        return latest_ms


def _entry_time(versions: tuple[Version, ...]) -> int:
    return versions[0].stamp >> TICK_BITS if len(versions) == 1 else ALWAYS_RECENT
