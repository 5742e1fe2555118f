"""Connects to PostgreSQL, creates and upgrades the tables, and retries during restarts.

Reads and local records share a small connection pool. Commits use a dedicated connection. That
connection must reach the server directly, not through a pooler, because anything a session started
must end with the session.

Ids are 32 bytes, and timestamps come from the database clock. A release only adds tables and
columns. Unused ones are dropped one release later, so that an old and a new release can run side
by side.
"""

import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, Final

import psycopg
from psycopg import Connection, errors
from psycopg.pq import TransactionStatus

from aeorsync.errors import (
    AeorError,
    BadRequestError,
    CorruptError,
    DiskFullError,
    UnavailableError,
)
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.redact import redact

type Db = Connection[tuple[Any, ...]]
type Values = Sequence[object] | Mapping[str, object]

POOL: Final = 8
"""Number of pooled connections, used for everything except commits."""
RETRY_TIMEOUT_S: Final = 20.0
"""How long a request waits for an unresponsive database."""
IN_DOUBT: Final = (
    "the database connection was lost during this write: check whether the change was applied"
)
_PAUSE_S: Final = 0.1
_CONNECTION_ERRORS: Final = (
    psycopg.OperationalError,
    psycopg.InterfaceError,
    errors.IdleInTransactionSessionTimeout,
)
"""Errors from a broken connection or from a server that is starting or stopping."""
_CONNECTION_OPTIONS: Final[dict[str, Any]] = {
    "connect_timeout": 5,
    "keepalives_idle": 10,
    "keepalives_interval": 5,
    "keepalives_count": 3,
    "tcp_user_timeout": 20_000,
    "target_session_attrs": "read-write",
    "client_encoding": "UTF8",
}
"""Connection options that detect a dead server or a standby.

The encoding is fixed because with others, such as SQL_ASCII, text would be returned as bytes."""
_SESSION: Final = (
    "SET default_transaction_isolation = 'read committed';"
    " SELECT set_config('synchronous_commit', 'on', false)"
    " WHERE current_setting('synchronous_commit') NOT IN ('on', 'remote_apply')"
)
"""Session settings that the durability guarantees need, regardless of database defaults.

An acknowledged write is on disk, and on the synchronous standby if there is one."""
_STUCK_MS: Final = 30_000
"""Idle time after which the server aborts a transaction, so that other processes can commit."""

log = get_logger(__name__)


VERSION: Final = 2
"""Schema version: the number of `_MIGRATIONS` applied."""
_MIGRATIONS: Final = (
    """
-- One row, locked by the process that commits.
CREATE TABLE turn (one boolean PRIMARY KEY CHECK (one));
INSERT INTO turn VALUES (true);
-- One row: dropped nodes born at or before this seq stay.
CREATE TABLE kept (one boolean PRIMARY KEY CHECK (one), seq bigint NOT NULL);
INSERT INTO kept VALUES (true, -1);
CREATE TABLE epochs (epoch bigint PRIMARY KEY, number bigserial, seq bigint NOT NULL);
-- The processes that use this store.
CREATE TABLE processes (
    id     bigint PRIMARY KEY,
    url    text NOT NULL,          -- where the others reach it; empty until it is known
    oldest bigint NOT NULL,        -- seq of the oldest head that it reads now, or ever will
    seen   timestamptz NOT NULL
);
-- Every head that was published; the newest is the state of the node.
CREATE TABLE heads (
    number bigint PRIMARY KEY,
    root   bytea NOT NULL,
    seq    bigint NOT NULL,
    begun  bigint NOT NULL,        -- number of the head that began its incarnation
    epoch  bigint NOT NULL,        -- see storage.store.base.Store.epochs
    token  bytea NOT NULL UNIQUE,  -- tells whether a commit without an answer was made
    head   bytea NOT NULL          -- msgpack of storage.store.base.Head
);
CREATE INDEX heads_root ON heads (root, seq);
-- Which of them does what only one may do.
CREATE TABLE leases (
    job    text PRIMARY KEY,
    holder bigint NOT NULL,
    until  timestamptz NOT NULL
);
-- Nodes of the current trees, of open views, and of snapshots and forks.
CREATE TABLE nodes (
    name    bytea PRIMARY KEY,     -- core.hashing.node_id of the body
    born    bigint NOT NULL,       -- seq of the commit that made it
    dropped bigint,                -- first seq at which no tree of the present needs it
    body    bytea NOT NULL
);
CREATE INDEX nodes_dropped ON nodes (dropped) WHERE dropped IS NOT NULL;
-- The index: where each chunk is.
CREATE TABLE chunks (
    id      bytea PRIMARY KEY,     -- core.hashing.chunk_id of the plain bytes
    pack    bigint NOT NULL,       -- 0: in the table small
    at      integer NOT NULL,      -- offset of the stored bytes
    stored  integer NOT NULL,      -- stored bytes
    size    integer NOT NULL,      -- plain bytes
    codec   smallint NOT NULL,     -- 0 plain, 1 zstd
    touched bigint NOT NULL        -- last put or said to be held, ms since the Unix epoch
);
CREATE INDEX chunks_pack ON chunks (pack, at);
-- The stored bytes of chunks that are in no pack yet.
CREATE TABLE small (id bytea PRIMARY KEY, data bytea NOT NULL);
ALTER TABLE small ALTER COLUMN data SET STORAGE EXTERNAL;
CREATE TABLE packs (
    number bigint PRIMARY KEY,
    size   bigint NOT NULL,
    made   timestamptz NOT NULL DEFAULT now(),
    dead   timestamptz             -- since when no chunk is in it; also before the first one is
);
-- The node's numbered changes, oldest first, without gaps.
CREATE TABLE feed (
    seq bigint PRIMARY KEY,
    key bytea NOT NULL,
    was smallint NOT NULL,         -- kind before, 0 for nothing
    now smallint NOT NULL,         -- kind after, 0 for nothing
    via bigint NOT NULL            -- node this very state came from, 0 for here
);
CREATE TABLE conflicts (key bytea PRIMARY KEY);
-- Local records: peer connections, cursors, settings.
CREATE TABLE notes (
    space text COLLATE "C" NOT NULL,
    name  text COLLATE "C" NOT NULL,
    value bytea NOT NULL,
    PRIMARY KEY (space, name)
);
-- Responses to writes, encrypted (core.stored_responses).
CREATE TABLE answers (
    number bigint PRIMARY KEY,     -- bytes of all answers up to its end, so the oldest go first
    name   bytea NOT NULL UNIQUE,
    value  bytea NOT NULL
);
""",
    """
-- What this database has written into the bucket about itself; see storage.shared.claim.
CREATE TABLE marks (
    name     text PRIMARY KEY,
    made     timestamptz NOT NULL DEFAULT now(),
    is_there boolean NOT NULL DEFAULT false
);
""",
)


