"""An index from chunks to the current files that contain them, shared by all callers.

    chunks -> contents -> files     a copy or rename adds a row to ``files`` only

Commits do not write the index. It follows the feed: changed paths are queued in ``pending``, and
indexed in short transactions. A lookup first indexes the pending paths in the caller's folders, so
it is exact even while other folders are behind. The file can be rebuilt from the tree.
"""

import sqlite3
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

from aeorsync.core.auth.access import EVERYTHING, Access, Op
from aeorsync.core.chunks.manifest import manifest_piece_ids
from aeorsync.core.hashing import chunk_id
from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import ROOT, TreePath, from_key, to_key
from aeorsync.core.versions import Content, contents_of, decode_entry
from aeorsync.errors import CorruptError
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.database import insert_rows
from aeorsync.node.storage.tree.views import View, is_system_key
from aeorsync.runtime import databases, presence
from aeorsync.runtime.clock import WallClock
from aeorsync.system import files

RETRY_MS: Final = 60_000
"""Time after which a lookup rereads a file that lacked a manifest piece."""
# One step of indexing ends after this time or this number of paths.
_STEP_S: Final = 0.3
_STEP_PATHS: Final = 2000
_PREFIX: Final = 16
"""How many bytes of an id are stored. Forging a chunk with a given prefix is infeasible."""
_SCHEMA: Final = """
PRAGMA journal_mode=WAL; PRAGMA synchronous=NORMAL; PRAGMA fullfsync=ON; PRAGMA temp_store=MEMORY;
PRAGMA journal_size_limit=4194304; PRAGMA cache_size=-8192; PRAGMA foreign_keys=ON;
BEGIN;
-- The feed position up to which changed paths were queued.
CREATE TABLE IF NOT EXISTS position AS SELECT 0 AS epoch, 0 AS seq;
CREATE TABLE IF NOT EXISTS pending (key BLOB PRIMARY KEY, retry_ms DEFAULT 0) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS contents (content INTEGER PRIMARY KEY, digest BLOB UNIQUE);
CREATE TABLE IF NOT EXISTS chunks (
    id BLOB, content INTEGER REFERENCES contents ON DELETE CASCADE, PRIMARY KEY (id, content)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS chunks_by_content ON chunks (content);
CREATE TABLE IF NOT EXISTS files (
    key BLOB, content INTEGER, PRIMARY KEY (key, content)
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS files_by_content ON files (content, key);
-- Contents that lost a file. They are kept until no path is pending, since it may have moved.
CREATE TABLE IF NOT EXISTS released (content INTEGER PRIMARY KEY);
CREATE TRIGGER IF NOT EXISTS release_content AFTER DELETE ON files BEGIN
    INSERT OR IGNORE INTO released VALUES (old.content);
END;
CREATE TRIGGER IF NOT EXISTS remove_unused_content AFTER DELETE ON released BEGIN
    DELETE FROM contents WHERE content = old.content
        AND NOT EXISTS (SELECT 1 FROM files WHERE content = old.content);
END;
-- The key ranges of the folders in which the current caller may read.
CREATE TEMP TABLE ranges (start BLOB, stop BLOB);
-- The rows of one step. They enter `chunks` in order, so that each page is written once.
CREATE TEMP TABLE staged (id BLOB, content INTEGER);
COMMIT;
"""
# Starts a query. Splits the parameter `ids`, which joins id prefixes, into the rows of `given`.
_SPLIT_IDS: Final = f"""
WITH RECURSIVE offsets (at) AS (
    SELECT 1 UNION ALL SELECT at + {_PREFIX} FROM offsets LIMIT length(:ids) / {_PREFIX}
), given (id) AS (SELECT substr(:ids, at, {_PREFIX}) FROM offsets)
"""  # noqa: S608 - a constant
_STAGE_CHUNKS: Final = "INSERT INTO staged SELECT id, :content FROM given"
# The time of a lookup must not reveal whether someone else's folder has a chunk. Files outside the
# caller's ranges are therefore never visited. The ranges are searched for an unknown chunk too:
# the LEFT JOIN gives it the content number 0, which no file has.
_SELECT_READABLE: Final = """
SELECT id FROM given WHERE EXISTS (
    SELECT 1 FROM (SELECT 1) LEFT JOIN chunks ON chunks.id = given.id
    CROSS JOIN ranges CROSS JOIN files INDEXED BY files_by_content
    WHERE files.content = coalesce(chunks.content, 0)
        AND key >= start AND key < stop AND may_read(key)
)
"""
_SELECT_PENDING: Final = """
SELECT key FROM ranges CROSS JOIN pending
WHERE key >= start AND key < stop AND retry_ms <= ? LIMIT ?
"""
_REMOVE_RELEASED: Final = "DELETE FROM released WHERE content IN (SELECT * FROM released LIMIT 50)"


