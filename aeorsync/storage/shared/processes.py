"""Lets the processes of one node know of each other: who has committed, and what each still reads.

One process is the caretaker (`api.state.caretaker`). It has a lease, by the clock of the database,
and keeps it by asking for it again. Each process also holds a lock under its own id, which the
database frees as soon as its connection is gone (`News`). So nobody waits for
the end of a lease whose holder is dead.

Each process states the oldest head that it reads. Its later views show heads that are at least as
new as the one it knew then, so what it stated stays true until it states more. A process that was
silent for `GONE_S` counts as gone.
"""

import os
from contextlib import suppress
from typing import Any, Final

import psycopg
from psycopg import Cursor

from aeorsync.runtime import randomness
from aeorsync.storage.shared.database import Db, connect

BEAT_S: Final = 5.0
GONE_S: Final = 60
LEASE_S: Final = 30
CALM_S: Final = 10
"""How long after a start, or a failover, the database has not yet heard of all who live."""
_LIVE: Final = f"seen > now() - interval '{GONE_S} s'"
OTHERS: Final = f"SELECT url FROM processes WHERE id <> %s AND {_LIVE}"  # noqa: S608 - our own words
"""The URLs of the other processes."""
_EVER: Final = (1 << 63) - 1


_CHANNEL: Final = "aeorsync"


class Processes:
    """The other processes, as this one sees them."""

    def __init__(self) -> None:
        """Choose an id for this process."""
        self.own = randomness.nonzero(62)

    def beat(self, db: Db, oldest: int, url: str = "") -> None:
        """State which heads this process still reads, and forget processes that are gone."""
        db.execute(
            "INSERT INTO processes (id, url, oldest, seen) VALUES (%s, %s, %s, now())"
            " ON CONFLICT (id) DO UPDATE"
            " SET url = excluded.url, oldest = excluded.oldest, seen = excluded.seen",
            (self.own, url, oldest),
        )
        db.execute(f"DELETE FROM processes WHERE NOT {_LIVE}")  # noqa: S608 - our own words

    def remove_nodes(self, db: Db, oldest: int | None) -> Cursor[tuple[Any, ...]]:
        """Remove the tree nodes that no process needs any more; the cursor has their names.

        ``oldest`` is the ``seq`` of the oldest head that this process reads; None if it reads
        none.
        """
        return db.execute(
            "DELETE FROM nodes WHERE born > (SELECT seq FROM kept) AND dropped <= least(%s,"  # noqa: S608
            f" (SELECT min(oldest) FROM processes WHERE id <> %s AND {_LIVE})) RETURNING name",
            (_EVER if oldest is None else oldest, self.own),
            binary=True,
        )

    def care(self, db: Db, *, is_calm: bool) -> str | None:
        """Take or keep the lease of the caretaker, if no other process has it.

        ``is_calm`` says whether a process that holds no lock is dead, and need not be waited for.
        Returns the URL of the caretaker; None if it is this process.
        """
        db.execute(
            "INSERT INTO leases (job, holder, until)"
            " VALUES ('caretaker', %s, now() + make_interval(secs => %s))"
            " ON CONFLICT (job) DO UPDATE SET holder = excluded.holder, until = excluded.until"
            " WHERE leases.holder = excluded.holder OR leases.until < now()"
            " OR (%s AND pg_postmaster_start_time() < now() - make_interval(secs => %s)"
            " AND pg_try_advisory_xact_lock(leases.holder))",
            (self.own, LEASE_S, is_calm, CALM_S),
        )
        ((holder, url),) = db.execute(
            "SELECT holder, coalesce(url, '') FROM leases LEFT JOIN processes ON id = holder"
            " WHERE job = 'caretaker'"
        ).fetchall()
        return None if holder == self.own else str(url)

    def leave(self, db: Db) -> None:
        """Take this process off the list."""
        db.execute("DELETE FROM leases WHERE holder = %s", (self.own,))
        db.execute("DELETE FROM processes WHERE id = %s", (self.own,))


def announce(db: Db, process: int) -> None:
    """Tell the other processes of a commit of this one, once its transaction is done."""
    db.execute("SELECT pg_notify(%s, %s)", (_CHANNEL, str(process)))


class News:
    """A connection on which the database tells of commits. For one event loop.

    It is only a hint: a server may drop it, and some databases have none. So whoever relies on it
    looks by himself now and then.

    It also shows the other processes that this one lives; see `Processes.care`.
    """

    def __init__(self, conninfo: str, process: int) -> None:
        """Connect. Raises `psycopg.Error` if the server does not answer."""
        self.is_open = True  # whether the connection still stood when it was last used
        self._own = str(process).encode()
        self._connection: Db = connect(conninfo)
        try:
            self._connection.execute("SELECT pg_advisory_lock_shared(%s)", (process,))
            self._connection.execute(f"LISTEN {_CHANNEL}")
            # A copy, since libpq closes its own as soon as the connection is lost.
            self._file = os.dup(self._connection.fileno())
        except BaseException:
            self._connection.close()
            raise

    def fileno(self) -> int:
        """Return the descriptor that is readable when there is news."""
        return self._file

    def take(self) -> bool:
        """Take what has arrived; return whether it is news, or the connection is lost."""
        is_news = False
        try:
            self._connection.pgconn.consume_input()
            while told := self._connection.pgconn.notifies():
                is_news |= told.extra != self._own
        except psycopg.Error:
            self.is_open = False
        return is_news or not self.is_open

    def close(self) -> None:
        """Close the connection."""
        os.close(self._file)
        with suppress(psycopg.Error):
            self._connection.close()
