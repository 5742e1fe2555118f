"""Stores the least recently used nodes on disk.

The kernel forgets nodes only when the whole machine is short of memory, so after ``find`` it knows
every file. Asking it to forget them could deadlock a process that is being killed.
"""

import sqlite3
from collections.abc import Iterable
from pathlib import Path
from typing import Final

type ColdNode = tuple[int, int, str, int, int, int]
"""A node's number, its parent's number, and its name, inode, identity and lookup count."""

_SETUP: Final = """
PRAGMA journal_mode=MEMORY;
PRAGMA synchronous=OFF;
PRAGMA locking_mode=EXCLUSIVE;
CREATE TABLE nodes (number INTEGER PRIMARY KEY, parent, name, inode, identity, lookups);
CREATE UNIQUE INDEX by_name ON nodes (parent, name);
"""


class ColdNodes:
    """A scratch database, which is created on first use. Belongs to one thread."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._db: sqlite3.Connection | None = None
        self._parents: set[int] = set()
        path.unlink(missing_ok=True)

    def close(self) -> None:
        """Delete the database."""
        if self._db is not None:
            self._db.close()
            self._path.unlink(missing_ok=True)

    def try_add(self, nodes: Iterable[ColdNode]) -> bool:
        """Store nodes, and return False if the disk has no space for them."""
        rows = list(nodes)
        try:
            if self._db is None:
                self._path.unlink(missing_ok=True)
                db = sqlite3.connect(self._path)
                db.executescript(_SETUP)
                self._db = db
            self._db.commit()
            with self._db:
                self._db.executemany("INSERT INTO nodes VALUES (?,?,?,?,?,?)", rows)
        except sqlite3.OperationalError:
            return False
        self._parents.update(row[1] for row in rows)
        return True

    def pop(self, number: int) -> ColdNode | None:
        """Remove and return the node with a number."""
        return self._pop("number = ?", number)

    def pop_child(self, parent: int, name: str) -> ColdNode | None:
        """Remove and return the node with a name."""
        return (
            self._pop("parent = ? AND name = ?", parent, name) if parent in self._parents else None
        )

    def _pop(self, condition: str, *values: object) -> ColdNode | None:
        if self._db is None:
            return None
        text = f"SELECT * FROM nodes WHERE {condition}"  # noqa: S608 - a constant
        row: ColdNode | None = self._db.execute(text, values).fetchone()
        if row is not None:  # `try_add` commits this later
            self._db.execute("DELETE FROM nodes WHERE number = ?", row[:1])
        return row
