"""Reads and writes the rows of the embedded store's database.

`EmbeddedRecords` implements the store methods that only read or write rows: the feed, roots,
conflicts, stored responses and local records. The module's functions write rows inside the
caller's transaction.

Chunks and tree nodes are verified against their ids. Every other row has its own checksum, to
detect damage from a failing disk:

    rows     checked         if damaged                        repair
    ----     -------         ----------                        ------
    notes    on every read   reading raises an error           none: restore from a peer
    feed     on request      peers miss a change until they    remove the feed up to this row;
                             compare trees                     peers list everything once
    roots    on request      peers may miss changes until      remove the row
                             they compare trees
    nodes    on request      the creation seq is wrong, so     set the creation seq to `OLDEST`
                             the node may be removed too early

`EmbeddedRecords.check_metadata` performs the checks that run on request.

CRC-32 detects disk damage but does not protect against tampering. A chunk's touch time has no
checksum, because it only determines when garbage is removed. Rows written by older versions
have no checksum.
"""

import sqlite3
import zlib
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from operator import attrgetter
from typing import Any, Final, Literal

import msgspec

from aeorsync.core.encoders import encode_msgpack
from aeorsync.errors import CorruptError
from aeorsync.node.storage.store.base import (
    EPOCHS,
    MAX_RESPONSE_BYTES,
    OLDEST,
    RESPONSE_OVERHEAD,
    UNREADABLE_CHUNKS,
    Change,
    ChunkPosition,
    ChunkRow,
    Head,
    StoreSizes,
    begin_epoch,
    known_epochs,
)
from aeorsync.node.storage.store.database import REMEDY, Database, insert_rows, sql_id_batches
from aeorsync.node.storage.store.disk_space import DiskSpace, may_use_reserve
from aeorsync.node.storage.store.local_records import DECIMAL, LocalRecord, msgpack_encoding
from aeorsync.node.storage.store.movable import MovableStoreState
from aeorsync.node.storage.store.packs import Location
from aeorsync.node.storage.store.position_index import PositionIndex

HEAD: Final = LocalRecord("head", "current", msgpack_encoding(Head))
RETAINED_SEQ: Final = LocalRecord("nodes", "kept", DECIMAL)
"""Replaced tree nodes created up to this seq are retained. -1 means none."""
END: Final = LocalRecord("packs", "end", msgpack_encoding(tuple[int, int]))
"""The newest pack, and where its last indexed chunk ends."""
_INTERNAL_NOTES = {EPOCHS.key, HEAD.key, RETAINED_SEQ.key}
"""Local records about the database itself."""


_PAGE: Final = 2000
_MAX_PROBLEMS: Final = 100


