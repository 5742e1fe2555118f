"""Implements `Store` in one folder, with packs and one SQLite file.

    DATA/lock            held while a process has the store open
    DATA/meta.sqlite3    head, tree nodes, chunk index, feed, conflicts, notes
    DATA/packs/          chunk bytes

`EmbeddedStore.commit` writes in this order: (1) chunk bytes, (2) fsync of the packs, (3) one
SQLite transaction with index rows, tree nodes, feed and head. A crash between two steps leaves
only unreferenced bytes.
"""

import sqlite3
import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec

from aeorsync.core.chunks.packed import fills_window
from aeorsync.core.dicts import without_keys
from aeorsync.core.storage_ownership import is_garbage, is_lost
from aeorsync.errors import AeorError, CorruptError, StaleError, UnavailableError
from aeorsync.node.storage.store import startup_checks
from aeorsync.node.storage.store.base import (
    BACKUP_DAYS,
    EVICTION_PERMIT,
    FULL_DISK_GRACE_MS,
    LOST_CHUNKS,
    TOUCH_MS,
    UNREADABLE_CHUNKS,
    ChunkRange,
    Commit,
    CompactionResult,
    Head,
    StoredChunk,
    StoreSizes,
    ViewPins,
)
from aeorsync.node.storage.store.clone_totals import CloneTotals
from aeorsync.node.storage.store.clones import Clones
from aeorsync.node.storage.store.compaction import (
    Compaction,
    find_records,
    is_chunk_intact,
    truncate_uncommitted,
    truncate_uncommitted_offline,
)
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.store.database import REMEDY, Database
from aeorsync.node.storage.store.disk_space import DiskSpace, may_use_reserve
from aeorsync.node.storage.store.lock import FolderLock
from aeorsync.node.storage.store.packs import Location, Packs, UnindexedChunks
from aeorsync.node.storage.store.position_index import PositionIndex
from aeorsync.node.storage.store.tables import (
    END,
    HEAD,
    RETAINED_SEQ,
    EmbeddedRecords,
    insert_changes,
    insert_locations,
    insert_nodes,
    mark_conflicts,
    write_head,
    write_local_record,
    write_responses,
    write_touched,
)
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.progress import Progress, ignore_progress

_PACKS_MISSING = "the packs of the data folder are missing: is their disk mounted?"
_location = msgspec.msgpack.Decoder(Location).decode
_LOCATION_COLUMNS = "id, pack, at, stored, size, codec"
_FIND_LOCATION = f"SELECT {_LOCATION_COLUMNS} FROM chunks WHERE id = ?"  # noqa: S608
_LOCATION_ROW_TYPES = (bytes, int, int, int, int, int)
_FLUSH_ROWS = 8192
_FLUSH_BYTES = 64 << 20
"""The pending chunk count and size at which a long upload flushes before its commit."""
_FAR_BEHIND = 4  # at this multiple of either limit, all writers wait


