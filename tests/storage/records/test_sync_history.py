"""Tests that the sync history records every cycle and never makes one fail."""

import os
import sqlite3
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial
from itertools import product
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from aeorsync.node.storage.records import sync_history as ledger_module
from aeorsync.node.storage.records.sync_history import (
    DIRECTIONS,
    RETENTION_MS,
    STATUSES,
    CycleRow,
    SyncHistory,
)
from tests.support.messages import assert_mentions

NOW = 1_700_000_000_000
DAY = 24 * 3600 * 1000


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "ledger.sqlite3"


@pytest.fixture
def history_database(path: Path) -> Iterator[SyncHistory]:
    with open_history(path) as made:
        yield made


def open_history(path: Path | None, now: int = NOW) -> closing[SyncHistory]:
    return closing(SyncHistory(path, now))


def row_ids(history_database: SyncHistory) -> list[int]:
    return [row.id for row in history_database.rows()]


def is_set_aside(path: Path) -> bool:
    return path.with_name("ledger.sqlite3.damaged").exists()


@contextmanager
def lock_database(path: Path) -> Iterator[None]:
    with closing(sqlite3.connect(path, isolation_level=None)) as other:
        other.execute("BEGIN IMMEDIATE")
        yield


def record_cycle(history_database: SyncHistory, peer: int = 1, at: int = NOW, **end: Any) -> int:
    row = history_database.begin_cycle(peer, "http://b:1", end.pop("direction", "pull"), at)
    history_database.end_cycle(row, **{"now_ms": at + 5, "status": "success", **end})
    return row


def test_row_records_a_cycle_from_start_to_end(history_database: SyncHistory) -> None:
    row = history_database.begin_cycle(7, "http://b:1", "push", NOW)
    running = CycleRow(row, 7, "http://b:1", "push", NOW, None, 0, 0, 0, "running", None)
    assert history_database.rows() == [running]
    history_database.end_cycle(
        row, now_ms=NOW + 250, status="partial", files=3, skipped=4, bytes=500, error="1 not taken"
    )
    ended = CycleRow(row, 7, "http://b:1", "push", NOW, 250, 3, 4, 500, "partial", "1 not taken")
    assert history_database.rows() == [ended]


def test_long_errors_are_cut_and_a_clock_that_went_back_makes_no_negative_duration(
    history_database: SyncHistory,
) -> None:
    record_cycle(history_database, now_ms=NOW - 1000, status="failed", error="x" * 10_000)
    assert [(row.duration_ms, row.error) for row in history_database.rows()] == [(0, "x" * 500)]


def test_rows_survive_a_crash_and_running_rows_are_marked_failed(
    history_database: SyncHistory, path: Path
) -> None:
    done, stray = (
        record_cycle(history_database),
        history_database.begin_cycle(2, "http://c:1", "pull", NOW),
    )
    with open_history(path) as second:  # the first is not closed: its process was killed
        rows = [(row.id, row.status, row.error, row.duration_ms) for row in second.rows()]
        assert rows == [(stray, "failed", "the node stopped", None), (done, "success", None, 5)]
        assert record_cycle(second) > stray


def test_filters_and_pages_give_exactly_what_fits_newest_first() -> None:
    cycles = list(product((1, 2), DIRECTIONS, STATUSES)) * 2
    with open_history(None) as ledger:
        rows = {record_cycle(ledger, p, direction=d, status=s): (p, d, s) for p, d, s in cycles}
        for asked in product((None, 2), (None, *DIRECTIONS), (None, *STATUSES)):
            named, seen = dict(zip(("peer", "direction", "status"), asked, strict=True)), []
            while page := ledger.rows(**named, limit=3, before=seen[-1] if seen else None):
                assert len(page) <= 3
                seen += [row.id for row in page]
            wanted = {*asked} - {None}
            assert seen == [row for row in reversed(rows) if wanted <= {*rows[row]}], asked


def test_rows_older_than_thirty_days_expire_at_startup_and_daily(path: Path) -> None:
    with open_history(path) as first:
        record_cycle(first, at=NOW - 1)
        kept = record_cycle(first, at=NOW + DAY)
    with open_history(path, NOW + RETENTION_MS) as second:
        assert row_ids(second) == [kept]
        early = record_cycle(second, at=NOW + RETENTION_MS + DAY - 1)
        assert row_ids(second) == [early, kept]
        late = record_cycle(second, at=NOW + RETENTION_MS + DAY + 1)
        assert row_ids(second) == [late, early]
    with open_history(path, NOW + 3 * RETENTION_MS) as third:
        assert row_ids(third) == []
        assert record_cycle(third) > late, "numbers are never used again"


