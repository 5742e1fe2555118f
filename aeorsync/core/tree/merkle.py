"""A Merkle tree that maps keys to values, and whose shape depends on its contents alone.

Nodes of level 0 hold (key, value) items; nodes above hold (last key below, child) items. Along
each level, items are cut into nodes from left to right: a node ends after an item

1. whose key is a *boundary*: the first 4 bytes of BLAKE3(salt, level, key), big-endian, are below
   2**32 / `FANOUT`; or
2. that brings the node to `MAX_ITEMS` items or `MAX_KEY_BYTES` bytes of keys (the cap, against
   crafted keys).

Levels are stacked until one has a single node: the root. Rules 1 and 2 look at keys only, so a
changed value never moves a boundary, and at nothing left of the previous cut, so an edit touches
the nodes around it and the path above them. The same contents give the same root whatever the
order of edits. These numbers are part of the format (`docs/internals/vectors/tree.json`).

This module does no I/O: a `Reader` fetches node bytes by id, and editing returns the new nodes.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import chain

import msgspec
from blake3 import blake3

from aeorsync.core.dicts import without_none
from aeorsync.core.hashing import node_id
from aeorsync.core.tree.nodes import (
    EMPTY_NODE,
    EMPTY_ROOT,
    Node,
    Reader,
    child_count,
    child_id,
    child_ref,
    encode_node,
)

FANOUT = 24
MAX_ITEMS = 192
MAX_KEY_BYTES = 64 * 1024
_BOUNDARY = (1 << 32) // FANOUT
_SALT = b"aeorsync tree 1 "
_MAX_FAST_PATH_EDITS = 8
"""Maximum number of edits for which it is likely that no node boundary moves."""


def is_boundary(level: int, key: bytes) -> bool:
    """Whether a node of ``level`` ends after ``key`` (rule 1)."""
    head = blake3(_SALT + bytes((level,)) + key).digest(length=4)
    return int.from_bytes(head) < _BOUNDARY


class EditResult(msgspec.Struct, frozen=True):
    """The result of an edit."""

    root: bytes
    new_bodies: dict[bytes, bytes]  # new nodes by id, to be stored before the root is published
    dropped: set[bytes]  # ids of nodes of the old tree that the new tree does not use
    nodes: dict[bytes, Node]  # the new nodes once more, decoded


class Leaf(msgspec.Struct, frozen=True, gc=False):
    """A precomputed leaf. Its items form this leaf whenever they follow a node boundary."""

    items: list[tuple[bytes, bytes]]  # its keys, each with its value
    node: Node
    body: bytes  # the same, encoded
    name: bytes


def precompute_leaves(items: Mapping[bytes, bytes]) -> dict[bytes, Leaf]:
    """Precompute for `edit` the leaves that the items would form alone, by first key."""
    work = _EditState(lambda _: EMPTY_NODE)
    splitter = _NodeSplitter(0, work)
    for key, value in sorted(items.items()):
        splitter.add(key, value)  # the rest after the last cut is no leaf yet
    return {
        node.keys[0]: Leaf(list(node.pairs()), node, work.bodies[name], name)
        for name, node in work.made.items()
    }


def edit(
    root: bytes,
    read: Reader,
    edits: dict[bytes, bytes | None],
    ahead: Mapping[bytes, Leaf] | None = None,
) -> EditResult:
    """Set keys (bytes values) and remove keys (None). Removing an absent key is a no-op.

    The cost is O(edits * height), regardless of the size of the tree. ``ahead`` holds precomputed
    leaves, which are used where they fit. They never affect the result.
    """
    if not edits:
        return EditResult(root, {}, set(), {})
    work = _EditState(read)
    if len(edits) <= _MAX_FAST_PATH_EDITS:
        with suppress(_BoundaryMovedError):
            return work.finish(_edit_keeping_boundaries(root, sorted(edits.items()), work)[0])
        work = _EditState(read)
    top = work.node(root).level
    changes = dict(sorted(edits.items()))
    level = 0
    while level <= top and changes:
        changes = _edit_level(root, level, changes, work, {} if level else ahead or {})
        level += 1
    new_root = _build_upper_levels(top, changes, work) if level > top else root
    return work.finish(_collapse_root(new_root, work))


@dataclass(slots=True)
class _EditState:
    """Nodes made and replaced so far in one edit."""

    read: Reader
    made: dict[bytes, Node] = field(default_factory=dict)
    bodies: dict[bytes, bytes] = field(default_factory=dict)
    dropped: set[bytes] = field(default_factory=set)

    def node(self, name: bytes) -> Node:
        made = self.made.get(name)
        if made is not None:
            return made
        return EMPTY_NODE if name == EMPTY_ROOT else self.read(name)

    def make_node(self, level: int, keys: list[bytes], values: list[bytes]) -> bytes:
        """Make a node and return the reference its parent keeps."""
        count = len(keys) if level == 0 else sum(map(child_count, values))
        return child_ref(self.add(Node(level, keys, values)), count)

    def add(self, node: Node) -> bytes:
        """Add a node and return its id."""
        body = encode_node(node)
        name = node_id(body)
        self.made[name] = node
        self.bodies[name] = body
        return name

    def finish(self, root: bytes) -> EditResult:
        self.dropped.discard(EMPTY_ROOT)
        for name in self.dropped & self.bodies.keys():
            self.dropped.discard(name)
            del self.bodies[name], self.made[name]
        return EditResult(root, self.bodies, self.dropped, self.made)


class _BoundaryMovedError(Exception):
    """An edit may move a cut between two nodes."""


def _edit_keeping_boundaries(
    name: bytes, edits: Sequence[tuple[bytes, bytes | None]], work: _EditState
) -> tuple[bytes, int]:
    """Apply a few edits that move no node boundary, which is true of most single edits.

    Returns the id of the new node and the change in its item count. Raises `_BoundaryMovedError`
    if a boundary may move, in which case `_edit_level` must apply the edits.
    """
    node = work.node(name)
    work.dropped.add(name)
    keys, values = node.keys, node.values.copy()
    if not keys or edits[-1][0] > keys[-1]:
        raise _BoundaryMovedError
    if node.level:
        first = more = 0
        while first < len(edits):
            at = bisect_left(keys, edits[first][0])
            stop = first + 1
            while stop < len(edits) and edits[stop][0] <= keys[at]:
                stop += 1
            child, added = _edit_keeping_boundaries(child_id(values[at]), edits[first:stop], work)
            values[at] = child_ref(child, child_count(values[at]) + added)
            first, more = stop, more + added
        return work.add(Node(node.level, keys, values)), more
    keys = keys.copy()
    for key, value in edits:
        at = bisect_left(keys, key)
        is_there = keys[at] == key
        if value is not None and is_there:
            values[at] = value
        elif value is not None:
            if is_boundary(0, key):
                raise _BoundaryMovedError
            keys.insert(at, key)
            values.insert(at, value)
        elif is_there:
            if at == len(keys) - 1:
                raise _BoundaryMovedError
            del keys[at], values[at]
    if keys != node.keys and (reaches_size_cap(node.keys) or reaches_size_cap(keys)):
        raise _BoundaryMovedError
    return work.add(Node(0, keys, values)), len(keys) - len(node.keys)


def reaches_size_cap(keys: list[bytes]) -> bool:
    """Whether a node ends after these keys because of rule 2."""
    return len(keys) >= MAX_ITEMS or sum(map(len, keys)) >= MAX_KEY_BYTES


def _edit_level(
    root: bytes,
    level: int,
    edits: dict[bytes, bytes | None],
    work: _EditState,
    ahead: Mapping[bytes, Leaf],
) -> dict[bytes, bytes | None]:
    """Re-cut the nodes of one level that ``edits`` touch; returns the parents' edits."""
    above: dict[bytes, bytes | None] = {}
    keys, pending = list(edits), list(edits.items())
    at = 0
    while at < len(pending):
        cursor = _LevelCursor(root, level, pending[at][0], work)
        splitter = _NodeSplitter(level, work)
        while True:
            node = cursor.node
            work.dropped.add(cursor.name)
            if node.keys:
                above.setdefault(node.keys[-1], None)
            stop = len(keys) if cursor.is_last else bisect_right(keys, node.keys[-1], at)
            _merge_into(splitter, node, pending[at:stop], ahead)
            at = stop
            # The new boundaries have rejoined an old one, so all nodes to the right are unchanged.
            if splitter.is_empty or cursor.is_last:
                break
            cursor.advance()
        splitter.flush()
        above.update(splitter.cut)
    return dict(sorted(above.items()))


