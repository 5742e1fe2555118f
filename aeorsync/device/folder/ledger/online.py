"""The part of a mount's ledger that only a mount has (`folder.on_demand`).

An *online-only* file is a row of ``entries`` whose fingerprint `is_online`. A mount adds:

    table       one row per
    -----       -----------
    pins        file or directory whose content must be local
    unlinked    path that was removed or renamed through the mount

Nothing here is cached, because the passes, the file system and commands each have a connection.
Blocking and thread-safe.
"""

from collections.abc import Callable, Iterable
from typing import Final

from aeorsync.device.folder.ledger.database import LedgerFile
from aeorsync.device.folder.ledger.journal import Journal, Release
from aeorsync.device.folder.model import local

_PATH: Final = "ltrim(folders.path || '/' || name, '/')"
_LAST_CHARACTER: Final = "\U0010ffff"
_SELECT_SHOWN: Final = (
    "SELECT name, size, mtime, executable, coalesce(shared, 0), content, version"
    " FROM entries LEFT JOIN permissions USING (folder, name)"
    " WHERE folder = (SELECT id FROM folders WHERE path = ?1) AND name BETWEEN ?2 AND ?3"
    " AND kind = 2 AND version != ''"
    " AND NOT EXISTS (SELECT 1 FROM unlinked WHERE path = ?4 || name)"
)
_FROM_FILES: Final = "FROM folders CROSS JOIN entries ON folder = id WHERE kind = 2"
# "0" is the character after "/".
_IN_SUBTREE: Final = (
    "(folders.path = ?1 OR (folders.path > ?1 || '/' AND folders.path < ?1 || '0'))"
)
_ONLINE_AND_SHOWN: Final = (
    f"inode < 0 AND NOT EXISTS (SELECT 1 FROM unlinked WHERE unlinked.path = {_PATH})"  # noqa: S608
)

type FileRow = tuple[str, int, int, int, int, bytes, str]
"""A file's name, size, mtime, executable bit, restricted mode bits, content hash and version."""