class ChunkIndex:
    """Finds the chunks of the files that a caller may read. Blocking and thread-safe."""

    def __init__(self, repository: Repository, wall: WallClock, folder: Path | None) -> None:
        """The first use creates the index in ``folder``, or in a temporary file if it is None."""
        self._repository = repository
        self._wall = wall
        self._path: Path | None = None
        # In a shared store, only one process carries out a purge. The index files of the others
        # would keep the purged paths, so all of them use temporary files.
        if folder is not None and not repository.store.is_shared:
            self._path = folder / "chunks.sqlite3"
        self._lock = threading.RLock()
        self._database: sqlite3.Connection | None = None

    def exists(self) -> bool:
        """Whether the index has been created."""
        return self._database is not None or (
            self._path is not None and presence.exists(self._path)
        )

    def filter_readable(
        self, access: Access, ids: Sequence[bytes], now_ms: int
    ) -> set[bytes] | None:
        """Return the chunks that may be read, or None if another call must index more first."""

        def look_up(db: sqlite3.Connection) -> set[bytes] | None:
            is_up_to_date = self._index_pending(db, access, now_ms)
            if not is_up_to_date:
                return None
            may_read = cache(lambda key: access.may_read(from_key(key)))
            db.create_function("may_read", 1, may_read)
            prefixes = b"".join(name[:_PREFIX] for name in ids)
            rows = set(db.execute(_SPLIT_IDS + _SELECT_READABLE, {"ids": prefixes}))
            return {name for name in ids if (name[:_PREFIX],) in rows}

        return self._transact(look_up)

    def update(self) -> bool:
        """Do a short step of indexing, and return whether the index is up to date."""

        def step(db: sqlite3.Connection) -> bool:
            # At time 0 no retry is due, so only lookups reread a file that lacked a piece.
            is_up_to_date = self._index_pending(db, EVERYTHING, now_ms=0)
            if not is_up_to_date:
                return False
            removed_count = db.execute(_REMOVE_RELEASED).rowcount
            return removed_count == 0

        return self._transact(step)

    def close(self) -> None:
        """Close the file. The next use opens it again."""
        with self._lock:
            if self._database is not None:
                self._database.close()
                self._database = None

    __del__ = close

    def remove(self) -> None:
        """Remove the index. The next use rebuilds it."""
        with self._lock:
            self.close()
            if self._path is not None:
                for suffix in ("", "-wal", "-shm"):
                    with suppress(FileNotFoundError):
                        files.remove(Path(f"{self._path}{suffix}"))

    def _transact[T](self, work: Callable[[sqlite3.Connection], T]) -> T:
        """Run ``work`` in a transaction. If the database fails, retry with an empty database."""
        with self._lock:
            with suppress(sqlite3.DatabaseError), self._open(self._path) as db:
                return work(db)
            # The file is damaged or its disk is full. Downloads must still work, so the index is
            # rebuilt in a temporary file.
            with suppress(OSError):
                self.remove()
            with self._open(None) as db:
                return work(db)

    def _open(self, path: Path | None) -> sqlite3.Connection:
        if self._database is None:
            self._database = databases.connect(path or "", check_same_thread=False)
            self._database.executescript(_SCHEMA)
        return self._database

    def _index_pending(self, db: sqlite3.Connection, access: Access, now_ms: int) -> bool:
        """Index some changed paths in the readable folders, and return whether none is left."""
        roots = (to_key(TreePath(root)) for root in access.allowed_roots(Op.READ))
        ranges = [_subtree_range(key) for key in roots]
        db.execute("DELETE FROM ranges")
        insert_rows(db, "INSERT INTO ranges", ranges)
        with self._repository.view() as view:
            self._queue_changes(db, view)
            deadline = self._wall.monotonic() + _STEP_S
            for (key,) in db.execute(_SELECT_PENDING, (now_ms, _STEP_PATHS)).fetchall():
                self._index_path(db, view, key, now_ms)
                if self._wall.monotonic() > deadline:
                    break
        db.execute("INSERT OR IGNORE INTO chunks SELECT * FROM staged ORDER BY id")
        db.execute("DELETE FROM staged")
        still_pending = db.execute(_SELECT_PENDING, (now_ms, 1)).fetchall()
        return not still_pending

    def _index_path(self, db: sqlite3.Connection, view: View, key: bytes, now_ms: int) -> None:
        """Replace the rows of one path. If it lacks a manifest piece, queue it for a retry."""
        db.execute("DELETE FROM files WHERE key = ?", (key,))
        db.execute("DELETE FROM pending WHERE key = ?", (key,))
        for content in _visible_contents(view.live_data(key)):
            try:
                self._add_file(db, key, content)
            except CorruptError:
                db.execute("REPLACE INTO pending VALUES (?, ?)", (key, now_ms + RETRY_MS))

    def _queue_changes(self, db: sqlite3.Connection, view: View) -> None:
        """Queue the paths that changed up to a view, or all paths if the feed has a gap."""
        repository = self._repository
        epoch, seq = db.execute("SELECT epoch, seq FROM position").fetchone()
        position = repository.epoch, view.head.seq
        if (epoch, seq) == position:
            return
        for after in range(seq, view.head.seq, _STEP_PATHS):
            changes = repository.changes(after, _STEP_PATHS)
            keys = [(change.key,) for change in changes if not is_system_key(change.key)]
            # Check after reading, because the feed may be trimmed at any time.
            if not repository.has_feed_since(epoch, seq):
                break
            insert_rows(db, "REPLACE INTO pending (key)", keys)
        if not repository.has_feed_since(epoch, seq):
            db.execute("DELETE FROM files")
            all_keys = ((key,) for key, _ in view.walk())
            db.executemany("REPLACE INTO pending (key) VALUES (?)", all_keys)
        db.execute("UPDATE position SET epoch = ?, seq = ?", position)

    def _add_file(self, db: sqlite3.Connection, key: bytes, content: Content) -> None:
        """Index a version. If a piece is missing, index what is known and raise `CorruptError`."""
        digest = chunk_id(b"%d " % content.depth + content.refs)[:_PREFIX]
        link_if_known = "REPLACE INTO files SELECT ?, content FROM contents WHERE digest = ?"
        linked_count = db.execute(link_if_known, (key, digest)).rowcount
        if linked_count:
            return  # the chunks of this content are already indexed
        number = db.execute("INSERT INTO contents DEFAULT VALUES").lastrowid
        db.execute("INSERT INTO files VALUES (?, ?)", (key, number))
        repository = self._repository
        ids = bytearray()
        try:
            for name in manifest_piece_ids(content, lambda at: bytes(repository.plain_chunk(at))):
                ids += name[:_PREFIX]
            for _, name, _ in repository.references(content):
                ids += name[:_PREFIX]
        finally:
            db.execute(_SPLIT_IDS + _STAGE_CHUNKS, {"ids": ids, "content": number})
        # Only a complete list gets a digest, by which other files find it.
        db.execute("UPDATE contents SET digest = ? WHERE content = ?", (digest, number))


def _subtree_range(key: bytes) -> tuple[bytes, bytes]:
    """Return the range of a key and of all keys below it. The end is exclusive."""
    if key == to_key(ROOT):
        return key, b"\xff"  # keys are UTF-8, which never has this byte
    return key, key + b"\1"  # the keys below it continue with a zero byte


def _visible_contents(entry: bytes | None) -> list[Content]:
    return [] if entry is None else contents_of(visible_versions(decode_entry(entry)).sides)
