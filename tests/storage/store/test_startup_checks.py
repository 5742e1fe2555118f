"""Tests for detecting at startup that a data folder was fully or partly restored."""

import shutil
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.core.hashing import chunk_id
from aeorsync.errors import CorruptError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import PACKS_MISSING_SINCE
from aeorsync.node.storage.store.startup_checks import CRASHED, NON_VOTING_REASON, ROLLBACK_MARK
from aeorsync.system import processes
from tests.storage.stores import pack_files
from tests.support.storage.repositories import files, get, open_repository, put


def open_node(folder: Path) -> closing[Repository]:
    return closing(open_repository(folder))


def reason_for_not_voting(folder: Path) -> bytes | None:
    """Return the reason why a node that starts in this folder does not vote, if any."""
    with open_node(folder) as node:
        return NON_VOTING_REASON.read(node)


def restore_backup(backup: Path, folder: Path) -> None:
    shutil.rmtree(folder)
    shutil.copytree(backup, folder)


@pytest.mark.parametrize("part", ["all", "the database"])
def test_restored_folder_is_detected_as_a_copy_but_a_restarted_one_is_not(
    tmp_path: Path, part: str
) -> None:
    folder = tmp_path / "data"
    assert reason_for_not_voting(folder) is None
    backup = shutil.copytree(folder, tmp_path / "backup")
    assert reason_for_not_voting(folder) is None
    if part == "all":
        restore_backup(backup, folder)
    else:
        (folder / "meta.sqlite3").write_bytes((backup / "meta.sqlite3").read_bytes())
    assert reason_for_not_voting(folder) == b"copied"
    assert reason_for_not_voting(folder) == b"copied", "who looks at it does not end the doubt"


@pytest.mark.parametrize(("boot", "expected"), [("one", None), ("two", CRASHED)])
def test_unclean_shutdown_raises_doubt_only_after_a_reboot(
    tmp_path: Path, boot: str, expected: bytes | None
) -> None:
    with (
        patch.object(processes, "boot_id", return_value="one"),
        open_node(tmp_path) as node,
    ):
        node.store.close = lambda: None  # as if it were killed
    node.store._database.close()
    node.store._lock.release()
    with patch.object(processes, "boot_id", return_value=boot):
        assert reason_for_not_voting(tmp_path) == expected
    with open_node(tmp_path) as node:
        assert ROLLBACK_MARK.read(node)


def checked_file_contents(folder: Path) -> set[str]:
    """Return the file contents of a node, checking that no pack is missing."""
    with open_node(folder) as node:
        assert PACKS_MISSING_SINCE.read(node) is None
        return {body.decode() for body in files(node).values()}


@pytest.fixture
def daily_backups(tmp_path: Path) -> Path:
    """Copies of one folder from two days, each as a kill would have left it and when stopped."""
    for day in ("monday", "tuesday"):
        with open_node(tmp_path / "data") as node:
            put(node, f"/{day}", f"/{day}".encode())
            shutil.copytree(tmp_path / "data", tmp_path / f"{day}-running")
        shutil.copytree(tmp_path / "data", tmp_path / f"{day}-stopped")
    return tmp_path


@pytest.mark.parametrize(
    ("backup", "folder"),
    [
        ("monday-stopped", "tuesday-stopped"),
        ("monday-running", "tuesday-stopped"),
        ("monday-running", "tuesday-running"),
    ],
)
def test_backup_without_a_foreign_wal_opens_unchanged(
    daily_backups: Path, backup: str, folder: str
) -> None:
    shutil.copytree(daily_backups / backup, daily_backups / folder, dirs_exist_ok=True)
    assert checked_file_contents(daily_backups / folder) == {"/monday"}


def test_killed_node_recovers_its_data_from_the_wal(daily_backups: Path) -> None:
    assert (
        checked_file_contents(daily_backups / "tuesday-running")
        == checked_file_contents(daily_backups / "data")
        == {"/monday", "/tuesday"}
    )


