"""Keeps the chunks of a shared store: first in memory, then in the database or in packs."""

import threading
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from aeorsync.core.lost_bytes import StorageOwnership, is_garbage, is_lost
from aeorsync.errors import AeorError, FullError
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.log import get_logger
from aeorsync.storage.shared.claim import Claim
from aeorsync.storage.shared.database import Db, Postgres, among
from aeorsync.storage.shared.packs import ObjectPacks, Sights
from aeorsync.storage.shared.pending import PACK, Pending, Synced
from aeorsync.storage.shared.records import Records, write_chunks, write_note, write_packs
from aeorsync.storage.store.base import (
    BACKUP_DAYS,
    LOST,
    SHORT_MS,
    TOUCH_MS,
    UNREAD,
    ChunkRange,
    Compacted,
    Head,
    StoredChunk,
)
from aeorsync.storage.store.compression import is_sound
from aeorsync.storage.store.notes import Notes, packed
from aeorsync.storage.store.packs import Location

_LITTLE: Final = 64 << 10
_UNREAD: Final = Notes(UNREAD.space, packed(Location))
_PLACES: Final = (
    "SELECT id, pack, at, stored, size, codec, data"
    " FROM chunks LEFT JOIN small USING (id) WHERE id"
)
_FORGET: Final = (
    "DELETE FROM chunks WHERE (id, pack) IN (SELECT * FROM unnest(%b::bytea[], %b::bigint[]))"
)

_USE: Final = """
SELECT number, packs.size, sum(stored)::bigint AS used FROM packs JOIN chunks ON pack = number
WHERE dead IS NULL AND made < now() - interval '1 hour'
GROUP BY number HAVING sum(stored) <= packs.size * (1 - %s::float8)
ORDER BY used
"""
_UNUSED: Final = (
    "(dead IS NOT NULL OR made < now() - interval '1 hour')"
    " AND NOT EXISTS (SELECT 1 FROM chunks WHERE pack = number)"
)
_DUE: Final = f"""
SELECT number, size FROM packs WHERE {_UNUSED} AND coalesce(dead, now())
<= now() - make_interval(days => CASE size WHEN 0 THEN {BACKUP_DAYS} ELSE %s END)
"""  # noqa: S608 - our own words
_SMALL: Final = """
SELECT id, codec, size, data FROM small JOIN chunks USING (id) WHERE pack = 0 AND id > %s
ORDER BY id LIMIT 256
"""
_HINT: Final = (
    "POST /system/gc?deleted=true&backup_days=0 makes room at once, if no backup of the database"
    " is needed"
)
log = get_logger(__name__)


