"""Stores a shared store's chunks: first in memory, then in the database or in packs."""

import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from itertools import starmap
from typing import Final

from aeorsync.core.batches import batch_by_size
from aeorsync.core.dicts import without_keys
from aeorsync.core.storage_ownership import StorageOwnership, is_garbage, is_lost
from aeorsync.errors import AeorError, DiskFullError
from aeorsync.node.storage.shared.claim import BucketClaim
from aeorsync.node.storage.shared.database import Db, Postgres, match_ids
from aeorsync.node.storage.shared.packs import ObjectPacks, PackPresenceCache
from aeorsync.node.storage.shared.pending import PACK_BYTES, IndexBatch, PendingChunks
from aeorsync.node.storage.shared.records import (
    SharedRecords,
    write_chunks,
    write_note,
    write_packs,
)
from aeorsync.node.storage.store.base import (
    BACKUP_DAYS,
    FULL_DISK_GRACE_MS,
    LOST_CHUNKS,
    TOUCH_MS,
    UNREADABLE_CHUNKS,
    ChunkRange,
    CompactionResult,
    StoredChunk,
)
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.store.local_records import LocalRecordMap, msgpack_encoding
from aeorsync.node.storage.store.packs import Location
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger

_SMALL_WRITE_BYTES: Final = 64 << 10
_UNREAD: Final = LocalRecordMap(UNREADABLE_CHUNKS.space, msgpack_encoding(Location))
_SELECT_LOCATIONS: Final = (
    "SELECT id, pack, at, stored, size, codec, data"
    " FROM chunks LEFT JOIN small USING (id) WHERE id"
)
_DELETE_CHUNKS: Final = (
    "DELETE FROM chunks WHERE (id, pack) IN (SELECT * FROM unnest(%b::bytea[], %b::bigint[]))"
)

_SELECT_SPARSE_PACKS: Final = """
SELECT number, packs.size, sum(stored)::bigint AS used FROM packs JOIN chunks ON pack = number
WHERE dead IS NULL AND made < now() - interval '1 hour'
GROUP BY number HAVING sum(stored) <= packs.size * (1 - %s::float8)
ORDER BY used
"""
_UNUSED: Final = (
    "(dead IS NOT NULL OR made < now() - interval '1 hour')"
    " AND NOT EXISTS (SELECT 1 FROM chunks WHERE pack = number)"
)
_SELECT_EXPIRED_PACKS: Final = f"""
SELECT number, size FROM packs WHERE {_UNUSED} AND coalesce(dead, now())
<= now() - make_interval(days => CASE size WHEN 0 THEN {BACKUP_DAYS} ELSE %s END)
"""  # noqa: S608 - our own words
_SMALL: Final = """
SELECT id, codec, size, data FROM small JOIN chunks USING (id) WHERE pack = 0 AND id > %s
ORDER BY id LIMIT 256
"""
_HINT: Final = (
    "POST /system/gc?deleted=true&backup_days=0 frees space immediately, if no backup of the "
    "database is needed"
)
log = get_logger(__name__)


