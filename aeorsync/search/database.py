"""Opens the file of the index, ``search.sqlite3`` in the data folder.

Everything in it can be read again from the tree, so a file that is damaged, or of another version,
is removed and begun anew. One process writes (`search.process`); the node reads.
"""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from enum import IntEnum
from pathlib import Path
from typing import Final

import msgspec
import zstandard

FILE_NAME: Final = "search.sqlite3"
HARD: Final = 1
"""When a text is due that was not read in a moment: at once, but after all new ones."""
_VERSION: Final = 4
"""Goes up with the schema, and when files are read in another way."""
_BUSY_S: Final = 10.0
_CACHE_KIB: Final = 32 << 10
_LOG_PAGES: Final = 8 << 10
"""Pages of 4 KiB after which the log is copied and synced, which writes of the node may feel."""
_BROKEN: Final = {sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB}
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
    hash   BLOB NOT NULL UNIQUE,                -- of the content, then its kinds.Kind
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


class State(IntEnum):
    """What is known of a text."""

    WAITING = 0
    READ = 1
    FAILED = 2
    """It cannot be read; ``reason`` says why."""
    LIBRARY = 3
    """It needs a library that is not installed."""


class Wanted(msgspec.Struct, frozen=True, array_like=True):
    """A text that has to be read."""

    text: int  # its id
    key: bytes  # key of a path that has it
    hash: bytes  # as in ``texts``
    due: int  # when it was to be read; 0 for a new one, or `HARD`


class Counts(msgspec.Struct, frozen=True, array_like=True):
    """How much there is."""

    entries: int = 0  # paths whose names can be found
    texts: int = 0  # files with a text, equal ones counted once
    waiting: int = 0  # those whose text is not read yet
    failed: int = 0  # those whose text cannot be read


def open_writer(path: Path) -> sqlite3.Connection:
    """Open the index to write, and begin it if there is none that can be used.

    Raises `sqlite3.Error` if the disk refuses.
    """
    try:
        return _connect(path)
    except sqlite3.DatabaseError as error:
        if not is_broken(error):
            raise
    remove(path)
    return _connect(path)


def _connect(path: Path) -> sqlite3.Connection:
    # Whoever writes does so in turns, perhaps from several threads.
    database = sqlite3.connect(
        path, timeout=_BUSY_S, isolation_level=None, check_same_thread=False
    )
    try:
        database.execute("PRAGMA journal_mode=WAL")
        # Only checkpoints are synced; a power cut may lose the last steps, which are done again.
        database.execute("PRAGMA synchronous=NORMAL")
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
        text = f"it is of version {version}, this is {_VERSION}"
        raise sqlite3.OperationalError(text)


@contextmanager
def reading(path: Path) -> Iterator[sqlite3.Connection]:
    """Open the index to read, as it is now.

    Raises `sqlite3.Error` if there is none, or it cannot be read.
    """
    with closing(sqlite3.connect(f"{path.absolute().as_uri()}?mode=rw", uri=True)) as database:
        database.execute("PRAGMA query_only=ON")
        database.execute("BEGIN")
        yield database


def is_broken(error: sqlite3.Error) -> bool:
    """Whether an error means that the file has to be begun anew."""
    code = getattr(error, "sqlite_errorcode", None)
    # Without a code, SQLite could read it, and Python or this module found fault with it.
    return isinstance(error, sqlite3.OperationalError) if code is None else code & 0xFF in _BROKEN


def remove(path: Path) -> None:
    """Remove the index."""
    for suffix in ("", "-wal", "-shm", "-journal"):
        path.with_name(path.name + suffix).unlink(missing_ok=True)


def size(path: Path) -> int:
    """Return the bytes that the index takes."""
    names = [path, path.with_name(f"{path.name}-wal")]
    return sum(name.stat().st_size for name in names if name.exists())


def text_of(head: str | None, rest: bytes | None) -> str:
    """Return the whole text that a row of ``texts`` has; empty if it was not read."""
    try:
        return (head or "") + (zstandard.decompress(rest).decode() if rest else "")
    except (zstandard.ZstdError, UnicodeDecodeError) as error:
        raise sqlite3.OperationalError(error) from error
