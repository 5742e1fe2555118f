"""The ``changes`` part for macOS: one recursive FSEvents stream."""

import errno
import os
import stat
import threading
from contextlib import ExitStack, suppress
from typing import Final

from aeorsync.system.interface.changes import FileChange, PathEvent, WatchedTree
from aeorsync.system.macos import paths
from aeorsync.system.macos.native import fsevents

MAX_PENDING_EVENTS: Final = 100_000
_EVERYTHING: Final[PathEvent] = (FileChange.EVERYTHING, "")


class FSEventsFeed:
    """Collects the events that a thread of the system delivers."""

    is_recursive = True
    is_complete = True

    def __init__(self, tree: WatchedTree) -> None:
        self._tree = tree
        self._top = ""
        self._stream = ExitStack()
        self._changed = threading.Condition()
        self._pending: list[fsevents.Event] = []
        self._has_overflowed = self._is_stopped = False

    def watch(self, path: str) -> None:  # noqa: ARG002
        if self._top:
            return
        # The self-check may wait for some seconds, so it runs in the feed's thread.
        calls = fsevents.FEATURE.load()
        if calls is None:
            raise OSError(errno.ENOSYS, "FSEvents is not available")
        self._top = self._find_top()
        self._stream.enter_context(calls.watch(self._top, self._receive))

    def read(self) -> list[PathEvent] | None:
        with self._changed:
            self._changed.wait_for(
                lambda: self._pending or self._has_overflowed or self._is_stopped
            )
            if self._is_stopped:
                return None
            events, has_overflowed = self._pending, self._has_overflowed
            self._pending, self._has_overflowed = [], False
        if not has_overflowed and not any(event.is_incomplete for event in events):
            return [change for event in events if (change := self._translate(event))]
        if self._find_top() != self._top:  # a stream watches a path, not a directory
            self._stream.close()
            self._top = ""
            self.watch("")
        return [_EVERYTHING]

    def stop(self) -> None:
        with self._changed:
            self._is_stopped = True
            self._changed.notify()

    def close(self) -> None:
        self._stream.close()

    def _find_top(self) -> str:
        directory = self._tree.open_directory("")
        try:
            return paths.real_path(directory)
        except FileNotFoundError:
            if self._top:
                return self._top  # it was deleted, which the scan will report
            raise
        finally:
            os.close(directory)

    def _receive(self, events: list[fsevents.Event]) -> None:
        with self._changed:
            self._pending += events
            if len(self._pending) > MAX_PENDING_EVENTS:
                self._pending, self._has_overflowed = [], True
            self._changed.notify()

    def _translate(self, event: fsevents.Event) -> PathEvent | None:
        path = paths.relative_path(event.path, self._top)
        if path is None:
            return _EVERYTHING
        if not path:
            return None  # only the metadata of the top; moving it makes an event incomplete
        with suppress(OSError):
            if event.is_write and stat.S_ISREG(os.lstat(event.path).st_mode):
                return FileChange.WRITING, path
        return FileChange.CHANGED, path


def open_feed(tree: WatchedTree) -> FSEventsFeed:
    return FSEventsFeed(tree)


def watch_access(descriptor: int) -> None:  # noqa: ARG001
    return None


def limit_advice(error: OSError | None) -> str | None:  # noqa: ARG001
    return None
