"""Finds the differences between two trees without reading the nodes they share.

`diff` compares two local trees. The nodes of a peer's tree must be requested.

A `RemoteTreeWalk` traverses the peer's tree from its root. It lists the nodes that it needs next,
and the caller requests them and passes them in. Each node is compared with the local tree. A
subtree that also exists locally is skipped, the children of any other node are requested next, and
the keys of a leaf are compared. All pending nodes are requested together, so a descent takes about
one round trip per level of the peer's tree, and reads O(differences * height) nodes. It uses
neither a clock nor a network. The local tree may change between two steps. Each reported
difference existed at the time of its comparison.

The peer is not trusted. Each node is verified against its id and by `core.tree.check`, so an
accepted node belongs to the only tree that has this root. Ids are hashes and levels decrease, so a
descent always terminates.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import islice, repeat
from typing import Final

from aeorsync.core.hashing import node_id
from aeorsync.core.tree.check import TreePosition, child_positions, node_problem
from aeorsync.core.tree.merkle import scan
from aeorsync.core.tree.nodes import (
    EMPTY_ROOT,
    MAX_LEVEL,
    Node,
    Reader,
    child_id,
    decode_node,
    encode_node,
)
from aeorsync.errors import BadRequestError, CorruptError

type Difference = tuple[bytes, bytes | None, bytes | None]
"""(key, our value, their value); None where there is none."""

_ROOT_LEVEL: Final = MAX_LEVEL + 1
_END: Final = (0, b"", b"")


def diff(
    old: bytes, new: bytes, read_old: Reader, read_new: Reader, after: bytes = b""
) -> Iterator[Difference]:
    """Yield the keys whose values differ, ascending, as (key, old value, new value).

    Never descends where both trees hold the same node, nor to keys up to ``after``:
    O(differences * height) reads.
    """
    # The unvisited parts of each tree, from right to left: subtrees, or items at level 0.
    left, right = [(_ROOT_LEVEL, b"", old)], [(_ROOT_LEVEL, b"", new)]
    while left or right:
        old_level, old_key, was = left[-1] if left else _END
        new_level, new_key, now = right[-1] if right else _END
        if old_level and new_level and was == now:
            del left[-1], right[-1]
        elif old_level and old_level >= new_level:
            left[-1:] = _items_after_key(read_old(was), after)
        elif new_level:
            right[-1:] = _items_after_key(read_new(now), after)
        elif not right or (left and old_key < new_key):
            del left[-1]
            yield old_key, was, None
        elif not left or new_key < old_key:
            del right[-1]
            yield new_key, None, now
        else:
            del left[-1], right[-1]
            if was != now:
                yield old_key, was, now


def _items_after_key(node: Node, after: bytes) -> list[tuple[int, bytes, bytes]]:
    """Return (level, key, value or child id) for the items after a key, right to left."""
    first = bisect_right(node.keys, after) if after else 0
    values = map(child_id, node.values) if node.level else node.values
    return [*zip(repeat(node.level), node.keys, values, strict=False)][first:][::-1]


@dataclass(frozen=True, slots=True)
class LocalTree:
    """The current state of the local tree."""

    root: bytes
    read: Reader

    def first_key(self, position: TreePosition) -> bytes | None:
        """The least key below the node at ``position``; None when our tree lacks that node."""
        node, name = self.read(self.root), self.root
        while node.level > (position.level or 0):
            at = bisect_left(node.keys, position.last or b"")
            if at == len(node.keys):
                return None
            name = child_id(node.values[at])
            node = self.read(name)
        if name != position.name:
            return None
        while node.level:
            node = self.read(child_id(node.values[0]))
        return node.keys[0]

    def local_only_differences(self, start: bytes, stop: bytes | None) -> Iterator[Difference]:
        """Yield local items with start <= key < stop, as differences that the peer lacks."""
        return ((key, value, None) for key, value in scan(self.root, self.read, start, stop))


class RemoteTreeWalk:
    """A top-down traversal of a peer's tree.

    Leaves are requested first, so memory is bounded by the number of nodes requested at a time.
    """

    def __init__(self, root: bytes) -> None:
        """Begin at the root with this id."""
        self._root = root
        self._wanted: dict[int, dict[bytes, TreePosition]] = {}
        self._level_of: dict[bytes, int] = {}
        if root != EMPTY_ROOT:
            self._mark_wanted(TreePosition(root), _ROOT_LEVEL)

    def compare_roots(self, ours: LocalTree) -> Iterator[Difference]:
        """Compare the roots, and return the differences known from them alone; call this first."""
        if self._root == ours.root:
            self._wanted.clear()
            self._level_of.clear()
        elif self._root == EMPTY_ROOT:
            return ours.local_only_differences(b"", None)
        return iter(())

    def needed_node_ids(self, limit: int) -> list[bytes]:
        """Return the ids of the nodes to request now, at most ``limit``, lowest level first."""
        by_level = (name for level in sorted(self._wanted) for name in self._wanted[level])
        return list(islice(by_level, limit))

    def needs_node(self, name: bytes) -> bool:
        """Whether this node is needed and has not been received yet."""
        return name in self._level_of

    def abandon_subtree(self, name: bytes) -> None:
        """Abandon a node that the peer cannot deliver, together with its subtree."""
        self._wanted[self._level_of.pop(name)].pop(name)

    def check_needed_node(self, name: bytes, body: bytes) -> None:
        """Check a needed node against its name, its position and the rules of the tree."""
        check_node(body, self._wanted[self._level_of[name]][name])

    def compare_node(self, name: bytes, body: bytes, ours: LocalTree) -> Iterator[Difference]:
        """Check a needed node, and compare it with our tree.

        Returns the differences that this node reveals, ascending. Read them before the next step.
        Raises `BadRequestError` if the node fails one of the checks of `check_node`.
        """
        position = self._wanted[self._level_of.pop(name)].pop(name)
        node = check_node(body, position)
        if node.level == 0:
            return _compare_leaf(node, position, ours)
        return self._visit_positions(child_positions(position, node), ours)

    def _visit_positions(
        self, positions: list[TreePosition], ours: LocalTree
    ) -> Iterator[Difference]:
        held = [ours.first_key(position) for position in positions]
        for position, first in zip(positions, held, strict=True):
            if first is None:
                self._mark_wanted(position, position.level or 0)
        return _items_around_shared_nodes(positions, held, ours)

    def _mark_wanted(self, position: TreePosition, level: int) -> None:
        if position.name in self._level_of:
            raise BadRequestError("a tree holds one node in two places")
        self._level_of[position.name] = level
        self._wanted.setdefault(level, {})[position.name] = position


def check_node(body: bytes, position: TreePosition) -> Node:
    """Decode a node and check that it fits its position."""
    if node_id(body) != position.name:
        raise BadRequestError("a tree node does not match its name")
    try:
        node = decode_node(body)
    except CorruptError as error:
        raise BadRequestError(error.message) from error
    problem = node_problem(position, node)
    if problem is None and encode_node(node) != body:
        problem = "its bytes are not canonical"
    if problem is not None:
        raise BadRequestError(f"a tree node is invalid: {problem}")
    return node


def _compare_leaf(node: Node, position: TreePosition, ours: LocalTree) -> Iterator[Difference]:
    """Compare a leaf with the same range of keys in our tree."""
    stop = None if position.is_edge else node.keys[-1] + b"\0"
    mine = scan(ours.root, ours.read, position.start, stop)
    here = next(mine, None)
    for key, value in node.pairs():
        while here is not None and here[0] < key:
            yield here[0], here[1], None
            here = next(mine, None)
        if here is not None and here[0] == key:
            if here[1] != value:
                yield key, here[1], value
            here = next(mine, None)
        else:
            yield key, None, value
    while here is not None:
        yield here[0], here[1], None
        here = next(mine, None)


def _items_around_shared_nodes(
    positions: list[TreePosition], held: list[bytes | None], ours: LocalTree
) -> Iterator[Difference]:
    """Yield the local items that lie outside the subtrees that both trees share."""
    for position, first in zip(positions, held, strict=True):
        if first is not None:
            yield from ours.local_only_differences(position.start, first)
            if position.is_edge:
                yield from ours.local_only_differences((position.last or b"") + b"\0", None)
