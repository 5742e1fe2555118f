"""The position index: the embedded store's chunks in the order of the packs, and their totals.

    chunk_positions    one row for each row of `chunks`, ordered by pack and offset
    chunk_totals       one row with the number of chunks and their stored bytes

Triggers maintain both tables, so they stay correct whichever statement writes `chunks`.

The positions are a table rather than an SQL index. With an index, SQLite refuses to delete a row
that has a flipped bit, and the integrity check of every backup needs a random read for each chunk.

The position index only saves time. It is absent if the disk was too full to build it, and it may
be damaged. Readers therefore fall back to `chunks`, and never remove data on its word alone.
Compaction first compares each pack's part of it with `chunks`.
"""

import sqlite3
from collections.abc import Iterator
from typing import Final

from aeorsync.core.plurals import format_size
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.store.base import ChunkPosition
from aeorsync.node.storage.store.database import Database
from aeorsync.node.storage.store.disk_space import DiskSpace
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.progress import Progress, ignore_progress

_BUILD_BYTES_PER_CHUNK: Final = 150
"""The free space that a build needs: the new pages, once in the log and once in the database."""
_BUILD_STEP: Final = 500_000
"""The number of chunks that one statement of a build reads."""
_LOGGED_PERCENT: Final = 10
_CREATE_TABLES: Final = (
    """CREATE TABLE chunk_positions (
        pack INTEGER, at INTEGER, id BLOB, PRIMARY KEY (pack, at, id)
    ) WITHOUT ROWID""",
    "CREATE TABLE chunk_totals (chunks INTEGER NOT NULL, stored INTEGER NOT NULL)",
    # Exists only during a build.
    """CREATE TABLE chunks_by_pack (
        pack INTEGER, id BLOB, at INTEGER, PRIMARY KEY (pack, id)
    ) WITHOUT ROWID""",
)
_ADD_ROW: Final = """
    INSERT OR IGNORE INTO chunk_positions VALUES (new.pack, new.at, new.id);
    UPDATE OR IGNORE chunk_totals SET chunks = chunks + 1, stored = stored + new.stored;
"""
_REMOVE_ROW: Final = """
    DELETE FROM chunk_positions WHERE pack = old.pack AND at = old.at AND id = old.id;
    UPDATE OR IGNORE chunk_totals SET chunks = chunks - 1, stored = stored - old.stored;
"""
_TRIGGERS: Final = {
    "chunk_added": f"AFTER INSERT ON chunks BEGIN {_ADD_ROW} END",
    "chunk_removed": f"AFTER DELETE ON chunks BEGIN {_REMOVE_ROW} END",
    "chunk_moved": (
        f"AFTER UPDATE OF id, pack, at, stored ON chunks BEGIN {_REMOVE_ROW} {_ADD_ROW} END"
    ),
}
# Each step is sorted, so that it writes each page once, however many packs there are.
_GROUP_STEP: Final = """
INSERT OR IGNORE INTO chunks_by_pack
SELECT * FROM (SELECT pack, id, at FROM chunks WHERE id > ? ORDER BY id LIMIT ?) ORDER BY pack, id
"""
_LAST_OF_STEP: Final = "SELECT id FROM chunks WHERE id > ? ORDER BY id LIMIT 1 OFFSET ?"
_COUNT_TOTALS: Final = "SELECT count(*), CAST(total(stored) AS INTEGER) FROM chunks"
_READ_TOTALS: Final = "SELECT chunks, stored FROM chunk_totals"
_PAGE_FROM_INDEX: Final = """
SELECT listed.pack, listed.at, listed.id, stored FROM chunk_positions AS listed
CROSS JOIN chunks ON chunks.id = listed.id
WHERE (listed.pack, listed.at, listed.id) > (?, ?, ?)
ORDER BY listed.pack, listed.at, listed.id LIMIT ?
"""
_PAGE_FROM_TABLE: Final = """
SELECT pack, at, id, stored FROM chunks WHERE (pack, at, id) > (?, ?, ?)
ORDER BY pack, at, id LIMIT ?
"""
_INDEXED_CHUNKS: Final = "chunk_positions CROSS JOIN chunks USING (pack, at, id)"
_log = get_logger(__name__)


