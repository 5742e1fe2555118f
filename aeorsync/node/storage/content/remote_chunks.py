"""Reads chunks from the store and from a cache of chunks borrowed from other nodes.

In a folder with a limited number of copies, a node lacks the content of files that other nodes
store. To send such a file to a client, the node borrows the chunks: it caches them in memory while
they are read and never stores them. The cache is transparent to code that reads files.
"""

import threading
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from concurrent.futures import Future
from typing import Final, Protocol

from aeorsync.core.paths import TreePath
from aeorsync.node.storage.store.base import Store, StoredChunk
from aeorsync.node.storage.store.compression import is_intact

MAX_CACHED_BYTES: Final = 96 << 20
"""Maximum bytes of borrowed chunks in memory. Chunks already read are evicted first."""
_MAX_DAMAGED: Final = 1000


class ContentPlacement(Protocol):
    """Determines which content belongs on this node. See `storage.records.placement`."""

    @property
    def is_limited(self) -> bool:
        """Whether any folder limits its copies. If not, all content belongs here."""

    @property
    def digest(self) -> str:
        """A short string that changes whenever the assignment of content to nodes changes."""

    @property
    def has_missing_content(self) -> bool:
        """Whether content may still be missing.

        This is the case if content was missing when an entry was accepted, or if the last limit
        was lifted.
        """

    @property
    def may_lack_chunks(self) -> bool:
        """Whether a missing chunk may belong elsewhere, or be on its way after a lifted limit."""

    @property
    def has_lost_packs(self) -> bool:
        """Whether this node was started without some of its packs, and may lack anything."""

    def is_placed_here(self, key: bytes) -> bool:
        """Whether the content of the file with this tree key belongs here."""

    def is_limited_at(self, key: bytes) -> bool:
        """Whether only some nodes store the content of the file with this tree key."""

    def may_be_partial(self, key: bytes, written_ms: int | None = None) -> bool:
        """Whether a member may list a version at this tree key without having its content.

        With ``written_ms``, the time of the version, that includes limits that were lifted since.
        """

    def holders(self, path: TreePath) -> tuple[int, ...] | None:
        """Return the nodes that store a file, owner first, or None if all nodes do."""

    def mark_content_missing(self) -> None:
        """Durably record that content that belongs on this node is missing."""


class FullPlacement:
    """The `ContentPlacement` in which all content belongs on this node."""

    is_limited = False
    digest = ""
    has_missing_content = False
    may_lack_chunks = False
    has_lost_packs = False

    def is_placed_here(self, key: bytes) -> bool:
        del key
        return True

    def is_limited_at(self, key: bytes) -> bool:
        del key
        return False

    def may_be_partial(self, key: bytes, written_ms: int | None = None) -> bool:
        del key, written_ms
        return False

    def holders(self, path: TreePath) -> None:
        del path

    def mark_content_missing(self) -> None:
        """See `ContentPlacement`."""


class RemoteChunkCache:
    """A `ChunkSource` for the chunks of a store and for borrowed chunks. Thread-safe."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._unread: dict[bytes, StoredChunk] = {}
        self._read: dict[bytes, StoredChunk] = {}
        self._awaited: dict[bytes, Future[None]] = {}
        self._damaged: deque[bytes] = deque(maxlen=_MAX_DAMAGED)
        self._size = 0

    @property
    def available_bytes(self) -> int:
        """The number of bytes that can be borrowed without evicting an unread chunk."""
        with self._lock:
            return MAX_CACHED_BYTES - sum(len(chunk.data) for chunk in self._unread.values())

    def when_read(self, name: bytes) -> Future[None]:
        """Return a future that completes once a chunk has been read or is not borrowed."""
        with self._lock:
            if name in self._unread:
                return self._awaited.setdefault(name, Future())
        done: Future[None] = Future()
        done.set_result(None)
        return done

    def were_damaged(self, ids: Iterable[bytes]) -> bool:
        """Whether any of these chunks was borrowed, and damaged."""
        return bool(self._damaged) and not set(self._damaged).isdisjoint(ids)

    @property
    def size(self) -> int:
        """How many bytes are borrowed."""
        return self._size

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """Return unverified chunks in the requested order, omitting unavailable ones."""
        if not self._size:
            return self._store.chunks(ids)
        with self._lock:
            held = {name: chunk for name in ids if (chunk := self._pop_chunk(name)) is not None}
            self._read |= held  # now the last to be evicted
        rest = [name for name in ids if name not in held]
        if rest:
            held.update((chunk.id, chunk) for chunk in self._store.chunks(rest))
        return [held[name] for name in ids if name in held]

    def _pop_chunk(self, name: bytes) -> StoredChunk | None:
        """Remove and return a borrowed chunk. The caller holds the lock."""
        if name in self._awaited:
            self._awaited.pop(name).set_result(None)
        return self._unread.pop(name, None) or self._read.pop(name, None)

    def cache_chunks(self, chunks: Iterable[StoredChunk]) -> None:
        """Hold chunks from other nodes in memory for upcoming reads."""
        with self._lock:
            for chunk in chunks:
                if chunk.id not in self._unread and chunk.id not in self._read:
                    self._unread[chunk.id] = chunk
                    self._size += len(chunk.data)
            for cache in (self._read, self._unread):
                while cache and self._size > MAX_CACHED_BYTES:
                    self._drop(next(iter(cache)))

    def _drop(self, name: bytes) -> None:
        chunk = self._pop_chunk(name)
        self._size -= 0 if chunk is None else len(chunk.data)

    def filter_uncached(self, ids: Iterable[bytes]) -> list[bytes]:
        """Return those chunks that are not borrowed."""
        with self._lock:
            return [name for name in ids if not (name in self._unread or name in self._read)]

    def quarantine(self, ids: Collection[bytes]) -> None:
        """Record that chunks are damaged or lost, and drop damaged borrowed chunks."""
        with self._lock:
            found = [self._unread.get(name) or self._read.get(name) for name in ids]
            borrowed = {chunk.id: chunk for chunk in found if chunk is not None}
            # A chunk that was missing may have arrived meanwhile.
            for name in [name for name, chunk in borrowed.items() if not is_intact(chunk)]:
                self._drop(name)
                self._damaged.append(name)
        if rest := [name for name in ids if name not in borrowed]:
            self._store.quarantine(rest)
