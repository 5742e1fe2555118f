"""Reads the source of a copy without its lock, and without write access."""

import errno
import os
import sqlite3
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from aeorsync.core.hashing import node_id
from aeorsync.core.tree.nodes import decode_node
from aeorsync.errors import CorruptError
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.node.storage.store.base import LOST_CHUNKS, StoredChunk
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.store.database import CLONES_VERSION, SCHEMA_VERSION, sql_id_batches
from aeorsync.node.storage.store.movable import MovableStoreState
from aeorsync.node.storage.store.packs import Location
from aeorsync.node.storage.store.position_index import PositionIndex
from aeorsync.node.storage.store.startup_checks import require_own_log
from aeorsync.node.storage.store.tables import HEAD, RETAINED_SEQ, EmbeddedRecords
from aeorsync.runtime import databases, presence
from aeorsync.runtime.sqlite_uri import sqlite_uri
from aeorsync.system import files

_CHUNKS_PER_BATCH: Final = 64

# The `new_` tables list what only the source (`main`) has, and the `old_` tables what only the
# backup has. The walk sets `is_kept` for the old chunks that the node has left to other nodes.
#
# Temporary tables spill to disk, so memory does not grow with the number of files. The empty
# table `answers` hides the stored responses, which are not copied.
_COMPARE: Final = """
CREATE TEMP TABLE IF NOT EXISTS answers (number, name, value);
DROP TABLE IF EXISTS temp.new_chunks;
DROP TABLE IF EXISTS temp.old_chunks;
DROP TABLE IF EXISTS temp.new_nodes;
DROP TABLE IF EXISTS temp.old_nodes;
BEGIN;
CREATE TEMP TABLE new_chunks AS SELECT id, stored FROM main.chunks
    WHERE id NOT IN (SELECT id FROM backup.chunks) ORDER BY pack, at;
CREATE TEMP TABLE old_chunks AS SELECT id, stored, 0 AS is_kept FROM backup.chunks
    WHERE id NOT IN (SELECT id FROM main.chunks);
CREATE TEMP TABLE new_nodes AS SELECT CAST(body AS BLOB) AS body FROM main.nodes
    WHERE name NOT IN (SELECT name FROM backup.nodes);
CREATE TEMP TABLE old_nodes AS SELECT name FROM backup.nodes
    WHERE name NOT IN (SELECT name FROM main.nodes);
CREATE INDEX temp.old_chunk_ids ON old_chunks (id);
"""


def connect_read_only(path: Path) -> sqlite3.Connection:
    """Open an existing database, which may be on read-only media."""
    if not os.access(path.parent, os.W_OK) and not presence.exists(Path(f"{path}-wal")):
        return connect_immutable(path)
    return databases.connect(path, "ro", isolation_level=None)


def connect_immutable(path: Path) -> sqlite3.Connection:
    """Open a database without creating any file beside it. SQLite then ignores the log."""
    return sqlite3.connect(f"{sqlite_uri(path, 'ro')}&immutable=1", uri=True, isolation_level=None)


def is_sound(database: sqlite3.Connection, table: str | None = None) -> bool:
    """Whether SQLite finds no damage in one table or in all, indexes included."""
    # The argument is a table's name, or the number of errors after which a full check stops.
    argument = table or 1
    try:
        report = database.execute(f"PRAGMA main.integrity_check({argument})").fetchall()
    except sqlite3.DatabaseError as error:
        if not is_corruption(error):
            raise
        return False
    return report == [("ok",)]


def is_corruption(error: sqlite3.Error | UnicodeDecodeError) -> bool:
    """Whether an error means a damaged file, rather than a full or failing disk."""
    # Errors without a code come from damaged text, in a row or in SQLite's own message.
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT)
    primary_code = code & 0xFF  # without the details of an extended result code
    return primary_code in {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}