class PositionIndex:
    """Builds, checks and reads the position index of one database."""

    def __init__(self, database: Database, disk_space: DiskSpace) -> None:
        self._database = database
        self._disk_space = disk_space

    @property
    def exists(self) -> bool:
        """Whether the index has been built."""
        return bool(self._database.rows("SELECT 1 FROM sqlite_schema WHERE name = 'chunk_totals'"))

    def totals(self) -> tuple[int, int]:
        """Return the number of chunks and their stored bytes."""
        rows = self._database.rows(_READ_TOTALS) if self.exists else []
        is_usable = [tuple(map(type, row)) for row in rows] == [(int, int)]
        ((chunks, stored),) = rows if is_usable else self._database.rows(_COUNT_TOTALS)
        return chunks, stored

    def page(self, after: ChunkPosition, limit: int) -> list[ChunkPosition]:
        """See `Store.chunk_positions`."""
        query = _PAGE_FROM_INDEX if self.exists else _PAGE_FROM_TABLE
        return self._database.fetch_typed_rows((int, int, bytes, int), query, (*after[:3], limit))

    def source_for_pack(self, number: int, chunk_count: int) -> str:
        """Return the fastest FROM clause that lists all ``chunk_count`` chunks of a pack."""
        query = f"SELECT count(*) FROM {_INDEXED_CHUNKS} WHERE pack = ?"  # noqa: S608
        if self.exists and self._database.rows(query, (number,)) == [(chunk_count,)]:
            return _INDEXED_CHUNKS
        return "chunks"

    def is_damaged(self) -> bool:
        """Whether the index differs from the table of chunks. Nothing may write meanwhile."""
        if not self.exists:
            return False
        database = self._database
        if database.rows(_READ_TOTALS) != database.rows(_COUNT_TOTALS):
            return True
        # Sums of hashes compare the tables without a sort, and without a lookup for each row.
        listed = database.stream_rows("SELECT pack, at, id FROM chunk_positions")
        stored = database.stream_rows("SELECT pack, at, id FROM chunks")
        return sum(map(hash, listed)) != sum(map(hash, stored))

    def build(self, progress: Progress = ignore_progress) -> None:
        """Build or replace the index in one transaction, so an interruption changes nothing.

        A failure is only logged, because the store works without the index.
        """
        try:
            ((count, stored),) = self._database.rows(_COUNT_TOTALS)
            needed, free = count * _BUILD_BYTES_PER_CHUNK, self._disk_space.available_bytes()
            if needed > free:
                _warn_not_built(f"it needs {format_size(needed)}, and {format_size(free)} is free")
                return
            with self._database.bulk_transaction() as db:
                drop_position_index(db)
                for statement in _CREATE_TABLES:
                    db.execute(statement)
                _report_steps(_fill_positions(db, count), count, progress)
                db.execute("DROP TABLE chunks_by_pack")
                db.execute("INSERT INTO chunk_totals VALUES (?, ?)", (count, stored))
                for name, definition in _TRIGGERS.items():
                    db.execute(f"CREATE TRIGGER {name} {definition}")
        except (CorruptError, UnavailableError) as error:
            _warn_not_built(error.message.partition("; ")[0])


def drop_position_index(db: sqlite3.Connection) -> None:
    """Remove the index inside the caller's transaction."""
    for name in _TRIGGERS:
        db.execute(f"DROP TRIGGER IF EXISTS {name}")
    db.execute("DROP TABLE IF EXISTS chunk_totals")
    db.execute("DROP TABLE IF EXISTS chunk_positions")


def _fill_positions(db: sqlite3.Connection, count: int) -> Iterator[int]:
    """Fill ``chunk_positions`` with ``count`` chunks, and yield the percentage after each step.

    One sort of all chunks would need as much temporary space as the index. Instead, the chunks are
    read in the order of their ids, which only appends to each pack's part of ``chunks_by_pack``.
    Each pack is then sorted alone, and its rows free their pages for the next.
    """
    if not count:
        return
    yield 0
    done, after = 0, b""
    for _ in range(0, count, _BUILD_STEP):
        done += db.execute(_GROUP_STEP, (after, _BUILD_STEP)).rowcount
        last = db.execute(_LAST_OF_STEP, (after, _BUILD_STEP - 1)).fetchone()
        if last is not None:
            (after,) = last
        yield 50 * done // count
    if done != count:
        raise CorruptError("the table of chunks is damaged")
    while first := db.execute("SELECT pack FROM chunks_by_pack LIMIT 1").fetchone():
        db.execute(
            "INSERT OR IGNORE INTO chunk_positions"
            " SELECT pack, at, id FROM chunks_by_pack WHERE pack = ? ORDER BY at",
            first,
        )
        done += db.execute("DELETE FROM chunks_by_pack WHERE pack = ?", first).rowcount
        yield 50 * done // count


def _report_steps(percentages: Iterator[int], count: int, progress: Progress) -> None:
    """Run the steps of a build. A long one is also logged, as some callers show no progress."""
    next_logged = 0
    for percent in percentages:
        progress("indexing chunks", percent, 100)
        if count > _BUILD_STEP and percent >= next_logged:
            _log.info("indexing the chunks; this happens once", percent=percent, chunks=count)
            next_logged = percent - percent % _LOGGED_PERCENT + _LOGGED_PERCENT


def _warn_not_built(reason: str) -> None:
    _log.warning(
        "the index of chunk positions was not built, so garbage collection and verify are slower; "
        "nothing was lost, and the next start tries again",
        reason=reason,
    )
