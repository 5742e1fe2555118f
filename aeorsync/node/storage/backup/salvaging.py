"""Checks the temporary copy of a backup's database, and replaces it with its readable rows.

table       what replaces damaged rows
-----       --------------------------
(schema)    the first page of a new database, whose tables begin at the same pages
nodes       the hash of a body corrects its name; verifying lists the paths of other nodes
conflicts   the entries of the tree (`storage.backup.conflict_list`)
chunks      the record headers in the packs
notes       the checksum corrects one flipped bit; other damaged records are reported
(others)    nothing, because a restore does not need them
"""

import sqlite3
import zlib
from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from string import ascii_lowercase
from typing import Any, Final, NamedTuple

from aeorsync.core.hashing import node_id
from aeorsync.errors import StartupError
from aeorsync.node.storage.backup.conflict_list import repair_conflict_list
from aeorsync.node.storage.backup.database_copies import remove_database
from aeorsync.node.storage.backup.destination import ORIGIN, refusal
from aeorsync.node.storage.backup.reader import (
    FolderReader,
    find_damaged_nodes,
    is_corruption,
    is_node,
    is_sound,
)
from aeorsync.node.storage.data_folder import DATA_UNUSABLE
from aeorsync.node.storage.random_ids import DATABASE_ID
from aeorsync.node.storage.store.database import CLONES_VERSION, SCHEMA_VERSION, Database
from aeorsync.node.storage.store.packs import BorrowedPacks, Location
from aeorsync.node.storage.store.tables import (
    HEAD,
    RETAINED_SEQ,
    insert_locations,
    insert_nodes,
    write_local_record,
)
from aeorsync.runtime import databases, presence
from aeorsync.system import files

_DATABASE: Final = "meta.sqlite3"
_MAX_PLAUSIBLE_VERSION: Final = 63
"""A higher format number is damage. So is one below `SCHEMA_VERSION`, which no backup ever had."""
_PAGE_COUNT: Final = slice(28, 32)
"""Where SQLite's header has the number of pages. With 0, the file's size counts."""
_WRONG_TYPES: Final = {
    "nodes": "typeof(name) || typeof(born) || typeof(body) <> 'blobintegerblob'",
    "chunks": (
        "typeof(id) <> 'blob' OR typeof(pack + at + stored + size + touched + codec) <> 'integer'"
        " OR typeof(max(pack, at, stored, size, touched, codec)) <> 'integer'"
    ),
    "conflicts": "typeof(key) <> 'blob'",
    "notes": "typeof(space) || typeof(name) || typeof(value) <> 'texttextblob'",
}
"""For each table that a restore needs, the condition for a row with a value of a wrong type."""
_MAX_CORRECTED_BYTES: Final = 4096  # the time for a correction grows with the square of the size
# Damage can change the type of a value, so the queries in this module cast what they read.
_NOTE_COLUMNS: Final = (
    "CAST(coalesce(space, '') AS BLOB), CAST(coalesce(name, '') AS BLOB),"
    " CAST(coalesce(value, '') AS BLOB), CAST(sum AS INTEGER)"
)


class Salvage(NamedTuple):
    """The damage that was found in a backup's database."""

    is_needed: bool  # whether a node must not run on the backup's own database
    repairs: list[str]  # one sentence for each kind of damage that the copy no longer has
    lost_records: list[str]  # descriptions of the local records that could not be saved


def salvage_database(scratch: Path, backup: Path) -> Salvage:
    """Make the database in ``scratch``, a copy of the one in ``backup``, sound.

    Raises `StartupError` if too little of it is left, or if a newer version wrote it.
    """
    repairs, lost_records = [], []
    is_needed = not _is_intact(scratch, backup)
    if is_needed:
        repairs.append(f"{_DATABASE} is damaged, so only its readable rows are used")
        lost_records = _rebuild(scratch, backup)
    with closing(FolderReader(scratch)) as reader:
        head = HEAD.read(reader)
    with closing(databases.connect(scratch / _DATABASE)) as database, database:
        if bodies := list(filter(is_node, find_damaged_nodes(database).values())):
            repairs.append("the list of files is damaged, so only its readable parts are used")
            insert_nodes(database, {node_id(body): body for body in bodies})
        if head is not None and repair_conflict_list(database, head.root):
            repairs.append("the list of conflicts is damaged, so it is derived from the files")
            is_needed = True
    return Salvage(is_needed, repairs, lost_records)


def _unusable_error(folder: Path) -> StartupError:
    text = (
        f"the database in {folder} is damaged in a part that every reader needs; nothing was "
        "changed. Use another backup"
    )
    return StartupError(text, DATA_UNUSABLE)


def _is_intact(scratch: Path, backup: Path) -> bool:
    """Whether the database passes the checks of ``verify``, and all values have their types."""
    with closing(FolderReader(scratch)) as reader:
        try:
            ((version,),) = reader.rows("PRAGMA user_version")
            if not SCHEMA_VERSION <= version <= _MAX_PLAUSIBLE_VERSION:
                return False
            if version > CLONES_VERSION:
                raise refusal(f"{backup} was written by a newer aeorsync", "Upgrade this one")
            if any(_has_wrong_types(reader, table) for table in _WRONG_TYPES):
                return False
            return not reader.check_metadata(repair=False)
        except (sqlite3.DatabaseError, UnicodeDecodeError) as error:
            _require_damage(error)
            return False


