"""The store shared by the processes of one node: rows in PostgreSQL, bytes in S3.

One process commits at a time. That process locks the row in the table ``turn`` (the write
lock), so the next lock holder sees its head. If the connection breaks during a commit, the outcome
is unknown. Each commit therefore has a random token. After reconnecting, the process acquires the
write lock, which waits for the old transaction to end, and then looks for the token.
"""

import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, Final

import psycopg
from obstore.store import ObjectStore

from aeorsync.errors import AeorError, CorruptError, DiskFullError, StaleError, UnavailableError
from aeorsync.node.storage.shared.bucket import Bucket
from aeorsync.node.storage.shared.chunks import SharedChunkStore
from aeorsync.node.storage.shared.claim import BucketClaim, require_unused
from aeorsync.node.storage.shared.database import (
    IN_DOUBT,
    Db,
    Postgres,
    Values,
    translate_database_error,
)
from aeorsync.node.storage.shared.packs import ObjectPacks, PackPresenceCache
from aeorsync.node.storage.shared.pending import IndexBatch, PendingChunks
from aeorsync.node.storage.shared.processes import (
    DEAD_AFTER_S,
    FAILOVER_GRACE_S,
    HEARTBEAT_S,
    OTHERS,
    CommitListener,
    ProcessRegistry,
    notify_commit,
)
from aeorsync.node.storage.shared.records import (
    NEWEST,
    MovableRecords,
    PublishedHead,
    announce_pack,
    head_from_row,
    insert_head,
    is_committed,
    is_permitted,
    remove_garbage,
    write_chunks,
    write_commit,
)
from aeorsync.node.storage.store.base import (
    MAX_EPOCHS,
    Commit,
    Head,
    StoredChunk,
    ViewPins,
    new_epoch,
)
from aeorsync.node.storage.store.disk_space import StorageSpace
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.log import get_logger

type QueryRunner = Callable[[str, Values], Sequence[tuple[Any, ...]]]
"""Returns the rows of a query."""
_LOCK: Final = "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT 1 FROM turn FOR UPDATE"
_EPOCHS: Final = "SELECT epoch, seq FROM epochs ORDER BY number DESC LIMIT %s"
log = get_logger(__name__)


