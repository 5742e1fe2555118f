"""Stores files from a stream of bytes, and reads ranges of them.

`Upload` splits a stream into chunks and stores the new ones. `FileReader` reads a file's chunks
and verifies each against its id. `LostChunks` lists the chunks that failed verification.
"""

from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from itertools import islice
from operator import itemgetter
from typing import Final, Protocol

from aeorsync.core.batches import batch_by_size, batched
from aeorsync.core.chunks.chunking import Chunker
from aeorsync.core.chunks.manifest import (
    ReferenceListBuilder,
    data_references,
    is_single_chunk,
)
from aeorsync.core.hashing import HASH_SIZE, chunk_id, content_hash, hasher
from aeorsync.core.versions import Content
from aeorsync.errors import CorruptError
from aeorsync.node.storage.store.base import LOST_CHUNKS, UNREADABLE_CHUNKS, Store, StoredChunk
from aeorsync.node.storage.store.compression import (
    PLAIN,
    compress_chunk,
    unpack,
    unpack_unverified,
)
from aeorsync.node.storage.store.rate_limited_clock import RateLimitedClock
from aeorsync.runtime.concurrency.background_hashing import BackgroundHasher
from aeorsync.wire.file_limit import check_chunk_count

_READ_BATCH = 1 << 20
"""Uncompressed bytes per read for a client, which waits for the first batch."""
_HASH_BATCH = 4 << 20
"""Uncompressed bytes per read when computing a hash."""
_PREFETCH_BYTES = 256 << 20
"""Uncompressed bytes that a reader reports as needed next when a chunk is missing."""
_LARGE_FILE = 1 << 20
"""Files larger than this are flushed to a shared store before they are committed."""
_SMALL_FILE = 64 << 10
"""Files up to this size are sent to a shared store without checking if it has them."""
_CHUNKS_PER_READ = 64
"""Chunks read at a time by `FileReader.single_chunk_hashes`."""
LOST_RETENTION_MS: Final = 30 * 24 * 3_600_000
"""As long as old versions are kept by default, so that a device can still repair one."""


class LostChunkError(CorruptError):
    """Chunks that a file needs are damaged or missing. A peer may have them."""

    def __init__(self, message: str, chunks: Collection[bytes]) -> None:
        super().__init__(message)
        self.chunks = frozenset(chunks)
        # Ids of the chunks that the reader needs next, in order. They may be stored locally.
        self.ahead: tuple[bytes, ...] = ()