def _has_wrong_types(reader: FolderReader, table: str) -> bool:
    return bool(reader.rows(f"SELECT 1 FROM {table} WHERE {_WRONG_TYPES[table]} LIMIT 1"))  # noqa: S608


def _require_damage(error: sqlite3.DatabaseError | UnicodeDecodeError) -> None:
    """Raise an error again, unless damage has caused it. A damaged schema makes queries fail."""
    is_invalid_query = getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_ERROR
    if not (is_invalid_query or is_corruption(error)):
        raise error


def _rebuild(scratch: Path, backup: Path) -> list[str]:
    """Replace the database with a new one, and return the descriptions of lost records."""
    damaged, rebuilt = scratch / _DATABASE, scratch / "rebuilt.sqlite3"
    Database(rebuilt).close()
    is_index_intact = _is_chunk_index_intact(scratch)
    if not _has_schema(damaged):
        _replace_first_page(damaged, rebuilt)
    try:
        with (
            closing(databases.connect(damaged, isolation_level=None)) as original,
            closing(databases.connect(rebuilt)) as saved,
            saved,
        ):
            if not is_index_intact:
                _index_packs(scratch, backup, saved)
            lost_records = _save_tables(original, saved)
    except (sqlite3.DatabaseError, UnicodeDecodeError) as error:
        _require_damage(error)
        raise _unusable_error(backup) from error
    remove_database(damaged)
    files.replace(rebuilt, damaged)
    _complete_records(scratch, backup)
    return lost_records


def _is_chunk_index_intact(scratch: Path) -> bool:
    """Whether the table of chunks, which has no checksums, agrees with the position index."""
    with (
        suppress(sqlite3.DatabaseError, UnicodeDecodeError),
        closing(FolderReader(scratch)) as reader,
    ):
        is_table_sound = reader.rows("PRAGMA integrity_check(chunks)") == [("ok",)]
        has_types = is_table_sound and not _has_wrong_types(reader, "chunks")
        return has_types and not reader.positions.is_damaged()
    return False


def _has_schema(path: Path) -> bool:
    with (
        suppress(sqlite3.DatabaseError, UnicodeDecodeError),
        closing(databases.connect(path)) as database,
    ):
        for table, condition in _WRONG_TYPES.items():
            database.execute(f"SELECT 1 FROM {table} WHERE {condition} LIMIT 0")  # noqa: S608
        database.execute(f"SELECT {_NOTE_COLUMNS} FROM notes LIMIT 0")  # noqa: S608
        return True
    return False


def _replace_first_page(damaged: Path, empty: Path) -> None:
    """Give a database the header and schema of an empty one. A truncated file then opens too."""
    with closing(databases.connect(empty)) as database:
        ((page_size,),) = database.execute("PRAGMA page_size")
    page = bytearray(empty.read_bytes()[:page_size])
    page[_PAGE_COUNT] = bytes(4)
    with damaged.open("r+b") as file:
        file.write(page)


def _save_tables(original: sqlite3.Connection, saved: sqlite3.Connection) -> list[str]:
    """Add the readable rows to ``saved``, and return the descriptions of lost records."""
    _save_nodes(original, saved)
    _save_chunks(original, saved)
    after_all_keys = b"\xff"  # keys are UTF-8, which never has this byte
    conflicts = _read_table(original, "conflicts", "key", "CAST(key AS BLOB)", [after_all_keys])
    saved.executemany("INSERT OR IGNORE INTO conflicts VALUES (?)", conflicts)
    return _save_records(original, saved)


def _save_nodes(original: sqlite3.Connection, saved: sqlite3.Connection) -> None:
    indexed = _scan(original, "SELECT number FROM nodes ORDER BY name")  # reads only the index
    # Search from both ends of the table, and from each row that the index still names.
    starts = [0, 1 << 62, *(number for (number,) in indexed)]
    rows = _read_table(
        original, "nodes", "number", "CAST(name AS BLOB), CAST(body AS BLOB)", starts
    )
    saved.executemany("INSERT OR IGNORE INTO nodes (name, body, born) VALUES (?, ?, 0)", rows)


def _save_chunks(original: sqlite3.Connection, saved: sqlite3.Connection) -> None:
    columns = (
        "CAST(id AS BLOB), CAST(pack AS INTEGER), CAST(at AS INTEGER), CAST(stored AS INTEGER),"
        " CAST(size AS INTEGER), 0, CAST(codec AS INTEGER)"
    )
    both_ends = [b"", b"\xff" * 33]  # below and above every id of 32 bytes
    rows = _read_table(original, "chunks", "id", columns, both_ends)
    saved.executemany(
        "INSERT OR IGNORE INTO chunks (id, pack, at, stored, size, touched, codec)"
        " VALUES (?, ?, ?, ?, ?, ?, ?)",
        rows,
    )


