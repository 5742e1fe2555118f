"""Stores chunks by sharing the disk blocks of ordinary files, so that they take space only once.

    verify     clones a part of a file into a file without a name, and hashes that clone
    put        clones it again into the newest pack, and points the index there
    reclaim    compacts the packs with the copies that this has replaced

Whoever owns the ordinary file may change it at any time. A change never reaches a clone, so the
pack receives exactly the bytes that were hashed.
"""

import errno
import stat
from collections import Counter
from collections.abc import Callable, Collection, Container, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from aeorsync.core.dicts import group_pairs
from aeorsync.core.hashing import chunk_id, content_hash
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.store.base import LOST_CHUNKS, Store
from aeorsync.node.storage.store.clone_damage import CloneDamage
from aeorsync.node.storage.store.clone_records import (
    MAX_CHUNKS,
    RECORD_BYTES,
    ChunkRun,
    block_size,
)
from aeorsync.node.storage.store.clone_totals import CloneTotals
from aeorsync.node.storage.store.compaction import is_chunk_intact
from aeorsync.node.storage.store.compression import PLAIN
from aeorsync.node.storage.store.database import CLONES_VERSION, Database
from aeorsync.node.storage.store.disk_space import disk_write_error
from aeorsync.node.storage.store.packs import AppendedClone, Location, OpenPack, Packs
from aeorsync.node.storage.store.startup_checks import COPY_MARK
from aeorsync.node.storage.store.tables import insert_locations
from aeorsync.runtime.clock import WallClock
from aeorsync.system import clones, files
from aeorsync.system.interface.files import FileDescriptor

_CHUNK_BYTES: Final = 256
"""About how much space a cloned chunk takes in its record and in the index."""
_MIN_RECLAIMED: Final = 1 << 20
_RECLAIMED_FRACTION: Final = 0.01
"""Replaced copies are worth a compaction from this size, and this fraction of the cloned bytes."""
_URGENT_BYTES: Final = 1 << 30
_URGENT_FRACTION: Final = 0.125
"""They cannot wait from this size, or this fraction of the free space."""
_PACK_GARBAGE: Final = 0.1
"""The fraction of garbage at which `Clones.reclaim` rewrites a pack; see `Store.compact`."""
_SMALL_FOLDERS_BYTES: Final = 4 << 30
_OTHER_BYTES: Final = "the file does not contain these chunks"