@patch.object(ledger_module, "_BATCH", 10)
def test_expired_rows_are_deleted_in_batches(path: Path) -> None:
    with open_history(path) as first:
        for _ in range(35):
            record_cycle(first)
    with open_history(path, NOW + 2 * RETENTION_MS) as second:
        assert len(second.rows()) == 25
        for _ in range(5):
            record_cycle(second, at=NOW + 2 * RETENTION_MS)
        assert len(second.rows()) == 5


@patch.multiple(ledger_module, MAX_ROWS=20, _PRUNE_EVERY_ROWS=10)
def test_number_of_rows_is_bounded() -> None:
    with open_history(None) as ledger:
        made, rows = [record_cycle(ledger) for _ in range(101)], row_ids(ledger)
    assert rows == made[::-1][: len(rows)]
    assert 20 <= len(rows) <= 31


def test_many_threads_may_write_at_once_and_wait_for_no_disk(
    history_database: SyncHistory,
) -> None:
    # NORMAL: in WAL mode only checkpoints are synced.
    assert history_database._db.execute("PRAGMA journal_mode").fetchone() == ("wal",)
    assert history_database._db.execute("PRAGMA synchronous").fetchone() == (1,)
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(partial(record_cycle, history_database), range(1, 201)))
    assert [row.status for row in history_database.rows(limit=500)] == ["success"] * 200


def sql(path: Path, statement: str) -> None:
    with closing(sqlite3.connect(path)) as db, db:
        db.execute(statement)


def fill(path: Path) -> int:
    """Write many rows; returns the size of the file."""
    with open_history(path) as ledger:
        for _ in range(100):
            record_cycle(ledger, error="x" * 500)
    return path.stat().st_size


DAMAGES = {
    "garbage": lambda path: path.write_bytes(b"no database at all" * 1000),
    "truncated": lambda path: os.truncate(path, min(fill(path), 3000)),
    "newer": lambda path: sql(path, "PRAGMA user_version=99"),
    "foreign": lambda path: sql(path, "CREATE TABLE cycles (something)"),
    "folder": Path.mkdir,
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_a_file_that_cannot_be_read_is_set_aside_and_a_new_one_begun(
    path: Path, damage: str, capsys: pytest.CaptureFixture[str]
) -> None:
    for _ in range(1 if damage == "folder" else 2):  # also where something was set aside before
        path.unlink(missing_ok=True)
        DAMAGES[damage](path)
        with open_history(path) as ledger:
            assert row_ids(ledger) == []
            row = record_cycle(ledger)
        with open_history(path) as again:
            assert (row_ids(again), is_set_aside(path)) == ([row], True)
    assert_mentions("".join(capsys.readouterr()), "sync history", "damaged", "replaced")


def test_damage_that_shows_while_running_loses_rows_and_nothing_else(path: Path) -> None:
    size = fill(path)
    with open_history(path) as damaged:
        with path.open("r+b") as file:
            file.seek(4096 * 3)
            file.write(b"\xff" * (size - 4096 * 3))
        for _ in range(3):
            record_cycle(damaged)
            damaged.rows(status="success")
        assert record_cycle(damaged) == row_ids(damaged)[0]
        assert is_set_aside(path)


def test_rows_are_kept_in_memory_if_the_file_cannot_be_created(
    tmp_path: Path,
) -> None:
    with open_history(tmp_path / "not there" / "ledger.sqlite3") as ledger:
        assert [record_cycle(ledger)] == row_ids(ledger)
    assert (record_cycle(ledger), ledger.rows()) == (0, [])


def test_locked_database_loses_rows_without_raising(
    history_database: SyncHistory, path: Path
) -> None:
    first = record_cycle(history_database)
    with lock_database(path):
        assert record_cycle(history_database) == 0
    assert [record_cycle(history_database), first] == row_ids(history_database)
    assert not is_set_aside(path)


def test_file_locked_at_startup_is_not_set_aside(path: Path) -> None:
    with open_history(path) as first:
        row = record_cycle(first)
    with lock_database(path), open_history(path) as meanwhile:
        record_cycle(meanwhile)
    with open_history(path) as later:
        assert (row_ids(later), is_set_aside(path)) == ([row], False)