class SharedChunkStore(SharedRecords):
    """Base class of `storage.shared.store.SharedStore`; `Store` documents its methods."""

    _lock_holder = 0
    """The thread that holds the write lock. It never waits for the bucket, as it blocks all
    writers."""
    _needed: set[bytes]
    """Chunks that the lock holder touched or stored, which its commit may need."""
    _postgres: Postgres
    _wall: WallClock
    _packs: ObjectPacks
    _pack_presence: PackPresenceCache
    _claim: BucketClaim
    _pending: PendingChunks

    def put_chunks(self, chunks: Sequence[StoredChunk], *, are_missing: bool = False) -> None:
        if self._holds_write_lock:
            self._needed.update(chunk.id for chunk in chunks)  # the commit skips stored chunks
        elif not are_missing:
            fresh = self.touch([chunk.id for chunk in chunks])
            chunks = [chunk for chunk in chunks if chunk.id in fresh]
        # Small writes never wait for the bucket, even if other writers have nearly filled a pack.
        is_large = sum(len(chunk.data) for chunk in chunks) > _SMALL_WRITE_BYTES
        if chunks and self._pending.put(chunks, uploads=is_large and not self._holds_write_lock):
            self.flush()

    @property
    def _holds_write_lock(self) -> bool:
        return self._lock_holder == threading.get_ident()

    def missing(self, ids: Collection[bytes]) -> set[bytes]:
        unknown = {name for name in ids if self._pending.get(name) is None}
        if not unknown:
            return unknown
        condition, values = match_ids(list(unknown))
        rows = self._postgres.rows(f"SELECT id, pack FROM chunks WHERE id{condition}", values)  # noqa: S608
        packs = set() if self._holds_write_lock else {pack for _, pack in rows if pack}
        gone = self._pack_presence.missing(packs)
        return unknown.difference(name for name, pack in rows if pack not in gone)

    def touch(self, ids: Collection[bytes]) -> set[bytes]:
        if self._holds_write_lock:
            self._needed.update(ids)
        unknown = {name for name in ids if self._pending.get(name) is None}
        if not unknown:
            return unknown
        now_ms = self._wall.now_ms()
        condition, values = match_ids(list(unknown))
        query = f"SELECT id, touched, pack FROM chunks WHERE id{condition}"  # noqa: S608
        rows = self._postgres.rows(query, values)
        held = {name: pack for name, _, pack in rows}
        if not self._holds_write_lock:
            held = self._drop_lost_chunks(held)
        stale = [name for name, touched, _ in rows if touched < now_ms - TOUCH_MS]
        if stale:
            self._touch(stale, now_ms)
        return unknown - held.keys()

    def _drop_lost_chunks(self, held: dict[bytes, int]) -> dict[bytes, int]:
        """Filter a mapping of chunk id to pack number down to packs that still exist.

        Pack 0 is the database. A client is about to rely on the returned chunks and will not
        upload them again. Packs that were seen recently are not checked again.
        """
        gone = self._pack_presence.missing({pack for pack in held.values() if pack})
        if not gone:
            return held
        lost = [name for name, pack in held.items() if pack in gone]
        _, locations = self._locate(lost)
        self._record_lost({name: at for name, at in locations.items() if at.pack in gone})
        return {name: pack for name, pack in held.items() if pack not in gone}

    def pin(self, ids: Collection[bytes]) -> set[bytes]:
        unknown = self.touch(ids)
        if any(self._pending.get(name) is not None for name in ids):
            self.flush()
        return unknown

    def release_chunks(self, ids: Collection[bytes]) -> None:
        self._touch(list(ids), self._wall.now_ms() - FULL_DISK_GRACE_MS - 1)

    def _touch(self, ids: list[bytes], at_ms: int) -> None:
        query = "UPDATE chunks SET touched = %s WHERE id = ANY(%b::bytea[])"
        self._postgres.execute(query, at_ms, ids)

    def chunk_sizes(self, ids: Collection[bytes]) -> dict[bytes, int]:
        found = {name: self._pending.get(name) for name in ids}
        sizes = {name: at.size for name, at in found.items() if at is not None}
        rest = [name for name, at in found.items() if at is None]
        query = "SELECT id, size FROM chunks WHERE id = ANY(%b::bytea[])"
        return sizes | dict(self._postgres.rows(query, (rest,))) if rest else sizes

    def ranges(self, ids: Collection[bytes]) -> dict[bytes, ChunkRange]:
        """This store keeps no chunk in a local file."""
        del ids
        return {}

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        read, gone = self._read(ids)
        if gone:
            self._record_lost(gone)
        return [read[name] for name in ids if name in read]

    def peek(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        read, _ = self._read(ids)
        return [read[name] for name in ids if name in read]

    def quarantine(self, ids: Collection[bytes]) -> None:
        found, locations = self._locate(ids)
        intact = {name for name, chunk in found.items() if is_intact(chunk)}
        self._pending.drop(found.keys() - intact)
        # The bad read may have been transient. If the bucket does not respond, nothing is known.
        self._packs.clear_cache()
        read, _ = self._packs.read(locations)
        intact.update(name for name, chunk in read.items() if is_intact(chunk))
        damaged = without_keys(locations, intact)
        self._record_lost(
            damaged, [name for name in ids if name not in locations and name not in intact]
        )

    @property
    def is_rejecting_writes(self) -> bool:
        return False  # the database and the bucket fail each request by itself

    @property
    def copy_warning(self) -> str | None:
        return self._claim.copy_warning

    def removal_blocker(self) -> str | None:
        return self._claim.removal_blocker()

    def _record_lost(
        self, locations: dict[bytes, Location], others: Collection[bytes] = ()
    ) -> None:
        """Remove lost chunks from the index and record their former locations.

        ``locations`` holds the locations that the bucket reports as missing. ``others`` lists
        chunks that may be missing or damaged in the database itself. Raises `UnavailableError` and
        changes nothing if this may be the wrong bucket.
        """
        if locations and not is_lost(self._claim.check_ownership()):
            raise self._claim.wrong_bucket_error()
        # Chunks that were uploaded again or moved meanwhile have a new location and are kept.
        self._pending.drop(
            [name for name, at in locations.items() if self._pending.get(name) == at]
        )

        def work(db: Db) -> None:
            db.execute(_DELETE_CHUNKS, (list(locations), [at.pack for at in locations.values()]))
            lost = _remove_damaged(db, others)
            for name, location in locations.items():
                write_note(db, *_UNREAD.at(name.hex()).row(location))
            for name in (*locations, *lost):
                write_note(db, LOST_CHUNKS.space, name.hex(), b"")

        self._postgres.write(work)

    def _read(
        self, ids: Collection[bytes]
    ) -> tuple[dict[bytes, StoredChunk], dict[bytes, Location]]:
        """Return the readable chunks and the locations of the missing chunks."""
        failed: dict[bytes, Location] = {}
        while True:
            found, locations = self._locate(ids)
            # Compaction may have moved a chunk since the lookup. If so, read the new location.
            fresh = {name: at for name, at in locations.items() if at != failed.get(name)}
            read, gone = self._packs.read(fresh)
            found.update(read)
            if not gone:
                return found, without_keys(failed, found)
            failed.update((name, fresh[name]) for name in gone)
            ids = [name for name in ids if name not in found]
            if not ids:
                return found, {}

    def _locate(
        self, ids: Collection[bytes]
    ) -> tuple[dict[bytes, StoredChunk], dict[bytes, Location]]:
        """Return the chunks in memory or the database, and the locations of the rest."""
        found: dict[bytes, StoredChunk] = {}
        locations: dict[bytes, Location] = {}
        rest: list[bytes] = []
        for name in ids:
            match self._pending.get(name):
                case None:
                    rest.append(name)
                case StoredChunk() as chunk:
                    found[name] = chunk
                case location:
                    locations[name] = location
        condition, values = match_ids(rest)
        for name, pack, at, stored, size, codec, data in (
            self._postgres.rows(_SELECT_LOCATIONS + condition, values) if rest else ()
        ):
            if pack:
                locations[name] = Location(pack, at, stored, size, codec)
            elif data is not None:
                found[name] = StoredChunk(name, codec, size, data)
        return found, locations

    def flush(self) -> None:
        is_drafting = self._holds_write_lock
        self._write_index_batch(
            self._pending.select_index_batch(self._needed) if is_drafting else self._pending.sync()
        )

    def _write_index_batch(self, synced: IndexBatch) -> None:
        if synced.small or synced.placed:
            now_ms = self._wall.now_ms()
            self._postgres.write(lambda db: write_chunks(db, synced, now_ms))
            self._pending.drop_indexed(synced)

    def compact(
        self,
        garbage: float,
        should_continue: Callable[[], bool],
        *,
        dry_run: bool = False,
        backup_days: int = BACKUP_DAYS,
    ) -> CompactionResult:

        def unread() -> set[int]:
            return {location.pack for location in _UNREAD.all(self).values()}

        packing = PackCompactor(
            self._postgres, self._packs, self._claim.check_ownership, unread, backup_days
        )
        return packing.estimate(garbage) if dry_run else packing.run(garbage, should_continue)

    def retry_quarantined(self, ids: Collection[bytes]) -> set[bytes]:
        notes = _UNREAD.all(self)
        noted = self.missing({name for name in ids if name.hex() in notes})
        locations = {name: notes[name.hex()] for name in noted}
        return self._reindex_intact(locations)

    def recover_from_packs(self, ids: Collection[bytes]) -> set[bytes]:
        wanted = set(ids)
        locations: dict[bytes, Location] = {}
        for number, size in self._packs.sizes():
            with suppress(AeorError):
                found = self._packs.read_index(number, size)
                locations.update((name, found[name]) for name in wanted & found.keys())
        return self._reindex_intact(locations)

    def _reindex_intact(self, locations: dict[bytes, Location]) -> set[bytes]:
        """Add chunks back to the index if they are intact at the given locations."""
        self._packs.clear_cache()
        read, _ = self._packs.read(locations)
        intact = {name: locations[name] for name, chunk in read.items() if is_intact(chunk)}
        if intact:
            now_ms = self._wall.now_ms()
            packs = list({at.pack for at in intact.values()})

            def work(db: Db) -> None:
                write_chunks(db, IndexBatch({}, intact, {}), now_ms)
                db.execute("UPDATE packs SET dead = NULL WHERE number = ANY(%s)", (packs,))

            self._postgres.write(work)
        return set(intact)


def _remove_damaged(db: Db, ids: Collection[bytes]) -> set[bytes]:
    """Delete chunks that are damaged in the database. Return damaged and unknown ids."""
    query = f"{_SELECT_LOCATIONS} = ANY(%b::bytea[]) ORDER BY id FOR UPDATE OF chunks"
    damaged, intact = [], set()
    for name, pack, _, _, size, codec, data in db.execute(query, (list(ids),), binary=True):
        if pack or (data is not None and is_intact(StoredChunk(name, codec, size, data))):
            intact.add(name)
        else:
            damaged.append(name)
    db.execute("DELETE FROM chunks WHERE id = ANY(%b::bytea[])", (damaged,))
    db.execute(
        "DELETE FROM small WHERE id = ANY(%b::bytea[])"
        " AND NOT EXISTS (SELECT 1 FROM chunks WHERE chunks.id = small.id)",
        (list(ids),),
    )
    return set(ids) - intact


class PackCompactor:
    """Compacts packs by moving chunks. Only one thread of one process may run it at a time.

    A chunk is copied before its index row is updated, so a crash leaves only a redundant copy. The
    old pack is retained for `BACKUP_DAYS`, because a database backup may need it, unless the
    caller shortens that period. Readers do not need the old pack: a reader with a stale location
    looks the chunk up again. Two kinds of packs are retained regardless:

    - packs with unreadable chunks, which may become readable again;
    - packs that were announced and may still be uploading.
    """

    def __init__(
        self,
        postgres: Postgres,
        packs: ObjectPacks,
        check_ownership: Callable[[], StorageOwnership],
        spared: Callable[[], Collection[int]],
        backup_days: int,
    ) -> None:
        """Initialize the compactor.

        ``check_ownership`` returns the ownership of the bucket. ``spared`` returns the packs that
        must never be deleted.
        """
        self._postgres = postgres
        self._packs = packs
        self._check_ownership = check_ownership
        self._spared = spared
        self._days = min(backup_days, BACKUP_DAYS)

    def estimate(self, garbage: float) -> CompactionResult:
        """Return what `run` would do."""
        due = self._expired_packs().values()
        rows = self._postgres.rows(_SELECT_SPARSE_PACKS, (garbage,))
        moved = sum(used for _, _, used in rows)
        later = 0 if self._days else sum(size for _, size, _ in rows) - moved
        return CompactionResult(len(due) + len(rows), moved, sum(due) + later)

    def run(self, garbage: float, should_continue: Callable[[], bool]) -> CompactionResult:
        """Run all pending compaction. See `Store.compact`.

        The bucket may be full, so steps that free space run before steps that need space.
        """
        done = self._remove_expired_packs(CompactionResult())
        try:
            for number, _, used in self._postgres.rows(_SELECT_SPARSE_PACKS, (garbage,)):
                if not should_continue():
                    return done
                damaged = (*done.damaged, *self._evacuate_pack(number))
                done = replace(
                    done,
                    packs=done.packs + 1,
                    moved_bytes=done.moved_bytes + used,
                    damaged=damaged,
                )
            for group in batch_by_size(
                self._database_chunks(), lambda chunk: len(chunk.data), PACK_BYTES
            ):
                if not should_continue():
                    break
                self._move_chunks(group, 0)
        except DiskFullError as error:
            log.warning(
                "compaction will continue when there is free space",
                reason=error.message,
                hint=_HINT,
            )
            if self._postgres.rows(_SELECT_SPARSE_PACKS, (garbage,)):
                done = replace(
                    done,
                    held_back="the remaining packs will be rewritten when there is free space",
                )
        return done if self._days else self._remove_expired_packs(done)

    def _database_chunks(self) -> Iterator[StoredChunk]:
        """Yield the chunks that are stored in the database instead of a pack."""
        after = b""
        while rows := self._postgres.rows(_SMALL, (after,)):
            after = rows[-1][0]
            yield from starmap(StoredChunk, rows)

    def _evacuate_pack(self, number: int) -> list[bytes]:
        """Move all chunks out of a pack and return the ids of the damaged chunks."""
        query = "SELECT id, pack, at, stored, size, codec FROM chunks WHERE pack = %s ORDER BY at"
        locations = {row[0]: Location(*row[1:]) for row in self._postgres.rows(query, (number,))}
        read, gone = self._packs.read(locations)
        intact = [read[name] for name in locations if name in read and is_intact(read[name])]
        damaged = [*gone, *(read.keys() - {chunk.id for chunk in intact})]
        self._move_chunks(intact, number)
        if not damaged:
            query = "UPDATE packs SET dead = now() WHERE number = %s"
            self._postgres.execute(query, number)
        return damaged

    def _move_chunks(self, chunks: Sequence[StoredChunk], old: int) -> None:
        if not chunks:
            return
        locations, size = self._packs.put(chunks)
        rows = sorted((name, at.at) for name, at in locations.items())
        pack = next(iter(locations.values())).pack

        def work(db: Db) -> None:
            write_packs(db, {pack: size})
            db.execute(
                "WITH moved AS (UPDATE chunks SET pack = %s, at = new.at"
                " FROM unnest(%b::bytea[], %b::int[]) AS new (id, at)"
                " WHERE chunks.id = new.id AND pack = %s RETURNING chunks.id)"
                " DELETE FROM small USING moved WHERE small.id = moved.id",
                (pack, [name for name, _ in rows], [at for _, at in rows], old),
            )

        self._postgres.write(work)

    def _expired_packs(self) -> dict[int, int]:
        """Return the sizes of the packs that are no longer needed, by pack number."""
        found = dict(self._postgres.rows(_SELECT_EXPIRED_PACKS, (self._days,)))
        # Checked after the query: a reader may have just failed to read a pack's last chunks.
        spared = self._spared() if found else ()
        return without_keys(found, spared)

    def _remove_expired_packs(self, done: CompactionResult) -> CompactionResult:
        """Delete the packs that are no longer needed and add them to the totals.

        Only packs that this database announced are deleted. Unknown packs may have another owner.
        """
        query = f"UPDATE packs SET dead = now() WHERE dead IS NULL AND {_UNUSED}"  # noqa: S608
        self._postgres.write(lambda db: db.execute(query))
        due = self._expired_packs()
        if not due or not is_garbage(self._check_ownership()):
            return done
        self._packs.remove(list(due))
        query = "DELETE FROM packs WHERE number = ANY(%s)"
        self._postgres.execute(query, list(due))
        freed = done.freed_bytes + sum(due.values())
        return replace(done, packs=done.packs + len(due), freed_bytes=freed)
