"""Manages the free space on the disk of a mount.

    free space below      consequence
    ----------------      -----------
    3 reserves            uploaded files and cached blocks are evicted (`eviction`)
    2 reserves            the block cache does not grow
    1 reserve             writes wait for uploads, and pinned files are not downloaded
    half a reserve        writes to small files wait too

A write waits only while uploads make progress, and then fails with ``ENOSPC``.

Other programs can still fill the disk. The mount then shrinks its *ballast*, a file without
meaning, so that the ledger can record deletions and uploads.
"""

import asyncio
import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from aeorsync.device.folder.on_demand.state import MountBridge
from aeorsync.device.mount.cache import BlockCache
from aeorsync.device.mount.overlay import Overlay
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.disk_reserve import disk_reserve
from aeorsync.runtime.durable import write_all_at
from aeorsync.runtime.log import get_logger
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor, posix_error
from aeorsync.wire.limits import KIB, MIB

STALL_S = 30.0
"""Writers wait this long for each `_MIN_PROGRESS` bytes of uploads."""
_MIN_PROGRESS: Final = 256 * KIB
_MIN_FILE_SIZE: Final = 4 * KIB
_FORGET_STALL_S: Final = 3.0
"""After a pause of this length, a writer waits again instead of failing at once."""
_POLL_S: Final = 0.05
_MAINTENANCE_S: Final = 1.0
_SMALL_FILES_PER_RESERVE: Final = 16
_MAX_BALLAST: Final = 8 * MIB
_LEDGER_STEP: Final = 256 * KIB
_log = get_logger(__name__)


class _Shortage:
    """A period during which writers wait, and the progress of the uploads in it."""

    def __init__(self, now: float) -> None:
        self.checked_at = self.progressed_at = now
        self.is_reported = False
        self._done: dict[str, int] = {}
        self._new_bytes = 0

    def record(self, path: str, done: int) -> None:
        """Record a file's uploaded bytes. A file that is saved again and again counts once."""
        before = self._done.get(path, 0)
        self._done[path] = max(before, done)
        self._new_bytes += self._done[path] - before

    def is_stalled(self, now: float) -> bool:
        """Whether waiting has become pointless."""
        self.checked_at = now
        if self._new_bytes >= _MIN_PROGRESS:
            self._new_bytes, self.progressed_at, self.is_reported = 0, now, False
        return now - self.progressed_at >= STALL_S


