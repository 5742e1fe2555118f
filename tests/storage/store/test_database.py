"""Tests for batching ids in SQLite queries and for disk error messages."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.errors import UnavailableError
from aeorsync.node.storage.store.database import Database, insert_rows, sql_id_batches


def test_id_batches_cover_all_ids_with_few_distinct_statements() -> None:
    texts = set()
    for count in range(200):
        ids = [number.to_bytes(32) for number in range(count)]
        found = list(sql_id_batches(ids))
        assert [name for _, values in found for name in dict.fromkeys(values)] == ids
        assert all(marks.split(",") == ["?"] * len(values) for marks, values in found)
        texts.update(marks for marks, _ in found)
    assert len(texts) == 7


@pytest.mark.parametrize(("count", "statements"), [(0, 0), (1, 1), (32, 1), (23, 4), (200, 4)])
def test_rows_are_inserted_in_order_with_few_statements(count: int, statements: int) -> None:
    rows = [(-number, b"%d" % number) for number in range(count)]
    executed: list[str] = []
    with closing(sqlite3.connect(":memory:", isolation_level=None)) as db:
        db.execute("CREATE TABLE pairs (a, b)")
        db.set_trace_callback(executed.append)
        insert_rows(db, "INSERT INTO pairs (a, b)", rows)
        assert len(executed) == statements
        assert db.execute("SELECT a, b FROM pairs ORDER BY rowid").fetchall() == rows


@pytest.mark.parametrize(
    ("code", "said"),
    [
        (sqlite3.SQLITE_IOERR_WRITE, "nothing was changed"),
        (sqlite3.SQLITE_IOERR_FSYNC, "may appear after a restart"),
    ],
    ids=["not written", "not confirmed"],
)
def test_failed_write_is_reported_as_unchanged_only_when_certain(
    tmp_path: Path, code: int, said: str
) -> None:
    error = sqlite3.OperationalError("disk I/O error")
    error.sqlite_errorcode = code
    with (
        closing(Database(tmp_path / "meta.sqlite3")) as database,
        pytest.raises(UnavailableError, match=said),
        database.transaction(),
    ):
        raise error