def _merge_into(
    splitter: _NodeSplitter,
    node: Node,
    edits: list[tuple[bytes, bytes | None]],
    ahead: Mapping[bytes, Leaf],
) -> None:
    keys, values = node.keys, node.values
    at = done = 0
    while done < len(edits):
        key, value = edits[done]
        spot = bisect_left(keys, key, at)
        if spot > at:
            splitter.extend(keys, values, at, spot)
        leaf = ahead.get(key)
        if leaf is not None and splitter.is_empty:
            is_between = spot == len(keys) or leaf.node.keys[-1] < keys[spot]
            if is_between and edits[done : done + len(leaf.items)] == leaf.items:
                splitter.add_precomputed_leaf(leaf)
                at, done = spot, done + len(leaf.items)
                continue
        done += 1
        at = spot + 1 if spot < len(keys) and keys[spot] == key else spot
        if value is not None:
            splitter.add(key, value)
    splitter.extend(keys, values, at, len(keys))


class _NodeSplitter:
    """Cuts a stream of ascending items into nodes by the two rules."""

    def __init__(self, level: int, work: _EditState) -> None:
        self._level = level
        self._work = work
        self._keys: list[bytes] = []
        self._values: list[bytes] = []
        self._key_bytes = 0
        self.cut: dict[bytes, bytes | None] = {}

    @property
    def is_empty(self) -> bool:
        return not self._keys

    def extend(self, keys: list[bytes], values: list[bytes], start: int, stop: int) -> None:
        """Take items of an old node; only its last key can be a boundary."""
        inner = min(stop, len(keys) - 1)
        run = keys[start:inner]
        run_bytes = sum(map(len, run))
        is_under_cap = (
            len(self._keys) + len(run) < MAX_ITEMS and self._key_bytes + run_bytes < MAX_KEY_BYTES
        )
        if is_under_cap:
            self._keys += run
            self._values += values[start:inner]
            self._key_bytes += run_bytes
            start = max(start, inner)
        for at in range(start, stop):
            self.add(keys[at], values[at])

    def add(self, key: bytes, value: bytes) -> None:
        self._keys.append(key)
        self._values.append(value)
        self._key_bytes += len(key)
        if (
            len(self._keys) >= MAX_ITEMS
            or self._key_bytes >= MAX_KEY_BYTES
            or is_boundary(self._level, key)
        ):
            self.flush()

    def add_precomputed_leaf(self, leaf: Leaf) -> None:
        """Take all items of a leaf, right after a cut."""
        self._work.made[leaf.name], self._work.bodies[leaf.name] = leaf.node, leaf.body
        self.cut[leaf.node.keys[-1]] = child_ref(leaf.name, len(leaf.items))

    def flush(self) -> None:
        if self._keys:
            ref = self._work.make_node(self._level, self._keys, self._values)
            self.cut[self._keys[-1]] = ref
            self._keys, self._values, self._key_bytes = [], [], 0