def _index_packs(scratch: Path, backup: Path, saved: sqlite3.Connection) -> None:
    """Index the chunks by their headers in the packs, which then overrule the damaged rows."""
    numbers = [
        int(pack.stem) for pack in presence.glob(backup, "packs/*.pack") if pack.stem.isdecimal()
    ]
    with closing(BorrowedPacks(scratch / "packs", backup / "packs", 0, 0)) as packs:
        # The newest copy of a chunk comes first, because it may have replaced a damaged one.
        for number in sorted(numbers, reverse=True):
            locations: dict[bytes, Location] = {}
            with suppress(OSError):  # the records before a bad sector are kept
                locations.update(packs.records(number))
            insert_locations(saved, locations, 0, is_newest=False)


def _save_records(original: sqlite3.Connection, saved: sqlite3.Connection) -> list[str]:
    """Save the local records that match their checksums, and describe the others."""
    lost_records = set()
    if not is_sound(original, "notes"):
        lost_records.add("an unknown number of local records")
    # Search from both ends of the table, and from each initial letter of the column `space`.
    starts = [(letter, "") for letter in f" {ascii_lowercase}~"]
    rows = _read_table(original, "notes", "space, name", _NOTE_COLUMNS, starts)
    for space, name, value, checksum in set(rows):
        record = _correct_record(b"\0".join((space, name, value)), checksum)
        if record is None:
            label = (space + b": " + name).decode(errors="replace")
            lost_records.add(f"the local record {label!r}")
            continue
        # The corrected bit may be in any field, so all three are cut from the corrected bytes.
        name_start = len(space) + 1
        value_start = name_start + len(name) + 1
        write_local_record(
            saved,
            record[: name_start - 1].decode(errors="replace"),
            record[name_start : value_start - 1].decode(errors="replace"),
            record[value_start:],
        )
    return sorted(lost_records)


def _correct_record(record: bytes, checksum: int | None) -> bytes | None:
    """Return the bytes that match a checksum, or None if more than one bit is wrong."""
    if checksum is None:  # written by an older version
        return record
    if (checksum ^ zlib.crc32(record)).bit_count() <= 1:  # the bit may be in the checksum
        return record
    if len(record) > _MAX_CORRECTED_BYTES:
        return None
    candidate = bytearray(record)
    for offset, byte in enumerate(record):
        for bit in range(8):
            candidate[offset] = byte ^ (1 << bit)
            if zlib.crc32(candidate) == checksum:
                return bytes(candidate)
        candidate[offset] = byte
    return None


def _complete_records(scratch: Path, backup: Path) -> None:
    """Require the head and the origin, and derive the database id and retained seq from them."""
    with closing(FolderReader(scratch)) as reader:
        head, origin = HEAD.read(reader), ORIGIN.read(reader)
        retained_seq = RETAINED_SEQ.read(reader)
    if head is None or origin is None:
        raise _unusable_error(backup)
    with closing(databases.connect(scratch / _DATABASE)) as saved, saved:
        if origin.database is not None:
            write_local_record(saved, *DATABASE_ID.row(origin.database))
        # Without this record, the restored node would remove the trees of its snapshots.
        if retained_seq is None:
            write_local_record(saved, *RETAINED_SEQ.row(head.seq))


def _read_table(
    database: sqlite3.Connection, table: str, key: str, columns: str, starts: Iterable[Any]
) -> Iterator[Any]:
    """Yield the readable rows of a table, some of them twice.

    A scan ends at the first malformed page. The rows behind it are reached by searching for each
    of the keys in ``starts``, and stepping in both directions from there. ``key`` names the
    table's key columns, separated by commas. If there are several, each start is a tuple.
    """
    yield from _scan(database, f"SELECT {columns} FROM {table}")  # noqa: S608
    if is_sound(database, table):
        return
    key_columns = key.split(", ")
    width = len(key_columns)
    marks = ", ".join("?" * width)
    visited = set()
    for start in starts:
        for comparison, direction in (">", "ASC"), ("<", "DESC"):
            order = ", ".join(f"{column} {direction}" for column in key_columns)
            query = (
                f"SELECT {key}, {columns} FROM {table}"  # noqa: S608
                f" WHERE ({key}) {comparison} ({marks}) ORDER BY {order} LIMIT 1"
            )
            position = start if width > 1 else (start,)
            # Each step is a new search, which reads the one row that follows the position.
            while row := next(_scan(database, query, position), None):
                position = row[:width]
                if (direction, position) in visited:
                    break  # a search from another start has already continued from here
                visited.add((direction, position))
                yield row[width:]


def _scan(database: sqlite3.Connection, query: str, values: tuple[Any, ...] = ()) -> Iterator[Any]:
    """Yield the rows of a query, up to the first damaged one."""
    try:
        yield from database.execute(query, values)
    except sqlite3.DatabaseError as error:
        if not is_corruption(error):
            raise
