"""Opens the SQLite file of the embedded store, and manages its schema and connections.

The database uses WAL with ``synchronous=FULL``, so a transaction is on disk when it returns. One
connection writes, under `Database.write_lock`. Each reading thread has its own connection.
"""

import sqlite3
import threading
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import chain
from pathlib import Path
from typing import Any, Final

from aeorsync.errors import AeorError, CorruptError, DiskFullError, UnavailableError
from aeorsync.runtime import databases
from aeorsync.system import files

SCHEMA_VERSION = 3
CLONES_VERSION = 4
"""The same schema, once a pack may hold a clone record, which version 3 does not allow."""
_PAGE_SIZE = 8192
_BUSY_MS = 10_000
_TRANSIENT_ERRORS: Final = {
    sqlite3.SQLITE_BUSY,
    sqlite3.SQLITE_LOCKED,
    sqlite3.SQLITE_NOMEM,
    sqlite3.SQLITE_READONLY,
    sqlite3.SQLITE_IOERR,
    sqlite3.SQLITE_FULL,
    sqlite3.SQLITE_CANTOPEN,
    sqlite3.SQLITE_PERM,
    sqlite3.SQLITE_AUTH,
}
"""Errors that do not mean that the file is damaged."""
_SCHEMA = """
-- Nodes of the current trees, of open views, and of snapshots and forks.
CREATE TABLE nodes (
    number INTEGER PRIMARY KEY,
    name   BLOB NOT NULL UNIQUE,      -- core.hashing.node_id of the body
    born   INTEGER NOT NULL,          -- seq of the commit that made it
    body   BLOB NOT NULL,
    sum    INTEGER                    -- of name and born; see storage.store.tables
);
-- The index: where each chunk is in the packs.
CREATE TABLE chunks (
    id     BLOB PRIMARY KEY,          -- core.hashing.chunk_id of the plain bytes
    pack   INTEGER NOT NULL,
    at     INTEGER NOT NULL,          -- offset of the stored bytes, in bytes
    stored INTEGER NOT NULL,          -- stored bytes
    size   INTEGER NOT NULL,          -- plain bytes
    touched INTEGER NOT NULL,         -- last put or said to be held, ms since the Unix epoch
    codec  INTEGER NOT NULL           -- 0 plain, 1 zstd
) WITHOUT ROWID;
-- This node's numbered changes, oldest first, without gaps.
CREATE TABLE feed (
    seq INTEGER PRIMARY KEY,
    key BLOB NOT NULL,
    was INTEGER NOT NULL,             -- kind before, 0 for nothing
    now INTEGER NOT NULL,             -- kind after, 0 for nothing
    sum INTEGER,
    via INTEGER NOT NULL              -- node this very state came from, 0 for here
);
-- At which seq a live root was last current: turns a peer's root into a place in the feed.
CREATE TABLE roots (
    root BLOB PRIMARY KEY,
    seq  INTEGER NOT NULL,
    sum  INTEGER
) WITHOUT ROWID;
CREATE TABLE conflicts (key BLOB PRIMARY KEY) WITHOUT ROWID;
-- Local records: the head, peer connections, cursors, settings.
CREATE TABLE notes (
    space TEXT NOT NULL,
    name  TEXT NOT NULL,
    value BLOB NOT NULL,
    sum   INTEGER,
    PRIMARY KEY (space, name)
) WITHOUT ROWID;
"""

_ADDED_TABLES = """
-- Responses to writes, encrypted (core.stored_responses). Older versions ignore this table.
CREATE TABLE answers (
    number INTEGER PRIMARY KEY,       -- bytes of all answers up to its end, so the oldest go first
    name   BLOB NOT NULL UNIQUE,
    value  BLOB NOT NULL
);
"""
"""Tables that were added without a new schema version, so a file of this version may lack them."""


# Migrations: each brings a file of that schema version to the next one.
_MIGRATIONS = {
    1: """
ALTER TABLE nodes ADD COLUMN born INTEGER NOT NULL DEFAULT 0;
ALTER TABLE chunks ADD COLUMN touched INTEGER NOT NULL DEFAULT 0;
""",
    2: """
ALTER TABLE nodes ADD COLUMN sum INTEGER;
ALTER TABLE feed ADD COLUMN sum INTEGER;
ALTER TABLE roots ADD COLUMN sum INTEGER;
ALTER TABLE notes ADD COLUMN sum INTEGER;
""",
}


REMEDY: Final = (
    "nothing was changed. Restore from a peer: move the data folder away and start with an "
    "empty one and --join; or restore a backup of the whole folder"
)


_READER_KIB: Final = 256
"""Page cache size in KiB for each reading thread.

A small cache suffices, because there are many threads, the operating system also caches the file,
and frequently read tree nodes are cached in decoded form."""
_BULK_KIB: Final = 48 << 10
"""Page cache size in KiB during `Database.bulk_transaction`."""


