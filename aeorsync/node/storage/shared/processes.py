"""Coordinates a node's processes: commit notifications, leadership and heads in use.

One process is the leader (`api.state.leader`). The leader holds and renews a lease that is
timed by the database clock. Each process also holds an advisory lock on its own id, which the
database releases as soon as the connection closes (`CommitListener`). No process therefore has to
wait for a dead leader's lease to expire.

Each process reports the oldest head that it reads. Its later views use heads at least as new as
the one it knew then, so the report stays valid until the next one. A process that sends no
heartbeat for `DEAD_AFTER_S` is considered dead.
"""

import os
from contextlib import suppress
from typing import Any, Final

import psycopg
from psycopg import Cursor

from aeorsync.node.storage.shared.database import Db, connect
from aeorsync.runtime import randomness

HEARTBEAT_S: Final = 5.0
DEAD_AFTER_S: Final = 60
LEASE_S: Final = 30
FAILOVER_GRACE_S: Final = 10
"""Grace period after a database start or failover, in which live processes reconnect."""
_LIVE: Final = f"seen > now() - interval '{DEAD_AFTER_S} s'"
OTHERS: Final = f"SELECT url FROM processes WHERE id <> %s AND {_LIVE}"  # noqa: S608 - our own words
"""The URLs of the other processes."""
_EVER: Final = (1 << 63) - 1


_CHANNEL: Final = "aeorsync"


class ProcessRegistry:
    """The other processes, as this one sees them."""

    def __init__(self) -> None:
        """Choose an id for this process."""
        self.own = randomness.nonzero(62)

    def send_heartbeat(self, db: Db, oldest: int, url: str = "") -> None:
        """Send a heartbeat with the oldest head in use, and remove dead processes."""
        db.execute(
            "INSERT INTO processes (id, url, oldest, seen) VALUES (%s, %s, %s, now())"
            " ON CONFLICT (id) DO UPDATE"
            " SET url = excluded.url, oldest = excluded.oldest, seen = excluded.seen",
            (self.own, url, oldest),
        )
        db.execute(f"DELETE FROM processes WHERE NOT {_LIVE}")  # noqa: S608 - our own words

    def remove_unused_tree_nodes(self, db: Db, oldest: int | None) -> Cursor[tuple[Any, ...]]:
        """Delete tree nodes that no process needs. The returned cursor yields their names.

        ``oldest`` is the ``seq`` of the oldest head that this process reads, or None if it reads
        none.
        """
        return db.execute(
            "DELETE FROM nodes WHERE born > (SELECT seq FROM kept) AND dropped <= least(%s,"  # noqa: S608
            f" (SELECT min(oldest) FROM processes WHERE id <> %s AND {_LIVE})) RETURNING name",
            (_EVER if oldest is None else oldest, self.own),
            binary=True,
        )

    def acquire_leader_lease(self, db: Db, *, is_grace_over: bool) -> str | None:
        """Acquire or renew the leader lease, unless another process holds it.

        If ``is_grace_over`` is set, a lease holder without an advisory lock is considered dead and
        is replaced immediately. Returns the leader's URL, or None if this process is the leader.
        """
        db.execute(
            "INSERT INTO leases (job, holder, until)"
            " VALUES ('caretaker', %s, now() + make_interval(secs => %s))"
            " ON CONFLICT (job) DO UPDATE SET holder = excluded.holder, until = excluded.until"
            " WHERE leases.holder = excluded.holder OR leases.until < now()"
            " OR (%s AND pg_postmaster_start_time() < now() - make_interval(secs => %s)"
            " AND pg_try_advisory_xact_lock(leases.holder))",
            (self.own, LEASE_S, is_grace_over, FAILOVER_GRACE_S),
        )
        ((holder, url),) = db.execute(
            "SELECT holder, coalesce(url, '') FROM leases LEFT JOIN processes ON id = holder"
            " WHERE job = 'caretaker'"
        ).fetchall()
        return None if holder == self.own else str(url)

    def unregister(self, db: Db) -> None:
        """Unregister this process and release its lease."""
        db.execute("DELETE FROM leases WHERE holder = %s", (self.own,))
        db.execute("DELETE FROM processes WHERE id = %s", (self.own,))


def notify_commit(db: Db, process: int) -> None:
    """Notify the other processes of a commit when the transaction completes."""
    db.execute("SELECT pg_notify(%s, %s)", (_CHANNEL, str(process)))


class CommitListener:
    """A connection that listens for commit notifications. Use from one event loop only.

    Notifications are only hints: a server may drop them, and some databases do not support them.
    Callers must also poll periodically.

    The connection also shows other processes that this process is alive. See
    `ProcessRegistry.acquire_leader_lease`.
    """

    def __init__(self, conninfo: str, process: int) -> None:
        """Connect. Raises `psycopg.Error` if the server does not respond."""
        self.is_open = True  # whether the connection was open when it was last used
        self._own = str(process).encode()
        self._connection: Db = connect(conninfo)
        try:
            self._connection.execute("SELECT pg_advisory_lock_shared(%s)", (process,))
            self._connection.execute(f"LISTEN {_CHANNEL}")
            # Duplicate the descriptor, because libpq closes its own when the connection is lost.
            self._file = os.dup(self._connection.fileno())
        except BaseException:
            self._connection.close()
            raise

    def fileno(self) -> int:
        """Return the descriptor that becomes readable when a notification arrives."""
        return self._file

    def consume_notifications(self) -> bool:
        """Consume notifications. Return True on another's commit or a lost connection."""
        has_commit = False
        try:
            self._connection.pgconn.consume_input()
            while notification := self._connection.pgconn.notifies():
                has_commit |= notification.extra != self._own
        except psycopg.Error:
            self.is_open = False
        return has_commit or not self.is_open

    def close(self) -> None:
        """Close the connection."""
        os.close(self._file)
        with suppress(psycopg.Error):
            self._connection.close()