class EmbeddedRecords:
    """Base class of `storage.store.embedded.EmbeddedStore`. `MovableStore` documents its methods.

    The folder lock excludes other processes.
    """

    is_shared = False
    copy_warning = None
    epochs: list[tuple[int, int]]
    disk_space: DiskSpace
    positions: PositionIndex
    _database: Database
    _head: Head
    _kept: int
    own_incarnation: int | None

    def write_lock(self) -> AbstractContextManager[None]:
        return nullcontext()

    def begin_run(self) -> None:
        self.epochs = begin_epoch(self, self._head.seq)

    def refresh_head(self) -> bool:
        return False

    def changes(self, after: int, limit: int) -> list[Change]:
        query = "SELECT seq, key, was, now, via FROM feed WHERE seq > ? ORDER BY seq LIMIT ?"
        rows = self._database.fetch_typed_rows((int, bytes, int, int, int), query, (after, limit))
        return [Change(*row) for row in rows]

    def first_seq(self) -> int:
        (row,) = self._database.rows("SELECT min(seq) FROM feed")
        return self._head.seq + 1 if row[0] is None else int(row[0])

    def seq_of_root(self, root: bytes) -> int | None:
        rows = self._database.fetch_typed_rows(
            (int,), "SELECT seq FROM roots WHERE root = ?", (root,)
        )
        return int(rows[0][0]) if rows else None

    def conflicts(self, after: bytes, limit: int) -> list[bytes]:
        query = "SELECT key FROM conflicts WHERE key > ? ORDER BY key LIMIT ?"
        return [key for (key,) in self._database.fetch_typed_rows((bytes,), query, (after, limit))]

    def stored_responses(self, names: Collection[bytes]) -> dict[bytes, bytes]:
        found: dict[bytes, bytes] = {}
        for marks, batch in sql_id_batches(names):
            query = f"SELECT name, value FROM answers WHERE name IN ({marks})"  # noqa: S608
            found.update(self._database.rows(query, batch))
        return found

    def get_record(self, space: str, name: str) -> bytes | None:
        rows = self._database.rows(
            "SELECT value, sum FROM notes WHERE space = ? AND name = ?", (space, name)
        )
        return verify_record(space, name, *rows[0]) if rows else None

    def list_records(self, space: str) -> dict[str, bytes]:
        rows = self._database.rows(
            "SELECT name, value, sum FROM notes WHERE space = ? ORDER BY name", (space,)
        )
        return {
            name: verify_record(space, name, value, checksum) for name, value, checksum in rows
        }

    @may_use_reserve
    def set_record(self, space: str, name: str, value: bytes | None) -> None:
        with self._database.transaction() as db:
            if value is None:
                db.execute("DELETE FROM notes WHERE space = ? AND name = ?", (space, name))
            else:
                write_local_record(db, space, name, value)

    @may_use_reserve
    def trim_responses(self, mark: bytes) -> bytes:
        query = "SELECT substr(value, 1, 12) FROM answers ORDER BY number DESC LIMIT 1"
        with self._database.transaction() as db:
            db.execute(
                "DELETE FROM answers WHERE number <="
                " (SELECT min(number) FROM answers WHERE substr(value, 1, 12) = ?)",
                (mark,),
            )
            return b"".join(db.execute(query).fetchone() or ())

    @may_use_reserve
    def trim_feed(self, upto: int) -> None:
        with self._database.transaction() as db:
            _trim_feed(db, upto)

    def node_names(self, after: bytes, limit: int) -> list[bytes]:
        query = "SELECT name FROM nodes WHERE name > ? ORDER BY name LIMIT ?"
        return [
            name for (name,) in self._database.fetch_typed_rows((bytes,), query, (after, limit))
        ]

    def chunk_rows(self, after: bytes, limit: int) -> list[ChunkRow]:
        query = "SELECT id, stored, size, touched FROM chunks WHERE id > ? ORDER BY id LIMIT ?"
        rows = self._database.fetch_typed_rows((bytes, int, int, int), query, (after, limit))
        return [ChunkRow(*row) for row in rows]

    def other_process_urls(self) -> list[str]:
        return []

    def chunk_positions(self, after: ChunkPosition, limit: int) -> list[ChunkPosition]:
        return self.positions.page(after, limit)

    def nodes(self, after: bytes, limit: int) -> dict[bytes, bytes]:
        query = "SELECT name, body FROM nodes WHERE name > ? ORDER BY name LIMIT ?"
        return dict(self._database.fetch_typed_rows((bytes, bytes), query, (after, limit)))

    def metadata(self) -> MovableStoreState:
        rows = self._database.rows
        return MovableStoreState(
            self._head,
            known_epochs(self),
            self._kept,
            [key for (key,) in rows("SELECT key FROM conflicts")],
            {
                (space, name): verify_record(space, name, value, checksum)
                for space, name, value, checksum in rows(
                    "SELECT space, name, value, sum FROM notes"
                )
                if space not in {UNREADABLE_CHUNKS.space, "packs"}
                and (space, name) not in _INTERNAL_NOTES
            },
            dict(rows("SELECT name, value FROM answers ORDER BY number")),
        )

    @may_use_reserve
    def replace_metadata(self, metadata: MovableStoreState) -> None:
        head = metadata.head
        own_rows = EPOCHS.row(metadata.epochs), RETAINED_SEQ.row(metadata.kept)
        notes = metadata.notes | {(space, name): value for space, name, value in own_rows}
        with self._database.transaction() as db:
            for table in ("feed", "roots", "conflicts", "answers"):
                db.execute(f"DELETE FROM {table}")  # noqa: S608 - our own words
            # A backup does this on every run, and a phone leaves records for each photo.
            stored = set(
                db.execute("SELECT space, name, value, sum FROM notes WHERE space <> 'packs'")
            )
            wanted = {(*key, value, record_checksum(*key, value)) for key, value in notes.items()}
            outdated = (row[:2] for row in stored - wanted)
            db.executemany("DELETE FROM notes WHERE space = ? AND name = ?", outdated)
            for space, name, value, _ in sorted(wanted - stored):
                write_local_record(db, space, name, value)
            write_head(db, head)
            mark_conflicts(db, dict.fromkeys(metadata.conflicts, True))
            write_responses(db, metadata.responses)
        self._head, self._kept, self.own_incarnation = head, metadata.kept, None

    def sizes(self) -> StoreSizes:
        rows = self._database.rows
        chunks, stored = self.positions.totals()
        pages, page_size = (rows(f"PRAGMA {name}")[0][0] for name in ("page_count", "page_size"))
        ((conflicts,),) = rows("SELECT count(*) FROM conflicts")
        return StoreSizes(chunks, stored, pages * page_size, conflicts)

    def check_metadata(self, *, repair: bool) -> list[tuple[str, str]]:
        """Check everything except the index of chunks and the bytes of tree nodes.

        Nothing else may use the database. For the kinds see `storage.maintenance.verify.Finding`.
        """
        database = self._database
        structure = database.rows(f"PRAGMA integrity_check({_MAX_PROBLEMS})")
        found = [("database", str(text)) for (text,) in structure if text != "ok"]
        for space, name, value, checksum in database.stream_rows(
            "SELECT space, name, value, sum FROM notes"
        ):
            try:
                verify_record(space, name, value, checksum)
            except CorruptError:
                found.append(("database", f"the record {space} {name!r} is damaged; {REMEDY}"))
        if repair and self.positions.is_damaged():
            self.positions.build()
        if self.positions.is_damaged():
            found.append(("database", "the index of chunk positions is damaged"))
        changes = list(_damaged_changes(database))
        roots = list(_ids_with_damaged_seq(database, "SELECT root, seq, sum FROM roots"))
        births = list(_ids_with_damaged_seq(database, "SELECT name, born, sum FROM nodes"))
        if not repair:
            return [
                *found,
                *(("feed", f"row {seq} is damaged") for seq in changes),
                *(
                    ("feed", f"the feed position of root {_format_id(one)} is damaged")
                    for one in roots
                ),
                *(
                    ("database", f"the creation seq of tree node {_format_id(n)} is damaged")
                    for n in births
                ),
            ]
        with database.transaction() as db:
            if changes:
                _trim_feed(db, max(changes))
            db.executemany("DELETE FROM roots WHERE root = ?", ((root,) for root in roots))
            db.executemany(
                "UPDATE nodes SET born = ?, sum = ? WHERE name = ?",
                ((OLDEST, id_seq_checksum(name, OLDEST), name) for name in births),
            )
        return found

    def _select_rows_by_id(
        self,
        columns: str,
        names: Collection[bytes],
        table: Literal["chunks", "nodes"] = "chunks",
        *,
        types: tuple[type, ...],
    ) -> Iterator[tuple[Any, ...]]:
        """Yield some columns of the rows with these ids."""
        key = "id" if table == "chunks" else "name"
        for marks, batch in sql_id_batches(names):
            query = f"SELECT {columns} FROM {table} WHERE {key} IN ({marks})"  # noqa: S608
            yield from self._database.fetch_typed_rows(types, query, batch)


