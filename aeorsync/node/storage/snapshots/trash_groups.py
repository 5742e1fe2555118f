"""Groups the entries of the trash by what one restore brings back.

    entries                                            group
    -------                                            -----
    a folder, and the series of deletions below it     one, under the folder's path
    anything else that was deleted below that folder   grouped again by the same rules
    a private folder's store and its marker file       one, under the store's path
    single entries of a store                          none, because their names are encrypted

`core.deletion_series` defines a series. It is the rule by which a folder is restored. The
deletions below a deleted folder are read twice, to find the series and to count it, so that they
need not be held in memory.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache

from aeorsync.core import paths
from aeorsync.core.auth.access import Access
from aeorsync.core.deletion_series import series_start
from aeorsync.core.paths import TreePath
from aeorsync.core.private.layout import KDF_FILE, SUFFIX, is_marker_type
from aeorsync.node.storage.snapshots.trash import Deletion, Trash
from aeorsync.node.storage.tree.views import View


@dataclass(slots=True)
class DeletionGroup:
    """A deleted entry, and a summary of the entries that are restored with it."""

    top: Deletion
    started_ms: int  # when the series began that ended with `top`
    files: int = 0  # files and symlinks, including `top`
    has_match: bool = False  # whether any of its names contains the search text
    marker: TreePath | None = None  # for a store, its deleted marker file

    def includes(self, deletion: Deletion) -> bool:
        """Whether a deletion below `top` is restored with it."""
        if not self.top.version.is_folder:
            return False  # a folder had the file's name at another time
        return self.started_ms <= deletion.version.updated <= self.top.version.updated


class TrashGroups:
    """The groups in one caller's trash. Blocking and not thread-safe."""

    def __init__(self, trash: Trash, view: View, access: Access, name: str) -> None:
        """Include only the groups in which a folded name contains ``name``."""
        self._trash = trash
        self._view = view
        self._access = access
        self._name = name
        self._is_store = cache(self._look_up_store)

    def readable(self, path: TreePath) -> Iterator[DeletionGroup]:
        """Yield the groups at and below a path, in no particular order."""
        for group in self._all_groups(path):
            if group.has_match:
                group.marker = self._deleted_marker_of(group.top.path)
                yield group

    def _all_groups(self, path: TreePath) -> Iterator[DeletionGroup]:
        """Yield each group once the walk, which is in tree order, has left its path."""
        enclosing: list[DeletionGroup] = []  # outermost first
        for deletion in self._trash.readable(path, with_moves=False):
            while enclosing and not paths.is_inside(deletion.path, enclosing[-1].top.path):
                yield enclosing.pop()
            including = [group for group in enclosing if group.includes(deletion)]
            for group in including:
                self._count(group, deletion)
            if not including and not self._is_omitted(deletion):
                new_group = DeletionGroup(deletion, self._series_start(deletion))
                self._count(new_group, deletion)
                enclosing.append(new_group)
        yield from enclosing

    def _series_start(self, top: Deletion) -> int:
        """Return when the series of deletions began that ended with an entry.

        As in a restore, entries that were moved away count too, so they can join two series.
        """
        if not top.version.is_folder:
            return top.version.updated
        subtree = self._trash.readable(top.path, with_moves=True)
        return series_start(top.version.updated, (one.version.updated for one in subtree))

    def _is_omitted(self, deletion: Deletion) -> bool:
        return self._is_inside_store(deletion.path) or self._is_marker_of_deleted_store(deletion)

    def _count(self, group: DeletionGroup, deletion: Deletion) -> None:
        if not deletion.version.is_folder:
            group.files += 1
        if not group.has_match:
            group.has_match = self._name in paths.fold_case(paths.name(deletion.path))

    def _is_inside_store(self, path: TreePath) -> bool:
        return f"{SUFFIX}/" in path and any(map(self._is_store, paths.ancestors(path)))

    def _is_marker_of_deleted_store(self, deletion: Deletion) -> bool:
        if not is_marker_type(deletion.version.media_type):
            return False
        store = TreePath(deletion.path + SUFFIX)
        return self._is_store(store) and self._deletion_at(store) is not None

    def _deleted_marker_of(self, store: TreePath) -> TreePath | None:
        if not store.endswith(SUFFIX) or not self._is_store(store):
            return None
        marker = self._deletion_at(TreePath(store.removesuffix(SUFFIX)))
        return marker.path if marker and is_marker_type(marker.version.media_type) else None

    def _look_up_store(self, folder: TreePath) -> bool:
        """Whether a folder is a private folder's store, or was one when it was deleted."""
        kdf_file = TreePath(f"{folder}/{KDF_FILE}")
        if not folder.endswith(SUFFIX) or paths.name(folder) == SUFFIX:
            return False
        if self._deletion_at(folder) is not None:
            return self._deletion_at(kdf_file) is not None
        return self._access.may_read(kdf_file) and self._view.visible_at(kdf_file) is not None

    def _deletion_at(self, path: TreePath) -> Deletion | None:
        deletion = self._trash.at(path) if self._access.may_read(path) else None
        return deletion if deletion and deletion.moved_to is None else None
