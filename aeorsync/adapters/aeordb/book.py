"""Stores the states that AeorDB peers had when we last looked, and those we gave them since.

They are in ``DATA/foreign.sqlite3``, apart from the store. A row is written after the change that
it describes. So after a crash a row may be missing, and the next pull finds the same change again.
If the whole file is lost, the peers' files are compared with ours again: equal ones stay, and
those that differ are in conflict with ours.

WAL with ``synchronous=NORMAL``: after a power cut the file may be a little older, never damaged.
Blocking; every method is safe from any thread.
"""

import sqlite3
import threading
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

import msgspec

from aeorsync.adapters.aeordb.states import GONE, KnownState
from aeorsync.core.versions import Vector
from aeorsync.errors import CorruptError, DeniedError, UnavailableError
from aeorsync.storage.store.base import Store

FILE_NAME: Final = "foreign.sqlite3"
SCHEMA_VERSION: Final = 1
_MAX_TURN: Final = 1 << 62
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


def refuse_shared(store: Store) -> None:
    """Refuse AeorDB peers of a node with a shared store: its other processes lack this file."""
    if store.is_shared:
        raise DeniedError(
            "a node with --store shared cannot sync with AeorDB nodes; link these to an aeorsync"
            " node with a data folder, and that one to this node"
        )


class Followed(msgspec.Struct, frozen=True, kw_only=True):
    """How far a peer was followed."""

    node: str  # id of the peer, as text
    cursor: str | None = None  # the root in its last answer; None to list everything
    filters: str = ""  # the link's filters then, as a text that differs for different filters
    listing: int = 0  # number of the last full listing
    epoch: int = 0  # epoch of our own feed then
    seq: int = 0  # last ``seq`` of our own feed then
    synced_at: int = 0  # when, in milliseconds since the Unix epoch


class Given(KnownState, frozen=True, array_like=True, gc=False, kw_only=True):
    """A state that we gave a peer."""

    turn: int  # number of the answer that had it
    at: int  # when, in milliseconds since the Unix epoch
    is_doubtful: bool  # whether the peer may have applied only a part of that answer


