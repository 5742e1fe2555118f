"""Reads the system's change notifications, and keeps those that concern a synced folder."""

from collections.abc import Callable, Iterable, Iterator
from typing import Protocol

from aeorsync.device.folder.disk import names, temp_names
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME
from aeorsync.runtime import private_marker
from aeorsync.system import changes
from aeorsync.system.interface.changes import FileChange, PathEvent


class IgnorePredicate(Protocol):
    """Tests whether a path is ignored."""

    def __call__(self, path: str, *, is_folder: bool) -> bool:
        """Whether a path is ignored."""


class EventReader:
    """Reads the events of one folder in a thread. It is the `WatchedTree` of its feed.

    Attributes:
        feed: The source of the events. The caller stops and closes it.
    """

    def __init__(self, root: SafeRoot, rules: Callable[[], IgnorePredicate]) -> None:
        """Open a feed or raise `OSError`. ``rules`` loads the current ignore rules."""
        self._root = root
        self._rules = rules
        self._is_ignored = rules()
        self.feed = changes.open_feed(self)

    def open_directory(self, path: str) -> int:
        """Open a directory of the folder. The caller closes it."""
        return self._root.open_descriptor(path)

    def is_skipped(self, path: str) -> bool:
        """Whether nothing inside a directory is synced."""
        return (
            not names.is_utf8(path)
            or temp_names.is_temp(local.name(path))
            or self._is_ignored(path, is_folder=True)
        )

    def reload_rules(self) -> None:
        """Load the ignore rules again."""
        self._is_ignored = self._rules()

    def run(self, deliver: Callable[[list[PathEvent], bool], None]) -> None:
        """Deliver lists of events until the feed is stopped. Blocking.

        Each list comes with whether every directory is watched. The first list is empty, and all
        changes after it are reported.
        """
        self.feed.watch("")
        is_complete = self.feed.is_complete
        deliver([], is_complete)
        while (events := self.feed.read()) is not None:
            if self.feed.is_recursive:
                events = self._outside_skipped_directories(list(events))
            relevant = list(self._relevant(events))
            if relevant or is_complete != self.feed.is_complete:
                is_complete = self.feed.is_complete
                deliver(relevant, is_complete)

    def _outside_skipped_directories(self, events: list[PathEvent]) -> Iterator[PathEvent]:
        """Drop the events that a feed with one watch for each directory would not have seen."""
        # Any path may be a directory that was moved here with an ignore file in it.
        if any(
            kind is not FileChange.WRITING
            or local.name(path) in {IGNORE_FILE_NAME, private_marker.FILE}
            for kind, path in events
        ):
            self.reload_rules()
        is_inside = {"": False}
        for event in events:
            parent = local.parent(event[1])
            if parent not in is_inside:
                above = local.paths_down_to(parent)
                is_inside[parent] = any(self.is_skipped(one) for one in above if one)
            if not is_inside[parent]:
                yield event

    def _relevant(self, events: Iterable[PathEvent]) -> Iterator[PathEvent]:
        for kind, path in events:
            name = local.name(path)
            if name == private_marker.FILE:
                self._apply_changed_rules(local.parent(path))
                yield FileChange.EVERYTHING, ""
            if temp_names.is_temp(name):
                continue
            if kind is FileChange.WRITING:
                # An ignored log is written to all day.
                if names.is_utf8(path) and not self._is_ignored(path, is_folder=False):
                    yield kind, path
            elif not names.is_utf8(path):
                # The ledger cannot store this name. A scan of the parent directory reports it.
                yield FileChange.CHANGED, local.parent(path)
            else:
                if name == IGNORE_FILE_NAME:
                    self._apply_changed_rules(local.parent(path))
                yield kind, path

    def _apply_changed_rules(self, directory: str) -> None:
        """Watch the directories that were ignored and are included now."""
        self.reload_rules()
        self.feed.watch(directory)
