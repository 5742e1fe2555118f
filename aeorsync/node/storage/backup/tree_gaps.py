"""Makes the trees in a temporary copy of a backup readable, by leaving out damaged nodes."""

from collections.abc import Iterator

from msgspec.structs import replace

from aeorsync.core.tree import merkle
from aeorsync.core.tree.check import TreePosition, child_positions
from aeorsync.core.tree.nodes import EMPTY_ROOT, Node
from aeorsync.errors import CorruptError
from aeorsync.node.storage.store.base import Commit, Store
from aeorsync.node.storage.tree.views import NodeCache


def salvage_trees(store: Store) -> list[TreePosition]:
    """Rebuild the live and tombstone trees from their readable entries, and return the gaps."""
    head = store.head()
    root, live_gaps = _salvage_tree(store, head.root)
    tombstone_root, tombstone_gaps = _salvage_tree(store, head.tombstone_root)
    store.commit(Commit(head, replace(head, root=root, tombstone_root=tombstone_root)))
    return live_gaps + tombstone_gaps


def _salvage_tree(store: Store, root: bytes) -> tuple[bytes, list[TreePosition]]:
    """Return the root of a tree with all readable entries, and the nodes that were left out."""
    cache = NodeCache(store)
    gaps = [position for position, node in _walk_nodes(cache, root) if node is None]
    if not gaps:
        return root, []
    entries: dict[bytes, bytes | None] = {}
    for _, node in _walk_nodes(cache, root):
        if node is not None and not node.level:
            entries.update(node.pairs())
    rebuilt = merkle.edit(EMPTY_ROOT, cache.read, entries)
    store.put_nodes(rebuilt.new_bodies)
    return rebuilt.root, gaps


def _walk_nodes(cache: NodeCache, root: bytes) -> Iterator[tuple[TreePosition, Node | None]]:
    """Yield each reachable node of a tree with its position, or None for a damaged node."""
    waiting = [TreePosition(root)]
    while waiting:
        position = waiting.pop()
        try:
            node = cache.read_uncached(position.name)
        except CorruptError:
            yield position, None
            continue
        yield position, node
        if node.level:
            waiting += reversed(child_positions(position, node))
