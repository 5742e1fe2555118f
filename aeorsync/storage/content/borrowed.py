"""Reads chunks from the store, and those that were borrowed from other nodes.

Where a folder limits its copies, a node lacks the content of files that other nodes keep. To send
such a file to a client, it borrows the chunks: they are in memory while somebody reads them, and
are never stored. What reads files need not know of that.
"""

import threading
from collections import deque
from collections.abc import Collection, Iterable, Sequence
from concurrent.futures import Future
from typing import Final, Protocol

from aeorsync.core.paths import TreePath
from aeorsync.storage.store.base import Store, StoredChunk
from aeorsync.storage.store.compression import is_sound

MAX_BORROWED: Final = 96 << 20
"""Bytes of borrowed chunks in memory; beyond it, those that were read already go first."""
_MAX_DAMAGED: Final = 1000


class Keeping(Protocol):
    """Which content belongs on this node; `storage.records.placement` knows it."""

    @property
    def is_limited(self) -> bool:
        """Whether any folder limits its copies. If not, all content belongs here."""

    @property
    def digest(self) -> str:
        """Short text that is another one whenever it has changed which node keeps what."""

    @property
    def owes(self) -> bool:
        """Whether content may be missing still.

        It was missing when an entry was taken, or the last limit was lifted.
        """

    @property
    def has_lost(self) -> bool:
        """Whether this node was started without some of its packs, and may lack anything."""

    def keeps(self, key: bytes) -> bool:
        """Whether the content of the file with this tree key belongs here."""

    def is_limited_at(self, key: bytes) -> bool:
        """Whether not all nodes keep the content of the file with this tree key."""

    def holders(self, path: TreePath) -> tuple[int, ...] | None:
        """Return the nodes that keep a file, its owner first; None if all do."""

    def owe(self) -> None:
        """Note that content is missing here that belongs here; durable on return."""


class KeepsAll:
    """All content belongs here."""

    is_limited = False
    digest = ""
    owes = False
    has_lost = False

    def keeps(self, key: bytes) -> bool:
        """See the contract."""
        del key
        return True

    def is_limited_at(self, key: bytes) -> bool:
        """See the contract."""
        del key
        return False

    def holders(self, path: TreePath) -> None:
        """See the contract."""
        del path

    def owe(self) -> None:
        """See the contract."""


class BorrowedChunks:
    """The chunks of a store, and borrowed ones; a `ChunkSource`. Safe from any thread."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._lock = threading.Lock()
        self._unread: dict[bytes, StoredChunk] = {}
        self._read: dict[bytes, StoredChunk] = {}
        self._awaited: dict[bytes, Future[None]] = {}
        self._damaged: deque[bytes] = deque(maxlen=_MAX_DAMAGED)
        self._size = 0

    @property
    def room(self) -> int:
        """How many bytes may be borrowed without losing any that nobody has read yet."""
        with self._lock:
            return MAX_BORROWED - sum(len(chunk.data) for chunk in self._unread.values())

    def when_read(self, name: bytes) -> "Future[None]":
        """Return a future that is done once a chunk is not borrowed, or somebody has read it."""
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
        """Return chunks in the order asked, unchecked, without those that are in neither."""
        if not self._size:
            return self._store.chunks(ids)
        with self._lock:
            held = {name: chunk for name in ids if (chunk := self._take(name)) is not None}
            self._read |= held  # now the last ones to go
        rest = [name for name in ids if name not in held]
        if rest:
            held.update((chunk.id, chunk) for chunk in self._store.chunks(rest))
        return [held[name] for name in ids if name in held]

    def _take(self, name: bytes) -> StoredChunk | None:
        """Take a chunk off its shelf. The caller holds the lock."""
        if name in self._awaited:
            self._awaited.pop(name).set_result(None)
        return self._unread.pop(name, None) or self._read.pop(name, None)

    def borrow(self, chunks: Iterable[StoredChunk]) -> None:
        """Keep chunks of other nodes in memory for those who are about to read them."""
        with self._lock:
            for chunk in chunks:
                if chunk.id not in self._unread and chunk.id not in self._read:
                    self._unread[chunk.id] = chunk
                    self._size += len(chunk.data)
            for shelf in (self._read, self._unread):
                while shelf and self._size > MAX_BORROWED:
                    self._drop(next(iter(shelf)))

    def _drop(self, name: bytes) -> None:
        chunk = self._take(name)
        self._size -= 0 if chunk is None else len(chunk.data)

    def lacking(self, ids: Iterable[bytes]) -> list[bytes]:
        """Return those chunks that are not borrowed."""
        with self._lock:
            return [name for name in ids if not (name in self._unread or name in self._read)]

    def quarantine(self, ids: Collection[bytes]) -> None:
        """Record that chunks are damaged or lost here; borrowed ones that are damaged go."""
        with self._lock:
            found = [self._unread.get(name) or self._read.get(name) for name in ids]
            lent = {chunk.id: chunk for chunk in found if chunk is not None}
            # A chunk that was missing may have come meanwhile.
            for name in [name for name, chunk in lent.items() if not is_sound(chunk)]:
                self._drop(name)
                self._damaged.append(name)
        if rest := [name for name in ids if name not in lent]:
            self._store.quarantine(rest)
