"""Reads stored chunks back, because only a read proves a copy. Blocking.

Reading a whole store takes too long for one run. A node and its backup therefore read a *portion*
of their chunks at a time, in storage order, so that a *round* over all of them takes a month.
"""

from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from aeorsync.core.batches import batched
from aeorsync.core.times import DAY_MS
from aeorsync.node.storage.store.base import BEFORE_ALL, ChunkPosition, Store, StoreSizes
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.system import files

ROUND_MS: Final = 30 * DAY_MS
_MIN_PORTION_BYTES: Final = 32_000_000
_MIN_PORTION_CHUNKS: Final = 2000  # a portion ends at whichever minimum it reaches first
_CHUNKS_PER_BATCH: Final = 64
_POSITIONS_PER_PAGE: Final = 100_000
_CACHE_WINDOW_BYTES: Final = 2 << 20
"""The largest unit of the system's cache. A unit is dropped only as a whole."""


class CheckedBatch(NamedTuple):
    """Some consecutive chunks that were read back."""

    last: ChunkPosition
    chunks: int
    stored_bytes: int
    damaged: set[bytes]  # see `find_damaged_chunks`


def count_portion(sizes: StoreSizes, elapsed_ms: int, round_ms: int = ROUND_MS) -> int:
    """Return the number of chunks in a portion, which grows with the time since the last one."""
    chunks_in_min_bytes = sizes.chunks * _MIN_PORTION_BYTES // max(sizes.chunk_bytes, 1)
    min_chunks = min(_MIN_PORTION_CHUNKS, chunks_in_min_bytes)
    due_chunks = sizes.chunks * min(elapsed_ms, round_ms) // round_ms
    return max(min_chunks, due_chunks) + 1  # round up, so that every portion advances


def check_in_order(
    store: Store, after: ChunkPosition = BEFORE_ALL, limit: int | None = None
) -> Iterator[CheckedBatch]:
    """Read the chunks that follow a position: up to ``limit``, or all.

    A chunk that moves meanwhile goes to the newest pack, which is read last.
    """
    count = 0
    while count != limit:
        page = _POSITIONS_PER_PAGE if limit is None else min(_POSITIONS_PER_PAGE, limit - count)
        positions = store.chunk_positions(after, page)
        if not positions:
            return
        after, count = positions[-1], count + len(positions)
        for batch in batched(positions, _CHUNKS_PER_BATCH):
            damaged = find_damaged_chunks(store, [name for _, _, name, _ in batch])
            yield CheckedBatch(batch[-1], len(batch), sum(size for *_, size in batch), damaged)


def find_damaged_chunks(store: Store, ids: Collection[bytes]) -> set[bytes]:
    """Read chunks, and return those that are damaged, unreadable or not stored."""
    damaged = set(ids)
    for batch in batched(list(ids), _CHUNKS_PER_BATCH):
        _drop_from_cache(store, batch)
        damaged.difference_update(chunk.id for chunk in store.peek(batch) if is_intact(chunk))
    return damaged


def quarantine_indexed(store: Store, suspects: Collection[bytes]) -> set[bytes]:
    """Quarantine and return damaged chunks. One that was collected meanwhile is not lost."""
    indexed = set(store.chunk_sizes(suspects)) if suspects else set()
    if not indexed:
        return indexed
    store.quarantine(indexed)
    return store.missing(indexed)


def _drop_from_cache(store: Store, ids: Collection[bytes]) -> None:
    """Make the next read come from the disk. The system may cache a good copy for months."""
    ranges = store.ranges(ids)  # which keep their files open
    windows = {
        (one.file.descriptor, offset - offset % _CACHE_WINDOW_BYTES)
        for one in ranges.values()
        for offset in (one.at, one.at + one.stored)
    }
    for descriptor, start in windows:
        with suppress(OSError, OverflowError):  # a damaged row, which the read reveals
            files.drop_cache(descriptor, start, _CACHE_WINDOW_BYTES)
