"""Tests that the position index makes upkeep linear, and that nothing depends on it for safety."""

import signal
import sqlite3
import subprocess
import sys
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from unittest.mock import patch

import pytest

from aeorsync.node.storage.store import position_index
from aeorsync.node.storage.store.base import BEFORE_ALL
from aeorsync.node.storage.store.disk_space import DiskSpace
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.position_index import drop_position_index
from tests.storage.stores import HEAD, chunk, has_all_chunks, ids, pack_files, put_durable_chunks

PER_PACK = 20
CHUNKS = [chunk(b"%05d" % number * 20) for number in range(3 * PER_PACK)]  # 100 bytes each
ANY_AGE = 1 << 60
DAMAGE = {
    "a missing row": "DELETE FROM chunk_positions WHERE pack = 1 AND at > 2000",
    "a wrong offset": "UPDATE chunk_positions SET at = at + 1 WHERE pack = 1 AND at > 2000",
    "a wrong id": "UPDATE chunk_positions SET id = zeroblob(32) WHERE pack = 1 AND at > 2000",
    "wrong totals": "UPDATE chunk_totals SET chunks = 0, stored = 'x'",
}


def fill_store(folder: Path, chunks: list = CHUNKS) -> None:
    with closing(EmbeddedStore(folder, HEAD)) as store:
        for start in range(0, len(chunks), PER_PACK):
            store.put_chunks(chunks[start : start + PER_PACK])
            store._packs.seal(store._packs.newest)


def change_database(folder: Path, change: Callable[[sqlite3.Connection], object]) -> None:
    with closing(sqlite3.connect(folder / "meta.sqlite3")) as database, database:
        change(database)


@pytest.fixture
def old_folder(tmp_path: Path) -> Path:
    """A folder with three packs, as a version without the position index leaves it."""
    fill_store(tmp_path)
    change_database(tmp_path, drop_position_index)
    return tmp_path


def listed_ids(store: EmbeddedStore) -> list[bytes]:
    found, after = [], BEFORE_ALL
    while page := store.chunk_positions(after, 7):
        found += [name for _, _, name, _ in page]
        after = page[-1]
    return found


def totals(store: EmbeddedStore) -> tuple[int, int]:
    return store.sizes().chunks, store.sizes().chunk_bytes


def count_steps(folder: Path, packs: int, work: Callable[[EmbeddedStore], object]) -> int:
    """Count the instructions of the queries for some work, with half of each pack in use."""
    folder.mkdir()
    chunks = [chunk(b"%05d" % number) for number in range(packs * PER_PACK)]
    fill_store(folder, chunks)
    steps: list[None] = []
    with closing(EmbeddedStore(folder, HEAD)) as store:
        store.sweep((), ids(chunks[::2]), ANY_AGE)
        store._database.reader.set_progress_handler(lambda: steps.append(None), 1)
        work(store)
    return len(steps)


def test_totals_take_the_same_work_in_a_larger_store(tmp_path: Path) -> None:
    small = count_steps(tmp_path / "small", 3, totals)
    assert count_steps(tmp_path / "large", 30, totals) == small


@pytest.mark.parametrize("work", [listed_ids, lambda store: store.compact(0.2, lambda: True)])
def test_listing_and_compacting_take_linear_work(tmp_path: Path, work: Callable) -> None:
    small = count_steps(tmp_path / "small", 3, work)
    assert count_steps(tmp_path / "large", 30, work) < 12 * small


def test_index_is_built_once_with_progress(old_folder: Path) -> None:
    percentages: list[int] = []

    def open_store() -> closing[EmbeddedStore]:
        return closing(
            EmbeddedStore(old_folder, HEAD, progress=lambda _, done, __: percentages.append(done))
        )

    with patch.object(position_index, "_BUILD_STEP", 30), open_store() as store:
        assert listed_ids(store) == ids(CHUNKS)
        assert totals(store) == (60, 6000)
        assert store.check_metadata(repair=False) == []
    with open_store():
        assert percentages == [0, 25, 50, 66, 83, 100]


