"""Opens the search index, ``search.sqlite3`` in the data folder.

The index can be rebuilt from the tree, so a damaged file or a file of another version is deleted
and recreated. One process writes (`search.process`), and the node reads.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from enum import IntEnum
from pathlib import Path
from typing import Final

import msgspec
import zstandard

from aeorsync.runtime import databases
from aeorsync.system import files

FILE_NAME: Final = "search.sqlite3"
DUE_SLOW_RETRY: Final = 1
"""The due time of a text that was too slow to extract: immediately, but after all new texts."""
_VERSION: Final = 4
"""Incremented when the schema or the text extraction changes."""
_BUSY_S: Final = 10.0
_CACHE_KIB: Final = 32 << 10
_LOG_PAGES: Final = 8 << 10
"""WAL size in 4 KiB pages that triggers a checkpoint, which can slow the node's writes."""
_CORRUPTION_CODES: Final = {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}
_SCHEMA: Final = f"""
BEGIN;
CREATE TABLE entries (
    id    INTEGER PRIMARY KEY AUTOINCREMENT,    -- later ones came later
    key   BLOB NOT NULL UNIQUE,                 -- of the path in the tree
    text  INTEGER                               -- null for what has no text
);
CREATE INDEX by_text ON entries (text) WHERE text IS NOT NULL;
CREATE INDEX with_text ON entries (id) WHERE text IS NOT NULL;
CREATE TABLE texts (
    id     INTEGER PRIMARY KEY AUTOINCREMENT,
    hash   BLOB NOT NULL UNIQUE,                -- of the content, then its ExtractorKind
    state  INTEGER NOT NULL,                    -- State
    due    INTEGER NOT NULL DEFAULT 0,          -- when to read it, milliseconds
    reason TEXT,                                -- why it could not be read
    head   TEXT,                                -- its beginning
    rest   BLOB                                 -- what follows, zstd
);
CREATE INDEX by_state ON texts (state, due);
-- Texts that lost an entry, and go unless another one has them.
CREATE TABLE loose (text INTEGER PRIMARY KEY);
CREATE TABLE notes (name TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
-- search.words.name_tokens of each entry.
CREATE VIRTUAL TABLE names USING fts5 (
    tokens, content='', detail=none, columnsize=0, tokenize="ascii tokenchars '_'"
);
-- search.words.spaced of each text.
CREATE VIRTUAL TABLE words USING fts5 (tokens, content='', columnsize=0, tokenize='ascii');
PRAGMA user_version={_VERSION};
COMMIT;
"""


class ExtractionState(IntEnum):
    """The extraction state of a text."""

    WAITING = 0
    READ = 1
    FAILED = 2
    """Extraction failed. ``reason`` holds the cause."""
    LIBRARY = 3
    """Extraction needs a library that is not installed."""


class PendingText(msgspec.Struct, frozen=True, array_like=True):
    """A text that is waiting for extraction."""

    text: int  # row ID in ``texts``
    key: bytes  # tree key of a path with this content
    hash: bytes  # as in ``texts``
    due: int  # scheduled time: 0 for a new text, or `DUE_SLOW_RETRY`


class Counts(msgspec.Struct, frozen=True, array_like=True):
    """The number of entries and texts in the index."""

    entries: int = 0  # paths that are searchable by name
    texts: int = 0  # files with text, counting identical files once
    waiting: int = 0  # texts not yet extracted
    failed: int = 0  # texts whose extraction failed


def open_writer(path: Path) -> sqlite3.Connection:
    """Open the index for writing, and create it if it is missing or unusable.

    Raises `sqlite3.Error` on a disk error.
    """
    try:
        return _connect(path)
    except sqlite3.DatabaseError as error:
        if not needs_rebuild(error):
            raise
    remove(path)
    return _connect(path)


def _connect(path: Path) -> sqlite3.Connection:
    # Writes are serialized, but may come from different threads.
    database = databases.connect(
        path, timeout=_BUSY_S, isolation_level=None, check_same_thread=False
    )
    try:
        databases.enable_write_ahead_log(database)
        # Only checkpoints are synced. A power failure may lose recent steps, which are redone.
        database.execute("PRAGMA synchronous=NORMAL")
        database.execute("PRAGMA fullfsync=ON")
        database.execute(f"PRAGMA wal_autocheckpoint={_LOG_PAGES}")
        database.execute(f"PRAGMA cache_size=-{_CACHE_KIB}")
        _check_version(database)
    except BaseException:
        database.close()
        raise
    return database


def _check_version(database: sqlite3.Connection) -> None:
    version = database.execute("PRAGMA user_version").fetchone()[0]
    if version == 0:
        database.executescript(_SCHEMA)
    elif version != _VERSION:
        text = f"the index has version {version}, but {_VERSION} is required"
        raise sqlite3.OperationalError(text)


@contextmanager
def open_reader(path: Path) -> Iterator[sqlite3.Connection]:
    """Open a read-only snapshot of the index.

    Raises `sqlite3.Error` if the index is missing or unreadable.
    """
    with closing(databases.connect(path, "rw")) as database:
        database.execute("PRAGMA query_only=ON")
        database.execute("BEGIN")
        yield database


def needs_rebuild(error: sqlite3.Error) -> bool:
    """Whether an error means that the index must be rebuilt."""
    code = getattr(error, "sqlite_errorcode", None)
    # An error without a code comes from Python or this module, which rejected the data.
    return (
        isinstance(error, sqlite3.OperationalError)
        if code is None
        else code & 0xFF in _CORRUPTION_CODES
    )


def remove(path: Path) -> None:
    """Remove the index. On Windows this fails while any connection to it is open."""
    for suffix in ("", "-wal", "-shm", "-journal"):
        with suppress(FileNotFoundError):
            files.remove(path.with_name(path.name + suffix))


def size(path: Path) -> int:
    """Return the size of the index in bytes."""
    names = [path, path.with_name(f"{path.name}-wal")]
    return sum(name.stat().st_size for name in names if name.exists())


def full_text(head: str | None, rest: bytes | None) -> str:
    """Return the full text of a row of ``texts``, or an empty string if not extracted."""
    try:
        return (head or "") + (zstandard.decompress(rest).decode() if rest else "")
    except (zstandard.ZstdError, UnicodeDecodeError) as error:
        raise sqlite3.OperationalError(error) from error