class Upload:
    """A file that is being stored. One thread at a time calls `feed` in order, then `finish`.

    An upload that is not finished leaves only unused chunks, which garbage collection removes.
    """

    def __init__(
        self,
        store: Store,
        on_finished: Callable[[Content], None],
        reserve_space: Callable[[int], None],
    ) -> None:
        """Begin an upload.

        ``on_finished`` is called with the finished content (see `storage.commit.sweep_guard`).
        ``reserve_space`` is called with the size of new chunks before they are stored, and raises
        if there is not enough disk space (see `storage.store.disk_space`).
        """
        self._reserve_space = reserve_space
        self._store = store
        self._on_finished = on_finished
        self._chunker = Chunker()
        self._whole = hasher()
        self._references = ReferenceListBuilder(self._buffer_chunk)
        self._waiting: list[StoredChunk] = []
        self._chunk_count = 0
        self.size = 0

    def feed(self, data: bytes) -> None:
        """Store the next bytes of the file, ideally a few MiB at a time.

        Raises `DiskFullError` if there is not enough disk space, and `UnavailableError` if the
        write fails.
        """
        self.size += len(data)
        self._whole.update(data)
        for chunk in self._chunker.feed(data):
            self._add_chunk(chunk)
        if self._waiting:
            self._store_buffered_chunks()

    def finish(self) -> Content:
        """Store the last chunk and return the content. The next commit makes it durable."""
        return self._finish(self._whole.digest())

    def join(self, parts: Sequence[Content], whole_hash: bytes) -> Content:
        """Store the concatenation of stored files, in place of `feed` and `finish`.

        The chunks are those of an upload of the same bytes. Only the bytes around each seam are
        read and cut again, until a cut coincides with one of the part. The caller vouches for
        ``whole_hash``, and must have touched all chunks of the parts since this upload began.
        """
        reader = FileReader(self._store)
        for part in parts:
            for offset, name, size in reader.references(part):
                self.size += size
                is_last = offset + size == part.size
                if is_last or self._chunker.pending_bytes:
                    for chunk in self._chunker.feed(bytes(reader.chunk(name))):
                        self._add_chunk(chunk)
                    self._store_buffered_chunks()
                    if is_last or self._chunker.pending_bytes != size:
                        continue
                    self._chunker.finish()  # it holds exactly this chunk
                self._add_reference(name, size)
        return self._finish(whole_hash)

    def _finish(self, whole_hash: bytes) -> Content:
        rest = self._chunker.finish()
        if rest:
            self._add_chunk(rest)
        depth, refs = self._references.finish()
        self._store_buffered_chunks()
        if self._store.is_shared and self.size > _LARGE_FILE:
            # Flush now so that only this client waits for the bucket, not all writers at the
            # commit.
            self._store.flush()
        content = Content(whole_hash, self.size, depth, refs)
        self._on_finished(content)
        return content

    def _add_chunk(self, chunk: bytes | memoryview) -> None:
        name = chunk_id(chunk)
        self._buffer_chunk(name, chunk)
        self._add_reference(name, len(chunk))

    def _add_reference(self, name: bytes, size: int) -> None:
        self._chunk_count += 1
        check_chunk_count(None, self._chunk_count)
        self._references.add(name, size)

    def _buffer_chunk(self, name: bytes, body: bytes | memoryview) -> None:
        self._waiting.append(StoredChunk(name, PLAIN, len(body), body))

    def _store_buffered_chunks(self) -> None:
        waiting, self._waiting = self._waiting, []
        if self._store.is_shared and self.size <= _SMALL_FILE:
            # Sending a small file is faster than first checking whether it is stored.
            self._store.put_chunks([compress_chunk(chunk.id, chunk.data) for chunk in waiting])
        else:
            store_chunks(self._store, waiting, self._reserve_space)


def store_chunks(
    store: Store,
    chunks: Sequence[StoredChunk],
    reserve_space: Callable[[int], None],
    *,
    compresses: bool = True,
) -> int:
    """Store the chunks that the store does not have yet, and return their number.

    The caller has verified the chunks against their ids. For ``reserve_space``, see `Upload`. With
    ``compresses``, plain chunks are compressed if that makes them smaller. Otherwise each chunk is
    stored as given.
    """
    fresh = store.touch([chunk.id for chunk in chunks])
    # Compressing takes the most time, so only what the store lacks is compressed.
    wanted = {
        chunk.id: compress_chunk(chunk.id, chunk.data)
        if compresses and chunk.codec == PLAIN
        else chunk
        for chunk in chunks
        if chunk.id in fresh
    }
    reserve_space(sum(len(chunk.data) for chunk in wanted.values()))
    store.put_chunks(list(wanted.values()), are_missing=True)
    return len(wanted)


class ChunkSource(Protocol):
    """Supplies chunks to a `FileReader`. A `Store` implements this protocol."""

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """Return unverified chunks in the requested order, omitting missing ones."""

    def quarantine(self, ids: Collection[bytes]) -> None:
        """Record that these chunks are damaged or lost."""


class NonQuarantiningSource:
    """Reads from a store without quarantining damaged chunks; a `ChunkSource`."""

    def __init__(self, store: Store) -> None:
        self._store = store

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """See `ChunkSource`."""
        return self._store.peek(ids)

    def quarantine(self, ids: Collection[bytes]) -> None:
        """See `ChunkSource`."""