class SharedStore(MovableRecords, SharedChunkStore):
    """A store that several processes share. `Store` and `MovableStore` document its methods."""

    is_shared = True
    has_clones = False
    loss_count = 0

    def __init__(
        self,
        conninfo: str,
        bucket: ObjectStore,
        first_head: Head,
        wall: WallClock,
        closed: Callable[[], None] = lambda: None,
    ) -> None:
        """Open the store, creating it if it does not exist.

        ``first_head`` is used for a new store. ``closed`` is called after the store is closed. See
        `Postgres` for errors.
        """
        self._wall = wall
        self._closed = closed
        self.disk_space = StorageSpace()
        self.pins = SharedPins(self._list_dropped_nodes)
        self._processes = ProcessRegistry()
        self._thread_lock = threading.RLock()
        self._held: Db | None = None
        self._conninfo = conninfo
        objects = Bucket(bucket)
        self._require_empty_bucket = partial(require_unused, objects)
        self._postgres = Postgres(conninfo, wall, self._require_empty_bucket)
        self._claim = BucketClaim(self, self._postgres, objects, wall)
        self._packs = ObjectPacks(objects, self._announce_pack, self._claim.confirm_upload_target)
        self._pack_presence = PackPresenceCache(self._packs, wall)
        self._pending = PendingChunks(self._packs, wall)
        self._prefetched = {}
        # Whether the database lost commits that this process had seen, as after a failover to a
        # lagging standby. The in-memory state is then invalid, and the store must be reopened.
        self.has_lost_commits = False
        self._had_listener, self._grace_ends_at = False, 0.0
        self._head_lock = threading.Lock()
        self._newest = PublishedHead(-1, 0, 0, first_head)
        self.epochs: list[tuple[int, int]] = []
        # The writer's connection count, and the head number when that connection was made.
        self._since = self._opened = 0
        # The time of the last heartbeat, and the seq up to which other processes may have deleted
        # data that open views need.
        self._last_heartbeat_at, self._unprotected_seq = wall.monotonic(), -1
        try:
            with self.write_lock():
                pass
        except BaseException:
            self._postgres.close()
            raise

    def begin_run(self) -> None:
        self._claim.claim_folder(self._packs, self.known_packs())
        # Hold the lock, so that the head's data is not deleted before the heartbeat protects it.
        with self.write_lock():
            self.send_heartbeat()

    def require_own_bucket(self) -> None:
        """Check that the bucket contains this node's packs, without changing anything.

        Raises `CorruptError` if it does not, because all chunks would appear lost.
        """
        self._claim.is_claimed(self._packs, self.known_packs())

    def _announce_pack(self, pack: int) -> None:
        self._postgres.write(lambda db: announce_pack(db, pack))

    @contextmanager
    def write_lock(self) -> Iterator[None]:
        with self._thread_lock:
            self._lock_holder, self._needed = threading.get_ident(), set()
            try:
                self._held = self._postgres.run_with_retries(self._acquire_write_lock)
                yield
            finally:
                self._lock_holder, self._held = 0, None
                self._postgres.rollback_writer()

    def _acquire_write_lock(self) -> Db:
        """Begin a transaction that holds the write lock, and read the newest head."""
        db = self._postgres.writer_connection()

        def ask(query: str, values: Values) -> Sequence[tuple[Any, ...]]:
            return db.execute(query, values, binary=True).fetchall()

        def lock_and_ask(query: str, values: Values) -> Sequence[tuple[Any, ...]]:
            # One round trip. After a pipeline, the server would wait for this process forever.
            rows = psycopg.ClientCursor(db)
            rows.execute(f"{_LOCK}; {query}", values)
            while rows.nextset():
                pass
            return rows.fetchall()

        found = self._find_newest(lock_and_ask)
        if self._postgres.connected != self._since:
            # The server may have lost recent commits, as after a failover. A new epoch keeps
            # values issued from now on distinct from those issued before.
            number = self._begin_epoch(db, found)
            self._since, self._opened = self._postgres.connected, number
            return self._acquire_write_lock()
        self._adopt_head(found, ask)
        return db

    def _begin_epoch(self, db: Db, last: PublishedHead) -> int:
        """Commit a new epoch, and return the number of its first head."""
        epoch = new_epoch()
        db.execute("INSERT INTO epochs (epoch, seq) VALUES (%s, %s)", (epoch, last.head.seq + 1))
        found = last._replace(number=last.number + 1, epoch=epoch)
        insert_head(db, found, randomness.token_bytes(16))
        db.execute("COMMIT")
        return found.number

    def _find_newest(self, ask: QueryRunner) -> PublishedHead:
        known = self._newest
        rows = ask(NEWEST, (known.number, known.epoch))
        if known.epoch and not (rows and rows[0][-1]):
            self.has_lost_commits = True
            raise UnavailableError(
                "the database lost its last commits; this process is restarting"
            )
        if not rows:
            self._require_empty_bucket()
            return known
        return head_from_row(rows[0])

    def _adopt_head(self, found: PublishedHead, ask: QueryRunner) -> None:
        """Adopt a head as the newest, unless another thread has seen a newer one."""
        if found.number <= self._newest.number:
            return
        epochs = self.epochs
        if found.epoch != self._newest.epoch:
            epochs = [(epoch, seq) for epoch, seq in reversed(ask(_EPOCHS, (MAX_EPOCHS,)))]
        with self._head_lock:
            if found.number > self._newest.number:
                # The order matters: no reader may attribute a new seq to an old epoch.
                self.epochs = epochs
                self._newest = found

    def invalidate_cached_head(self) -> None:
        """Forget the cached head, because the database contents were replaced."""
        self._newest = self._newest._replace(number=-1, epoch=0)

    def refresh_head(self) -> bool:
        known, ask = self._newest.number, self._postgres.rows
        self._adopt_head(self._find_newest(ask), ask)
        return self._newest.number != known

    def send_heartbeat(self, url: str = "") -> str | None:
        """Send a heartbeat to the other processes. Call this every `HEARTBEAT_S` seconds.

        ``url`` is the address of this process, or empty while it cannot be the leader. Returns the
        leader's URL, or None if this process is the leader.
        """
        now = self._wall.monotonic()
        if now - self._last_heartbeat_at > DEAD_AFTER_S - HEARTBEAT_S:
            self._unprotected_seq = self.head().seq
        # Read the head first, so that views opened meanwhile use this head or a newer one.
        seq, oldest = self.head().seq, self.pins.oldest()
        found: list[str | None] = [None]

        def work(db: Db) -> None:
            self._processes.send_heartbeat(db, seq if oldest is None else min(seq, oldest), url)
            found[0] = (
                self._processes.acquire_leader_lease(db, is_grace_over=now >= self._grace_ends_at)
                if url
                else None
            )

        self._postgres.write(work)
        self._last_heartbeat_at = now
        # An interrupted upload leaves unindexed packs. They would be deleted as garbage while this
        # process still reports their chunks as stored to a client that retries the upload.
        if (synced := self._pending.select_index_batch(())).placed:
            self._write_index_batch(synced)
        if url and found[0] is None and self._claim.is_mark_due():
            threads.worker_pool().submit(self._renew_claim)
        return found[0]

    def _renew_claim(self) -> None:
        try:
            self._claim.confirm_upload_target()  # marking the wrong bucket would claim it
            self._claim.renew_mark_or_warn()
        except AeorError as error:
            log.warning(
                "the ownership mark could not be written to the bucket", reason=error.message
            )

    def own_address(self) -> str | None:
        """Return this process's address as seen by the database, or None if local."""
        (row,) = self._postgres.rows("SELECT host(inet_client_addr())")
        return None if row[0] is None else str(row[0])

    def other_process_urls(self) -> list[str]:
        rows = self._postgres.rows(OTHERS, (self._processes.own,))
        return [url or "a process that is starting" for (url,) in rows]

    def node(self, name: bytes, following: Collection[bytes] = ()) -> bytes:
        """Read a tree node.

        Raises `UnavailableError` if the database lost the node with its last commits, or if other
        processes considered this one dead and deleted data that only it was reading.
        """
        try:
            return super().node(name, following)
        except CorruptError:
            self._find_newest(self._postgres.rows)
            oldest = self.pins.oldest()
            is_old = oldest is not None and oldest <= self._unprotected_seq
            if (
                is_old
                or self._wall.monotonic() - self._last_heartbeat_at > DEAD_AFTER_S - HEARTBEAT_S
            ):
                text = (
                    "this process was unresponsive for too long to complete this request; "
                    "try again"
                )
                raise UnavailableError(text) from None
            raise

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """Read chunks.

        Raises `UnavailableError` if the database lost some of the chunks with its last commits.
        """
        found = super().chunks(ids)
        if len(found) < len(ids):
            self._find_newest(self._postgres.rows)
        return found

    def open_commit_listener(self) -> CommitListener:
        """Return a listener that is notified when another process commits."""
        try:
            listener = CommitListener(self._conninfo, self._processes.own)
        except psycopg.Error as error:
            raise translate_database_error(error) from error
        # If this process lost its previous connection, so did the others, as in a failover.
        self._grace_ends_at = (
            self._wall.monotonic() + FAILOVER_GRACE_S if self._had_listener else 0.0
        )
        self._had_listener = True
        return listener

    def _list_dropped_nodes(self) -> list[bytes]:
        query = "SELECT name FROM nodes WHERE dropped IS NOT NULL"
        return self._postgres.column(query)

    @property
    def own_incarnation(self) -> int | None:
        is_ours = self._newest.begun > self._opened
        return self._newest.head.incarnation if is_ours else None

    def head(self) -> Head:
        return self._newest.head

    def commit(self, commit: Commit) -> Collection[bytes]:
        if self._held is None or not self._holds_write_lock:
            self.flush()
            with self.write_lock():
                return self.commit(commit)
        synced, since = self._pending.select_index_batch(self._needed), self._since
        token = randomness.token_bytes(16)
        try:
            done, removed = self._postgres.run_with_retries(
                lambda: self._commit(commit, synced, token, since)
            )
        except DiskFullError:
            raise
        except UnavailableError as error:
            raise UnavailableError(IN_DOUBT) from error
        self._adopt_head(done, self._postgres.rows)
        self._pending.drop_indexed(synced)
        return removed

    def _commit(
        self, commit: Commit, synced: IndexBatch, token: bytes, since: int
    ) -> tuple[PublishedHead, Collection[bytes]]:
        db, self._held = self._held or self._acquire_write_lock(), None
        is_again = self._since != since
        if is_again and is_committed(db, token):
            return self._newest, ()  # committed, but the acknowledgment was lost
        if self._newest.head != commit.before:
            raise StaleError("the head moved since this commit was prepared")
        # The server may have lost this commit and later ones based on it. No process may therefore
        # continue the incarnation that this commit started.
        is_new = commit.after.incarnation != commit.before.incarnation and not is_again
        number = self._newest.number + 1
        begun = number if is_new else self._newest.begun
        done = PublishedHead(number, begun, self._newest.epoch, commit.after)
        with db.pipeline():  # one round trip
            removed = self._processes.remove_unused_tree_nodes(db, self.pins.oldest())
            write_chunks(db, synced, self._wall.now_ms())
            write_commit(db, commit)
            insert_head(db, done, token)
            notify_commit(db, self._processes.own)
            db.execute("COMMIT")
        return done, [name for (name,) in removed.fetchall()]

    def sweep(
        self, nodes: Collection[bytes], chunks: Collection[bytes], before: int, permit: bytes = b""
    ) -> bool:
        if self._held is None or not self._holds_write_lock:
            with self.write_lock():
                return self.sweep(nodes, chunks, before, permit)
        db, self._held = self._held, None
        try:
            if permit and not is_permitted(db, permit):
                return False
            remove_garbage(db, nodes, chunks, before)
            db.execute("COMMIT")
        except psycopg.Error as error:
            raise translate_database_error(error) from error
        return True

    def retain_nodes_up_to(self, seq: int | None) -> None:
        kept = -1 if seq is None else seq
        self._postgres.execute("UPDATE kept SET seq = %s", kept)

    def close(self) -> None:
        with suppress(AeorError):
            self.flush()
            self._postgres.write(self._processes.unregister)
        self._postgres.close()
        self._closed()


class SharedPins(ViewPins):
    """This process's open views, and the tree nodes retained for any process's views."""

    def __init__(self, waiting: Callable[[], list[bytes]]) -> None:
        super().__init__()
        self._waiting = waiting

    def dropped_nodes(self) -> list[bytes]:
        return self._waiting()
