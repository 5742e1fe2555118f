"""Clones on Linux, through the ``FICLONERANGE`` and ``FS_IOC_FIEMAP`` requests."""

import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.system.interface.files import FileDescriptor, posix_error
from aeorsync.system.linux.lending import borrow, lend

_FICLONERANGE: Final = 0x4020940D
_CLONE_REQUEST: Final = struct.Struct("qQQQ")
"""``struct file_clone_range``: source, its offset, length, offset in the target."""
_FS_IOC_FIEMAP: Final = 0xC020660B
_MAP_HEADER: Final = struct.Struct("QQIII4x")
"""``struct fiemap``: start, length, flags, extents found, room for extents."""
_MAP_EXTENT: Final = struct.Struct("QQQ16xI12x")
"""``struct fiemap_extent``: offset in the file, offset on the disk, length, flags."""
_EXTENTS_PER_CALL: Final = 256
_EXTENT_UNKNOWN: Final = 0x2  # not yet written to the disk
_EXTENT_ENCODED: Final = 0x8  # compressed, so only the start of the whole extent is known
_EXTENT_NOT_ALIGNED: Final = 0x100  # stored among the metadata
_EXTENT_UNWRITTEN: Final = 0x800  # reserved, and read as zeros like a hole
_EXTENT_SHARED: Final = 0x2000
_INCONCLUSIVE_ERRORS: Final = {errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE, errno.EIO}


class _Span(NamedTuple):
    """A part of a range of a file. Two spans are the same blocks where their places are equal."""

    stop: int  # from the start of the range
    place: tuple[str, int] | None  # None if it is unknown


_HOLE: Final = ("hole", 0)


def can_clone(folder: Path) -> bool:
    try:
        with (
            FileDescriptor(open_unnamed(folder)) as source,
            FileDescriptor(open_unnamed(folder)) as target,
        ):
            # A length of zero clones the whole file. It is empty, so a full disk can answer too.
            fcntl.ioctl(target, _FICLONERANGE, _CLONE_REQUEST.pack(source, 0, 0, 0))
    except OSError as error:
        if error.errno in _INCONCLUSIVE_ERRORS:
            raise
        return False
    return True


def open_unnamed(folder: Path) -> int:
    if not hasattr(os, "O_TMPFILE"):
        raise posix_error(errno.EOPNOTSUPP)
    return os.open(folder, os.O_TMPFILE | os.O_RDWR | os.O_CLOEXEC, 0o600)


def clone_range(source: int, start: int, size: int, target: int, at: int) -> None:
    if size:  # the system would take zero for the whole file
        fcntl.ioctl(target, _FICLONERANGE, _CLONE_REQUEST.pack(source, start, size, at))


def find_shared(one: int, one_at: int, other: int, other_at: int, size: int) -> list[range]:
    shared: list[range] = []
    these, those = _list_spans(one, one_at, size), _list_spans(other, other_at, size)
    this = that = _Span(0, None)
    at = 0
    while at < size:
        while this.stop <= at:
            this = next(these)
        while that.stop <= at:
            that = next(those)
        stop = min(this.stop, that.stop, size)
        if this.place is not None and this.place == that.place:
            start = shared.pop().start if shared and shared[-1].stop == at else at
            shared.append(range(start, stop))
        at = stop
    return shared


def count_shared_bytes(descriptor: int, start: int, size: int) -> int:
    return sum(
        min(in_file + length, start + size) - max(in_file, start)
        for in_file, _, length, flags in _list_extents(descriptor, start, size)
        if flags & _EXTENT_SHARED
    )


def _list_spans(descriptor: int, start: int, size: int) -> Iterator[_Span]:
    """Yield spans that cover a range of a file. Some may be empty."""
    for in_file, on_disk, length, flags in _list_extents(descriptor, start, size):
        yield _Span(in_file - start, _HOLE)
        stop = in_file + length - start
        if flags & (_EXTENT_UNKNOWN | _EXTENT_NOT_ALIGNED):
            yield _Span(stop, None)
        elif flags & _EXTENT_UNWRITTEN:
            yield _Span(stop, _HOLE)
        elif flags & _EXTENT_ENCODED:
            yield _Span(stop, ("extent", on_disk))
        else:
            yield _Span(stop, ("start of the range", on_disk + start - in_file))
    yield _Span(os.fstat(descriptor).st_size - start, _HOLE)
    yield _Span(size, None)


def _list_extents(descriptor: int, start: int, size: int) -> Iterator[tuple[int, int, int, int]]:
    """Yield the fields of `_MAP_EXTENT` for each extent that overlaps a range."""
    stop = start + size
    buffer = bytearray(_MAP_HEADER.size + _EXTENTS_PER_CALL * _MAP_EXTENT.size)
    while start < stop:
        _MAP_HEADER.pack_into(buffer, 0, start, stop - start, 0, 0, _EXTENTS_PER_CALL)
        fcntl.ioctl(descriptor, _FS_IOC_FIEMAP, buffer)
        found = _MAP_HEADER.unpack_from(buffer)[3] * _MAP_EXTENT.size
        if not found:
            return
        for extent in _MAP_EXTENT.iter_unpack(buffer[_MAP_HEADER.size :][:found]):
            yield extent
            start = extent[0] + extent[2]
