"""Defines the interface of a store and the records that it uses.

A store holds:

- immutable chunks and tree nodes, by hash;
- one *head*, which identifies the current trees;
- the *feed* of changes that led to that head;
- the paths in conflict;
- *notes*, which are small local records that do not replicate, such as peer connections, cursors
  and settings.

Every implementation passes ``tests/storage/test_store_contract.py``.
"""

import threading
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import takewhile
from typing import Final, Protocol

import msgspec

from aeorsync.node.storage.store.disk_space import StorageSpace
from aeorsync.node.storage.store.local_records import (
    DECIMAL,
    FLAG,
    RAW,
    LocalRecord,
    LocalRecordMap,
    LocalRecordStore,
    msgpack_encoding,
)
from aeorsync.runtime import randomness

OLDEST = 0
"""The creation seq (`Commit.nodes`) of tree nodes that no commit of this store created."""


MAINTENANCE_NOTES = "care"
"""Namespace of the local records about maintenance: what is due, and when it last ran."""
HAS_FUTURE_STAMPS = LocalRecord(MAINTENANCE_NOTES, "ahead", FLAG)
"""Local flag that versions with future stamps may exist."""
EVICTION_PERMIT = LocalRecord(MAINTENANCE_NOTES, "permit", RAW)
"""The local record that identifies the one garbage collection allowed to evict other nodes'
content."""
PACKS_MISSING_SINCE = LocalRecord(MAINTENANCE_NOTES, "missing", DECIMAL)
"""The local record of when a store was opened without some of its packs and may lack any chunk.

It is removed once all chunks that files need are present again."""
LOST_CHUNKS = LocalRecordMap("lost chunks", DECIMAL)
"""The local records that name damaged chunks; see `storage.content.files`."""
UNREADABLE_CHUNKS = LocalRecordMap("unread chunks", RAW)
"""The local records with the pack positions of chunks that could not be read intact."""
FULL_DISK_GRACE_MS = 15 * 60_000
"""How long garbage collection spares a touched chunk while the disk is full."""
MAX_RESPONSE_BYTES = 64 << 20
"""Maximum bytes of stored responses (`Commit.responses`). The oldest are removed first."""
BACKUP_DAYS = 7
"""How long a shared store keeps removed chunks in its bucket, for backups of its database."""
RESPONSE_OVERHEAD = 128
"""Overhead in bytes that is counted for each stored response."""
TOUCH_MS = 12 * 3_600_000
"""A chunk touched within this time is not touched again, which saves writes."""


type ChunkPosition = tuple[int, int, bytes, int]
"""The location of a durable chunk (pack number, offset, id) and its stored size in bytes."""
BEFORE_ALL: Final[ChunkPosition] = (0, 0, b"", 0)


EPOCHS: Final = LocalRecord("database", "epochs", msgpack_encoding(list[tuple[int, int]]))
MAX_EPOCHS: Final = 10_000
"""Epochs whose cursors stay valid; a peer with an older cursor lists everything again."""


class StoredChunk(msgspec.Struct, frozen=True, gc=False):
    """A chunk as it is stored and sent."""

    id: bytes  # BLAKE3-256 of `chunk:` and the plain bytes
    codec: int  # 0 plain, 1 zstd
    size: int  # plain size in bytes, at most `core.chunks.chunking.MAX_CHUNK`
    data: bytes | memoryview


class Head(msgspec.Struct, frozen=True, array_like=True):
    """The current replicated state; each commit replaces it as a whole."""

    root: bytes  # root of the tree of live entries
    tombstone_root: bytes  # root of the tree of tombstones
    seq: int  # number of the last change in the feed
    stamp: int  # last hybrid logical stamp issued or seen
    incarnation: int  # first half of every dot this database makes; random, never reused
    n: int  # second half of the last dot made
    node: int  # this node's id, 1 to 2**53 - 1


