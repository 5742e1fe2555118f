"""Determines how much of the disk a node may still fill.

    files       are rejected before the disk is full; the error says how much is free
    database    may use the remaining space, and then the `ReserveFile`

Deletions, local records and garbage collection therefore still work, and can free space, on a disk
that is too full for files. Thread-safe.
"""

import errno
import os
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import wraps
from pathlib import Path
from typing import Concatenate, Final, Protocol

import msgspec

from aeorsync.core.plurals import format_size
from aeorsync.errors import DiskFullError, UnavailableError
from aeorsync.runtime import clock
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.disk_reserve import NO_METADATA_SPACE
from aeorsync.runtime.log import get_logger
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import FileDescriptor

MIN_FREE_BYTES: Final = 64 << 20
"""Bytes that files leave free; less on a small disk (`DiskUsage.cap_for_small_disk`)."""
NO_SPACE_REASON: Final = "not enough space on the disk of this node"
_CREDIT: Final = 8 << 20
"""Bytes that files may take before the free space is checked again."""
_STEPS: Final = 8
_QUOTA_BACKOFF_S: Final = 5.0
_MAX_QUOTA_BACKOFF_S: Final = 600.0
"""Initial and maximum seconds for which a suspected quota is assumed. See `record_full_disk`."""
_RELEASE_POLL_S: Final = 0.2
_MAX_RELEASE_POLLS: Final = 25
_ADVICE: Final = (
    "the node keeps its files and their last good versions, and accepts uploads again once an"
    " administrator frees space (see aeorsync status and docs/guide/troubleshooting.md)"
)
_log = get_logger(__name__)
RESERVE_BYTES: Final = 16 << 20
SMALL_DISK_DIVISOR: Final = 32
"""On a small disk, the reserve is the disk's size divided by this."""
_PARTS: Final = 4
"""Number of parts in which the reserve is released."""
FULL: Final = {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}
"""The errno values for a full disk, an exceeded quota, and a file over the size limit."""
_UNLIMITED: Final = 1 << 62
_PROBE: Final = 64 << 10


class StorageSpace:
    """Unlimited space, for a store in memory; the base class of `DiskSpace`."""

    def __init__(self) -> None:
        # Whether a write or file was rejected for lack of space, or chunks were marked as unneeded
        # with `Store.release_chunks`, since the last garbage collection.
        self.is_under_pressure = False

    def available_bytes(self) -> int:
        """Return the number of bytes that files may still take."""
        return sys.maxsize

    def total(self) -> int:
        """Return the size of the disk in bytes."""
        return sys.maxsize

    def measure_free_bytes(self) -> int:
        """Return the disk's free space once it has finished all deletions. May take seconds."""
        return sys.maxsize

    def claim_bytes(self, size: int) -> None:
        """Raise `DiskFullError` unless there is space for the next ``size`` bytes of files."""

    def require(self, size: int) -> None:
        """Raise `DiskFullError` unless a whole file fits, before a client sends it."""
        self._require_fit(size, self.available_bytes())

    def _require_fit(self, size: int, available: int) -> None:
        if size > available:
            self.is_under_pressure = True
            raise DiskFullError(
                f"{no_space_message(size, available)}; {_ADVICE}; nothing was changed"
            )

    def run_with_reserve[T](self, work: Callable[[], T]) -> T:
        """Run ``work``, which writes to the database and changes nothing if it fails.

        On a full disk, `DiskSpace` runs it again with a part of the reserve.
        """
        return work()

    def maintain_reserve(self) -> None:
        """Restore the reserve if there is space. Call this regularly."""

    @property
    def is_low(self) -> bool:
        """Whether there is no space left for files, or `is_under_pressure` is set."""
        return self.is_under_pressure or not self.available_bytes()


