"""Stores the last observed states of AeorDB peers, and the states sent to them since.

The states are in ``DATA/foreign.sqlite3``, separate from the store. A row is written after the
change that it describes. A crash may therefore lose a row, and the next pull finds the same change
again. If the whole file is lost, the peers' files are compared with the local files again:
identical files are unchanged, and differing files become conflicts.

The database uses WAL with ``synchronous=NORMAL``: a power failure may lose recent writes but never
corrupts the file. All methods are blocking and thread-safe.
"""

import sqlite3
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec

from aeorsync.core.encoders import encode_msgpack
from aeorsync.core.versions import Vector
from aeorsync.errors import CorruptError, DeniedError, UnavailableError
from aeorsync.node.adapters.aeordb.states import ABSENT_MARK, KnownState
from aeorsync.node.storage.store.base import Store
from aeorsync.runtime import databases

FILE_NAME: Final = "foreign.sqlite3"
SCHEMA_VERSION: Final = 1
_MAX_RESPONSE_NUMBER: Final = 1 << 62
_SCHEMA: Final = """
-- How far each peer was followed.
CREATE TABLE peers (
    link INTEGER PRIMARY KEY,
    mark BLOB NOT NULL                -- msgpack of Followed
);
-- The state that each peer had at each path when we last looked.
CREATE TABLE had (
    link    INTEGER NOT NULL,
    key     BLOB NOT NULL,            -- core.paths.to_key
    kind    INTEGER NOT NULL,
    mark    BLOB NOT NULL,            -- see adapters.aeordb.states
    context BLOB NOT NULL,            -- msgpack of a vector
    listing INTEGER NOT NULL,         -- the last full listing that had it
    PRIMARY KEY (link, key)
) WITHOUT ROWID;
-- The states that we gave each peer since, and that it has not reported back yet.
CREATE TABLE given (
    link    INTEGER NOT NULL,
    key     BLOB NOT NULL,
    turn    INTEGER NOT NULL,         -- number of the answer that had it
    kind    INTEGER NOT NULL,         -- 0 for a deletion
    mark    BLOB NOT NULL,
    context BLOB NOT NULL,
    at      INTEGER NOT NULL,         -- when, in milliseconds since the Unix epoch
    doubt   INTEGER NOT NULL,         -- 1 if the peer may have applied only a part of the answer
    PRIMARY KEY (link, key, turn)
) WITHOUT ROWID;
-- Number of the last answer with changes to each peer, and of the last that it has applied.
CREATE TABLE turns (
    link  INTEGER PRIMARY KEY,
    told  INTEGER NOT NULL,
    acked INTEGER NOT NULL
);
"""


def reject_shared_store(store: Store) -> None:
    """Reject AeorDB peers on a shared store, whose other processes lack this database."""
    if store.is_shared:
        raise DeniedError(
            "a node with --store shared cannot sync with AeorDB nodes; connect them to an "
            "aeorsync node with a data folder, and connect that node to this one"
        )


class PullProgress(msgspec.Struct, frozen=True, kw_only=True):
    """The progress of pulling from a peer."""

    node: str  # id of the peer, as text
    cursor: str | None = None  # root in the last response, or None for a full listing
    filters: str = ""  # the connection's filters at that time, as comparable text
    listing: int = 0  # number of the last full listing
    epoch: int = 0  # epoch of the local feed at that time
    seq: int = 0  # last ``seq`` of the local feed at that time
    synced_at: int = 0  # when, in milliseconds since the Unix epoch


class SentState(KnownState, frozen=True, array_like=True, gc=False, kw_only=True):
    """A state that was sent to a peer."""

    turn: int  # number of the response that contained it
    at: int  # when, in milliseconds since the Unix epoch
    is_doubtful: bool  # whether the peer may have applied that response only in part


