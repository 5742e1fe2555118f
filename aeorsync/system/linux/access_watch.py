"""Finds out with inotify whether a file was read or written first.

Each watch reports one event and then ends, so the queue cannot overflow. All watches of the
process share one queue, because a user may have only a few.
"""

import os
import threading
from contextlib import suppress
from functools import cache
from typing import Final

from aeorsync.system.linux import inotify
from aeorsync.system.linux.inotify import Mask

# A read through a memory mapping causes no event, but closing the file does.
_MASK: Final = Mask.ACCESS | Mask.CLOSE_NOWRITE | Mask.MODIFY | Mask.ONE_SHOT
_lock: Final = threading.Lock()
_first_events: Final[dict[int, Mask | None]] = {}
"""The event of each watch that is in use, by watch number."""


@cache
def _queue() -> int:
    return inotify.open_queue()


class InotifyAccessWatch:
    """An `AccessWatch` that uses inotify."""

    def __init__(self, descriptor: int) -> None:
        self._reads = 0
        self._descriptor = os.open(f"/proc/self/fd/{descriptor}", os.O_PATH | os.O_CLOEXEC)
        try:
            with _lock:
                self._start()
        except OSError:
            os.close(self._descriptor)
            raise

    def stat(self) -> os.stat_result:
        return os.fstat(self._descriptor)

    def was_written_first(self) -> bool:
        with _lock:
            with suppress(BlockingIOError):
                while True:
                    for number, mask, _ in inotify.read(_queue()):
                        if _first_events.get(number, mask) is None:
                            _first_events[number] = mask
            event = _first_events.get(self._number)
            if event is not None and not event & Mask.MODIFY:
                self._reads += 1
                del _first_events[self._number]
                with suppress(OSError):  # at the limit of watches, only the access time is left
                    self._start()
            return event is not None and bool(event & Mask.MODIFY)

    def count_reads(self) -> int:
        return self._reads

    def close(self) -> None:
        with _lock:
            inotify.unwatch(_queue(), self._number)
            _first_events.pop(self._number, None)
        os.close(self._descriptor)

    def _start(self) -> None:
        self._number = inotify.watch(_queue(), self._descriptor, _MASK)
        _first_events[self._number] = None
