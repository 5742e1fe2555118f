"""Records the replication cycles with each peer for 30 days, in ``ledger.sqlite3``.

    a cycle begins     `begin_cycle` adds a row with the status ``running``
    a cycle ends       `end_cycle` completes the row
    the node starts    rows that are still ``running`` become ``failed``, as the node had stopped

A cycle waits for its row to be written, but never fails because of this file. Rows survive a
process exit, but a power failure may lose the latest rows. An unreadable file is renamed to
``ledger.sqlite3.damaged``, and a new file is created. If that also fails, rows are kept in memory
or dropped. The problem is logged once.
"""

import sqlite3
import threading
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final, Literal, get_args

import msgspec

from aeorsync.core.dicts import without_none
from aeorsync.core.times import DAY_MS
from aeorsync.runtime import databases
from aeorsync.runtime.log import get_logger

RETENTION_MS: Final = 30 * 24 * 3600 * 1000
MAX_ROWS: Final = 500_000
"""Maximum number of retained rows, about 60 MB."""
MAX_LIMIT: Final = 1000
"""Maximum number of rows that `SyncHistory.rows` returns."""
MEMORY: Final = ":memory:"

Direction = Literal["pull", "push"]
Status = Literal["running", "success", "partial", "failed"]
DIRECTIONS: Final[tuple[Direction, ...]] = get_args(Direction)
STATUSES: Final[tuple[Status, ...]] = get_args(Status)

_log = get_logger(__name__)

_PRUNE_EVERY_ROWS: Final = 10_000
"""Old rows are removed once a day, and after this number of new rows."""
_BATCH: Final = 2000
_VERSION: Final = 1
MAX_TEXT: Final = 500
_BUSY_S: Final = 0.25
"""Seconds to wait for another process that has locked the file; then the row is dropped."""
_CORRUPTION_ERRORS: Final = {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}
_TRANSIENT_ERRORS: Final = {
    sqlite3.SQLITE_BUSY,
    sqlite3.SQLITE_LOCKED,
    sqlite3.SQLITE_FULL,
    sqlite3.SQLITE_IOERR,
    sqlite3.SQLITE_NOMEM,
}
"""Errors that do not mean that the file is damaged."""
_COLUMNS: Final = (
    "id, peer, address, direction, started_at, duration, files, skipped, bytes, status, error"
)
_SCHEMA: Final = f"""
BEGIN IMMEDIATE;
CREATE TABLE cycles (
    id         INTEGER PRIMARY KEY AUTOINCREMENT,   -- ascending, never used again
    peer       INTEGER NOT NULL,                    -- node id
    address    TEXT NOT NULL,
    direction  TEXT NOT NULL,                       -- pull, push
    started_at INTEGER NOT NULL,                    -- milliseconds since the Unix epoch
    duration   INTEGER,                             -- milliseconds
    files      INTEGER NOT NULL DEFAULT 0,
    skipped    INTEGER NOT NULL DEFAULT 0,
    bytes      INTEGER NOT NULL DEFAULT 0,
    status     TEXT NOT NULL DEFAULT 'running',     -- running, success, partial, failed
    error      TEXT
);
CREATE INDEX by_peer ON cycles (peer);
CREATE INDEX by_status ON cycles (status);
CREATE INDEX by_direction ON cycles (direction);
CREATE INDEX by_start ON cycles (started_at);
PRAGMA user_version={_VERSION};
COMMIT;
"""


class CycleRow(msgspec.Struct, frozen=True):
    """One replication cycle with a peer.

    Attributes:
        id: The id of the row on this node. Later cycles have greater ids.
        peer: The node id of the peer.
        address: The base URL of the peer.
        direction: ``pull`` or ``push``.
        started_at: The start time, in milliseconds since the Unix epoch.
        duration_ms: The duration of the cycle; None while it runs or if unknown.
        files: The number of files that changed, including deleted files.
        skipped: The number of reported entries that were already known.
        bytes: The size of the transferred chunks, as sent.
        status: ``running``, ``success``, ``partial`` or ``failed``.
        error: The error message, if any.
    """

    id: int
    peer: int
    address: str
    direction: str
    started_at: int
    duration_ms: int | None
    files: int
    skipped: int
    bytes: int
    status: str
    error: str | None