class Database:
    """Connections to one SQLite file."""

    def __init__(self, path: Path) -> None:
        """Open the file, or create it with an empty schema.

        Raises `CorruptError` if the file is damaged, is not an aeorsync database, or has a newer
        schema version. Raises `UnavailableError` if a disk error prevents opening it.
        """
        self._path = path
        self._file: tuple[int, int] | None = None
        self._per_thread = threading.local()
        self._readers: list[sqlite3.Connection] = []
        self._readers_lock = threading.Lock()
        self.write_lock = threading.RLock()
        try:
            self.writer = self._connect()
            self._file = _file_identity(path)
            self._initialize_schema()
        except sqlite3.Error as error:
            problem = _convert_error(error, "open the database")
            raise type(problem)(f"{path}: {problem.message}") from error

    @property
    def reader(self) -> sqlite3.Connection:
        """This thread's reading connection."""
        connection: sqlite3.Connection | None = getattr(self._per_thread, "connection", None)
        if connection is None:
            self.require_same_file()
            connection = self._connect()
            connection.execute("PRAGMA query_only=ON")
            connection.execute(f"PRAGMA cache_size=-{_READER_KIB}")
            self._per_thread.connection = connection
            with self._readers_lock:
                self._readers.append(connection)
        return connection

    def require_same_file(self) -> None:
        """Check that the open file is still at its path, since writes would otherwise be lost.

        Raises `UnavailableError` if the file was moved, removed or replaced, or if its disk is
        failing.
        """
        if _file_identity(self._path) != self._file:
            raise UnavailableError(
                "the data folder was moved or replaced while the node ran, or its disk "
                "fails; nothing was changed. Stop the node, fix the problem, and start it "
                "again"
            )

    def rows(self, query: str, values: Sequence[object] = ()) -> list[Any]:
        """Return all rows of a query.

        Raises `CorruptError` if the file is damaged, and `UnavailableError` if the disk cannot
        read it now, or too many files are open.
        """
        try:
            return self.reader.execute(query, values).fetchall()
        except sqlite3.Error as error:
            self.require_same_file()  # SQLite reports a failing disk as corruption
            raise _convert_error(error, "read the database") from error

    def stream_rows(self, query: str) -> Iterator[Any]:
        """Like `rows`, for a result that is too large for memory. Blocks checkpoints meanwhile."""
        try:
            yield from self.reader.execute(query)
        except sqlite3.Error as error:
            self.require_same_file()
            raise _convert_error(error, "read the database") from error

    def fetch_typed_rows(
        self, types: tuple[type, ...], query: str, values: Sequence[object] = ()
    ) -> list[Any]:
        """Like `rows`, but check the column types, which a damaged page can change."""
        found = self.rows(query, values)
        for row in found:
            if tuple(map(type, row)) != types:
                raise CorruptError(f"the database is damaged (a value of a wrong type); {REMEDY}")
        return found

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """Open a durable write transaction, which is rolled back if the block raises.

        Raises `UnavailableError` if a write fails, and `CorruptError` if the file is damaged.
        Readers see no change in either case.
        """
        with self.write_lock:
            self.require_same_file()
            try:
                self.writer.execute("BEGIN IMMEDIATE")
                yield self.writer
                self.writer.execute("COMMIT")
            except BaseException as error:
                if self.writer.in_transaction:
                    self.writer.execute("ROLLBACK")
                if isinstance(error, sqlite3.Error):
                    self.require_same_file()
                    raise _convert_error(error) from error
                raise

    @contextmanager
    def bulk_transaction(self) -> Iterator[sqlite3.Connection]:
        """Open a `transaction` that may write more than fits into memory.

        The space that it takes in the log is freed afterward, even if it fails.
        """
        with self.write_lock:
            ((cache_size,),) = self.writer.execute("PRAGMA cache_size")
            self.writer.execute("PRAGMA temp_store=FILE")
            self.writer.execute(f"PRAGMA cache_size=-{_BULK_KIB}")
            try:
                with self.transaction() as db:
                    yield db
            finally:
                self.writer.execute("PRAGMA temp_store=MEMORY")
                self.writer.execute(f"PRAGMA cache_size={cache_size}")
                with suppress(UnavailableError):
                    self.truncate_log()

    def checkpoint_wal(self) -> bool:
        """Checkpoint the write-ahead log, as far as readers and disk space allow.

        The next transaction then overwrites the log from its start, so it needs no more space.

        Returns whether the whole log is durable in the database file.
        """
        with self.write_lock, suppress(sqlite3.Error):
            ((is_busy, pages, copied),) = self.writer.execute("PRAGMA wal_checkpoint(PASSIVE)")
            return not is_busy and pages == copied
        return False

    def truncate_log(self) -> None:
        """Checkpoint and truncate the write-ahead log, so that it retains no removed rows.

        Raises `UnavailableError` if a reader blocks the checkpoint for too long or a write fails.
        """
        with self.write_lock:
            try:
                found = self.writer.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
            except sqlite3.Error as error:
                raise _convert_error(error) from error
        if found[0]:
            raise UnavailableError("the database is being read; nothing was lost; try again later")

    def close(self) -> None:
        """Close every connection; the last one copies the write-ahead log into the file."""
        with self._readers_lock:
            while self._readers:
                self._readers.pop().close()
        self.writer.close()

    def _connect(self) -> sqlite3.Connection:
        connection = databases.connect(
            self._path,
            timeout=_BUSY_MS / 1000,
            isolation_level=None,
            check_same_thread=False,
            cached_statements=256,
        )
        try:
            connection.execute("PRAGMA synchronous=FULL")
            connection.execute("PRAGMA fullfsync=ON")  # on macOS, fsync does not flush the drive
            connection.execute("PRAGMA temp_store=MEMORY")
        except BaseException:
            connection.close()  # otherwise it could lock out the next connection
            raise
        return connection

    def _initialize_schema(self) -> None:
        version = self.writer.execute("PRAGMA user_version").fetchone()[0]
        if version == 0:
            self.writer.execute(f"PRAGMA page_size={_PAGE_SIZE}")
            databases.enable_write_ahead_log(self.writer)
            self._migrate(_SCHEMA + _ADDED_TABLES, SCHEMA_VERSION)
        elif version > CLONES_VERSION:
            raise CorruptError(f"{self._path} was written by a newer aeorsync; upgrade this one")
        else:
            for old in range(version, SCHEMA_VERSION):
                self._migrate(_MIGRATIONS[old], old + 1)
        known = "SELECT 1 FROM sqlite_schema WHERE name = 'answers'"
        if self.writer.execute(known).fetchone() is None:
            self._migrate(_ADDED_TABLES, SCHEMA_VERSION)
        self.writer.execute("PRAGMA wal_autocheckpoint=2000")

    def _migrate(self, steps: str, to: int) -> None:
        self.writer.executescript(f"BEGIN IMMEDIATE; {steps} PRAGMA user_version={to}; COMMIT;")


