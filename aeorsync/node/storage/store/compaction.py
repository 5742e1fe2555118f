"""Reclaims the disk space of chunks that are no longer in the index.

The bytes in a pack never change. A pack with a lot of garbage is *rewritten*:

1. Read its indexed chunks, last one first, and verify each against its id.
2. Append them to the newest pack, and fsync that pack.
3. In one transaction, update their locations in the index, unless those changed in the meantime.
4. If space is short, truncate the old pack after its last indexed chunk.
5. When the old pack has no indexed chunks left, remove its file.

The chunks of a clone record that is at least half in use are cloned again instead, without being
read, so they stay shared. The rest of an emptier record is copied, because btrfs frees only whole
extents. Cloning is cheap, so less garbage suffices to rewrite a pack with clones.

Packs with the fewest bytes in use are rewritten first, so that a little free space is enough to
reclaim more. A crash between two steps leaves the old pack and some unused bytes, which a later
run reclaims. A pack with a damaged chunk remains until the chunk is repaired, because the disk
failure may be temporary.

If the disk is too full for a node to start, `truncate_uncommitted` frees space.
"""

import sqlite3
import sys
from bisect import bisect_right
from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import groupby
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec

from aeorsync.core.batches import batch_by_size
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.store.base import UNREADABLE_CHUNKS, CompactionResult, StoredChunk
from aeorsync.node.storage.store.clone_records import RECORD_BYTES
from aeorsync.node.storage.store.clone_totals import CloneTotals
from aeorsync.node.storage.store.compression import is_intact, unpack
from aeorsync.node.storage.store.database import Database
from aeorsync.node.storage.store.disk_space import DiskSpace, disk_write_error, is_full
from aeorsync.node.storage.store.packs import (
    MAGIC,
    RECORD_HEAD,
    AppendedClone,
    CloneRecord,
    Location,
    Packs,
)
from aeorsync.node.storage.store.position_index import PositionIndex
from aeorsync.node.storage.store.startup_checks import MISSING_PACKS, find_grown_packs
from aeorsync.node.storage.store.tables import write_pack_end
from aeorsync.runtime.log import get_logger
from aeorsync.runtime.sqlite_uri import sqlite_uri

_PAGE = 1 << 16
_MAX_BATCH_CHUNKS: Final = 8192
_SHORT_SPACE_BYTES: Final = 512 << 20
"""Compaction leaves this much to other writers, such as a folder that downloads to this disk."""
_CLONE_DISCOUNT: Final = 20
"""Cloning this many bytes counts as much work as copying one."""

Locations = dict[bytes, Location]
_Chunk = tuple[bytes, Location]


_log = get_logger(__name__)
# GROUP BY would sort all rows in memory. This needs one row for each pack.
_MEASURE_PACKS: Final = """
INSERT INTO temp.pack_usage SELECT pack, 1, stored, at + stored FROM chunks WHERE true
ON CONFLICT (pack) DO UPDATE SET
    chunks = chunks + 1, stored = stored + excluded.stored, last = max(last, excluded.last)
"""
_UNREAD: Final = "SELECT value FROM notes WHERE space = ?"
_NOTE: Final = "SELECT value FROM notes WHERE space = ? AND name = ?"


class PackUsage(NamedTuple):
    """The indexed chunks of one pack."""

    chunks: int = 0
    used_bytes: int = 0  # record headers included
    end: int = 0  # the offset at which the last chunk ends


class _Move(NamedTuple):
    """One chunk to copy, or adjacent chunks to clone."""

    chunks: list[_Chunk]
    is_clone: bool = False

    def cost(self) -> int:
        """Return the work as a number of copied bytes."""
        size = sum(at.stored for _, at in self.chunks)
        return size // _CLONE_DISCOUNT + RECORD_BYTES if self.is_clone else size


def measure_packs(rows: Callable[..., list[Any]]) -> defaultdict[int, PackUsage]:
    """Return the usage of each pack, from one scan of the table of chunks.

    The position index is not used, so that damage in it can neither hide garbage nor lose a chunk.
    ``rows`` runs a query, always on the same connection.
    """
    ((was_query_only,),) = rows("PRAGMA query_only")
    rows("PRAGMA query_only=OFF")
    try:
        rows("CREATE TEMP TABLE IF NOT EXISTS pack_usage (pack UNIQUE, chunks, stored, last)")
        rows("DELETE FROM temp.pack_usage")
        rows(_MEASURE_PACKS)
    finally:
        rows(f"PRAGMA query_only={was_query_only}")
    usage = defaultdict[int, PackUsage](PackUsage)
    for pack, chunks, stored, end in rows("SELECT * FROM temp.pack_usage"):
        usage[pack] = PackUsage(chunks, stored + chunks * RECORD_HEAD, end)
    return usage


