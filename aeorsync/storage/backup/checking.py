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
from aeorsync.runtime.progress import Progress
from aeorsync.runtime.system import files
from aeorsync.storage.backup.destination import CheckRound, Origin
from aeorsync.storage.backup.reader import FolderReader, find_damaged_nodes, is_sound
from aeorsync.storage.store.compression import is_intact
from aeorsync.storage.store.embedded import EmbeddedStore

ANY_AGE: Final = 1 << 62
_ROUND_MS: Final = 30 * DAY_MS  # how long it takes to read all old chunks once
_MIN_SHARE_BYTES: Final = 32_000_000
_MIN_SHARE_CHUNKS: Final = 2000  # a run stops at whichever minimum it reaches first
_TABLES: Final = ("nodes", "chunks", "roots", "conflicts", "notes")


def repair_database(backup: EmbeddedStore, destination: Path) -> None:
    """Rebuild damaged tables and indexes. Raises `sqlite3.DatabaseError` if that fails."""
    with closing(sqlite3.connect(destination / "meta.sqlite3", isolation_level=None)) as database:
        if not is_sound(database):
            _rebuild_tables(database)
        damaged = find_damaged_nodes(database)
    if damaged:
        # Store each body under its real hash, which repairs a damaged name. A damaged body
        # becomes an unused row, which the run removes.
        backup.put_nodes({node_id(body): body for body in damaged.values()})
        backup.sweep(damaged, (), ANY_AGE)


def _rebuild_tables(database: sqlite3.Connection) -> None:
    """Insert all readable rows again. Nothing is committed unless the result is sound."""
    database.execute("BEGIN IMMEDIATE")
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
    state = previous.check_round
    if state.position == (0, 0):
        state = CheckRound(state.finished_ms, now_ms)
    sizes = backup.sizes()
    chunks_in_min_bytes = sizes.chunks * _MIN_SHARE_BYTES // max(sizes.chunk_bytes, 1)
    min_chunks = min(_MIN_SHARE_CHUNKS, chunks_in_min_bytes)
    due_chunks = sizes.chunks * min(now_ms - previous.at_ms, _ROUND_MS) // _ROUND_MS
    share = max(min_chunks, due_chunks) + 1  # round up, so that every run advances
    damaged = _find_damaged_chunks(reader, backup, state.position, share, progress)
    if not replace_chunks(reader, backup, damaged):
        return None
    last_rows = reader.rows("SELECT pack, at FROM unchecked WHERE rowid = ?", (share,))
    if not last_rows:  # less than a share was left, so the round is over
        return CheckRound(finished_ms=state.began_ms)
    ((pack, offset),) = last_rows
    return CheckRound(state.finished_ms, state.began_ms, (pack, offset + 1))


def replace_chunks(
    reader: FolderReader, backup: EmbeddedStore, suspects: Collection[bytes]
) -> bool:
    """Drop chunks with wrong bytes from the backup, and add them to those that the run copies.

    Return whether all could be read. The others stay, because a read error may be temporary.
    """
    is_readable, damaged = True, []
    for name in suspects:
        chunks = backup.peek([name])
        if not chunks:
            is_readable = False
        elif not is_intact(chunks[0]):
            damaged.append(name)
    if damaged:
        backup.sweep((), damaged, ANY_AGE)
    for name in damaged:
        query = "INSERT INTO new_chunks SELECT id, stored FROM main.chunks WHERE id = ?"
        reader.rows(query, (name,))
    return is_readable


def check_new_chunks(
    reader: FolderReader, backup: EmbeddedStore, start: tuple[int, int], progress: Progress
) -> None:
    """Verify the chunks from ``start`` on. Bad ones leave the index, to be copied again.

    Compaction moves old chunks there too, and the source may have lost some of those. Such a
    chunk stays if it is merely unreadable, because the error may be temporary.
    """
    damaged = _find_damaged_chunks(reader, backup, start, -1, progress)
    if not damaged:
        return
    query = "SELECT 1 FROM main.chunks WHERE id = ?"
    replaceable = {name for name in damaged if reader.rows(query, (name,))}
    backup.sweep((), replaceable, ANY_AGE)
    replace_chunks(reader, backup, damaged - replaceable)
    raise CorruptError("its disk did not return the data that was written")


def drop_cached_packs(destination: Path) -> None:
    """Make the next reads of the packs come from the disk."""
    for pack in destination.glob("packs/*.pack"):
        with files.open_reader(pack) as file:
            files.drop_cache(file.fileno())


def _find_damaged_chunks(
    reader: FolderReader,
    backup: EmbeddedStore,
    start: tuple[int, int],
    limit: int,
    progress: Progress,
) -> set[bytes]:
    """Read up to ``limit`` chunks (-1 for all), which stay listed in the table ``unchecked``."""
    reader.rows("DROP TABLE IF EXISTS temp.unchecked")
    reader.rows(
        "CREATE TEMP TABLE unchecked AS SELECT id, stored, pack, at FROM backup.chunks"
        " WHERE (pack, at) >= (?, ?) ORDER BY pack, at LIMIT ?",
        (*start, limit),
    )
    done, damaged = 0, set[bytes]()
    for sizes in reader.batches("id, stored FROM unchecked"):
        intact = {chunk.id for chunk in backup.peek(list(sizes)) if is_intact(chunk)}
        damaged |= sizes.keys() - intact
        done += sum(sizes.values())
        progress("bytes checked", done, 0)
    return damaged