class CycleTotals(msgspec.Struct, frozen=True):
    """Totals of the cycles that did not fail, for one peer and one direction."""

    cycles: int = 0
    files: int = 0
    bytes: int = 0  # bytes of the chunks that were transferred, as they were sent
    busy_ms: int = 0  # duration of the cycles that transferred data
    last_at: int = 0  # start of the last cycle, in ms since the Unix epoch


class SyncHistory:
    """The sync history of one node. Blocking and thread-safe; never raises disk errors."""

    def __init__(self, path: Path | None, now_ms: int = 0) -> None:
        """Open or create the file, and drop rows older than `RETENTION_MS`.

        Without a path, rows are kept in memory.
        """
        self._path = path
        self._lock = threading.Lock()
        self._is_silent = False
        self._db = self._open()
        is_pruned = self._try_transaction(lambda db: _prune_rows(db, now_ms), True)  # noqa: FBT003  # its result
        self._prune_at = now_ms + (DAY_MS if is_pruned else 0)

    def begin_cycle(self, peer: int, address: str, direction: Direction, now_ms: int) -> int:
        """Record a cycle's start. Return its row id for `end_cycle`, or 0 if the write failed."""

        def work(db: sqlite3.Connection) -> int:
            if now_ms >= self._prune_at:
                self._prune_at = now_ms + (DAY_MS if _prune_rows(db, now_ms) else 0)
            cursor = db.execute(
                "INSERT INTO cycles (peer, address, direction, started_at) VALUES (?, ?, ?, ?)",
                (peer, address, direction, now_ms),
            )
            row = cursor.lastrowid or 0
            if row % _PRUNE_EVERY_ROWS == 0:
                self._prune_at = now_ms
            return row

        return self._try_transaction(work, 0)

    def end_cycle(  # one keyword for each column
        self,
        row: int,
        *,
        now_ms: int,
        status: Status,
        files: int = 0,
        skipped: int = 0,
        bytes: int = 0,  # noqa: A002  # the name of the column
        error: str | None = None,
    ) -> None:
        """Record how a cycle ended."""
        query = (
            "UPDATE cycles SET duration = max(0, ? - started_at), files = ?, skipped = ?,"
            " bytes = ?, status = ?, error = ? WHERE id = ?"
        )
        change = (now_ms, files, skipped, bytes, status, error and error[:MAX_TEXT], row)
        self._try_transaction(lambda db: db.execute(query, change), None)

    def add(self, cycles: Iterable[CycleRow]) -> None:
        """Record finished cycles in one transaction, assigning new ids."""
        rows = [msgspec.structs.astuple(cycle)[1:] for cycle in cycles]
        # The query is made only of our own column names and question marks.
        query = f"INSERT INTO cycles ({_COLUMNS}) VALUES (NULL{', ?' * 10})"  # noqa: S608
        self._try_transaction(lambda db: db.executemany(query, rows), None)

    def rows(
        self,
        *,
        peer: int | None = None,
        direction: str | None = None,
        status: str | None = None,
        changed: bool = False,
        limit: int = MAX_LIMIT,
        before: int | None = None,
    ) -> list[CycleRow]:
        """Return the newest rows that match all given filters, newest first.

        ``changed`` selects only cycles that changed files. ``before`` selects only rows with a
        smaller id.
        """
        wanted: dict[str, int | str | None] = {
            "peer = ?": peer,
            "direction = ?": direction,
            "status = ?": status,
        }
        wanted["files >= ?"] = 1 if changed else None
        wanted["id < ?"] = before
        filters = without_none(wanted)
        where = f"WHERE {' AND '.join(filters)} " if filters else ""
        # The query is made only of our own column names and question marks.
        query = f"SELECT {_COLUMNS} FROM cycles {where}ORDER BY id DESC LIMIT ?"  # noqa: S608
        values = (*filters.values(), limit)
        return self._try_transaction(
            lambda db: [CycleRow(*row) for row in db.execute(query, values)], []
        )

    def totals(self) -> dict[tuple[int, str], CycleTotals]:
        """Return the sums by node id of the peer and direction."""

        def work(db: sqlite3.Connection) -> dict[tuple[int, str], CycleTotals]:
            rows = db.execute(
                "SELECT peer, direction, count(*), sum(files), sum(bytes),"
                " sum(iif(bytes > 0, duration, 0)), max(started_at) FROM cycles"
                " WHERE status IN ('success', 'partial') GROUP BY peer, direction"
            )
            return {(peer, direction): CycleTotals(*sums) for peer, direction, *sums in rows}

        return self._try_transaction(work, {})

    def close(self) -> None:
        """Close the file; later calls record nothing."""
        with self._lock:
            self._db.close()
            self._is_silent = True

    def _try_transaction[T](self, work: Callable[[sqlite3.Connection], T], otherwise: T) -> T:
        """Run ``work`` in one transaction; return ``otherwise`` on a database error."""
        with self._lock:
            try:
                with self._db:
                    result = work(self._db)
            except sqlite3.Error as error:
                self._warn_once(error)
                if getattr(error, "sqlite_errorcode", 0) & 0xFF in _CORRUPTION_ERRORS:
                    self._db.close()
                    self._db = self._recreate_database(error)
                return otherwise
            self._is_silent = False
            return result

    def _warn_once(self, error: sqlite3.Error) -> None:
        if not self._is_silent:
            self._is_silent = True
            _log.warning(
                "sync history: the record of a cycle was lost; no other data is affected",
                reason=str(error),
            )

    def _open(self) -> sqlite3.Connection:
        try:
            return _connect(self._path or MEMORY)
        except sqlite3.Error as error:
            if getattr(error, "sqlite_errorcode", 0) & 0xFF in _TRANSIENT_ERRORS:
                return _in_memory(error)
            return self._recreate_database(error)

    def _recreate_database(self, error: sqlite3.Error) -> sqlite3.Connection:
        """Rename the damaged file and make a new one."""
        if self._path is None:
            return _connect(MEMORY)
        aside = self._path.with_name(f"{self._path.name}.damaged")
        try:
            for suffix in ("-wal", "-shm"):
                # SQLite would apply the log of the old file to the new one.
                self._path.with_name(self._path.name + suffix).unlink(missing_ok=True)
            self._path.replace(aside)
            fresh = _connect(self._path)
        except (OSError, sqlite3.Error) as worse:
            return _in_memory(worse)
        _log.warning(
            "sync history: the damaged file was replaced with a new one",
            reason=str(error),
            old=str(aside),
        )
        return fresh


