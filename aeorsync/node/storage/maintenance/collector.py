"""Collects garbage: marks the data in use, sweeps the rest, and frees the disk space.

The following data is in use:

- everything in the live tree and the tombstone tree, including the losing versions of conflicts
  and the files that can be undeleted;
- everything in the trees of snapshots and the base trees of forks;
- purged content that a member may still need (`storage.maintenance.awaited_history`);
- everything that an open view can read;
- the received chunks of unfinished downloads from peers
  (`storage.maintenance.unfinished_downloads`);
- chunks that were touched less than `GRACE_MS` ago. On a full disk the grace period is
  `FULL_DISK_GRACE_MS`, the time that a client may need to commit an upload.

On a full disk, the content of some replaced versions is evicted (`storage.maintenance.eviction`).

If a folder limits its number of copies, this node removes the files that other nodes have
confirmed they store (`storage.maintenance.droppable_files`).

The node continues to serve requests during a collection:

1. *Mark* from views, outside the writer thread. Marking runs twice, and the second pass adds the
   data that was committed during the first.
2. *Sweep* in steps. Each step runs in the writer thread between two commits and first marks any
   new changes. A chunk or tree node that was just committed is therefore never swept.
3. A client may learn that a chunk is stored, and commit after that chunk was swept. The writer
   rejects that commit (`storage.commit.sweep_guard`), and the client uploads the chunk again.
4. *Compact* the packs (`storage.store.compaction`), and trim the feed and the stored responses.

Marks are never removed during a collection, so views opened after the first marking pass are safe.
The collection waits for older views to close. If an older view stays open, nothing is swept.

If a tree or manifest is damaged, or a snapshot's tree is incomplete on this node, the chunks that
it references are unknown. In that case nothing is swept, and the report gives the reason. The same
applies if a copy of the store uses the same storage location (`core.storage_ownership`).
"""

import threading
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from functools import partial
from itertools import chain

from aeorsync.core import stored_responses
from aeorsync.core.batches import batched
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Content
from aeorsync.errors import BusyError, UnavailableError
from aeorsync.node.storage.commit.tree_retention import COMPLETE_TREES
from aeorsync.node.storage.maintenance import unfinished_downloads
from aeorsync.node.storage.maintenance.awaited_history import HELD_CONTENT, AwaitedHistory
from aeorsync.node.storage.maintenance.droppable_files import NO_DROPPABLE_FILES, DroppableFiles
from aeorsync.node.storage.maintenance.eviction import (
    NO_EVICTION,
    EvictionPlan,
    RetentionCutoffs,
    plan_eviction,
    record_cutoffs,
    record_eviction,
)
from aeorsync.node.storage.maintenance.marking import GarbageMarker
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.snapshots.snapshots import retained_roots
from aeorsync.node.storage.store.base import (
    BACKUP_DAYS,
    FULL_DISK_GRACE_MS,
    MAINTENANCE_NOTES,
    TOUCH_MS,
    UNREADABLE_CHUNKS,
    ChunkRow,
    Commit,
    CompactionResult,
    Head,
    Store,
)
from aeorsync.node.storage.store.local_records import DECIMAL, LocalRecord, msgpack_encoding
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.progress import Progress, ignore_progress

GRACE_MS = DAY_MS + TOUCH_MS
"""One day after the last touch, which may be recorded up to `TOUCH_MS` too early."""
REWRITE_THRESHOLD = 0.2
"""Minimum fraction of garbage at which a pack is rewritten."""
FULL_DISK_THRESHOLD = 0.02
"""Minimum fraction of garbage at which a pack is rewritten when the disk is full."""
FEED_ROWS = 1_000_000
NEVER_MS = 1 << 62
_COLLECTED = LocalRecord(MAINTENANCE_NOTES, "collected", DECIMAL)
_FEED_RETENTION_MS = 180 * DAY_MS
_FEED_MARK = LocalRecord(MAINTENANCE_NOTES, "feed mark", msgpack_encoding(tuple[int, int]))
_RESPONSE_MARK = LocalRecord(
    MAINTENANCE_NOTES, "response mark", msgpack_encoding(tuple[int, bytes])
)
_STEP = 2000
_FULL_DISK_STEP = 200
"""Chunks swept at a time on a full disk. Each may add a page to the log, which must fit into the
reserve."""
_MAX_PRECISE_CHUNKS = 4_000_000
"""The most chunks for which erasing all garbage uses a precise `BloomFilter`, of 32 MB."""
_ERASING_ROUNDS = 4
"""How often a larger store is marked and swept instead. Each round has its own false positives,
so together they are as precise, with a quarter of the memory."""
_OLD_READERS_S = 40
_PLACEMENT_CHANGED = (
    "the placement of files changed; the next collection removes the remaining garbage"
)
_UNREADABLE_PACK = "a pack has unreadable chunks; the pack is kept until they are repaired"