class ChunkRow(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A chunk's row in the index."""

    id: bytes
    stored: int  # stored size in bytes
    size: int  # plain size in bytes
    # When the chunk was last put or touched (`Store.touch`); milliseconds since the Unix epoch, up
    # to `TOUCH_MS` too early.
    touched: int


class Change(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One row of the feed."""

    seq: int  # 1, 2, 3, ... without gaps.
    key: bytes  # tree key of the path (`core.paths.to_key`)
    was: int  # `core.versions.Kind` before, 0 when the path did not exist
    now: int  # kind after, 0 when the path does not exist any more
    # Node id of the peer that sent exactly this state; 0 when it was made on this node.
    via: int = 0


class Commit(msgspec.Struct, frozen=True):
    """Everything that `Store.commit` writes in one transaction."""

    before: Head  # the head this was built on
    after: Head
    # Tree nodes by id. New nodes get `after.seq` as their creation seq.
    nodes: dict[bytes, bytes] = msgspec.field(default_factory=dict)
    dropped: Collection[bytes] = ()  # ids of tree nodes that `before` needs and `after` does not
    changes: Sequence[Change] = ()  # feed rows, ascending, ending at `after.seq`
    # Keys that entered (True) or left (False) conflict.
    conflicts: dict[bytes, bool] = msgspec.field(default_factory=dict)
    # Responses to the requests that this commit executes, by name. They are stored for clients
    # that retry. See `Store.stored_responses`.
    responses: dict[bytes, bytes] = msgspec.field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class StoreSizes:
    """Approximate sizes for display and metrics.

    ``chunks`` and ``conflicts`` are counts. The other fields are in bytes.
    """

    chunks: int
    chunk_bytes: int
    metadata_bytes: int
    conflicts: int = 0
    cloned_bytes: int = 0  # the part of `chunk_bytes` that was cloned from ordinary files


@dataclass(frozen=True, slots=True)
class CompactionResult:
    """The result of `Store.compact`, or the predicted result in a dry run."""

    packs: int = 0  # files that were rewritten or removed
    moved_bytes: int = 0  # bytes of chunks still in use that were copied to another pack
    freed_bytes: int = 0  # bytes returned to the file system
    damaged: tuple[bytes, ...] = ()  # chunks that were found damaged and quarantined
    held_back: str | None = None  # why garbage remains in packs that were due for rewriting


class OpenFile(Protocol):
    """A file that is open for as long as anything refers to this object."""

    @property
    def descriptor(self) -> int:
        """Its descriptor."""


class ChunkRange(msgspec.Struct, frozen=True, gc=False):
    """The byte range in a file that holds a stored chunk."""

    file: OpenFile
    at: int  # offset of the first byte
    stored: int  # stored size in bytes
    size: int  # plain size in bytes
    codec: int  # 0 plain, 1 zstd


class Store(LocalRecordStore, Protocol):
    """Stores chunks, tree nodes, one head and its feed.

    All methods are blocking and thread-safe.
    """

    is_shared: bool  # whether other processes may write to it as well
    # Increases after this process has written `LOST_CHUNKS` records. Unused in a shared store.
    loss_count: int

    @property
    def has_clones(self) -> bool:
        """Whether chunks may share their disk blocks with ordinary files. Never blocks."""

    @property
    def is_rejecting_writes(self) -> bool:
        """Whether writes are refused, because the disk failed to store one. Never blocks."""

    @property
    def copy_warning(self) -> str | None:
        """A warning about another copy of this store that uses the same location, or None.

        The warning says what to do. Until that is done, `removal_blocker` blocks all removals.
        Never blocks.
        """

    @property
    def epochs(self) -> list[tuple[int, int]]:
        """The epochs of this store in order, as random identifiers with their first ``seq``.

        A new epoch begins whenever the store may have been replaced by an older copy of itself.
        """

    def begin_run(self) -> None:
        """Start using the store and begin a new epoch. Must be the first call."""

    @property
    def disk_space(self) -> StorageSpace:
        """The free disk space available for new files."""

    @property
    def pins(self) -> ViewPins:
        """The open views, whose tree nodes must be retained."""

    def head(self) -> Head:
        """Return the current head, as far as this process knows."""

    def refresh_head(self) -> bool:
        """Load the newest head, and return whether it has changed."""

    def write_lock(self) -> AbstractContextManager[None]:
        """Acquire the write lock and load the newest head.

        No other process can commit until the block ends. Only one thread at a time may take the
        lock. The first `commit` or `sweep` releases it.
        """

    @property
    def own_incarnation(self) -> int | None:
        """The head's incarnation if it began after this store was opened, otherwise None.

        If None, the store may be an older copy of itself, whose next dots were already issued.
        """

    def put_chunks(self, chunks: Sequence[StoredChunk], *, are_missing: bool = False) -> None:
        """Add chunks. Chunks that are already stored are unchanged.

        The chunks are readable once this method returns, and durable once a later `commit` or
        `flush` returns. The data may be a view into the caller's memory, and the store keeps no
        reference to it. The caller has verified each chunk against its id.

        ``are_missing`` means that `touch` has just reported all the chunks as missing and that
        none is listed twice. They are then not looked up again.
        """

    def missing(self, ids: Collection[bytes]) -> set[bytes]:
        """Return those chunks that the store does not hold."""

    def touch(self, ids: Collection[bytes]) -> set[bytes]:
        """Protect chunks from garbage collection temporarily, and return the missing ones.

        Call this before depending on chunks, either to let a client skip uploading them or for a
        commit. With a shared store, a commit makes only those chunks durable that its operations
        touched or put.
        """

    def pin(self, ids: Collection[bytes]) -> set[bytes]:
        """Like `touch`, but also make the stored chunks and their touch times durable."""

    def release_chunks(self, ids: Collection[bytes]) -> None:
        """Allow garbage collection to remove these chunks immediately if no file uses them.

        A pull calls this for a partly downloaded file that does not fit on the disk.
        """

    def chunk_sizes(self, ids: Collection[bytes]) -> dict[bytes, int]:
        """Return the plain size in bytes of each stored chunk, as given to `put_chunks`."""

    def ranges(self, ids: Collection[bytes]) -> dict[bytes, ChunkRange]:
        """Return the file ranges of stored chunks, omitting chunks that are not in files.

        Nothing is verified. A file may be truncated, but never has different bytes in a returned
        range.
        """

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """Return unverified chunks in the requested order, omitting missing ones.

        Quarantines chunks that are in the index but cannot be read.
        """

    def peek(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """Return the same as `chunks`, but quarantine nothing."""

    def quarantine(self, ids: Collection[bytes]) -> None:
        """Remove damaged chunks from the index, so that intact copies can replace them.

        Intact chunks remain, because they may have been uploaded since they were found missing.
        Each other chunk gets an empty `LOST_CHUNKS` record, named by its id in hex. Durable on
        return.
        """

    def node(self, name: bytes, following: Collection[bytes] = ()) -> bytes:
        """Return the bytes of a tree node. ``following`` lists the nodes to be read next.

        Raises `CorruptError` if the node is not stored.
        """

    def put_nodes(self, nodes: dict[bytes, bytes]) -> None:
        """Add tree nodes that no commit created, such as those from a peer; durable on return.

        The nodes belong to past trees, so their creation seq is `OLDEST`.
        """

    def missing_nodes(self, names: Collection[bytes]) -> set[bytes]:
        """Return those tree nodes that the store does not hold."""

    def retain_nodes_up_to(self, seq: int | None) -> None:
        """Make `commit` retain dropped nodes created at or before ``seq``. Durable on return.

        With None, as in a new store, no nodes are retained. Nodes retained earlier may remain
        until `sweep` removes them.
        """

    def node_names(self, after: bytes, limit: int) -> list[bytes]:
        """Return ids of held tree nodes, ascending, greater than ``after``."""

    def chunk_rows(self, after: bytes, limit: int) -> list[ChunkRow]:
        """Return the index rows of durable chunks, by ascending id, greater than ``after``."""

    def chunk_positions(self, after: ChunkPosition, limit: int) -> list[ChunkPosition]:
        """Return durable chunks in storage order, after ``after``."""

    def removal_blocker(self) -> str | None:
        """Return the reason why nothing may be removed now, or None if garbage may be removed.

        The chunk location may be in use by a copy of this store, or may be missing.
        """

    def sweep(
        self, nodes: Collection[bytes], chunks: Collection[bytes], before: int, permit: bytes = b""
    ) -> bool:
        """Atomically remove these nodes and chunks from the index; durable on return.

        Chunks touched at or after ``before`` (milliseconds since the Unix epoch) are kept. Returns
        False, and removes nothing, if ``permit`` is given and differs from the `EVICTION_PERMIT`
        record.
        """

    def compact(
        self,
        garbage: float,
        should_continue: Callable[[], bool],
        *,
        dry_run: bool = False,
        backup_days: int = BACKUP_DAYS,
    ) -> CompactionResult:
        """Reclaim the disk space of removed chunks. A crash leaves only garbage.

        A pack is rewritten if at least the fraction ``garbage`` (0 to 1) of it is garbage. With 0,
        no file on this machine retains any removed data afterward. ``should_continue`` is called
        every few MiB, and compaction stops early when it returns False. ``backup_days`` is the
        maximum age of a database backup whose chunks must remain in a bucket. It does not apply to
        a data folder, which holds both database and chunks.
        """

    def retry_quarantined(self, ids: Collection[bytes]) -> set[bytes]:
        """Reread quarantined chunks at their old locations, and restore the intact ones.

        A disk, cable or mount may have failed only temporarily.

        Returns the members of ``ids`` that were verified and restored. Durable on return.
        """

    def recover_from_packs(self, ids: Collection[bytes]) -> set[bytes]:
        """Search all packs for chunks that the index has lost, and reindex them.

        Returns the members of ``ids`` that were found and verified. Durable on return.
        """

    def trim_responses(self, mark: bytes) -> bytes:
        """Remove the stored responses up to a mark, and return the mark of the newest one left.

        A mark is the random nonce in a response's first 12 bytes, or empty if there is none. An
        unknown mark removes nothing.
        """

    def trim_feed(self, upto: int) -> None:
        """Remove feed rows with ``seq`` <= ``upto``, and the roots recorded before it."""

    def commit(self, commit: Commit) -> Collection[bytes]:
        """Atomically publish a new head with everything in ``commit``; durable on return.

        Every chunk added before this call is durable when it returns. Dropped tree nodes are
        removed by a later commit, once no open view needs them.

        Returns the ids of the tree nodes that were removed. Raises `StaleError`, without changing
        anything, if ``commit.before`` is not the current head. Raises `UnavailableError`, leaving
        the head unchanged, if a write fails. After a failed fsync of chunks, the store rejects all
        writes until the disk can store data durably again.
        """

    def flush(self) -> None:
        """Make every chunk put so far durable, without a new head."""

    def changes(self, after: int, limit: int) -> list[Change]:
        """Return feed rows with ``seq`` > ``after``, ascending, at most ``limit``."""

    def first_seq(self) -> int:
        """Return the ``seq`` of the oldest feed row; one past the head's when there is none."""

    def seq_of_root(self, root: bytes) -> int | None:
        """Return the ``seq`` of the latest head with this live root; None if it is not known."""

    def conflicts(self, after: bytes, limit: int) -> list[bytes]:
        """Return keys in conflict, ascending, greater than ``after``."""

    def stored_responses(self, names: Collection[bytes]) -> dict[bytes, bytes]:
        """Return the responses that commits stored under these names.

        A response is evicted once more than `MAX_RESPONSE_BYTES` bytes of newer responses have
        been stored.
        """

    def sizes(self) -> StoreSizes:
        """Return the store's totals. A shared store scans its rows for them."""

    def check_metadata(self, *, repair: bool) -> list[tuple[str, str]]:
        """Check the store's metadata, and return a kind and a description for each problem.

        With ``repair``, repairable problems are fixed and only the others are returned. Raises
        `CorruptError` if the metadata becomes unreadable.
        """

    def close(self) -> None:
        """Flush and close all files; no method may be called afterwards."""


class ViewPins:
    """Counts the readers of each head of a store. Thread-safe.

    Nodes that a commit replaced are removed by a later commit, once no reader has a head that
    needs them.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._readers: dict[int, int] = {}  # open views of each head, by its seq
        self._dropped: dict[bytes, int] = {}  # first seq at which each node is not needed

    def acquire(self, head: Callable[[], Head]) -> Head:
        """Pin the current head and return it."""
        with self._lock:
            current = head()
            self._readers[current.seq] = self._readers.get(current.seq, 0) + 1
            return current

    def release(self, seq: int) -> None:
        """Undo one `acquire`."""
        with self._lock:
            self._readers[seq] -= 1
            if not self._readers[seq]:
                del self._readers[seq]

    def oldest(self) -> int | None:
        """Return the ``seq`` of the oldest head that is being read; None when none is."""
        with self._lock:
            return min(self._readers, default=None)

    def removable_nodes(self, commit: Commit) -> list[bytes]:
        """Return the nodes that a commit may remove: dropped earlier, and needed by no reader."""
        with self._lock:
            for name in commit.nodes:
                self._dropped.pop(name, None)
            oldest = min(self._readers, default=None)
            if oldest is None:
                return list(self._dropped)
            # Nodes are in drop order, so stop early: a reader may be pinning very many.
            old = takewhile(lambda item: item[1] <= oldest, self._dropped.items())
            return [name for name, _ in old]

    def dropped_nodes(self) -> list[bytes]:
        """Return dropped nodes that are still stored; they can go once all views are closed."""
        with self._lock:
            return list(self._dropped)

    def record_commit(self, commit: Commit, removed: list[bytes]) -> None:
        """Record a commit that is now durable, and which nodes it removed."""
        with self._lock:
            for name in removed:
                self._dropped.pop(name, None)
            self._dropped.update(dict.fromkeys(commit.dropped, dropped_at(commit)))


def dropped_at(commit: Commit) -> int:
    """Return the first seq at which no reader needs the nodes that a commit dropped.

    A commit that only removes tombstones keeps the seq of the previous head. Using seq + 1 ensures
    that readers of the previous head are not mistaken for readers of the new head.
    """
    return max(commit.after.seq, commit.before.seq + 1)


def begin_epoch(store: LocalRecordStore, seq: int) -> list[tuple[int, int]]:
    """Record a new epoch after ``seq``. Return all epochs in order, with their first seq."""
    epochs = [*known_epochs(store)[-MAX_EPOCHS:], (new_epoch(), seq + 1)]
    EPOCHS.write(store, epochs)
    return epochs


def known_epochs(store: LocalRecordStore) -> list[tuple[int, int]]:
    """Return all recorded epochs, in order, each with its first ``seq``."""
    return EPOCHS.read(store) or []


def last_seq_of_epoch(epochs: list[tuple[int, int]], head: Head, epoch: int) -> int:
    """Return the last ``seq`` that was issued in an epoch, or -1 for an unknown epoch."""
    ends = [first - 1 for _, first in epochs[1:]] + [head.seq]
    return dict(zip(dict(epochs), ends, strict=True)).get(epoch, -1)


def new_epoch() -> int:
    """Return a random epoch id from 1 to 2**63 - 1."""
    return randomness.nonzero(63)
