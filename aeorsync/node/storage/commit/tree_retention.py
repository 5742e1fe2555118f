"""Retains the tree nodes that snapshots and forks need.

A commit removes the tree nodes that it replaces, except those created at or before a limit
(`Store.retain_nodes_up_to`). This module sets the limit:

    situation                                                 retained nodes
    ---------                                                 --------------
    a snapshot or fork record is about to be written, has     all
    just arrived from a peer, or references different trees
    nodes of a recorded tree are missing locally              all
    all recorded trees are complete locally                   those up to the current head
    there is no record                                        none

A crash can therefore leave too many nodes, but never too few. Garbage collection removes the
surplus.
"""

from collections.abc import Callable
from collections.abc import Set as AbstractSet

from aeorsync.core.tree import merkle
from aeorsync.core.tree.diff import diff
from aeorsync.core.tree.nodes import EMPTY_ROOT
from aeorsync.errors import AeorError, CorruptError
from aeorsync.node.storage.content.files import FileReader
from aeorsync.node.storage.store.base import Change, Store
from aeorsync.node.storage.store.local_records import FLAG, LocalRecordMap
from aeorsync.node.storage.tree.snapshot_records import (
    is_record_key,
    read_snapshots_and_forks,
    read_trees,
)
from aeorsync.node.storage.tree.views import NodeCache, View

RETAIN_ALL_SEQ = (1 << 63) - 1
_HAS_ALL_NODES = LocalRecordMap("whole trees", FLAG)
"""Roots of trees whose nodes are all stored locally. Avoids repeating the check."""
COMPLETE_TREES = LocalRecordMap("past trees", FLAG)
"""Roots of trees whose files are all stored locally too. See `cluster.snapshot_trees`."""
DAMAGED_TREES = LocalRecordMap("lost trees", FLAG)
"""Roots of trees that were complete but now have missing or damaged parts."""


class TreeRetention:
    """Controls which tree nodes a repository retains.

    The writer thread calls `on_changes` and `update`.
    """

    def __init__(
        self,
        store: Store,
        cache: NodeCache,
        reader: FileReader,
        schedule_update: Callable[[], object],
    ) -> None:
        """Start without a limit. ``schedule_update`` schedules `update` on the writer thread."""
        self._store = store
        self._cache = cache
        self._reader = reader
        self._schedule_update = schedule_update
        self._referenced_roots: frozenset[bytes] = frozenset()

    def retain_all_nodes(self) -> None:
        """Keep every tree node until `update` has set the limit again."""
        self._store.retain_nodes_up_to(RETAIN_ALL_SEQ)

    def on_changes(self, rows: list[Change]) -> None:
        """Retain all nodes and schedule `update` if a commit changed the referenced trees."""
        if any(is_record_key(row.key) and self._changes_referenced_trees(row) for row in rows):
            try:
                self.retain_all_nodes()
            finally:
                self._schedule_update()

    def _changes_referenced_trees(self, row: Change) -> bool:
        """Whether a record was added or removed, or references other trees (after a purge).

        Every write to a fork rewrites its record, so a rewrite alone is not significant.
        """
        if bool(row.was) != bool(row.now):
            return True
        try:
            data = merkle.get(self._store.head().root, self._cache.read, row.key)
        except AeorError:
            return True  # unknown, so retain everything
        trees = None if data is None else read_trees(row.key, data, self._reader.read)
        return trees is None or not self._referenced_roots.issuperset(trees)

    def update(self, view: View) -> None:
        """Read all records, check whether their trees are complete, and set the limit."""
        try:
            records = read_snapshots_and_forks(view, self._reader.read)
        except CorruptError:
            # The trees of a damaged record are unknown until a peer sends the record again.
            self.retain_all_nodes()
            return
        trees = [record.trees for record in records]
        recorded = _HAS_ALL_NODES.all(self._store).keys()
        self._referenced_roots = frozenset(root for pair in trees for root in pair)
        for name in recorded - {root.hex() for root in self._referenced_roots}:
            _HAS_ALL_NODES.at(name).remove(self._store)
        are_whole = [self._check_trees_complete(pair, recorded) for pair in trees]
        if not trees:
            self._store.retain_nodes_up_to(None)
        elif all(are_whole):
            self._store.retain_nodes_up_to(view.head.seq)
        else:
            self.retain_all_nodes()

    def mark_damaged(self, root: bytes) -> None:
        """Mark a complete tree as damaged, so that it is checked and fetched again."""
        if COMPLETE_TREES.at(root.hex()).read(self._store):
            DAMAGED_TREES.at(root.hex()).write(self._store, value=True)
        for kind in (_HAS_ALL_NODES, COMPLETE_TREES):
            kind.at(root.hex()).remove(self._store)
        self._schedule_update()

    def has_all_nodes(self, trees: tuple[bytes, bytes]) -> bool:
        """Whether every node of a live tree and of its tombstone tree is stored locally."""
        with self._cache.view() as view:
            return all(
                root == EMPTY_ROOT
                or _HAS_ALL_NODES.at(root.hex()).read(self._store)
                or self._can_read_all_nodes(here, root)
                for here, root in zip(
                    (view.head.root, view.head.tombstone_root), trees, strict=True
                )
            )

    def _check_trees_complete(
        self, trees: tuple[bytes, bytes], recorded: AbstractSet[str]
    ) -> bool:
        fresh = [root for root in trees if root.hex() not in recorded and root != EMPTY_ROOT]
        if fresh and not self.has_all_nodes(trees):
            return False
        for root in fresh:
            _HAS_ALL_NODES.at(root.hex()).write(self._store, value=True)
        return True

    def _can_read_all_nodes(self, here: bytes, root: bytes) -> bool:
        """Whether all nodes that a tree does not share with the current tree are readable."""
        stored = NodeCache(self._store, 0)  # the shared cache may hold nodes the store lost
        try:
            for _ in diff(here, root, self._cache.read, stored.read):
                pass
        except CorruptError:
            return False
        return True
