"""The file of a ledger: an SQLite database with its tables and transactions.

`ledger` and `journal` say which of their methods writes which table.

All writes happen in a `transaction`. Transactions can be nested: then all their writes happen at
once or not at all.
"""

import sqlite3
import threading
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import Any, Final, Self

from aeorsync.device.folder.ledger import content_index, permissions
from aeorsync.errors import AeorError, CorruptError, UnavailableError
from aeorsync.runtime import clock, databases, presence
from aeorsync.system import files

_BUSY_TIMEOUT_S: Final = 10.0
_BUSY_RETRY_S: Final = 0.01
MAX_PARAMETERS: Final = 500
"""Values in one ``IN`` list. Older SQLite versions accept at most 999 parameters."""
_SCRATCH_SETTINGS: Final = ("locking_mode=EXCLUSIVE", "synchronous=OFF", "secure_delete=OFF")

SCHEMA_VERSION: Final = 1
PRIVATE_SCHEMA_VERSION: Final = 2
_SCHEMA_VERSIONS: Final = {
    (False, False): SCHEMA_VERSION,
    (True, False): PRIVATE_SCHEMA_VERSION,
    (False, True): 3,
    (True, True): 4,
}
"""The versions by whether the folder is private, and whether it backs a mount."""
_MOVED_SCHEMA_VERSION: Final = 5
"""A plain folder that has followed its path."""
_HOME_SCHEMA_VERSION: Final = 6
"""A home, moved or not."""
SCHEMA: Final = """
CREATE TABLE folders (
    id   INTEGER PRIMARY KEY,
    path TEXT NOT NULL UNIQUE,        -- relative to the folder, which itself is ''
    seen BLOB                         -- digest of a listing in which all is as agreed
);
CREATE TABLE entries (
    folder     INTEGER NOT NULL,
    name       TEXT NOT NULL,
    kind       INTEGER NOT NULL,      -- core.versions.Kind
    size       INTEGER NOT NULL,      -- bytes; like the next four as the disk has it
    disk_mtime INTEGER NOT NULL,      -- ns since the Unix epoch
    ctime      INTEGER NOT NULL,      -- likewise
    inode      INTEGER NOT NULL,      -- the lower 63 bits
    executable INTEGER NOT NULL,
    racy       INTEGER NOT NULL,      -- whether the next scan reads it again
    mtime      INTEGER NOT NULL,      -- ns since the Unix epoch, as both sides say
    content    BLOB NOT NULL,         -- hash of a file, target of a link
    base       TEXT NOT NULL,         -- ETag of the version
    version    TEXT NOT NULL,
    chunks     BLOB NOT NULL,         -- see model.local.REFERENCE; last, for it may be long
    PRIMARY KEY (folder, name)
) WITHOUT ROWID;
CREATE TABLE copies (
    folder     INTEGER NOT NULL,
    name       TEXT NOT NULL,
    kind       INTEGER NOT NULL,
    size       INTEGER NOT NULL,
    disk_mtime INTEGER NOT NULL,
    ctime      INTEGER NOT NULL,
    inode      INTEGER NOT NULL,
    executable INTEGER NOT NULL,
    path       TEXT NOT NULL,         -- whose version it is
    version    TEXT NOT NULL,
    etag       TEXT NOT NULL,
    content    BLOB NOT NULL,
    PRIMARY KEY (folder, name)
) WITHOUT ROWID;
CREATE INDEX copies_by_path ON copies (path);
CREATE TABLE pending (
    path   TEXT PRIMARY KEY,
    change BLOB NOT NULL              -- as the engine wrote it
) WITHOUT ROWID;
CREATE TABLE partials (
    path    TEXT PRIMARY KEY,
    temp    TEXT NOT NULL,            -- name of the temporary file in the folder of the path
    content BLOB NOT NULL,
    chunks  BLOB NOT NULL
) WITHOUT ROWID;
CREATE TABLE notes (
    name  TEXT PRIMARY KEY,
    value TEXT NOT NULL
) WITHOUT ROWID;
"""
_CREATE_LATER_TABLES: Final = """
BEGIN IMMEDIATE;
CREATE TABLE IF NOT EXISTS recent_additions (
    path  TEXT PRIMARY KEY,
    side  TEXT NOT NULL,
    added INTEGER NOT NULL,
    born  INTEGER NOT NULL
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS recent_deletions (
    path    TEXT PRIMARY KEY,
    content BLOB NOT NULL,
    born    INTEGER NOT NULL,
    deleted INTEGER NOT NULL,
    total   INTEGER NOT NULL,
    young   INTEGER NOT NULL,
    side    TEXT NOT NULL
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS items (
    path     TEXT PRIMARY KEY,
    created  INTEGER,
    reported INTEGER
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS displaced_items ON items (path) WHERE created IS NOT reported;
CREATE TABLE IF NOT EXISTS moves (
    target     TEXT NOT NULL,
    source     TEXT NOT NULL,
    created    INTEGER NOT NULL,
    arrived_as INTEGER NOT NULL,
    day        INTEGER NOT NULL,
    PRIMARY KEY (target, source, created)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS moves_by_day ON moves (day);
COMMIT;
"""
"""The tables of `recent` and `items`, which are added to a ledger that lacks them."""
_MOUNT_SCHEMA: Final = (
    "CREATE TABLE pins (path TEXT PRIMARY KEY) WITHOUT ROWID",
    "CREATE TABLE unlinked (path TEXT PRIMARY KEY) WITHOUT ROWID",
    "CREATE INDEX local_files ON entries (folder) WHERE kind = 2 AND inode >= 0",
)