@dataclass(frozen=True, slots=True)
class Compaction:
    """One run over the packs of a store."""

    database: Database
    positions: PositionIndex
    packs: Packs
    clone_totals: CloneTotals
    sync: Callable[[], None]  # makes appended bytes durable; called with the write lock held
    disk_space: DiskSpace
    locate: Callable[[Collection[bytes]], Locations]  # searches the index
    quarantine: Callable[
        [Locations], None
    ]  # quarantines unreadable chunks, if their disk is still there
    # Returns the packs whose chunks may be indexed again. They are never truncated or removed.
    spared: Callable[[], set[int]]

    def estimate(self, garbage: float) -> CompactionResult:
        """Return what a run would do now."""
        sizes, usage = self.packs.sizes(), measure_packs(self.database.rows)
        due = [
            number
            for number in sizes
            if self._needs_rewrite(number, sizes[number], usage[number].used_bytes, garbage)
        ]
        return CompactionResult(
            packs=len(due),
            moved_bytes=sum(usage[number].used_bytes for number in due),
            freed_bytes=sum(sizes[number] - usage[number].used_bytes for number in due),
        )

    def seal(self, garbage: float) -> None:
        """Seal the newest pack if it has enough garbage to be rewritten."""
        number = self.packs.newest
        size = self.packs.sizes().get(number)
        if size is None:
            return
        query = "SELECT total(stored + ?) FROM chunks WHERE pack = ?"
        ((used,),) = self.database.rows(query, (RECORD_HEAD, number))
        if self._needs_rewrite(number, size, int(used), garbage):
            self.packs.seal(number)

    def run(
        self, sealed: set[int], garbage: float, should_continue: Callable[[], bool]
    ) -> CompactionResult:
        """Rewrite all packs that have enough garbage.

        ``sealed`` holds the packs that will receive no more indexed chunks. For the other
        parameters, see `Store.compact`. If a write fails (`UnavailableError`), every chunk is
        intact at its old or new location.
        """
        sizes, usage = self.packs.sizes(), measure_packs(self.database.rows)
        packs = moved = freed = 0
        damaged: list[bytes] = []
        for number in sorted(sealed & sizes.keys(), key=lambda one: (usage[one].used_bytes, one)):
            live = usage[number].used_bytes
            if not should_continue():
                break
            if not self._needs_rewrite(number, sizes[number], live, garbage):
                continue
            source = self.positions.source_for_pack(number, usage[number].chunks)
            moves = self._plan_moves(number, source)
            bad, step = list[bytes](), self.disk_space.compaction_step_bytes()
            for batch in batch_by_size(moves, _Move.cost, step, _MAX_BATCH_CHUNKS):
                bad += self._move_to_newest_pack(batch)
                if self._is_space_short() and not bad:
                    self._truncate(number, source)
                if not should_continue():
                    break
            damaged += bad
            if not bad and self._remove_if_empty(number, source):
                packs, moved, freed = packs + 1, moved + live, freed + sizes[number] - live
        return CompactionResult(packs, moved, freed, tuple(damaged))

    def _is_space_short(self) -> bool:
        space = self.disk_space
        return space.is_under_pressure or space.available_bytes() < _SHORT_SPACE_BYTES

    def _needs_rewrite(self, number: int, size: int, used: int, garbage: float) -> bool:
        totals = self.clone_totals.of_pack(number)
        # Of a truncated pack, the padding is unknown. A purge must not take garbage for it.
        padding = totals.padding if size >= totals.end else 0
        unused = size - len(MAGIC) - padding - used
        cloned = min(used, totals.cloned)
        work = used - cloned + cloned // _CLONE_DISCOUNT
        return unused > 0 and unused >= garbage * (unused + work)

    def _plan_moves(self, number: int, source: str) -> Iterator[_Move]:
        """Yield the moves that empty a pack, from its end."""
        has_clones = self.clone_totals.of_pack(number).cloned
        records = self.packs.list_clone_records(number) if has_clones else []
        starts = [record.body.start for record in records]

        def find_record(chunk: _Chunk) -> CloneRecord | None:
            index = bisect_right(starts, chunk[1].at) - 1
            return records[index] if index >= 0 and chunk[1].at in records[index].body else None

        for record, chunks in groupby(self._list_indexed_chunks(number, source), find_record):
            if record is None:
                yield from (_Move([chunk]) for chunk in chunks)
            else:
                yield from self._plan_clone_record(record, list(chunks))

    def _plan_clone_record(self, record: CloneRecord, indexed: list[_Chunk]) -> list[_Move]:
        """Return the moves for the indexed chunks of a clone record. Both begin at its end."""
        listed: set[_Chunk] = set()
        if 2 * sum(at.stored for _, at in indexed) >= len(record.body):
            with suppress(OSError):
                listed = set(self.packs.chunks_of(record))
        moves: list[_Move] = []
        for chunk in indexed:
            last, end = moves[-1] if moves else None, chunk[1].at + chunk[1].stored
            if chunk not in listed:
                # Its row may be damaged, here or in the index. Only copying verifies it.
                moves.append(_Move([chunk]))
            elif last and last.is_clone and last.chunks[0][1].at == end:
                last.chunks.insert(0, chunk)
            else:
                moves.append(_Move([chunk], is_clone=True))
        return moves

    def _list_indexed_chunks(self, number: int, source: str) -> Iterator[_Chunk]:
        """Yield the indexed chunks of a pack, from its end. ``source`` is their FROM clause."""
        before = 1 << 62
        while rows := self.database.rows(
            f"SELECT id, pack, at, stored, size, codec FROM {source}"  # noqa: S608
            " WHERE pack = ? AND at < ? ORDER BY at DESC LIMIT ?",
            (number, before, _PAGE),
        ):
            before = rows[-1][2]
            yield from ((row[0], Location(*row[1:])) for row in rows)

    def _move_to_newest_pack(self, batch: list[_Move]) -> list[bytes]:
        """Clone or copy chunks to the newest pack; return the ids of damaged ones."""
        failures = self.packs.failures
        clones: list[AppendedClone] = []
        cloned: list[_Chunk] = []
        to_copy: list[_Chunk] = []
        for move in batch:
            if move.is_clone and (clone := self._try_to_clone(move.chunks)):
                clones.append(clone)
                cloned += move.chunks
            else:
                to_copy += move.chunks
        replaced = self._find_replaced(dict(to_copy))
        to_copy = [chunk for chunk in to_copy if chunk[0] not in replaced]
        if clones:
            new = [at for clone in clones for _, at in clone.chunks]
            self._index_moved(cloned, new, failures, clones)
        # A run that could not be cloned may be larger than a step.
        step = self.disk_space.compaction_step_bytes()
        parts = batch_by_size(to_copy, lambda it: it[1].stored, step, _MAX_BATCH_CHUNKS)
        return [name for part in parts for name in self._copy_to_newest_pack(part)]

    def _find_replaced(self, chunks: Locations) -> set[bytes]:
        """Return the chunks that clones have moved since they were listed at these locations."""
        if not self.clone_totals.cloned_bytes():
            return set()
        return {name for name, at in self.locate(chunks).items() if at != chunks[name]}

    def _try_to_clone(self, chunks: list[_Chunk]) -> AppendedClone | None:
        """Append a clone record. Return None if the disk cannot clone or read the chunks."""
        try:
            run = self.packs.open_run(chunks)
            return self.disk_space.run_with_reserve(partial(self.packs.append_clone, run))
        except OSError as error:
            if is_full(error):
                raise disk_write_error(error, "nothing was lost") from error
            return None

    def _copy_to_newest_pack(self, batch: list[_Chunk]) -> list[bytes]:
        """Copy chunks to the newest pack; return the ids of damaged ones."""
        good: list[tuple[StoredChunk, Location]] = []
        bad: Locations = {}
        for name, location in batch:
            try:
                chunk = self.packs.read(name, location)
                unpack(chunk)
                good.append((chunk, location))
            except CorruptError:
                bad[name] = location
        if bad:
            self.quarantine(bad)
        failures = self.packs.failures
        chunks = [chunk for chunk, _ in good]
        try:
            locations = (
                self.disk_space.run_with_reserve(lambda: self.packs.append(chunks)) if good else []
            )
        except OSError as error:
            raise disk_write_error(error, "nothing was lost") from error
        self._index_moved([(chunk.id, old) for chunk, old in good], locations, failures)
        return list(bad)

    def _index_moved(
        self,
        chunks: list[_Chunk],
        locations: list[Location],
        failures: int,
        clones: Iterable[AppendedClone] = (),
    ) -> None:
        """Make moved chunks durable, and index them. ``failures`` is the count before the move."""
        moves = {name: (old, new) for (name, old), new in zip(chunks, locations, strict=True)}
        with self.database.write_lock:
            self.sync()
            if self.packs.failures != failures:
                # Another thread's fsync failed in between, so the copies may be lost.
                raise UnavailableError("the disk failed to store a copy durably; nothing was lost")
            self.disk_space.run_with_reserve(lambda: self._update_locations(moves, clones))

    def _update_locations(
        self, moves: dict[bytes, tuple[Location, Location]], clones: Iterable[AppendedClone]
    ) -> None:
        """Index chunks at their new location, unless they left the old one in the meantime."""
        replaced = Counter[int]()
        for name in self._find_replaced({name: old for name, (old, _) in moves.items()}):
            _, new = moves[name]
            replaced[new.pack] += new.stored
        with self.clone_totals.transaction(clones, replaced) as db:
            db.executemany(
                "UPDATE chunks SET pack = ?, at = ? WHERE id = ? AND pack = ? AND at = ?",
                ((new.pack, new.at, name, old.pack, old.at) for name, (old, new) in moves.items()),
            )
            write_pack_end(db, [new for _, new in moves.values()])

    def _truncate(self, number: int, source: str) -> None:
        """Truncate a pack after its last indexed chunk."""
        end = self._last_indexed_offset(number, source)
        if end is not None:
            with suppress(OSError):
                self.packs.truncate(number, end or len(MAGIC))

    def _last_indexed_offset(self, number: int, source: str) -> int | None:
        """Return where the last indexed chunk of a pack ends, or 0; None if it is spared."""
        query = f"SELECT at + stored FROM {source} WHERE pack = ? ORDER BY at DESC LIMIT 1"  # noqa: S608
        # A chunk may leave and re-enter the index, so check both under the write lock.
        with self.database.write_lock:
            if number in self.spared():
                return None
            rows = self.database.rows(query, (number,))
            return int(rows[0][0]) if rows else 0

    def _remove_if_empty(self, number: int, source: str) -> bool:
        if self._last_indexed_offset(number, source) != 0:
            return False
        self.disk_space.run_with_reserve(partial(self.clone_totals.remove, number))
        try:
            self.packs.remove(number)
        except OSError as error:
            text = f"the disk refused to remove a pack: {error.strerror}; nothing was lost"
            raise UnavailableError(text) from error
        return True