class DiskSpace:
    """Decides whether bytes may be written to the backing folder. Belongs to one event loop.

    Attributes:
        file_bytes: The size of the synced local files that need not be local. Set by `eviction`.
    """

    def __init__(
        self, overlay: Overlay, cache: BlockCache, on_demand: MountBridge, ballast: Path
    ) -> None:
        self._overlay = overlay
        self._cache = cache
        self._on_demand = on_demand
        self._ballast = ballast
        self._reserve = disk_reserve(overlay.space().total)
        self._ballast_size = min(_MAX_BALLAST, self._reserve // 2)
        self._downloads: dict[int, int] = {}  # final sizes, by descriptor
        self._shortage: _Shortage | None = None
        self._waiting_sizes: list[int] = []
        self._pinned_bytes = 0
        self.file_bytes = 0

    def available(self) -> int:
        """Return how much can be written without waiting for an upload."""
        free = self._overlay.space().free
        return max(0, free + self._cache.size + self.file_bytes - self._reserve // 2)

    def bytes_to_evict(self) -> int:
        """Return how much eviction has to free. It is negative if the disk has space to spare."""
        free, wanted = self._free(), max([self._pinned_bytes, *self._waiting_sizes])
        return 3 * self._reserve + wanted * self._could_fit(wanted, free) - free

    def make_room_for_pinned(self, size: int) -> int:
        """Call `make_room` for the downloads of a pass, and have files evicted for the rest."""
        available = self.make_room(size)
        self._pinned_bytes = size if available < size else 0
        return available

    def make_room(self, size: int) -> int:
        """Evict cached blocks for ``size`` new bytes, and return how many bytes fit now."""
        if (free := self._free()) - size < 2 * self._reserve:
            self._cache.evict_bytes(2 * self._reserve + size * self._could_fit(size, free) - free)
            free = self._free()
        return free - self._reserve

    def has_room(self, size: int, file_size: int) -> bool:
        """Whether ``size`` new bytes fit now, in a file of ``file_size``."""
        return self.make_room(size) + self._reserve // 2 * self._is_small(file_size) >= size

    async def wait_for_room(self, size: int, file_size: int) -> None:
        """Wait until `has_room`. Raise ``ENOSPC`` if uploads do not make room."""
        if self.has_room(size, file_size):
            return
        self._waiting_sizes.append(size)
        self._on_demand.is_out_of_space = True
        try:
            while not self.has_room(size, file_size):
                self._require_progress()
                await asyncio.sleep(_POLL_S)
        finally:
            self._waiting_sizes.remove(size)
            self._on_demand.is_out_of_space = bool(self._waiting_sizes)

    @contextmanager
    def downloading(self, descriptor: int, size: int) -> Iterator[None]:
        """Count an open file as if it already had its final ``size``, during the block."""
        self._downloads[descriptor] = size
        try:
            yield
        finally:
            del self._downloads[descriptor]

    def record_evicted(self, path: str, size: int) -> None:
        """Record that a file was evicted, so that writers continue to wait."""
        self.file_bytes -= size
        if self._shortage is not None:
            self._shortage.record(path, max(size, _MIN_FILE_SIZE))

    def record_closed(self, written: int) -> None:
        """Record that a file was closed. After a large one, waiting is worthwhile again."""
        if not self._is_small(written):
            self._shortage = None

    def _could_fit(self, size: int, free: int) -> bool:
        """Whether evicting everything would make room. Otherwise the cache is worth more."""
        return free + self._cache.size + self.file_bytes - self._reserve >= size

    def _is_small(self, size: int) -> bool:
        return size <= self._reserve // _SMALL_FILES_PER_RESERVE

    def _free(self) -> int:
        space = self._overlay.space()
        if not space.total:  # the disk does not report its size
            return 1 << 62
        return space.free - sum(
            size - files.fstat(descriptor).st_size for descriptor, size in self._downloads.items()
        )

    def _require_progress(self) -> None:
        now, shortage = loop_time(), self._shortage
        if shortage is None or now - shortage.checked_at > _FORGET_STALL_S:
            shortage = self._shortage = _Shortage(now)
        if (context := self._on_demand.last_pass) is not None:
            for upload in context.transfers.uploads:
                shortage.record(upload.path, upload.bytes_done)
        if shortage.is_stalled(now):
            if not shortage.is_reported:
                _log.warning("the disk is full and no upload is freeing space, so writes fail")
            shortage.is_reported = True
            raise posix_error(errno.ENOSPC)

    # The ballast

    def make_room_for_ledger(self, *, is_deletion: bool) -> None:
        """Free a little space if the disk is full. Half of the ballast is only for deletions."""
        self.make_room(0)
        if (space := self._overlay.space()).total and space.usable < _LEDGER_STEP:
            kept = 0 if is_deletion else self._ballast_size // 2
            with suppress(OSError), FileDescriptor(files.open_to_update(self._ballast)) as ballast:
                if (size := files.fstat(ballast).st_size) > kept:
                    os.ftruncate(ballast, max(kept, size - _LEDGER_STEP))

    async def maintain(self) -> None:
        """React to the space that other programs take and free, until cancelled."""
        try:
            while True:
                self.make_room_for_ledger(is_deletion=False)
                await self._restore_ballast()
                await asyncio.sleep(_MAINTENANCE_S)
        finally:
            with suppress(OSError):
                files.remove(self._ballast)

    async def _restore_ballast(self) -> None:
        """Give the ballast its full size, if the disk has space for it."""
        with suppress(OSError):
            size = files.stat(self._ballast).st_size if self._ballast.exists() else 0
            if size < self._ballast_size <= self._free() // 2:
                await blocking.run(self._write_ballast)

    def _write_ballast(self) -> None:
        opened = files.open_to_update(self._ballast, create=True, private=True)
        with FileDescriptor(opened) as ballast:
            # Zeros would take no space on a disk that compresses.
            for start in range(0, self._ballast_size, _LEDGER_STEP):
                size = min(_LEDGER_STEP, self._ballast_size - start)
                write_all_at(ballast, [randomness.token_bytes(size)], start)