def _in_memory(reason: Exception) -> sqlite3.Connection:
    _log.warning("sync history: stored in memory until the next start", reason=str(reason))
    return _connect(MEMORY)


def _connect(path: Path | str) -> sqlite3.Connection:
    """Open or make the file, and mark the cycles that were running as failed.

    Raises `sqlite3.Error` if it cannot be read, or has another schema version.
    """
    db = databases.connect(path, timeout=_BUSY_S, check_same_thread=False, cached_statements=32)
    try:
        _initialize_database(db)
    except BaseException:
        db.close()
        raise
    return db


def _initialize_database(db: sqlite3.Connection) -> None:
    databases.enable_write_ahead_log(db)
    # Only checkpoints are synced, so that a thousand small cycles do not cost a thousand fsyncs.
    db.execute("PRAGMA synchronous=NORMAL")
    db.execute("PRAGMA fullfsync=ON")
    version = db.execute("PRAGMA user_version").fetchone()[0]
    if version == 0:
        db.executescript(_SCHEMA)
    elif version != _VERSION:
        raise sqlite3.DatabaseError(
            f"the file has schema version {version}, but {_VERSION} is required"
        )
    with db:
        db.execute(
            "UPDATE cycles SET status = 'failed', error = 'the node stopped'"
            " WHERE status = 'running'"
        )


def _prune_rows(db: sqlite3.Connection, now_ms: int) -> bool:
    """Remove expired and excess rows, and return whether all of them were removed.

    At most `_BATCH` rows of each kind are removed, so that no caller is blocked for long.
    """
    old = db.execute(
        "DELETE FROM cycles WHERE id IN"
        " (SELECT id FROM cycles WHERE started_at < ? ORDER BY started_at LIMIT ?)",
        (now_ms - RETENTION_MS, _BATCH),
    ).rowcount
    many = db.execute(
        "DELETE FROM cycles WHERE id IN (SELECT id FROM cycles WHERE id <="
        " (SELECT max(id) FROM cycles) - ? ORDER BY id LIMIT ?)",
        (MAX_ROWS, _BATCH),
    ).rowcount
    return max(old, many) < _BATCH