class _LevelCursor:
    """Walks the nodes of one level of the old tree, left to right."""

    def __init__(self, root: bytes, level: int, key: bytes, work: _EditState) -> None:
        self._work = work
        self._path: list[tuple[Node, int]] = []
        self.name = root
        self.node = work.node(root)
        while self.node.level > level:
            self._descend(min(bisect_left(self.node.keys, key), len(self.node.keys) - 1))

    @property
    def is_last(self) -> bool:
        return all(at == len(node.keys) - 1 for node, at in self._path)

    def advance(self) -> None:
        level = self.node.level
        while True:
            node, at = self._path.pop()
            if at + 1 < len(node.keys):
                break
        self.node = node
        self._descend(at + 1)
        while self.node.level > level:
            self._descend(0)

    def _descend(self, at: int) -> None:
        self._path.append((self.node, at))
        self.name = child_id(self.node.values[at])
        self.node = self._work.read(self.name)


def _build_upper_levels(top: int, items: dict[bytes, bytes | None], work: _EditState) -> bytes:
    """Build levels above ``top`` until one has a single node; returns its id."""
    refs = without_none(items)
    level = top
    while len(refs) > 1:
        level += 1
        splitter = _NodeSplitter(level, work)
        for key, ref in refs.items():
            splitter.add(key, ref)
        splitter.flush()
        refs = without_none(splitter.cut)
    if not refs:
        return EMPTY_ROOT
    return child_id(next(iter(refs.values())))


