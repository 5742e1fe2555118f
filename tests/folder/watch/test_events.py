"""Which events of a recursive feed, as on Windows and macOS, reach the watcher."""

from unittest.mock import Mock, patch

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.scan.ignore import IGNORE_FILE_NAME, Ignore, PathFilter
from aeorsync.device.folder.watch.events import EventReader
from aeorsync.runtime import private_marker
from aeorsync.system import changes
from aeorsync.system.interface.changes import FileChange, PathEvent

CHANGED, WRITING = FileChange.CHANGED, FileChange.WRITING


def reader_for(root: SafeRoot) -> EventReader:
    feed = Mock(is_recursive=True, is_complete=True)
    with patch.object(changes, "open_feed", return_value=feed):
        return EventReader(root, lambda: PathFilter(root, Ignore.parse((), ())).ignores)


def delivered(reader: EventReader, *events: PathEvent) -> list[PathEvent]:
    found: list[PathEvent] = []
    reader.feed.read.side_effect = [events, None]
    reader.run(lambda some, _: found.extend(some))
    return found


def test_changes_in_ignored_directories_and_temporary_files_are_dropped(root: SafeRoot) -> None:
    (root.path / IGNORE_FILE_NAME).write_text("build/\n*.log\n")
    assert delivered(
        reader_for(root),
        (CHANGED, "build/deep/file"),
        (CHANGED, "src/.aeorsync-tmp-0123abcd-s-0123456789abcdef"),
        (WRITING, "src/debug.log"),
        (CHANGED, "bad\ud800/file"),
        (CHANGED, "src/bad\ud800"),
        (WRITING, "src/main.c"),
    ) == [(CHANGED, "src"), (WRITING, "src/main.c")]


def test_a_write_to_an_ignore_file_applies_although_no_close_follows(root: SafeRoot) -> None:
    (root.path / IGNORE_FILE_NAME).write_text("build/\n")
    reader = reader_for(root)
    assert delivered(reader, (WRITING, "build/file")) == []
    (root.path / IGNORE_FILE_NAME).write_text("")
    events = [(WRITING, IGNORE_FILE_NAME), (WRITING, "build/file")]
    assert delivered(reader, *events) == events


def test_a_private_marker_requests_a_full_scan(root: SafeRoot) -> None:
    events = delivered(reader_for(root), (CHANGED, f"diary/{private_marker.FILE}"))
    assert (FileChange.EVERYTHING, "") in events
