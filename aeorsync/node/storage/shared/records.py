"""Reads and writes all rows of a shared store other than chunks.

`Store` and `storage.store.movable.MovableStore` document the methods. The module-level functions
write the rows of a commit within the caller's transaction.
"""

from collections.abc import Collection, Mapping, Sequence
from itertools import accumulate
from typing import Any, Final, NamedTuple

import msgspec

from aeorsync.core.hashing import node_id
from aeorsync.errors import CorruptError
from aeorsync.node.storage.shared.database import Db, Postgres, match_ids
from aeorsync.node.storage.shared.packs import ObjectPacks
from aeorsync.node.storage.shared.pending import IndexBatch
from aeorsync.node.storage.store.base import (
    BEFORE_ALL,
    EVICTION_PERMIT,
    MAX_RESPONSE_BYTES,
    RESPONSE_OVERHEAD,
    TOUCH_MS,
    UNREADABLE_CHUNKS,
    Change,
    ChunkPosition,
    ChunkRow,
    Commit,
    Head,
    StoreSizes,
    dropped_at,
)
from aeorsync.node.storage.store.movable import MovableStoreState
from aeorsync.runtime import randomness

_NOTE: Final = (
    "INSERT INTO notes VALUES (%s, %s, %s)"
    " ON CONFLICT (space, name) DO UPDATE SET value = excluded.value"
)
_AHEAD: Final = 512
"""Number of unread prefetched tree nodes above which the prefetch cache is cleared."""


_REPLACED: Final = ("heads", "epochs", "feed", "conflicts", "notes", "answers")


NEWEST: Final = (
    "SELECT number, begun, epoch, head,"
    " EXISTS (SELECT 1 FROM heads WHERE number = %s AND epoch = %s)"
    " FROM heads ORDER BY number DESC LIMIT 1"
)
"""Selects the newest head, and whether the head with a given number and epoch still exists."""
_decode: Final = msgspec.msgpack.Decoder(Head).decode


_CHUNKS: Final = (
    "WITH held AS (INSERT INTO chunks (id, pack, at, stored, size, codec, touched) SELECT *, %b"
    " FROM unnest(%b::bytea[], %b::bigint[], %b::int[], %b::int[], %b::int[], %b::smallint[])"
    " ON CONFLICT (id) DO UPDATE SET touched = excluded.touched"
    " WHERE chunks.touched < excluded.touched - %b RETURNING id, pack)"
    " INSERT INTO small (id, data) SELECT id, data"
    " FROM unnest(%b::bytea[], %b::bytea[]) AS new (id, data) JOIN held USING (id)"
    " WHERE pack = 0 ON CONFLICT DO NOTHING"
)


_PACKS: Final = (
    "INSERT INTO packs (number, size) SELECT * FROM unnest(%b::bigint[], %b::bigint[])"
    " ON CONFLICT (number) DO UPDATE SET size = excluded.size, dead = NULL"
)


_MARK = "INSERT INTO conflicts SELECT unnest(%b::bytea[]) ON CONFLICT DO NOTHING"
_UNMARK = "DELETE FROM conflicts WHERE key = ANY(%b::bytea[])"
_ANSWERS = (
    "INSERT INTO answers (number, name, value)"
    " SELECT (SELECT coalesce(max(number), 0) FROM answers) + new.number, name, value"
    " FROM unnest(%b::bigint[], %b::bytea[], %b::bytea[]) AS new (number, name, value)"
    " ON CONFLICT (name) DO UPDATE SET number = excluded.number, value = excluded.value"
)


