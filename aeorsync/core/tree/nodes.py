"""Defines tree nodes, their encoding and child references, and a caching key finder."""

from bisect import bisect_left
from collections.abc import Callable, Iterator

import msgspec

from aeorsync.core.hashing import node_id
from aeorsync.errors import DECODE_ERRORS, CorruptError

MAX_LEVEL = 64

type Reader = Callable[[bytes], Node]
"""Fetches a decoded node by id; raises when it is not there."""


_encoder = msgspec.msgpack.Encoder()


class Node(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One tree node: two parallel lists, with keys strictly ascending."""

    level: int  # 0 for a leaf
    keys: list[bytes]  # keys; above level 0 the last key of each child
    values: list[bytes]  # entry bytes; above level 0 child references (`child_id`, `child_count`)

    def pairs(self) -> Iterator[tuple[bytes, bytes]]:
        """Return each key with its value."""
        return zip(self.keys, self.values, strict=True)


_decoder = msgspec.msgpack.Decoder(Node)


def encode_node(node: Node) -> bytes:
    """Return the canonical bytes of a node; its id is their hash."""
    return _encoder.encode(node)


def decode_node(body: bytes) -> Node:
    """Read a node and check its form."""
    try:
        node = _decoder.decode(body)
    except DECODE_ERRORS as error:
        raise CorruptError(f"a tree node cannot be read: {error}") from error
    if len(node.keys) != len(node.values) or not 0 <= node.level <= MAX_LEVEL:
        raise CorruptError("a tree node is malformed")
    return node


EMPTY_ROOT = node_id(encode_node(Node(0, [], [])))
"""The root id of the empty tree. It is a known constant, so no store contains it."""
EMPTY_NODE = Node(0, [], [])


def child_ref(name: bytes, count: int) -> bytes:
    """Return the reference to a child that has ``count`` leaf items below it."""
    return name + count.to_bytes(8)


def child_id(ref: bytes) -> bytes:
    """Return the id of the child that a reference names."""
    return ref[:32]


def child_count(ref: bytes) -> int:
    """Return the number of leaf items below a reference."""
    return int.from_bytes(ref[32:])


class KeyFinder:
    """Looks up keys in one tree; not for use by several threads."""

    __slots__ = ("_high", "_keys", "_low", "_read", "_root", "_values")

    def __init__(self, root: bytes, read: Reader) -> None:
        """Prepare to search a tree; reads nothing yet."""
        self._root = root
        self._read = read
        # The cached leaf covers all keys k with low < k <= high, where None means unbounded.
        # Initially it covers no key.
        self._low = b""
        self._high: bytes | None = b""
        self._keys: list[bytes] = []
        self._values: list[bytes] = []

    def get(self, key: bytes) -> bytes | None:
        """The value at ``key``, or None."""
        self._load_leaf(key)
        keys = self._keys
        at = bisect_left(keys, key)
        return self._values[at] if at < len(keys) and keys[at] == key else None

    def first_key_from(self, start: bytes) -> bytes | None:
        """Return the first key that is not before ``start``; None past the last one."""
        self._load_leaf(start)
        keys = self._keys
        at = bisect_left(keys, start)
        # Past the last key of a tree the leaf is empty; any other ends at or after ``start``.
        return keys[at] if at < len(keys) else None

    def items(self, start: bytes, stop: bytes) -> list[tuple[bytes, bytes]]:
        """Return the items with start <= key < stop. For short ranges; see `merkle.scan`."""
        items: list[tuple[bytes, bytes]] = []
        while True:
            self._load_leaf(start)
            keys = self._keys
            first, last = bisect_left(keys, start), bisect_left(keys, stop)
            items += zip(keys[first:last], self._values[first:last], strict=True)
            if last < len(keys) or not keys:
                return items
            start = keys[-1] + b"\0"

    def _load_leaf(self, key: bytes) -> None:
        """Read the leaf that covers ``key``, unless it is already cached."""
        if self._low < key and (self._high is None or key <= self._high):
            return
        low = self._low = self._high = b""
        self._keys, self._values = [], []
        node = self._read(self._root)
        while True:
            at = bisect_left(node.keys, key)
            if at == len(node.keys):
                if not low:
                    # Past the last key of the whole tree.
                    self._low, self._high = (node.keys[-1] if node.keys else low), None
                return
            if not node.level:
                self._low, self._high = low, node.keys[-1]
                self._keys, self._values = node.keys, node.values
                return
            if at:
                low = node.keys[at - 1]
            node = self._read(child_id(node.values[at]))
