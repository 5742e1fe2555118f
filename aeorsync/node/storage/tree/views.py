"""Reads the trees as they were at one head.

A `View` shows the state at the time it was opened, regardless of later commits. The tree nodes
that it needs are retained until it is closed.
"""

import threading
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Any, Final, Self

import msgspec
from blake3 import blake3
from msgspec.structs import replace

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.hashing import node_id
from aeorsync.core.merge import VisibleVersions, visible_versions
from aeorsync.core.paths import ROOT, SYSTEM, TreePath, from_key, to_key
from aeorsync.core.tree import merkle
from aeorsync.core.tree.merkle import EditResult
from aeorsync.core.tree.nodes import (
    EMPTY_NODE,
    EMPTY_ROOT,
    KeyFinder,
    Node,
    Reader,
    child_id,
    decode_node,
)
from aeorsync.core.versions import Entry, Kind, Version, decode_entry
from aeorsync.errors import CorruptError
from aeorsync.node.storage.store.base import Head, Store

CACHED_BYTES = 32 << 20
"""Approximate bytes of memory that decoded tree nodes may take."""
_NODE_BYTES = 500
_KEY_BYTES = 90
"""Bytes of memory for a decoded node, and for each key in it, in addition to the encoded bytes."""
SYSTEM_KEY = to_key(SYSTEM)
_SYSTEM_END = SYSTEM_KEY + b"\x01"

MAX_PINNED_VIEWS: Final = 4
HOLD_S: Final = 30.0
LIVE_QUERY_MAX_VIEWS: Final = 4096
LIVE_QUERY_HOLD_S: Final = 300.0
LIVE_QUERY_MAX_LAG: Final = 100_000
"""Number of changes after which a live query's tree is released early, since it pins old nodes."""
_MAX_READ_AHEAD: Final = 64
_MAX_CACHED_TIMES: Final = 200_000
_MAX_CACHED_MOVES: Final = 100_000


class NodeCache:
    """Caches decoded tree nodes by id. Nodes are immutable, so the cache is never stale.

    The cache has two generations, and every node that is read goes into the new one. When `trim`
    is called or the new generation reaches half of the limit, the old generation is dropped and
    the new one takes its place. This evicts nodes that have not been read recently.
    """

    def __init__(self, store: Store, max_bytes: int = CACHED_BYTES) -> None:
        """Start empty. The cached nodes may take about ``max_bytes`` bytes of memory."""
        self._store = store
        self._max_bytes = max_bytes
        self._new, self._old = _CacheGeneration(), _CacheGeneration()
        self._lock = threading.Lock()
        self.latest_ms = BoundedDict[bytes, int](_MAX_CACHED_TIMES)
        """The time of the newest entry below a node. Kept by `storage.tree.recent_entries`."""
        self.directory_moves = BoundedDict[bytes, tuple[Any, ...]](_MAX_CACHED_MOVES)
        """The moves that are recorded below a node. Kept by `storage.tree.directory_moves`."""
        self.move_folders = BoundedDict[bytes, tuple[TreePath, int]](_MAX_CACHED_MOVES)
        """Where and when all entries below a node went. Kept by `storage.snapshots.trash`."""

    def read(self, name: bytes, following: Callable[[], Collection[bytes]] = tuple) -> Node:
        """Return a node by id.

        ``following`` returns the ids of the nodes that the caller will read next. Raises
        `CorruptError` if the node is missing or its bytes do not match its id.
        """
        known = self._new.nodes.get(name)
        if known is not None:
            return known[0]
        if name == EMPTY_ROOT:
            return EMPTY_NODE
        known = self._old.nodes.get(name)
        if known is None:
            body = verify_node_bytes(name, self._store.node(name, following()))
            node = decode_node(body)
            known = node, _estimate_node_bytes(node, body)
        with self._lock:
            self._cache_node(name, *known)
        return known[0]

    def read_uncached(
        self, name: bytes, following: Callable[[], Collection[bytes]] = tuple
    ) -> Node:
        """Return a node as `read` does, but do not add it to the cache."""
        if name == EMPTY_ROOT:
            return EMPTY_NODE
        known = self._new.nodes.get(name) or self._old.nodes.get(name)
        if known is not None:
            return known[0]
        return decode_node(verify_node_bytes(name, self._store.node(name, following())))

    def view(self) -> View:
        """Open a consistent view of the current trees; use it in a ``with`` block."""
        pins = self._store.pins
        return View(pins.acquire(self._store.head), self, pins.release)

    def reader(self, *, once: bool = False) -> Reader:
        """Return a node reader for one scan. With ``once``, the nodes are not cached."""
        read = self.read_uncached if once else self.read
        return ReadAhead(read) if self._store.is_shared else read

    def add(self, made: EditResult) -> None:
        """Add the nodes of an edited tree, which the next readers need."""
        with self._lock:
            for name, node in made.nodes.items():
                self._cache_node(name, node, _estimate_node_bytes(node, made.new_bodies[name]))

    @property
    def cached_bytes(self) -> int:
        """Approximate bytes of memory that the cached nodes take."""
        return self._new.size + self._old.size

    def clear(self) -> None:
        """Drop all nodes."""
        with self._lock:
            self._new, self._old = _CacheGeneration(), _CacheGeneration()

    def evict(self, names: Collection[bytes]) -> None:
        """Drop nodes that the store has removed."""
        with self._lock:
            self._new.drop(names)
            self._old.drop(names)

    def trim(self) -> None:
        """Drop nodes not read since the last call, if the cache is more than a quarter full."""
        with self._lock:
            if self.cached_bytes > self._max_bytes // 4:
                self._new, self._old = _CacheGeneration(), self._new

    def _cache_node(self, name: bytes, node: Node, size: int) -> None:
        """Cache a node. The caller holds the lock."""
        if self._new.size + size > self._max_bytes // 2:
            self._new, self._old = _CacheGeneration(), self._new
        if name in self._old.nodes:
            self._old.drop([name])
        if name not in self._new.nodes:
            self._new.nodes[name] = node, size
            self._new.size += size