class Postgres:
    """The connections to one database. Thread-safe, except for `writer` and `rollback_writer`."""

    def __init__(self, conninfo: str, wall: WallClock, require_new: Callable[[], None]) -> None:
        """Connect and upgrade the tables, waiting for the server if it is unavailable.

        The schema is the first one in the ``search_path`` of ``conninfo``. For ``require_new``,
        see `migrate_schema`. Raises `UnavailableError` if the server does not respond or rejects
        the login, and `CorruptError` if the tables belong to a newer version.
        """
        self._conninfo = conninfo
        self._wall = wall
        self._writer: Db | None = None
        # Number of times the writer has connected. Each time, the server may have lost commits.
        self.connected = 0
        self._pause = threading.Event()  # never set; used only to sleep
        self._pool_slots = threading.BoundedSemaphore(POOL)
        self._idle: list[Db] = []
        self._is_closed = False

        def begin() -> None:
            with connect(conninfo) as db:
                migrate_schema(db, require_new)
                if db.execute("SHOW fsync").fetchone() == ("off",):
                    log.warning(
                        "a power failure may lose acknowledged writes: the database has fsync=off"
                    )

        try:
            begin()
        except psycopg.Error as error:
            if isinstance(error, _CONNECTION_ERRORS):
                log.warning(
                    "this process is waiting for the database",
                    reason=translate_database_error(error).message,
                )
            self.run_with_retries(begin)

    def rows(self, query: str, values: Values = ()) -> list[tuple[Any, ...]]:
        """Return all rows of a query, retrying while the database is unavailable.

        Raises `UnavailableError` if the database does not respond in time, and `CorruptError` if
        the database is damaged.
        """

        def ask() -> list[tuple[Any, ...]]:
            with self._connection() as db:
                return db.execute(query, values, binary=True).fetchall()

        return self.run_with_retries(ask)

    def column(self, query: str, *values: object) -> list[Any]:
        """Like `rows`, for a query that selects one column."""
        return [row[0] for row in self.rows(query, values)]

    def write(self, work: Callable[[Db], object]) -> None:
        """Run ``work`` in a transaction, retrying while the database is unavailable.

        Raises `UnavailableError` on timeout. The message says whether the transaction may have
        been committed.
        """
        committing: list[Db] = []

        def attempt() -> None:
            with self._connection() as db, db.transaction():
                work(db)
                committing.append(db)

        try:
            self.run_with_retries(attempt)
        except AeorError as error:
            if any(db.closed for db in committing):
                raise UnavailableError(IN_DOUBT) from error
            raise

    def execute(self, query: str, *values: object) -> None:
        """Like `write`, for a single statement."""
        self.write(lambda db: db.execute(query, values))

    def address(self) -> tuple[str, str]:
        """Return the configured hosts and ports of the server."""

        def ask() -> tuple[str, str]:
            with self._connection() as db:
                used = db.info.get_parameters()
            return used.get("hostaddr") or used.get("host", ""), used.get("port", "")

        return self.run_with_retries(ask)

    def writer_connection(self) -> Db:
        """Return the writer's connection, with no open transaction. Not thread-safe.

        Raises `psycopg.Error` if the server does not respond.
        """
        self.rollback_writer()
        if self._writer is None or self._writer.closed:
            self._writer = connect(self._conninfo)
            self.connected += 1
            self._writer.execute(f"SET idle_in_transaction_session_timeout = {_STUCK_MS}")
        return self._writer

    def rollback_writer(self) -> None:
        """Roll back the writer's transaction if it is still open."""
        writer = self._writer
        if writer is not None and writer.info.transaction_status != TransactionStatus.IDLE:
            try:
                writer.rollback()  # also forgets statements that a failed pipeline did not prepare
            except psycopg.Error:
                self._drop_writer()

    def run_with_retries[T](self, work: Callable[[], T]) -> T:
        """Run ``work``, retrying for up to `RETRY_TIMEOUT_S` while the database is unavailable.

        Raises `UnavailableError` on timeout.
        """
        until = self._wall.monotonic() + RETRY_TIMEOUT_S
        while True:
            try:
                return work()
            except psycopg.Error as error:
                is_transient = isinstance(error, _CONNECTION_ERRORS) and not isinstance(
                    error, errors.DiskFull
                )
                if not is_transient or self._wall.monotonic() > until:
                    raise translate_database_error(error) from error
                self._pause.wait(_PAUSE_S)

    def close(self) -> None:
        """Close all connections. Borrowed connections are closed when they are returned."""
        self._is_closed = True
        self._drop_writer()
        self._drop_idle()

    @contextmanager
    def _connection(self) -> Iterator[Db]:
        """Borrow a connection from the pool."""
        with self._pool_slots:
            try:
                db = self._idle.pop()
            except IndexError:
                db = connect(self._conninfo)
            try:
                yield db
            finally:
                if db.info.transaction_status == TransactionStatus.IDLE:
                    self._idle.append(db)
                else:
                    db.close()
                    self._drop_idle()  # the server has probably closed all of them
                if self._is_closed:
                    self._drop_idle()

    def _drop_idle(self) -> None:
        with suppress(IndexError):
            while True:
                self._idle.pop().close()

    def _drop_writer(self) -> None:
        writer, self._writer = self._writer, None
        if writer is not None:
            with suppress(psycopg.Error):
                writer.close()


