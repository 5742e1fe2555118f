"""Keeps blocks of remote files on disk, and evicts the least recently used ones.

Up to 32 consecutive blocks share a sparse *segment* file, named after the content hash and the
segment's number. Segments are the unit of eviction, which keeps the index in memory small.

    32 bytes     one flag for each block: 1 if it is present
    32 slots     a checksum of the block's key and data, followed by the data

The files alone decide what is cached; the index only accounts for space. Nothing is synced,
because a block that fails its checksum is fetched again. No disk error reaches the caller. The
cache leaves two reserves of the disk free (`space`).
"""

import asyncio
import os
import re
from collections import OrderedDict
from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.core.hashing import hasher
from aeorsync.runtime import blocking
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.disk_reserve import disk_reserve
from aeorsync.runtime.durable import write_all_at
from aeorsync.runtime.log import get_logger
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.wire.limits import KIB

BLOCK_SIZE: Final = 128 * KIB
_SEGMENT_BLOCKS: Final = 32
_CHECKSUM_SIZE: Final = 16
_PRESENT: Final = b"\1"
_SEGMENT_NAME: Final = re.compile(r"[0-9a-f]{64}-[0-9]+")
_PAGE_SIZE: Final = 4 * KIB
_SECTOR_SIZE: Final = 512
_USE_RESOLUTION_NS: Final = 60 * 10**9
"""A segment's last use is saved as its modification time, at most once in this period."""

log = get_logger(__name__)


class _Segment(msgspec.Struct, gc=False):
    disk_size: int
    used_ns: int