def find_records(packs: Packs, wanted: set[bytes]) -> dict[bytes, Location]:
    """Search all packs for some chunks, without the index; return the checked locations."""
    found: dict[bytes, Location] = {}
    for number in sorted(packs.sizes()):
        # No records can be found after an unreadable header.
        with suppress(OSError):
            for name, location in packs.records(number):
                if name in wanted and name not in found and is_chunk_intact(packs, name, location):
                    found[name] = location
    return found


def is_chunk_intact(packs: Packs, name: bytes, location: Location) -> bool:
    """Whether an intact copy of a chunk can be read at a location."""
    try:
        return is_intact(packs.read(name, location))
    except CorruptError, UnavailableError:
        return False


def truncate_uncommitted(packs: Packs, rows: Callable[..., list[Any]]) -> int:
    """Truncate each pack after its last indexed chunk, and return the bytes freed.

    Nothing refers to data that earlier processes appended but never committed. Removing it gives
    the node space to start and to collect the remaining garbage. This process must not have
    appended anything.
    """
    if packs.has_appended:
        return 0
    ends = {number: usage.end for number, usage in measure_packs(rows).items()}
    for (value,) in rows(_UNREAD, (UNREADABLE_CHUNKS.space,)):
        # The unreadable chunk may be readable later (`Store.retry_quarantined`), so its pack is
        # not cut.
        ends[msgspec.msgpack.decode(value, type=Location).pack] = sys.maxsize
    for (value,) in rows(_NOTE, MISSING_PACKS.key):
        # A pack that has reappeared holds committed data, although it is not indexed yet.
        ends |= dict.fromkeys(
            find_grown_packs(MISSING_PACKS.encoding.decode(value), packs.sizes()), sys.maxsize
        )
    freed = packs.truncate_uncommitted(ends)
    if freed:
        _log.warning("the disk was full: uncommitted data was removed", freed=freed)
    return freed


def truncate_uncommitted_offline(folder: Path) -> int:
    """Like `truncate_uncommitted`, for a data folder whose database cannot be opened normally."""
    uri = sqlite_uri(folder / "meta.sqlite3", "rw")
    try:
        with closing(sqlite3.connect(uri, uri=True)) as database:
            # Otherwise SQLite would need space for the shared-memory file of its log.
            database.execute("PRAGMA locking_mode=EXCLUSIVE")
            packs = Packs(folder / "packs", 0, 0)
            return truncate_uncommitted(packs, lambda *query: database.execute(*query).fetchall())
    except sqlite3.Error, msgspec.MsgspecError, OSError:
        return 0  # opening the store reports the problem
