"""Reads the content of online-only files from memory, the block cache or the server.

All readers of one content share its blocks, its transfers and the check of its hash. A *transfer*
fetches consecutive blocks, and runs for as long as a read or a read-ahead needs it. Its blocks go
to the cache and to a bounded buffer in memory, so read-ahead also works without the cache.

Reads, read-ahead and copies have separate connection limits, so none of them blocks another.
"""

import asyncio
import errno
from collections import OrderedDict
from collections.abc import Awaitable, Coroutine, Iterable, Iterator
from typing import Any, Final

from aeorsync.core.hashing import hasher
from aeorsync.device.mount.cache import BLOCK_SIZE, BlockCache, block_count, block_length
from aeorsync.device.mount.fetching import Connect, Fetcher, RemoteFile, Source, read_error
from aeorsync.runtime.concurrency.task_group import cancel_and_wait, loop_time
from aeorsync.runtime.durable import write_all_at
from aeorsync.runtime.log import get_logger
from aeorsync.wire.limits import KIB, MIB

__all__ = ["ContentReader", "FileReader", "RemoteFile"]

MAX_BUFFERED_BLOCKS: Final = 64 * MIB // BLOCK_SIZE
MAX_WINDOW_BLOCKS: Final = 16 * MIB // BLOCK_SIZE
_READ_CONNECTIONS: Final = 8
_READ_AHEAD_CONNECTIONS: Final = 4
_COPY_CONNECTIONS: Final = 3
_SEQUENTIAL_SIZE: Final = 256 * KIB
"""Read-ahead begins after this many bytes were read in sequence."""
_REORDER_BLOCKS: Final = 8
"""How far the kernel's concurrent requests for a sequential read may be out of order."""
_ACTIVE_S: Final = 5.0
"""For this long after its last read-ahead, a reader has a share of the buffer."""
_HASH_MISMATCH: Final = "its content does not match its hash; the cached blocks were removed"

log = get_logger(__name__)

Block = bytes | memoryview


class ContentReader:
    """Reads remote files through a cache. Used on one event loop."""

    def __init__(self, connect: Connect, cache: BlockCache) -> None:
        self._shared = _Shared(Fetcher(connect), cache)
        self._copy_slots = asyncio.Semaphore(_COPY_CONNECTIONS)

    def open(self, file: RemoteFile) -> FileReader:
        """Return a reader for a file, without any I/O. The caller must close it."""
        shared, key = self._shared, (file.content, file.size)
        content = shared.contents.get(key)
        if content is None:
            content = shared.contents[key] = _Content(shared, file)
        return FileReader(shared, content, file)

    def is_cached(self, file: RemoteFile) -> bool:
        """Return whether all blocks of a file are in the cache."""
        return self._shared.cache.is_complete(file.content, file.size)

    async def copy_to(self, file: RemoteFile, descriptor: int) -> None:
        """Write a whole file to the start of an open file, without adding to the cache.

        Raises:
            OSError: ``EIO`` if the content is unavailable or wrong, or the error of a write.
        """
        source = Source()
        try:
            for _ in range(2):
                if await self._copy(source, file, descriptor) == file.content:
                    return
                self._shared.cache.discard(file.content, file.size)
        finally:
            await self._shared.fetcher.release(source)
        raise read_error(file, _HASH_MISMATCH)

    async def close(self) -> None:
        """Stop all transfers. Reads that wait for them fail."""
        self._shared.is_closed = True
        await cancel_and_wait(list(self._shared.tasks))
        await self._shared.fetcher.close()

    async def _copy(self, source: Source, file: RemoteFile, descriptor: int) -> bytes:
        """Write a file once, and return the hash of what was written."""
        cache, digest = self._shared.cache, hasher()

        def write(number: int, data: Block) -> None:
            digest.update(data)
            write_all_at(descriptor, [data], number * BLOCK_SIZE)

        number, count = 0, block_count(file.size)
        while number < count:
            data = cache.get(file.content, number, block_length(file.size, number))
            if data is None:
                # Copies take turns after each range, so that a large one does not block others.
                following = range(number + 1, min(number + MAX_WINDOW_BLOCKS, count))
                run = next(_runs([number, *cache.missing(file.content, following)]))
                await self._shared.fetcher.fetch(source, file, run, self._copy_slots, write)
                number = run.stop
            else:
                write(number, data)
                number += 1
                await asyncio.sleep(0)
        return digest.digest()