class SharedRecords:
    """Base class of `storage.shared.store.SharedStore`; `Store` documents its methods."""

    _postgres: Postgres
    _prefetched: dict[bytes, bytes]
    """Prefetched tree nodes that are about to be read."""

    def head(self) -> Head:
        raise NotImplementedError

    def node(self, name: bytes, following: Collection[bytes] = ()) -> bytes:
        body = self._prefetched.pop(name, None)
        if body is None:
            condition, values = match_ids([name, *following])
            query = f"SELECT name, body FROM nodes WHERE name{condition}"  # noqa: S608
            found = dict(self._postgres.rows(query, values))
            body = found.pop(name, None)
            if len(self._prefetched) > _AHEAD:
                self._prefetched = {}
            self._prefetched.update(
                (at, other) for at, other in found.items() if node_id(other) == at
            )
        if body is None:
            raise CorruptError(f"tree node {name.hex()} is missing")
        return body

    def put_nodes(self, nodes: dict[bytes, bytes]) -> None:
        self._postgres.write(lambda db: insert_nodes(db, nodes, 0))

    def missing_nodes(self, names: Collection[bytes]) -> set[bytes]:
        query = "SELECT name FROM nodes WHERE name = ANY(%b::bytea[])"
        return set(names) - set(self._postgres.column(query, list(names)))

    def node_names(self, after: bytes, limit: int) -> list[bytes]:
        query = "SELECT name FROM nodes WHERE name > %s ORDER BY name LIMIT %s"
        return self._postgres.column(query, after, limit)

    def chunk_rows(self, after: bytes, limit: int) -> list[ChunkRow]:
        query = "SELECT id, stored, size, touched FROM chunks WHERE id > %s ORDER BY id LIMIT %s"
        return [ChunkRow(*row) for row in self._postgres.rows(query, (after, limit))]

    def changes(self, after: int, limit: int) -> list[Change]:
        query = "SELECT seq, key, was, now, via FROM feed WHERE seq > %s ORDER BY seq LIMIT %s"
        return [Change(*row) for row in self._postgres.rows(query, (after, limit))]

    def first_seq(self) -> int:
        found = self._postgres.rows("SELECT min(seq) FROM feed")[0][0]
        return self.head().seq + 1 if found is None else int(found)

    def trim_responses(self, mark: bytes) -> bytes:
        self._postgres.write(
            lambda db: db.execute(
                "DELETE FROM answers WHERE number <="
                " (SELECT min(number) FROM answers WHERE substr(value, 1, 12) = %s)",
                (mark,),
            )
        )
        query = "SELECT substr(value, 1, 12) FROM answers ORDER BY number DESC LIMIT 1"
        return self._fetch_value(query) or b""

    def trim_feed(self, upto: int) -> None:

        def work(db: Db) -> None:
            db.execute("DELETE FROM feed WHERE seq <= %s", (upto,))
            # Keep the newest head (the node's state) and the root at ``upto`` (a resume point).
            db.execute(
                "DELETE FROM heads WHERE seq < %s AND number < (SELECT max(number) FROM heads)",
                (upto,),
            )

        self._postgres.write(work)

    def seq_of_root(self, root: bytes) -> int | None:
        found: int | None = self._fetch_value("SELECT max(seq) FROM heads WHERE root = %s", root)
        return found

    def conflicts(self, after: bytes, limit: int) -> list[bytes]:
        query = "SELECT key FROM conflicts WHERE key > %s ORDER BY key LIMIT %s"
        return self._postgres.column(query, after, limit)

    def stored_responses(self, names: Collection[bytes]) -> dict[bytes, bytes]:
        condition, values = match_ids(list(names))
        query = f"SELECT name, value FROM answers WHERE name{condition}"  # noqa: S608
        return dict(self._postgres.rows(query, values))

    def get_record(self, space: str, name: str) -> bytes | None:
        query = "SELECT value FROM notes WHERE space = %s AND name = %s"
        found: bytes | None = self._fetch_value(query, space, name)
        return found

    def list_records(self, space: str) -> dict[str, bytes]:
        query = "SELECT name, value FROM notes WHERE space = %s ORDER BY name"
        return dict(self._postgres.rows(query, (space,)))

    def set_record(self, space: str, name: str, value: bytes | None) -> None:
        if value is None:
            gone = "DELETE FROM notes WHERE space = %s AND name = %s"
            self._postgres.execute(gone, space, name)
        else:
            self._postgres.write(lambda db: write_note(db, space, name, value))

    def known_packs(self) -> list[int]:
        """Return the oldest and newest packs that must exist in the bucket, if any."""
        query = "SELECT number FROM packs WHERE dead IS NULL ORDER BY made"
        return self._postgres.column(f"({query} LIMIT 1) UNION ({query} DESC LIMIT 1)")

    def sizes(self) -> StoreSizes:
        (row,) = self._postgres.rows(
            "SELECT count(*), coalesce(sum(stored), 0)::bigint,"
            " (SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class"
            " WHERE relnamespace = current_schema::regnamespace AND relkind = 'r'),"
            " (SELECT count(*) FROM conflicts) FROM chunks"
        )
        return StoreSizes(*map(int, row))

    def check_metadata(self, *, repair: bool) -> list[tuple[str, str]]:
        """The server's own checksums cover the rows."""
        del repair
        (row,) = self._postgres.rows("SELECT count(*), min(seq), max(seq) FROM feed")
        count, first, last = row
        if count and last - first + 1 != count:
            return [("feed", f"{last - first + 1 - count} rows of the feed are missing")]
        return []

    def _fetch_value(self, query: str, *values: object) -> Any:  # noqa: ANN401 - any column
        rows = self._postgres.rows(query, values)
        return rows[0][0] if rows else None


