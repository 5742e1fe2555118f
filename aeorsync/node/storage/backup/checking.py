"""Finds damage in a backup, and drops what is damaged so that the copy replaces it.

Every run checks the whole database. The packs are too large for that: a run reads the chunks that
it has written, and a portion of the older ones.
"""

import sqlite3
from collections.abc import Collection
from contextlib import closing
from pathlib import Path
from typing import Final

from aeorsync.core.hashing import node_id
from aeorsync.errors import CorruptError
from aeorsync.node.storage.backup.destination import START_OF_PACKS, CheckRound, Origin
from aeorsync.node.storage.backup.reader import FolderReader, find_damaged_nodes, is_sound
from aeorsync.node.storage.store.checking import CheckedBatch, check_in_order, count_portion
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.position_index import drop_position_index
from aeorsync.runtime import databases
from aeorsync.runtime.progress import Progress

ANY_AGE: Final = 1 << 62
"""The time limit with which `Store.sweep` also removes chunks that were used just now."""
_TABLES: Final = ("nodes", "chunks", "roots", "conflicts", "notes")


def repair_database(backup: EmbeddedStore, destination: Path) -> None:
    """Rebuild damaged tables and indexes. Raises `sqlite3.DatabaseError` if that fails."""
    path = destination / "meta.sqlite3"
    with closing(databases.connect(path, isolation_level=None)) as database:
        if not is_sound(database):
            _rebuild_tables(database)
            backup.positions.build()
        damaged = find_damaged_nodes(database)
    if damaged:
        # Store each body under its real hash, which repairs a damaged name. A damaged body
        # becomes an unused row, which the run removes.
        backup.put_nodes({node_id(body): body for body in damaged.values()})
        backup.sweep(damaged, (), ANY_AGE)
    if backup.positions.is_damaged():
        backup.positions.build()


def _rebuild_tables(database: sqlite3.Connection) -> None:
    """Insert all readable rows again. Nothing is committed unless the result is sound."""
    database.execute("BEGIN IMMEDIATE")
    drop_position_index(database)  # its triggers would make SQLite search the damaged table
    for table in _TABLES:
        database.execute(f"CREATE TEMP TABLE saved AS SELECT * FROM {table}")  # noqa: S608
        database.execute(f"DELETE FROM {table}")  # noqa: S608
        database.execute(f"INSERT OR IGNORE INTO {table} SELECT * FROM saved")  # noqa: S608
        database.execute("DROP TABLE saved")
    if not is_sound(database):
        raise sqlite3.DatabaseError("the tables cannot be rebuilt")
    database.execute("COMMIT")


def check_old_chunks(
    reader: FolderReader, backup: EmbeddedStore, previous: Origin, now_ms: int, progress: Progress
) -> CheckRound | None:
    """Read the next portion of the old chunks, and return the new state of the round.

    Return None if the disk could not read some of them.
    """
    current = previous.check_round
    if current.position == START_OF_PACKS:  # a new round begins
        current = CheckRound(finished_ms=current.finished_ms, began_ms=now_ms)
    portion = count_portion(backup.sizes(), elapsed_ms=now_ms - previous.at_ms)
    checked = _check_chunks(backup, current.position, portion, progress)
    are_all_readable = replace_chunks(reader, backup, checked.damaged)
    if not are_all_readable:
        return None
    if checked.chunks < portion:  # the round is over
        return CheckRound(finished_ms=current.began_ms)
    pack, offset, _, _ = checked.last
    return CheckRound(current.finished_ms, current.began_ms, position=(pack, offset + 1))


def replace_chunks(
    reader: FolderReader, backup: EmbeddedStore, suspects: Collection[bytes]
) -> bool:
    """Drop chunks with wrong bytes from the backup, and add them to those that the run copies.

    Return whether all ``suspects`` could be read. An unreadable chunk stays in the backup, because
    a read error may be temporary.
    """
    are_all_readable = True
    damaged = []
    for name in suspects:
        chunks = backup.peek([name])
        if not chunks:
            are_all_readable = False
        elif not is_intact(chunks[0]):
            damaged.append(name)
    if damaged:
        backup.sweep((), damaged, ANY_AGE)
    for name in damaged:
        query = "INSERT INTO new_chunks SELECT id, stored FROM main.chunks WHERE id = ?"
        reader.rows(query, (name,))
    return are_all_readable


def check_new_chunks(
    reader: FolderReader, backup: EmbeddedStore, start: tuple[int, int], progress: Progress
) -> None:
    """Verify the chunks from the pack and offset ``start`` on, and raise `CorruptError` if bad.

    Bad chunks leave the index, so that the next run copies them again. But compaction appends old
    chunks too, and the source may no longer have those. Such a chunk stays if it is merely
    unreadable, because the error may be temporary.
    """
    damaged = _check_chunks(backup, start, None, progress).damaged
    if not damaged:
        return
    query = "SELECT 1 FROM main.chunks WHERE id = ?"
    replaceable = {name for name in damaged if reader.rows(query, (name,))}
    backup.sweep((), replaceable, ANY_AGE)
    replace_chunks(reader, backup, damaged - replaceable)
    raise CorruptError("its disk did not return the data that was written")


def _check_chunks(
    backup: EmbeddedStore, start: tuple[int, int], limit: int | None, progress: Progress
) -> CheckedBatch:
    """Read up to ``limit`` chunks from the pack and offset ``start`` on, as one batch."""
    last, chunks, stored_bytes, damaged = (*start, b"", 0), 0, 0, set[bytes]()
    for batch in check_in_order(backup, last, limit):
        last = batch.last
        chunks += batch.chunks
        stored_bytes += batch.stored_bytes
        damaged |= batch.damaged
        progress("bytes checked", stored_bytes, 0)
    return CheckedBatch(last, chunks, stored_bytes, damaged)