@dataclass(frozen=True, slots=True)
class CollectionResult:
    """The result of a garbage collection, or the predicted result of a dry run."""

    versions: int = 0  # number of versions that were marked
    live_entries: int = 0
    chunks: int = 0  # number of unused chunks that were old enough to be swept
    nodes: int = 0  # number of unused tree nodes
    chunk_bytes: int = 0  # stored bytes of `chunks`
    freed_bytes: int = 0  # bytes returned to the file system
    packs: int = 0  # pack files that were rewritten or removed
    held_back: str | None = None  # why garbage was left unswept; None if all was swept
    has_clones: bool = False  # if so, the `freed_bytes` of a dry run are only an upper limit


class GarbageCollector:
    """Collects the garbage of one repository, one run at a time. Thread-safe."""

    def __init__(
        self,
        repository: Repository,
        wall: WallClock,
        close_old_views: Callable[[int], None] = lambda _: None,
    ) -> None:
        """``close_old_views`` closes the dispensable views of heads before a given ``seq``."""
        self._close_old_views = close_old_views
        self._repository = repository
        self._wall = wall
        self._created_s = wall.monotonic()
        self._run_lock = threading.Lock()
        self._is_stopped = threading.Event()
        self.cleanups: list[Callable[[], None]] = []
        """Remove derived data after each collection. A purge has its own, stricter steps."""

    def stop(self) -> None:
        """Ask a running collection to stop, and reject new collections."""
        self._is_stopped.set()

    def last_run_ms(self) -> int:
        """Return the end time of the last collection in Unix milliseconds, or 0 if none ran."""
        return _COLLECTED.read(self._repository) or 0

    def run(
        self,
        *,
        dry_run: bool = False,
        deleted: bool = False,
        erase_all: bool = False,
        progress: Progress = ignore_progress,
        check: Callable[[], None] = lambda: None,
        droppable: DroppableFiles = NO_DROPPABLE_FILES,
        backup_days: int = BACKUP_DAYS,
    ) -> CollectionResult:
        """Collect garbage. Blocking; takes as long as reading all tree nodes.

        With ``deleted``, the chunks of deleted files are also swept, so those files can no longer
        be undeleted on this node, except for the `AwaitedHistory`. With ``erase_all``, all garbage
        is erased from the store's files regardless of its age, and a client that commits a
        recently touched chunk must upload it again. For ``backup_days``, see `Store.compact`.

        ``check`` is called regularly and may raise an exception to end the collection. The
        collection also ends with `BusyError` (another collection is running), `CorruptError` (the
        current trees are damaged; nothing was swept) or `UnavailableError` (the node is stopping,
        or the disk failed; only garbage was swept).
        """
        if not self._run_lock.acquire(blocking=False):
            raise BusyError("a garbage collection is already running; wait until it has finished")
        try:
            now_ms, disk_space = self._wall.now_ms(), self._repository.store.disk_space
            is_limited = self._repository.placement.is_limited
            before, garbage = now_ms - GRACE_MS, REWRITE_THRESHOLD
            if deleted or disk_space.is_low:
                garbage = FULL_DISK_THRESHOLD
            if disk_space.is_low or (deleted and not is_limited):
                # Uploads that began before this process started cannot still be in progress.
                ran_ms = int((self._wall.monotonic() - self._created_s) * 1000)
                before = now_ms - min(FULL_DISK_GRACE_MS, ran_ms)
            since = NEVER_MS if deleted else 0
            if erase_all:
                before, garbage = NEVER_MS, 0.0
            plan = NO_EVICTION
            if since != NEVER_MS:
                plan = plan_eviction(self._repository, now_ms, check, garbage)
            unfinished = self._list_unfinished_files(
                needs_space=deleted or disk_space.is_low, erase_all=erase_all, dry_run=dry_run
            )
            criteria = _GarbageCriteria(
                before, garbage, since, plan, droppable, backup_days, unfinished
            )
            run = _CollectionRun(
                self._repository,
                criteria,
                self._is_stopped,
                progress,
                check,
                self._close_old_views,
            )
            if dry_run:
                return run.dry_run_report()
            kept = RetentionCutoffs(
                min(since, now_ms), min(max(since, plan.replaced_since), now_ms)
            )
            record_cutoffs(self._repository, kept)
            disk_space.is_under_pressure = False
            try:
                found = run.collect()
            finally:
                record_eviction(self._repository, plan, now_ms)
            _COLLECTED.write(self._repository, self._wall.now_ms())
            if not erase_all:
                self._repository.run_sweep(self._expire_rows).result()
                for clean_up in self.cleanups:
                    clean_up()
            return found
        finally:
            self._run_lock.release()

    def _list_unfinished_files(
        self, *, needs_space: bool, erase_all: bool, dry_run: bool
    ) -> list[Content]:
        """Return the files whose download may continue, and remove the records of the others."""
        retention_ms = unfinished_downloads.RETENTION_MS
        if erase_all:
            retention_ms = 0  # they may include a purged file
        elif needs_space:
            retention_ms = FULL_DISK_GRACE_MS
        if not dry_run:
            unfinished_downloads.remove_download_records(self._repository, retention_ms)
        return unfinished_downloads.list_unfinished_files(self._repository, retention_ms)

    def _expire_rows(self) -> None:
        """In the writer thread: remove old stored responses, and old or surplus feed rows.

        Neither has a readable time. So the newest row is marked, and once the mark is old enough,
        the rows up to it are removed. A reader of removed feed rows gets a full listing.
        """
        store, now_ms = self._repository.store, self._wall.now_ms()
        newest = store.head().seq
        store.trim_feed(newest - FEED_ROWS)
        marked_ms, seq = _FEED_MARK.read(store) or (0, 0)
        if abs(now_ms - marked_ms) > _FEED_RETENTION_MS:
            store.trim_feed(seq)
            _FEED_MARK.write(store, (now_ms, newest))
        marked_ms, mark = _RESPONSE_MARK.read(store) or (0, b"")
        if abs(now_ms - marked_ms) > stored_responses.RETENTION_MS:
            _RESPONSE_MARK.write(store, (now_ms, store.trim_responses(mark)))


