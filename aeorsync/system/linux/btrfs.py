"""Finds out whether a btrfs volume is running out of space for its own records.

btrfs allocates separate areas for data and for metadata. Once all of the disk is allocated, the
metadata can fill its areas although ``statvfs`` still reports free space. From then on every
change can fail, including those that would free space.
"""

import fcntl
import os
import struct
from typing import Final

_BTRFS_IOC_SPACE_INFO: Final = 0xC0109414
_HEADER: Final = struct.Struct("QQ")
"""``struct btrfs_ioctl_space_args``: room for areas, areas found."""
_AREA: Final = struct.Struct("QQQ")
"""``struct btrfs_ioctl_space_info``: flags, total bytes, used bytes."""
_MAX_AREAS: Final = 32
_DATA: Final = 0x1
_METADATA: Final = 0x4
_GLOBAL_RESERVE: Final = 1 << 49
_METADATA_COPIES: Final = 2
_MIN_MARGIN: Final = 10 << 20
"""Changes begin to fail when about 4 MiB are left."""
_MAX_MARGIN: Final = 64 << 20
_MARGIN_DIVISOR: Final = 64


def lacks_metadata_space(descriptor: int) -> bool:
    buffer = bytearray(_HEADER.pack(_MAX_AREAS, 0) + bytes(_MAX_AREAS * _AREA.size))
    try:
        fcntl.ioctl(descriptor, _BTRFS_IOC_SPACE_INFO, buffer)
        volume = os.fstatvfs(descriptor)
    except OSError:  # another file system
        return False
    _, count = _HEADER.unpack_from(buffer)
    areas = list(_AREA.iter_unpack(buffer[_HEADER.size :][: count * _AREA.size]))
    metadata = [area for area in areas if area[0] & (_DATA | _METADATA) == _METADATA]
    if not metadata:
        return False  # the two share their areas, so the free space covers both
    free_for_data = sum(total - used for flags, total, used in areas if flags & _DATA)
    unallocated = max(0, volume.f_bavail * volume.f_frsize - free_for_data)
    reserved = sum(total for flags, total, _ in areas if flags & _GLOBAL_RESERVE)
    left = sum(total - used for _, total, used in metadata) - reserved
    margin = volume.f_blocks * volume.f_frsize // _MARGIN_DIVISOR
    return left + unallocated // _METADATA_COPIES < min(max(margin, _MIN_MARGIN), _MAX_MARGIN)
