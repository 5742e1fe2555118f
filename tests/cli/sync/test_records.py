"""`aeorsync sync forget`: what is known of a folder goes, its files stay."""

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from aeorsync.cli.entry import main
from aeorsync.config.settings import Exit
from aeorsync.folder.ledger.lock import PairLock, lock_of
from aeorsync.folder.ledger.registry import FolderRecord, FolderRegistry, Note, State

GOOD, WRONG = "http://files.example:6830", "http://flies.example:6830"


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/a.txt").write_text("a")
    yield tmp_path
    assert (tmp_path / "docs/a.txt").read_text() == "a"


def aeorsync(*words: object) -> int:
    sys.argv = ["aeorsync", "sync", *map(str, words)]
    try:
        return main()
    except SystemExit as stop:
        return int(stop.code or 0)


def synced(home: Path, url: str, state: State = State.SYNCED) -> FolderRecord:
    place = FolderRegistry(home / "state/aeorsync").new(home / "docs", url, "/docs")
    place.make()
    place.write(Note(local=str(home / "docs"), url=url, path="/docs", state=state))
    place.ledger.touch()
    return place


def test_a_forgotten_folder_counts_no_more(home: Path, capsys: pytest.CaptureFixture[str]) -> None:
    place = synced(home, WRONG, State.OFFLINE)
    assert aeorsync("status") == Exit.NODE_UNREACHABLE
    assert aeorsync("forget", home / "docs") == Exit.OK
    assert "All files stay as they are" in capsys.readouterr().out
    assert not place.folder.exists()
    assert aeorsync("status") == Exit.OK
    assert aeorsync("forget", home / "docs") == Exit.USAGE


def test_of_several_the_one_that_is_named_by_its_address_goes(
    home: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    good, wrong = synced(home, GOOD), synced(home, WRONG)
    assert aeorsync("forget", home / "docs") == Exit.USAGE
    assert f"{WRONG}/docs" in capsys.readouterr().err
    assert aeorsync("forget", f"{WRONG}/docs") == Exit.OK
    assert (good.ledger.exists(), wrong.folder.exists()) == (True, False)


def test_a_folder_that_a_process_keeps_is_not_forgotten(
    home: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    place = synced(home, GOOD)
    lock = PairLock(lock_of(place.ledger))
    assert aeorsync("forget", home / "docs") == Exit.DATA_LOCKED
    assert "stop it first" in capsys.readouterr().err
    lock.release()
    assert place.ledger.exists()
