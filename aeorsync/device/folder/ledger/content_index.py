"""The ledger's index of files by content hash, which is split into groups of directories.

Hashes are random, so in a plain index each commit of an import would rewrite one page for each
file. This index is sorted by *group* first, the upper bits of a directory's ID. New directories
join the last group until it is full, so a commit rewrites at most the pages of that group. A
directory never changes its group, so a single huge directory gains nothing.

Queries name only the content. SQLite then searches each group in turn (a *skip-scan*), which it
does only if ``sqlite_stat1`` says that groups are large. The same queries use the plain index of a
ledger that could not be migrated yet.

A lookup takes two seeks for each group. Many lookups are cheaper in the order of their hashes,
because they then share pages.
"""

import sqlite3
from typing import Final

FILES_PER_GROUP: Final = 16_384
"""Smaller groups write less, and make lookups slower."""
_ID_BITS_IN_GROUP: Final = 16
_ROWS_BETWEEN_COUNTS: Final = 2048
SCHEMA: Final = f"""
CREATE INDEX IF NOT EXISTS entries_by_group_and_content
    ON entries (folder >> {_ID_BITS_IN_GROUP}, content) WHERE kind = 2;
ANALYZE sqlite_master;                -- creates sqlite_stat1
DELETE FROM sqlite_stat1 WHERE idx = 'entries_by_group_and_content';
INSERT INTO sqlite_stat1 VALUES ('entries', 'entries_by_group_and_content', '1000000 30000 1');
ANALYZE sqlite_master;                -- loads it
"""  # noqa: S608 - nothing in it comes from outside
_MIGRATION: Final = f"BEGIN IMMEDIATE; DROP INDEX IF EXISTS entries_by_content; {SCHEMA} COMMIT;"
_SELECT_NTH_FILE_OF_GROUP: Final = (
    f"SELECT 1 FROM entries WHERE kind = 2 AND folder >> {_ID_BITS_IN_GROUP} = ? LIMIT 1 OFFSET ?"  # noqa: S608
)


def migrate(db: sqlite3.Connection) -> None:
    """Replace the plain index of an older client's ledger, in one transaction.

    If that fails, as on a full disk, the ledger keeps its index until it is opened again.
    """
    if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'entries_by_content'").fetchall():
        return
    try:
        db.executescript(_MIGRATION)
    except sqlite3.OperationalError:
        db.rollback()


class DirectoryGroups:
    """Assigns the IDs of new directories, and with them their groups. Use it in a transaction."""

    def __init__(self, db: sqlite3.Connection) -> None:
        self._db = db
        self._lowest_new_id = 1
        self._uncounted_rows = 0

    def add_directory(self, path: str) -> int:
        """Give a directory an ID above all others, and return it."""
        number = max(self._highest_id() + 1, self._lowest_new_id)
        self._db.execute("INSERT INTO folders (id, path) VALUES (?,?)", (number, path))
        return number

    def record_rows(self, count: int) -> None:
        """Record that entries were written, and close the last group if it is full."""
        self._uncounted_rows += count
        if self._uncounted_rows < _ROWS_BETWEEN_COUNTS:
            return
        self._uncounted_rows = 0
        group = self._highest_id() >> _ID_BITS_IN_GROUP
        if self._db.execute(_SELECT_NTH_FILE_OF_GROUP, (group, FILES_PER_GROUP)).fetchall():
            self._lowest_new_id = (group + 1) << _ID_BITS_IN_GROUP

    def _highest_id(self) -> int:
        return self._db.execute("SELECT max(id) FROM folders").fetchone()[0] or 0
