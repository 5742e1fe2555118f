"""The free space that synced folders and mounts leave for their records and other programs."""

from typing import Final

_MIN_RESERVE: Final = 32 << 20
_MAX_RESERVE: Final = 256 << 20


def disk_reserve(disk_size: int) -> int:
    """Return the number of bytes to leave free on a disk of this size."""
    return min(max(disk_size // 100, _MIN_RESERVE), _MAX_RESERVE, disk_size // 8)
