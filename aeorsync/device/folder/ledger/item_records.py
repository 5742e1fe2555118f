"""Moves what the ledger knows about items to their new paths. Blocking.

The tables and journal records that move with their items are listed here. For each other one,
``tests/folder/test_following.py`` requires a reason why it stays.
"""

from collections.abc import Callable
from typing import Any, Final

from msgspec.structs import replace

from aeorsync.device.folder.ledger.journal import PathRecords
from aeorsync.device.folder.ledger.ledger import Ledger

MOVING_RECORDS: Final = (
    "accepted_rules",
    "conflicts",
    "deselected",
    "found_in_shares",
    "invalid_moves",
    "left_behind",
    "leftovers",
    "missing",
    "open_versions",
    "share_deletions",
    "stale_copies",
    "withheld",
    "withheld_directories",
)
"""The names of the `Journal` attributes whose records move."""
MOVING_TABLES: Final = ("deselected", "partials", "recent_additions", "recent_deletions")
"""The tables whose rows move. A ledger need not have all of them."""


def move_item_records(ledger: Ledger, new_path: Callable[[str], str | None]) -> None:
    """Move the records of all paths that have a new one. Call it in a transaction."""
    journal = ledger.journal
    # An ETag is valid at one path only. The content hash remains as the base of a save.
    journal.open_versions.update(
        {
            path: replace(version, base="")
            for path, version in journal.open_versions.all().items()
            if new_path(path)
        }
    )
    for name in MOVING_RECORDS:
        records: PathRecords[Any] = getattr(journal, name)
        values = records.all()
        targets = {path: target for path in values if (target := new_path(path))}
        records.remove(targets)
        records.update({target: values[path] for path, target in targets.items()})
    for table in MOVING_TABLES:
        if ledger.select("SELECT 1 FROM sqlite_master WHERE name = ?", (table,)):
            _move_rows(ledger, table, new_path)


def _move_rows(ledger: Ledger, table: str, new_path: Callable[[str], str | None]) -> None:
    """Move the rows of a table whose first column is the path."""
    all_rows = ledger.select(f"SELECT * FROM {table}")  # noqa: S608
    old_keys = []
    new_rows = []
    for path, *other_columns in all_rows:
        if target := new_path(path):
            old_keys.append((path,))
            new_rows.append((target, *other_columns))
    if not new_rows:
        return
    placeholders = ",".join("?" * len(new_rows[0]))
    ledger.write(f"DELETE FROM {table} WHERE path = ?", old_keys)  # noqa: S608
    ledger.write(f"INSERT OR REPLACE INTO {table} VALUES ({placeholders})", new_rows)  # noqa: S608
