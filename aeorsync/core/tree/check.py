"""Checks whether a stored tree keeps the rules of `core.tree.merkle`, one tree node at a time."""

from collections.abc import Iterator
from dataclasses import dataclass

from aeorsync.core.tree.merkle import MAX_ITEMS, MAX_KEY_BYTES, is_boundary
from aeorsync.core.tree.nodes import Node, child_count, child_id

_REF_SIZE = 40


@dataclass(frozen=True, slots=True)
class TreePosition:
    """The id of a tree node, and what the tree nodes above it state about it."""

    name: bytes  # its id
    level: int | None = None  # its level; None for a root, which may have any
    after: bytes | None = None  # all its keys are greater; None for the first node of its level
    last: bytes | None = None  # its last key; None for a root
    count: int | None = None  # items below it; None for a root
    is_rightmost: bool = True  # whether nothing of its level comes after it


def children(place: TreePosition, node: Node) -> list[TreePosition]:
    """Return the positions of the children of a node that was checked, in key order."""
    found = []
    after = place.after
    for at, (key, ref) in enumerate(zip(node.keys, node.values, strict=True)):
        is_rightmost = place.is_rightmost and at == len(node.keys) - 1
        below = TreePosition(
            child_id(ref), node.level - 1, after, key, child_count(ref), is_rightmost
        )
        found.append(below)
        after = key
    return found


def node_problem(place: TreePosition, node: Node) -> str | None:
    """Return which rule a tree node breaks; None when it keeps all of them."""
    return next(_problems(place, node), None)


def _problems(place: TreePosition, node: Node) -> Iterator[str]:
    if node.level and any(len(ref) != _REF_SIZE for ref in node.values):
        yield "a reference in it is malformed"
        return
    yield from _misfits(place, node)
    if place.level is None and node.level and len(node.keys) == 1:
        yield "it is a root with a single child"
    before = place.after
    for key in node.keys:
        if before is not None and key <= before:
            yield "its keys are out of order"
        before = key
    yield from _cut_problems(place, node)


def _misfits(place: TreePosition, node: Node) -> Iterator[str]:
    """Yield each difference between the node and what the node above states about it."""
    if place.level is None:
        return
    if node.level != place.level:
        yield f"it is of level {node.level}, not {place.level}"
    if node.keys[-1:] != [place.last]:
        yield "it ends with another key than the node above says"
    count = sum(map(child_count, node.values)) if node.level else len(node.keys)
    if count != place.count:
        yield f"{count} entries are below it, not {place.count}"


def _cut_problems(place: TreePosition, node: Node) -> Iterator[str]:
    key_bytes = 0
    for at, key in enumerate(node.keys, 1):
        key_bytes += len(key)
        ends = at >= MAX_ITEMS or key_bytes >= MAX_KEY_BYTES or is_boundary(node.level, key)
        if ends and at < len(node.keys):
            yield "it goes on where a node must end"
        if not ends and at == len(node.keys) and not place.is_rightmost:
            yield "it ends where no node may end"