class LedgerWriteError(UnavailableError):
    """The ledger could not be written. Syncing resumes when the disk accepts writes."""

    def __init__(self, path: Path, error: sqlite3.Error) -> None:
        super().__init__(
            f"cannot write aeorsync's state database, {path}: {error}. Nothing is lost; syncing "
            "resumes when there is free space"
        )


class LedgerLostError(AeorError):
    """The file was deleted or replaced while it was in use."""


class LedgerFile:
    """The database that `Ledger` is built on. Blocking and thread-safe.

    Attributes:
        lock: Held during a transaction. Caches also take it, so that they never expose data that
            may still be rolled back.
        cache_epoch: Incremented whenever cached data may be outdated.
    """

    def __init__(self, path: Path, *, read_only: bool = False) -> None:
        """Open the file, creating it if necessary. Its directory must exist.

        With ``read_only`` the file is neither created nor written, as for another folder's ledger.

        Raises:
            CorruptError: The file is damaged, is not a ledger, or has a newer format. The user may
                move it away to start a new one. Nothing is lost, and equal files are not sent
                again.
            UnavailableError: The file cannot be opened.
        """
        self.path = path
        self.lock = threading.RLock()
        self.cache_epoch = 0
        self._is_durable = True
        self._scratch_names: set[str] = set()
        try:
            self._db = _open(path, read_only=read_only)
            permissions.add_table(self._db, read_only=read_only)
            text = "SELECT 1 FROM sqlite_master WHERE name = 'moves'"
            if not (read_only or self.select(text)):
                self._db.executescript(_CREATE_LATER_TABLES)
            if not read_only:
                content_index.migrate(self._db)
            self._data_version = self.select("PRAGMA data_version")
            self._inode = _file_id(path) if presence.exists(path) else 0  # it may be in memory
        except sqlite3.OperationalError as error:
            raise UnavailableError(f"{path} cannot be opened: {error}") from error
        except sqlite3.DatabaseError as error:
            raise CorruptError(
                f"{path} is damaged ({error}); move it away to start again: nothing is lost, "
                "and files that are equal on both sides are not sent again"
            ) from error

    def require_file(self) -> None:
        """Raise if the file was deleted or replaced, because further writes would be lost."""
        with suppress(OSError):
            if _file_id(self.path) == self._inode:
                return
        raise LedgerLostError(
            f"aeorsync's records, {self.path}, were deleted. Both sides will be compared "
            "again by content, and nothing is lost"
        )

    @property
    def is_in_transaction(self) -> bool:
        """Whether the caller, who holds the `lock`, is inside a `transaction`."""
        return self._db.in_transaction

    @property
    def is_private(self) -> bool:
        """Whether it is the ledger of a private folder."""
        return self._read_format()[0]

    @property
    def is_mount(self) -> bool:
        """Whether it is the ledger of a mount."""
        return self._read_format()[1]

    @property
    def is_home(self) -> bool:
        """Whether it is the ledger of a home."""
        return self.select("PRAGMA user_version") == [(_HOME_SCHEMA_VERSION,)]

    def make_home(self) -> None:
        """Mark it as the ledger of a home. Call it in a transaction."""
        self._db.execute(f"PRAGMA user_version={_HOME_SCHEMA_VERSION}")

    def make_private(self) -> None:
        """Mark it as the ledger of a private folder, durably."""
        self._write_format(is_private=True, is_mount=self.is_mount)

    def make_mount(self) -> None:
        """Mark it as the ledger of a mount and add the tables of `online`, durably."""
        with self.transaction():
            for statement in _MOUNT_SCHEMA:
                self._db.execute(statement)
            self._write_format(is_private=self.is_private, is_mount=True)

    def mark_moved(self) -> None:
        """Mark it as the ledger of a folder that has followed a move of its path."""
        with self.transaction():
            if not (self.is_private or self.is_home):
                self._db.execute(f"PRAGMA user_version={_MOVED_SCHEMA_VERSION}")

    def _read_format(self) -> tuple[bool, bool]:
        version = self.select("PRAGMA user_version")[0][0]
        kinds = (kind for kind, number in _SCHEMA_VERSIONS.items() if number == version)
        return next(kinds, (False, False))

    def _write_format(self, *, is_private: bool, is_mount: bool) -> None:
        with self.transaction():
            self._db.execute(f"PRAGMA user_version={_SCHEMA_VERSIONS[is_private, is_mount]}")

    def try_begin(self) -> bool:
        """Begin a transaction without waiting; return False if another connection is writing.

        The caller continues with `finishing_transaction`. It is not durable.
        """
        self._set_durability(durable=False)
        self._db.execute("PRAGMA busy_timeout=0")
        try:
            self._db.execute("BEGIN IMMEDIATE")
        except sqlite3.OperationalError as error:
            if error.sqlite_errorcode & 0xFF != sqlite3.SQLITE_BUSY:
                raise LedgerWriteError(self.path, error) from error
            return False
        finally:
            self._db.execute(f"PRAGMA busy_timeout={_BUSY_TIMEOUT_S * 1000:.0f}")
        return True

    @contextmanager
    def finishing_transaction(self) -> Iterator[None]:
        """Commit the open transaction after the block, or roll it back. See `transaction`."""
        try:
            yield
            self._db.execute("COMMIT")
        except BaseException as error:
            if self._db.in_transaction:
                self._db.execute("ROLLBACK")
            self.cache_epoch += 1
            if isinstance(error, sqlite3.OperationalError):
                raise LedgerWriteError(self.path, error) from error
            if isinstance(error, sqlite3.DatabaseError):
                raise CorruptError(f"{self.path} is damaged: {error}") from error
            raise

    def detect_external_writes(self) -> None:
        """Invalidate the caches if another process has written to the database."""
        with self.lock:
            others = self.select("PRAGMA data_version")
            self.cache_epoch += others != self._data_version
            self._data_version = others

    def create_scratch_tables(self, name: str, schema: Iterable[str]) -> None:
        """Create empty tables in a file beside the ledger, for data that may be lost in a crash.

        The system's temporary directory may be in memory. The statements of the ``schema`` put
        ``name`` before each table. Call this and `remove_scratch_tables` outside of a transaction.
        """
        with self.lock:
            self.remove_scratch_tables(name)
            path = self._scratch_path(name)
            try:
                self._db.execute(f"ATTACH ? AS {name}", (str(path if self._inode else self.path),))
                self._scratch_names.add(name)
                for setting in _SCRATCH_SETTINGS:
                    self._db.execute(f"PRAGMA {name}.{setting}")
                for statement in schema:
                    self._db.execute(statement)
            except sqlite3.Error as error:
                raise LedgerWriteError(path, error) from error

    def remove_scratch_tables(self, name: str) -> None:
        """Delete the file of `create_scratch_tables`, also one that a killed process has left."""
        with self.lock:
            if name in self._scratch_names:
                self._db.execute(f"DETACH {name}")
                self._scratch_names.remove(name)
            for suffix in ("-journal", ""):
                with suppress(OSError):
                    files.remove(self._scratch_path(name + suffix))

    def _scratch_path(self, name: str) -> Path:
        return self.path.with_name(f"{self.path.name}-{name}")

    def close(self) -> None:
        """Close the file."""
        with self.lock:
            self._db.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @contextmanager
    def transaction(self, *, durable: bool = True) -> Iterator[None]:
        """Write all changes of the block atomically. Transactions may be nested.

        With ``durable`` these and all earlier changes are durable on return. Otherwise a power
        failure may undo them and later ones. The outermost block decides.

        Raises:
            RecordsError: The disk reported an error. Nothing was written.
            CorruptError: The file is damaged. Nothing was written.
        """
        with self.lock:
            if self._db.in_transaction:
                yield
                return
            with self.finishing_transaction():
                self._set_durability(durable=durable)
                self._db.execute("BEGIN IMMEDIATE")
                yield

    def _set_durability(self, *, durable: bool) -> None:
        if durable is not self._is_durable:
            self._db.execute(f"PRAGMA synchronous={'FULL' if durable else 'NORMAL'}")
            self._is_durable = durable

    def select(self, text: str, values: Iterable[object] = ()) -> list[Any]:
        """Return the rows of a query."""
        with self.lock:
            try:
                return self._db.execute(text, tuple(values)).fetchall()
            except sqlite3.DatabaseError as error:
                raise CorruptError(f"{self.path} cannot be read: {error}") from error

    def select_column(self, text: str, values: Iterable[object] = ()) -> list[Any]:
        """Return the values of a query that has one column."""
        return [value for (value,) in self.select(text, values)]

    def select_among(self, text: str, candidates: Iterable[object], *values: object) -> list[Any]:
        """Return the rows of a query whose text ends in a column that must be a candidate."""
        rows: list[Any] = []
        remaining = iter(candidates)
        while batch := tuple(islice(remaining, MAX_PARAMETERS)):
            rows += self.select(f"{text} IN ({','.join('?' * len(batch))})", values + batch)
        return rows

    def write(self, text: str, rows: Iterable[tuple[object, ...]]) -> None:
        """Run a statement for each row, with the transaction around it or in one of its own."""
        if some := list(rows):
            with self.transaction():
                self._db.executemany(text, some)

    def write_each(self, text: str, values: Iterable[object]) -> None:
        """Run a statement that has one parameter, once for each value."""
        self.write(text, [(value,) for value in values])