class Chunks(Records):
    """Base class of `storage.shared.store.SharedStore`; `Store` documents its methods."""

    _drafter = 0
    """The thread that has the turn. It waits for no bucket, since all others wait for it."""
    _needed: set[bytes]
    """Chunks that this thread touched or put: its commit may need them."""
    _postgres: Postgres
    _wall: WallClock
    _packs: ObjectPacks
    _sights: Sights
    _claim: Claim
    _pending: Pending

    def head(self) -> Head:
        """See the contract."""
        raise NotImplementedError

    def put_chunks(self, chunks: Sequence[StoredChunk], *, are_missing: bool = False) -> None:
        """See the contract."""
        if self._is_drafting:
            self._needed.update(chunk.id for chunk in chunks)  # the commit leaves what is held
        elif not are_missing:
            fresh = self.touch([chunk.id for chunk in chunks])
            chunks = [chunk for chunk in chunks if chunk.id in fresh]
        # Who sends little waits for no bucket, though others may have nearly filled a pack.
        is_large = sum(len(chunk.data) for chunk in chunks) > _LITTLE
        if chunks and self._pending.put(chunks, uploads=is_large and not self._is_drafting):
            self.flush()

    @property
    def _is_drafting(self) -> bool:
        return self._drafter == threading.get_ident()

    def missing(self, ids: Collection[bytes]) -> set[bytes]:
        """See the contract."""
        unknown = {name for name in ids if self._pending.get(name) is None}
        if not unknown:
            return unknown
        condition, values = among(list(unknown))
        rows = self._postgres.rows(f"SELECT id, pack FROM chunks WHERE id{condition}", values)  # noqa: S608
        packs = set() if self._is_drafting else {pack for _, pack in rows if pack}
        gone = self._sights.missing(packs)
        return unknown.difference(name for name, pack in rows if pack not in gone)

    def touch(self, ids: Collection[bytes]) -> set[bytes]:
        """See the contract."""
        if self._is_drafting:
            self._needed.update(ids)
        unknown = {name for name in ids if self._pending.get(name) is None}
        if not unknown:
            return unknown
        now_ms = self._wall.now_ms()
        condition, values = among(list(unknown))
        query = f"SELECT id, touched, pack FROM chunks WHERE id{condition}"  # noqa: S608
        rows = self._postgres.rows(query, values)
        held = {name: pack for name, _, pack in rows}
        if not self._is_drafting:
            held = self._without_lost(held)
        stale = [name for name, touched, _ in rows if touched < now_ms - TOUCH_MS]
        if stale:
            self._touch(stale, now_ms)
        return unknown - held.keys()

    def _without_lost(self, held: dict[bytes, int]) -> dict[bytes, int]:
        """Return those chunks whose pack is there, by the number of that; 0 is the database.

        Somebody is about to rely on them, and not to send them again. A pack that was there a
        moment ago is not looked for.
        """
        gone = self._sights.missing({pack for pack in held.values() if pack})
        if not gone:
            return held
        lost = [name for name, pack in held.items() if pack in gone]
        _, places = self._locate(lost)
        self._lose({name: at for name, at in places.items() if at.pack in gone})
        return {name: pack for name, pack in held.items() if pack not in gone}

    def pin(self, ids: Collection[bytes]) -> set[bytes]:
        """See the contract."""
        unknown = self.touch(ids)
        if any(self._pending.get(name) is not None for name in ids):
            self.flush()
        return unknown

    def let_go(self, ids: Collection[bytes]) -> None:
        """See the contract."""
        self._touch(list(ids), self._wall.now_ms() - SHORT_MS - 1)

    def _touch(self, ids: list[bytes], at_ms: int) -> None:
        query = "UPDATE chunks SET touched = %s WHERE id = ANY(%b::bytea[])"
        self._postgres.write(lambda db: db.execute(query, (at_ms, ids)))

    def chunk_sizes(self, ids: Collection[bytes]) -> dict[bytes, int]:
        """See the contract."""
        found = {name: self._pending.get(name) for name in ids}
        sizes = {name: at.size for name, at in found.items() if at is not None}
        rest = [name for name, at in found.items() if at is None]
        query = "SELECT id, size FROM chunks WHERE id = ANY(%b::bytea[])"
        return sizes | dict(self._postgres.rows(query, (rest,))) if rest else sizes

    def ranges(self, ids: Collection[bytes]) -> dict[bytes, ChunkRange]:
        """See the contract; no chunk lies in a file."""
        del ids
        return {}

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """See the contract."""
        read, gone = self._read(ids)
        if gone:
            self._lose(gone)
        return [read[name] for name in ids if name in read]

    def peek(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """See the contract."""
        read, _ = self._read(ids)
        return [read[name] for name in ids if name in read]

    def quarantine(self, ids: Collection[bytes]) -> None:
        """See the contract."""
        found, places = self._locate(ids)
        sound = {name for name, chunk in found.items() if is_sound(chunk)}
        self._pending.drop(found.keys() - sound)
        # The bucket may have sent wrong bytes only once. If it does not answer, nobody knows.
        self._packs.forget()
        read, _ = self._packs.read(places)
        sound.update(name for name, chunk in read.items() if is_sound(chunk))
        damaged = {name: at for name, at in places.items() if name not in sound}
        self._lose(damaged, [name for name in ids if name not in places and name not in sound])

    @property
    def held_back(self) -> str | None:
        """See the contract."""
        return self._claim.held_back

    def objection(self) -> str | None:
        """See the contract."""
        return self._claim.objection()

    def _lose(self, places: dict[bytes, Location], others: Collection[bytes] = ()) -> None:
        """Remove lost chunks from the index, and record where they were.

        ``places`` are where the bucket has to have them, and says that it has not; ``others`` are
        those that the database itself may lack, or have damaged. Raises `UnavailableError`, and
        changes nothing, if it may not be the bucket where they were.
        """
        if places and not is_lost(self._claim.look()):
            raise self._claim.doubt()
        # What was sent again or moved meanwhile is at another place, and stays.
        self._pending.drop([name for name, at in places.items() if self._pending.get(name) == at])

        def work(db: Db) -> None:
            db.execute(_FORGET, (list(places), [at.pack for at in places.values()]))
            lost = _remove_damaged(db, others)
            for name, place in places.items():
                write_note(db, *_UNREAD.at(name.hex()).row(place))
            for name in (*places, *lost):
                write_note(db, LOST.space, name.hex(), b"")

        self._postgres.write(work)

    def _read(
        self, ids: Collection[bytes]
    ) -> tuple[dict[bytes, StoredChunk], dict[bytes, Location]]:
        """Return the chunks that can be read, and the places of those that are gone there."""
        failed: dict[bytes, Location] = {}
        while True:
            found, places = self._locate(ids)
            # Packing may have moved a chunk since its lookup; then it is read at its new place.
            fresh = {name: at for name, at in places.items() if at != failed.get(name)}
            read, gone = self._packs.read(fresh)
            found.update(read)
            if not gone:
                return found, {name: at for name, at in failed.items() if name not in found}
            failed.update((name, fresh[name]) for name in gone)
            ids = [name for name in ids if name not in found]
            if not ids:
                return found, {}

    def _locate(
        self, ids: Collection[bytes]
    ) -> tuple[dict[bytes, StoredChunk], dict[bytes, Location]]:
        """Return the chunks in memory and in the database, and the places of all others."""
        found: dict[bytes, StoredChunk] = {}
        places: dict[bytes, Location] = {}
        rest: list[bytes] = []
        for name in ids:
            match self._pending.get(name):
                case None:
                    rest.append(name)
                case StoredChunk() as chunk:
                    found[name] = chunk
                case place:
                    places[name] = place
        condition, values = among(rest)
        for name, pack, at, stored, size, codec, data in (
            self._postgres.rows(_PLACES + condition, values) if rest else ()
        ):
            if pack:
                places[name] = Location(pack, at, stored, size, codec)
            elif data is not None:
                found[name] = StoredChunk(name, codec, size, data)
        return found, places

    def flush(self) -> None:
        """See the contract."""
        is_drafting = self._is_drafting
        self._index(self._pending.choose(self._needed) if is_drafting else self._pending.sync())

    def _index(self, synced: Synced) -> None:
        if synced.small or synced.placed:
            now_ms = self._wall.now_ms()
            self._postgres.write(lambda db: write_chunks(db, synced, now_ms))
            self._pending.record(synced)

    def compact(
        self,
        garbage: float,
        goes_on: Callable[[], bool],
        *,
        dry_run: bool = False,
        backup_days: int = BACKUP_DAYS,
    ) -> Compacted:
        """See the contract."""

        def unread() -> set[int]:
            return {place.pack for place in _UNREAD.all(self).values()}

        packing = Packing(self._postgres, self._packs, self._claim.look, unread, backup_days)
        return packing.estimate(garbage) if dry_run else packing.run(garbage, goes_on)

    def retry(self, ids: Collection[bytes]) -> set[bytes]:
        """See the contract."""
        notes = _UNREAD.all(self)
        noted = self.missing({name for name in ids if name.hex() in notes})
        places = {name: notes[name.hex()] for name in noted}
        return self._hold_again(places)

    def recover(self, ids: Collection[bytes]) -> set[bytes]:
        """See the contract."""
        wanted = set(ids)
        places: dict[bytes, Location] = {}
        for number, size in self._packs.sizes():
            with suppress(AeorError):
                found = self._packs.index(number, size)
                places.update((name, found[name]) for name in wanted & found.keys())
        return self._hold_again(places)

    def _hold_again(self, places: dict[bytes, Location]) -> set[bytes]:
        """Put those chunks into the index again that are intact at these places."""
        self._packs.forget()
        read, _ = self._packs.read(places)
        sound = {name: places[name] for name, chunk in read.items() if is_sound(chunk)}
        if sound:
            now_ms = self._wall.now_ms()
            packs = list({at.pack for at in sound.values()})

            def work(db: Db) -> None:
                write_chunks(db, Synced({}, sound, {}), now_ms)
                db.execute("UPDATE packs SET dead = NULL WHERE number = ANY(%s)", (packs,))

            self._postgres.write(work)
        return set(sound)


def _remove_damaged(db: Db, ids: Collection[bytes]) -> set[bytes]:
    """Remove those chunks that are damaged in the database; return these, and unknown ones."""
    query = f"{_PLACES} = ANY(%b::bytea[]) ORDER BY id FOR UPDATE OF chunks"
    damaged, sound = [], set()
    for name, pack, _, _, size, codec, data in db.execute(query, (list(ids),), binary=True):
        if pack or (data is not None and is_sound(StoredChunk(name, codec, size, data))):
            sound.add(name)
        else:
            damaged.append(name)
    db.execute("DELETE FROM chunks WHERE id = ANY(%b::bytea[])", (damaged,))
    db.execute(
        "DELETE FROM small WHERE id = ANY(%b::bytea[])"
        " AND NOT EXISTS (SELECT 1 FROM chunks WHERE chunks.id = small.id)",
        (list(ids),),
    )
    return set(ids) - sound


class Packing:
    """Moves chunks between packs. One thread of one process at a time.

    A chunk is copied first, then its row in the index changes, so a crash leaves a copy too many.
    The old pack stays as long as a backup of the database may need it, that is for `BACKUP_DAYS`,
    unless somebody says that none does. Nobody else needs it: who still has the place of a moved
    chunk looks for it again. These stay all the same:

    - packs with chunks that could not be read, since they may come again;
    - packs that were announced, and may still be on their way.
    """

    def __init__(
        self,
        postgres: Postgres,
        packs: ObjectPacks,
        look: Callable[[], StorageOwnership],
        spared: Callable[[], Collection[int]],
        backup_days: int,
    ) -> None:
        """Begin.

        ``look`` returns whose the bucket is. ``spared`` returns the packs that are never removed.
        """
        self._postgres = postgres
        self._packs = packs
        self._look = look
        self._spared = spared
        self._days = min(backup_days, BACKUP_DAYS)

    def estimate(self, garbage: float) -> Compacted:
        """Return what `run` would do."""
        due = self._due().values()
        rows = self._postgres.rows(_USE, (garbage,))
        moved = sum(used for _, _, used in rows)
        later = 0 if self._days else sum(size for _, size, _ in rows) - moved
        return Compacted(len(due) + len(rows), moved, sum(due) + later)

    def run(self, garbage: float, goes_on: Callable[[], bool]) -> Compacted:
        """Do all there is to do; see `Store.compact`.

        What gives room comes first, and what needs some last, since the bucket may be full.
        """
        done = self._remove_old(Compacted())
        try:
            for number, _, used in self._postgres.rows(_USE, (garbage,)):
                if not goes_on():
                    return done
                damaged = (*done.damaged, *self._empty(number))
                done = replace(
                    done,
                    packs=done.packs + 1,
                    moved_bytes=done.moved_bytes + used,
                    damaged=damaged,
                )
            for group in self._small():
                if not goes_on():
                    break
                self._move(group, 0)
        except FullError as error:
            log.warning("the rest is moved when there is room", reason=error.message, hint=_HINT)
            if self._postgres.rows(_USE, (garbage,)):
                done = replace(done, held_back="the rest is rewritten once there is room for that")
        return done if self._days else self._remove_old(done)

    def _small(self) -> Iterator[list[StoredChunk]]:
        """Yield the chunks in the database, as many at a time as one pack has."""
        group: list[StoredChunk] = []
        size, after = 0, b""
        while rows := self._postgres.rows(_SMALL, (after,)):
            after = rows[-1][0]
            for name, codec, plain, data in rows:
                group.append(StoredChunk(name, codec, plain, data))
                size += len(data)
                if size >= PACK:
                    yield group
                    group, size = [], 0
        if group:
            yield group

    def _empty(self, number: int) -> list[bytes]:
        """Move all chunks out of a pack; return those that are damaged there."""
        query = "SELECT id, pack, at, stored, size, codec FROM chunks WHERE pack = %s ORDER BY at"
        places = {row[0]: Location(*row[1:]) for row in self._postgres.rows(query, (number,))}
        read, gone = self._packs.read(places)
        sound = [read[name] for name in places if name in read and is_sound(read[name])]
        damaged = [*gone, *(read.keys() - {chunk.id for chunk in sound})]
        self._move(sound, number)
        if not damaged:
            query = "UPDATE packs SET dead = now() WHERE number = %s"
            self._postgres.write(lambda db: db.execute(query, (number,)))
        return damaged

    def _move(self, chunks: Sequence[StoredChunk], old: int) -> None:
        if not chunks:
            return
        places, size = self._packs.put(chunks)
        rows = sorted((name, at.at) for name, at in places.items())
        pack = next(iter(places.values())).pack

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

    def _due(self) -> dict[int, int]:
        """Return the packs that nobody needs any more, and their sizes."""
        found = dict(self._postgres.rows(_DUE, (self._days,)))
        # Asked afterwards: a reader may have failed to read the last chunks of a pack just now.
        spared = self._spared() if found else ()
        return {number: size for number, size in found.items() if number not in spared}

    def _remove_old(self, done: Compacted) -> Compacted:
        """Remove the packs that nobody needs any more, and add them to what was done.

        Only those that this database has announced: what it does not know may be somebody else's.
        """
        query = f"UPDATE packs SET dead = now() WHERE dead IS NULL AND {_UNUSED}"  # noqa: S608
        self._postgres.write(lambda db: db.execute(query))
        due = self._due()
        if not due or not is_garbage(self._look()):
            return done
        self._packs.remove(list(due))
        query = "DELETE FROM packs WHERE number = ANY(%s)"
        self._postgres.write(lambda db: db.execute(query, (list(due),)))
        freed = done.freed_bytes + sum(due.values())
        return replace(done, packs=done.packs + len(due), freed_bytes=freed)