def match_ids(names: Sequence[bytes]) -> tuple[str, Values]:
    """Return an SQL fragment and its parameters that match a column against ids.

    A single id uses plain equality. The server plans a query with an array on every execution,
    which takes longer than finding one row.
    """
    return (" = %b", names) if len(names) == 1 else (" = ANY(%b::bytea[])", (names,))


def connect(conninfo: str, **options: Any) -> Db:  # noqa: ANN401 - psycopg's
    """Connect to the primary server and enable durable commits.

    Raises `psycopg.Error` if the server does not respond or rejects the login.
    """
    db = psycopg.connect(conninfo, autocommit=True, **_CONNECTION_OPTIONS, **options)
    try:
        db.execute(_SESSION)
    except BaseException:
        db.close()
        raise
    return db


def translate_database_error(error: psycopg.Error) -> AeorError:
    """Convert a database error into an `AeorError` whose message is safe for clients."""
    # Server errors have structured fields. In libpq errors, often only the last line is useful.
    messages = filter(None, (error.diag.message_primary, error.diag.message_hint))
    lines = list(messages) or str(error).strip().splitlines()
    text = redact("; ".join(map(str.strip, lines))) or type(error).__name__
    if isinstance(error, errors.DiskFull):
        return DiskFullError(f"the disk of the database is full: {text}; nothing was changed")
    if isinstance(error, (errors.DataCorrupted, errors.IndexCorrupted)):
        return CorruptError(f"the database is damaged: {text}")
    if isinstance(error, errors.UntranslatableCharacter):
        return BadRequestError(
            f"the database cannot store this text, because its encoding is not UTF8: {text}; "
            "nothing was changed"
        )
    what = "does not respond" if isinstance(error, _CONNECTION_ERRORS) else "rejected the request"
    unavailable = UnavailableError(f"the database {what}: {text}; nothing was changed")
    unavailable.retry_after = 1
    return unavailable


def migrate_schema(db: Connection[tuple[Any, ...]], require_new: Callable[[], None]) -> None:
    """Upgrade the tables to `VERSION`, creating them if the schema is empty.

    ``require_new`` raises if a new store must not be created. The schema then stays empty, so a
    dump can still be restored into it. Raises `CorruptError` if the tables were created by an
    incompatible version.
    """
    with db.transaction():
        # Several processes may start concurrently. The first one creates the tables.
        db.execute(
            "SELECT pg_advisory_xact_lock(hashtextextended('aeorsync ' || current_schema, 0))"
        )
        db.execute(
            "CREATE TABLE IF NOT EXISTS format (version integer NOT NULL, oldest integer NOT NULL)"
        )
        row = db.execute("SELECT version, oldest FROM format").fetchone()
        if row is None:
            require_new()
            db.execute("INSERT INTO format VALUES (0, 1)")
        version, oldest = row or (0, 1)
        if oldest > VERSION:
            raise CorruptError(
                "this database was upgraded by a newer aeorsync; upgrade this installation too"
            )
        for step in _MIGRATIONS[version:]:
            db.execute(step)
        if version < VERSION:
            db.execute("UPDATE format SET version = %s", (VERSION,))