class FileReader:
    """Reads verified file content from a store. Thread-safe."""

    def __init__(self, store: ChunkSource, may_lack: Callable[[], bool] = lambda: False) -> None:
        """Create a reader for a store.

        ``may_lack`` returns whether a missing chunk may legitimately be stored only on other
        nodes. If not, a missing chunk is recorded as lost, so that it is fetched from a peer.
        """
        self._store = store
        self._may_lack = may_lack
        # The latest garbage. A read of a deleted file may miss it, which is no damage.
        self.collected = deque[bytes](maxlen=20_000)

    def chunk(self, name: bytes) -> bytes | memoryview:
        """Return the verified plain bytes of one chunk, or raise `LostChunkError`."""
        found = self._store.chunks([name])
        if not found:
            raise _lost_chunk_error([name])
        return self._unpack(found[0])

    def manifest_piece(self, name: bytes) -> bytes:
        """Return a manifest piece, for `core.chunks.manifest`."""
        return bytes(self.chunk(name))

    def references(self, content: Content, start: int = 0) -> Iterator[tuple[int, bytes, int]]:
        """Yield (offset, id, size) of the data chunks of a file from byte ``start`` on."""
        return data_references(content, self.manifest_piece, start)

    def read(
        self, content: Content, start: int = 0, stop: int | None = None
    ) -> Iterator[bytes | memoryview]:
        """Yield bytes ``start`` to ``stop`` of a file, in pieces of about 1 MiB or less.

        All bytes yielded before an error are correct.

        Raises `LostChunkError` if a chunk is missing or damaged, and `CorruptError` if the file's
        list of chunks breaks a rule of `core.chunks.manifest`.
        """
        end = content.size if stop is None else stop
        if is_single_chunk(content) and not start and end == content.size:  # most files
            return self._read_batch([(0, content.refs[:HASH_SIZE], end)], start, end)
        return self._read_range(content, start, end)

    def _read_range(self, content: Content, start: int, end: int) -> Iterator[bytes | memoryview]:
        batches = self._reference_batches(content, start, end, _READ_BATCH)
        for batch in batches:
            try:
                yield from self._read_batch(batch, start, end)
            except LostChunkError as error:
                with suppress(CorruptError):
                    following = islice(batches, _PREFETCH_BYTES // _READ_BATCH)
                    error.ahead = tuple(name for some in following for _, name, _ in some)
                raise

    def check_content(self, content: Content) -> None:
        """Read a whole file and compare it with its content hash.

        Raises `CorruptError` if they differ, or a chunk is missing or damaged.
        """
        # `compute_hash` checks each chunk, so it finds and quarantines the damaged one.
        if not self.matches_content_hash(content) and self.compute_hash(content) != content.hash:
            raise CorruptError("the chunks of a file do not match its content hash")

    def compute_hash(self, content: Content) -> bytes:
        """Compute the hash of a file's bytes, checking each chunk; ``content.hash`` is ignored."""
        whole = hasher()
        for data in self.read(content):
            whole.update(data)
        return whole.digest()

    def single_chunk_hashes(self, names: Collection[bytes]) -> dict[bytes, bytes]:
        """Return the content hash of each chunk, as a file of its own, by the chunk's id.

        Missing and damaged chunks are left out. Reading `_CHUNKS_PER_READ` chunks at once takes a
        third of the time of reading them one by one.
        """
        ordered = sorted(names)
        found = {}
        for batch in batched(ordered, _CHUNKS_PER_READ):
            for chunk in self._store.chunks(batch):
                with suppress(CorruptError):
                    found[chunk.id] = content_hash(self._unpack(chunk))
        return found

    def matches_content_hash(self, content: Content) -> bool:
        """Whether the stored chunks of a file have its content hash.

        Chunks are not checked against their ids. The content hash covers every byte, so if it
        matches, all chunks are intact.
        """
        with BackgroundHasher() as whole:
            try:
                for batch in self._reference_batches(content, 0, content.size, _HASH_BATCH):
                    names = list(dict.fromkeys(name for _, name, _ in batch))
                    plain = {
                        chunk.id: unpack_unverified(chunk) for chunk in self._store.chunks(names)
                    }
                    if any(len(plain.get(name, b"")) != size for _, name, size in batch):
                        return False
                    whole.update([plain[name] for _, name, _ in batch])
            except CorruptError:
                return False
            return whole.digest() == content.hash

    def _reference_batches(
        self, content: Content, start: int, end: int, batch_bytes: int
    ) -> Iterator[list[tuple[int, bytes, int]]]:
        """Return the references to a file range, in batches of about ``batch_bytes``."""
        return batch_by_size(
            data_references(content, self.manifest_piece, start, end), itemgetter(2), batch_bytes
        )

    def _unpack(self, chunk: StoredChunk) -> bytes | memoryview:
        try:
            return unpack(chunk)
        except CorruptError as error:
            # After this, the store accepts the chunk again from a client or peer.
            self._store.quarantine([chunk.id])
            raise LostChunkError(error.message, [chunk.id]) from error

    def _read_batch(
        self, batch: list[tuple[int, bytes, int]], start: int, stop: int
    ) -> Iterator[bytes | memoryview]:
        names = [name for _, name, _ in batch]
        found = {chunk.id: chunk for chunk in self._store.chunks(names)}
        for offset, name, size in batch:
            if name not in found:
                lost = [one for one in names if one not in found]
                if not self._may_lack():
                    self._store.quarantine(set(lost).difference(self.collected))
                raise _lost_chunk_error(lost)
            plain = self._unpack(found[name])
            if len(plain) != size:
                raise CorruptError(
                    f"chunk {name.hex()} does not have the size that its file specifies"
                )
            low, high = max(0, start - offset), min(size, stop - offset)
            yield plain if (low, high) == (0, size) else memoryview(plain)[low:high]


def _lost_chunk_error(names: Sequence[bytes]) -> LostChunkError:
    return LostChunkError(f"chunk {names[0].hex()} is missing from this node", names)


def matches_content(content: Content, data: bytes | memoryview) -> bool:
    """Whether these bytes have the size and hash of a file."""
    return len(data) == content.size and content_hash(data) == content.hash


class LostChunks:
    """Tracks lost chunks. Blocking and thread-safe.

    A reader that finds a damaged chunk quarantines it (`Store.quarantine`), which writes a local
    record with its id. `cluster.content_fetcher` fetches the chunk from a peer, immediately or
    after a restart, and the record is then removed. If no peer can supply a chunk for
    `LOST_RETENTION_MS`, it is also dropped from the list, because most likely no file needs it.
    """

    def __init__(self, store: Store, clock: RateLimitedClock) -> None:
        self._store = store
        self._clock = clock
        self._empty_at_count: int | None = None  # `Store.loss_count` when no chunk was lost

    @property
    def may_exist(self) -> bool:
        """Whether a chunk may be lost. Never blocks."""
        return self._store.is_shared or self._store.loss_count != self._empty_at_count

    def is_lost(self, name: bytes) -> bool:
        """Whether a chunk was held here and then found damaged or missing."""
        return LOST_CHUNKS.at(name.hex()).read(self._store) is not None

    def list_to_fetch(self, limit: int) -> list[bytes]:
        """Return up to ``limit`` chunks that are still to be fetched; clean up the list."""
        loss_count = self._store.loss_count
        if not self.may_exist:
            return []  # even a read would wake the disk, to update the file's access time
        notes = LOST_CHUNKS.all(self._store)
        if not notes:
            self._empty_at_count = loss_count
            return []
        missing = self._store.missing({bytes.fromhex(name) for name in notes})
        if len(missing) < len(notes):
            # Make the new copies durable before removing their records.
            self._store.flush()
        now_ms = self._clock.now_ms()
        found: list[bytes] = []
        for text, since in notes.items():
            name = bytes.fromhex(text)
            if not since:
                LOST_CHUNKS.at(text).write(self._store, now_ms)
            if name not in missing or (since and now_ms - since > LOST_RETENTION_MS):
                LOST_CHUNKS.at(text).remove(self._store)
                UNREADABLE_CHUNKS.at(text).remove(self._store)
            else:
                found.append(name)
        return found[:limit]
