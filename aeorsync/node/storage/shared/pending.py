"""Buffers chunks that were written to a shared store but are not indexed yet.

    put                  buffers chunks in memory; the caller that fills a pack uploads it
    sync                 uploads the rest unless it is small; the store then indexes all chunks
                         and calls `drop_indexed`
    select_index_batch   selects chunks for a commit without uploading, since a commit blocks
                         other processes

If the bucket rejects a pack, its chunks are stored in the database. Chunks that are not indexed
are lost when the process dies. They were never acknowledged as durable.
"""

import threading
from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from aeorsync.errors import UnavailableError
from aeorsync.node.storage.shared.packs import ObjectPacks
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.node.storage.store.packs import Location
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.threads import waiting_for_remote
from aeorsync.runtime.log import get_logger

PACK_BYTES: Final = 16 << 20
"""Buffer size in bytes at which chunks are uploaded as a pack, ahead of any commit."""
MAX_INLINE_BYTES: Final = 1 << 20
"""Maximum bytes stored in the database with a commit. See `storage.shared.chunks`.

A separate pack for so little data would be slower and more expensive."""
MAX_FALLBACK_BYTES: Final = 1 << 30
"""Maximum bytes that one process stores in the database while the bucket rejects uploads."""
_MAX_BUFFER_BYTES: Final = 4 * PACK_BYTES
"""Buffer size in bytes above which new chunks are rejected."""
_MAX_CONCURRENT_UPLOADS: Final = 8
"""Maximum number of concurrent pack uploads. Each pack stays in memory during its upload."""
_BACKOFF_S: Final = 10.0
"""How long uploads are paused after the bucket rejects one."""
log = get_logger(__name__)


class IndexBatch(msgspec.Struct, frozen=True):
    """A batch of chunks to add to the index."""

    small: dict[bytes, StoredChunk]  # chunks whose bytes go into the database
    placed: dict[bytes, Location]  # locations of chunks in packs
    packs: dict[int, int]  # sizes of new packs, by number


class PendingChunks:
    """The buffer of chunks that are not indexed yet. Thread-safe."""

    def __init__(self, packs: ObjectPacks, wall: WallClock) -> None:
        self._packs = packs
        self._wall = wall
        self._changed = threading.Condition()
        self._held: dict[bytes, StoredChunk] = {}
        self._size = 0
        # Uploads in progress, by sequence number.
        self._uploading: dict[int, dict[bytes, StoredChunk]] = {}
        self._begun = 0
        self._placed: dict[bytes, Location] = {}
        self._made: dict[int, int] = {}
        # When to retry the bucket, and how many bytes were stored in the database instead.
        self._backoff_until = 0.0
        self._fallback_bytes = 0

    def put(self, chunks: Sequence[StoredChunk], *, uploads: bool = True) -> bool:
        """Add chunks to the buffer.

        A full pack is uploaded only if ``uploads`` is set. Returns True if the bucket rejected the
        pack, in which case the caller must index the chunks. Raises `UnavailableError` if too many
        chunks are pending.
        """
        owned = [StoredChunk(c.id, c.codec, c.size, bytes(c.data)) for c in chunks]
        if uploads and len(self._uploading) >= _MAX_CONCURRENT_UPLOADS:
            with waiting_for_remote(), self._changed:
                self._changed.wait_for(lambda: len(self._uploading) < _MAX_CONCURRENT_UPLOADS)
        with self._changed:
            if uploads and self._size > _MAX_BUFFER_BYTES:
                raise _bucket_unavailable_error()
            for chunk in owned:
                if self.get(chunk.id) is None:
                    self._held[chunk.id] = chunk
                    self._size += len(chunk.data)
            if not uploads or self._size < PACK_BYTES:
                return False
            number = self._start_upload_batch()
        return not self._upload(number)

    def get(self, name: bytes) -> StoredChunk | Location | None:
        """Return a pending chunk, or its location if it is already in a pack."""
        with self._changed:
            for group in (self._held, *self._uploading.values()):
                if name in group:
                    return group[name]
            return self._placed.get(name)

    def sync(self) -> IndexBatch:
        """Upload all chunks buffered so far, except those destined for the database.

        Raises `UnavailableError` if the bucket rejects them and the database fallback has reached
        its limit. All chunks then stay pending.
        """
        with self._changed:
            others = set(self._uploading)
            names = {name for group in (self._held, *self._uploading.values()) for name in group}
            number = 0 if self._size <= MAX_INLINE_BYTES else self._start_upload_batch()
        if number:
            self._upload(number)
        with waiting_for_remote(), self._changed:
            self._changed.wait_for(lambda: others.isdisjoint(self._uploading))
        synced = self.select_index_batch(names)
        size = sum(len(chunk.data) for chunk in synced.small.values())
        if size > MAX_INLINE_BYTES:
            self._fallback_bytes += size
            if self._fallback_bytes > MAX_FALLBACK_BYTES:
                raise _bucket_unavailable_error()
        return synced

    def select_index_batch(self, names: Collection[bytes]) -> IndexBatch:
        """Select the named chunks, uploaded or not, and the rest of the buffer if small."""
        with self._changed:
            small = dict(self._held) if self._size <= MAX_INLINE_BYTES else {}
            for group in (self._held, *self._uploading.values()):
                small.update((name, group[name]) for name in names if name in group)
            return IndexBatch(small, dict(self._placed), dict(self._made))

    def drop_indexed(self, synced: IndexBatch) -> None:
        """Drop the chunks that are now indexed."""
        self.drop([*synced.small, *synced.placed])
        with self._changed:
            for number in synced.packs:
                self._made.pop(number, None)

    def drop(self, names: Collection[bytes]) -> None:
        """Drop chunks from the buffer."""
        with self._changed:
            for name in names:
                self._placed.pop(name, None)
                held = self._held.pop(name, None)
                if held is not None:
                    self._size -= len(held.data)

    def _start_upload_batch(self) -> int:
        self._begun += 1
        self._uploading[self._begun] = self._held
        self._held, self._size = {}, 0
        return self._begun

    def _upload(self, number: int) -> bool:
        """Upload a group of chunks as a pack; if that fails, put them back and return False."""
        group = self._uploading[number]
        locations: dict[bytes, Location] = {}
        size = 0
        try:
            if self._wall.monotonic() >= self._backoff_until:
                locations, size = self._packs.put(list(group.values()))
        except UnavailableError as error:
            log.warning(
                "the bucket rejected an upload; the chunks are stored in the database instead",
                reason=error.message,
            )
            self._backoff_until = self._wall.monotonic() + _BACKOFF_S
        finally:
            with self._changed:
                del self._uploading[number]
                if locations:
                    self._fallback_bytes = 0
                    self._placed.update(locations)
                    self._made[next(iter(locations.values())).pack] = size
                else:
                    self._held = group | self._held
                    self._size = sum(len(chunk.data) for chunk in self._held.values())
                self._changed.notify_all()
        return bool(locations)


def _bucket_unavailable_error() -> UnavailableError:
    return UnavailableError("the bucket does not respond; nothing was changed")
