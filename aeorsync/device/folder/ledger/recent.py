"""The ledger's tables of the files that were added and deleted within the last day.

The mass-deletion guard reads them (`guard.deletion_guard`). An older ledger has no rows yet, so
the guard then counts only the deletions of the current pass.

Times are milliseconds since the Unix epoch. A file was *born* when it first came into the folder,
under any name; 0 stands for more than a day ago. ``side`` is where the client made the change.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

import msgspec

from aeorsync.core.times import DAY_MS
from aeorsync.device.folder.ledger.database import LedgerFile
from aeorsync.device.folder.model.events import Side


class RecentAddition(msgspec.Struct, frozen=True):
    """A file that was uploaded or downloaded to a new path."""

    side: str
    added_ms: int
    born_ms: int


class RecentDeletion(NamedTuple):
    """A file that was deleted without a confirmation, when its owner had ``total`` files here.

    A file ``is_young`` if it was born or last modified shortly before.
    """

    path: str
    content: bytes
    born_ms: int
    deleted_ms: int
    total: int
    is_young: bool


class RecentChanges:
    """Reads and writes both tables. Blocking; safe from any thread."""

    def __init__(self, file: LedgerFile) -> None:
        self._file = file

    def find_addition(self, path: str) -> RecentAddition | None:
        """Return how a file was added; None if that is more than a day ago."""
        text = "SELECT side, added, born FROM recent_additions WHERE path = ?"
        rows = self._file.select(text, (path,))
        return RecentAddition(*rows[0]) if rows else None

    def first_added_ms(self, path: str) -> int:
        """Return when a file first came into the folder, or 0 if that was over a day ago."""
        addition = self.find_addition(path)
        return 0 if addition is None else addition.born_ms

    def added_since(self, since_ms: int) -> list[str]:
        """Return the paths that were added from a time on."""
        text = "SELECT path FROM recent_additions WHERE added >= ?"
        return self._file.select_column(text, (since_ms,))

    def deletions(self, side: Side, young_since_ms: int = 0) -> list[RecentDeletion]:
        """Return the deletions on one side, without files whose content is in the folder again.

        Those of young files are returned only from ``young_since_ms`` on.
        """
        # One search for all contents, in their order, is much cheaper (`content_index`).
        text = (
            "WITH gone AS (SELECT path, content, born, deleted, total, young FROM recent_deletions"
            " WHERE side = ? AND (NOT young OR deleted >= ?))"
            " SELECT * FROM gone WHERE content NOT IN (SELECT content FROM entries"
            " WHERE kind = 2 AND content IN (SELECT content FROM gone))"
        )
        return [
            RecentDeletion(*row) for row in self._file.select(text, (side.value, young_since_ms))
        ]

    def record_additions(self, side: Side, paths: Iterable[str], now_ms: int) -> None:
        """Store new files; an earlier deletion at one of their paths no longer counts."""
        rows = [(path, side.value, now_ms, now_ms) for path in paths]
        self._file.write("INSERT OR REPLACE INTO recent_additions VALUES (?,?,?,?)", rows)
        self.forget_deletions(row[0] for row in rows)

    def record_first_added(self, born_ms: Mapping[str, int]) -> None:
        """Store the original creation times of files that were added by a rename."""
        text = "UPDATE recent_additions SET born = ?2 WHERE path = ?1"
        self._file.write(text, born_ms.items())

    def record_deletions(self, side: Side, deletions: Iterable[RecentDeletion]) -> None:
        """Store deletions."""
        text = "INSERT OR REPLACE INTO recent_deletions VALUES (?,?,?,?,?,?,?)"
        self._file.write(text, ((*deletion, side.value) for deletion in deletions))

    def forget_deletions(self, paths: Iterable[str]) -> None:
        """Stop counting the deletions at some paths."""
        self._file.write_each("DELETE FROM recent_deletions WHERE path = ?", paths)

    def expire(self, now_ms: int) -> None:
        """Delete the rows that are a day old, or a day ahead because the clock was set back."""
        limits = [(now_ms, DAY_MS)]
        with self._file.transaction(durable=False):
            self._file.write("DELETE FROM recent_additions WHERE abs(added - ?) > ?", limits)
            self._file.write("DELETE FROM recent_deletions WHERE abs(deleted - ?) > ?", limits)
