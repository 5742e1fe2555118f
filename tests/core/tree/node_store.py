"""Trees in memory."""

from aeorsync.core.tree.merkle import edit
from aeorsync.core.tree.nodes import EMPTY_NODE, EMPTY_ROOT, Node, child_id, decode_node


class MemoryNodeStore:
    """Nodes by id, and how many were read."""

    def __init__(self) -> None:
        self.nodes: dict[bytes, bytes] = {}
        self.reads = 0

    def read(self, name: bytes) -> Node:
        self.reads += 1
        return EMPTY_NODE if name == EMPTY_ROOT else decode_node(self.nodes[name])

    def grow(self, items: dict, root: bytes = EMPTY_ROOT) -> bytes:
        """Edit a tree, the empty one by default; returns the new root."""
        made = edit(root, self.read, dict(items))
        self.nodes.update(made.new_bodies)
        return made.root

    def reachable(self, root: bytes) -> set[bytes]:
        if root == EMPTY_ROOT:
            return set()
        node = self.read(root)
        return {root}.union(*(self.reachable(child_id(ref)) for ref in node.values if node.level))


def differences(ours: dict, theirs: dict) -> list[tuple]:
    """Return the differences between two maps by direct comparison."""
    rows = [(key, ours.get(key), theirs.get(key)) for key in sorted(ours.keys() | theirs.keys())]
    return [row for row in rows if row[1] != row[2]]