class FileReader:
    """Reads one open file, and reads ahead while the reads are sequential.

    Attributes:
        file: Where to fetch from. It may be replaced by a file with the same content.
    """

    def __init__(self, shared: _Shared, content: _Content, file: RemoteFile) -> None:
        self.file = file
        self._shared = shared
        self._content = content
        self._position = 0  # the end of the furthest read of the current sequence
        self._sequence_size = 0
        self._ahead = 0  # the first block that read-ahead has not considered
        self._behind = 0  # the first block of the sequence that may still be in memory
        self._transfers: set[_Transfer] = set()
        self._is_closed = False
        content.readers += 1

    def read(self, offset: int, size: int) -> Block | Awaitable[Block]:
        """Return bytes of the file, or an awaitable for them if the server is needed.

        The result is short only at the end of the file.

        Raises:
            OSError: ``EIO`` if the content is unavailable or wrong.
        """
        content, stop = self._content, min(offset + size, self.file.size)
        if offset >= stop:
            return b""
        content.raise_if_wrong()
        first, end = offset // BLOCK_SIZE, block_count(stop)
        is_sequential = self._track(offset, stop)
        if end == content.count and self._sequence_size > stop - offset:
            first = content.first_block_to_verify(first)
        numbers = range(first, end)
        blocks = {number: data for number in numbers if (data := content.get(number)) is not None}
        content.raise_if_wrong()
        missing = [number for number in numbers if number not in blocks]
        if any(number not in content.pending for number in missing):
            self._ahead = 0  # what was read ahead has been evicted, or has failed
        transfers = content.request(self.file, missing, self._shared.read_slots)
        if is_sequential:
            self._read_ahead(end)
            self._drop_behind(first - _REORDER_BLOCKS)
        if not missing:
            return _cut(blocks, offset, stop)
        return _Read(blocks, set(missing), offset, stop, transfers).result

    def close(self) -> None:
        """Stop reading ahead. Reads in progress continue."""
        if not self._is_closed:
            self._is_closed = True
            self._stop_reading_ahead()
            self._content.readers -= 1
            self._content.release_if_unused()

    def _track(self, offset: int, stop: int) -> bool:
        """Record a read, and return whether it continues a sequence worth reading ahead."""
        tolerance = min(_REORDER_BLOCKS * BLOCK_SIZE, 2 * (stop - offset) + self._sequence_size)
        if abs(offset - self._position) > tolerance:
            self._stop_reading_ahead()
            self._position, self._sequence_size = offset, 0
            self._ahead = self._behind = offset // BLOCK_SIZE
        is_sequential = self._sequence_size >= _SEQUENTIAL_SIZE
        self._sequence_size += max(0, stop - max(offset, self._position))
        self._position = max(self._position, stop)
        return is_sequential and not self._is_closed

    def _read_ahead(self, start: int) -> None:
        shared, content = self._shared, self._content
        window = min(2 * self._sequence_size // BLOCK_SIZE, shared.window_limit)
        wanted = range(max(start, self._ahead), min(start + window, content.count))
        if not wanted or self._ahead - start > window // 2:
            return
        shared.share_buffer_with(self)
        missing = content.missing(wanted)
        if missing and shared.read_ahead_slots.locked():
            return  # a read must not have to wait for a queued read-ahead
        self._ahead = wanted.stop
        self._transfers = {one for one in self._transfers if one.remaining}
        transfers = content.request(self.file, missing, shared.read_ahead_slots)
        for transfer in transfers - self._transfers:
            transfer.users += 1
            self._transfers.add(transfer)

    def _drop_behind(self, stop: int) -> None:
        if self._content.readers == 1:
            for number in range(self._behind, stop):
                self._content.unbuffer(number)
        self._behind = max(self._behind, stop)

    def _stop_reading_ahead(self) -> None:
        self._shared.streaming.pop(self, None)
        while self._transfers:
            self._transfers.pop().release()


class _Shared:
    """What all readers share."""

    def __init__(self, fetcher: Fetcher, cache: BlockCache) -> None:
        self.fetcher = fetcher
        self.cache = cache
        self.contents: dict[tuple[bytes, int], _Content] = {}
        self.buffered: OrderedDict[tuple[_Content, int], None] = OrderedDict()  # oldest first
        self.streaming: dict[FileReader, float] = {}  # by the time of the last read-ahead
        self.read_slots = asyncio.Semaphore(_READ_CONNECTIONS)
        self.read_ahead_slots = asyncio.Semaphore(_READ_AHEAD_CONNECTIONS)
        self.tasks: set[asyncio.Task[None]] = set()
        self.is_closed = False

    @property
    def window_limit(self) -> int:
        """The number of blocks that each reader may read ahead without displacing another's."""
        return min(MAX_WINDOW_BLOCKS, MAX_BUFFERED_BLOCKS // 2 // max(1, len(self.streaming)))

    def share_buffer_with(self, reader: FileReader) -> None:
        now = loop_time()
        self.streaming = {one: at for one, at in self.streaming.items() if now - at < _ACTIVE_S}
        self.streaming[reader] = now

    def start(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        task = asyncio.create_task(work)
        self.tasks.add(task)
        task.add_done_callback(self.tasks.discard)
        if self.is_closed:
            task.cancel()
        return task


class _Content:
    """The blocks and transfers of a content that is open."""

    def __init__(self, shared: _Shared, file: RemoteFile) -> None:
        self.count = block_count(file.size)
        self.readers = 0
        self.pending: dict[int, _Transfer] = {}
        self.source = Source()
        self._shared = shared
        self._file = file
        self._blocks: dict[int, Block] = {}
        self._hasher = hasher()
        self._hashed = 0  # the number of leading blocks that the hasher has seen
        self._is_wrong = False

    def raise_if_wrong(self) -> None:
        """Keep failing after a mismatch, or a repeated last read would conceal it."""
        if self._is_wrong:
            raise OSError(errno.EIO, _HASH_MISMATCH, self._file.path)

    def first_block_to_verify(self, first: int) -> int:
        """Return where a read of the last block must begin if it has overtaken earlier reads."""
        return self._hashed if 0 < first - self._hashed <= _REORDER_BLOCKS else first

    def get(self, number: int) -> Block | None:
        """Return a block from memory or the cache."""
        data = self._blocks.get(number)
        if data is None and number not in self.pending:
            length = block_length(self._file.size, number)
            data = self._shared.cache.get(self._file.content, number, length)
            if data is not None:
                self._buffer(number, data)
        return data

    def missing(self, numbers: range) -> list[int]:
        """Return the blocks that are neither in memory nor in the cache."""
        uncached = self._shared.cache.missing(self._file.content, numbers)
        return [number for number in uncached if number not in self._blocks]

    def request(
        self, file: RemoteFile, numbers: list[int], slots: asyncio.Semaphore
    ) -> set[_Transfer]:
        """Return the transfers that bring some blocks, starting those that are needed."""
        for run in _runs([number for number in numbers if number not in self.pending]):
            transfer = _Transfer(self._shared, self, file, run, slots)
            self.pending.update(dict.fromkeys(run, transfer))
        return {self.pending[number] for number in numbers}

    def add(self, number: int, data: bytes) -> None:
        """Keep a block that was fetched."""
        self._buffer(number, data)
        self.raise_if_wrong()
        self._shared.cache.put(self._file.content, number, data)

    def unbuffer(self, number: int) -> None:
        """Drop a block from memory."""
        if self._blocks.pop(number, None) is not None:
            del self._shared.buffered[self, number]

    def release_if_unused(self) -> None:
        """Free the memory and the download once no reader and no transfer is left."""
        if not self.readers and not self.pending:
            self._unregister()
            for number in list(self._blocks):
                self.unbuffer(number)
            self._shared.start(self._release_source())

    async def _release_source(self) -> None:
        async with self.source.lock:  # a cancelled transfer may still hold the download
            await self._shared.fetcher.release(self.source)

    def _unregister(self) -> None:
        key = self._file.content, self._file.size
        if self._shared.contents.get(key) is self:
            del self._shared.contents[key]

    def _buffer(self, number: int, data: Block) -> None:
        buffered = self._shared.buffered
        self._blocks[number] = data
        buffered[self, number] = None
        if number == self._hashed:
            self._continue_hashing()
        if len(buffered) > MAX_BUFFERED_BLOCKS:
            content, oldest = next(iter(buffered))
            content.unbuffer(oldest)

    def _continue_hashing(self) -> None:
        while (data := self._blocks.get(self._hashed)) is not None:
            self._hasher.update(data)
            self._hashed += 1
        if self._hashed == self.count and self._hasher.digest() != self._file.content:
            self._is_wrong = True
            self._unregister()  # the next reader starts afresh
            self._shared.cache.discard(self._file.content, self._file.size)
            read_error(self._file, _HASH_MISMATCH)


class _Transfer:
    """Fetches consecutive blocks for the reads and readers that use it."""

    def __init__(
        self,
        shared: _Shared,
        content: _Content,
        file: RemoteFile,
        numbers: range,
        slots: asyncio.Semaphore,
    ) -> None:
        self.remaining = numbers
        self.users = 0
        self.reads: set[_Read] = set()
        self._content = content
        self._file = file
        self._task = shared.start(
            shared.fetcher.fetch(content.source, file, numbers, slots, self._deliver)
        )
        self._task.add_done_callback(self._on_done)

    def release(self) -> None:
        """Remove one user, and stop if it was the last."""
        self.users -= 1
        if not self.users and self.remaining:
            self._task.cancel()
            self._abandon()

    def _deliver(self, number: int, data: bytes) -> None:
        if not self.remaining:
            return  # it was stopped
        self._content.add(number, data)
        self.remaining = self.remaining[1:]
        del self._content.pending[number]
        for read in self.reads:
            read.accept(number, data)
        if not self.remaining:
            self._content.release_if_unused()

    def _on_done(self, task: asyncio.Task[None]) -> None:
        error = None if task.cancelled() else task.exception()
        if not self.remaining:
            return
        if error is not None and not isinstance(error, OSError):
            log.error("cannot read a file", path=self._file.path, exc_info=error)
        cause = error.strerror if isinstance(error, OSError) else "the transfer was stopped"
        for read in self.reads:
            read.fail_if_waiting(self.remaining, OSError(errno.EIO, cause, self._file.path))
        self._abandon()

    def _abandon(self) -> None:
        for number in self.remaining:
            del self._content.pending[number]
        self.remaining = range(0)
        self._content.release_if_unused()


class _Read:
    """A read that waits for blocks from transfers."""

    def __init__(
        self,
        blocks: dict[int, Block],
        missing: set[int],
        offset: int,
        stop: int,
        transfers: set[_Transfer],
    ) -> None:
        self.result: asyncio.Future[Block] = asyncio.get_running_loop().create_future()
        self._blocks = blocks
        self._missing = missing
        self._offset = offset
        self._stop = stop
        self._transfers = transfers
        for transfer in transfers:
            transfer.users += 1
            transfer.reads.add(self)
        self.result.add_done_callback(self._on_done)

    def accept(self, number: int, data: Block) -> None:
        """Take a block if this read needs it."""
        if number in self._missing and not self.result.done():
            self._missing.remove(number)
            self._blocks[number] = data
            if not self._missing:
                self.result.set_result(_cut(self._blocks, self._offset, self._stop))

    def fail_if_waiting(self, numbers: range, error: OSError) -> None:
        """Fail if this read needs one of the blocks that will not arrive."""
        if not self.result.done() and any(number in numbers for number in self._missing):
            self.result.set_exception(error)

    def _on_done(self, _: object) -> None:
        for transfer in self._transfers:
            transfer.reads.remove(self)
            transfer.release()


def _cut(blocks: dict[int, Block], offset: int, stop: int) -> Block:
    """Return a range of a file from its blocks, without copying if it lies within one."""
    parts = []
    for number in range(offset // BLOCK_SIZE, block_count(stop)):
        base = number * BLOCK_SIZE
        parts.append(memoryview(blocks[number])[max(0, offset - base) : stop - base])
    return parts[0] if len(parts) == 1 else b"".join(parts)


def _runs(numbers: Iterable[int]) -> Iterator[range]:
    """Group ascending numbers into ranges of consecutive ones."""
    run = range(0)
    for number in numbers:
        if run and number != run.stop:
            yield run
            run = range(0)
        run = range(run.start if run else number, number + 1)
    if run:
        yield run
