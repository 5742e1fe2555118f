"""The interface of a store, and the records that pass through it.

A store keeps immutable chunks and tree nodes by hash, one *head* that names the current trees,
the *feed* of changes that led there, the paths in conflict, and *notes*: small local records
(links, cursors, settings) that are not replicated.

Every implementation passes ``tests/storage/test_store_contract.py``.
"""

import threading
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import takewhile
from typing import Final, Protocol, TypeAlias

import msgspec

from aeorsync.runtime import randomness
from aeorsync.storage.store.disk_space import Room
from aeorsync.storage.store.notes import DECIMAL, FLAG, RAW, Note, Notes, NoteStore, packed

OLDEST = 0
"""Birth (`Commit.nodes`) of tree nodes that no commit of this store made."""


CARE = "care"
"""Space of the local records about maintenance: what is due, and when it last ran."""
AHEAD = Note(CARE, "ahead", FLAG)
"""The local record that says that versions may have stamps from the future."""
PERMIT = Note(CARE, "permit", RAW)
"""The local record that names the one garbage collection which may drop what other nodes keep."""
MISSING = Note(CARE, "missing", DECIMAL)
"""The local record of a store that was opened without some of its packs, since when it may lack
anything; removed once all is here again that files need."""
LOST = Notes("lost chunks", DECIMAL)
"""The local records that name damaged chunks; see `storage.content.files`."""
UNREAD = Notes("unread chunks", RAW)
"""The local records with the pack positions of chunks that could not be read intact."""
SHORT_MS = 15 * 60_000
"""How long garbage collection spares a touched chunk while the disk is full."""
MAX_ANSWERS = 64 << 20
"""Bytes of kept answers (`Commit.answers`); beyond it, the oldest are removed."""
BACKUP_DAYS = 7
"""How long a shared store keeps removed chunks in its bucket, for backups of its database."""
ANSWER_COST = 128
"""Bytes that each kept answer counts for in addition to its own."""
TOUCH_MS = 12 * 3_600_000
"""A chunk touched within this time is not touched again, which saves writes."""


Place: TypeAlias = tuple[int, int, bytes, int]
"""Where a durable chunk is: number of its pack, offset, id; then its stored size in bytes."""
BEFORE_ALL: Final[Place] = (0, 0, b"", 0)


EPOCHS: Final = Note("database", "epochs", packed(list[tuple[int, int]]))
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
    graves: bytes  # root of the tree of tombstones
    seq: int  # number of the last change in the feed
    stamp: int  # last hybrid logical stamp given out or seen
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
    # Tree nodes by id; those the store does not hold yet are born at `after.seq`.
    nodes: dict[bytes, bytes] = msgspec.field(default_factory=dict)
    dropped: Collection[bytes] = ()  # ids of tree nodes that `before` needs and `after` does not
    changes: Sequence[Change] = ()  # feed rows, ascending, ending at `after.seq`
    # Keys that entered (True) or left (False) conflict.
    conflicts: dict[bytes, bool] = msgspec.field(default_factory=dict)
    # Answers to the requests that this commit carries out, by name, kept for clients that repeat a
    # request; see `Store.answers`.
    answers: dict[bytes, bytes] = msgspec.field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class StoreSizes:
    """Approximate sizes for people and metrics; bytes, but ``chunks`` and ``conflicts`` count."""

    chunks: int
    chunk_bytes: int
    metadata_bytes: int
    conflicts: int = 0


@dataclass(frozen=True, slots=True)
class Compacted:
    """What `Store.compact` did, or would do in a dry run."""

    packs: int = 0  # files that were rewritten or removed
    moved_bytes: int = 0  # bytes of chunks still in use that were copied to another pack
    freed_bytes: int = 0  # bytes given back to the file system
    damaged: tuple[bytes, ...] = ()  # chunks that were found damaged on the way, and quarantined
    held_back: str | None = None  # why garbage stays in packs that were to be rewritten


class OpenFile(Protocol):
    """A file that is open for as long as anything refers to this object."""

    @property
    def descriptor(self) -> int:
        """Its descriptor."""


class ChunkRange(msgspec.Struct, frozen=True, gc=False):
    """The range of a file that holds the stored bytes of a chunk."""

    file: OpenFile
    at: int  # offset of the first byte
    stored: int  # stored size in bytes
    size: int  # plain size in bytes
    codec: int  # 0 plain, 1 zstd


