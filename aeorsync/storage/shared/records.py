"""Reads and replaces the rows of a shared store that are neither chunks nor commits.

`Store` and `storage.store.movable.Movable` document the methods.
"""

from collections.abc import Collection
from typing import Any, Final

from aeorsync.core.hashing import node_id
from aeorsync.errors import CorruptError
from aeorsync.runtime import randomness
from aeorsync.storage.shared.commits import Published, insert_nodes, newest, publish, write_commit
from aeorsync.storage.shared.database import Db, Postgres, among
from aeorsync.storage.shared.packs import ObjectPacks
from aeorsync.storage.store.base import (
    BEFORE_ALL,
    UNREAD,
    Change,
    ChunkRow,
    Commit,
    Head,
    Place,
    StoreSizes,
)
from aeorsync.storage.store.movable import Metadata

_NOTE: Final = (
    "INSERT INTO notes VALUES (%s, %s, %s)"
    " ON CONFLICT (space, name) DO UPDATE SET value = excluded.value"
)
_AHEAD: Final = 512
"""Tree nodes from which on those are dropped that nobody came for."""


_REPLACED: Final = ("heads", "epochs", "feed", "conflicts", "notes", "answers")


class Records:
    """Base class of `storage.shared.store.SharedStore`; `Store` documents its methods."""

    _postgres: Postgres
    _ahead: dict[bytes, bytes]
    """Tree nodes that somebody is about to read."""

    def head(self) -> Head:
        """See the contract."""
        raise NotImplementedError

    def node(self, name: bytes, following: Collection[bytes] = ()) -> bytes:
        """See the contract."""
        body = self._ahead.pop(name, None)
        if body is None:
            condition, values = among([name, *following])
            query = f"SELECT name, body FROM nodes WHERE name{condition}"  # noqa: S608
            found = dict(self._postgres.rows(query, values))
            body = found.pop(name, None)
            if len(self._ahead) > _AHEAD:
                self._ahead = {}
            self._ahead.update((at, other) for at, other in found.items() if node_id(other) == at)
        if body is None:
            raise CorruptError(f"tree node {name.hex()} is missing")
        return body

    def put_nodes(self, nodes: dict[bytes, bytes]) -> None:
        """See the contract."""
        self._postgres.write(lambda db: insert_nodes(db, nodes, 0))

    def missing_nodes(self, names: Collection[bytes]) -> set[bytes]:
        """See the contract."""
        query = "SELECT name FROM nodes WHERE name = ANY(%b::bytea[])"
        return set(names) - {row[0] for row in self._postgres.rows(query, (list(names),))}

    def node_names(self, after: bytes, limit: int) -> list[bytes]:
        """See the contract."""
        query = "SELECT name FROM nodes WHERE name > %s ORDER BY name LIMIT %s"
        return [row[0] for row in self._postgres.rows(query, (after, limit))]

    def chunk_rows(self, after: bytes, limit: int) -> list[ChunkRow]:
        """See the contract."""
        query = "SELECT id, stored, size, touched FROM chunks WHERE id > %s ORDER BY id LIMIT %s"
        return [ChunkRow(*row) for row in self._postgres.rows(query, (after, limit))]

    def changes(self, after: int, limit: int) -> list[Change]:
        """See the contract."""
        query = "SELECT seq, key, was, now, via FROM feed WHERE seq > %s ORDER BY seq LIMIT %s"
        return [Change(*row) for row in self._postgres.rows(query, (after, limit))]

    def first_seq(self) -> int:
        """See the contract."""
        found = self._postgres.rows("SELECT min(seq) FROM feed")[0][0]
        return self.head().seq + 1 if found is None else int(found)

    def trim_feed(self, upto: int) -> None:
        """See the contract."""

        def work(db: Db) -> None:
            db.execute("DELETE FROM feed WHERE seq <= %s", (upto,))
            # The newest head is the state of the node, and the root at ``upto`` a place to go on.
            db.execute(
                "DELETE FROM heads WHERE seq < %s AND number < (SELECT max(number) FROM heads)",
                (upto,),
            )

        self._postgres.write(work)

    def seq_of_root(self, root: bytes) -> int | None:
        """See the contract."""
        found: int | None = self._one("SELECT max(seq) FROM heads WHERE root = %s", root)
        return found

    def conflicts(self, after: bytes, limit: int) -> list[bytes]:
        """See the contract."""
        query = "SELECT key FROM conflicts WHERE key > %s ORDER BY key LIMIT %s"
        return [row[0] for row in self._postgres.rows(query, (after, limit))]

    def answers(self, names: Collection[bytes]) -> dict[bytes, bytes]:
        """See the contract."""
        condition, values = among(list(names))
        query = f"SELECT name, value FROM answers WHERE name{condition}"  # noqa: S608
        return dict(self._postgres.rows(query, values))

    def note(self, space: str, name: str) -> bytes | None:
        """See the contract."""
        query = "SELECT value FROM notes WHERE space = %s AND name = %s"
        found: bytes | None = self._one(query, space, name)
        return found

    def notes(self, space: str) -> dict[str, bytes]:
        """See the contract."""
        query = "SELECT name, value FROM notes WHERE space = %s ORDER BY name"
        return dict(self._postgres.rows(query, (space,)))

    def set_note(self, space: str, name: str, value: bytes | None) -> None:
        """See the contract."""
        if value is None:
            gone = "DELETE FROM notes WHERE space = %s AND name = %s"
            self._postgres.write(lambda db: db.execute(gone, (space, name)))
        else:
            self._postgres.write(lambda db: write_note(db, space, name, value))

    def known_packs(self) -> list[int]:
        """Return the oldest and the newest of the packs that the bucket has to have, if any."""
        query = "SELECT number FROM packs WHERE dead IS NULL ORDER BY made"
        rows = self._postgres.rows(f"({query} LIMIT 1) UNION ({query} DESC LIMIT 1)")
        return [number for (number,) in rows]

    def sizes(self) -> StoreSizes:
        """See the contract."""
        (row,) = self._postgres.rows(
            "SELECT (SELECT count(*) FROM chunks), (SELECT coalesce(sum(stored), 0)::bigint"
            " FROM chunks), (SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class"
            " WHERE relnamespace = current_schema::regnamespace AND relkind = 'r'),"
            " (SELECT count(*) FROM conflicts)"
        )
        return StoreSizes(*map(int, row))

    def problems(self, *, repair: bool) -> list[tuple[str, str]]:
        """See the contract; the server's own checksums cover the rows."""
        del repair
        (row,) = self._postgres.rows("SELECT count(*), min(seq), max(seq) FROM feed")
        count, first, last = row
        if count and last - first + 1 != count:
            return [("feed", f"{last - first + 1 - count} rows of the feed are missing")]
        return []

    def _one(self, query: str, *values: object) -> Any:  # noqa: ANN401 - any column
        rows = self._postgres.rows(query, values)
        return rows[0][0] if rows else None


