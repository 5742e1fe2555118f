"""Determines which chunks a client with a limited key may use.

Knowing the id of a chunk does not grant access to its data:

    chunk                                                           read    commit
    -----                                                           ----    ------
    of a version that the client may read now, winner or loser      yes     yes
    listed in a response to it in the last hour (`ReadableChunks.allow_listed`)   yes     yes
    uploaded by it in the last day (`UploadedChunks`)               no      yes
    any other, whether stored here or not                           no      no

The store does not know which files a chunk belongs to. `ReadableChunks` therefore reads the
permitted part of the tree once, then follows the feed and rereads each changed path. To save
memory, it stores the chunk ids by path in a temporary file.

The list of uploads survives restarts, so that a client can resume an interrupted upload. Each
batch is a local record in `UPLOADED`, named by its time. The oldest records are removed first.
"""

import sqlite3
import threading
from collections import deque
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from aeorsync.core.auth.access import Access, Op
from aeorsync.core.chunks.manifest import manifest_piece_ids
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.versions import Content, Kind, decode_entry
from aeorsync.errors import CorruptError
from aeorsync.runtime import randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.base import Store
from aeorsync.storage.store.database import sql_id_batches
from aeorsync.storage.store.local_records import RAW, LocalRecordMap
from aeorsync.storage.tree.views import View, is_system_key

LISTED_ACCESS_MS: Final = 3_600_000
_MAX_BEHIND = 100_000
"""Maximum number of changes applied incrementally. With more, the whole tree is reread."""
_FEED_PAGE_ROWS = 1000
_SCHEMA = """
CREATE TABLE held (id BLOB, place INTEGER, PRIMARY KEY (id, place)) WITHOUT ROWID;
CREATE INDEX places ON held (place);
"""


UPLOADED: Final = LocalRecordMap("brought chunks", RAW)
DAY_MS: Final = 24 * 3_600_000
MAX_IDS: Final = 2_000_000
_ID_BYTES = 32


class ReadableChunks:
    """The chunks that clients with one set of permissions may read.

    Blocking. One thread at a time may use it, but any thread may call `allow_listed` at any time.
    """

    def __init__(self, repository: Repository, access: Access, wall: WallClock) -> None:
        """Start without chunks; the first call of `filter_readable` reads the tree."""
        self._repository = repository
        self._access = access
        self._wall = wall
        self._recently_listed = TimestampedIdSet()
        self._base: sqlite3.Connection | None = None
        self._seq = 0

    def allow_listed(self, ids: Collection[bytes]) -> None:
        """Allow access for an hour to chunks listed in a response to such a client."""
        now_ms = self._wall.now_ms()
        self._recently_listed.remove_older_than(now_ms - LISTED_ACCESS_MS)
        self._recently_listed.add(ids, now_ms)

    def filter_readable(self, ids: Collection[bytes]) -> set[bytes]:
        """Return those chunks that may be read."""
        found = self._recently_listed.find_present(ids, self._wall.now_ms() - LISTED_ACCESS_MS)
        rest = [name for name in ids if name not in found]
        if not rest or self._access.is_nobody:
            return found
        database = self._refresh_database()
        for marks, batch in sql_id_batches(rest):
            rows = database.execute(f"SELECT id FROM held WHERE id IN ({marks})", batch)  # noqa: S608
            found.update(row[0] for row in rows)
        return found

    def __del__(self) -> None:
        # Removes the file when the last user drops this.
        if hasattr(self, "_base"):
            self._close_database()

    def _close_database(self) -> None:
        database, self._base = self._base, None
        if database is not None:
            database.close()

    def _refresh_database(self) -> sqlite3.Connection:
        """Update the temporary database to the current head, and return it."""
        with self._repository.view() as view:
            seq = view.head.seq
            can_follow = self._base is not None and self._repository.has_changes_after(self._seq)
            try:
                if self._base is None or not can_follow or seq - self._seq > _MAX_BEHIND:
                    self._close_database()
                    self._base = _create_database()
                    self._index_whole_tree(self._base, view)
                elif seq > self._seq:
                    self._index_recent_changes(self._base, view)
            except BaseException:
                self._close_database()
                raise
            self._seq = seq
            return self._base

    def _index_whole_tree(self, database: sqlite3.Connection, view: View) -> None:
        database.execute("BEGIN")
        self._index_entries(database, self._readable_items(view))
        database.execute("COMMIT")

    def _readable_items(self, view: View) -> Iterator[tuple[bytes, bytes]]:
        for text in self._access.allowed_roots(Op.READ):
            path = TreePath(text)
            key = to_key(path)
            data = view.live_data(key) if key else None
            if data is not None:
                yield key, data
            yield from view.walk(path)

    def _index_recent_changes(self, database: sqlite3.Connection, view: View) -> None:
        seq, end = self._seq, view.head.seq
        database.execute("BEGIN")
        while seq < end:
            rows = self._repository.changes(seq, _FEED_PAGE_ROWS)
            keys = {row.key for row in rows if row.seq <= end}
            if not rows:
                break
            seq = rows[-1].seq
            database.executemany(
                "DELETE FROM held WHERE place = ?", ((hash(key),) for key in keys)
            )
            datas = ((key, view.live_data(key)) for key in keys)
            self._index_entries(database, ((key, data) for key, data in datas if data is not None))
        database.execute("COMMIT")

    def _index_entries(
        self, database: sqlite3.Connection, items: Iterable[tuple[bytes, bytes]]
    ) -> None:
        database.executemany(
            "INSERT OR IGNORE INTO held (id, place) VALUES (?, ?)",
            (
                (name, hash(key))
                for key, data in items
                for name in self._visible_chunk_ids(key, data)
            ),
        )

    def _visible_chunk_ids(self, key: bytes, data: bytes) -> Iterator[bytes]:
        """Yield the chunks of an entry's visible versions; none if the path may not be read."""
        path = from_key(key)
        if is_system_key(key) or not self._access.may(path, Op.READ):
            return
        visible = visible_versions(decode_entry(data))
        for version in (visible.winner, *visible.losers):
            if version.kind == Kind.FILE and not version.deleted:
                yield from file_chunk_ids(self._repository, version.content)


def file_chunk_ids(repository: Repository, content: Content) -> Iterator[bytes]:
    """Yield the ids of a file's chunks and manifest pieces.

    Chunks that only a missing piece lists are left out, since they cannot be known.
    """
    with suppress(CorruptError):
        yield from manifest_piece_ids(content, lambda name: bytes(repository.plain_chunk(name)))
    with suppress(CorruptError):
        yield from (name for _, name, _ in repository.references(content))


def _create_database() -> sqlite3.Connection:
    database = sqlite3.connect("", isolation_level=None, check_same_thread=False)
    for setting in ("journal_mode=OFF", "synchronous=OFF", "cache_size=-8192"):
        database.execute(f"PRAGMA {setting}")
    database.executescript(_SCHEMA)
    return database


class _UploadBatch(NamedTuple):
    at_ms: int
    name: str
    size: int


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

    def __len__(self) -> int:
        with self._lock:
            (count,) = self._base.execute("SELECT count(*) FROM ids").fetchone()
        return int(count)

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
            self._batches.append(_UploadBatch(at_ms, name, len(ids)))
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
            ids = [prefix + joined[at : at + _ID_BYTES] for at in range(0, len(joined), _ID_BYTES)]
            known.add(ids, at_ms)
            self._batches.append(_UploadBatch(at_ms, name, len(ids)))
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
