"""Opens the SQLite databases that have a write-ahead log, so that a full disk is only an error.

On a copy-on-write volume, a write to the log's memory-mapped index can need free space, and SQLite
cannot report that as an error (`volumes.wal_index`). A connection there checks the index first.

A temporary database, or one in exclusive locking mode, has no index and need not be opened here.
"""

import logging
import sqlite3
import threading
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from types import TracebackType
from typing import Any, Final, Literal, Self

from aeorsync.runtime import clock
from aeorsync.runtime.sqlite_uri import sqlite_uri
from aeorsync.system import volumes
from aeorsync.system.interface.volumes import WalIndex

_WITHOUT_FILE: Final = ("", ":memory:")
_STARTS_WRITING: Final = ("BEGIN IMMEDIATE", "PRAGMA wal_checkpoint")
_RETRY_S: Final = 0.5
_WARNING_INTERVAL_S: Final = 600.0

_opening: Final = threading.Lock()
_next_warning: Final[dict[str, float]] = {}


def connect(
    path: Path | str,
    mode: Literal["ro", "rw"] | None = None,
    **options: Any,  # noqa: ANN401
) -> sqlite3.Connection:
    """Open a database, with the options of `sqlite3.connect`. With a ``mode``, it must exist."""
    connection = _open(path, mode, options)
    # Overwrite deleted data, which only some SQLite builds do by default. Purging depends on this.
    connection.execute("PRAGMA secure_delete=ON")
    return connection


def enable_write_ahead_log(connection: sqlite3.Connection) -> None:
    """Switch a database to a write-ahead log, or raise `sqlite3.Error`."""
    # The change is committed after the result row, so a failure appears only in the fetch.
    connection.execute("PRAGMA journal_mode=WAL").fetchall()


def _open(
    path: Path | str, mode: Literal["ro", "rw"] | None, options: dict[str, Any]
) -> sqlite3.Connection:
    target = path if mode is None else sqlite_uri(Path(path), mode)
    options["uri"] = mode is not None
    index = None if str(path) in _WITHOUT_FILE else volumes.wal_index(path)
    if index is None:
        plain: sqlite3.Connection = sqlite3.connect(target, **options)
        return plain
    with _opening:
        connection = sqlite3.connect(target, factory=_CheckingConnection, **options)
        connection.index = index
        connection.path = Path(path).absolute()
        connection.is_read_only = mode == "ro"
        index.protect(_wait_for_space)
    return connection


class _CheckingConnection(sqlite3.Connection):
    """A connection that tests its index before ``BEGIN IMMEDIATE``, ``with`` and checkpoints."""

    index: WalIndex
    path: Path
    is_read_only: bool

    def execute(self, sql: str, parameters: Any = (), /) -> sqlite3.Cursor:  # noqa: ANN401
        if sql.startswith(_STARTS_WRITING):
            self._require_writable_index()
        cursor = super().execute(sql, parameters)
        if sql == "COMMIT":
            self._prepare_for_readers()
        return cursor

    def close(self) -> None:
        """Close the connection. If a checkpoint would wait, leave the log for the next start."""
        with ExitStack() as stack:
            if not (self.is_read_only or self.index.is_writable()):
                # Only the last connection checkpoints when it closes, unless it is read-only.
                with suppress(sqlite3.Error):
                    last = stack.enter_context(closing(connect(self.path, "ro")))
                    last.execute("PRAGMA user_version").fetchall()
            super().close()

    def __enter__(self) -> Self:
        self._require_writable_index()
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
        /,
    ) -> Literal[False]:
        super().__exit__(kind, error, traceback)
        self._prepare_for_readers()
        return False

    def _require_writable_index(self) -> None:
        if not self.index.is_writable():
            error = sqlite3.OperationalError("database or disk is full")
            error.sqlite_errorcode, error.sqlite_errorname = sqlite3.SQLITE_FULL, "SQLITE_FULL"
            raise error

    def _prepare_for_readers(self) -> None:
        """Read once, because the first read after a commit writes to the index.

        The commit has just written to the same page, so this needs no space. Later reads might.
        """
        with suppress(sqlite3.Error):  # the commit has succeeded
            super().execute("PRAGMA user_version").fetchall()


def _wait_for_space(index: str) -> None:
    now = clock.SystemClock().monotonic()
    if now >= _next_warning.get(index, now):
        _next_warning[index] = now + _WARNING_INTERVAL_S
        # Unlike `runtime.log`, this also reaches standard error in a command that has no log.
        logging.getLogger(__name__).warning(
            "the disk is full: waiting for free space to write %s. Nothing is lost", index
        )
    clock.sleep(_RETRY_S)