def _file_id(path: Path) -> int:
    return files.stat(path, follow_symlinks=True).st_ino


def _read_version(db: sqlite3.Connection) -> int:
    return int(db.execute("PRAGMA user_version").fetchone()[0])


def _create_if_new(db: sqlite3.Connection) -> None:
    """Create the tables of a new ledger, unless another connection does so first."""
    now = clock.SystemClock().monotonic
    deadline = now() + _BUSY_TIMEOUT_S
    while _read_version(db) == 0:
        try:
            databases.enable_write_ahead_log(db)  # fails without waiting if the file is in use
            db.executescript(
                f"BEGIN IMMEDIATE; {SCHEMA} {content_index.SCHEMA}"
                f" PRAGMA user_version={SCHEMA_VERSION}; COMMIT;"
            )
        except sqlite3.OperationalError as error:
            db.rollback()
            if error.sqlite_errorcode & 0xFF == sqlite3.SQLITE_BUSY and now() < deadline:
                clock.sleep(_BUSY_RETRY_S)
            elif _read_version(db) == 0:
                raise


def _open(path: Path, *, read_only: bool) -> sqlite3.Connection:
    """Open the file of a ledger, and create it when it does not exist; its writes are durable."""
    db = databases.connect(
        path,
        "ro" if read_only else None,
        timeout=_BUSY_TIMEOUT_S,
        isolation_level=None,
        check_same_thread=False,
    )
    with ExitStack() as on_error:
        on_error.callback(db.close)
        db.execute("PRAGMA synchronous=FULL")
        db.execute("PRAGMA fullfsync=ON")  # on macOS, fsync does not flush the drive
        if not read_only:
            _create_if_new(db)
        if _read_version(db) not in range(SCHEMA_VERSION, _HOME_SCHEMA_VERSION + 1):
            raise CorruptError(f"{path} was written by a newer aeorsync; upgrade this one")
        db.execute("SELECT count(*) FROM notes").fetchone()
        on_error.pop_all()
    return db
