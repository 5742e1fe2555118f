"""`aeorsync sync forget` deletes a folder's records and keeps its files."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from msgspec.structs import replace

from aeorsync.config.settings import Exit
from aeorsync.device.folder.ledger.lock import PairLock, lock_path
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderRegistry,
    FolderState,
    StatusRecord,
    StoredProblem,
)
from tests.support.commands.in_process import Call

GOOD, WRONG = "http://files.example:6830", "http://flies.example:6830"


@pytest.fixture
def home(tmp_path: Path) -> Iterator[Path]:
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/a.txt").write_text("a")
    yield tmp_path
    assert (tmp_path / "docs/a.txt").read_text() == "a"


def create_folder_record(
    home: Path, url: str, state: FolderState = FolderState.SYNCED
) -> FolderRecord:
    place = FolderRegistry(home / "state/aeorsync").new_record(home / "docs", url, "/docs")
    place.create_directory()
    place.write(StatusRecord(local=str(home / "docs"), url=url, path="/docs", state=state))
    place.ledger.touch()
    return place


def test_the_status_of_a_held_deletion_has_the_exit_code_of_the_sync(
    aeorsync: Call, home: Path
) -> None:
    for path, reasons in (("a", ["refused"]), ("b", ["refused", "held"]), ("c", ["refused"])):
        problems = [StoredProblem(why, why, "") for why in reasons]
        record = FolderRegistry(home / "state/aeorsync").new_record(home / path, WRONG, "/docs")
        record.create_directory()
        stored = StatusRecord(local=str(home / path), url=WRONG, path="/docs", problems=problems)
        record.write(replace(stored, state=FolderState.PROBLEMS))
    aeorsync("sync", "status", home / "a", code=Exit.PROBLEMS)
    aeorsync("sync", "status", code=Exit.MASS_DELETION)


def test_a_forgotten_folder_no_longer_affects_the_status(aeorsync: Call, home: Path) -> None:
    place = create_folder_record(home, WRONG, FolderState.OFFLINE)
    aeorsync("sync", "status", code=Exit.NODE_UNREACHABLE)
    assert "remote files are unchanged" in aeorsync("sync", "forget", home / "docs").out
    assert not place.folder.exists()
    aeorsync("sync", "status")
    aeorsync("sync", "forget", home / "docs", code=Exit.USAGE)


def test_forget_selects_one_of_several_folders_by_url(aeorsync: Call, home: Path) -> None:
    good, wrong = create_folder_record(home, GOOD), create_folder_record(home, WRONG)
    assert f"{WRONG}/docs" in aeorsync("sync", "forget", home / "docs", code=Exit.USAGE).err
    aeorsync("sync", "forget", f"{WRONG}/docs")
    assert (good.ledger.exists(), wrong.folder.exists()) == (True, False)


def test_a_folder_that_is_being_synced_cannot_be_forgotten(aeorsync: Call, home: Path) -> None:
    place = create_folder_record(home, GOOD)
    lock = PairLock(lock_path(place.ledger))
    assert "stop it first" in aeorsync("sync", "forget", home / "docs", code=Exit.DATA_LOCKED).err
    lock.release()
    assert place.ledger.exists()
