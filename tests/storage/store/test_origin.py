"""Finds out at the start whether a data folder is as it was left, or made of parts of backups."""

import shutil
from pathlib import Path

import pytest

from aeorsync.core.versions import Version
from aeorsync.errors import CorruptError
from aeorsync.storage.repository import Repository
from aeorsync.storage.store import origin
from aeorsync.storage.store.base import MISSING
from aeorsync.storage.store.origin import CRASHED, DOUBT
from tests.support.repositories import files, get, open_repository, put


def doubts(repository: Repository) -> bytes | None:
    """Why this node does not vote; it is closed."""
    found = DOUBT.read(repository)
    repository.close()
    return found


def test_a_folder_that_was_only_stopped_is_what_it_was(tmp_path: Path) -> None:
    assert doubts(open_repository(tmp_path / "data")) is None
    assert doubts(open_repository(tmp_path / "data")) is None


def test_a_folder_that_was_put_back_is_a_copy(tmp_path: Path) -> None:
    folder, backup = tmp_path / "data", tmp_path / "backup"
    open_repository(folder).close()
    shutil.copytree(folder, backup)
    open_repository(folder).close()
    shutil.rmtree(folder)
    shutil.copytree(backup, folder)
    assert doubts(open_repository(folder)) == b"copied"
    assert doubts(open_repository(folder)) == b"copied", "who looks at it does not end the doubt"


def test_a_database_alone_that_was_put_back_is_one_too(tmp_path: Path) -> None:
    folder = tmp_path / "data"
    open_repository(folder).close()
    shutil.copy2(folder / "meta.sqlite3", tmp_path)
    open_repository(folder).close()
    (folder / "meta.sqlite3").write_bytes((tmp_path / "meta.sqlite3").read_bytes())
    assert doubts(open_repository(folder)) == b"copied"


@pytest.mark.parametrize(("boot", "expected"), [("one", None), ("two", CRASHED)])
def test_one_that_was_not_closed_counts_unless_the_machine_was_started_since(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, boot: str, expected: bytes | None
) -> None:
    monkeypatch.setattr(origin, "_boot", lambda: "one")
    node = open_repository(tmp_path / "data")
    node.store.close = lambda: None  # type: ignore[method-assign]  # as if it were killed
    node.close()
    node.store._database.close()  # type: ignore[attr-defined]
    node.store._lock.release()  # type: ignore[attr-defined]
    monkeypatch.setattr(origin, "_boot", lambda: boot)
    assert doubts(open_repository(tmp_path / "data")) == expected


def run(folder: Path, name: str, killed: Path) -> None:
    """Write a file; ``killed`` becomes what a kill would have left, or a snapshot of the disk."""
    node = open_repository(folder)
    put(node, name, name.encode())
    shutil.copytree(folder, killed)
    node.close()


def names(folder: Path) -> set[str]:
    node = open_repository(folder)
    try:
        return {body.decode() for body in files(node).values()}
    finally:
        node.close()


def contents(folder: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.fixture
def days(tmp_path: Path) -> Path:
    """Copies of one folder from two days, each as it ran and when it was stopped."""
    for day in ("monday", "tuesday"):
        run(tmp_path / "data", f"/{day}", tmp_path / f"{day}-running")
        shutil.copytree(tmp_path / "data", tmp_path / f"{day}-stopped")
    return tmp_path


@pytest.mark.parametrize(
    ("backup", "folder", "kept"),
    [
        ("monday-stopped", "tuesday-running", {"/monday"}),
        ("monday-stopped", "monday-running", {"/monday"}),
        ("tuesday-stopped", "monday-running", {"/monday", "/tuesday"}),
    ],
)
def test_the_log_of_another_day_is_not_played_into_a_backup(
    days: Path, backup: str, folder: str, kept: set[str]
) -> None:
    shutil.copytree(days / backup, days / folder, dirs_exist_ok=True)
    before = contents(days / folder)
    with pytest.raises(CorruptError, match="put the backup into an empty one"):
        open_repository(days / folder)
    assert contents(days / folder) == before
    (days / folder / "meta.sqlite3-wal").unlink()
    assert names(days / folder) == kept


@pytest.mark.parametrize(
    ("backup", "folder"),
    [
        ("monday-stopped", "tuesday-stopped"),
        ("monday-running", "tuesday-stopped"),
        ("monday-running", "tuesday-running"),
    ],
)
def test_a_backup_beside_which_no_other_log_stays_is_opened_as_it_was(
    days: Path, backup: str, folder: str
) -> None:
    shutil.copytree(days / backup, days / folder, dirs_exist_ok=True)
    assert names(days / folder) == {"/monday"}


def test_a_node_that_was_killed_has_what_is_in_its_log(days: Path) -> None:
    assert names(days / "tuesday-running") == {"/monday", "/tuesday"}


def lacks(repository: Repository, *versions: Version) -> bool:
    return bool(repository.lacking([version.content for version in versions])[0])


def test_packs_of_yesterday_and_a_database_of_today(tmp_path: Path) -> None:
    folder, packs = tmp_path / "data", tmp_path / "data" / "packs"
    node = open_repository(folder)
    old = put(node, "/old", b"old" * 100)
    node.close()
    shutil.copytree(packs, tmp_path / "yesterday")
    node = open_repository(folder)
    new = put(node, "/new", b"new" * 100)
    node.close()
    shutil.rmtree(packs)
    shutil.copytree(tmp_path / "yesterday", packs)
    node = open_repository(folder)
    assert lacks(node, new)
    assert not lacks(node, old)
    assert MISSING.read(node) is not None
    assert node.placement.owes
    # What comes meanwhile is not written where the missing bytes were.
    put(node, "/meanwhile", b"meanwhile" * 100)
    node.close()
    node = open_repository(folder)
    assert get(node, "/meanwhile") == b"meanwhile" * 100
    node.close()


def test_packs_that_were_only_away_are_back(tmp_path: Path) -> None:
    folder, packs = tmp_path / "data", tmp_path / "data" / "packs"
    node = open_repository(folder)
    kept = put(node, "/kept", b"kept" * 100)
    node.close()
    packs.rename(tmp_path / "away")
    node = open_repository(folder)
    assert lacks(node, kept)
    put(node, "/meanwhile", b"meanwhile" * 100)
    node.close()
    for pack in (tmp_path / "away").iterdir():
        shutil.copy2(pack, packs)
    node = open_repository(folder)
    assert get(node, "/kept") == b"kept" * 100
    assert get(node, "/meanwhile") == b"meanwhile" * 100
    node.close()


@pytest.mark.parametrize("is_killed", [True, False])
def test_a_store_with_all_its_packs_lacks_nothing(tmp_path: Path, *, is_killed: bool) -> None:
    folder = tmp_path / "data"
    node = open_repository(folder)
    put(node, "/a", b"a" * 1000)
    if is_killed:
        shutil.copytree(folder, tmp_path / "killed")
    node.close()
    node = open_repository(tmp_path / "killed" if is_killed else folder)
    assert MISSING.read(node) is None
    assert get(node, "/a") == b"a" * 1000
    node.close()