class Clones:
    """The clones of one `EmbeddedStore`. Thread-safe. The methods block."""

    def __init__(
        self,
        store: Store,
        database: Database,
        packs: Packs,
        totals: CloneTotals,
        wall: WallClock,
        *,
        sync: Callable[[], None],
        locate: Callable[[Collection[bytes]], dict[bytes, Location]],
        compact: Callable[[float, Callable[[], bool], set[int]], object],
    ) -> None:
        """The functions flush the packs, search the index and compact."""
        self._store = store
        self._folder = packs.folder
        self._database = database
        self._packs = packs
        self._totals = totals
        self._wall = wall
        self._sync = sync
        self._locate = locate
        self._compact = compact
        self._is_supported: bool | None = None
        self._has_reclaim_failed = False
        self.has_records = database.rows("PRAGMA user_version") == [(CLONES_VERSION,)]
        """Whether the data folder has the format that its first clone record gives it."""
        # A move keeps the copy mark, but not the place.
        place = str(packs.folder.resolve()), files.stat(packs.folder, follow_symlinks=True).st_ino
        identity = ascii((store.head().node, COPY_MARK.read(store), place))
        self.folder_id = content_hash(identity.encode())[:16].hex()
        """Changes when the data is moved, copied or restored, which ends the sharing."""
        self.damage = CloneDamage(store, wall)
        self.on_put: Callable[[], object] = lambda: None
        """Called after each `put`, in its thread."""

    @property
    def is_supported(self) -> bool:
        """Whether the disk of the packs can clone. The first use blocks."""
        if self._is_supported is None:
            try:
                self._is_supported = clones.can_clone(self._folder)
            except OSError:  # the trial has to be repeated
                return self.has_records
        return self._is_supported

    @property
    def cloned_bytes(self) -> int:
        """The size of the chunks in clone records, including garbage that awaits compaction."""
        return self._totals.cloned_bytes()

    def try_clone(self, source: int) -> None:
        """Raise `OSError` if the system refuses to clone from a file that is not empty."""
        with FileDescriptor(clones.open_unnamed(self._folder)) as own:
            size = min(files.fstat(source).st_size, block_size(own))
            clones.clone_range(source, 0, size, own, 0)

    def verify(self, source: int, start: int, chunks: Sequence[tuple[bytes, int]]) -> ChunkRun:
        """Return a private clone of the chunks, given by id and size, at an offset of a file.

        Raises `CorruptError` if the file has other bytes, and `OSError` if the system refuses.
        """
        seen, end = files.fstat(source), start + sum(size for _, size in chunks)
        if not stat.S_ISREG(seen.st_mode) or len(chunks) > MAX_CHUNKS:
            raise OSError(errno.EINVAL, "not a regular file, or too many chunks")
        if end > seen.st_size:
            raise CorruptError(_OTHER_BYTES)
        own = OpenPack(clones.open_unnamed(self._folder))
        block = block_size(own.descriptor)
        first, stop = start - start % block, min(end + -end % block, seen.st_size)
        try:
            clones.clone_range(source, first, stop - first, own.descriptor, 0)
        except OSError as error:
            if files.fstat(source).st_size != seen.st_size:
                raise CorruptError(_OTHER_BYTES) from error
            raise
        at = start - first
        for name, size in chunks:
            data = files.read_at(own.descriptor, size, at)
            if len(data) != size or chunk_id(data) != name:
                raise CorruptError(_OTHER_BYTES)
            at += size
        return ChunkRun(own, start - first, chunks)

    def put(
        self,
        runs: Sequence[ChunkRun],
        *,
        only_replace: bool = False,
        hidden: Container[bytes] = (),
    ) -> list[ChunkRun]:
        """Store verified runs, and return the stored ones. A known chunk moves to its clone.

        Durable on return. Raises `UnavailableError` and changes no chunk if a write fails.

        Args:
            runs: The results of `verify`.
            only_replace: Leave out each run with a chunk that the store neither has nor has lost.
                Such a chunk may just have been purged.
            hidden: Chunks of which the lender must not learn whether the store had them. Their old
                copies are left to garbage collection, and `reclaimable_bytes` does not count them.
        """
        space = self._store.disk_space
        # Under this lock, compaction cannot take the pack before the records are in the index.
        with self._database.write_lock:
            self._store.flush()
            runs = [run for run in runs if run.size and (not only_replace or self._replaces(run))]
            if not runs:
                return []
            names = {name for run in runs for name, _ in run.chunks}
            # Replacing copies frees space, so a full disk allows it.
            if any(name in hidden for name in names) or self._store.missing(names):
                space.claim_bytes(len(runs) * RECORD_BYTES + len(names) * _CHUNK_BYTES)
            if not self.has_records:
                space.run_with_reserve(self._raise_format)
            try:
                records = [
                    space.run_with_reserve(partial(self._packs.append_clone, run)) for run in runs
                ]
            except OSError as error:
                raise disk_write_error(error) from error
            self._sync()
            space.run_with_reserve(partial(self._index, records, hidden))
            self.damage.record_intact(names)
        self._has_reclaim_failed = False
        self.on_put()
        return runs

    def _replaces(self, run: ChunkRun) -> bool:
        missing = self._store.missing({name for name, _ in run.chunks})
        return all(LOST_CHUNKS.at(name.hex()).read(self._store) is not None for name in missing)

    def _raise_format(self) -> None:
        with self._database.transaction() as db:
            db.execute(f"PRAGMA user_version={CLONES_VERSION}")
        self.has_records = True

    def _index(self, records: Sequence[AppendedClone], hidden: Container[bytes]) -> None:
        rows = dict(chunk for record in records for chunk in record.chunks)
        replaced = Counter[int]()
        for old in self._locate([name for name in rows if name not in hidden]).values():
            replaced[old.pack] += old.stored
        with self._totals.transaction(records, replaced) as db:
            db.executemany("DELETE FROM chunks WHERE id = ?", ((name,) for name in rows))
            insert_locations(db, rows, self._wall.now_ms())

    def find_shared(
        self, source: int, start: int, chunks: Sequence[tuple[bytes, int]]
    ) -> set[bytes]:
        """Return those chunks at an offset of a file whose stored copy is the same disk blocks.

        Partial blocks at the edges of a chunk do not count. Reads no data. Raises `OSError` if the
        system cannot tell.
        """
        shared = set()
        for offset, adjacent in self._group_as_stored(start, chunks):
            try:
                run = self._packs.open_run(adjacent)
            except FileNotFoundError:  # compaction has just moved them, or the pack is lost
                if self._locate([name for name, _ in adjacent]) == dict(adjacent):
                    continue
                return self.find_shared(source, start, chunks)
            same = clones.find_shared(source, offset, run.file.descriptor, run.at, run.size)
            block, at = block_size(run.file.descriptor), run.at
            for name, size in run.chunks:
                first, stop = at + -at % block - run.at, (at + size) // block * block - run.at
                covered = sum(len(range(max(first, r.start), min(stop, r.stop))) for r in same)
                if same and covered >= stop - first:
                    shared.add(name)
                at += size
        return shared

    def find_shared_with_any(self, chunks: Sequence[tuple[bytes, int]]) -> set[bytes]:
        """Return the cloned chunks that still share most of their blocks with some file.

        That may also be a snapshot of the disk. Raises `OSError` if the system cannot tell.
        """
        shared = set()
        for _, adjacent in self._group_as_stored(0, chunks):
            pack = self._packs.open_run(adjacent).file
            for name, at in adjacent:
                if 2 * clones.count_shared_bytes(pack.descriptor, at.at, at.size) > at.size:
                    shared.add(name)
        return shared

    def _group_as_stored(
        self, start: int, chunks: Sequence[tuple[bytes, int]]
    ) -> Iterator[tuple[int, list[tuple[bytes, Location]]]]:
        """Yield the chunks that are neighbors in a pack with clones too, and their file offset."""
        locations = self._locate({name for name, _ in chunks})
        adjacent: list[tuple[bytes, Location]] = []
        first, expected = start, None
        for name, size in chunks:
            at = locations.get(name)
            if (
                at
                and at.codec == PLAIN
                and at.size == size
                and self._totals.of_pack(at.pack).cloned
            ):
                if expected != (start, at.pack, at.at):
                    if adjacent:
                        yield first, adjacent
                    first, adjacent = start, []
                adjacent.append((name, at))
                expected = start + size, at.pack, at.at + size
            start += size
        if adjacent:
            yield first, adjacent

    def check_shared(self, source: int, start: int, chunks: Sequence[tuple[bytes, int]]) -> None:
        """Quarantine each chunk that is damaged in blocks that it shares with a file.

        Raises `OSError` if the system cannot tell which blocks are shared.
        """
        shared, differing = self.find_shared(source, start, chunks), list[bytes]()
        for name, size in chunks:
            if name in shared and not _has_chunk(source, start, name, size):
                differing.append(name)  # by damage, or by an edit of its edges
            start += size
        for chunk in self._locate(differing).items():
            files.drop_cache(self._packs.open_run([chunk]).file.descriptor)
            if not is_chunk_intact(self._packs, *chunk):
                self._store.quarantine([chunk[0]])

    def record_damage(self, locations: Mapping[bytes, Location]) -> None:
        """Record which of these unreadable chunks were clones; see `CloneDamage`."""
        bad_bytes: dict[bytes, bytes | memoryview | None] = {}
        for pack, chunks in group_pairs((at.pack, (n, at)) for n, at in locations.items()).items():
            if not self._totals.of_pack(pack).cloned:
                continue
            records = self._packs.list_clone_records(pack)
            size = self._packs.sizes().get(pack, 0)
            for name, at in chunks:
                # A pack that was truncated or removed has not harmed the ordinary file.
                if at.at + at.stored <= size and any(at.at in one.body for one in records):
                    bad_bytes[name] = None
                    with suppress(CorruptError):
                        bad_bytes[name] = self._packs.read(name, at).data
        self.damage.record(bad_bytes)

    @property
    def reclaimable_bytes(self) -> int:
        """The size of the replaced copies, if `reclaim` is due; otherwise 0."""
        size = sum(self._totals.replaced_bytes().values())
        if size < _MIN_RECLAIMED or self._has_reclaim_failed:
            return 0
        is_due = size >= _RECLAIMED_FRACTION * self.cloned_bytes or self._is_too_much(size)
        return size if is_due else 0

    def is_reclaim_urgent(self) -> bool:
        """Whether `reclaim` should run even while more files are being cloned."""
        size = self.reclaimable_bytes
        return size > 0 and self._is_too_much(size)

    def _is_too_much(self, size: int) -> bool:
        available = self._store.disk_space.available_bytes()
        return size >= min(_URGENT_BYTES, _URGENT_FRACTION * available)

    def reclaim(self, check: Callable[[], None] = lambda: None) -> None:
        """Free the space of replaced copies if that is due, in the packs where it is worthwhile.

        ``check`` is called every few MiB, and may raise an exception to stop. After an exception,
        nothing is reclaimable until the next `put` or start, so that nobody waits in vain.
        """

        def should_continue() -> bool:
            check()
            return True

        if not self.reclaimable_bytes:
            return
        replaced = self._totals.replaced_bytes()
        try:
            if blocker := self._store.removal_blocker():
                raise UnavailableError(blocker)  # noqa: TRY301
            self._compact(_PACK_GARBAGE, should_continue, set(replaced))
            self._store.disk_space.run_with_reserve(partial(self._stop_counting, replaced))
        except BaseException:
            self._has_reclaim_failed = True
            raise

    def shrink_log(self) -> None:
        """Empty the database's log, if its size of up to 16 MB matters beside the cloned files."""
        # On a full disk, the log could not grow again.
        if self.cloned_bytes < _SMALL_FOLDERS_BYTES and not self._store.disk_space.is_low:
            with suppress(UnavailableError):
                self._database.truncate_log()

    def _stop_counting(self, replaced: dict[int, int]) -> None:
        """Stop counting copies whose packs were not worth rewriting."""
        with self._totals.transaction((), {number: -size for number, size in replaced.items()}):
            pass


def _has_chunk(descriptor: int, at: int, name: bytes, size: int) -> bool:
    try:
        return chunk_id(files.read_at(descriptor, size, at)) == name
    except OSError:
        return False