class AeordbStateStore:
    """The stored states of all AeorDB peers.

    ``connection_id`` is the ID of a peer connection. The tables store it in the column ``link``.
    """

    def __init__(self, path: Path | None = None) -> None:
        """Open or create the database. With no path, the database is in memory.

        Raises:
            CorruptError: The file is damaged, or has a newer schema version.
            UnavailableError: The file cannot be opened.
        """
        self._lock = threading.RLock()
        try:
            self._database = databases.connect(
                ":memory:" if path is None else path, isolation_level=None, check_same_thread=False
            )
            self._database.execute("PRAGMA fullfsync=ON")
            self._prepare_schema(path)
        except sqlite3.OperationalError as error:
            text = (
                f"{path} cannot be opened: {error}; keep the file, and check the disk and the "
                "permissions"
            )
            raise UnavailableError(text) from error
        except sqlite3.DatabaseError as error:
            raise CorruptError(f"{path} cannot be read: {error}; it may be removed") from error

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            self._database.close()

    # Progress

    def pull_progress(self, connection_id: int) -> PullProgress | None:
        """Return the pull progress of a peer connection, or None."""
        row = self._fetch_one("SELECT mark FROM peers WHERE link = ?", connection_id)
        return None if row is None else msgspec.msgpack.decode(row[0], type=PullProgress)

    def save_pull_progress(self, connection_id: int, followed: PullProgress) -> None:
        """Record the pull progress of a peer connection."""
        with self._transaction() as database:
            database.execute(
                "INSERT OR REPLACE INTO peers VALUES (?, ?)",
                (connection_id, msgspec.msgpack.encode(followed)),
            )

    def delete_peer(self, connection_id: int) -> None:
        """Delete all records of a peer connection."""
        self._delete(connection_id, "peers", "had", "given", "turns")

    def reset_peer(self, connection_id: int) -> None:
        """Delete all records except response numbers, which the peer's token may still contain."""
        self._delete(connection_id, "peers", "had", "given")

    # States that the peer had

    def observed_states(
        self, connection_id: int, keys: Iterable[bytes]
    ) -> dict[bytes, KnownState]:
        """Return the states that the peer had, by key, without paths that it did not have."""
        sql = "SELECT kind, mark, context FROM had WHERE link = ? AND key = ?"
        found = {}
        for key in keys:
            for kind, mark, context in self._fetch_all(sql, connection_id, key):
                found[key] = KnownState(kind, mark, _unpack(context))
        return found

    def any_observed_key(self, connection_id: int) -> bytes | None:
        """Return the key of any path that the peer had; None when it had none."""
        row = self._fetch_one("SELECT key FROM had WHERE link = ? LIMIT 1", connection_id)
        return None if row is None else bytes(row[0])

    def keys_missing_from_listing(
        self, connection_id: int, listing: int, after: bytes, limit: int
    ) -> list[bytes]:
        """Return the sorted keys past ``after`` that are missing from a full listing."""
        sql = "SELECT key FROM had WHERE link = ? AND key > ? AND listing < ? ORDER BY key LIMIT ?"
        return [
            bytes(row[0]) for row in self._fetch_all(sql, connection_id, after, listing, limit)
        ]

    def record_observed_states(
        self, connection_id: int, seen: Mapping[bytes, KnownState | None], listing: int
    ) -> None:
        """Record the peer's current states, and delete the sent states that they supersede.

        ``seen`` has None for absent paths. ``listing`` is the number of the full listing that
        contained the states, or of the latest full listing.
        """
        with self._transaction() as database:
            for key, had in seen.items():
                if had is None:
                    database.execute(
                        "DELETE FROM had WHERE link = ? AND key = ?", (connection_id, key)
                    )
                else:
                    database.execute(
                        "INSERT OR REPLACE INTO had VALUES (?, ?, ?, ?, ?, ?)",
                        (
                            connection_id,
                            key,
                            had.kind,
                            had.mark,
                            encode_msgpack(had.context),
                            listing,
                        ),
                    )
                mark = ABSENT_MARK if had is None else had.mark
                database.execute(
                    "DELETE FROM given WHERE link = ?1 AND key = ?2 AND turn <= (SELECT max(turn)"
                    " FROM given WHERE link = ?1 AND key = ?2 AND mark = ?3)",
                    (connection_id, key, mark),
                )

    def record_listed_keys(self, connection_id: int, keys: Iterable[bytes], listing: int) -> None:
        """Record that a full listing had these paths, with unchanged states."""
        with self._transaction() as database:
            database.executemany(
                "UPDATE had SET listing = ? WHERE link = ? AND key = ?",
                ((listing, connection_id, key) for key in keys),
            )

    # States sent to the peer

    def sent_states(
        self, connection_id: int, keys: Iterable[bytes]
    ) -> dict[bytes, list[SentState]]:
        """Return the sent states that the peer has not reported back yet, oldest first."""
        sql = (
            "SELECT kind, mark, context, turn, at, doubt FROM given"
            " WHERE link = ? AND key = ? ORDER BY turn"
        )
        found = {}
        for key in keys:
            rows = self._fetch_all(sql, connection_id, key)
            if rows:
                found[key] = [_to_sent_state(row) for row in rows]
        return found

    def record_sent_states(
        self, connection_id: int, states: Mapping[bytes, KnownState], now_ms: int
    ) -> int:
        """Record the states in the next response to the peer, and return the response number.

        A response without states reuses the previous number.
        """
        with self._transaction() as database:
            last_sent, acked = self._response_numbers(connection_id)
            if not states:
                return last_sent
            database.execute(
                "INSERT OR REPLACE INTO turns VALUES (?, ?, ?)",
                (connection_id, last_sent + 1, acked),
            )
            for key, had in states.items():
                state = (had.mark, encode_msgpack(had.context))
                database.execute(
                    "DELETE FROM given WHERE link = ? AND key = ? AND mark = ? AND context = ?",
                    (connection_id, key, *state),
                )
                database.execute(
                    "INSERT INTO given VALUES (?, ?, ?, ?, ?, ?, ?, 0)",
                    (connection_id, key, last_sent + 1, had.kind, *state, now_ms),
                )
            return last_sent + 1

    def last_acknowledged_response(self, connection_id: int) -> int:
        """Return the number of the last response that the peer is known to have fully applied."""
        return self._response_numbers(connection_id)[1]

    def record_acknowledgement(self, connection_id: int, turn: int) -> None:
        """Record that the peer has applied a response, and possibly parts of later ones."""
        with self._transaction() as database:
            last_sent, acked = self._response_numbers(connection_id)
            # If this file was lost, the peer's token is ahead. Later responses must get higher
            # numbers, or that token would acknowledge a response that never arrived.
            turn = min(turn, _MAX_RESPONSE_NUMBER)
            if turn != acked:
                turns = (connection_id, max(last_sent, turn), turn)
                database.execute("INSERT OR REPLACE INTO turns VALUES (?, ?, ?)", turns)
            database.execute(
                "UPDATE given SET doubt = 1 WHERE link = ? AND turn > ?", (connection_id, turn)
            )

    def mark_sent_states_uncertain(self) -> None:
        """Mark all sent states as uncertain, after a peer did not get all requested chunks."""
        with self._transaction() as database:
            database.execute("UPDATE given SET doubt = 1")

    def keys_sent_up_to(
        self, connection_id: int, turn: int, after: bytes, limit: int
    ) -> list[bytes]:
        """Return the sorted keys of states sent up to a response, except uncertain states."""
        sql = (
            "SELECT DISTINCT key FROM given WHERE link = ? AND turn <= ? AND doubt = 0"
            " AND key > ? ORDER BY key LIMIT ?"
        )
        return [bytes(row[0]) for row in self._fetch_all(sql, connection_id, turn, after, limit)]

    def pending_keys(self, connection_id: int, after: bytes, limit: int) -> list[bytes]:
        """Return the sorted keys of all sent states that the peer has not reported back."""
        sql = "SELECT DISTINCT key FROM given WHERE link = ? AND key > ? ORDER BY key LIMIT ?"
        return [bytes(row[0]) for row in self._fetch_all(sql, connection_id, after, limit)]

    def clear_pending(self, connection_id: int, keys: Iterable[bytes]) -> None:
        """Delete the sent states of paths that are now in sync with the peer."""
        with self._transaction() as database:
            database.executemany(
                "DELETE FROM given WHERE link = ? AND key = ?",
                ((connection_id, key) for key in keys),
            )

    # SQLite

    def _delete(self, connection_id: int, *tables: str) -> None:
        with self._transaction() as database:
            for table in tables:
                sql = f"DELETE FROM {table} WHERE link = ?"  # noqa: S608 - our names
                database.execute(sql, (connection_id,))

    def _response_numbers(self, connection_id: int) -> tuple[int, int]:
        row = self._fetch_one("SELECT told, acked FROM turns WHERE link = ?", connection_id)
        return (0, 0) if row is None else (row[0], row[1])

    def _prepare_schema(self, path: Path | None) -> None:
        version = self._database.execute("PRAGMA user_version").fetchone()[0]
        if version > SCHEMA_VERSION:
            raise CorruptError(f"{path} was written by a newer aeorsync; upgrade this one")
        databases.enable_write_ahead_log(self._database)
        self._database.execute("PRAGMA synchronous=NORMAL")
        if version == 0:
            self._database.executescript(
                f"BEGIN IMMEDIATE; {_SCHEMA} PRAGMA user_version={SCHEMA_VERSION}; COMMIT;"
            )

    def _fetch_one(self, sql: str, *values: object) -> tuple[Any, ...] | None:
        rows = self._fetch_all(sql, *values)
        return rows[0] if rows else None

    def _fetch_all(self, sql: str, *values: object) -> list[tuple[Any, ...]]:
        with self._lock:
            return self._database.execute(sql, values).fetchall()

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            try:
                self._database.execute("BEGIN IMMEDIATE")
                yield self._database
                self._database.execute("COMMIT")
            except BaseException as error:
                if self._database.in_transaction:
                    self._database.execute("ROLLBACK")
                if isinstance(error, sqlite3.OperationalError):
                    text = f"the disk refused a write: {error}; nothing was changed"
                    raise UnavailableError(text) from error
                raise


def _to_sent_state(row: tuple[Any, ...]) -> SentState:
    kind, mark, context, turn, at, doubt = row
    return SentState(kind, mark, _unpack(context), turn=turn, at=at, is_doubtful=bool(doubt))


_unpack = msgspec.msgpack.Decoder(Vector).decode