class AeordbPeerBook:
    """The stored states of all AeorDB peers; a *link* is the id of a peer's link."""

    def __init__(self, path: Path | None = None) -> None:
        """Open the file, or make it; None keeps everything in memory.

        Raises:
            CorruptError: The file is damaged, or has a newer schema version.
            UnavailableError: The disk refuses it.
        """
        self._lock = threading.RLock()
        try:
            self._base = sqlite3.connect(
                ":memory:" if path is None else path, isolation_level=None, check_same_thread=False
            )
            self._prepare(path)
        except sqlite3.OperationalError as error:
            text = f"{path} cannot be opened: {error}; keep it, and check the disk and the rights"
            raise UnavailableError(text) from error
        except sqlite3.DatabaseError as error:
            raise CorruptError(f"{path} cannot be read: {error}; it may be removed") from error

    def close(self) -> None:
        """Close the file."""
        with self._lock:
            self._base.close()

    # Progress

    def followed(self, link: int) -> Followed | None:
        """Return how far the peer of a link was followed, or None."""
        row = self._one("SELECT mark FROM peers WHERE link = ?", link)
        return None if row is None else msgspec.msgpack.decode(row[0], type=Followed)

    def follow(self, link: int, followed: Followed) -> None:
        """Record how far a peer was followed."""
        with self._writing() as base:
            base.execute(
                "INSERT OR REPLACE INTO peers VALUES (?, ?)",
                (link, msgspec.msgpack.encode(followed)),
            )

    def forget(self, link: int) -> None:
        """Delete everything about the peer of a link."""
        self._delete(link, "peers", "had", "given", "turns")

    def begin_anew(self, link: int) -> None:
        """Delete all but the numbers of answers: the peer may still hold a token with one."""
        self._delete(link, "peers", "had", "given")

    # States that the peer had

    def had(self, link: int, keys: Iterable[bytes]) -> dict[bytes, KnownState]:
        """Return the states that the peer had, by key, without paths that it did not have."""
        sql = "SELECT kind, mark, context FROM had WHERE link = ? AND key = ?"
        found = {}
        for key in keys:
            row = self._one(sql, link, key)
            if row is not None:
                found[key] = _had(row)
        return found

    def any_had(self, link: int) -> bytes | None:
        """Return the key of any path that the peer had; None when it had none."""
        row = self._one("SELECT key FROM had WHERE link = ? LIMIT 1", link)
        return None if row is None else bytes(row[0])

    def unlisted(self, link: int, listing: int, after: bytes, limit: int) -> list[bytes]:
        """Return keys that the peer had and a full listing lacks; ascending, past ``after``."""
        sql = "SELECT key FROM had WHERE link = ? AND key > ? AND listing < ? ORDER BY key LIMIT ?"
        return [bytes(row[0]) for row in self._all(sql, link, after, listing, limit)]

    def see(self, link: int, seen: Mapping[bytes, KnownState | None], listing: int) -> None:
        """Record the states that the peer has now, and forget older states that we gave it.

        ``seen`` has None where nothing exists. ``listing`` is the number of the full listing that
        had them, or of the last one.
        """
        with self._writing() as base:
            for key, had in seen.items():
                if had is None:
                    base.execute("DELETE FROM had WHERE link = ? AND key = ?", (link, key))
                else:
                    base.execute(
                        "INSERT OR REPLACE INTO had VALUES (?, ?, ?, ?, ?, ?)",
                        (link, key, had.kind, had.mark, _pack(had.context), listing),
                    )
                mark = GONE if had is None else had.mark
                base.execute(
                    "DELETE FROM given WHERE link = ?1 AND key = ?2 AND turn <= (SELECT max(turn)"
                    " FROM given WHERE link = ?1 AND key = ?2 AND mark = ?3)",
                    (link, key, mark),
                )

    def list_again(self, link: int, keys: Iterable[bytes], listing: int) -> None:
        """Record that a full listing had these paths, with unchanged states."""
        with self._writing() as base:
            base.executemany(
                "UPDATE had SET listing = ? WHERE link = ? AND key = ?",
                ((listing, link, key) for key in keys),
            )

    # States that we gave the peer

    def given(self, link: int, keys: Iterable[bytes]) -> dict[bytes, list[Given]]:
        """Return the states that we gave and the peer has not reported yet, oldest first."""
        sql = (
            "SELECT kind, mark, context, turn, at, doubt FROM given"
            " WHERE link = ? AND key = ? ORDER BY turn"
        )
        found = {}
        for key in keys:
            rows = self._all(sql, link, key)
            if rows:
                found[key] = [_given(row) for row in rows]
        return found

    def give(self, link: int, states: Mapping[bytes, KnownState], now_ms: int) -> int:
        """Record the states in the next answer to the peer, by key; return the answer's number.

        An answer without states has the number of the one before.
        """
        with self._writing() as base:
            told, acked = self._turns(link)
            if not states:
                return told
            base.execute("INSERT OR REPLACE INTO turns VALUES (?, ?, ?)", (link, told + 1, acked))
            for key, had in states.items():
                state = (had.mark, _pack(had.context))
                base.execute(
                    "DELETE FROM given WHERE link = ? AND key = ? AND mark = ? AND context = ?",
                    (link, key, *state),
                )
                base.execute(
                    "INSERT INTO given VALUES (?, ?, ?, ?, ?, ?, ?, 0)",
                    (link, key, told + 1, had.kind, *state, now_ms),
                )
            return told + 1

    def acked(self, link: int) -> int:
        """Return the number of the last answer that the peer has certainly applied completely."""
        return self._turns(link)[1]

    def ack(self, link: int, turn: int) -> None:
        """Record that the peer has applied an answer, and perhaps parts of later ones."""
        with self._writing() as base:
            told, _ = self._turns(link)
            # After this file was lost, the peer's token is ahead. No later answer may get a number
            # up to it, or the same token would confirm an answer that never arrived.
            turn = min(turn, _MAX_TURN)
            turns = (link, max(told, turn), turn)
            base.execute("INSERT OR REPLACE INTO turns VALUES (?, ?, ?)", turns)
            base.execute("UPDATE given SET doubt = 1 WHERE link = ? AND turn > ?", (link, turn))

    def doubt(self) -> None:
        """Mark all given states as doubtful, after a peer did not get all chunks it asked for."""
        with self._writing() as base:
            base.execute("UPDATE given SET doubt = 1")

    def past(self, link: int, turn: int, after: bytes, limit: int) -> list[bytes]:
        """Return the keys of given states without doubt, up to an answer; ascending."""
        sql = (
            "SELECT DISTINCT key FROM given WHERE link = ? AND turn <= ? AND doubt = 0"
            " AND key > ? ORDER BY key LIMIT ?"
        )
        return [bytes(row[0]) for row in self._all(sql, link, turn, after, limit)]

    def owed(self, link: int, after: bytes, limit: int) -> list[bytes]:
        """Return the keys of all given states that the peer has not reported yet; ascending."""
        sql = "SELECT DISTINCT key FROM given WHERE link = ? AND key > ? ORDER BY key LIMIT ?"
        return [bytes(row[0]) for row in self._all(sql, link, after, limit)]

    def clear_pending(self, link: int, keys: Iterable[bytes]) -> None:
        """Delete the given states at some paths, since the peer has the same as we have."""
        with self._writing() as base:
            base.executemany(
                "DELETE FROM given WHERE link = ? AND key = ?", ((link, key) for key in keys)
            )

    # SQLite

    def _delete(self, link: int, *tables: str) -> None:
        with self._writing() as base:
            for table in tables:
                base.execute(f"DELETE FROM {table} WHERE link = ?", (link,))  # noqa: S608 - our names

    def _turns(self, link: int) -> tuple[int, int]:
        row = self._one("SELECT told, acked FROM turns WHERE link = ?", link)
        return (0, 0) if row is None else (row[0], row[1])

    def _prepare(self, path: Path | None) -> None:
        version = self._base.execute("PRAGMA user_version").fetchone()[0]
        if version > SCHEMA_VERSION:
            raise CorruptError(f"{path} was written by a newer aeorsync; upgrade this one")
        self._base.execute("PRAGMA journal_mode=WAL")
        self._base.execute("PRAGMA synchronous=NORMAL")
        if version == 0:
            self._base.executescript(
                f"BEGIN IMMEDIATE; {_SCHEMA} PRAGMA user_version={SCHEMA_VERSION}; COMMIT;"
            )

    def _one(self, sql: str, *values: object) -> tuple[Any, ...] | None:
        rows = self._all(sql, *values)
        return rows[0] if rows else None

    def _all(self, sql: str, *values: object) -> list[tuple[Any, ...]]:
        with self._lock:
            return self._base.execute(sql, values).fetchall()

    @contextmanager
    def _writing(self) -> Iterator[sqlite3.Connection]:
        with self._lock:
            try:
                self._base.execute("BEGIN IMMEDIATE")
                yield self._base
                self._base.execute("COMMIT")
            except BaseException as error:
                if self._base.in_transaction:
                    self._base.execute("ROLLBACK")
                if isinstance(error, sqlite3.OperationalError):
                    text = f"the disk refused a write: {error}; nothing was changed"
                    raise UnavailableError(text) from error
                raise


def _had(row: tuple[Any, ...]) -> KnownState:
    kind, mark, context = row
    return KnownState(kind, mark, _unpack(context))


def _given(row: tuple[Any, ...]) -> Given:
    kind, mark, context, turn, at, doubt = row
    fields = {"turn": turn, "at": at, "is_doubtful": bool(doubt)}
    return Given(kind, mark, _unpack(context), **fields)


_pack = msgspec.msgpack.Encoder().encode
_unpack = msgspec.msgpack.Decoder(Vector).decode