class OnlineFiles:
    """Reads and writes what only a mount's ledger has."""

    def __init__(self, file: LedgerFile, journal: Journal) -> None:
        self._file = file
        self._journal = journal

    # What the mount shows

    def files_in(self, folder: str, first: str = "", last: str = _LAST_CHARACTER) -> list[FileRow]:
        """Return a directory's synced files between two names, except the unlinked ones."""
        return self._file.select(_SELECT_SHOWN, (folder, first, last, local.join(folder, "")))

    def names_in(self, folder: str, limit: int = -1) -> list[str]:
        """Return the names of all `files_in` a directory."""
        values = folder, "", _LAST_CHARACTER, local.join(folder, ""), limit
        text = f"SELECT name FROM ({_SELECT_SHOWN}) LIMIT ?5"  # noqa: S608
        return self._file.select_column(text, values)

    def directories(self) -> list[str]:
        """Return the directories that have synced entries, or have had some."""
        return self._file.select_column("SELECT path FROM folders")

    def paths_below(self, path: str) -> list[str]:
        """Return the online-only files at or below a path, except the unlinked ones."""
        text = f"SELECT {_PATH} {_from_subtree(path)} AND {_ONLINE_AND_SHOWN}"
        found = self._file.select_column(text, (path,))
        return found or ([path] if self._size_if_online(path) is not None else [])

    def paths_named(self, name: str) -> list[str]:
        """Return the online-only files with a given name, in any directory."""
        text = f"SELECT {_PATH} {_FROM_FILES} AND name = ? AND {_ONLINE_AND_SHOWN}"
        return self._file.select_column(text, (name,))

    def missing_below(self, path: str) -> tuple[int, int]:
        """Return the number and total size of `paths_below`."""
        if (size := self._size_if_online(path)) is not None:
            return 1, size
        text = f"SELECT count(*), total(size) {_from_subtree(path)} AND {_ONLINE_AND_SHOWN}"
        count, total = self._file.select(text, (path,))[0]
        return count, int(total)

    def local_files(self) -> list[tuple[str, int, int]]:
        """Return the path, size and ctime of each synced file that is not online-only."""
        return self._file.select(
            f"SELECT {_PATH}, size, ctime FROM entries INDEXED BY local_files"  # noqa: S608
            " JOIN folders ON id = folder WHERE kind = 2 AND inode >= 0"
        )

    def _size_if_online(self, path: str) -> int | None:
        rows = self._file.select(
            "SELECT size FROM folders JOIN entries ON folder = id"  # noqa: S608
            f" WHERE folders.path = ? AND name = ? AND {_ONLINE_AND_SHOWN}",
            (local.parent(path), local.name(path)),
        )
        return rows[0][0] if rows else None

    # Pins

    def pins(self) -> list[str]:
        """Return the pinned paths, sorted. The empty path is the whole mount."""
        return self._file.select_column("SELECT path FROM pins ORDER BY path")

    def pin(self, path: str) -> None:
        """Pin a path. A running mount then downloads it."""
        with self._file.transaction():
            self._file.write("INSERT OR IGNORE INTO pins VALUES (?)", [(path,)])
            self._request_full_pass()

    def unpin(self, path: str) -> bool:
        """Remove the pins at and below a path, and return whether there were any."""
        with self._file.transaction():
            self._request_full_pass()
            return self.remove_pins(path)

    def remove_pins(self, path: str) -> bool:
        """Do the same as `unpin`, without requesting a pass."""
        pins = [pin for pin in self.pins() if local.is_inside(pin, path)]
        self._file.write_each("DELETE FROM pins WHERE path = ?", pins)
        return bool(pins)

    def move_pins(self, new_path: Callable[[str], str]) -> bool:
        """Give each pin its new path, and return whether any has changed."""
        with self._file.transaction():
            moved = [pin for pin in self.pins() if new_path(pin) != pin]
            self._file.write_each("DELETE FROM pins WHERE path = ?", moved)
            for pin in moved:
                self.pin(new_path(pin))
        return bool(moved)

    def copy_pins(self, path: str, new_path: str) -> bool:
        """Repeat the pins at and below a path at another one; return whether there were any."""
        rows = [
            (new_path + pin[len(path) :],) for pin in self.pins() if local.is_inside(pin, path)
        ]
        self._file.write("INSERT OR IGNORE INTO pins VALUES (?)", rows)
        return bool(rows)

    # Deletions

    def add_unlinked(self, paths: Iterable[str]) -> None:
        """Record that the user has removed paths. Only such paths are deleted on the server."""
        self._file.write_each("INSERT OR IGNORE INTO unlinked VALUES (?)", paths)

    def remove_unlinked(self, paths: Iterable[str]) -> None:
        """Forget that paths were removed."""
        self._file.write_each("DELETE FROM unlinked WHERE path = ?", paths)

    def is_unlinked(self, path: str) -> bool:
        """Whether the user has removed a path."""
        return bool(self._file.select("SELECT 1 FROM unlinked WHERE path = ?", (path,)))

    def unlinked_below(self, path: str = "") -> list[str]:
        """Return the removed paths at or below a path."""
        text = "SELECT path FROM unlinked"
        if path:
            text += " WHERE path = ?1 OR (path > ?1 || '/' AND path < ?1 || '0')"
        return self._file.select_column(text, (path,) if path else ())

    def undo_deletions(self) -> int:
        """Bring back the files whose deletion on the server is held; return their number."""
        with self._file.transaction():
            self._file.detect_external_writes()
            held = self._journal.held_behind_uploads.all() | self._journal.held.all()
            paths = [
                path for path in held if held[path] is Release.WAITING and self.is_unlinked(path)
            ]
            self.remove_unlinked(local.ancestor_folders(paths).union(paths))
            self._request_full_pass()
        return len(paths)

    def _request_full_pass(self) -> None:
        self._file.detect_external_writes()
        self._journal.needs_rescan = True


def _from_subtree(path: str) -> str:
    """Return the clauses that select the files below the directory in the first parameter."""
    return f"{_FROM_FILES} AND {_IN_SUBTREE}" if path else f"{_FROM_FILES} AND ?1 = ''"
