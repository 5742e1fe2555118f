"""Determines which chunks a client with a limited key may use.

Knowing the id of a chunk does not grant access to its data:

    chunk                                                           read    commit
    -----                                                           ----    ------
    of a version that the client may read now, winner or loser      yes     yes
    listed in a response to it in the last hour                     yes     yes
    uploaded by it in the last day (`UploadedChunks`)               no      yes
    any other, whether stored here or not                           no      no

`storage.chunk_index` finds the chunks of the first kind.

The list of uploads survives restarts, so that a client can resume an interrupted upload. Each
batch is a local record in `UPLOADED`, named by its time. The oldest records are removed first.
After many uploads, a commit removes the records that it makes unnecessary.
"""

import sqlite3
import threading
from collections import deque
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from aeorsync.core.chunks.manifest import manifest_piece_ids
from aeorsync.core.chunks.packed import in_windows
from aeorsync.core.hashing import parse_ids
from aeorsync.core.times import DAY_MS
from aeorsync.core.versions import Content
from aeorsync.errors import AeorError, CorruptError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import Store
from aeorsync.node.storage.store.database import sql_id_batches
from aeorsync.node.storage.store.local_records import RAW, LocalRecordMap
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import WallClock

LISTED_ACCESS_MS: Final = 3_600_000
UPLOADED: Final = LocalRecordMap("brought chunks", RAW)
MAX_IDS: Final = 2_000_000
_QUICKLY_LOADED_IDS: Final = 1000
_ID_BYTES = 32


def file_chunk_ids(repository: Repository, content: Content) -> Iterator[bytes]:
    """Yield the ids of a file's chunks and manifest pieces.

    Chunks that only a missing piece lists are left out, since they cannot be known.
    """
    with suppress(CorruptError):
        yield from manifest_piece_ids(content, lambda name: bytes(repository.plain_chunk(name)))
    with suppress(CorruptError):
        yield from (name for _, name, _ in repository.references(content))


class _UploadBatch(NamedTuple):
    at_ms: int
    name: str
    size: int
    first_id: bytes


class TimestampedIdSet:
    """A set of ids, each with the time it was last added, in milliseconds since the epoch.

    The set is stored in an unnamed temporary file, which the system removes when the process ends.
    Thread-safe.
    """

    def __init__(self) -> None:
        """Start empty."""
        self._lock = threading.Lock()
        # An empty name means a temporary database, which SQLite writes to disk when its cache is
        # full.
        self._base = sqlite3.connect("", isolation_level=None, check_same_thread=False)
        for setting in ("journal_mode=OFF", "synchronous=OFF", "cache_size=-1024"):
            self._base.execute(f"PRAGMA {setting}")
        self._base.execute("CREATE TABLE ids (id BLOB PRIMARY KEY, at INTEGER) WITHOUT ROWID")

    def add(self, ids: Iterable[bytes], at_ms: int) -> None:
        """Add ids, or update the time of those already in the set."""
        with self._lock:
            self._base.execute("BEGIN")
            self._base.executemany(
                "REPLACE INTO ids (id, at) VALUES (?, ?)", ((name, at_ms) for name in ids)
            )
            self._base.execute("COMMIT")

    def find_present(self, ids: Collection[bytes], since_ms: int = 0) -> set[bytes]:
        """Return those ids that are in the set and were last added at ``since_ms`` or later."""
        found: set[bytes] = set()
        with self._lock:
            for marks, batch in sql_id_batches(ids):
                rows = self._base.execute(
                    f"SELECT id FROM ids WHERE at >= ? AND id IN ({marks})",  # noqa: S608 - marks
                    (since_ms, *batch),
                )
                found.update(row[0] for row in rows)
        return found

    def remove_older_than(self, before_ms: int) -> None:
        """Remove ids that were last added before a time."""
        with self._lock:
            self._base.execute("DELETE FROM ids WHERE at < ?", (before_ms,))

    def __del__(self) -> None:
        # Removes the file when the last user drops the set.
        if hasattr(self, "_base"):
            self._base.close()