def verify_node_bytes(name: bytes, body: bytes) -> bytes:
    """Return the bytes of a tree node; raise `CorruptError` if they do not match its id."""
    if node_id(body) != name:
        raise CorruptError(f"tree node {name.hex()} does not match its hash")
    return body


def _estimate_node_bytes(node: Node, body: bytes) -> int:
    return len(body) + _NODE_BYTES + _KEY_BYTES * len(node.keys)


class _CacheGeneration:
    """One generation of the cache: its nodes and their approximate size in bytes."""

    def __init__(self) -> None:
        self.nodes: dict[bytes, tuple[Node, int]] = {}
        self.size = 0

    def drop(self, names: Collection[bytes]) -> None:
        for name in self.nodes.keys() & names:
            self.size -= self.nodes.pop(name)[1]


class Child(msgspec.Struct, frozen=True):
    """One name in a folder."""

    path: TreePath
    # Its entry; None for a folder that exists only because it has contents.
    entry: Entry | None = None
    visible: VisibleVersions | None = (
        None  # the visible versions of the entry; None without an entry
    )

    @property
    def version(self) -> Version | None:
        """The version that readers see; None for a folder without an entry."""
        return None if self.visible is None else self.visible.winner

    @property
    def is_conflict(self) -> bool:
        """Whether the entry has conflicting versions that a user must resolve."""
        return self.visible is not None and bool(self.visible.losers)

    @property
    def kind(self) -> Kind:
        """The kind of the child; a folder when it has no entry."""
        return Kind.DIRECTORY if self.version is None else Kind(self.version.kind)