def _file_identity(path: Path) -> tuple[int, int] | None:
    try:
        found = files.stat(path, follow_symlinks=True)
    except OSError:
        return None
    return found.st_dev, found.st_ino


def _convert_error(error: sqlite3.Error, doing: str | None = None) -> AeorError:
    """Convert an SQLite error to an `AeorError`.

    Clients may see the message, so it names no file. ``doing`` is the action that failed, or None
    for a write.
    """
    code = getattr(error, "sqlite_errorcode", 0) & 0xFF
    if code not in _TRANSIENT_ERRORS:
        return CorruptError(f"the database is damaged ({error}); {REMEDY}")
    kind = DiskFullError if code == sqlite3.SQLITE_FULL else UnavailableError
    if doing is None and error.sqlite_errorcode == sqlite3.SQLITE_IOERR_FSYNC:
        # The log may hold the whole transaction, which the next start would then apply.
        text = "the change was not applied, but may appear after a restart"
        return kind(f"the disk did not confirm a write: {error}; {text}")
    if doing is None:
        return kind(f"the disk refused a write: {error}; nothing was changed")
    return kind(f"cannot {doing} now because of a disk error: {error}; nothing was lost")


_MAX_BATCH: Final = 64


def insert_rows(db: sqlite3.Connection, command: str, rows: Sequence[tuple[object, ...]]) -> None:
    """Insert rows in order, with few statements. ``command`` is the part before ``VALUES``.

    `executemany` releases the interpreter lock for each row, and then has to wait for it. The row
    counts are powers of two, for the reason given in `sql_id_batches`.
    """
    start = 0
    while start < len(rows):
        count = min(_MAX_BATCH, 1 << ((len(rows) - start).bit_length() - 1))
        marks = ",".join([f"({','.join('?' * len(rows[0]))})"] * count)
        db.execute(
            f"{command} VALUES {marks}", [*chain.from_iterable(rows[start : start + count])]
        )
        start += count


def sql_id_batches(ids: Collection[bytes]) -> Iterator[tuple[str, list[bytes]]]:
    """Split ids for ``IN (…)``, and yield the placeholders and ids of each batch.

    A batch has at most `_MAX_BATCH` ids, and is padded to a power of two by repeating the last id.
    Each placeholder count is a separate statement, which takes about 270 bytes per placeholder in
    the cache of each thread's connection. All counts up to 256 would take 8 MiB per connection,
    whereas these seven take 34 KiB.
    """
    wanted = list(ids)
    for start in range(0, len(wanted), _MAX_BATCH):
        batch = wanted[start : start + _MAX_BATCH]
        spare = (1 << (len(batch) - 1).bit_length()) - len(batch)
        batch += batch[-1:] * spare
        yield ",".join("?" * len(batch)), batch
