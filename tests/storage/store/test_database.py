"""Many ids in one query, and what is said when the disk fails."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from aeorsync.errors import UnavailableError
from aeorsync.storage.store.database import Database, batches


@pytest.mark.parametrize("count", [0, 1, 2, 3, 63, 64, 65, 1000])
def test_each_id_is_asked_for_and_no_other(count: int) -> None:
    ids = [number.to_bytes(32) for number in range(count)]
    with closing(sqlite3.connect(":memory:")) as base:
        base.execute("CREATE TABLE held (id BLOB PRIMARY KEY)")
        base.executemany("INSERT INTO held VALUES (?)", [(name,) for name in [*ids, b"other"]])
        found = [
            row[0]
            for marks, values in batches(ids)
            for row in base.execute(f"SELECT id FROM held WHERE id IN ({marks})", values)  # noqa: S608 - marks
        ]
    assert sorted(found) == ids


def test_there_are_few_texts_to_be_kept() -> None:
    texts = {marks for count in range(1000) for marks, _ in batches([b"x"] * count)}
    assert len(texts) == 7


@pytest.mark.parametrize(
    ("code", "said"),
    [
        (sqlite3.SQLITE_IOERR_WRITE, "nothing was changed"),
        (sqlite3.SQLITE_IOERR_FSYNC, "may be there after a restart"),
    ],
    ids=["not written", "not confirmed"],
)
def test_a_failed_write_is_called_undone_only_where_that_is_sure(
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