def _collapse_root(root: bytes, work: _EditState) -> bytes:
    """Drop roots with a single child, so the root is the lowest level with one node."""
    node = work.node(root)
    while node.level and len(node.keys) == 1:
        work.dropped.add(root)
        root = child_id(node.values[0])
        node = work.node(root)
    return root


# Reading


def get(root: bytes, read: Reader, key: bytes) -> bytes | None:
    """The value at ``key``, or None."""
    node = read(root)
    while True:
        at = bisect_left(node.keys, key)
        if at == len(node.keys):
            return None
        if node.level == 0:
            return node.values[at] if node.keys[at] == key else None
        node = read(child_id(node.values[at]))


def get_from_trees(
    roots: Iterable[bytes], read: Reader, keys: Iterable[bytes]
) -> dict[bytes, set[bytes]]:
    """Return the values that some keys have in any of some trees; shared nodes are read once."""
    found = {key: set[bytes]() for key in sorted(keys)}
    waiting, seen = [(root, [*found]) for root in roots], set[bytes]()
    while waiting:
        name, wanted = waiting.pop()
        if name in seen:
            continue
        seen.add(name)
        node, first = read(name), 0
        for key, value in node.pairs():
            stop = bisect_right(wanted, key, first)
            if node.level and stop > first:
                waiting.append((child_id(value), wanted[first:stop]))
            elif not node.level and key in found:
                found[key].add(value)
            first = stop
    return found


def has_key_in_range(root: bytes, read: Reader, start: bytes, stop: bytes | None = None) -> bool:
    """Whether there is a key with start <= key < stop (None: to the end)."""
    node = read(root)
    while True:
        at = bisect_left(node.keys, start)
        if at == len(node.keys):
            return False
        if node.level == 0:
            return stop is None or node.keys[at] < stop
        node = read(child_id(node.values[at]))


def count(root: bytes, read: Reader) -> int:
    """Return the number of keys in the tree; O(1)."""
    node = read(root)
    return sum(child_count(ref) for ref in node.values) if node.level else len(node.keys)


def rank(root: bytes, read: Reader, key: bytes) -> int:
    """Return the number of keys before a key, which need not be there; O(height)."""
    node, before = read(root), 0
    while node.level:
        at = bisect_left(node.keys, key)
        before += sum(child_count(ref) for ref in node.values[:at])
        if at == len(node.keys):
            return before
        node = read(child_id(node.values[at]))
    return before + bisect_left(node.keys, key)


def scan(
    root: bytes, read: Reader, start: bytes = b"", stop: bytes | None = None
) -> Iterator[tuple[bytes, bytes]]:
    """Items with start <= key < stop (None: to the end), ascending."""
    return chain.from_iterable(_scan_leaves(root, read, start, stop))


def _scan_leaves(
    root: bytes, read: Reader, start: bytes, stop: bytes | None
) -> Iterator[Iterable[tuple[bytes, bytes]]]:
    """Yield the items of `scan` leaf by leaf, so that no item passes through each level."""
    node = read(root)
    at = bisect_left(node.keys, start)
    if node.level:
        for ref in node.values[at:]:
            yield from _scan_leaves(child_id(ref), read, start, stop)
            if stop is not None and node.keys[at] >= stop:
                return
            at += 1
        return
    end = len(node.keys) if stop is None else bisect_left(node.keys, stop)
    yield zip(node.keys[at:end], node.values[at:end], strict=True)


def summarize_range(
    root: bytes, read: Reader, start: bytes = b"", stop: bytes | None = None
) -> Iterator[bytes]:
    """Yield a summary of the items with start <= key < stop; equal summaries mean equal items.

    The summary has the references of the largest nodes that lie within the range, and the keys
    and values of the items beside them. It costs O(height).
    """
    node = read(root)
    first = bisect_left(node.keys, start)
    for at in range(first, len(node.keys)):
        key, value = node.keys[at], node.values[at]
        is_within = stop is None or key < stop
        if not node.level:
            if is_within:
                yield from (key, value)
        elif is_within and at > first:
            yield value
        else:
            yield from summarize_range(child_id(value), read, start, stop)
        if not is_within:
            return
