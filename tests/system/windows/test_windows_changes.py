"""The change feed of Windows."""

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from unittest.mock import Mock

import pytest

from aeorsync.system import changes, files
from aeorsync.system.interface.changes import ChangeFeed, FileChange

ADDED, REMOVED, MODIFIED = 1, 2, 3


@contextmanager
def watching(folder: Path) -> Iterator[ChangeFeed]:
    tree = Mock(open_directory=lambda _: files.open_directory(folder))
    with closing(changes.open_feed(tree)) as feed:
        feed.watch("")
        yield feed


def test_an_overflow_reports_everything_and_watching_continues(tmp_path: Path) -> None:
    with watching(tmp_path) as feed:
        for number in range(400):
            (tmp_path / f"{number:0120}").touch()
        while (FileChange.EVERYTHING, "") not in feed.read():
            pass
        (tmp_path / "later").touch()
        while (FileChange.CHANGED, "later") not in feed.read():
            pass


@pytest.mark.parametrize(
    ("name", "reported"),
    [
        (r"a\REPORT~1.DOC", "a"),
        (r"a\PROGRA~1\b\c.txt", "a"),
        (r"a\RE1F3A~12", r"a/RE1F3A~12"),
        ("REPOR~10", ""),
        (r"a\~$report.docx", "a/~$report.docx"),
        (r"a\~WRD0001.tmp", "a/~WRD0001.tmp"),
        (r"a\notes.txt~", "a/notes.txt~"),
        (r"a\b.txt:Zone.Identifier", "a/b.txt"),
    ],
)
def test_a_short_name_is_reported_as_its_directory(
    tmp_path: Path, name: str, reported: str
) -> None:
    with watching(tmp_path) as feed:
        assert list(feed._translate([(REMOVED, name)])) == [(FileChange.CHANGED, reported)]


def test_a_modified_directory_is_not_reported_because_that_would_scan_all_of_it(
    tmp_path: Path,
) -> None:
    (tmp_path / "directory").mkdir()
    with watching(tmp_path) as feed:
        events = feed._translate([(ADDED, r"directory\new"), (MODIFIED, "directory")])
        assert list(events) == [(FileChange.CHANGED, "directory/new")]


def test_only_a_recently_written_file_waits_for_more_writes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(changes, "_RECENT_WRITE_S", 3600)
    (tmp_path / "written").touch()
    (tmp_path / "moved").touch()
    os.utime(tmp_path / "moved", (1e9, 1e9))
    with watching(tmp_path) as feed:
        events = feed._translate([(MODIFIED, "written"), (MODIFIED, "moved")])
        assert list(events) == [(FileChange.WRITING, "written"), (FileChange.CHANGED, "moved")]


def test_a_deleted_top_directory_reports_everything_and_then_fails(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Windows ends the request with "access denied". Wine does not, so that is injected."""
    with watching(tmp_path) as feed:
        monkeypatch.setattr(feed, "_finish_request", Mock(side_effect=PermissionError))
        (tmp_path / "file").touch()
        assert feed.read() == [(FileChange.EVERYTHING, "")]
        with pytest.raises(PermissionError):
            feed.read()


def test_a_watched_directory_can_be_renamed_and_deleted(tmp_path: Path) -> None:
    (tmp_path / "before").mkdir()
    with watching(tmp_path / "before"):
        (tmp_path / "before").rename(tmp_path / "after")
        (tmp_path / "after").rmdir()
    assert not list(tmp_path.iterdir())