def test_packs_older_than_the_database_are_detected_as_missing_data(daily_backups: Path) -> None:
    restore_backup(daily_backups / "monday-stopped/packs", daily_backups / "data/packs")
    with open_node(daily_backups / "data") as node:
        assert node.missing_chunks([chunk_id(b"/monday"), chunk_id(b"/tuesday")]) == {
            chunk_id(b"/tuesday")
        }
        assert PACKS_MISSING_SINCE.read(node) is not None
        assert node.placement.has_missing_content
        # New data is not written at the offsets of the missing bytes.
        put(node, "/meanwhile", b"meanwhile" * 100)
    with open_node(daily_backups / "data") as node:
        assert get(node, "/meanwhile") == b"meanwhile" * 100


def test_temporarily_missing_packs_are_readable_once_returned(daily_backups: Path) -> None:
    away = (daily_backups / "data/packs").rename(daily_backups / "away")
    with open_node(daily_backups / "data") as node:
        assert node.missing_chunks([chunk_id(b"/monday")])
        put(node, "/meanwhile", b"/meanwhile")
    shutil.copytree(away, daily_backups / "data/packs", dirs_exist_ok=True)
    with open_node(daily_backups / "data") as node:
        assert set(files(node).values()) == {b"/monday", b"/tuesday", b"/meanwhile"}


@pytest.mark.parametrize("when", ["before a collection", "during one", "between two reads"])
def test_a_pack_that_is_copied_back_into_a_running_node_is_taken_whole(
    daily_backups: Path, when: str
) -> None:
    def finish() -> bool:
        if pack.exists():
            pack.write_bytes(whole)
        return True

    [pack] = pack_files(daily_backups / "data")
    whole = pack.read_bytes()
    pack.unlink()
    with open_node(daily_backups / "data") as node:
        pack.write_bytes(whole if when == "before a collection" else whole[:20])
        if when == "between two reads":
            assert node.stored_chunks([chunk_id(b"/monday")]) == []
            finish()
        else:
            node.store.compact(0.2, finish)
        assert set(files(node).values()) == {b"/monday", b"/tuesday"}


def test_a_pack_that_was_too_short_may_be_replaced_while_the_node_runs(
    daily_backups: Path,
) -> None:
    [pack] = pack_files(daily_backups / "data")
    whole = shutil.copy(pack, daily_backups / "whole")
    pack.write_bytes(pack.read_bytes()[:-1])
    with open_node(daily_backups / "data") as node:
        assert get(node, "/monday") == b"/monday"
        whole.rename(pack)
        assert get(node, "/tuesday") == b"/tuesday"


def test_chunk_collected_after_its_pack_returned_stays_deleted(daily_backups: Path) -> None:
    away = (daily_backups / "data/packs").rename(daily_backups / "away")
    reason_for_not_voting(daily_backups / "data")
    restore_backup(away, daily_backups / "data/packs")
    with open_node(daily_backups / "data") as node:
        node.store.sweep((), [chunk_id(b"/monday")], 1 << 60)
        put(node, "/meanwhile", b"meanwhile")
        assert node.stored_chunks([chunk_id(b"/monday")]) == []


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("backup", "folder", "kept"),
    [
        ("monday-stopped", "tuesday-running", {"/monday"}),
        ("monday-stopped", "monday-running", {"/monday"}),
        ("tuesday-stopped", "monday-running", {"/monday", "/tuesday"}),
    ],
)
def test_foreign_wal_is_not_replayed_into_a_backup(
    daily_backups: Path, backup: str, folder: str, kept: set[str]
) -> None:
    shutil.copytree(daily_backups / backup, daily_backups / folder, dirs_exist_ok=True)
    before = contents(daily_backups / folder)
    with pytest.raises(CorruptError, match=r"does not belong.*empty"):
        open_repository(daily_backups / folder)
    assert contents(daily_backups / folder) == before
    (daily_backups / folder / "meta.sqlite3-wal").unlink()
    assert checked_file_contents(daily_backups / folder) == kept
