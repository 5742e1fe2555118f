"""The ledger's table of read permissions (`folder.model.permissions`).

Triggers delete a row whenever its entry is replaced or deleted: a row is either right or missing.
"""

import sqlite3
from typing import Final

_TABLE_DEFINITION: Final = """TABLE IF NOT EXISTS permissions (
    folder INTEGER NOT NULL,
    name   TEXT NOT NULL,
    shared INTEGER NOT NULL,          -- closed bits on the server (core.modes)
    local  INTEGER NOT NULL,          -- closed bits on the disk
    PRIMARY KEY (folder, name)
) WITHOUT ROWID"""
_CREATE_SCRIPT: Final = f"""
BEGIN IMMEDIATE;
CREATE {_TABLE_DEFINITION};
CREATE TRIGGER IF NOT EXISTS permissions_replaced AFTER INSERT ON entries BEGIN
    DELETE FROM permissions WHERE folder = NEW.folder AND name = NEW.name;
END;
CREATE TRIGGER IF NOT EXISTS permissions_forgotten AFTER DELETE ON entries BEGIN
    DELETE FROM permissions WHERE folder = OLD.folder AND name = OLD.name;
END;
COMMIT;
"""  # noqa: S608 - nothing in it comes from outside


def add_table(db: sqlite3.Connection, *, read_only: bool) -> None:
    """Add the table to a ledger that lacks it, as a temporary table if ``read_only``."""
    if not db.execute("SELECT 1 FROM sqlite_master WHERE name = 'permissions'").fetchall():
        db.executescript(f"CREATE TEMP {_TABLE_DEFINITION}" if read_only else _CREATE_SCRIPT)