class Store(Protocol):
    """Keeps chunks, tree nodes, one head and its feed.

    All methods block and are safe from any thread.
    """

    is_shared: bool  # whether other processes may write to it as well

    @property
    def held_back(self) -> str | None:
        """What is known of another copy of this store that uses the same place; None for none.

        It says what to do: until then `objection` does not let anything go. Never waits.
        """

    @property
    def epochs(self) -> list[tuple[int, int]]:
        """Random numbers that name times of this store, in order, each with its first ``seq``.

        A new one begins whenever the store may have become an older copy of itself.
        """

    def begin_run(self) -> None:
        """Begin to use the store, and a new epoch; the first call."""

    @property
    def room(self) -> Room:
        """The disk space left for more files."""

    @property
    def pins(self) -> "Pins":
        """The open views, whose tree nodes stay."""

    def head(self) -> Head:
        """Return the current head, as far as this process knows."""

    def learn(self) -> bool:
        """Learn the newest head, and return whether it is another one."""

    def turn(self) -> AbstractContextManager[None]:
        """Learn the newest head, and let no other process commit until the block ends.

        Only one thread at a time may take it. The first `commit` or `sweep` ends the turn.
        """

    @property
    def own_incarnation(self) -> int | None:
        """The incarnation of the head if it began after this store was opened; else None.

        Then the store may be an older copy of itself, whose next dots were given out already.
        """

    def put_chunks(self, chunks: Sequence[StoredChunk], *, are_missing: bool = False) -> None:
        """Add chunks; those already held are left as they are.

        They are readable once this returns, durable once a later `commit` or `flush` returns.
        The data may be a view into the caller's memory; the store does not refer to it
        afterwards. The caller has checked that each chunk's bytes match its id.

        With ``are_missing``, `touch` has just returned all of them, and none is listed twice: then
        they are not looked up again.
        """

    def missing(self, ids: Collection[bytes]) -> set[bytes]:
        """Return those chunks that the store does not hold."""

    def touch(self, ids: Collection[bytes]) -> set[bytes]:
        """Have garbage collection spare chunks for a while; return those that are not held.

        Whoever relies on them calls this: for a client that need not send them, or for a commit.
        With a shared store, a commit makes only those chunks durable that its operations touched
        or put.
        """

    def pin(self, ids: Collection[bytes]) -> set[bytes]:
        """Do what `touch` does; the held chunks, and that they were touched, become durable."""

    def let_go(self, ids: Collection[bytes]) -> None:
        """Let garbage collection remove these chunks at once if no file uses them.

        A pull calls this for a file that it fetched in part and has no disk space for.
        """

    def chunk_sizes(self, ids: Collection[bytes]) -> dict[bytes, int]:
        """Return the plain size in bytes of each of these chunks that is held, as it was put."""

    def ranges(self, ids: Collection[bytes]) -> dict[bytes, ChunkRange]:
        """Return where held chunks lie in files, without those that do not.

        Nothing is checked. The files may be cut, but never have other bytes there.
        """

    def chunks(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """Return held chunks in the order asked, without the missing ones. Bytes are unchecked.

        Quarantines chunks that are in the index but cannot be read.
        """

    def peek(self, ids: Sequence[bytes]) -> list[StoredChunk]:
        """Return the same as `chunks`, but quarantine nothing."""

    def quarantine(self, ids: Collection[bytes]) -> None:
        """Remove damaged chunks from the index, so that intact ones can be put in their place.

        What is intact stays: somebody may have sent it since it was missed. Each of the others
        gets an empty local record, named by its id in hex, as one of `LOST`; durable on return.
        """

    def node(self, name: bytes, following: Collection[bytes] = ()) -> bytes:
        """Return the bytes of a tree node; the caller reads ``following`` next.

        Raises `CorruptError` if the node is not held.
        """

    def put_nodes(self, nodes: dict[bytes, bytes]) -> None:
        """Add tree nodes that no commit made, such as those of a peer; durable on return.

        They belong to trees of the past, so they count as born at `OLDEST`.
        """

    def missing_nodes(self, names: Collection[bytes]) -> set[bytes]:
        """Return those tree nodes that the store does not hold."""

    def keep_until(self, seq: int | None) -> None:
        """Make `commit` keep dropped nodes that were born at or before ``seq``; durable on return.

        With None, as in a new store, none is kept; what was may stay until `sweep` removes it.
        """

    def node_names(self, after: bytes, limit: int) -> list[bytes]:
        """Return ids of held tree nodes, ascending, greater than ``after``."""

    def chunk_rows(self, after: bytes, limit: int) -> list[ChunkRow]:
        """Return the index rows of durable chunks, by ascending id, greater than ``after``."""

    def places(self, after: Place, limit: int) -> list[Place]:
        """Return durable chunks as they lie, after ``after``. A page may read all rows."""

    def objection(self) -> str | None:
        """Return why nothing may be removed here now; None if garbage may go.

        The place of the chunks may be used by a copy of this store, or not be there.
        """

    def sweep(
        self, nodes: Collection[bytes], chunks: Collection[bytes], before: int, permit: bytes = b""
    ) -> bool:
        """Remove these nodes and chunks from the index; all or nothing, durable on return.

        Chunks touched at ``before`` (milliseconds since the Unix epoch) or later stay. False means
        that nothing was removed, since there is a ``permit`` that is not the record `PERMIT`.
        """

    def compact(
        self,
        garbage: float,
        goes_on: Callable[[], bool],
        *,
        dry_run: bool = False,
        backup_days: int = BACKUP_DAYS,
    ) -> Compacted:
        """Give back the disk space of removed chunks; a crash leaves only garbage.

        A pack is rewritten if at least the part ``garbage`` (0 to 1) of it is garbage. With 0, no
        file of this machine has a trace of anything removed afterwards. ``goes_on`` is called
        every few MiB; when it returns False, this stops early. ``backup_days`` is how old a backup
        of the database may be that has to find its chunks in a bucket; a data folder has both in
        one place, so none does.
        """

    def retry(self, ids: Collection[bytes]) -> set[bytes]:
        """Read quarantined chunks again where they lay, and hold those that are intact.

        A disk, its cable or a mount may fail for a while only.

        Returns those of ``ids`` that are held again, each checked; durable on return.
        """

    def recover(self, ids: Collection[bytes]) -> set[bytes]:
        """Search all packs for chunks that the index lost, and hold them again.

        Returns those of ``ids`` that were found, each checked; durable on return.
        """

    def trim_feed(self, upto: int) -> None:
        """Remove feed rows with ``seq`` <= ``upto``, and the roots recorded before it."""

    def commit(self, commit: Commit) -> Collection[bytes]:
        """Publish a new head with everything in ``commit``; all or nothing, durable on return.

        Every chunk put before this call is durable when it returns. Dropped tree nodes are removed
        by a later commit, once no open view needs them.

        Returns ids of the tree nodes that were removed. Raises `StaleError` if ``commit.before``
        is not the head; nothing was changed. Raises `UnavailableError` if the disk refused;
        the head stays. After a failed fsync of chunks the store refuses all writes until the disk
        makes data durable again.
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

    def answers(self, names: Collection[bytes]) -> dict[bytes, bytes]:
        """Return the answers that commits kept under these names.

        One is gone when more than `MAX_ANSWERS` bytes were kept since.
        """

    def note(self, space: str, name: str) -> bytes | None:
        """Return one local record, or None."""

    def notes(self, space: str) -> dict[str, bytes]:
        """Return all local records of one space, by name."""

    def set_note(self, space: str, name: str, value: bytes | None) -> None:
        """Write (or, with None, remove) a local record; durable on return."""

    def sizes(self) -> StoreSizes:
        """Count how much the store holds, row by row: too slow to call every second."""

    def problems(self, *, repair: bool) -> list[tuple[str, str]]:
        """Check the metadata beside chunks and tree nodes; return a kind and a sentence for each.

        With ``repair`` it repairs what it can, and returns the rest. Raises `CorruptError` if it
        cannot read any further.
        """

    def close(self) -> None:
        """Flush and close all files; no method may be called afterwards."""


class Pins:
    """Counts the readers of each head, for the store that it belongs to. Safe from any thread.

    Nodes that a commit replaced are removed by a later commit, once no reader has a head that
    needs them.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._readers: dict[int, int] = {}  # open views of each head, by its seq
        self._dropped: dict[bytes, int] = {}  # first seq at which each node is not needed

    def take(self, head: Callable[[], Head]) -> Head:
        """Pin the current head and return it."""
        with self._lock:
            current = head()
            self._readers[current.seq] = self._readers.get(current.seq, 0) + 1
            return current

    def release(self, seq: int) -> None:
        """Undo one `take`."""
        with self._lock:
            self._readers[seq] -= 1
            if not self._readers[seq]:
                del self._readers[seq]

    def oldest(self) -> int | None:
        """Return the ``seq`` of the oldest head that is being read; None when none is."""
        with self._lock:
            return min(self._readers, default=None)

    def ripe(self, commit: Commit) -> list[bytes]:
        """Return the nodes that a commit may remove: dropped earlier, and needed by no reader."""
        with self._lock:
            for name in commit.nodes:
                self._dropped.pop(name, None)
            oldest = min(self._readers, default=None)
            if oldest is None:
                return list(self._dropped)
            # They are in the order in which they were dropped, and a reader may keep very many.
            old = takewhile(lambda item: item[1] <= oldest, self._dropped.items())
            return [name for name, _ in old]

    def waiting(self) -> list[bytes]:
        """Return dropped nodes that are still stored; they can go once all views are closed."""
        with self._lock:
            return list(self._dropped)

    def record(self, commit: Commit, removed: list[bytes]) -> None:
        """Record a commit that is now durable, and which nodes it removed."""
        with self._lock:
            for name in removed:
                self._dropped.pop(name, None)
            self._dropped.update(dict.fromkeys(commit.dropped, dropped_at(commit)))


def dropped_at(commit: Commit) -> int:
    """Return the first seq at which no reader needs the nodes that a commit dropped.

    A commit that only removes tombstones keeps the seq of the head before it. With seq + 1,
    readers of that head are not taken for readers of the new one.
    """
    return max(commit.after.seq, commit.before.seq + 1)


def begin_epoch(store: NoteStore, seq: int) -> list[tuple[int, int]]:
    """Record a new epoch behind ``seq``; return all, in order, each with its first ``seq``."""
    epochs = [*known_epochs(store)[-MAX_EPOCHS:], (new_epoch(), seq + 1)]
    EPOCHS.write(store, epochs)
    return epochs


def known_epochs(store: NoteStore) -> list[tuple[int, int]]:
    """Return all recorded epochs, in order, each with its first ``seq``."""
    return EPOCHS.read(store) or []


def new_epoch() -> int:
    """Return a random name for an epoch, 1 to 2**63 - 1."""
    return randomness.nonzero(63)
