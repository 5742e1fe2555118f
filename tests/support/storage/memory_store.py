"""A minimal in-memory store for tests that need no disk."""

import threading
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager, nullcontext

from aeorsync.errors import CorruptError, StaleError
from aeorsync.node.storage.store.base import (
    BACKUP_DAYS,
    EPOCHS,
    EVICTION_PERMIT,
    FULL_DISK_GRACE_MS,
    LOST_CHUNKS,
    MAX_RESPONSE_BYTES,
    OLDEST,
    RESPONSE_OVERHEAD,
    Change,
    ChunkPosition,
    ChunkRange,
    ChunkRow,
    Commit,
    CompactionResult,
    Head,
    StoredChunk,
    StoreSizes,
    ViewPins,
    begin_epoch,
    known_epochs,
)
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.store.disk_space import StorageSpace
from aeorsync.node.storage.store.movable import MovableStoreState
from aeorsync.runtime.clock import SystemClock, WallClock


class MemoryStore:
    """See `storage.store.base.Store`. Nothing survives the process."""

    is_shared = False
    has_clones = False
    loss_count = 0
    copy_warning = None
    epochs: list[tuple[int, int]]

    def __init__(self, head: Head, wall: WallClock | None = None) -> None:
        self.disk_space = StorageSpace()
        self.pins = ViewPins()
        self._lock = threading.Lock()
        self._head = head
        self.own_incarnation: int | None = None
        self._wall = wall or SystemClock()
        self._chunks: dict[bytes, StoredChunk] = {}
        self._touched: dict[bytes, int] = {}
        self._nodes: dict[bytes, bytes] = {}
        self._node_seqs: dict[bytes, int] = {}
        self._kept = -1
        self._feed: list[Change] = []
        self._roots: dict[bytes, int] = {head.root: head.seq}
        self._conflicts: set[bytes] = set()
        self._records: dict[str, dict[str, bytes]] = {}
        self._responses: dict[bytes, bytes] = {}

    def head(self) -> Head:
        return self._head

    def begin_run(self) -> None:
        self.epochs = begin_epoch(self, self._head.seq)

    def refresh_head(self) -> bool:
        return False

    def write_lock(self) -> AbstractContextManager[None]:
        return nullcontext()

    def put_chunks(self, chunks: Sequence[StoredChunk], *, are_missing: bool = False) -> None:
        del are_missing
        with self._lock:
            for chunk in chunks:
                owned = StoredChunk(chunk.id, chunk.codec, chunk.size, bytes(chunk.data))
                self._chunks.setdefault(chunk.id, owned)
                self._touched[chunk.id] = self._wall.now_ms()

    def missing(self, ids: Collection[bytes]) -> set[bytes]:
        return {name for name in ids if name not in self._chunks}

    def touch(self, ids: Collection[bytes]) -> set[bytes]:
        with self._lock:
            self._touched.update((name, self._wall.now_ms()) for name in ids)
            return self.missing(ids)

    def pin(self, ids: Collection[bytes]) -> set[bytes]:
        return self.touch(ids)

    def release_chunks(self, ids: Collection[bytes]) -> None:
        with self._lock:
            self._touched.update(dict.fromkeys(ids, self._wall.now_ms() - FULL_DISK_GRACE_MS - 1))

    def chunk_sizes(self, ids: Collection[bytes]) -> dict[bytes, int]:
        return {name: self._chunks[name].size for name in ids if name in self._chunks}

    def ranges(self, ids: Collection[bytes]) -> dict[bytes, ChunkRange]:
        del ids
        return {}

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        return [self._chunks[name] for name in ids if name in self._chunks]

    def peek(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        return self.chunks(ids)

    def quarantine(self, ids: Collection[bytes]) -> None:
        with self._lock:
            for name in ids:
                if any(map(is_intact, self.peek([name]))):
                    continue
                self._chunks.pop(name, None)
                self._records.setdefault(LOST_CHUNKS.space, {})[name.hex()] = b""
                self.loss_count += 1

    def node(self, name: bytes, following: Collection[bytes] = ()) -> bytes:
        del following
        try:
            return self._nodes[name]
        except KeyError:
            raise CorruptError(f"tree node {name.hex()} is missing") from None

    def put_nodes(self, nodes: dict[bytes, bytes]) -> None:
        with self._lock:
            self._add_nodes(nodes, OLDEST)

    def missing_nodes(self, names: Collection[bytes]) -> set[bytes]:
        return {name for name in names if name not in self._nodes}

    def retain_nodes_up_to(self, seq: int | None) -> None:
        self._kept = -1 if seq is None else seq

    def node_names(self, after: bytes, limit: int) -> list[bytes]:
        return sorted(name for name in self._nodes if name > after)[:limit]

    def chunk_rows(self, after: bytes, limit: int) -> list[ChunkRow]:
        names = sorted(name for name in self._chunks if name > after)[:limit]
        return [
            ChunkRow(name, len(chunk.data), chunk.size, self._touched[name])
            for name, chunk in ((name, self._chunks[name]) for name in names)
        ]

    def removal_blocker(self) -> None:
        pass

    def sweep(
        self, nodes: Collection[bytes], chunks: Collection[bytes], before: int, permit: bytes = b""
    ) -> bool:
        with self._lock:
            if permit and EVICTION_PERMIT.read(self) != permit:
                return False
            for name in nodes:
                self._drop_node(name)
            for name in chunks:
                if self._touched.get(name, 0) < before:
                    self._chunks.pop(name, None)
        return True

    def compact(
        self,
        garbage: float,
        should_continue: Callable[[], bool],
        *,
        dry_run: bool = False,
        backup_days: int = BACKUP_DAYS,
    ) -> CompactionResult:
        """Do nothing; there are no files."""
        del garbage, should_continue, dry_run, backup_days
        return CompactionResult()

    def retry_quarantined(self, ids: Collection[bytes]) -> set[bytes]:
        del ids
        return set()

    def recover_from_packs(self, ids: Collection[bytes]) -> set[bytes]:
        return {name for name in ids if name in self._chunks}

    def trim_responses(self, mark: bytes) -> bytes:
        with self._lock:
            marks = [value[:12] for value in self._responses.values()]
            if mark in marks:
                self._responses = dict([*self._responses.items()][marks.index(mark) + 1 :])
            return marks[-1] if self._responses else b""

    def trim_feed(self, upto: int) -> None:
        with self._lock:
            self._feed = [change for change in self._feed if change.seq > upto]
            self._roots = {root: seq for root, seq in self._roots.items() if seq >= upto}

    def commit(self, commit: Commit) -> Collection[bytes]:
        with self._lock:
            if commit.before != self._head:
                raise StaleError("the head moved since this commit was prepared")
            removed = self.pins.removable_nodes(commit)
            for name in removed:
                if self._node_seqs.get(name, 0) > self._kept:
                    self._drop_node(name)
            self._add_nodes(commit.nodes, commit.after.seq)
            self._feed.extend(commit.changes)
            self._roots[commit.after.root] = commit.after.seq
            for key, is_conflict in commit.conflicts.items():
                (self._conflicts.add if is_conflict else self._conflicts.discard)(key)
            for name, response in commit.responses.items():
                self._responses.pop(name, None)
                self._responses[name] = response
            while (
                sum(RESPONSE_OVERHEAD + len(one) for one in self._responses.values())
                > MAX_RESPONSE_BYTES
            ):
                del self._responses[next(iter(self._responses))]
            if commit.after.incarnation != commit.before.incarnation:
                self.own_incarnation = commit.after.incarnation
            self._head = commit.after
            self.pins.record_commit(commit, removed)
            return removed

    def flush(self) -> None:
        pass

    def changes(self, after: int, limit: int) -> list[Change]:
        return [change for change in self._feed if change.seq > after][:limit]

    def first_seq(self) -> int:
        return self._feed[0].seq if self._feed else self._head.seq + 1

    def seq_of_root(self, root: bytes) -> int | None:
        return self._roots.get(root)

    def conflicts(self, after: bytes, limit: int) -> list[bytes]:
        return sorted(key for key in self._conflicts if key > after)[:limit]

    def stored_responses(self, names: Collection[bytes]) -> dict[bytes, bytes]:
        return {name: self._responses[name] for name in names if name in self._responses}

    def get_record(self, space: str, name: str) -> bytes | None:
        return self._records.get(space, {}).get(name)

    def list_records(self, space: str) -> dict[str, bytes]:
        return dict(self._records.get(space, {}))

    def set_record(self, space: str, name: str, value: bytes | None) -> None:
        with self._lock:
            if value is None:
                self._records.get(space, {}).pop(name, None)
            else:
                self._records.setdefault(space, {})[name] = value

    def other_process_urls(self) -> list[str]:
        return []

    def chunk_positions(self, after: ChunkPosition, limit: int) -> list[ChunkPosition]:
        return [(0, 0, row.id, row.stored) for row in self.chunk_rows(after[2], limit)]

    def nodes(self, after: bytes, limit: int) -> dict[bytes, bytes]:
        return {name: self._nodes[name] for name in self.node_names(after, limit)}

    def metadata(self) -> MovableStoreState:
        notes = {
            (space, name): one
            for space in self._records
            for name, one in self.list_records(space).items()
        }
        notes.pop(EPOCHS.key, None)
        conflicts, responses = sorted(self._conflicts), dict(self._responses)
        return MovableStoreState(
            self._head, known_epochs(self), self._kept, conflicts, notes, responses
        )

    def replace_metadata(self, metadata: MovableStoreState) -> None:
        with self._lock:
            self._head, self._kept, self.own_incarnation = metadata.head, metadata.kept, None
            self._feed, self._roots = [], {metadata.head.root: metadata.head.seq}
            self._conflicts, self._responses = set(metadata.conflicts), dict(metadata.responses)
            self._records = {}
        for name, value in metadata.notes.items():
            self.set_record(*name, value)
        EPOCHS.write(self, metadata.epochs)

    def sizes(self) -> StoreSizes:
        return StoreSizes(
            chunks=len(self._chunks),
            chunk_bytes=sum(len(chunk.data) for chunk in self._chunks.values()),
            metadata_bytes=sum(map(len, self._nodes.values())),
            conflicts=len(self._conflicts),
        )

    def check_metadata(self, *, repair: bool) -> list[tuple[str, str]]:
        del repair
        return []

    def close(self) -> None:
        pass

    def _add_nodes(self, nodes: dict[bytes, bytes], seq: int) -> None:
        for name, body in nodes.items():
            self._nodes.setdefault(name, body)
            self._node_seqs.setdefault(name, seq)

    def _drop_node(self, name: bytes) -> None:
        self._nodes.pop(name, None)
        self._node_seqs.pop(name, None)
