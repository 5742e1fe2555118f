"""Decides when downloads pause, so that the node can free the copies that lent files replace.

An arrived file exists twice until the node has compacted its packs. Compaction needs free space
itself, so downloads must stop well before the disk is full.
"""

import math
from typing import Final, NamedTuple

from aeorsync.device.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.system import volumes

_LOW_SPACE_BYTES: Final = 2 << 30
_LOW_SPACE_DIVISOR: Final = 4
"""A small disk is low on space when it has less than this part of its size."""
_WORTHWHILE_DIVISOR: Final = 8
"""A download that fits does not wait for less than this part of the free space."""
MAX_STALL_S: Final = 60.0
"""Downloads continue if the node has freed nothing for so long."""
_RELEASE_S: Final = 10.0
"""Space may appear so long after lending. XFS frees a deleted file's blocks in the background."""


class LowSpace(NamedTuple):
    """The bytes that a download would leave free, and whether it may be written at all."""

    left: int
    fits: bool

    def is_worth_waiting_for(self, reclaimable_bytes: int) -> bool:
        """Whether the download should wait until the node has freed so many bytes."""
        return not self.fits or reclaimable_bytes >= self.left // _WORTHWHILE_DIVISOR


def find_low_space(root: SafeRoot, size: int) -> LowSpace | None:
    """Return None if plenty of space is left after writing so many bytes. Blocking."""
    with root.open_directory() as top, translate_disk_errors(""):
        space = volumes.space(top.handle)
        fits = root.has_free_space(size)
    left = space.free - size
    if fits and left >= min(_LOW_SPACE_BYTES, space.total // _LOW_SPACE_DIVISOR):
        return None
    return LowSpace(left, fits)


def fits_by_now(root: SafeRoot, size: int) -> bool:
    """Whether so many bytes fit, counting the space of files that were just deleted. Blocking."""
    with translate_disk_errors(""):
        if root.has_free_space(size):
            return True
        root.sync()  # until then, btrfs does not report that space as free
        return root.has_free_space(size)


class Reclaiming:
    """Follows the bytes that the node is about to free. Use it from a single event loop."""

    def __init__(self) -> None:
        self._reclaimable_bytes = 0
        self._progressed_at = 0.0
        self._active_at = -math.inf

    def record_activity(self) -> None:
        """Note that files have just been lent, or that a download which will be lent goes on."""
        self._active_at = loop_time()

    def may_still_free_space(self) -> bool:
        """Whether space may appear although the node has nothing left to free."""
        return loop_time() - self._active_at < _RELEASE_S

    def is_under_way(self, reclaimable_bytes: int) -> bool:
        """Take the node's latest figure, and return whether it is still freeing space."""
        if reclaimable_bytes < self._reclaimable_bytes:
            self._active_at = loop_time()
        has_begun = not self._reclaimable_bytes
        if has_begun or reclaimable_bytes < self._reclaimable_bytes:
            self._progressed_at = loop_time()
        self._reclaimable_bytes = reclaimable_bytes
        return reclaimable_bytes > 0 and loop_time() - self._progressed_at < MAX_STALL_S