@pytest.mark.starts_process
@pytest.mark.parametrize("percent", [50, 100])
def test_killed_build_is_repeated_by_the_next_start(old_folder: Path, percent: int) -> None:
    program = f"""
import os, pathlib
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.store import database, embedded
database._BULK_KIB = 1  # so that unfinished pages reach the log
def kill(_, done, __):
    if done == {percent}:
        os.kill(os.getpid(), 9)
embedded.EmbeddedStore(pathlib.Path({str(old_folder)!r}), first_head(1), progress=kill)
"""
    killed = subprocess.run([sys.executable, "-c", program], check=False)
    assert killed.returncode == -signal.SIGKILL
    with closing(EmbeddedStore(old_folder, HEAD)) as store:
        assert store.positions.exists
        assert listed_ids(store) == ids(CHUNKS)
        assert store.check_metadata(repair=False) == []


def test_store_works_without_space_for_the_index_and_builds_it_later(old_folder: Path) -> None:
    with (
        patch.object(DiskSpace, "available_bytes", return_value=100),
        patch.object(position_index, "_log") as log,
        closing(EmbeddedStore(old_folder, HEAD)) as store,
    ):
        assert not store.positions.exists
        assert log.warning.call_args.kwargs["reason"] == "it needs 9.0 kB, and 100 bytes is free"
        assert listed_ids(store) == ids(CHUNKS)
        store.sweep((), ids(CHUNKS[:10]), ANY_AGE)
        assert store.compact(0.2, lambda: True).packs == 1
        assert totals(store) == (50, 5000)
    with closing(EmbeddedStore(old_folder, HEAD)) as store:
        assert store.positions.exists
        assert has_all_chunks(store, *CHUNKS[10:])


def test_disk_that_fills_during_the_build_leaves_a_working_store(old_folder: Path) -> None:
    fill_positions = position_index._fill_positions

    def fill_disk(db: sqlite3.Connection, count: int) -> object:
        db.execute("PRAGMA max_page_count=1")  # SQLite raises this to the current size
        db.execute("INSERT INTO chunk_positions VALUES (0, 0, zeroblob(1000000))")
        return fill_positions(db, count)

    with (
        patch.object(position_index, "_fill_positions", fill_disk),
        closing(EmbeddedStore(old_folder, HEAD)) as store,
    ):
        assert not store.positions.exists
        assert listed_ids(store) == ids(CHUNKS)
        assert store.check_metadata(repair=False) == []


def test_index_follows_a_program_that_does_not_know_it(tmp_path: Path) -> None:
    def write_as_older_version(database: sqlite3.Connection) -> None:
        database.execute("DELETE FROM chunks WHERE pack = 1")
        database.execute("UPDATE chunks SET pack = 1 WHERE pack = 3")
        insert = "INSERT OR IGNORE INTO chunks VALUES (?, 3, 57, 9, 9, 0, 0)"
        database.executemany(insert, [(b"n" * 32,), (CHUNKS[-1].id,)])

    fill_store(tmp_path)
    change_database(tmp_path, write_as_older_version)
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        assert totals(store) == (41, 4009)
        assert listed_ids(store) == [*ids(CHUNKS[40:]), *ids(CHUNKS[20:40]), b"n" * 32]
        assert store.check_metadata(repair=False) == []


@pytest.mark.parametrize("damage", DAMAGE)
def test_compaction_loses_no_chunk_that_a_damaged_index_omits(tmp_path: Path, damage: str) -> None:
    fill_store(tmp_path)
    change_database(tmp_path, lambda database: database.execute(DAMAGE[damage]))
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        store.sweep((), ids(CHUNKS[:10]), ANY_AGE)
        store.compact(0.2, lambda: True)
        assert "00000001.pack" not in [pack.name for pack in pack_files(tmp_path)]
        assert has_all_chunks(store, *CHUNKS[10:])


@pytest.mark.parametrize("damage", DAMAGE)
def test_damaged_index_is_reported_and_a_repair_rebuilds_it(tmp_path: Path, damage: str) -> None:
    fill_store(tmp_path)
    change_database(tmp_path, lambda database: database.execute(DAMAGE[damage]))
    with closing(EmbeddedStore(tmp_path, HEAD)) as store:
        assert [kind for kind, _ in store.check_metadata(repair=False)] == ["database"]
        assert store.check_metadata(repair=True) == []
        put_durable_chunks(store, chunk(b"new"))
        assert listed_ids(store) == ids([*CHUNKS, chunk(b"new")])
        assert totals(store) == (61, 6003)