def insert_nodes(db: sqlite3.Connection, nodes: dict[bytes, bytes], seq: int = OLDEST) -> None:
    """Add tree nodes created at ``seq``. Existing nodes keep their creation seq."""
    db.executemany(
        "INSERT OR IGNORE INTO nodes (name, body, born, sum) VALUES (?, ?, ?, ?)",
        ((name, body, seq, id_seq_checksum(name, seq)) for name, body in nodes.items()),
    )


def write_touched(db: sqlite3.Connection, touched: dict[bytes, int]) -> None:
    if touched:
        rows = ((at, name) for name, at in touched.items())
        db.executemany("UPDATE chunks SET touched = ? WHERE id = ?", rows)


def insert_locations(
    db: sqlite3.Connection, rows: dict[bytes, Location], now_ms: int, *, is_newest: bool = True
) -> None:
    """Add chunks to the index, touched now; ``is_newest`` if they were appended last."""
    insert_rows(
        db,
        "INSERT OR IGNORE INTO chunks (id, pack, at, stored, size, codec, touched)",
        # In order, so that each page of a large index is read once.
        [(name, *msgspec.structs.astuple(at), now_ms) for name, at in sorted(rows.items())],
    )
    if is_newest:
        write_pack_end(db, rows.values())


def write_pack_end(db: sqlite3.Connection, appended: Collection[Location]) -> None:
    """Record where the last of the chunks that were just appended ends."""
    if appended:
        last = max(appended, key=attrgetter("pack", "at"))
        write_local_record(db, *END.row((last.pack, last.at + last.stored)))


