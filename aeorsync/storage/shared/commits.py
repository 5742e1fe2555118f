"""Writes the rows of a commit, in a transaction of the caller."""

from collections.abc import Collection, Mapping, Sequence
from itertools import accumulate
from typing import Any, Final, NamedTuple

import msgspec

from aeorsync.storage.shared.database import Db
from aeorsync.storage.shared.pending import Synced
from aeorsync.storage.store.base import (
    ANSWER_COST,
    MAX_ANSWERS,
    PERMIT,
    TOUCH_MS,
    Commit,
    Head,
    dropped_at,
)


class Published(NamedTuple):
    """A head as the database has it."""

    number: int  # its place among all heads
    begun: int  # number of the head that began its incarnation
    epoch: int  # see `Store.epochs`
    head: Head


NEWEST: Final = (
    "SELECT number, begun, epoch, head,"
    " EXISTS (SELECT 1 FROM heads WHERE number = %s AND epoch = %s)"
    " FROM heads ORDER BY number DESC LIMIT 1"
)
"""The head of the node, and whether the one with this number and epoch is still there."""
_decode: Final = msgspec.msgpack.Decoder(Head).decode


def read_published(row: Sequence[Any]) -> Published:
    """Return the head in a row of `NEWEST`."""
    return Published(row[0], row[1], row[2], _decode(row[3]))


def newest(db: Db) -> Published | None:
    """Return the head of the node; None in a new store."""
    row = db.execute(NEWEST, (0, 0), binary=True).fetchone()
    return None if row is None else read_published(row)


def is_committed(db: Db, token: bytes) -> bool:
    """Whether a commit with this token was made."""
    return db.execute("SELECT 1 FROM heads WHERE token = %s", (token,)).fetchone() is not None


def publish(db: Db, head: Published, token: bytes) -> None:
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


def announce_pack(db: Db, number: int) -> None:
    """Record that a pack is about to be sent; it is garbage until `write_packs` is told of it."""
    query = "INSERT INTO packs (number, size, dead) VALUES (%s, 0, now()) ON CONFLICT DO NOTHING"
    db.execute(query, (number,))


def write_packs(db: Db, sizes: Mapping[int, int]) -> None:
    """Record the sizes of new packs, by number; their chunks come in the same transaction."""
    if sizes:
        db.execute(_PACKS, (list(sizes), list(sizes.values())))


def write_chunks(db: Db, synced: Synced, now_ms: int) -> None:
    """Add chunks to the index, touched now."""
    write_packs(db, synced.packs)
    rows = [(name, 0, 0, len(c.data), c.size, c.codec) for name, c in synced.small.items()]
    rows += [(name, *msgspec.structs.astuple(at)) for name, at in synced.placed.items()]
    if rows:
        rows.sort()  # or two processes could wait for each other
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
    if commit.answers:
        values = list(commit.answers.values())
        ends = list(accumulate(ANSWER_COST + len(value) for value in values))
        db.execute(_ANSWERS, (ends, list(commit.answers), values))
        db.execute(
            "DELETE FROM answers WHERE number <= (SELECT max(number) FROM answers) - %s",
            (MAX_ANSWERS,),
        )


_MARK = "INSERT INTO conflicts SELECT unnest(%b::bytea[]) ON CONFLICT DO NOTHING"
_UNMARK = "DELETE FROM conflicts WHERE key = ANY(%b::bytea[])"
_ANSWERS = (
    "INSERT INTO answers (number, name, value)"
    " SELECT (SELECT coalesce(max(number), 0) FROM answers) + new.number, name, value"
    " FROM unnest(%b::bigint[], %b::bytea[], %b::bytea[]) AS new (number, name, value)"
    " ON CONFLICT (name) DO UPDATE SET number = excluded.number, value = excluded.value"
)


def insert_nodes(db: Db, nodes: dict[bytes, bytes], seq: int) -> None:
    """Add tree nodes born at ``seq``; existing ones keep their birth, and are needed again."""
    names = sorted(nodes)
    db.execute(
        "INSERT INTO nodes (name, born, body) SELECT name, %b, body"
        " FROM unnest(%b::bytea[], %b::bytea[]) AS new (name, body)"
        " ON CONFLICT (name) DO UPDATE SET dropped = NULL WHERE nodes.dropped IS NOT NULL",
        (seq, names, [nodes[name] for name in names]),
    )


def is_permitted(db: Db, permit: bytes) -> bool:
    """Whether the local record `PERMIT` is this; nobody changes it before the transaction ends."""
    query = "SELECT value FROM notes WHERE space = %s AND name = %s FOR SHARE"
    return db.execute(query, PERMIT.key, binary=True).fetchone() == (permit,)


def remove_garbage(
    db: Db, nodes: Collection[bytes], chunks: Collection[bytes], before: int
) -> None:
    """Remove tree nodes, and those chunks that nobody has touched since."""
    db.execute("DELETE FROM nodes WHERE name = ANY(%b::bytea[])", (list(nodes),))
    db.execute(
        "WITH gone AS (DELETE FROM chunks WHERE id = ANY(%b::bytea[]) AND touched < %b"
        " RETURNING id) DELETE FROM small USING gone WHERE small.id = gone.id",
        (list(chunks), before),
    )
