"""Reads and writes the alternate data streams of a file, which NTFS stores beside its content."""

import errno
import os
import struct
import sys
from collections.abc import Iterable, Iterator
from typing import Final

from aeorsync.system.windows import handles
from aeorsync.system.windows.handles import Location

assert sys.platform == "win32"  # noqa: S101 - for the type checker

MAX_BYTES: Final = 256 << 20
"""The most that the streams of one file may hold. They are copied through memory."""
_STREAM_INFORMATION: Final = 22
_ENTRY: Final = struct.Struct("<IIq8x")
"""``FILE_STREAM_INFORMATION``: the distance to the next entry, the name's bytes, and the size."""
_CONTENT: Final = "::$DATA"


def read_streams(handle: int) -> tuple[tuple[str, bytes], ...]:
    """Return the name and the bytes of each stream of an open file, if its volume has any."""
    try:
        sizes = dict(parse_listing(handles.query_list(handle, _STREAM_INFORMATION)))
    except OSError as error:
        if error.errno in handles.UNSUPPORTED_ERRNOS:
            return ()
        raise
    if sum(sizes.values()) > MAX_BYTES:
        raise OSError(errno.EFBIG, "Its alternate data streams are too large to be kept")
    streams = []
    for name in sizes:
        with open(_open(handle, name, handles.READ_DATA, handles.OPEN), "rb") as stream:
            streams.append((name, stream.read()))
    return tuple(streams)


def write_streams(handle: int, streams: Iterable[tuple[str, bytes]]) -> None:
    """Durably add streams to a new file. This changes its modification time."""
    for name, data in streams:
        with open(_open(handle, name, handles.WRITE_DATA, handles.OPEN_OR_CREATE), "wb") as stream:
            stream.write(data)
            stream.flush()
            os.fsync(stream.fileno())


def parse_listing(listing: bytes) -> Iterator[tuple[str, int]]:
    """Yield the name and size of each alternate stream, such as ``:Zone.Identifier:$DATA``."""
    start = 0
    while start + _ENTRY.size <= len(listing):
        distance, name_bytes, size = _ENTRY.unpack_from(listing, start)
        name = listing[start + _ENTRY.size :][:name_bytes].decode("utf-16-le", "surrogatepass")
        if name.startswith(":") and name != _CONTENT:
            yield name, size
        if not distance:
            return
        start += distance


def _open(handle: int, name: str, access: int, disposition: int) -> int:
    """Return a descriptor for a stream. A name that begins with a colon is relative to a file."""
    location = Location(handle, name, name)
    return handles.to_descriptor(handles.open_data(location, access, 0, disposition))