class View:
    """The state at one head. Thread-safe. Close it promptly, because it pins old nodes."""

    def __init__(self, head: Head, cache: NodeCache, release: Callable[[int], None]) -> None:
        self.head = head
        self.cache = cache
        self._read = cache.read
        self._release = release

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the view, so that tree nodes only it needed can be removed."""
        self._release(self.head.seq)

    def for_trees(self, root: bytes, tombstone_root: bytes = EMPTY_ROOT) -> View:
        """Return a view of historical trees. Close either that view or this one, not both."""
        head = replace(self.head, root=root, tombstone_root=tombstone_root)
        return View(head, self.cache, self._release)

    def live_data(self, key: bytes) -> bytes | None:
        """Return the encoded live entry at a key, or None."""
        return merkle.get(self.head.root, self._read, key)

    def live_items(
        self, start: bytes = b"", stop: bytes | None = None
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield live (key, encoded entry) pairs with start <= key < stop, in tree order."""
        return merkle.scan(self.head.root, self.cache.reader(), start, stop)

    def live_finder(self) -> KeyFinder:
        """Return a finder for many lookups of nearby keys in the live tree of the head."""
        return KeyFinder(self.head.root, self._read)

    def tombstone_finder(self) -> KeyFinder:
        """Like `live_finder`, for the tree of tombstones."""
        return KeyFinder(self.head.tombstone_root, self._read)

    def folder_digest(self, folder: TreePath) -> bytes:
        """Return a hash that changes whenever anything live in a folder changes."""
        whole = blake3()
        for part in merkle.summarize_range(
            self.head.root, self._read, *key_range_inside(to_key(folder))
        ):
            whole.update(len(part).to_bytes(4) + part)
        return whole.digest()

    def entry(self, key: bytes) -> Entry | None:
        """Return the entry at a key, live or deleted, or None."""
        data = self.live_data(key)
        if data is None and self.head.tombstone_root != EMPTY_ROOT:
            data = merkle.get(self.head.tombstone_root, self._read, key)
        return None if data is None else decode_entry(data)

    def entry_at(self, path: TreePath) -> Entry | None:
        """Return the `entry` at a path."""
        return self.entry(to_key(path))

    def visible_at(self, path: TreePath) -> VisibleVersions | None:
        """Return the visible versions at a path; None unless it is live."""
        data = self.live_data(to_key(path))
        return None if data is None else visible_versions(decode_entry(data))

    def exists(self, path: TreePath) -> bool:
        """Whether a live entry is at a path or below it."""
        return self.live_data(to_key(path)) is not None or self.has_inside(to_key(path))

    def live_entry(self, path: TreePath) -> Entry | None:
        """Return the entry at a path; None unless it is live."""
        data = self.live_data(to_key(path))
        return None if data is None else decode_entry(data)

    def has_inside(self, key: bytes) -> bool:
        """Whether anything live lies below a key."""
        return merkle.has_key_in_range(self.head.root, self._read, *key_range_inside(key))

    def is_folder(self, path: TreePath) -> bool:
        """Whether a path is a folder: by its entry, or because it has contents."""
        if path == ROOT:
            return True
        visible = self.visible_at(path)
        if visible is not None and visible.winner.is_folder:
            return True
        return self.has_inside(to_key(path))

    def children(
        self, folder: TreePath, *, system: bool = False, after: bytes = b""
    ) -> Iterator[Child]:
        """Yield each direct child of a folder once, in tree order.

        If the key ``after`` is given, start after the child that has or contains this key.
        """
        key = to_key(folder)
        prefix = key + b"\0" if key else b""
        start, stop = key_range_inside(key)
        if after:
            start = prefix + after[len(prefix) :].partition(b"\0")[0] + b"\x01"
        items = self.live_items(start, stop)
        skip = b""
        while (item := next(items, None)) is not None:
            at, data = item
            if at < skip:
                items = self.live_items(skip, stop)
                continue
            head = at[len(prefix) :].partition(b"\0")[0]
            path = prefix + head
            skip = path + b"\x01"
            if not prefix and head == SYSTEM_KEY and not system:
                continue
            if path == at:
                entry = decode_entry(data)
                yield Child(from_key(path), entry, visible_versions(entry))
            else:
                yield Child(from_key(path))

    def walk(
        self, folder: TreePath = ROOT, *, system: bool = False, after: bytes = b""
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield live (key, encoded entry) pairs below a folder, in tree order, past ``after``."""
        ranges = key_ranges_in_folder(folder, after, system=system)
        return chain.from_iterable(self.live_items(*part) for part in ranges)

    def tombstones(
        self, folder: TreePath = ROOT, *, system: bool = False, after: bytes = b""
    ) -> Iterator[tuple[bytes, bytes]]:
        """Yield the (key, encoded entry) pairs of tombstones, as `walk` does of live entries."""
        root, ranges = (
            self.head.tombstone_root,
            key_ranges_in_folder(folder, after, system=system),
        )
        return chain.from_iterable(
            merkle.scan(root, self.cache.reader(), *part) for part in ranges
        )

    def count(self) -> int:
        """Return the number of live entries in the tree, system entries included."""
        return merkle.count(self.head.root, self._read)

    def count_system(self) -> int:
        """Return the number of live system entries."""
        start, stop = (
            merkle.rank(self.head.root, self._read, key) for key in (SYSTEM_KEY, _SYSTEM_END)
        )
        return stop - start


def key_range_inside(key: bytes) -> tuple[bytes, bytes | None]:
    """Return the key range of everything inside a folder, without the folder itself."""
    return (key + b"\0", key + b"\x01") if key else (b"", None)


def is_within(first: bytes | None, folder: bytes) -> bool:
    """Whether ``first``, the first key at or after a folder, is that folder or is inside it."""
    return first is not None and (
        first == folder or not folder or first.startswith(folder + b"\0")
    )


def key_ranges_in_folder(
    folder: TreePath, after: bytes, *, system: bool
) -> list[tuple[bytes, bytes | None]]:
    """Return the key ranges in a folder after a key, with system keys only if ``system``."""
    start, stop = key_range_inside(to_key(folder))
    if after:
        start = max(start, after + b"\0")
    if system:
        return [(start, stop)]
    ends = SYSTEM_KEY if stop is None else min(stop, SYSTEM_KEY)
    ranges = [(start, ends), (max(start, _SYSTEM_END), stop)]
    return [(low, high) for low, high in ranges if high is None or low < high]


def is_system_key(key: bytes) -> bool:
    """Whether a key lies in the system namespace."""
    return SYSTEM_KEY <= key < _SYSTEM_END


class PinnedViews:
    """Views that are held open across requests. Thread-safe.

    A commit removes the tree nodes that the new head does not use. Two kinds of readers need them
    longer:

    - A peer that compares trees requests nodes level by level, in many requests. This node
      therefore retains the trees whose roots it has sent: at most `MAX_PINNED_VIEWS` trees, each
      for `HOLD_S` seconds.
    - A live query reports the changes since the tree that its client has, even after a
      disconnection. The `LIVE_QUERY_…` constants limit these trees.

    At most ``max_views`` views are retained, each for ``hold_s`` seconds (`HOLD_S` if None) or
    until it is ``max_lag`` changes old.
    """

    def __init__(
        self,
        monotonic: Callable[[], float],
        max_views: int = MAX_PINNED_VIEWS,
        hold_s: float | None = None,
        max_lag: int = 1 << 63,
    ) -> None:
        self._monotonic = monotonic
        self._max_views = max_views
        self._hold_s = HOLD_S if hold_s is None else hold_s
        self._max_lag = max_lag
        self._lock = threading.Lock()
        self._views: dict[int, tuple[float, View]] = {}  # by seq, in order of expiry

    def put(self, view: View) -> None:
        """Hold a view open until it expires, replacing any view of the same head."""
        seq = view.head.seq
        with self._lock:
            _, same = self._views.pop(seq, (0, None))
            self._views[seq] = self._monotonic() + self._hold_s, view
        if same is not None:
            same.close()
        self.close_expired()

    def touch(self, head: Head) -> bool:
        """Reset the expiry time of a head's view. Return False if the view is closed."""
        with self._lock:
            _, view = self._views.get(head.seq, (0, None))
            if view is None or view.head.root != head.root:
                return False
            del self._views[head.seq]
            self._views[head.seq] = self._monotonic() + self._hold_s, view
            return True

    def find(self, matches: Callable[[bytes], bool]) -> Head | None:
        """Return the head of the view whose live root matches a predicate, or None."""
        with self._lock:
            heads = [view.head for _, view in self._views.values()]
        return next((head for head in heads if matches(head.root)), None)

    def close_expired(self, before: int = 0) -> None:
        """Close expired views, and the views of heads with a seq below ``before``."""
        now = self._monotonic()
        with self._lock:
            before = max(before, max(self._views, default=0) - self._max_lag)
            extra = len(self._views) - self._max_views
            gone = [
                seq
                for at, (seq, (until, _)) in enumerate(self._views.items())
                if at < extra or until <= now or seq < before
            ]
            closed = [self._views.pop(seq)[1] for seq in gone]
        for view in closed:
            view.close()


class ReadAhead:
    """A `Reader` for one scan that prefetches the following nodes from a slow store.

    Most scans are short, so it prefetches only as many nodes as the scan has already read.
    """

    def __init__(self, read: Callable[[bytes, Callable[[], Sequence[bytes]]], Node]) -> None:
        self._read = read
        self._done = Counter[int]()
        self._parents: dict[int, Node] = {}  # the last one read above each level

    def __call__(self, name: bytes) -> Node:
        """Return a node by id."""
        node = self._read(name, partial(self._next_sibling_ids, name))
        self._done[node.level] += 1
        if node.level:
            self._parents[node.level - 1] = node
        return node

    def _next_sibling_ids(self, name: bytes) -> Sequence[bytes]:
        for level, parent in self._parents.items():
            names = [*map(child_id, parent.values)]
            if name in names:
                first = names.index(name) + 1
                return names[first : first + min(self._done[level], _MAX_READ_AHEAD)]
        return ()
