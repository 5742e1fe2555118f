"""The free space that downloads and mounts leave for their records and other programs."""

import errno
import os
from typing import Final

from aeorsync.system import volumes

NO_METADATA_SPACE: Final = (
    "btrfs has little space left for its own records; delete files, or run `btrfs balance`"
)
_MIN_RESERVE: Final = 32 << 20
_MAX_RESERVE: Final = 256 << 20


def disk_reserve(disk_size: int) -> int:
    """Return the number of bytes to leave free on a disk of this size."""
    return min(max(disk_size // 100, _MIN_RESERVE), _MAX_RESERVE, disk_size // 8)


def fits_beside_reserve(handle: int, size: int) -> bool:
    """Whether so many bytes fit on the disk of an open file, or it does not report its size."""
    space = volumes.space(handle)
    available = max(0, space.free - disk_reserve(space.total))
    fits = not space.total or size <= available
    return fits and not volumes.lacks_metadata_space(handle)


def no_space_error(handle: int) -> OSError:
    """Return the error for a download that does not fit on the disk of an open file."""
    reserve = disk_reserve(volumes.space(handle).total)
    reason = f"downloads leave {reserve / (1 << 20):.3g} MiB free"
    if volumes.lacks_metadata_space(handle):
        reason = NO_METADATA_SPACE
    return OSError(errno.ENOSPC, f"{os.strerror(errno.ENOSPC)} ({reason})")
