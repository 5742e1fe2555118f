"""Reports changed paths below a directory with FSEvents, from ``<CoreServices/FSEvents.h>``."""

import ctypes
import errno
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from ctypes import POINTER, c_char_p, c_double, c_long, c_size_t, c_ubyte, c_uint32, c_uint64
from ctypes import c_void_p as pointer
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from aeorsync.system.macos.native.feature import (
    NativeFeature,
    bind,
    require,
    scratch_directory,
)

CORE_FOUNDATION: Final = "/System/Library/Frameworks/CoreFoundation.framework/CoreFoundation"
CORE_SERVICES: Final = "/System/Library/Frameworks/CoreServices.framework/CoreServices"
SELF_CHECK_TIMEOUT_S: Final = 5.0

_UTF8: Final = 0x08000100
_SINCE_NOW: Final = 0xFFFF_FFFF_FFFF_FFFF
_LATENCY_S: Final = 0.01
"""The time for which the system gathers events before it delivers them."""
_NO_DEFER, _WATCH_ROOT, _FILE_EVENTS = 0x02, 0x04, 0x10
_MUST_SCAN_SUBDIRS, _USER_DROPPED, _KERNEL_DROPPED = 0x01, 0x02, 0x04
_ROOT_CHANGED, _MOUNT, _UNMOUNT = 0x20, 0x40, 0x80
_ITEM_MODIFIED: Final = 0x1000
_INCOMPLETE: Final = (
    _MUST_SCAN_SUBDIRS | _USER_DROPPED | _KERNEL_DROPPED | _ROOT_CHANGED | _MOUNT | _UNMOUNT
)
_Callback: Final = ctypes.CFUNCTYPE(
    None, pointer, pointer, c_size_t, POINTER(c_char_p), POINTER(c_uint32), POINTER(c_uint64)
)


class Event(NamedTuple):
    """A change. FSEvents merges and reorders events, so only the path says what happened.

    Attributes:
        path: The absolute path, without symlinks, as the volume spells it.
        is_incomplete: Whether other paths may have changed without an event.
        is_write: Whether a program has written to a file at this path, now or recently.
    """

    path: str
    is_incomplete: bool
    is_write: bool


type Listener = Callable[[list[Event]], None]
_listeners: Final[dict[int, Listener]] = {}


def _dispatch(
    stream: int, _: object, count: int, paths: Sequence[bytes], flags: Sequence[int], __: object
) -> None:
    if listener := _listeners.get(stream):
        listener([_to_event(paths[index], flags[index]) for index in range(count)])


def _to_event(path: bytes, flags: int) -> Event:
    return Event(os.fsdecode(path), bool(flags & _INCOMPLETE), bool(flags & _ITEM_MODIFIED))


# All streams share one callback that is never freed, so a late event cannot call freed memory.
_CALLBACK: Final = _Callback(_dispatch)


class StreamCalls:
    """The bound functions."""

    def __init__(self) -> None:
        """Bind the functions."""
        core, services = (partial(bind, library=one) for one in (CORE_FOUNDATION, CORE_SERVICES))
        self._new_string = core("CFStringCreateWithCString", pointer, pointer, c_char_p, c_uint32)
        self._new_array = core("CFArrayCreate", pointer, pointer, pointer, c_long, pointer)
        self._release_object = core("CFRelease", None, pointer)
        self._new_queue = bind("dispatch_queue_create", pointer, c_char_p, pointer)
        self._release_queue = bind("dispatch_release", None, pointer)
        parameters = (pointer, _Callback, pointer, pointer, c_uint64, c_double, c_uint32)
        self._new_stream = services("FSEventStreamCreate", pointer, *parameters)
        self._set_queue = services("FSEventStreamSetDispatchQueue", None, pointer, pointer)
        self._start = services("FSEventStreamStart", c_ubyte, pointer)
        self._stop = services("FSEventStreamStop", None, pointer)
        self._invalidate = services("FSEventStreamInvalidate", None, pointer)
        self._release_stream = services("FSEventStreamRelease", None, pointer)

    @contextmanager
    def watch(self, path: str, listener: Listener) -> Iterator[None]:
        """Call a listener, in a thread of the system, for changes below a path during the block.

        Raises `OSError` if the stream cannot be started.
        """
        with ExitStack() as stack:

            def own(reference: int | None, release: Callable[[int], None]) -> int:
                if reference is None:
                    raise OSError(errno.EIO, "FSEvents could not create a stream")
                stack.callback(release, reference)
                return reference

            # The array does not retain the string, so both are released after the stream.
            string = own(self._new_string(None, os.fsencode(path), _UTF8), self._release_object)
            array = self._new_array(None, ctypes.byref(pointer(string)), 1, None)
            own(array, self._release_object)
            queue = own(self._new_queue(b"aeorsync.watch", None), self._release_queue)
            flags = _NO_DEFER | _WATCH_ROOT | _FILE_EVENTS
            stream = self._new_stream(None, _CALLBACK, None, array, _SINCE_NOW, _LATENCY_S, flags)
            _listeners[own(stream, self._release_stream)] = listener
            stack.callback(_listeners.pop, stream)
            self._set_queue(stream, queue)
            stack.callback(self._invalidate, stream)
            if not self._start(stream):
                raise OSError(errno.EIO, "FSEvents could not start a stream")
            stack.callback(self._stop, stream)
            yield


def _load_and_check() -> StreamCalls:
    calls, is_reported = StreamCalls(), threading.Event()
    with scratch_directory() as (path, _):
        file = Path(path, "file")

        def listen(events: list[Event]) -> None:
            if any(event.path == str(file) for event in events):
                is_reported.set()

        with calls.watch(path, listen):
            file.write_bytes(b"1")
            require(is_reported.wait(SELF_CHECK_TIMEOUT_S), "a new file was not reported")
    return calls


FEATURE: Final = NativeFeature("FSEvents", _load_and_check)
