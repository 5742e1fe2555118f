"""Totals the files that a caller may read below a folder, with bounded work for each listing."""

from collections import Counter
from typing import Final

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.paths import ROOT, TreePath, ancestors, is_inside
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.leaves import files_in, leaves_of
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.views import View

_MAX_NEW_LEAVES: Final = 512
"""Leaves that one response may read, about 12,000 files. The next response continues the work."""
_MAX_CACHED_LEAVES: Final = 50_000


class _LeafSizes(BoundedDict[bytes, Counter[TreePath]]):
    """The bytes that a leaf adds to each folder, by access digest and leaf id."""

    def __init__(self) -> None:
        super().__init__(_MAX_CACHED_LEAVES)


class FolderSizes:
    """Computes the folder sizes of one response, which share a budget of leaves. Blocking."""

    def __init__(self, call: Call, layout: Layout) -> None:
        self._access = call.caller.access
        self._layout = layout
        self._cache = call.node.feature_state(_LeafSizes)
        self._leaf_budget = _MAX_NEW_LEAVES

    def of(self, view: View, folder: TreePath) -> int:
        """Return the size of a folder, or 0 if it is not known yet."""
        access_digest, top = self._access.digest, self._layout.top
        # A large folder leaves half of the remaining budget to the next rows.
        reserved_budget = self._leaf_budget // 2
        is_above_top = folder != top and is_inside(top, folder)
        total = 0
        for leaf in leaves_of(view, folder, self._access.for_folders(folder)):
            sizes = self._cache.get(access_digest + leaf)
            if sizes is None:
                if self._leaf_budget == reserved_budget:
                    return 0
                self._leaf_budget -= 1
                sizes = self._measure_leaf(view, leaf)
                self._cache[access_digest + leaf] = sizes
            total += sizes[folder]
            if is_above_top:  # in a home, the folders above the own one show only the shares
                total -= sizes[top]
        return total

    def _measure_leaf(self, view: View, leaf: bytes) -> Counter[TreePath]:
        """Return the bytes that the files of a leaf add to each folder above them."""
        sizes: Counter[TreePath] = Counter()
        for file, size in files_in(view, leaf, self._access):
            for ancestor in {ROOT, *ancestors(file.path)}:
                sizes[ancestor] += size
        return sizes
