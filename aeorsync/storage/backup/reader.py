"""Reads a data folder or a backup without its lock, and without write access."""

import errno
import os
import sqlite3
from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from aeorsync.core.hashing import node_id
from aeorsync.errors import CorruptError
from aeorsync.runtime.sqlite_uri import sqlite_uri
from aeorsync.runtime.system import files, volumes
from aeorsync.storage.data_folder import DataFolder
from aeorsync.storage.store.base import LOST_CHUNKS, StoredChunk
from aeorsync.storage.store.compression import is_intact
from aeorsync.storage.store.database import SCHEMA_VERSION, sql_id_batches
from aeorsync.storage.store.movable import MovableStoreState
from aeorsync.storage.store.startup_checks import require_own_log
from aeorsync.storage.store.tables import HEAD, RETAINED_SEQ, EmbeddedRecords

_LOG_INDEX_BYTES: Final = 65536  # SQLite needs this much free space even to read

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
CREATE TEMP TABLE old_chunks AS SELECT id, stored FROM backup.chunks
    WHERE id NOT IN (SELECT id FROM main.chunks);
CREATE TEMP TABLE new_nodes AS SELECT CAST(body AS BLOB) AS body FROM main.nodes
    WHERE name NOT IN (SELECT name FROM backup.nodes);
CREATE TEMP TABLE old_nodes AS SELECT name FROM backup.nodes
    WHERE name NOT IN (SELECT name FROM main.nodes);
CREATE INDEX temp.old_chunk_ids ON old_chunks (id);
"""


def connect_read_only(path: Path) -> sqlite3.Connection:
    """Open an existing database, which may be on read-only media or in a backup on a full disk."""
    uri, log = sqlite_uri(path, "ro"), Path(f"{path}-wal")
    if DataFolder(path.parent).is_backup and volumes.space(path.parent).free < _LOG_INDEX_BYTES:
        # A failed update leaves an empty log. A node's folder with one may still be in use.
        is_immutable = not (log.exists() and log.stat().st_size)
    else:
        is_immutable = not (os.access(path.parent, os.W_OK) or log.exists())
    if is_immutable:
        uri += "&immutable=1"  # SQLite cannot create a log, and there is none to overlook
    return sqlite3.connect(uri, uri=True, isolation_level=None)


def is_sound(database: sqlite3.Connection, table: str | None = None) -> bool:
    """Whether SQLite finds no damage in one table or in all, indexes included."""
    try:
        return database.execute(f"PRAGMA main.integrity_check({table or 1})").fetchall() == [
            ("ok",)
        ]
    except sqlite3.DatabaseError as error:
        if not is_corruption(error):
            raise
        return False


def is_corruption(error: sqlite3.Error) -> bool:
    """Whether an error means a damaged file, rather than a full or failing disk."""
    code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_CORRUPT)
    return code & 0xFF in {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}


def find_damaged_nodes(database: sqlite3.Connection) -> dict[bytes, bytes]:
    """Return the bodies of the tree nodes that do not match their names, by name."""
    query = "SELECT CAST(name AS BLOB), CAST(coalesce(body, '') AS BLOB) FROM main.nodes"
    return {name: body for name, body in database.execute(query) if node_id(body) != name}


class FolderReader(EmbeddedRecords):
    """Reads local records and chunks. Raises `sqlite3.Error` and `OSError` unconverted."""

    def __init__(self, folder: Path, salvaged: sqlite3.Connection | None = None) -> None:
        """Open a folder. ``salvaged`` replaces its database, and is closed by the caller."""
        if DataFolder(folder).is_new:
            DataFolder(folder).check_initialized()  # explains why there is no database
        require_own_log(folder / "meta.sqlite3")
        self.folder = folder
        self._is_sound = True
        self._is_salvaged = salvaged is not None
        self._connection = salvaged or connect_read_only(folder / "meta.sqlite3")
        self._database = self  # type: ignore[assignment]  # reading records only needs `rows`

    def rows(self, query: str, values: Sequence[object] = ()) -> list[Any]:
        """Return all rows of a query."""
        return self._connection.execute(query, values).fetchall()

    def close(self) -> None:
        """Close the database."""
        if not self._is_salvaged:
            self._connection.close()

    def check_database(self) -> bool:
        """Return whether the tables, indexes and tree nodes are intact.

        Raises `CorruptError` if local records may be missing, which a copy could not notice.
        """
        if self._is_salvaged:
            return False
        self._is_sound = is_sound(self._connection)
        if not (self._is_sound or is_sound(self._connection, "notes")):
            raise CorruptError(f"the database in {self.folder} is damaged")
        return self._is_sound and not find_damaged_nodes(self._connection)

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

    def compare(self) -> MovableStoreState:
        """Take a snapshot, and save its differences from the database attached as ``backup``.

        The read transaction is short, because a reader blocks the node's purges.
        """
        self._connection.executescript(_COMPARE)
        head, kept = HEAD.read(self), RETAINED_SEQ.read(self)
        if head is None or self.rows("PRAGMA user_version") != [(SCHEMA_VERSION,)]:
            raise CorruptError(f"{self.folder} is damaged or needs another version of aeorsync")
        self._head, self._kept = head, -1 if kept is None else kept
        snapshot = self.metadata()
        for name in LOST_CHUNKS.all(self):
            # The record of a loss can outlast the arrival of a new copy.
            if self._locate_chunk(bytes.fromhex(name)):
                del snapshot.notes[LOST_CHUNKS.at(name).key]
        self.rows("COMMIT")
        return snapshot

    def batches(self, selection: str, size: int = 64) -> Iterator[dict[bytes, Any]]:
        """Yield ``KEY, VALUE FROM TABLE`` in batches, without keeping a transaction open."""
        query, done = f"SELECT {selection} WHERE rowid > ? ORDER BY rowid LIMIT ?", 0
        while rows := self.rows(query, (done, size)):
            done += len(rows)
            yield dict(rows)

    def read_chunk(self, name: bytes) -> StoredChunk | None:
        """Return a verified chunk, or None if it is damaged. Follows a concurrent compaction.

        Raises `KeyError` if the node has removed the chunk.
        """
        tried = None
        while (rows := self._locate_chunk(name)) != tried:
            if not rows:
                raise KeyError(name)
            pack, offset, stored, size, codec = rows[0]
            tried = rows
            if not all(isinstance(number, int) and number >= 0 for number in rows[0]):
                continue
            try:
                with files.open_reader(f"{self.folder}/packs/{pack:08d}.pack") as file:
                    file.seek(offset)
                    chunk = StoredChunk(name, codec, size, file.read(stored))
                if is_intact(chunk):
                    return chunk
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
