"""A data folder of format 4 opens whole on any disk, and its copies have format 3."""

import sqlite3
import tarfile
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.cli.admin import relocation
from aeorsync.node.storage.maintenance.verify import verify
from tests.storage.stores import pack_files
from tests.support.storage.backups import back_up, opened, read_files
from tests.support.storage.cloned_chunks import format_version
from tests.support.storage.repositories import files

FILES = {
    "/note": b"an ordinary record" * 100,
    "/arrived": b"".join(b"arrived %d\n" % (line % 1000) for line in range(30_000)),
    "/imported": b"".join(b"imported %d\n" % (line % 1000) for line in range(50_000)),
    "/later": b"after the clones" * 100,
}
CLONE_HEADER = bytes(32) + b"\x02"


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    with tarfile.open(Path(__file__).with_name("clones-4.tar.xz")) as archive:
        archive.extractall(tmp_path)  # noqa: S202  # the archive is trusted
    return tmp_path / "sample"


def has_clone_record(folder: Path) -> bool:
    return any(CLONE_HEADER in pack.read_bytes() for pack in pack_files(folder))


def test_a_folder_of_format_4_is_read_whole_before_and_after_compaction(folder: Path) -> None:
    assert (format_version(folder), has_clone_record(folder)) == (4, True)
    with opened(folder) as repository:
        assert files(repository) == FILES
        assert repository.store.compact(0, lambda: True).packs == 1
        assert files(repository) == FILES
        assert verify(repository).findings == []


def test_repair_rebuilds_the_index_from_clone_records(folder: Path) -> None:
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as db, db:
        db.execute("DELETE FROM chunks")
    with opened(folder) as repository:
        verify(repository, repair=True)
        assert files(repository) == FILES


def test_a_pack_with_clone_records_that_returns_is_indexed_again(folder: Path) -> None:
    (pack,) = pack_files(folder)
    away = pack.rename(folder.parent / "away")
    with opened(folder) as repository:
        assert repository.store.sizes().chunks == 0
    away.rename(pack)
    assert read_files(folder) == FILES


@pytest.mark.parametrize("way", ["move", "restore"])
def test_a_move_or_a_restore_leads_back_to_format_3(folder: Path, way: str) -> None:
    new, backup = folder.with_name("new"), folder.with_name("backup")
    with opened(folder) as repository:
        folder_id = repository.store.clones.folder_id
    if way == "move":
        relocation.move(str(folder), new, as_json=False)
    else:
        assert not back_up(folder, backup).is_damaged
        assert (format_version(backup), has_clone_record(backup)) == (3, False)
        relocation.restore(backup, str(new), yes=True, has_service=False, as_json=False)
    assert (format_version(new), has_clone_record(new)) == (3, False)
    with opened(new) as repository:
        assert files(repository) == FILES
        assert repository.store.clones.cloned_bytes == 0
        assert repository.store.clones.folder_id != folder_id