def block_count(size: int) -> int:
    """Return the number of blocks in a file."""
    return -(-size // BLOCK_SIZE)


def block_length(size: int, number: int) -> int:
    """Return the length of one block of a file."""
    return min(BLOCK_SIZE, size - number * BLOCK_SIZE)


class BlockCache:
    """The cached blocks in one directory, by content hash and number. Used on one event loop."""

    def __init__(self, directory: Path, limit: int, clock: WallClock | None = None) -> None:
        self._directory = directory
        self._prefix = f"{directory}{os.sep}"
        self._limit = limit
        self._allowed = limit
        self._clock = clock or SystemClock()
        self._segments: OrderedDict[str, _Segment] = OrderedDict()  # least recently used first
        self._size = 0
        self._is_failing = False

    @property
    def size(self) -> int:
        """The bytes that the blocks occupy on disk."""
        return self._size

    @property
    def limit(self) -> int:
        """The most bytes that the blocks and the unpinned local files may occupy together."""
        return self._limit

    @property
    def oldest_use_ns(self) -> int | None:
        """When the least recently used block was used, or None if the cache is empty."""
        return next((segment.used_ns for segment in self._segments.values()), None)

    async def load(self) -> None:
        """Add the blocks of earlier runs to the index. The cache can be used meanwhile."""
        segments, size = await blocking.run(_scan, self._directory)
        for name, segment in self._segments.items():
            if (scanned := segments.pop(name, None)) is not None:
                size -= scanned.disk_size
            segments[name] = segment
        self._segments = segments
        self._size += size
        while self._size > self._allowed:
            self.evict_oldest()
            await asyncio.sleep(0)

    def disable(self) -> None:
        """Lower the limit to 0, which removes all blocks."""
        self._limit = self._allowed = 0
        self._trim()

    def reserve(self, size: int) -> None:
        """Leave ``size`` bytes of the limit, but at most half of it, to other files."""
        self._allowed = self._limit - min(size, self._limit // 2)
        self._trim()

    def evict_oldest(self) -> None:
        """Remove the least recently used blocks, if there are any."""
        if self._segments:
            self._remove(next(iter(self._segments)))

    def evict_bytes(self, size: int) -> bool:
        """Remove the least recently used blocks of ``size`` bytes; return whether it had them."""
        target = self._size - size
        while self._segments and self._size > target:
            self.evict_oldest()
        return self._size <= target

    def discard(self, content: bytes, size: int) -> None:
        """Remove all blocks of a file."""
        for number in range(0, block_count(size), _SEGMENT_BLOCKS):
            self._remove(_segment_name(content, number))

    def missing(self, content: bytes, numbers: range) -> list[int]:
        """Return those blocks that are not cached. `get` may still find another one damaged."""
        found: list[int] = []
        first = numbers.start - numbers.start % _SEGMENT_BLOCKS
        for base in range(first, numbers.stop, _SEGMENT_BLOCKS):
            flags = self._read_flags(_segment_name(content, base))
            wanted = range(max(base, numbers.start), min(base + _SEGMENT_BLOCKS, numbers.stop))
            found += (one for one in wanted if flags[one - base : one - base + 1] != _PRESENT)
        return found

    def has_start(self, content: bytes) -> bool:
        """Return whether a block near the start of a file is cached. Thread-safe."""
        return _segment_name(content, 0) in self._segments

    def is_complete(self, content: bytes, size: int) -> bool:
        """Return whether all blocks of a file are cached."""
        count = block_count(size)
        return not any(
            self.missing(content, range(base, min(base + _SEGMENT_BLOCKS, count)))
            for base in range(0, count, _SEGMENT_BLOCKS)
        )

    def get(self, content: bytes, number: int, length: int) -> memoryview | None:
        """Return a block of a known length, or None if it is missing or damaged."""
        name, slot = _segment_name(content, number), number % _SEGMENT_BLOCKS
        try:
            descriptor = files.open_to_read(self._prefix + name)
        except FileNotFoundError:
            self._forget(name)
            return None
        except OSError:
            return None
        try:
            if files.read_at(descriptor, 1, slot) != _PRESENT:
                return None
            stored = files.read_at(descriptor, _CHECKSUM_SIZE + length, _slot_offset(slot))
            data = memoryview(stored)[_CHECKSUM_SIZE:]
            if len(data) == length and stored.startswith(_checksum(content, number, data)):
                self._record_use(name, descriptor)
                return data
        except OSError:
            pass  # an unreadable block counts as damaged
        finally:
            os.close(descriptor)
        self._remove(name)
        return None

    def put(self, content: bytes, number: int, data: bytes) -> None:
        """Store a block, unless the limit or the disk does not allow it."""
        if len(data) >= self._allowed or not self._make_room(len(data)):
            return
        name, slot = _segment_name(content, number), number % _SEGMENT_BLOCKS
        try:
            self._write(name, slot, _checksum(content, number, data), data)
        except OSError as error:
            if not self._is_failing:
                log.warning("cannot write to the cache; reads bypass it", error=str(error))
            self._is_failing = True
            self._remove(name)
        else:
            self._is_failing = False
            self._trim()

    def _make_room(self, size: int) -> bool:
        try:
            space = volumes.space(self._directory)
        except OSError:
            return True  # the first write creates the directory
        return not space.total or self.evict_bytes(
            2 * disk_reserve(space.total) + size - space.free
        )

    def _write(self, name: str, slot: int, checksum: bytes, data: bytes) -> None:
        path = self._prefix + name
        try:
            descriptor = files.open_to_update(path, create=True, private=True)
        except FileNotFoundError:
            self._segments.clear()
            self._size = 0
            _make_private_directory(self._directory)
            descriptor = files.open_to_update(path, create=True, private=True)
        try:
            write_all_at(descriptor, [checksum, data], _slot_offset(slot))
            write_all_at(descriptor, [_PRESENT], slot)
            disk_size = _disk_size(files.fstat(descriptor))
        finally:
            os.close(descriptor)
        self._add(name, _Segment(disk_size, self._clock.now_ns()))

    def _read_flags(self, name: str) -> bytes:
        try:
            with FileDescriptor(files.open_to_read(self._prefix + name)) as descriptor:
                return files.read_at(descriptor, _SEGMENT_BLOCKS, 0)
        except OSError:
            return b""

    def _record_use(self, name: str, descriptor: int) -> None:
        now = self._clock.now_ns()
        segment = self._segments.get(name) or _Segment(_disk_size(files.fstat(descriptor)), 0)
        if now // _USE_RESOLUTION_NS != segment.used_ns // _USE_RESOLUTION_NS:
            with suppress(OSError):
                files.set_times(descriptor, now)
        self._add(name, _Segment(segment.disk_size, now))

    def _add(self, name: str, segment: _Segment) -> None:
        self._forget(name)
        self._segments[name] = segment
        self._size += segment.disk_size

    def _forget(self, name: str) -> None:
        if (segment := self._segments.pop(name, None)) is not None:
            self._size -= segment.disk_size

    def _remove(self, name: str) -> None:
        self._forget(name)
        with suppress(OSError):
            files.remove(self._prefix + name)

    def _trim(self) -> None:
        while self._size > self._allowed:
            self.evict_oldest()


def _segment_name(content: bytes, number: int) -> str:
    return f"{content.hex()}-{number // _SEGMENT_BLOCKS}"


def _slot_offset(slot: int) -> int:
    return _SEGMENT_BLOCKS + slot * (_CHECKSUM_SIZE + BLOCK_SIZE)


def _checksum(content: bytes, number: int, data: bytes | memoryview) -> bytes:
    # With the data first, BLAKE3 works on aligned input, which is faster.
    return hasher().update(data).update(content + number.to_bytes(8)).digest(_CHECKSUM_SIZE)


def _disk_size(found: os.stat_result) -> int:
    # Some file systems report no sectors for data that they have not yet written.
    size = max(getattr(found, "st_blocks", 0) * _SECTOR_SIZE, min(found.st_size, BLOCK_SIZE), 1)
    return -(-size // _PAGE_SIZE) * _PAGE_SIZE


def _make_private_directory(path: Path) -> None:
    if not path.parent.exists():
        _make_private_directory(path.parent)
    files.make_directory(path, private=True)


def _scan(directory: Path) -> tuple[OrderedDict[str, _Segment], int]:
    """Return the segments in a directory, least recently used first, and their total size."""
    found: list[tuple[str, _Segment]] = []
    with suppress(OSError), os.scandir(directory) as entries:
        for entry in entries:
            blocking.raise_if_cancelled()
            if _SEGMENT_NAME.fullmatch(entry.name):
                with suppress(OSError):
                    stat = files.stat(entry.path)
                    found.append((entry.name, _Segment(_disk_size(stat), stat.st_mtime_ns)))
    found.sort(key=lambda item: item[1].used_ns)
    return OrderedDict(found), sum(segment.disk_size for _, segment in found)
