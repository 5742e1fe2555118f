"""Decides when downloads pause, so that the node can free the copies that lent files replace.

An arrived file exists twice until the node has compacted its packs. Compaction needs free space
itself, so downloads must stop well before the disk is full.
"""

from typing import Final

from aeorsync.folder.disk.root import SafeRoot, translate_disk_errors
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.runtime.system import volumes

_LOW_SPACE_BYTES: Final = 2 << 30
_LOW_SPACE_DIVISOR: Final = 4
"""A small disk is low on space when it has less than this part of its size."""
MAX_STALL_S: Final = 60.0
"""Downloads continue if the node has freed nothing for so long."""


def is_space_low(root: SafeRoot, size: int) -> bool:
    """Whether little space would be left after writing so many bytes. Blocking."""
    with root.open_directory() as top, translate_disk_errors(""):
        space = volumes.space(top.handle)
    return space.free - size < min(_LOW_SPACE_BYTES, space.total // _LOW_SPACE_DIVISOR)


class Reclaiming:
    """Follows the bytes that the node is about to free. Use it from a single event loop."""

    def __init__(self) -> None:
        self._reclaimable_bytes = 0
        self._progressed_at = 0.0

    def is_under_way(self, reclaimable_bytes: int) -> bool:
        """Take the node's latest figure, and return whether it is worth waiting for."""
        has_begun = not self._reclaimable_bytes
        if has_begun or reclaimable_bytes < self._reclaimable_bytes:
            self._progressed_at = loop_time()
        self._reclaimable_bytes = reclaimable_bytes
        return reclaimable_bytes > 0 and loop_time() - self._progressed_at < MAX_STALL_S