def write_note(db: Db, space: str, name: str, value: bytes) -> None:
    """Write one local record."""
    db.execute(_NOTE, (space, name, value))


class MovableRecords:
    """Base class of `storage.shared.store.SharedStore`; see `Store` and `MovableStore`."""

    _postgres: Postgres
    _packs: ObjectPacks

    def head(self) -> Head:
        raise NotImplementedError

    def refresh_head(self) -> bool:
        raise NotImplementedError

    def invalidate_cached_head(self) -> None:
        """Forget the cached head, so that the database's newest head is adopted."""
        raise NotImplementedError

    def chunk_positions(self, after: ChunkPosition, limit: int) -> list[ChunkPosition]:
        if after == BEFORE_ALL:
            self._packs.clear_cache()  # a full scan must see the current contents
        query = (
            "SELECT pack, at, id, stored FROM chunks WHERE (pack, at, id) > (%s, %s, %s)"
            " ORDER BY pack, at, id LIMIT %s"
        )
        return self._postgres.rows(query, (*after[:3], limit))

    def nodes(self, after: bytes, limit: int) -> dict[bytes, bytes]:
        query = "SELECT name, body FROM nodes WHERE name > %s ORDER BY name LIMIT %s"
        return dict(self._postgres.rows(query, (after, limit)))

    def metadata(self) -> MovableStoreState:
        rows = self._postgres.rows
        notes = rows(
            "SELECT space, name, value FROM notes WHERE space <> %s", (UNREADABLE_CHUNKS.space,)
        )
        return MovableStoreState(
            self.head(),
            rows("SELECT epoch, seq FROM epochs ORDER BY number"),
            rows("SELECT seq FROM kept")[0][0],
            [key for (key,) in rows("SELECT key FROM conflicts")],
            {(space, name): value for space, name, value in notes},
            dict(rows("SELECT name, value FROM answers ORDER BY number")),
        )

    def replace_metadata(self, metadata: MovableStoreState) -> None:
        # The write is idempotent, so it is safe to retry after a lost connection.
        self._postgres.write(lambda db: _replace_metadata(db, metadata))
        self.invalidate_cached_head()
        self.refresh_head()


def _replace_metadata(db: Db, metadata: MovableStoreState) -> None:
    db.execute("SELECT 1 FROM turn FOR UPDATE")
    last = read_newest_head(db)
    number = 0 if last is None else last.number + 1
    for table in _REPLACED:
        db.execute(f"DELETE FROM {table}")  # noqa: S608 - our own words
    with db.pipeline():
        db.execute("UPDATE kept SET seq = %s", (metadata.kept,))
        db.execute(
            "INSERT INTO epochs (epoch, seq) SELECT epoch, seq"
            " FROM unnest(%b::bigint[], %b::bigint[]) WITH ORDINALITY AS new (epoch, seq, number)"
            " ORDER BY number",
            ([epoch for epoch, _ in metadata.epochs], [seq for _, seq in metadata.epochs]),
        )
        db.execute(
            "INSERT INTO notes (space, name, value)"
            " SELECT * FROM unnest(%b::text[], %b::text[], %b::bytea[])",
            (
                [space for space, _ in metadata.notes],
                [name for _, name in metadata.notes],
                list(metadata.notes.values()),
            ),
        )
        conflicts = dict.fromkeys(metadata.conflicts, True)
        head = metadata.head
        write_commit(db, Commit(head, head, conflicts=conflicts, responses=metadata.responses))
        # No process may continue this incarnation, which other processes started elsewhere.
        insert_head(
            db, PublishedHead(number, 0, metadata.epochs[-1][0], head), randomness.token_bytes(16)
        )


class PublishedHead(NamedTuple):
    """A head as stored in the database."""

    number: int  # position in the sequence of heads
    begun: int  # number of the head that began its incarnation
    epoch: int  # see `Store.epochs`
    head: Head


def head_from_row(row: Sequence[Any]) -> PublishedHead:
    """Return the head in a row of `NEWEST`."""
    return PublishedHead(row[0], row[1], row[2], _decode(row[3]))


def read_newest_head(db: Db) -> PublishedHead | None:
    """Return the node's newest head, or None in a new store."""
    row = db.execute(NEWEST, (0, 0), binary=True).fetchone()
    return None if row is None else head_from_row(row)


def is_committed(db: Db, token: bytes) -> bool:
    """Return whether the commit with this token succeeded."""
    return db.execute("SELECT 1 FROM heads WHERE token = %s", (token,)).fetchone() is not None