def mark_conflicts(db: sqlite3.Connection, conflicts: dict[bytes, bool]) -> None:
    """Record which keys entered (True) or left (False) conflict."""
    if not conflicts:
        return
    new, gone = ([(key,) for key, now in conflicts.items() if now is one] for one in (True, False))
    # Usually there are no conflicts at all, while a deleted folder can have many files.
    if gone and db.execute("SELECT 1 FROM conflicts LIMIT 1").fetchone():
        db.executemany("DELETE FROM conflicts WHERE key = ?", gone)
    db.executemany("INSERT OR IGNORE INTO conflicts (key) VALUES (?)", new)


def write_local_record(db: sqlite3.Connection, space: str, name: str, value: bytes) -> None:
    db.execute(
        "REPLACE INTO notes (space, name, value, sum) VALUES (?, ?, ?, ?)",
        (space, name, value, record_checksum(space, name, value)),
    )


def insert_changes(db: sqlite3.Connection, changes: Sequence[Change]) -> None:
    insert_rows(
        db,
        "INSERT INTO feed (seq, key, was, now, via, sum)",
        [(c.seq, c.key, c.was, c.now, c.via, change_checksum(c)) for c in changes],
    )


def write_head(db: sqlite3.Connection, head: Head) -> None:
    """Write the head, and the ``seq`` at which its live root is current."""
    row = head.root, head.seq, id_seq_checksum(head.root, head.seq)
    db.execute("REPLACE INTO roots (root, seq, sum) VALUES (?, ?, ?)", row)
    write_local_record(db, *HEAD.row(head))


def write_responses(db: sqlite3.Connection, responses: dict[bytes, bytes]) -> None:
    """Add stored responses, and remove the oldest beyond `MAX_RESPONSE_BYTES` bytes.

    The number of a response is the cumulative size of all responses up to and including it. Its
    difference from the newest number is therefore the number of bytes stored after it.
    """
    if not responses:
        return
    (end,) = db.execute("SELECT coalesce(max(number), 0) FROM answers").fetchone()
    rows = []
    for name, value in responses.items():
        end += RESPONSE_OVERHEAD + len(value)
        rows.append((end, name, value))
    insert_rows(db, "REPLACE INTO answers (number, name, value)", rows)
    db.execute("DELETE FROM answers WHERE number <= ?", (end - MAX_RESPONSE_BYTES,))


def _trim_feed(db: sqlite3.Connection, upto: int) -> None:
    db.execute("DELETE FROM feed WHERE seq <= ?", (upto,))
    # Keep the root at ``upto``, so a reader that has it can continue with the remaining rows.
    db.execute("DELETE FROM roots WHERE seq < ?", (upto,))


def record_checksum(space: str, name: str, value: bytes) -> int:
    return zlib.crc32(value, zlib.crc32(f"{space}\0{name}\0".encode()))


def change_checksum(change: Change) -> int:
    return zlib.crc32(encode_msgpack(change))


def id_seq_checksum(name: bytes, number: int) -> int:
    """Return the checksum of an id and its number: a root's seq or a node's creation seq."""
    return zlib.crc32(name, zlib.crc32(b"%d" % number))


def verify_record(space: str, name: str, value: object, checksum: object) -> bytes:
    """Return the value of a local record; raise `CorruptError` if it is damaged."""
    if isinstance(value, bytes) and (
        checksum is None or checksum == record_checksum(space, name, value)
    ):
        return value
    raise CorruptError(f"a record of the database ({space}) is damaged; {REMEDY}")


def _damaged_changes(database: Database) -> Iterator[int]:
    after = -1
    while rows := database.rows(
        "SELECT seq, key, was, now, via, sum FROM feed WHERE seq > ? ORDER BY seq LIMIT ?",
        (after, _PAGE),
    ):
        after = rows[-1][0]
        for *values, checksum in rows:
            if checksum is not None and change_checksum(Change(*values)) != checksum:
                yield values[0]


def _ids_with_damaged_seq(database: Database, query: str) -> Iterator[Any]:
    for name, number, checksum in database.stream_rows(query):
        is_sound = isinstance(name, bytes) and isinstance(number, int)
        if not is_sound or (checksum is not None and id_seq_checksum(name, number) != checksum):
            yield name


def _format_id(name: object) -> str:
    return name.hex() if isinstance(name, bytes) else repr(name)