class EmbeddedStore(EmbeddedRecords):
    """A store in a data folder. `storage.store.base.Store` documents its methods."""

    loss_count = 0

    def __init__(
        self,
        folder: Path,
        first_head: Head,
        wall: WallClock | None = None,
        progress: Progress = ignore_progress,
    ) -> None:
        """Open the store in ``folder``, which must exist.

        ``first_head`` is for a new store. ``progress`` follows the build of a missing position
        index. Raises `UnavailableError` if another process has the store open, `CorruptError` if
        the database cannot be read.
        """
        self._wall = wall or SystemClock()
        self._folder = folder
        self._file = folder / "meta.sqlite3"
        self.pins = ViewPins()
        self.own_incarnation: int | None = None
        with ExitStack() as undo:
            self._lock = FolderLock(folder)
            undo.callback(self._lock.release)
            self.disk_space = DiskSpace(folder, self._wall)
            startup_checks.require_own_log(self._file)
            self.disk_space.on_reserve_exhausted = partial(truncate_uncommitted_offline, folder)
            self._database = self.disk_space.run_with_reserve(partial(Database, self._file))
            undo.callback(self._database.close)
            self.disk_space.on_reserve_released = self._database.checkpoint_wal
            self._packs = Packs(folder / "packs", *(END.read(self) or (0, 0)))
            self.disk_space.on_reserve_exhausted = partial(
                truncate_uncommitted, self._packs, self._database.rows
            )
            self._head = self.disk_space.run_with_reserve(lambda: self._read_head(first_head))
            self.disk_space.run_with_reserve(self._reconcile_packs)
            self.disk_space.run_with_reserve(lambda: startup_checks.record_open(self, folder))
            startup_checks.mark_log(self._database, self._file)
            self.positions = PositionIndex(self._database, self.disk_space)
            if not self.positions.exists:
                self.positions.build(progress)
            kept = RETAINED_SEQ.read(self)
            self._pending = UnindexedChunks(self._packs, self._wall, self.disk_space)
            self._clone_totals = CloneTotals(self, self._database, self._packs)
            self.clones = Clones(
                self,
                self._database,
                self._packs,
                self._clone_totals,
                self._wall,
                sync=self._pending.sync_packs,
                locate=self._find_in_index,
                compact=self._compact,
            )
            undo.pop_all()
        self._kept = -1 if kept is None else kept
        self._touched: dict[bytes, int] = {}
        self._unwritten: dict[bytes, int] = {}  # touches that failed to write; used by `sweep`
        self._touched_lock = threading.Lock()
        self._flushing = threading.Lock()
        # One compaction could otherwise remove the pack to which another has just moved chunks.
        self._compacting = threading.Lock()

    def head(self) -> Head:
        return self._head

    def put_chunks(self, chunks: Sequence[StoredChunk], *, are_missing: bool = False) -> None:
        self._check_disk()
        if not are_missing:
            fresh = self.touch([chunk.id for chunk in chunks])
            # Two threads may append the same chunk; the index keeps one, the other is garbage.
            chunks = list({chunk.id: chunk for chunk in chunks if chunk.id in fresh}.values())
        if chunks:
            self._pending.put(chunks)
            self._flush_when_due()

    def missing(self, ids: Collection[bytes]) -> set[bytes]:
        unknown = self._pending.filter_not_pending(ids)
        return unknown.difference(self._look_up_indexed(unknown)[0]) if unknown else unknown

    def touch(self, ids: Collection[bytes]) -> set[bytes]:
        unknown = self._pending.filter_not_pending(ids)
        if not unknown:
            return unknown
        now_ms = self._wall.now_ms()
        held, lost = self._look_up_indexed(unknown)
        if lost:
            # The caller is about to depend on these chunks instead of uploading them again.
            self._mark_lost(lost)
        stale = {name: now_ms for name, touched in held.items() if touched < now_ms - TOUCH_MS}
        if stale:
            with self._touched_lock:
                self._touched.update(stale)
            self._write_touched_when_due()
        return unknown.difference(held)

    def _write_touched_when_due(self) -> None:
        """Keep the touch times of a large file from filling memory and delaying a commit."""
        if fills_window(len(self._touched)) and not self.disk_space.is_low:
            with suppress(AeorError), self._indexing_transaction({}):
                pass

    def _look_up_indexed(
        self, ids: Collection[bytes]
    ) -> tuple[dict[bytes, int], dict[bytes, Location]]:
        """Return touch times of indexed chunks, and locations of those in missing packs."""
        rows = list(self._select_rows_by_id("id, touched, pack", ids, types=(bytes, int, int)))
        if not rows:
            return {}, {}
        gone = self._packs.missing_packs({pack for _, _, pack in rows})
        if not gone:
            return {name: touched for name, touched, _ in rows}, {}
        # Compaction may have moved them since, and removed their pack.
        locations = self._find_in_index([name for name, _, _ in rows])
        lost = {name: at for name, at in locations.items() if at.pack in gone}
        held = locations.keys() - lost.keys()
        return {name: touched for name, touched, _ in rows if name in held}, lost

    @may_use_reserve
    def pin(self, ids: Collection[bytes]) -> set[bytes]:
        self._check_disk()
        unknown = self.touch(ids)
        if self._pending.find_locations(ids):
            self.flush()
        elif self._touched:
            with self._indexing_transaction({}):
                pass
        return unknown

    def release_chunks(self, ids: Collection[bytes]) -> None:
        self.disk_space.is_under_pressure = True
        with self._touched_lock:
            # Just too old for garbage collection to spare, but too recent for `touch` to update.
            self._touched.update(dict.fromkeys(ids, self._wall.now_ms() - FULL_DISK_GRACE_MS - 1))

    def chunk_sizes(self, ids: Collection[bytes]) -> dict[bytes, int]:
        return {name: at.size for name, at in self._locate(ids).items()}

    def ranges(self, ids: Collection[bytes]) -> dict[bytes, ChunkRange]:
        return self._packs.ranges(self._locate(ids))

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        if len(ids) == 1 and (chunk := self._try_indexed_chunk(ids[0])) is not None:
            return [chunk]
        return self._read_or_mark_lost(ids)

    def _try_indexed_chunk(self, name: bytes) -> StoredChunk | None:
        """Read one chunk with little overhead. `_read_or_mark_lost` handles every failure."""
        if name in self._pending:
            return None
        try:
            rows = self._database.fetch_typed_rows(_LOCATION_ROW_TYPES, _FIND_LOCATION, (name,))
            return self._packs.read(name, Location(*rows[0][1:])) if rows else None
        except CorruptError, UnavailableError:
            return None

    @may_use_reserve
    def _read_or_mark_lost(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        read, gone = self._read(ids)
        if gone:
            self._mark_lost(gone)
        if len(read) < len(set(ids)) and self._index_returned_packs():
            read, _ = self._read(ids)
        return [read[name] for name in ids if name in read]

    def _index_returned_packs(self) -> bool:
        """Index missing packs that have reappeared, and return whether there were any."""
        if not startup_checks.reappeared_packs(self, self._packs):
            return False
        self._reconcile_packs()
        return True

    def _reconcile_packs(self) -> None:
        with self._database.write_lock:
            startup_checks.reconcile_packs(self, self._database, self._packs, self._wall.now_ms())

    def _protected_packs(self) -> set[int]:
        """Return the packs with chunks that are not in the index, and may enter it again."""
        unread = {_location(location).pack for location in UNREADABLE_CHUNKS.all(self).values()}
        return unread | startup_checks.reappeared_packs(self, self._packs)

    def peek(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        read, _ = self._read(ids)
        return [read[name] for name in ids if name in read]

    @may_use_reserve
    def quarantine(self, ids: Collection[bytes]) -> None:
        locations = self._locate(ids)
        absent = [name for name in ids if name not in locations]
        damaged = {n: at for n, at in locations.items() if not any(map(is_intact, self.peek([n])))}
        self._mark_lost(damaged, absent)

    @may_use_reserve
    def _mark_lost(self, locations: dict[bytes, Location], absent: Collection[bytes] = ()) -> None:
        """Remove chunks that are not at their indexed location, and record that location.

        Chunks that are ``absent`` from the index are also recorded as lost. Raises
        `UnavailableError` and changes nothing if the packs may be only temporarily unavailable.
        """
        if locations and not is_lost(self._packs.check_ownership()):
            raise UnavailableError(f"{_PACKS_MISSING}; nothing was changed")
        self.clones.record_damage(locations)
        self._pending.drop_unreadable(locations)
        with self._database.transaction() as db:
            # A chunk that is at another location by now stays in the index.
            db.executemany(
                "DELETE FROM chunks WHERE id = ? AND pack = ? AND at = ?",
                ((name, at.pack, at.at) for name, at in locations.items()),
            )
            for name, at in locations.items():
                write_local_record(
                    db, UNREADABLE_CHUNKS.space, name.hex(), msgspec.msgpack.encode(at)
                )
            for name in (*locations, *absent):
                write_local_record(db, LOST_CHUNKS.space, name.hex(), b"")
        self.loss_count += 1

    def removal_blocker(self) -> str | None:
        return None if is_garbage(self._packs.check_ownership()) else _PACKS_MISSING

    def node(self, name: bytes, _: Collection[bytes] = ()) -> bytes:
        rows = self._database.fetch_typed_rows(
            (bytes,), "SELECT body FROM nodes WHERE name = ?", (name,)
        )
        if not rows:
            raise CorruptError(f"tree node {name.hex()} is missing")
        body: bytes = rows[0][0]
        return body

    @may_use_reserve
    def put_nodes(self, nodes: dict[bytes, bytes]) -> None:
        self._check_disk()
        with self._database.transaction() as db:
            insert_nodes(db, nodes)

    def missing_nodes(self, names: Collection[bytes]) -> set[bytes]:
        return set(names) - {
            row[0] for row in self._select_rows_by_id("name", names, "nodes", types=(bytes,))
        }

    @may_use_reserve
    def retain_nodes_up_to(self, seq: int | None) -> None:
        kept = -1 if seq is None else seq
        self._kept = max(self._kept, kept)  # retain more even if writing the record fails
        with self._database.transaction() as db:
            write_local_record(db, *RETAINED_SEQ.row(kept))
        self._kept = kept

    @may_use_reserve
    def sweep(
        self, nodes: Collection[bytes], chunks: Collection[bytes], before: int, permit: bytes = b""
    ) -> bool:
        old = ((name, before) for name in chunks if self._unwritten.get(name, -1) < before)
        with self._database.transaction() as db:
            if permit and EVICTION_PERMIT.read(self) != permit:
                return False
            with self._touched_lock:
                touched = dict(self._touched)
            write_touched(db, touched)
            db.executemany("DELETE FROM nodes WHERE name = ?", ((name,) for name in nodes))
            db.executemany("DELETE FROM chunks WHERE id = ? AND touched < ?", old)
        return True

    def compact(
        self,
        garbage: float,
        should_continue: Callable[[], bool],
        *,
        dry_run: bool = False,
        backup_days: int = BACKUP_DAYS,
    ) -> CompactionResult:
        del backup_days
        if dry_run:
            self._check_disk()
            return self._new_compaction().estimate(garbage)
        return self._compact(garbage, should_continue)

    def _new_compaction(self) -> Compaction:
        return Compaction(
            self._database,
            self.positions,
            self._packs,
            self._clone_totals,
            self._pending.sync_packs,
            self.disk_space,
            self._find_in_index,
            self._mark_lost,
            self._protected_packs,
        )

    def _compact(
        self, garbage: float, should_continue: Callable[[], bool], only: set[int] | None = None
    ) -> CompactionResult:
        """Compact all packs, or ``only`` some."""
        with self._compacting:
            self._check_disk()
            compaction = self._new_compaction()
            with suppress(UnavailableError):  # on a full disk, these packs are only spared
                self.disk_space.run_with_reserve(self._index_returned_packs)
            if only is None or self._packs.newest in only:
                compaction.seal(garbage)
            self.flush()
            with self._database.write_lock, self._pending.put_lock:
                # These packs will receive no more indexed chunks, whether pending or new.
                sealed = self._packs.sealed() - self._pending.packs - self._protected_packs()
            chosen = sealed if only is None else sealed & only
            done = compaction.run(chosen, garbage, should_continue)
        if not garbage:
            self._database.truncate_log()
        return done

    @may_use_reserve
    def retry_quarantined(self, ids: Collection[bytes]) -> set[bytes]:
        notes = UNREADABLE_CHUNKS.all(self)
        locations = {
            name: _location(notes[name.hex()])
            for name in self.missing({name for name in ids if name.hex() in notes})
        }
        return self._index_locations(
            {n: at for n, at in locations.items() if is_chunk_intact(self._packs, n, at)}
        )

    @may_use_reserve
    def recover_from_packs(self, ids: Collection[bytes]) -> set[bytes]:
        return self._index_locations(find_records(self._packs, set(ids)))

    def _index_locations(self, found: dict[bytes, Location]) -> set[bytes]:
        if found:
            with self._database.transaction() as db:
                insert_locations(db, found, self._wall.now_ms(), is_newest=False)
        return set(found)

    @may_use_reserve
    def commit(self, commit: Commit) -> Collection[bytes]:
        self._check_disk()
        with self._database.write_lock:
            if commit.before != self._head:
                raise StaleError("the head moved since this commit was prepared")
            rows = self._pending.sync()
            removed = self.pins.removable_nodes(commit)
            with self._indexing_transaction(rows) as db:
                if removed:  # first, so that the new nodes reuse their pages
                    db.executemany(
                        "DELETE FROM nodes WHERE name = ? AND born > ?",
                        ((name, self._kept) for name in removed),
                    )
                insert_nodes(db, commit.nodes, commit.after.seq)
                insert_changes(db, commit.changes)
                mark_conflicts(db, commit.conflicts)
                write_responses(db, commit.responses)
                write_head(db, commit.after)
            if commit.after.incarnation != commit.before.incarnation:
                self.own_incarnation = commit.after.incarnation
            self._head = commit.after
            self.pins.record_commit(commit, removed)
            return removed

    @may_use_reserve
    def flush(self) -> None:
        self._check_disk()
        with self._database.write_lock:
            rows = self._pending.sync()
            if rows or self._touched:
                with self._indexing_transaction(rows):
                    pass

    def _flush_when_due(self) -> None:
        """Flush if many chunks are pending. One thread flushes while the others continue."""
        backlog = max(len(self._pending) / _FLUSH_ROWS, self._pending.size / _FLUSH_BYTES)
        if backlog >= 1 and self._flushing.acquire(blocking=backlog >= _FAR_BEHIND):
            try:
                self.flush()
            finally:
                self._flushing.release()

    def close(self) -> None:
        try:
            with suppress(UnavailableError, CorruptError):
                self.commit(Commit(self._head, self._head))
                startup_checks.record_pack_sizes(self, self._packs)
                startup_checks.record_clean_close(self, self._folder)
                startup_checks.unmark_log(self._database, self._file)
        finally:
            self._database.close()
            self.disk_space.restore_reserve_on_close()
            self._packs.close()
            self._lock.release()

    def _read(
        self, ids: Collection[bytes]
    ) -> tuple[dict[bytes, StoredChunk], dict[bytes, Location]]:
        """Return the chunks that can be read, and the locations of those that cannot."""
        read: dict[bytes, StoredChunk] = {}
        failed: dict[bytes, Location] = {}
        locations = self._locate(set(ids))
        while locations:
            found, bad = self._packs.read_all(locations)
            read |= found
            # Compaction may have moved a chunk since its lookup; then it is read at its new place.
            now = self._locate(bad) if bad else {}
            failed |= {name: at for name, at in now.items() if at == locations[name]}
            locations = without_keys(now, failed)
        return read, failed

    def _locate(self, ids: Collection[bytes]) -> dict[bytes, Location]:
        """Return the locations of chunks, pending ones included."""
        found = self._pending.find_locations(ids)
        return found | self._find_in_index({name for name in ids if name not in found})

    def _find_in_index(self, ids: Collection[bytes]) -> dict[bytes, Location]:
        """Return the locations of chunks that are in the index."""
        rows = self._select_rows_by_id(_LOCATION_COLUMNS, ids, types=_LOCATION_ROW_TYPES)
        return {row[0]: Location(*row[1:]) for row in rows}

    @contextmanager
    def _indexing_transaction(self, rows: dict[bytes, Location]) -> Iterator[sqlite3.Connection]:
        """Open a transaction that also indexes pending chunks and records touch times."""
        with self._database.write_lock:
            with self._touched_lock:
                touched, self._touched = self._touched, {}
            try:
                with self._database.transaction() as db:
                    insert_locations(db, rows, self._wall.now_ms())
                    write_touched(db, touched)
                    yield db
            except BaseException:
                # Do not retry the touches. On a full disk, many of them would block deletions.
                self._unwritten |= touched
                raise
            self._pending.drop(rows)

    @property
    def has_clones(self) -> bool:
        return self.clones.has_records

    def sizes(self) -> StoreSizes:
        sizes = super().sizes()
        # Clone records may also hold garbage, which is not in the other figure.
        return replace(sizes, cloned_bytes=min(self.clones.cloned_bytes, sizes.chunk_bytes))

    @property
    def is_rejecting_writes(self) -> bool:
        return self._pending.is_rejecting_writes

    def _check_disk(self) -> None:
        """Refuse to write after a failed fsync, unless the recovery from it succeeds now."""
        if self._pending.is_rejecting_writes:
            with self._database.write_lock:
                self._pending.recover_from_failed_fsync()

    def _read_head(self, first_head: Head) -> Head:
        head = HEAD.read(self)
        if head is not None:
            return head
        if self._database.rows("SELECT 1 FROM roots LIMIT 1"):
            # A store gets its head on creation, so this store is damaged, not new.
            raise CorruptError(f"the database is damaged (its head is missing); {REMEDY}")
        with self._database.transaction() as db:
            write_head(db, first_head)
        return first_head
