"""Indexes the photos and videos of a folder by date and by id, in memory.

The tree is ordered by path, and the date of a photo is unrelated to that. A timeline only names
candidates: its users look up each path again.
"""

import threading
from bisect import bisect_left, insort
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import Final, NamedTuple

from aeorsync.core.auth.access import Access
from aeorsync.core.paths import TreePath
from aeorsync.node.adapters.nextcloud.file_ids import FileIds
from aeorsync.node.adapters.nextcloud.leaves import files_in, leaves_of
from aeorsync.node.adapters.nextcloud.listings import media_type_of, modified_s
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking

MEDIA_PREFIXES: Final = ("image/", "video/")
_MAX_TIMELINES: Final = 16


class _Row(NamedTuple):
    """A photo or video. Rows sort by date."""

    modified_s: int
    path: TreePath
    created: int  # the file's identity


class Timeline:
    """The media that one access may read in one folder. Blocking."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self._rows: list[_Row] = []  # sorted
        self._rows_by_leaf: dict[bytes, list[_Row]] = {}
        self._leaves_without_ids = set[bytes]()  # not in `_paths_by_id` yet
        self._paths_by_id: dict[int, TreePath] = {}

    def update(self, view: View, folder: TreePath, access: Access) -> None:
        """Follow the changes of the tree. If this is cancelled, the next call continues."""
        leaves = leaves_of(view, folder, access)
        removed_leaves = self._rows_by_leaf.keys() - leaves
        for leaf in removed_leaves:
            self._leaves_without_ids.discard(leaf)
            for row in self._rows_by_leaf.pop(leaf):
                del self._rows[bisect_left(self._rows, row)]
        new_leaves = leaves.difference(self._rows_by_leaf)
        for leaf in new_leaves:
            self._rows_by_leaf[leaf] = [
                _Row(modified_s(file), file.path, file.created)
                for file, _ in files_in(view, leaf, access)
                if (media_type_of(file) or "").lower().startswith(MEDIA_PREFIXES)
            ]
            self._leaves_without_ids.add(leaf)
            for row in self._rows_by_leaf[leaf]:
                insort(self._rows, row)

    def between(
        self, start_s: float, stop_s: float, *, is_oldest_first: bool
    ) -> Iterator[TreePath]:
        """Yield the paths of the files with start <= date < stop."""
        # A tuple with only a date sorts before all rows with that date.
        first = bisect_left(self._rows, (start_s,))
        end = bisect_left(self._rows, (stop_s,))
        indexes = range(first, end) if is_oldest_first else reversed(range(first, end))
        return (self._rows[index].path for index in indexes)

    def path_of(self, file_id: int, ids: FileIds) -> TreePath | None:
        """Return the last known path of an id, after computing the ids of all new leaves."""
        for leaf in list(self._leaves_without_ids):
            blocking.raise_if_cancelled()
            for _, path, created in self._rows_by_leaf[leaf]:
                self._paths_by_id[ids.of(path, created)] = path
            self._leaves_without_ids.remove(leaf)
        return self._paths_by_id.get(file_id)


def _timeline_cache() -> Callable[[bytes, TreePath], Timeline]:
    """Return a node's cache: a function that finds or creates the timeline for its arguments."""

    @lru_cache(_MAX_TIMELINES)
    def timeline_for(_access_digest: bytes, _folder: TreePath) -> Timeline:
        return Timeline()

    return timeline_for


@contextmanager
def open_timeline(call: Call, view: View, folder: TreePath) -> Iterator[Timeline]:
    """Lock the caller's timeline of a folder, and make it match a view."""
    timeline_for = call.node.feature_state(_timeline_cache)
    timeline = timeline_for(call.caller.access.digest, folder)
    with timeline.lock:
        timeline.update(view, folder, call.caller.access)
        yield timeline
