"""The paths of a full listing. They are kept on the disk, because there may be millions.

Blocking and thread-safe.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from aeorsync.device.folder.ledger.database import LedgerFile
from aeorsync.device.folder.model.local import WHOLE_FOLDER, parent

_SCHEMA: Final = ("CREATE TABLE listing.listed (path TEXT PRIMARY KEY) WITHOUT ROWID",)
_PAGE_PATHS: Final = 5000


class ListedPaths:
    """The paths that the server has listed so far, and those of a ledger that it has not."""

    def __init__(self, file: LedgerFile) -> None:
        self._file = file

    def begin(self) -> None:
        """Start with no paths. Call it outside of a transaction, like `end`."""
        self._file.create_scratch_tables("listing", _SCHEMA)

    def end(self) -> None:
        """Delete the file with the paths."""
        self._file.remove_scratch_tables("listing")

    def add(self, paths: Iterable[str]) -> None:
        """Record paths as listed."""
        self._file.write_each("INSERT OR IGNORE INTO listed VALUES (?)", paths)

    def is_empty(self) -> bool:
        """Whether no path was listed."""
        return not self._file.select("SELECT 1 FROM listed LIMIT 1")

    def unlisted_among(self, paths: Iterable[str]) -> set[str]:
        """Return those of some paths that were not listed."""
        unlisted = set(paths)
        rows = self._file.select_among("SELECT path FROM listed WHERE path", unlisted)
        return unlisted.difference(path for (path,) in rows)

    def orphans(self) -> Iterator[str]:
        """Yield the listed paths that are in a directory that was not listed."""
        text, last = "SELECT path FROM listed WHERE path > ? ORDER BY path LIMIT ?", ""
        while paths := self._file.select_column(text, (last, _PAGE_PATHS)):
            unlisted = self.unlisted_among(map(parent, paths)) - {WHOLE_FOLDER}
            yield from (path for path in paths if parent(path) in unlisted)
            last = paths[-1]

    def unlisted_synced(self) -> list[str]:
        """Return the paths with a synced state that were not listed."""
        return self._file.select_column(
            "SELECT CASE folders.path WHEN '' THEN name ELSE folders.path || '/' || name END"
            " AS entry FROM entries JOIN folders ON id = folder WHERE entry NOT IN listed"
        )

    def unlisted_pending(self) -> list[str]:
        """Return the paths with a pending change that were not listed."""
        return self._file.select_column("SELECT path FROM pending WHERE path NOT IN listed")

    def unlisted_items(self) -> list[str]:
        """Return the paths with an identity that were not listed."""
        return self._file.select_column("SELECT path FROM items WHERE path NOT IN listed")
