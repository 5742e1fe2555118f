"""Reports changes of a folder as the kernel delivers them (inotify).

A feed runs in a thread of its own and delivers lists of `FileChange`. The first one says whether
everything is watched. From then on the feed misses nothing, but for what it says it missed
(`FileChange.EVERYTHING`).

The feed walks the folders on held descriptors, so the kernel never watches anything outside
through a symlink.
"""

import os
import select
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import Enum
from typing import Final, Protocol, TypeAlias

from aeorsync.folder.disk import temp_names
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.model import local
from aeorsync.folder.scan import listing
from aeorsync.folder.scan.ignore import FILE_NAME
from aeorsync.runtime.disk import inotify
from aeorsync.runtime.disk.inotify import Event, Mask
from aeorsync.runtime.disk.open_files import entries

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
_SELF: Final = Mask.DELETE_SELF | Mask.MOVE_SELF | Mask.UNMOUNT
_FIRST_MS: Final = 2
"""Time to gather events after a rest: those of a program that saves one small file."""
_GATHER_MS: Final = 10
"""The same while events go on: waking up for every one would slow the other threads down."""
_REST_MS: Final = 50


class FileChange(Enum):
    """What happened to a path."""

    WATCHING = "everything is watched from now on"
    LIMITED = "not everything can be watched"
    CHANGED = "it changed, or what is in it"
    SAVED = "somebody has written to it, and closed it"
    PLACED = "it got this name; what was reported last had it before, if that is gone"
    WRITING = "somebody is writing to it"
    EVERYTHING = "anything may have changed"


Piece: TypeAlias = tuple[FileChange, str]
Deliver: TypeAlias = Callable[[list[Piece]], None]


class Skip(Protocol):
    """Says whether a path takes no part."""

    def __call__(self, path: str, *, is_folder: bool) -> bool:
        """Whether a path takes no part."""


class Feed:
    """Delivers events of inotify."""

    def __init__(self, root: SafeRoot, rules: Callable[[], Skip]) -> None:
        """Prepare; ``rules`` reads which paths take no part now, in the thread of `run`.

        Raises:
            OSError: The user has too many inotify instances, or the system has no inotify.
        """
        self._root = root
        self._rules = rules
        self._skip = rules()
        self._queue = inotify.open_queue()
        self._wake, self._waker = os.pipe()
        self._paths: dict[int, str] = {}
        self._numbers: dict[str, int] = {}
        self._inside: dict[str, set[str]] = {}
        """Watched folders, by the folder that holds them: they move away with it."""
        self._is_limited = False

    def stop(self) -> None:
        """Make `run` return soon; from any thread."""
        os.write(self._waker, b"x")

    def close(self) -> None:
        """Close the descriptors, once `run` has returned."""
        for handle in (self._queue, self._wake, self._waker):
            os.close(handle)

    def run(self, deliver: Deliver) -> None:
        """Deliver news until stopped; blocking."""
        self._add("")
        deliver([(FileChange.LIMITED if self._is_limited else FileChange.WATCHING, "")])
        stopped, happened = select.poll(), select.poll()
        stopped.register(self._wake, select.POLLIN)
        for handle in (self._queue, self._wake):
            happened.register(handle, select.POLLIN)
        while True:
            goes_on = bool(happened.poll(_REST_MS))
            if not goes_on:
                happened.poll()
            if stopped.poll(_GATHER_MS if goes_on else _FIRST_MS):
                return
            if news := list(self._read()):
                deliver(news)

    def _read(self) -> Iterator[Piece]:
        was_limited = self._is_limited
        for event in inotify.read(self._queue):
            yield from self._news(event)
        if self._is_limited and not was_limited:
            yield FileChange.LIMITED, ""

    def _news(self, event: Event) -> Iterator[Piece]:
        mask = event.mask
        if mask & Mask.OVERFLOW:
            # Folders that were created meanwhile are not watched yet.
            self._add("")
            yield FileChange.EVERYTHING, ""
            return
        folder = self._paths.get(event.watch)
        if folder is None or temp_names.is_temp(event.name):
            return
        if mask & Mask.IGNORED:
            self._drop_number(event.watch)
        elif not event.name:
            # For a folder below the root, the folder that holds it delivers an event as well.
            if mask & _SELF and not folder:
                yield FileChange.EVERYTHING, ""
        else:
            yield from self._entry(local.join(folder, event.name), mask)

    def _entry(self, path: str, mask: Mask) -> Iterator[Piece]:
        is_text = listing.is_text(path)
        if mask & Mask.MODIFY:
            # An ignored log is written to all day.
            if is_text and not self._skip(path, is_folder=False):
                yield FileChange.WRITING, path
            return
        if not is_text:
            # No ledger can be asked about it. A scan of the folder that holds it reports it.
            yield FileChange.CHANGED, local.parent(path)
            return
        if mask & Mask.IS_FOLDER:
            if mask & Mask.MOVED_FROM:
                self._drop(path)
            if mask & (Mask.MOVED_TO | Mask.CREATE):
                self._add(path)
        elif local.name(path) == FILE_NAME:
            # Folders may take part now that did not.
            self._skip = self._rules()
            self._add(local.parent(path))
        if mask & Mask.CLOSE_WRITE:
            yield FileChange.SAVED, path
        elif mask & Mask.MOVED_TO and not mask & Mask.IS_FOLDER:
            yield FileChange.PLACED, path
        else:
            yield FileChange.CHANGED, path

    def _add(self, path: str) -> None:
        """Watch a folder and all below it; each is watched before it is listed."""
        left = [path]
        while left:
            path = left.pop()
            if path and self._skip(path, is_folder=True):
                continue
            with suppress(OSError):
                handle = self._root.walk(path)
                try:
                    left += [local.join(path, name) for name in self._add_one(handle, path)]
                finally:
                    os.close(handle)

    def _add_one(self, handle: int, path: str) -> list[str]:
        """Watch one folder; return the names of the folders in it."""
        if os.fstat(handle).st_dev != self._root.owner.device:
            return []
        try:
            number = inotify.watch(self._queue, handle, _MASK)
        except OSError:
            self._is_limited = True
            return []
        self._drop_number(number)
        self._paths[number] = path
        self._numbers[path] = number
        if path:
            self._inside.setdefault(local.parent(path), set()).add(path)
        folders = [one.name for one in entries(handle) if one.is_dir(follow_symlinks=False)]
        return [name for name in folders if listing.is_text(name)]

    def _drop(self, path: str) -> None:
        """Stop watching a folder and all below it."""
        left = [path]
        while left:
            below = left.pop()
            left += self._inside.get(below, ())
            number = self._numbers.get(below)
            if number is not None:
                self._drop_number(number)
                inotify.unwatch(self._queue, number)

    def _drop_number(self, number: int) -> None:
        path = self._paths.pop(number, None)
        if path is None or self._numbers.get(path) != number:
            return
        del self._numbers[path]
        around = self._inside.get(local.parent(path), set())
        around.discard(path)
        if not around:
            self._inside.pop(local.parent(path), None)
