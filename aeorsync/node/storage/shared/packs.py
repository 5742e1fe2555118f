"""Stores packs as immutable objects in a bucket. Each pack holds many chunks.

    pack     = magic (16 bytes) record* index end
    record   = as in the pack files of a data folder (`storage.store.packs`)
    index    = for each record: chunk id (32) codec (u8) stored size (u32) plain size (u32)
               offset of the stored bytes (u32)
    end      = number of records (u32), first 16 bytes of the BLAKE3 hash of the index

Integers are big-endian. Each pack has a random number, and its object name is ``packs/`` followed
by that number in 16 hex digits. The index in the database can be rebuilt from the indexes at the
ends of the packs.

`storage.shared.claim` determines who owns the packs.
"""

import re
import struct
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from concurrent.futures import Future, wait
from functools import partial
from itertools import count
from typing import Final

from blake3 import blake3

from aeorsync.core.batches import batched
from aeorsync.core.dicts import BoundedDict
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.shared.bucket import Bucket
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.packs import MAGIC, RECORD_HEAD, Location, group_adjacent_chunks
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.concurrency.threads import waiting_for_remote

_RECORD: Final = struct.Struct(">32sBII")
_ROW: Final = struct.Struct(">32sBIII")
_END: Final = struct.Struct(">I16s")
_FOLDER: Final = "packs"
_NAME: Final = re.compile("[0-9a-f]{16}")
_INDEX_READ_BYTES: Final = 64 << 10
"""Bytes at the end of a pack that probably hold its whole index."""


BLOCK: Final = 4 << 20
AHEAD: Final = 3
"""Number of blocks fetched concurrently for one reader."""
_MAX_CACHED_BLOCKS: Final = 12
"""Maximum number of blocks in memory, across all readers."""
_MAX_TRACKED_READS: Final = 1000

Fetch = Callable[[int, int, int], bytes]
"""Returns a byte range, given pack number, offset and size. Truncated at the end of the pack."""


_PRESENCE_TTL_S: Final = 600.0
_MAX_SEEN: Final = 100_000
_MAX_CONCURRENT_CHECKS: Final = 8
_CHECK_TIMEOUT_S: Final = 2.0
_BACKOFF_S: Final = 10.0
"""How long to wait before querying an unresponsive bucket again."""


