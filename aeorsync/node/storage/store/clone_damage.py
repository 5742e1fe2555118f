"""Remembers damage in blocks that the node shared with an ordinary file.

Such damage is in both. The node can fetch its chunk again, but the ordinary file keeps the bad
bytes, and its client would take them for an edit. Their hash tells them from a real edit, so the
node keeps it after the repair, and the client asks about it before it commits an edit.
"""

import threading
from collections.abc import Collection, Mapping
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.hashing import content_hash
from aeorsync.core.times import DAY_MS
from aeorsync.node.storage.store.local_records import (
    LocalRecordMap,
    LocalRecordStore,
    msgpack_encoding,
)
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files

REPORTED_MS: Final = 30 * DAY_MS
"""How long damage is reported after it was last seen. The file may no longer be synced."""
_MAX_CHUNKS: Final = 4096
"""A disk with more damaged chunks is failing, and the files of the first ones are named anyway."""


class _Damage(msgspec.Struct, frozen=True, array_like=True):
    """The damage of one chunk."""

    bad_hash: bytes  # of the damaged bytes; empty if the disk refused to read them
    seen_ms: int  # 0 once an intact file has been cloned


_RECORDS: Final = LocalRecordMap("damaged clones", msgpack_encoding(_Damage))


class CloneDamage:
    """The damaged clones of one store. Thread-safe. Only `list_reported` never blocks."""

    def __init__(self, store: LocalRecordStore, wall: WallClock) -> None:
        self._store = store
        self._wall = wall
        self._lock = threading.Lock()
        # Replaced as a whole, so that readers need no lock.
        self._by_chunk = {bytes.fromhex(name): one for name, one in _RECORDS.all(store).items()}

    def record(self, bad_bytes: Mapping[bytes, bytes | memoryview | None]) -> None:
        """Record what was read in place of some cloned chunks, or None if reading failed."""
        now_ms = self._wall.now_ms()
        for name, data in bad_bytes.items():
            self._write(name, _Damage(b"" if data is None else content_hash(data), now_ms))

    def record_intact(self, ids: Collection[bytes]) -> None:
        """Stop reporting chunks that were cloned from an intact file.

        Their hashes are kept, because an identical file may still have the damage.
        """
        for name in self._by_chunk.keys() & ids:
            self._write(name, replace(self._by_chunk[name], seen_ms=0))

    def find_in_file(self, source: int, start: int, chunks: Collection[tuple[bytes, int]]) -> bool:
        """Whether a file has recorded damage in place of one of the adjacent chunks at an offset.

        The damage is then reported again.
        """
        now_ms, is_found = self._wall.now_ms(), False
        for name, size in chunks:
            damage = self._by_chunk.get(name)
            if damage is not None and _hash_range(source, start, size) == damage.bad_hash:
                is_found = True
                if now_ms - damage.seen_ms > DAY_MS:
                    self._write(name, replace(damage, seen_ms=now_ms))
            start += size
        return is_found

    def list_reported(self) -> frozenset[bytes]:
        """Return the chunks that an ordinary file probably still has in a damaged form."""
        since_ms = max(0, self._wall.now_ms() - REPORTED_MS)
        return frozenset(name for name, one in self._by_chunk.items() if one.seen_ms > since_ms)

    def _write(self, name: bytes, damage: _Damage) -> None:
        known = self._by_chunk.get(name)
        if known == damage or (known is None and len(self._by_chunk) >= _MAX_CHUNKS):
            return
        _RECORDS.at(name.hex()).write(self._store, damage)
        with self._lock:
            self._by_chunk = self._by_chunk | {name: damage}


def _hash_range(source: int, start: int, size: int) -> bytes:
    try:
        return content_hash(files.read_at(source, size, start))
    except OSError:
        return b""
