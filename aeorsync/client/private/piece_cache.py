"""Remembers what a client has learned about the pieces of recently seen large files."""

import threading
from collections import OrderedDict
from collections.abc import Hashable
from typing import Final

from aeorsync.core.private.seals import PieceOffsets

_MAX_OFFSETS: Final = 500_000
"""Enough for about 50,000 files or 500 GB, in about 20 MB."""
_ENTRY_WEIGHT: Final = 8
"""The memory that an entry itself takes, counted in items."""


class PieceCache[T]:
    """A cache that drops its least recently used values, but never the last one. Thread-safe."""

    def __init__(self, max_items: int) -> None:
        """Create a cache for values that together hold about ``max_items`` IDs or offsets."""
        self._room = max_items
        self._entries: OrderedDict[Hashable, tuple[T, int]] = OrderedDict()
        self._lock = threading.Lock()

    def get(self, key: Hashable) -> T | None:
        """Return the value for a key, or None."""
        with self._lock:
            if key not in self._entries:
                return None
            self._entries.move_to_end(key)
            return self._entries[key][0]

    def put(self, key: Hashable, value: T, items: int) -> None:
        """Store a value that holds a number of items."""
        with self._lock:
            if replaced := self._entries.pop(key, None):
                self._room += replaced[1]
            self._entries[key] = value, items + _ENTRY_WEIGHT
            self._room -= items + _ENTRY_WEIGHT
            while self._room < 0 and len(self._entries) > 1:
                self._room += self._entries.popitem(last=False)[1][1]


class KnownOffsets(PieceCache[PieceOffsets]):
    """Offsets by `Seal.pieces`, so that a new header for the same pieces can keep them."""

    def __init__(self) -> None:
        super().__init__(_MAX_OFFSETS)

    def remember(self, pieces_hash: bytes, offsets: PieceOffsets | None) -> None:
        """Store the offsets of some pieces, if they have any."""
        if offsets is not None:
            self.put(pieces_hash, offsets, len(offsets.offsets))