def write_note(db: Db, space: str, name: str, value: bytes) -> None:
    """Write one local record."""
    db.execute(_NOTE, (space, name, value))


class Moving:
    """Base class of `storage.shared.store.SharedStore`."""

    _postgres: Postgres
    _packs: ObjectPacks

    def head(self) -> Head:
        """See the contract."""
        raise NotImplementedError

    def learn(self) -> bool:
        """See the contract."""
        raise NotImplementedError

    def forget_head(self) -> None:
        """Take whatever the database has for the newest head."""
        raise NotImplementedError

    def places(self, after: Place, limit: int) -> list[Place]:
        """See the contract."""
        if after == BEFORE_ALL:
            self._packs.forget()  # who begins to look at everything wants to see what is there now
        query = (
            "SELECT pack, at, id, stored FROM chunks WHERE (pack, at, id) > (%s, %s, %s)"
            " ORDER BY pack, at, id LIMIT %s"
        )
        return self._postgres.rows(query, (*after[:3], limit))

    def nodes(self, after: bytes, limit: int) -> dict[bytes, bytes]:
        """See `Movable`."""
        query = "SELECT name, body FROM nodes WHERE name > %s ORDER BY name LIMIT %s"
        return dict(self._postgres.rows(query, (after, limit)))

    def metadata(self) -> Metadata:
        """See `Movable`."""
        rows = self._postgres.rows
        notes = rows("SELECT space, name, value FROM notes WHERE space <> %s", (UNREAD.space,))
        return Metadata(
            self.head(),
            rows("SELECT epoch, seq FROM epochs ORDER BY number"),
            rows("SELECT seq FROM kept")[0][0],
            [key for (key,) in rows("SELECT key FROM conflicts")],
            {(space, name): value for space, name, value in notes},
            dict(rows("SELECT name, value FROM answers ORDER BY number")),
        )

    def take_over(self, metadata: Metadata) -> None:
        """See `Movable`."""
        # Done twice it has the same result, so a lost connection leaves no doubt.
        self._postgres.write(lambda db: _replace(db, metadata))
        self.forget_head()
        self.learn()


def _replace(db: Db, metadata: Metadata) -> None:
    db.execute("SELECT 1 FROM turn FOR UPDATE")
    last = newest(db)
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
        write_commit(db, Commit(head, head, conflicts=conflicts, answers=metadata.answers))
        # Nobody goes on under its incarnation, which other processes began elsewhere.
        publish(db, Published(number, 0, metadata.epochs[-1][0], head), randomness.token_bytes(16))
