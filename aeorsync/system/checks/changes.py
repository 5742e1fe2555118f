"""Contract checks of the ``changes`` part."""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Final

from aeorsync.system import changes, files
from aeorsync.system.checking import (
    CheckFailedError,
    NotSupportedError,
    missing_feature,
    require,
)
from aeorsync.system.interface.changes import ChangeFeed

_TIMEOUT_S: Final = 20.0


class _WholeTree:
    """A tree without rules and without symlinks."""

    def __init__(self, top: Path) -> None:
        self._top = top

    def open_directory(self, path: str) -> int:
        return files.open_directory(self._top / path)

    def is_skipped(self, path: str) -> bool:  # noqa: ARG002
        return False

    def reload_rules(self) -> None:
        pass


def check_access_watch_reports_the_first_access(folder: Path) -> None:
    """A watch tells whether a file was read or written first."""
    for is_read_first in (True, False):
        path = folder / "watched"
        path.write_bytes(b"old")
        with path.open("r+b", buffering=0) as file:
            if (watch := changes.watch_access(file.fileno())) is None:
                raise NotSupportedError("this system does not report reads")
            with closing(watch):
                if is_read_first:
                    file.read()
                file.write(b"longer text")
                file.seek(0)
                size = len(file.read())
                files.remove(path)
                is_right = watch.was_written_first() != is_read_first
                require(is_right, "the order of a read and a write was reported wrongly")
                require(watch.count_reads() == is_read_first, "a read was counted wrongly")
                require(watch.stat().st_size == size, "the deleted file's size is wrong")


def check_entries_are_reported(folder: Path) -> None:
    """Creating, writing, renaming and deleting a file are reported."""
    with _watching(folder) as feed:
        (folder / "created").touch()
        _require_events(feed, "a new file", "created")
    for name in ("written", "renamed", "deleted"):
        (folder / name).touch()
    with _watching(folder) as feed:
        (folder / "written").write_bytes(b"text")
        _require_events(feed, "a write", "written")
        files.rename_no_replace(folder / "renamed", folder / "new name")
        _require_events(feed, "a rename", "renamed", "new name")
        files.remove(folder / "deleted")
        _require_events(feed, "a deletion", "deleted")


def check_new_directories_are_watched(folder: Path) -> None:
    """Changes inside a new directory are reported with their path."""
    with _watching(folder) as feed:
        files.make_directory(folder / "new")
        _require_events(feed, "a new directory", "new")
        (folder / "new/file").touch()
        _require_events(feed, "a file in a new directory", "new/file")


def check_existing_directories_are_watched(folder: Path) -> None:
    """Changes inside an existing directory are reported."""
    (folder / "old/inner").mkdir(parents=True)
    with _watching(folder) as feed:
        (folder / "old/inner/file").touch()
        # Events arrive in order, or nearly so. This avoids a long wait for one that never comes.
        seen: set[str] = set()
        for name in ("first", "second"):
            (folder / name).touch()
            seen |= _require_events(feed, "a new file", name)
    if seen.isdisjoint({"old", "old/inner", "old/inner/file"}):
        raise missing_feature("only the periodic scan finds such changes", folder)


def check_stop(folder: Path) -> None:
    """Stopping a feed ends a read that is waiting."""
    with _watching(folder) as feed:
        is_stopped = threading.Event()

        def read_until_stopped() -> None:
            while feed.read() is not None:
                pass
            is_stopped.set()

        reader = threading.Thread(target=read_until_stopped, daemon=True)
        reader.start()
        feed.stop()
        reader.join(_TIMEOUT_S)
        require(is_stopped.is_set(), "the read did not end")


@contextmanager
def _watching(folder: Path) -> Iterator[ChangeFeed]:
    """Watch a directory with a feed that stops itself after `_TIMEOUT_S`."""
    with ExitStack() as stack:
        try:
            feed = changes.open_feed(_WholeTree(folder))
            stack.callback(feed.close)
            feed.watch("")
        except OSError as error:
            raise missing_feature(
                "there are no notifications, so folders are polled", folder
            ) from error
        if not feed.is_complete:
            raise NotSupportedError("the limit of watches is reached, so folders are polled")
        timer = threading.Timer(_TIMEOUT_S, feed.stop)
        timer.start()
        stack.callback(timer.join)
        stack.callback(timer.cancel)
        yield feed


def _require_events(feed: ChangeFeed, change: str, *paths: str) -> set[str]:
    """Read until all given paths are reported, and return all that were."""
    seen: set[str] = set()
    while not seen.issuperset(paths):
        events = feed.read()
        if events is None:
            raise CheckFailedError(f"{change} was not reported")
        seen.update(path for _, path in events)
    return seen