def find_damaged_nodes(database: sqlite3.Connection) -> dict[bytes, bytes]:
    """Return the bodies of the tree nodes that do not match their names, by name."""
    query = "SELECT CAST(name AS BLOB), CAST(coalesce(body, '') AS BLOB) FROM main.nodes"
    return {name: body for name, body in database.execute(query) if node_id(body) != name}


def is_node(body: bytes | None) -> bool:
    """Whether bytes have the form of a tree node."""
    try:
        decode_node(body or b"")
    except CorruptError:
        return False
    return True


class FolderReader(EmbeddedRecords):
    """Reads local records and chunks. Raises `sqlite3.Error` and `OSError` unconverted.

    `storage.backup.inspection` provides the reader of a backup.
    """

    is_backup = False

    def __init__(self, folder: Path) -> None:
        """Open a data folder."""
        if DataFolder(folder).is_new:
            DataFolder(folder).check_initialized()  # explains why there is no database
        require_own_log(folder / "meta.sqlite3")
        self.folder = folder
        self._is_sound = True
        self.secret_files: dict[str, bytes] = {}  # key files that a backup holds, by name
        self._connection = connect_read_only(folder / "meta.sqlite3")
        self._database = self  # type: ignore[assignment]  # reading records only needs `rows`
        self.positions = PositionIndex(self, None)  # type: ignore[arg-type]  # it is never built

    @property
    def has_clones(self) -> bool:
        """See `Store.has_clones`."""
        return self.rows("PRAGMA user_version") == [(CLONES_VERSION,)]

    def rows(self, query: str, values: Sequence[object] = ()) -> list[Any]:
        """Return all rows of a query."""
        return self._connection.execute(query, values).fetchall()

    def stream_rows(self, query: str) -> Iterator[Any]:
        """Like `rows`, for a result that is too large for memory."""
        return self._connection.execute(query)

    def close(self) -> None:
        """Close the database."""
        self._connection.close()

    def check_database(self) -> bool:
        """Return whether the tables, indexes and tree nodes are intact.

        Raises `CorruptError` if local records may be missing, which a copy could not notice.
        """
        self._is_sound = is_sound(self._connection)
        if self._is_sound:
            return not find_damaged_nodes(self._connection)
        if not is_sound(self._connection, "notes"):  # the table of local records
            raise CorruptError(f"the database in {self.folder} is damaged")
        return False

    def has_differences(self) -> bool:
        """Whether any chunk or tree node is to be copied, or is only in the backup."""
        tables = "new_chunks", "old_chunks", "new_nodes", "old_nodes"
        return any(self.rows(f"SELECT 1 FROM {table} LIMIT 1") for table in tables)  # noqa: S608

    def has_removed_any(self, chunks: Collection[bytes]) -> bool:
        """Whether `compare` found any of these chunks only in the backup."""
        if not self.rows("SELECT 1 FROM old_chunks LIMIT 1"):
            return False
        return any(
            self.rows(f"SELECT 1 FROM old_chunks WHERE id IN ({marks})", batch)  # noqa: S608
            for marks, batch in sql_id_batches(chunks)
        )

    def keep_in_backup(self, chunks: Collection[bytes]) -> None:
        """Exclude chunks from `obsolete_chunks` and `obsolete_bytes`, until the next `compare`."""
        for marks, batch in sql_id_batches(chunks):
            self.rows(f"UPDATE old_chunks SET is_kept = 1 WHERE id IN ({marks})", batch)  # noqa: S608

    def obsolete_chunks(self, size: int) -> Iterator[set[bytes]]:
        """Yield the chunks that only the backup has and need not keep, up to ``size`` at once."""
        for rows in self._row_batches("old_chunks", "id, is_kept", size):
            yield {name for name, is_kept in rows if not is_kept}

    def obsolete_bytes(self) -> float:
        """Return the stored size of all `obsolete_chunks`."""
        ((size,),) = self.rows("SELECT total(stored) FROM old_chunks WHERE NOT is_kept")
        return float(size)

    def compare(self) -> MovableStoreState:
        """Take a snapshot, and save its differences from the database attached as ``backup``.

        The read transaction is short, because a reader blocks the node's purges.
        """
        self._connection.executescript(_COMPARE)
        head = HEAD.read(self)
        retained_seq = RETAINED_SEQ.read(self)
        ((version,),) = self.rows("PRAGMA user_version")
        if head is None or version not in {SCHEMA_VERSION, CLONES_VERSION}:
            raise CorruptError(f"{self.folder} is damaged or needs another version of aeorsync")
        # The inherited `metadata` reads these two attributes.
        self._head = head
        self._kept = -1 if retained_seq is None else retained_seq
        snapshot = self.metadata()
        for name in LOST_CHUNKS.all(self):
            # The record of a loss can outlast the arrival of a new copy.
            if self._locate_chunk(bytes.fromhex(name)):
                del snapshot.notes[LOST_CHUNKS.at(name).key]
        self.rows("COMMIT")
        return snapshot

    def column_batches(self, table: str, column: str, size: int) -> Iterator[list[bytes]]:
        """Yield the values in one column of a temporary table, ``size`` at a time."""
        for rows in self._row_batches(table, column, size):
            yield [value for (value,) in rows]

    def chunk_batches(self, table: str) -> Iterator[dict[bytes, int]]:
        """Yield the stored sizes of the chunks in a temporary table, by id, a few at a time."""
        for rows in self._row_batches(table, "id, stored", _CHUNKS_PER_BATCH):
            yield dict(rows)

    def _row_batches(self, table: str, columns: str, size: int) -> Iterator[list[Any]]:
        """Yield rows without keeping a transaction open. The row ids must be 1, 2, 3 and so on."""
        query = f"SELECT {columns} FROM {table} WHERE rowid > ? ORDER BY rowid LIMIT ?"  # noqa: S608
        last_rowid = 0
        while rows := self.rows(query, (last_rowid, size)):
            last_rowid += len(rows)
            yield rows

    def read_chunk(self, name: bytes) -> StoredChunk | None:
        """Return a verified chunk, or None if it is damaged. Follows a concurrent compaction.

        Raises `KeyError` if the node has removed the chunk.
        """
        failed_rows = None
        while True:
            rows = self._locate_chunk(name)
            if not rows:
                raise KeyError(name)
            if rows == failed_rows:
                return None  # no compaction has moved the chunk, so the failure means damage
            chunk = self._read_chunk_at(name, rows[0])
            if chunk is not None:
                return chunk
            failed_rows = rows

    def _read_chunk_at(self, name: bytes, row: Sequence[Any]) -> StoredChunk | None:
        """Return the chunk to which a row of the index points, or None unless it is intact."""
        if not all(isinstance(number, int) and number >= 0 for number in row):
            return None  # the row itself is damaged
        chunk = self._read_stored(name, Location(*row))
        return chunk if chunk is not None and is_intact(chunk) else None

    def _read_stored(self, name: bytes, location: Location) -> StoredChunk | None:
        """Return the unchecked bytes at a location, or None if they are lost."""
        try:
            with files.open_reader(f"{self.folder}/packs/{location.pack:08d}.pack") as file:
                file.seek(location.at)
                return StoredChunk(name, location.codec, location.size, file.read(location.stored))
        except OSError as error:
            if error.errno not in {errno.ENOENT, errno.EIO}:
                raise
            return None

    def _locate_chunk(self, name: bytes) -> list[Any]:
        query = "SELECT pack, at, stored, size, codec FROM main.chunks WHERE "
        rows = self.rows(query + "id = ?", (name,))
        if rows or self._is_sound:
            return rows
        # One damaged id can hide its neighbors from a search. The plus sign forces a scan.
        return self.rows(query + "+id = ?", (name,))