class DiskSpace(StorageSpace):
    """The disk space that one data folder may use."""

    def __init__(self, folder: Path, wall: WallClock) -> None:
        super().__init__()
        # Called after a part of the reserve was given to the database.
        self.on_reserve_released: Callable[[], object] = lambda: None
        # Called when the reserve is exhausted; frees other space and returns the bytes freed.
        self.on_reserve_exhausted: Callable[[], int] = lambda: 0
        self._folder = folder
        self._wall = wall
        self._reserve = ReserveFile(folder)
        self._lock = threading.Lock()
        self._maintains_reserve = False
        self._credit = 0
        self._over_quota_bytes = 0
        self._over_quota_until = 0.0
        self._quota_backoff_s = _QUOTA_BACKOFF_S

    def available_bytes(self) -> int:
        return self._compute_available(
            self._over_quota_bytes if self._wall.monotonic() < self._over_quota_until else 0
        )

    def total(self) -> int:
        return DiskUsage.for_folder(self._folder).total

    def measure_free_bytes(self) -> int:
        with suppress(OSError), FileDescriptor(files.open_directory(self._folder)) as folder:
            volumes.sync(folder)  # btrfs releases the blocks of a deleted file at its next commit
        free = DiskUsage.for_folder(self._folder).free
        for _ in range(_MAX_RELEASE_POLLS):  # XFS releases them in the background
            clock.sleep(_RELEASE_POLL_S)
            earlier, free = free, DiskUsage.for_folder(self._folder).free
            if free <= earlier:
                break
        return free

    def _compute_available(self, over_quota: int) -> int:
        disk = DiskUsage.for_folder(self._folder)
        missing = self._reserve.missing if self._maintains_reserve else 0
        return max(0, disk.free - over_quota - missing - disk.cap_for_small_disk(MIN_FREE_BYTES))

    def claim_bytes(self, size: int) -> None:
        if size > self._credit:
            self._credit = 0
            # Ignore a suspected quota here, because the write shows whether it still applies.
            self._require_fit(size, self._compute_available(0))
            self._require_metadata_space()
            self._credit = max(size, min(_CREDIT, self.compaction_step_bytes()))
        self._credit -= size

    def _require_metadata_space(self) -> None:
        """Leave the last of the disk's metadata space to deletions and compaction."""
        with suppress(OSError), FileDescriptor(files.open_directory(self._folder)) as folder:
            if volumes.lacks_metadata_space(folder):
                raise DiskFullError(f"{NO_SPACE_REASON}: {NO_METADATA_SPACE}; nothing was changed")

    def compaction_step_bytes(self) -> int:
        """Return the number of bytes that compaction may copy at a time."""
        return DiskUsage.for_folder(self._folder).cap_for_small_disk(MIN_FREE_BYTES) // _STEPS

    def record_full_disk(self) -> None:
        """Record that the system refused a write for lack of space."""
        self.is_under_pressure = True
        self._credit = 0
        if self._compute_available(0):
            # The disk has free space, so most likely a quota refused the write. Quotas cannot be
            # read. For a while, only space that becomes free from now on counts as free.
            self._over_quota_bytes = DiskUsage.for_folder(self._folder).free
            self._over_quota_until = self._wall.monotonic() + self._quota_backoff_s
            self._quota_backoff_s = min(2 * self._quota_backoff_s, _MAX_QUOTA_BACKOFF_S)

    # The reserve

    def maintain_reserve(self) -> None:
        self._maintains_reserve = True
        with self._lock:
            disk, missing = DiskUsage.for_folder(self._folder), self._reserve.missing
            if missing and disk.free > missing + disk.cap_for_small_disk(MIN_FREE_BYTES) // 2:
                self._reserve.grow()

    def restore_reserve_on_close(self) -> None:
        """Restore the reserve using the space freed by closing the database."""
        if self._maintains_reserve:
            with self._lock:
                self._reserve.grow()

    def run_with_reserve[T](self, work: Callable[[], T]) -> T:
        """Run ``work``. While the disk is full, release part of the reserve and retry."""
        while True:
            try:
                return work()
            except (UnavailableError, OSError) as error:
                if not self._is_lack_of_space(error) or not self._make_room():
                    raise

    def _make_room(self) -> bool:
        """Free some space for the database, and return whether that was possible."""
        try:
            return self._release_reserve() or bool(self.on_reserve_exhausted())
        except OSError:  # on btrfs, even truncating a file needs space
            return False

    def _is_lack_of_space(self, error: Exception) -> bool:
        if isinstance(error, DiskFullError) or (isinstance(error, OSError) and is_full(error)):
            return True
        with self._lock:
            # For a write that a quota refused, SQLite reports only a general error.
            return isinstance(error, UnavailableError) and self._reserve.probe_disk_full()

    def _release_reserve(self) -> bool:
        with self._lock:
            if not self._reserve.release_part():
                return False
        _log.warning("the disk is full: the database is using its reserve", disk=str(self._folder))
        self.on_reserve_released()
        return True