class ObjectPacks:
    """The packs in one bucket. Thread-safe."""

    def __init__(
        self,
        bucket: Bucket,
        announce: Callable[[int], None],
        confirm: Callable[[], None] = lambda: None,
    ) -> None:
        """Initialize the pack store.

        ``announce`` is called with a pack's number before the upload. A pack that was not
        announced may have another owner and is never deleted. ``confirm`` is called after the
        upload, and raises if the bucket does not belong to this node.
        """
        self._bucket = bucket
        self._announce = announce
        self._confirm = confirm
        self._ahead = ReadAhead(self._fetch)

    def put(self, chunks: Sequence[StoredChunk]) -> tuple[dict[bytes, Location], int]:
        """Store a new pack durably.

        Returns the location of each chunk and the size of the pack in bytes. Raises
        `UnavailableError` if the bucket rejects the pack, does not respond or is the wrong bucket.
        """
        number = randomness.nonzero(63)
        self._announce(number)
        body, index = bytearray(MAGIC), bytearray()
        locations: dict[bytes, Location] = {}
        for chunk in chunks:
            stored = len(chunk.data)
            body += _RECORD.pack(chunk.id, chunk.codec, stored, chunk.size)
            locations[chunk.id] = Location(number, len(body), stored, chunk.size, chunk.codec)
            index += _ROW.pack(chunk.id, chunk.codec, stored, chunk.size, len(body))
            body += chunk.data
        body += index + _END.pack(len(chunks), blake3(index).digest(16))
        self._bucket.put(_pack_object_name(number), body)
        self._confirm()
        return locations, len(body)

    def has(self, number: int) -> bool:
        """Return whether a pack exists."""
        try:
            return bool(self._fetch(number, 0, 1))
        except FileNotFoundError:
            return False

    def read(
        self, locations: Mapping[bytes, Location]
    ) -> tuple[dict[bytes, StoredChunk], set[bytes]]:
        """Return the unverified chunks at the given locations, and the ids of missing ones.

        Raises `UnavailableError` if the bucket does not respond, which does not imply that any
        chunk is lost.
        """
        read: dict[bytes, StoredChunk] = {}
        gone: set[bytes] = set()
        for run in group_adjacent_chunks(locations):
            first, last = run[0][1], run[-1][1]
            size = last.at + last.stored - first.at
            try:
                view = memoryview(self._ahead.read(first.pack, first.at, size))
                if len(view) != size:
                    self.clear_cache()
                    view = memoryview(self._fetch(first.pack, first.at, size))
            except FileNotFoundError:
                gone.update(name for name, _ in run)
                continue
            if len(view) != size:
                raise UnavailableError("the bucket sent too few bytes; nothing was lost")
            for name, at in run:
                data = view[at.at - first.at : at.at - first.at + at.stored]
                read[name] = StoredChunk(name, at.codec, at.size, data)
        return read, gone

    def clear_cache(self) -> None:
        """Clear the read-ahead cache, which may hold wrong data."""
        self._ahead.clear()

    def read_index(self, number: int, size: int) -> dict[bytes, Location]:
        """Return the chunk locations from a pack's own index.

        Raises `CorruptError` if the index is damaged.
        """
        end = self._fetch(number, max(0, size - _INDEX_READ_BYTES), min(size, _INDEX_READ_BYTES))
        if len(end) < _END.size:
            raise CorruptError(f"pack {number:016x} is damaged")
        count, proof = _END.unpack_from(end, len(end) - _END.size)
        length = count * _ROW.size
        if length > size:
            raise CorruptError(f"pack {number:016x} is damaged")
        if length + _END.size > len(end):
            end = self._fetch(number, size - _END.size - length, length + _END.size)
        rows = end[len(end) - _END.size - length : len(end) - _END.size]
        if blake3(rows).digest(16) != proof:
            raise CorruptError(f"pack {number:016x} is damaged")
        return {
            name: Location(number, at, stored, plain, codec)
            for name, codec, stored, plain, at in _ROW.iter_unpack(rows)
        }

    def sizes(self) -> Iterator[tuple[int, int]]:
        """Yield number and size of each pack in the bucket."""
        return list_pack_sizes(self._bucket)

    def remove(self, numbers: Sequence[int]) -> None:
        """Delete packs, ignoring those that no longer exist."""
        self._bucket.remove([_pack_object_name(number) for number in numbers])

    def _fetch(self, number: int, at: int, size: int) -> bytes:
        return self._bucket.read(_pack_object_name(number), at, size)


def _pack_object_name(number: int) -> str:
    return f"{_FOLDER}/{number:016x}"


def list_pack_sizes(bucket: Bucket) -> Iterator[tuple[int, int]]:
    """See `ObjectPacks.sizes`."""
    for found in bucket.list(_FOLDER):
        name = found["path"].rpartition("/")[2]
        if _NAME.fullmatch(name):
            yield int(name, 16), found["size"]


class _Block:
    """A block that another thread fetches."""

    def __init__(self, fetch: Callable[[], bytes]) -> None:
        self._fetch = fetch
        self._future: Future[bytes] = threads.worker_pool().submit(fetch)

    @property
    def has_failed(self) -> bool:
        return self._future.done() and (
            self._future.cancelled() or self._future.exception() is not None
        )

    def get(self) -> bytes:
        """Wait for the block, or fetch it here if no worker has started.

        Otherwise all workers could deadlock waiting for blocks.
        """
        if self._future.cancel():
            future: Future[bytes] = Future()
            future.set_running_or_notify_cancel()  # later callers wait for this fetch
            self._future = future
            try:
                future.set_result(self._fetch())
            except BaseException as error:
                future.set_exception(error)
                raise
        return self._future.result()


