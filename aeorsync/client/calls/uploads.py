"""Uploads a large file by splitting it into chunks and sending those the server lacks.

    read and split ──> check ──> send        batch 1
       read and split ──> check ──> send     batch 2     at most `MAX_CONCURRENT_BATCHES` at a time

Memory use is a few batches of `BATCH_SIZE` bytes, plus the packed IDs of all chunks of the file.
"""

import asyncio
from array import array
from collections.abc import Callable, Iterable, Sequence
from typing import Final, Protocol

from aeorsync.core.chunks.chunking import PLAIN, Chunker, Chunking
from aeorsync.core.chunks.packed import PackedIds, in_windows
from aeorsync.core.hashing import chunk_id, hasher
from aeorsync.runtime import blocking
from aeorsync.runtime.compression import compress, decompress
from aeorsync.runtime.concurrency.task_group import loop_time, task_group
from aeorsync.wire.framing import Chunk, Codec
from aeorsync.wire.limits import MIB

BATCH_SIZE: Final = 4 * MIB
MAX_CONCURRENT_BATCHES: Final = 4
RENEWAL_INTERVAL_S: Final = 6 * 3600.0
_READ_SIZE: Final = MIB


class ChunkTarget(Protocol):
    """Receives chunks, like `sync.SyncCalls`."""

    async def check(self, hashes: Sequence[bytes]) -> set[bytes]:
        """Return the IDs of the chunks that must be uploaded."""

    async def send_chunks(self, chunks: Sequence[Chunk], *, coming: int = 0) -> None:
        """Store chunks; see `sync.SyncCalls`."""


class ChunkRetention:
    """Keeps the server from removing the first chunks of an upload that lasts for days."""

    def __init__(self, target: ChunkTarget) -> None:
        self._target = target
        self._renewed_at = loop_time()

    async def renew_when_due(self, list_ids: Callable[[], Iterable[bytes]]) -> None:
        """Check the chunks again every `RENEWAL_INTERVAL_S`, which retains them for a day."""
        if loop_time() - self._renewed_at < RENEWAL_INTERVAL_S:
            return
        self._renewed_at = loop_time()
        for window in in_windows(list_ids()):
            await self._target.check(window)


class ChunkBatcher:
    """Reads a file and splits it into batches of chunks. Blocking and not thread-safe.

    Attributes:
        part_sizes: How many bytes of the file each chunk holds.
        size: Bytes read so far.
    """

    def __init__(
        self, read: Callable[[int], bytes], head: bytes = b"", chunking: Chunking = PLAIN
    ) -> None:
        """Set up the reader without reading anything.

        Args:
            read: Returns up to the given number of bytes, or empty bytes at the end.
            head: Bytes that were already read.
            chunking: The chunking scheme.
        """
        self._read = read
        self._head = head
        self.chunking = chunking
        self._chunker = Chunker(chunking)
        self._hasher = hasher()
        self._is_done = False
        self._joined_ids = bytearray()
        self.part_sizes = array("I")
        self.size = 0

    @property
    def joined_ids(self) -> bytes:
        """IDs of all chunks so far, concatenated in file order."""
        return bytes(self._joined_ids)

    @property
    def names(self) -> list[bytes]:
        """The same IDs as a list."""
        return list(PackedIds(self.joined_ids))

    @property
    def content_hash(self) -> str:
        """BLAKE3 hash of all bytes read so far, in hex."""
        return self._hasher.hexdigest()

    def batch(self) -> dict[bytes, bytes]:
        """Return about `BATCH_SIZE` bytes of chunks by ID, or an empty dict at the end."""
        found: dict[bytes, bytes] = {}
        size = 0
        while size < BATCH_SIZE and not self._is_done:
            piece = self._head or self._read(_READ_SIZE)
            self._head = b""
            self._hasher.update(piece)
            self.size += len(piece)
            if piece:
                cut = [bytes(view) for view in self._chunker.feed(piece)]
            else:
                cut = [last] if (last := self._chunker.finish()) else []
                self._is_done = True
            for part in cut:
                chunk = bytes(self.chunking.to_chunk(part))
                name = chunk_id(chunk)
                self._joined_ids += name
                self.part_sizes.append(len(part))
                found[name] = chunk
                size += len(chunk)
        return found


class ChunkUploader:
    """Uploads the chunks of one file."""

    def __init__(
        self,
        taker: ChunkTarget,
        total: int | None,
        progress: Callable[[int, int | None], None] | None,
    ) -> None:
        self._target = taker
        self._total = total
        self._progress = progress
        self._bytes_done = 0
        self._retention = ChunkRetention(taker)

    async def send(self, cutter: ChunkBatcher) -> None:
        """Upload all chunks of the file that the server lacks."""
        read_lock = asyncio.Lock()

        async def work() -> None:
            while True:
                async with read_lock:
                    before = cutter.size
                    coming = 0 if self._total is None else self._total - before
                    batch = await blocking.run(cutter.batch)
                    size = cutter.size - before
                    await self._retention.renew_when_due(lambda: PackedIds(cutter.joined_ids))
                if not batch:
                    return
                await self._send(batch, size, coming, is_plain=cutter.chunking is PLAIN)

        await task_group(*(work() for _ in range(MAX_CONCURRENT_BATCHES)))

    async def _send(
        self, batch: dict[bytes, bytes], size: int, coming: int, *, is_plain: bool
    ) -> None:
        needed = await self._target.check(list(batch))
        missing = [(name, chunk) for name, chunk in batch.items() if name in needed]
        if is_plain:
            chunks = await blocking.run(pack_all, missing)
        else:  # encrypted data does not compress
            chunks = [Chunk(name, Codec.RAW, len(chunk), chunk) for name, chunk in missing]
        # If the server already has some chunks, it may have more of the file, so the number of
        # remaining bytes is unknown.
        is_all = len(chunks) == len(batch)
        await self._target.send_chunks(chunks, coming=max(0, coming) if is_all else 0)
        self._bytes_done += size
        if self._progress is not None:
            self._progress(self._bytes_done, self._total)


def pack_all(chunks: Sequence[tuple[bytes, bytes]]) -> list[Chunk]:
    """Return chunks in the form in which they are sent; see `compress_chunk`."""
    return [compress_chunk(name, plain) for name, plain in chunks]


def compress_chunk(name: bytes, plain: bytes | memoryview) -> Chunk:
    """Return a chunk in the form in which it is sent: compressed if that saves space."""
    small = compress(plain)
    if small is None:
        return Chunk(name, Codec.RAW, len(plain), plain)
    return Chunk(name, Codec.ZSTD, len(plain), small)


def uncompressed_bytes(chunk: Chunk) -> bytes:
    """Return the plain bytes of a chunk from `compress_chunk`."""
    return (
        bytes(chunk.stored) if chunk.codec is Codec.RAW else decompress(chunk.stored, chunk.size)
    )
