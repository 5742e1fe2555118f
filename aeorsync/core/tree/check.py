"""Validates a tree against the rules of `core.tree.merkle`, one node at a time.

The same rules apply to local trees and to trees received from peers.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise
from typing import Final

from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.tree.merkle import is_boundary, reaches_size_cap
from aeorsync.core.tree.nodes import Node, child_count, child_id

_REFERENCE: Final = HASH_SIZE + 8


@dataclass(frozen=True, slots=True)
class TreePosition:
    """The id of a tree node and the properties that its ancestors declare for it."""

    name: bytes  # its id
    level: int | None = None  # None for a root, which may have any
    after: bytes | None = None  # all its keys are greater; None at the left edge of the tree
    last: bytes | None = None  # its last key; None for a root
    count: int | None = None  # how many items lie below; None for a root
    is_edge: bool = True  # whether it is on the right edge of its tree

    @property
    def start(self) -> bytes:
        """The smallest key that the node may contain."""
        return b"" if self.after is None else self.after + b"\0"


def child_positions(position: TreePosition, node: Node) -> list[TreePosition]:
    """Return the positions of the children of a node above level 0, left to right."""
    end = len(node.keys) - 1
    ranges = pairwise([position.after, *node.keys])
    return [
        TreePosition(
            child_id(ref),
            node.level - 1,
            after,
            last,
            child_count(ref),
            is_edge=position.is_edge and at == end,
        )
        for at, ((after, last), ref) in enumerate(zip(ranges, node.values, strict=True))
    ]


def node_problem(position: TreePosition, node: Node) -> str | None:
    """Return the rule that a tree node violates, or None if it is valid."""
    if not node.keys:
        return "it is empty"
    if node.level and any(len(ref) != _REFERENCE or not child_count(ref) for ref in node.values):
        return "a reference in it is malformed"
    return next(_position_mismatches(position, node), None) or _boundary_problem(
        node, is_edge=position.is_edge
    )


def _position_mismatches(position: TreePosition, node: Node) -> Iterator[str]:
    """Yield each difference between the node and what the node above states about it."""
    keys = node.keys
    if position.level is None and node.level and len(keys) == 1:
        yield "it is a root with a single child"
    if position.level not in {None, node.level}:
        yield f"its level is {node.level}, not {position.level}"
    if position.last not in {None, keys[-1]}:
        yield "its last key differs from the key that its parent declares"
    count = sum(map(child_count, node.values)) if node.level else len(keys)
    if position.count not in {None, count}:
        yield f"{count} entries are below it, not {position.count}"
    if keys[0] < position.start or any(key >= following for key, following in pairwise(keys)):
        yield "its keys are out of order"


def _boundary_problem(node: Node, *, is_edge: bool) -> str | None:
    keys = node.keys
    if reaches_size_cap(keys[:-1]) or any(is_boundary(node.level, key) for key in keys[:-1]):
        return "it continues past a node boundary"
    if not (is_edge or reaches_size_cap(keys) or is_boundary(node.level, keys[-1])):
        return "it does not end at a node boundary"
    return None
