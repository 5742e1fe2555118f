"""Change notifications from inotify, which needs one watch for each directory.

The feed walks the tree on open descriptors, so the kernel never watches anything outside the tree
through a symlink.
"""

import errno
import os
import select
from collections.abc import Iterator
from typing import Final

from aeorsync.system.interface.changes import FileChange, PathEvent, WatchedTree
from aeorsync.system.linux import files, inotify
from aeorsync.system.linux.access_watch import InotifyAccessWatch
from aeorsync.system.linux.inotify import Event, Mask

_MASK: Final = (
    Mask.MODIFY
    | Mask.ATTRIB
    | Mask.CLOSE_WRITE
    | Mask.MOVED_FROM
    | Mask.MOVED_TO
    | Mask.CREATE
    | Mask.DELETE
    | Mask.DELETE_SELF
    | Mask.MOVE_SELF
    | Mask.ONLY_FOLDER
    | Mask.NO_UNLINKED
)
_SELF_EVENTS_MASK: Final = Mask.DELETE_SELF | Mask.MOVE_SELF | Mask.UNMOUNT
_IDLE_GATHER_MS: Final = 2
"""Time to gather events after an idle period, enough for saving one small file."""
_BUSY_GATHER_MS: Final = 10
"""The same while events keep arriving. Waking for each one would slow other threads."""
_IDLE_THRESHOLD_MS: Final = 50


class _InotifyFeed:
    is_recursive = False

    def __init__(self, tree: WatchedTree) -> None:
        self._tree = tree
        self._queue = inotify.open_queue()
        try:
            self._wake, self._waker = os.pipe()
        except OSError:
            os.close(self._queue)
            raise
        self._stopped, self._happened = select.poll(), select.poll()
        self._stopped.register(self._wake, select.POLLIN)
        for descriptor in (self._queue, self._wake):
            self._happened.register(descriptor, select.POLLIN)
        self._device: int | None = None
        self._paths: dict[int, str] = {}
        self._watch_ids: dict[str, int] = {}
        self._watched_children: dict[str, set[str]] = {}
        """Watched directories by their parent, because they move away with it."""
        self._is_stopped = False
        self.is_complete = True

    def stop(self) -> None:
        self._is_stopped = True
        os.write(self._waker, b"x")

    def close(self) -> None:
        for descriptor in (self._queue, self._wake, self._waker):
            os.close(descriptor)

    def watch(self, path: str) -> None:
        left = [path]
        while left and not self._is_stopped:
            path = left.pop()
            if path and self._tree.is_skipped(path):
                continue
            try:
                directory = self._tree.open_directory(path)
                try:
                    left += [_join(path, name) for name in self._watch_directory(directory, path)]
                finally:
                    os.close(directory)
            except OSError as error:
                # Otherwise it is gone or unreadable, and an event reports when that changes.
                self.is_complete &= error.errno not in {errno.EMFILE, errno.ENFILE}

    def read(self) -> Iterator[PathEvent] | None:
        is_busy = bool(self._happened.poll(_IDLE_THRESHOLD_MS))
        if not is_busy:
            self._happened.poll()
        if self._stopped.poll(_BUSY_GATHER_MS if is_busy else _IDLE_GATHER_MS):
            return None
        return self._translate(list(inotify.read(self._queue)))

    def _translate(self, events: list[Event]) -> Iterator[PathEvent]:
        if any(event.mask & (Mask.IS_FOLDER | Mask.OVERFLOW) for event in events):
            # An ignore file comes and goes with its directory, without an event of its own.
            self._tree.reload_rules()
        for number, mask, name in events:
            if mask & Mask.OVERFLOW:
                self.watch("")  # directories that were created meanwhile are not watched yet
                yield FileChange.EVERYTHING, ""
            elif (parent := self._paths.get(number)) is None:
                continue
            elif name:
                path = _join(parent, name)
                yield self._classify(path, mask), path
            elif mask & Mask.IGNORED:
                self._forget_watch(number)
            elif mask & _SELF_EVENTS_MASK and not parent:
                # Any other directory is also reported by its parent.
                yield FileChange.EVERYTHING, ""

    def _classify(self, path: str, mask: Mask) -> FileChange:
        """Return the kind of an entry's event, and update the watches if it is a directory."""
        if mask & Mask.MODIFY:
            return FileChange.WRITING
        if mask & Mask.IS_FOLDER:
            if mask & Mask.MOVED_FROM:
                self._unwatch(path)
            may_be_read_now = mask & Mask.ATTRIB and path not in self._watch_ids
            if mask & (Mask.MOVED_TO | Mask.CREATE) or may_be_read_now:
                self.watch(path)
            return FileChange.CHANGED
        if mask & Mask.CLOSE_WRITE:
            return FileChange.SAVED
        return FileChange.RENAMED_INTO_PLACE if mask & Mask.MOVED_TO else FileChange.CHANGED

    def _watch_directory(self, directory: int, path: str) -> list[str]:
        """Watch one directory, and only then list it. Return the names of its subdirectories."""
        device = os.fstat(directory).st_dev
        if not path:
            self._device = device
        if device != self._device:
            return []
        try:
            number = inotify.watch(self._queue, directory, _MASK)
        except OSError:
            self.is_complete = False
            return []
        self._forget_watch(number)
        self._paths[number] = path
        self._watch_ids[path] = number
        if path:
            self._watched_children.setdefault(_parent(path), set()).add(path)
        entries = files.list_entries(directory)
        return [one.name for one in entries if one.is_dir(follow_symlinks=False)]

    def _unwatch(self, path: str) -> None:
        """Stop watching a directory and all below it."""
        left = [path]
        while left:
            below = left.pop()
            left += self._watched_children.get(below, ())
            number = self._watch_ids.get(below)
            if number is not None:
                self._forget_watch(number)
                inotify.unwatch(self._queue, number)

    def _forget_watch(self, number: int) -> None:
        path = self._paths.pop(number, None)
        if path is None or self._watch_ids.get(path) != number:
            return
        del self._watch_ids[path]
        siblings = self._watched_children.get(_parent(path), set())
        siblings.discard(path)
        if not siblings:
            self._watched_children.pop(_parent(path), None)


def open_feed(tree: WatchedTree) -> _InotifyFeed:
    return _InotifyFeed(tree)


def watch_access(descriptor: int) -> InotifyAccessWatch:
    return InotifyAccessWatch(descriptor)


def limit_advice(error: OSError | None) -> str | None:
    if not inotify.is_available():
        return None
    # EMFILE may also mean that the process has too many open files.
    is_queue_limit = error is not None and error.errno == errno.EMFILE
    limit = "max_user_instances" if is_queue_limit else "max_user_watches"
    return f"To watch all folders, raise the limit: sysctl fs.inotify.{limit}"


def _join(parent: str, name: str) -> str:
    return f"{parent}/{name}" if parent else name


def _parent(path: str) -> str:
    return path.rpartition("/")[0]
