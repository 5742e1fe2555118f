"""Reads and adds tree nodes by id, for comparing trees with peers and fetching missing nodes."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from aeorsync.core.tree.diff import LocalTree
from aeorsync.core.tree.nodes import Node
from aeorsync.errors import CorruptError
from aeorsync.node.storage.store.base import Head, Store
from aeorsync.node.storage.tree.views import NodeCache, verify_node_bytes


@dataclass(frozen=True, slots=True)
class NodeBodies:
    """The response to a request for tree nodes."""

    found: dict[bytes, bytes]  # verified bytes by id
    missing: list[bytes]  # ids of nodes that are missing or damaged here
    rest: list[bytes]  # ids of nodes omitted because of the size limit


class TreeNodeStore:
    """The tree nodes of a repository. Blocking; safe from any thread."""

    def __init__(self, store: Store, cache: NodeCache) -> None:
        self._store = store
        self._cache = cache

    def read_encoded_nodes(self, names: Sequence[bytes], max_bytes: int) -> NodeBodies:
        """Return nodes of any tree, in the requested order.

        Nodes beyond ``max_bytes`` bytes are omitted. The first node is always included.
        """
        found: dict[bytes, bytes] = {}
        missing: list[bytes] = []
        size = 0
        for at, name in enumerate(names):
            if size >= max_bytes:
                return NodeBodies(found, missing, list(names[at:]))
            try:
                found[name] = verify_node_bytes(name, self._store.node(name))
                size += len(found[name])
            except CorruptError:
                missing.append(name)
        return NodeBodies(found, missing, [])

    def read(self, name: bytes) -> Node:
        """Return a decoded tree node. Raises `CorruptError` if it is missing or damaged."""
        return self._cache.read(name)

    def local_trees(self, head: Head) -> tuple[LocalTree, LocalTree]:
        """Return a head's live tree and its tree of tombstones, for comparing with a peer's."""
        return LocalTree(head.root, self._cache.read), LocalTree(
            head.tombstone_root, self._cache.read
        )

    def missing(self, names: Collection[bytes]) -> set[bytes]:
        """Return the ids of tree nodes that this node does not hold."""
        return self._store.missing_nodes(names)

    def put(self, nodes: dict[bytes, bytes]) -> None:
        """Add checked tree nodes that belong to no head; durable on return."""
        self._store.put_nodes(nodes)

    def repair_node(self, name: bytes, body: bytes) -> None:
        """Replace a damaged or lost node of a local tree; durable on return.

        Raises `CorruptError`, without changing anything, if the bytes do not match the id.
        """
        verify_node_bytes(name, body)
        # A store does not replace nodes that it holds, so the damaged one is removed first.
        self._store.sweep([name], [], 0)
        self._store.put_nodes({name: body})
