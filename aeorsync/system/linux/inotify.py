"""Reports changes in folders through the three inotify system calls of Linux.

The constants come from ``<sys/inotify.h>``. `is_available` is false on systems without inotify.
"""

import ctypes
import os
import struct
from collections.abc import Iterator
from enum import IntFlag
from typing import Final, NamedTuple

from aeorsync.system.interface.files import posix_error

_HEAD: Final = struct.Struct("iIII")
_BUFFER: Final = 1 << 16


class Mask(IntFlag):
    """Kinds of events, and options for watching."""

    ACCESS = 0x1
    MODIFY = 0x2
    ATTRIB = 0x4
    CLOSE_WRITE = 0x8
    CLOSE_NOWRITE = 0x10
    MOVED_FROM = 0x40
    MOVED_TO = 0x80
    CREATE = 0x100
    DELETE = 0x200
    DELETE_SELF = 0x400
    MOVE_SELF = 0x800
    UNMOUNT = 0x2000
    OVERFLOW = 0x4000
    IGNORED = 0x8000
    ONLY_FOLDER = 0x1000000
    NO_UNLINKED = 0x4000000
    IS_FOLDER = 0x40000000
    ONE_SHOT = 0x80000000


class Event(NamedTuple):
    """A change in a watched folder."""

    watch: int  # number of the watched folder, from `watch`; -1 for an overflow
    mask: Mask
    name: str  # the entry of the folder that changed; empty for the folder itself


_library = ctypes.CDLL(None, use_errno=True)


def is_available() -> bool:
    """Whether the system has inotify."""
    return hasattr(_library, "inotify_init1")


def open_queue() -> int:
    """Open a non-blocking queue of events; the caller closes it.

    Raises `OSError` if the user has too many queues.
    """
    return _call("inotify_init1", os.O_NONBLOCK | os.O_CLOEXEC)


def watch(queue: int, descriptor: int, mask: Mask) -> int:
    """Watch an open folder or file and return its watch number, which is stable across calls.

    Raises `OSError` (ENOSPC) if the user has reached the system's watch limit.
    """
    path = f"/proc/self/fd/{descriptor}".encode()
    return _call("inotify_add_watch", queue, path, ctypes.c_uint32(mask))


def unwatch(queue: int, number: int) -> None:
    """Stop watching a folder; harmless when it is not watched."""
    if is_available():
        _library.inotify_rm_watch(queue, number)


def read(queue: int) -> Iterator[Event]:
    """Yield events that were not read yet, perhaps not all of them.

    Raises `BlockingIOError` if there are none.
    """
    data = os.read(queue, _BUFFER)
    at = 0
    while at < len(data):
        number, mask, _, size = _HEAD.unpack_from(data, at)
        at += _HEAD.size + size
        yield Event(number, Mask(mask), os.fsdecode(data[at - size : at].rstrip(b"\0")))


def _call(name: str, *values: object) -> int:
    if not is_available():
        raise OSError("this system has no inotify")
    number = int(getattr(_library, name)(*values))
    if number < 0:
        raise posix_error(ctypes.get_errno())
    return number
