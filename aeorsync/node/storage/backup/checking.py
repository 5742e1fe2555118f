"""Finds damage in a backup, and drops what is damaged so that the copy replaces it.

Every run checks the whole database. The packs are too large for that: a run reads the chunks that
it has written, and a share of the older ones.
"""

import sqlite3
from collections.abc import Collection
from contextlib import closing
from pathlib import Path
from typing import Final

from aeorsync.core.hashing import node_id
from aeorsync.core.times import DAY_MS
from aeorsync.errors import CorruptError
from aeorsync.node.storage.backup.destination import START_OF_PACKS, CheckRound, Origin
from aeorsync.node.storage.backup.reader import FolderReader, find_damaged_nodes, is_sound
from aeorsync.node.storage.store.compression import is_intact
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.position_index import drop_position_index
from aeorsync.runtime import databases, presence
from aeorsync.runtime.progress import Progress
from aeorsync.system import files

ANY_AGE: Final = 1 << 62
"""The time limit with which `Store.sweep` also removes chunks that were used just now."""
_NO_LIMIT: Final = -1  # as the LIMIT of a query
_ROUND_MS: Final = 30 * DAY_MS  # how long it takes to read all old chunks once
_MIN_SHARE_BYTES: Final = 32_000_000
_MIN_SHARE_CHUNKS: Final = 2000  # a run stops at whichever minimum it reaches first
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
    """Read the next share of the old chunks, and return the new state of the round.

    Return None if the disk could not read some of them.
    """
    current = previous.check_round
    if current.position == START_OF_PACKS:  # a new round begins
        current = CheckRound(finished_ms=current.finished_ms, began_ms=now_ms)
    share = _count_chunks_to_check(backup, elapsed_ms=now_ms - previous.at_ms)
    damaged = _find_damaged_chunks(reader, backup, current.position, share, progress)
    are_all_readable = replace_chunks(reader, backup, damaged)
    if not are_all_readable:
        return None
    last_rows = reader.rows("SELECT pack, at FROM unchecked WHERE rowid = ?", (share,))
    if not last_rows:  # less than a share was left, so the round is over
        return CheckRound(finished_ms=current.began_ms)
    ((pack, offset),) = last_rows
    return CheckRound(current.finished_ms, current.began_ms, position=(pack, offset + 1))


def _count_chunks_to_check(backup: EmbeddedStore, elapsed_ms: int) -> int:
    """Return the size of a run's share, which grows with the time since the previous run."""
    sizes = backup.sizes()
    chunks_in_min_bytes = sizes.chunks * _MIN_SHARE_BYTES // max(sizes.chunk_bytes, 1)
    min_chunks = min(_MIN_SHARE_CHUNKS, chunks_in_min_bytes)
    due_chunks = sizes.chunks * min(elapsed_ms, _ROUND_MS) // _ROUND_MS
    return max(min_chunks, due_chunks) + 1  # round up, so that every run advances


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
    damaged = _find_damaged_chunks(reader, backup, start, _NO_LIMIT, progress)
    if not damaged:
        return
    query = "SELECT 1 FROM main.chunks WHERE id = ?"
    replaceable = {name for name in damaged if reader.rows(query, (name,))}
    backup.sweep((), replaceable, ANY_AGE)
    replace_chunks(reader, backup, damaged - replaceable)
    raise CorruptError("its disk did not return the data that was written")


def drop_cached_packs(destination: Path) -> None:
    """Make the next reads of the packs come from the disk."""
    for pack in presence.glob(destination, "packs/*.pack"):
        with files.open_reader(pack) as file:
            files.drop_cache(file.fileno())


def _find_damaged_chunks(
    reader: FolderReader,
    backup: EmbeddedStore,
    start: tuple[int, int],
    limit: int,
    progress: Progress,
) -> set[bytes]:
    """Read up to ``limit`` chunks from ``start`` on, and return those damaged or unreadable.

    The selected chunks stay listed in the temporary table ``unchecked``, in pack order.
    """
    reader.rows("DROP TABLE IF EXISTS temp.unchecked")
    reader.rows(
        "CREATE TEMP TABLE unchecked AS SELECT id, stored, pack, at FROM backup.chunks"
        " WHERE (pack, at) >= (?, ?) ORDER BY pack, at LIMIT ?",
        (*start, limit),
    )
    checked_bytes = 0
    damaged: set[bytes] = set()
    for sizes in reader.chunk_batches("unchecked"):
        intact = {chunk.id for chunk in backup.peek(list(sizes)) if is_intact(chunk)}
        damaged |= sizes.keys() - intact
        checked_bytes += sum(sizes.values())
        progress("bytes checked", checked_bytes, 0)
    return damaged