class _HasSpace(Protocol):
    @property
    def disk_space(self) -> StorageSpace: ...


def may_use_reserve[S: _HasSpace, **P, T](
    method: Callable[Concatenate[S, P], T],
) -> Callable[Concatenate[S, P], T]:
    """Let a store method use the reserve. The method must change nothing if it fails."""

    @wraps(method)
    def call(self: S, /, *args: P.args, **options: P.kwargs) -> T:
        return self.disk_space.run_with_reserve(lambda: method(self, *args, **options))

    return call


def is_full(error: OSError) -> bool:
    """Whether the system refused a write for lack of space."""
    return error.errno in FULL


def disk_write_error(error: OSError, kept: str = "nothing was changed") -> UnavailableError:
    """Return the error for a failed disk write."""
    kind = DiskFullError if is_full(error) else UnavailableError
    return kind(f"the disk refused a write: {error.strerror}; {kept}")


def no_space_message(size: int, available: int) -> str:
    """Return the message for a file of ``size`` bytes when only ``available`` bytes are free."""
    return (
        f"{NO_SPACE_REASON}: {format_size(size)} needed, {format_size(available)} free for files"
    )


class DiskUsage(msgspec.Struct, frozen=True):
    """The total size of a file system and the space available to ordinary users, in bytes."""

    total: int
    free: int

    @classmethod
    def for_folder(cls, folder: Path) -> DiskUsage:
        """Return the file system of a folder."""
        try:
            found = volumes.space(folder)
        except OSError:
            return cls(_UNLIMITED, _UNLIMITED)  # the next write reports the problem
        return cls(found.total, found.free)

    def cap_for_small_disk(self, max_bytes: int) -> int:
        """Return ``max_bytes``, capped at the disk's size divided by `SMALL_DISK_DIVISOR`."""
        return min(max_bytes, self.total // SMALL_DISK_DIVISOR)


class ReserveFile:
    """The reserve file of one data folder.

    Other programs may fill the disk completely. The file is then truncated in steps, and the
    database uses the freed space. A running node restores the file as soon as space is available.
    Not thread-safe: `DiskSpace` locks it.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._path = folder / "reserve"

    @property
    def size(self) -> int:
        """Size of the reserve now, in bytes."""
        try:
            return self._path.stat().st_size
        except OSError:
            return 0

    @property
    def missing(self) -> int:
        """Bytes that the reserve lacks."""
        return max(
            0, DiskUsage.for_folder(self._folder).cap_for_small_disk(RESERVE_BYTES) - self.size
        )

    def grow(self) -> None:
        """Grow the reserve by the missing bytes or, failing that, by 1/2, 1/4 or 1/8 of them."""
        held, missing = self.size, self.missing
        for part in range(_PARTS if missing else 0):
            with suppress(OSError):
                self._resize(held, held + (missing >> part))
                return

    def release_part(self) -> bool:
        """Release one part of the reserve. Return False if nothing is left."""
        held = self.size
        if held:
            part = DiskUsage.for_folder(self._folder).cap_for_small_disk(RESERVE_BYTES) // _PARTS
            self._resize(held, max(0, held - max(part, 1)))
        return bool(held)

    def probe_disk_full(self) -> bool:
        """Whether the disk or quota is full, tested by briefly growing the reserve."""
        held = self.size
        try:
            self._resize(held, held + _PROBE)
            self._resize(held + _PROBE, held)
        except OSError as error:
            return is_full(error)
        finally:
            if not held:
                with suppress(OSError):
                    files.remove(self._path)
        return False

    def _resize(self, before: int, size: int) -> None:
        handle = files.open_to_update(self._path, create=True, private=True)
        try:
            if size > before:
                files.preallocate(handle, before, size - before)
            else:
                os.ftruncate(handle, size)
        except OSError:
            os.ftruncate(handle, before)
            raise
        finally:
            os.close(handle)