@dataclass(frozen=True, slots=True)
class _GarbageCriteria:
    """The criteria for garbage in one collection."""

    before: int  # chunks touched at or after this time stay; milliseconds since the Unix epoch
    # Minimum fraction of garbage at which a pack is rewritten; 0 to erase all garbage.
    garbage: float
    deleted_since: int  # the chunks of files that were deleted before this time are garbage
    eviction: EvictionPlan  # the replaced versions whose chunks are garbage, too
    droppable: DroppableFiles
    backup_days: int  # see `Store.compact`
    unfinished: list[Content]  # files that are being downloaded; their chunks stay


@dataclass(slots=True)
class _CollectionRun:
    """One garbage collection. It ends early if ``stopped`` is set or ``check`` raises."""

    repository: Repository
    criteria: _GarbageCriteria
    stopped: threading.Event
    progress: Progress
    check: Callable[[], None]
    close_old_views: Callable[[int], None]
    _marking: GarbageMarker = field(init=False)
    _is_precise: bool = field(init=False)
    _marked: Head | None = field(init=False, default=None)
    _absent: dict[bytes, str] = field(init=False, default_factory=dict)
    _began: int = field(init=False, default=0)
    _held_back: str | None = field(init=False, default=None)

    def __post_init__(self) -> None:
        is_small = self._store.sizes().chunks <= _MAX_PRECISE_CHUNKS
        self._is_precise = is_small and not self.criteria.garbage
        self._begin_marking()

    def _begin_marking(self) -> None:
        """Start with nothing marked, and with a new salt."""
        self._marked = None
        self._marking = GarbageMarker(
            self._store,
            randomness.bits(64),
            self._check_stop,
            deleted_since=self.criteria.deleted_since,
            replaced_since=self.criteria.eviction.recent_since,
            evicted=self.criteria.eviction.keys,
            is_awaited=AwaitedHistory(self.repository).includes,
            placement=self.repository.placement,
            droppable=self.criteria.droppable,
            is_precise=self._is_precise,
        )

    @property
    def _store(self) -> Store:
        return self.repository.store

    def dry_run_report(self) -> CollectionResult:
        """Report the garbage without changing anything."""
        self._held_back = self._store.removal_blocker()
        self._mark()
        if self._marking.damage:
            return self._build_result(CompactionResult())
        nodes = sum(len(names) for names in self._unused_node_batches())
        chunks = size = 0
        for dead in self._unused_chunk_batches():
            chunks, size = chunks + len(dead), size + sum(row.stored for row in dead)
        return self._build_result(self._compact(dry_run=True), chunks, size, nodes)

    def collect(self) -> CollectionResult:
        """Mark, sweep and compact."""
        self._held_back = self._store.removal_blocker()
        if self._held_back is not None:
            return self._build_result(CompactionResult())
        nodes = chunks = size = 0
        needs_rounds = not (self.criteria.garbage or self._is_precise)
        for round_number in range(_ERASING_ROUNDS if needs_rounds else 1):
            if round_number:
                if self._held_back or self._marking.damage:
                    break
                del self._marking  # frees its filter before the next one is allocated
                self._begin_marking()
            self._mark()
            self._wait_for_old_readers()
            for names in self._unused_node_batches():
                nodes += self.repository.run_sweep(partial(self._sweep_nodes, names)).result()
            for dead in self._chunk_batches_to_sweep():
                taken = self.repository.run_sweep(partial(self._sweep_chunks, dead)).result()
                chunks, size = chunks + len(taken), size + sum(row.stored for row in taken)
        self._check_stop()
        if not self.criteria.garbage:
            self.repository.run_sweep(self._remove_dropped_nodes).result()
        self.progress("compacting", 0, 0)
        packs = self._compact_and_measure() if self._store.has_clones else self._compact()
        self._held_back = self._held_back or packs.held_back
        if not self.criteria.garbage and UNREADABLE_CHUNKS.all(self._store):
            self._held_back = self._held_back or _UNREADABLE_PACK
        return self._build_result(packs, chunks, size, nodes)

    def _compact(self, *, dry_run: bool = False) -> CompactionResult:
        def goes_on() -> bool:
            self._check_stop()  # must raise, or a purge would be marked complete too early
            return True

        garbage, days = self.criteria.garbage, self.criteria.backup_days
        return self._store.compact(garbage, goes_on, dry_run=dry_run, backup_days=days)

    def _compact_and_measure(self) -> CompactionResult:
        """Report only the space that the disk gained. Ordinary files may still use the blocks."""
        before = self._store.disk_space.measure_free_bytes()
        packs = self._compact()
        gained = self._store.disk_space.measure_free_bytes() - before if packs.freed_bytes else 0
        return replace(packs, freed_bytes=max(0, min(gained, packs.freed_bytes)))

    def _build_result(
        self, packs: CompactionResult, chunks: int = 0, size: int = 0, nodes: int = 0
    ) -> CollectionResult:
        with self.repository.view() as view:
            live_entries = view.count()
        return CollectionResult(
            versions=self._marking.versions,
            live_entries=live_entries,
            chunks=chunks,
            nodes=nodes,
            chunk_bytes=size,
            freed_bytes=packs.freed_bytes,
            packs=packs.packs,
            held_back=self._held_back or self._marking.damage,
            has_clones=self._store.has_clones,
        )

    def _check_stop(self) -> None:
        self.check()
        if self.stopped.is_set():
            raise UnavailableError("this node is shutting down; the rest is collected next time")

    # Marking

    def _mark(self) -> None:
        self.progress("marking", 0, 0)
        self._store.flush()
        for content in self.criteria.unfinished:
            self._marking.add_unfinished_file(content)
        self._mark_current_trees()
        # After the trees, because a purge lists the content before it removes the records.
        for held in HELD_CONTENT.all(self.repository).values():
            for content in chain.from_iterable(held.values()):
                self._marking.add_unfinished_file(content)
        self._began = self._marked.seq if self._marked is not None else 0
        self._mark_current_trees()

    def _mark_current_trees(self) -> None:
        """Mark everything that the current trees, snapshots and forks refer to."""
        with self.repository.view() as view:
            if view.head != self._marked:
                self._marking.add_head_tree(view.head.root)
                self._marking.add_head_tree(view.head.tombstone_root)
                self._absent = retained_roots(self.repository)
                self._marked = view.head
        # The tree of a snapshot may arrive from a peer without a change of the head.
        whole = COMPLETE_TREES.all(self.repository) if self._absent else {}
        for root, name in list(self._absent.items()):
            was_sound = self._marking.damage is None
            if self._marking.add_snapshot_tree(root, name):
                del self._absent[root]
            elif root.hex() in whole:
                self._marking.record_missing_root(name)
            if was_sound and self._marking.damage is not None:
                self.repository.mark_tree_damaged(root)

    # Sweeping

    def _wait_for_old_readers(self) -> None:
        """Wait for views opened before the first marking, since their trees may be unmarked."""
        for _ in range(_OLD_READERS_S * 10):
            self.check()
            if not self._has_old_readers() or self.stopped.wait(0.1):
                return

    def _has_old_readers(self) -> bool:
        self.close_old_views(self._began)
        oldest = self._store.pins.oldest()
        return oldest is not None and oldest < self._began

    def _may_sweep(self) -> bool:
        """In the writer thread: mark the latest changes; return whether sweeping is allowed."""
        self._mark_current_trees()
        if self._has_old_readers():
            self._held_back = (
                "an older state is still being read; the next collection removes the "
                "remaining garbage"
            )
            return False
        if not self.criteria.droppable.is_valid_for(self.repository.placement.digest):
            self._held_back = _PLACEMENT_CHANGED
            return False
        return self._marking.damage is None

    def _unused_node_batches(self) -> Iterator[list[bytes]]:
        after = b""
        while names := self._store.node_names(after, _STEP):
            self._check_stop()
            after = names[-1]
            if dead := self._find_unused_nodes(names):
                yield dead

    def _find_unused_nodes(self, names: list[bytes]) -> list[bytes]:
        # A later commit removes recently dropped nodes, once no view needs them.
        waiting = self.repository.dropped_nodes
        return [n for n in names if n not in self._marking.nodes and n not in waiting]

    def _sweep_nodes(self, names: list[bytes]) -> int:
        """In the writer thread: sweep those nodes that are still unused."""
        if not self._may_sweep():
            return 0
        dead = self._find_unused_nodes(names)
        self._store.sweep(dead, (), 0)
        return len(dead)

    def _unused_chunk_batches(self) -> Iterator[list[ChunkRow]]:
        after, done, total = b"", 0, self._store.sizes().chunks
        while rows := self._store.chunk_rows(after, _STEP):
            self._check_stop()
            after, done = rows[-1].id, done + len(rows)
            self.progress("sweeping", done, max(done, total))
            yield self._find_unused_chunks(rows)

    def _chunk_batches_to_sweep(self) -> Iterator[list[ChunkRow]]:
        for dead in filter(None, self._unused_chunk_batches()):
            yield from batched(dead, _FULL_DISK_STEP if self._store.disk_space.is_low else _STEP)

    def _find_unused_chunks(self, rows: list[ChunkRow]) -> list[ChunkRow]:
        marked, before = self._marking.chunks, self.criteria.before
        droppable = self._marking.droppable_chunks if self.criteria.droppable else ()
        return [
            row
            for row in rows
            if (row.touched < before or row.id in droppable) and row.id not in marked
        ]

    def _sweep_chunks(self, rows: list[ChunkRow]) -> list[ChunkRow]:
        """In the writer thread: sweep those chunks that are still unused."""
        if not self._may_sweep():
            return []
        dead, droppable = self._find_unused_chunks(rows), self.criteria.droppable
        # A client must upload a dropped chunk again, even if it was reported as stored.
        before, permit = (NEVER_MS, droppable.permit) if droppable else (self.criteria.before, b"")
        if not droppable:  # a dropped chunk is still in use, on other nodes
            self.repository.collected_chunks.extend([row.id for row in dead])
        if self._store.sweep((), [row.id for row in dead], before, permit):
            return dead
        self._held_back = _PLACEMENT_CHANGED
        return []

    def _remove_dropped_nodes(self) -> None:
        """In the writer thread: remove the tree nodes that the next commit would remove."""
        head = self._store.head()
        self._store.commit(Commit(head, head))