def insert_head(db: Db, head: PublishedHead, token: bytes) -> None:
    """Add the newest head."""
    db.execute(
        "INSERT INTO heads (number, root, seq, begun, epoch, token, head)"
        " VALUES (%s, %s, %s, %s, %s, %s, %s)",
        (
            head.number,
            head.head.root,
            head.head.seq,
            head.begun,
            head.epoch,
            token,
            msgspec.msgpack.encode(head.head),
        ),
    )


def announce_pack(db: Db, number: int) -> None:
    """Record a pack before its upload. It counts as garbage until `write_packs`."""
    query = "INSERT INTO packs (number, size, dead) VALUES (%s, 0, now()) ON CONFLICT DO NOTHING"
    db.execute(query, (number,))


def write_packs(db: Db, sizes: Mapping[int, int]) -> None:
    """Record the sizes of new packs. Index their chunks in the same transaction."""
    if sizes:
        db.execute(_PACKS, (list(sizes), list(sizes.values())))


def write_chunks(db: Db, synced: IndexBatch, now_ms: int) -> None:
    """Add chunks to the index, touched now."""
    write_packs(db, synced.packs)
    rows: list[tuple[object, ...]]
    rows = [(name, 0, 0, len(c.data), c.size, c.codec) for name, c in synced.small.items()]
    rows += [(name, *msgspec.structs.astuple(at)) for name, at in synced.placed.items()]
    if rows:
        rows.sort()  # a consistent order prevents deadlocks between processes
        columns = [list(column) for column in zip(*rows, strict=True)]
        bodies = [chunk.data for chunk in synced.small.values()]
        db.execute(_CHUNKS, (now_ms, *columns, TOUCH_MS, list(synced.small), bodies))


def write_commit(db: Db, commit: Commit) -> None:
    """Write everything in a commit but its head."""
    if commit.nodes:
        insert_nodes(db, commit.nodes, commit.after.seq)
    if commit.dropped:
        db.execute(
            "UPDATE nodes SET dropped = %s WHERE name = ANY(%b::bytea[])",
            (dropped_at(commit), list(commit.dropped)),
        )
    if commit.changes:
        columns = zip(*map(msgspec.structs.astuple, commit.changes), strict=True)
        db.execute(
            "INSERT INTO feed (seq, key, was, now, via) SELECT * FROM"
            " unnest(%b::bigint[], %b::bytea[], %b::smallint[], %b::smallint[], %b::bigint[])",
            list(map(list, columns)),
        )
    for is_conflict in (True, False):
        keys = [key for key, now in commit.conflicts.items() if now is is_conflict]
        if keys:
            db.execute(_MARK if is_conflict else _UNMARK, (keys,))
    if commit.responses:
        values = list(commit.responses.values())
        ends = list(accumulate(RESPONSE_OVERHEAD + len(value) for value in values))
        db.execute(_ANSWERS, (ends, list(commit.responses), values))
        db.execute(
            "DELETE FROM answers WHERE number <= (SELECT max(number) FROM answers) - %s",
            (MAX_RESPONSE_BYTES,),
        )


def insert_nodes(db: Db, nodes: dict[bytes, bytes], seq: int) -> None:
    """Insert tree nodes born at ``seq``. Existing nodes keep ``born`` and are revived."""
    names = sorted(nodes)
    db.execute(
        "INSERT INTO nodes (name, born, body) SELECT name, %b, body"
        " FROM unnest(%b::bytea[], %b::bytea[]) AS new (name, body)"
        " ON CONFLICT (name) DO UPDATE SET dropped = NULL WHERE nodes.dropped IS NOT NULL",
        (seq, names, [nodes[name] for name in names]),
    )


def is_permitted(db: Db, permit: bytes) -> bool:
    """Return whether the `EVICTION_PERMIT` record equals ``permit``, and lock it until commit."""
    query = "SELECT value FROM notes WHERE space = %s AND name = %s FOR SHARE"
    return db.execute(query, EVICTION_PERMIT.key, binary=True).fetchone() == (permit,)


def remove_garbage(
    db: Db, nodes: Collection[bytes], chunks: Collection[bytes], before: int
) -> None:
    """Delete tree nodes, and chunks that have not been touched since ``before``."""
    db.execute("DELETE FROM nodes WHERE name = ANY(%b::bytea[])", (list(nodes),))
    db.execute(
        "WITH gone AS (DELETE FROM chunks WHERE id = ANY(%b::bytea[]) AND touched < %b"
        " RETURNING id) DELETE FROM small USING gone WHERE small.id = gone.id",
        (list(chunks), before),
    )