class ReadAhead:
    """A read-ahead cache for blocks of packs. Thread-safe.

    A request to a bucket takes many milliseconds regardless of its size. A read that continues
    where the previous read of the same pack ended therefore fetches a large block and prefetches
    the following blocks.
    """

    def __init__(self, fetch: Fetch) -> None:
        self._fetch = fetch
        self._lock = threading.Lock()
        self._ends = BoundedDict[tuple[int, int], None](_MAX_TRACKED_READS)
        self._blocks = BoundedDict[tuple[int, int], _Block](_MAX_CACHED_BLOCKS)

    def read(self, pack: int, at: int, size: int) -> bytes:
        """Return a byte range of a pack. Errors from ``fetch`` propagate."""
        if not self._is_sequential(pack, at, size):
            return self._fetch(pack, at, size)
        first, last = at // BLOCK, (at + size - 1) // BLOCK
        parts = [self._get_or_fetch_block(pack, number) for number in range(first, last + 1)]
        for number in range(last + 1, last + AHEAD):
            self._get_or_fetch_block(pack, number, is_needed=False)
        start = at - first * BLOCK
        # Copy only the requested bytes, because each block is read many times.
        return b"".join(
            memoryview(part.get())[max(0, start - skipped) : max(0, start + size - skipped)]
            for part, skipped in zip(parts, count(0, BLOCK), strict=False)
        )

    def clear(self) -> None:
        """Drop all blocks."""
        with self._lock:
            self._blocks.clear()

    def _is_sequential(self, pack: int, at: int, size: int) -> bool:
        """Return whether a read starts at the record that follows an earlier read."""
        with self._lock:
            is_sequential = self._ends.pop((pack, at - RECORD_HEAD), 0) is None
            self._ends[pack, at + size] = None
        return is_sequential

    def _get_or_fetch_block(self, pack: int, number: int, *, is_needed: bool = True) -> _Block:
        with self._lock:
            found = self._blocks.get((pack, number))
            # Prefetching past the end of a pack fails, but no reader needs that block.
            if found is None or (is_needed and found.has_failed):
                found = _Block(partial(self._fetch, pack, number * BLOCK, BLOCK))
            self._blocks[pack, number] = found
        return found


class PackPresenceCache:
    """Checks that packs exist and caches when each was last seen. Thread-safe.

    A client that uploads a file again skips the chunks that the index lists. If their pack had
    disappeared from the bucket, the upload would be acknowledged but unreadable.
    """

    def __init__(self, packs: ObjectPacks, wall: WallClock) -> None:
        self._packs = packs
        self._wall = wall
        self._seen = BoundedDict[int, float](_MAX_SEEN)
        self._backoff_until = 0.0

    def missing(self, numbers: Collection[int]) -> set[int]:
        """Return the packs that the bucket reports as missing.

        If the bucket does not respond, the packs are assumed to exist.
        """
        now = self._wall.monotonic()
        since = now - _PRESENCE_TTL_S
        doubtful = [number for number in numbers if self._seen.get(number, since) <= since]
        gone: set[int] = set()
        for batch in batched(doubtful, _MAX_CONCURRENT_CHECKS):
            if now < self._backoff_until:
                break
            checks = {number: self._check_exists(number) for number in batch}
            with waiting_for_remote():
                wait(checks.values(), _CHECK_TIMEOUT_S)
            results = {number: one.result() for number, one in checks.items() if one.done()}
            gone.update(number for number, is_there in results.items() if is_there is False)
            self._seen.update((number, now) for number, is_there in results.items() if is_there)
            if len(results) < len(checks) or None in results.values():
                self._backoff_until = self._wall.monotonic() + _BACKOFF_S
        return gone

    def _check_exists(self, number: int) -> Future[bool | None]:
        """Check in the background whether a pack exists. The result is None if unknown."""

        def ask() -> bool | None:
            try:
                return self._packs.has(number)
            except UnavailableError:
                return None

        return threads.worker_pool().submit(ask)