class UploadedChunks:
    """Tracks uploaded chunks by owner. Blocking and thread-safe."""

    def __init__(self, store: Store, wall: WallClock, limit: int = MAX_IDS) -> None:
        """Start with the local records of a store; they are read when first needed.

        At most ``limit`` chunks are remembered, of all owners together.
        """
        self._store = store
        self._wall = wall
        self._limit = limit
        self._lock = threading.Lock()
        self._ids: TimestampedIdSet | None = None
        self._batches: deque[_UploadBatch] = deque()
        self._count = 0

    def record_upload(self, owner: bytes, ids: Collection[bytes]) -> set[bytes]:
        """Record that an owner has uploaded chunks; durable on return.

        ``owner`` is 16 bytes long. The chunks must already be stored, and each must be listed
        once. Returns the ids that the owner had uploaded before.
        """
        if not ids:
            return set()
        with self._lock:
            known = self._load()
            before = self._find_uploaded(owner, ids)
            at_ms = self._wall.now_ms()
            name = f"{at_ms:015d} {owner.hex()} {randomness.token_hex(8)}"
            UPLOADED.at(name).write(self._store, b"".join(ids))
            known.add([owner + chunk for chunk in ids], at_ms)
            self._batches.append(_UploadBatch(at_ms, name, len(ids), next(iter(ids))))
            self._count += len(ids)
            self._evict_old_batches(known, at_ms)
        return before

    def filter_uploaded(self, owner: bytes, ids: Collection[bytes]) -> set[bytes]:
        """Return those chunks that an owner has uploaded in the last day."""
        with self._lock:
            found = self._find_uploaded(owner, ids)
            if self._store.is_shared and len(found) < len(set(ids)):
                self._ids = None  # another process may have received them
                found = self._find_uploaded(owner, ids)
        return found

    def remove_committed(self, owner: bytes, ids: Iterable[bytes]) -> None:
        """Remove the records of chunks that their owner can now read, so no restart loads them."""
        if self._count <= _QUICKLY_LOADED_IDS:
            return
        for window in in_windows(ids):
            self._remove_records_within(owner, set(window))

    def _remove_records_within(self, owner: bytes, committed: set[bytes]) -> None:
        with self._lock, suppress(AeorError):  # a record that remains does no harm
            for batch in self._batches:
                if batch.first_id in committed and owner.hex() in batch.name:
                    record = UPLOADED.at(batch.name)
                    if committed.issuperset(parse_ids(record.read(self._store) or b"")):
                        record.remove(self._store)

    def _find_uploaded(self, owner: bytes, ids: Collection[bytes]) -> set[bytes]:
        since = self._wall.now_ms() - DAY_MS
        found = self._load().find_present([owner + chunk for chunk in ids], since)
        return {name[len(owner) :] for name in found}

    def _load(self) -> TimestampedIdSet:
        if self._ids is not None:
            return self._ids
        known = TimestampedIdSet()
        self._batches.clear()
        self._count = 0
        for name, joined in UPLOADED.all(self._store).items():  # sorted, so by time
            moment, owner, _ = name.split(" ")
            at_ms, prefix = int(moment), bytes.fromhex(owner)
            ids = [prefix + chunk for chunk in parse_ids(joined)]
            known.add(ids, at_ms)
            self._batches.append(_UploadBatch(at_ms, name, len(ids), joined[:_ID_BYTES]))
            self._count += len(ids)
        self._ids = known
        self._evict_old_batches(known, self._wall.now_ms())
        return known

    def _evict_old_batches(self, known: TimestampedIdSet, now_ms: int) -> None:
        forgotten = 0
        while self._batches and (
            self._batches[0].at_ms < now_ms - DAY_MS or self._count > self._limit
        ):
            eldest = self._batches.popleft()
            self._count -= eldest.size
            UPLOADED.at(eldest.name).remove(self._store)
            forgotten = eldest.at_ms + 1
        if forgotten:
            known.remove_older_than(forgotten)
