"""The ledger: the state database of one synced folder and its remote path.

The ledger is an SQLite file outside the folder. Related changes are written in one transaction, so
a crash leaves the state from before or after it, and a pass can be repeated.

    table        one row per                           written by
    -----        -----------                           ----------
    folders      directory with synced entries         `record_synced`, `store_digests`
    entries      path (`SyncedState`)                  `record_synced`, `forget`
    permissions  entry with known read permissions     `record_synced`
    copies       conflict copy (`ConflictCopy`)        `add_copy`, `drop_copy`
    pending      remote change not yet applied         `add_pending`, `clear_pending`
    partials     interrupted download                  `add_partial_download`,
                                                       `remove_partial_download`
    recent_*     file added or deleted in the last day `recent`
    items, moves identity of a path; recent move       `items`
    unlent       content that has yet to be lent       `unlent`
    notes        named value: cursor, folder ID, ...   `journal`

The column ``listing_digest`` speeds up scans. It is the digest of a directory's listing at a time
when all its entries were in sync. While the listing has that digest, the scan reads none of the
directory's rows. Any change to one of those rows clears the digest.

If the ledger is missing, everything is compared by content and nothing is lost. A damaged ledger
must be moved away. Two processes never use the same ledger (`lock.PairLock`).

Blocking and thread-safe.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from aeorsync.core.dicts import BoundedDict
from aeorsync.core.versions import Kind
from aeorsync.device.folder.ledger.content_index import DirectoryGroups
from aeorsync.device.folder.ledger.database import MAX_PARAMETERS, LedgerFile
from aeorsync.device.folder.ledger.items import ItemRecords
from aeorsync.device.folder.ledger.journal import Journal
from aeorsync.device.folder.ledger.online import OnlineFiles
from aeorsync.device.folder.ledger.recent import RecentChanges
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import (
    FOLDER_FINGERPRINT,
    ConflictCopy,
    Fingerprint,
    SyncedState,
)
from aeorsync.device.folder.model.permissions import Permissions
from aeorsync.device.folder.model.remote import RemoteState, decode

_CACHE_SIZE: Final = 4096
"""Number of directory IDs that are cached."""
_PAGE_ROWS: Final = 1000
_SMALL_ROW_BYTES: Final = 2048
_SELECT_FINGERPRINTS: Final = (
    "SELECT name, kind, size, disk_mtime, ctime, inode, executable, racy"
    " FROM entries WHERE inode >= 0 AND folder = ? AND name"  # a scan ignores online-only files
)
_ENTRIES_WITH_PERMISSIONS: Final = (
    "entries.*, shared, local FROM entries LEFT JOIN permissions USING (folder, name)"
)
_ADD_PERMISSIONS: Final = "INSERT OR REPLACE INTO permissions VALUES (?,?,?,?)"
_SELECT_PATHS: Final = "SELECT path, name FROM entries JOIN folders ON id = folder"
_SELECT_COPIES: Final = "SELECT folders.path, copies.* FROM copies JOIN folders ON id = folder"
_KINDS: Final = {int(kind): kind for kind in Kind}
type FingerprintRow = tuple[str, int, int, int, int, int, int, int]
"""A name, its fingerprint, and whether it is racy: what a scan compares."""


class PartialDownload(msgspec.Struct, frozen=True):
    """A download that was interrupted.

    Attributes:
        temp: Name of the temporary file, in the folder of ``path``.
        content: Hash of the whole file.
    """

    path: str
    temp: str
    content: bytes


class Ledger(LedgerFile):
    """The state database of one synced folder."""

    def __init__(self, path: Path, *, read_only: bool = False) -> None:
        super().__init__(path, read_only=read_only)
        self.journal = Journal(self)
        self.online = OnlineFiles(self, self.journal)
        self.recent = RecentChanges(self)
        self.items = ItemRecords(self)
        self._groups = DirectoryGroups(self._db)
        self._directory_ids = BoundedDict[str, int](_CACHE_SIZE)
        self._copies: dict[str, ConflictCopy] | None = None
        self._has_entries = False
        """Whether some are known to exist. Each pass asks several times."""
        self._cached_epoch = self.cache_epoch

    # Synced state

    def record_synced(self, synced: Iterable[tuple[str, SyncedState]]) -> None:
        """Store the synced states of the given paths."""
        with self.transaction():
            parent, folder = "", -1
            rows, bits = [], []
            for path, entry in synced:
                above, _, name = path.rpartition("/")
                if above != parent or folder < 0:
                    parent, folder = above, self._directory_id(above, create=True)
                rows.append((folder, name, *_to_columns(entry)))
                if entry.permissions is not None and entry.permissions.local is not None:
                    bits.append((folder, name, entry.permissions.shared, entry.permissions.local))
            text = "INSERT OR REPLACE INTO entries VALUES (?,?,?,?,?,?,?,?,?,?,?,?,?,?)"
            self.write(text, rows)
            self.write(_ADD_PERMISSIONS, bits)
            self._groups.record_rows(len(rows))

    def add_permissions(self, path: str, synced: SyncedState) -> None:
        """Store only the permissions of an entry, which a running scan may be refreshing."""
        if synced.permissions is not None:
            row = (*self._row_key(path), synced.permissions.shared, synced.permissions.local)
            self.write(_ADD_PERMISSIONS, [row])

    def update_fingerprint(self, path: str, fingerprint: Fingerprint, *, is_racy: bool) -> None:
        """Store the new fingerprint of an entry whose content and mtime are unchanged."""
        with self.transaction():
            self.write(
                "UPDATE entries SET (kind, size, disk_mtime, ctime, inode, executable, racy)"
                " = (?,?,?,?,?,?,?) WHERE folder = ? AND name = ?",
                [(*fingerprint, is_racy, *self._row_key(path))],
            )
            self.clear_digest(local.parent(path))

    def mark_racy(self, paths: Iterable[str]) -> None:
        """Make the next scan read these files, even if their fingerprints are unchanged."""
        with self.transaction():
            keys = [self._row_key(path) for path in paths]
            text = "UPDATE entries SET racy = 1 WHERE kind = 2 AND folder = ? AND name = ?"
            self.write(text, keys)
            self._clear_digests(folder for folder, _ in keys)

    def mark_altered(self, path: str, fingerprint: Fingerprint) -> None:
        """Make the next scan read a file that has other content than its fingerprint suggests."""
        with self.transaction():
            synced = self.synced_state(path)
            # Otherwise the scan reads it anyway, and its times explain the change.
            if synced is not None and synced.fingerprint == fingerprint and not synced.is_racy:
                altered = fingerprint._replace(ctime_ns=local.ALTERED)
                self.update_fingerprint(path, altered, is_racy=False)

    def forget(self, paths: Iterable[str]) -> None:
        """Drop the synced state of the given paths, but not of their contents."""
        with self.transaction():
            keys = [self._row_key(path) for path in paths]
            self.write("DELETE FROM entries WHERE folder = ? AND name = ?", keys)
            self._has_entries &= not keys
            self._clear_digests(folder for folder, _ in keys)

    def forget_below(self, path: str) -> None:
        """Drop the synced state and conflicts of a path and everything below it."""
        with self.transaction():
            folders = [(number,) for number, _ in self._subtree_directories(path)]
            self.write("DELETE FROM entries WHERE folder = ?", folders)
            self.write("DELETE FROM copies WHERE folder = ?", folders)
            self._copies, self._has_entries = None, False
            self._clear_digests(number for (number,) in folders)
            if path:
                self.forget([path])
            conflicts = self.journal.conflicts
            conflicts.remove(one for one in conflicts.all() if local.is_inside(one, path))

    def drop_empty_directories(self, paths: Iterable[str]) -> None:
        """Drop the IDs of directories without records. The highest stays, so none is reused."""
        with self.transaction():
            self.write_each(
                "DELETE FROM folders WHERE path = ? AND id < (SELECT max(id) FROM folders)"
                " AND NOT EXISTS (SELECT 1 FROM entries WHERE folder = id)"
                " AND NOT EXISTS (SELECT 1 FROM copies WHERE folder = id)",
                paths,
            )
            self._directory_ids.clear()

    def clear_etags(self) -> None:
        """Clear the ETags of all synced versions, because no server accepts them any more."""
        self.write("UPDATE entries SET base = ''", [()])
        self.journal.open_versions.clear()
        self.journal.has_voided_etags = None

    def synced_state(self, path: str) -> SyncedState | None:
        """Return the synced state of a path, or None if it has none."""
        if not path:
            return SyncedState(FOLDER_FINGERPRINT)
        text = f"SELECT {_ENTRIES_WITH_PERMISSIONS} WHERE folder = ? AND name = ?"
        rows = self.select(text, self._row_key(path))
        return _to_synced_state(rows[0][1:]) if rows else None

    def synced_states(self, paths: Iterable[str]) -> dict[str, SyncedState]:
        """Return the synced states of those paths that have one. The root is never included."""
        names_in: defaultdict[str, list[str]] = defaultdict(list)
        for path in paths:
            folder, _, name = path.rpartition("/")
            names_in[folder].append(name)
        text = f"SELECT {_ENTRIES_WITH_PERMISSIONS} WHERE folder = ? AND name"
        return {
            local.join(folder, row[1]): _to_synced_state(row[1:])
            for folder, names in names_in.items()
            if (number := self._directory_id(folder)) >= 0
            for row in self.select_among(text, names, number)
        }

    def synced_paths(self) -> Iterator[str]:
        """Yield all paths that have a synced state, each directory before its contents."""
        text = "SELECT ? || name FROM entries WHERE folder = ? ORDER BY name"
        for number, path in self._subtree_directories(""):
            yield from self.select_column(text, (local.join(path, ""), number))

    def entry_names(self, folder: str) -> list[str]:
        """Return the names of the entries of a folder, conflict copies included."""
        text = "SELECT name FROM entries WHERE folder = ?1 UNION SELECT name FROM copies"
        return self.select_column(f"{text} WHERE folder = ?1", (self._directory_id(folder),))

    def has_entries(self, folder: str) -> bool:
        """Whether any entry in a directory has a synced state."""
        text = "SELECT 1 FROM entries WHERE folder = ? LIMIT 1"
        return bool(self.select(text, (self._directory_id(folder),)))

    def synced_below(self, folder: str = "") -> Iterator[tuple[str, SyncedState]]:
        """Yield the synced states below a directory, each directory before its contents."""
        for number, path in self._subtree_directories(folder):
            rows = self.select(
                f"SELECT {_ENTRIES_WITH_PERMISSIONS} WHERE folder = ? ORDER BY name", (number,)
            )
            yield from [(local.join(path, row[1]), _to_synced_state(row[1:])) for row in rows]

    def find_by_content(self, content: bytes, limit: int = -1) -> list[tuple[str, SyncedState]]:
        """Return the synced files with this content hash, at most ``limit`` of them."""
        rows = self.select(
            f"SELECT path, {_ENTRIES_WITH_PERMISSIONS} JOIN folders ON id = folder"
            " WHERE kind = 2 AND content = ? LIMIT ?",
            (content, limit),
        )
        return [(local.join(row[0], row[2]), _to_synced_state(row[2:])) for row in rows]

    def has_file(self, content: bytes, inode: int) -> bool:
        """Whether a synced file has this content hash and this inode number."""
        text = (
            "SELECT 1 FROM entries JOIN folders ON id = folder"
            " WHERE kind = 2 AND content = ? AND inode = ? LIMIT 1"
        )
        return bool(self.select(text, (content, inode)))

    def duplicated_contents(self) -> set[bytes]:
        """Return the content hashes that several synced files have. This reads all rows."""
        text = "SELECT content FROM entries WHERE kind = 2 GROUP BY +content HAVING count(*) > 1"
        return set(self.select_column(text))

    def find_by_inodes(self, inodes: Iterable[int]) -> set[str]:
        """Return the synced paths with any of these inode numbers. This reads all rows."""
        wanted = set(inodes)
        if len(wanted) <= MAX_PARAMETERS:
            rows = self.select_among(f"{_SELECT_PATHS} WHERE inode", wanted)
            return {local.join(*row) for row in rows}
        # Each batch of numbers would read all rows again, so many numbers are compared here.
        text = "SELECT name, inode FROM entries WHERE folder = ?"
        return {
            local.join(path, name)
            for number, path in self._subtree_directories("")
            for name, inode in self.select(text, (number,))
            if inode in wanted
        }

    def find_symlinks(self) -> list[str]:
        """Return the synced symlinks, sorted. This reads all rows."""
        return sorted(self._select_paths("kind = ?", int(Kind.SYMLINK)))

    def find_shallow_directories(self, limit: int) -> list[str]:
        """Return some synced directories, shortest parent path first. This reads all rows."""
        condition = "kind = ? ORDER BY length(path) LIMIT ?"
        return self._select_paths(condition, int(Kind.DIRECTORY), limit)

    def find_by_directory_ids(self, ids: Iterable[int]) -> set[str]:
        """Return the synced directories with any of these IDs (`disk.directory_ids`)."""
        text = f"{_SELECT_PATHS} WHERE kind = ? AND mtime"
        return {local.join(*row) for row in self.select_among(text, ids, int(Kind.DIRECTORY))}

    def find_without_id_prefix(self, prefix: int, lower_bits: int) -> list[str]:
        """Return the synced directories whose IDs have another prefix above the lower bits."""
        condition = "kind = ? AND mtime >> ? != ?"
        return self._select_paths(condition, int(Kind.DIRECTORY), lower_bits, prefix)

    def sample_files(self, min_size: int, certain_size: int) -> list[str]:
        """Return a random choice of the files of at least ``min_size``. This reads all rows.

        It has all files of ``certain_size``, and smaller ones in proportion to their size.
        """
        text = (
            "SELECT (SELECT path FROM folders WHERE id = folder), name FROM entries"
            " WHERE kind = 2 AND size >= ? AND abs(random() % ?) < size"
        )
        return [local.join(*row) for row in self.select(text, (min_size, certain_size))]

    def _select_paths(self, condition: str, *values: object) -> list[str]:
        rows = self.select(f"{_SELECT_PATHS} WHERE {condition}", values)
        return [local.join(*row) for row in rows]

    def sum_file_sizes(self, min_size: int, piece_size: int) -> tuple[float, float, float]:
        """Return the bytes of all files, and the bytes and pieces of those of ``min_size``."""
        text = (
            "SELECT total(size), total(size * (size >= ?1)),"
            " total((size >= ?1) * ((size - 1) / ?2 + 1)) FROM entries WHERE kind = 2"
        )
        all_bytes, large_bytes, pieces = self.select(text, (min_size, piece_size))[0]
        return all_bytes, large_bytes, pieces

    def count_files(self) -> int:
        """Return the number of synced files and symlinks. This reads all rows."""
        text = "SELECT count(*) FROM entries WHERE kind != ?"
        return int(self.select(text, (int(Kind.DIRECTORY),))[0][0])

    def count_files_by_directory(self) -> dict[str, int]:
        """Return the number of synced files and symlinks in each directory that has any."""
        text = (
            "SELECT path, count(*) FROM entries JOIN folders ON id = folder"
            " WHERE kind != ? GROUP BY folder"
        )
        return dict(self.select(text, (int(Kind.DIRECTORY),)))

    def is_empty(self) -> bool:
        """Whether no path has a synced state."""
        with self.lock:
            self._clear_outdated_caches()
            if not self._has_entries:
                self._has_entries = bool(self.select("SELECT 1 FROM entries LIMIT 1"))
            return not self._has_entries

    # For the scan.

    def listing_digest(self, folder: str) -> bytes | None:
        """Return the digest of a directory's listing from when all its entries were in sync."""
        rows = self.select("SELECT seen FROM folders WHERE path = ?", (folder,))
        return rows[0][0] if rows else None

    def store_digests(self, folders: Iterable[tuple[str, bytes]]) -> None:
        """Store the listing digests of directories whose entries are all in sync."""
        with self.transaction():
            rows = [(digest, self._directory_id(path, create=True)) for path, digest in folders]
            self.write("UPDATE folders SET seen = ? WHERE id = ?", rows)

    def clear_digest(self, folder: str) -> None:
        """Have the next scan compare every entry of a folder."""
        self._clear_digests([self._directory_id(folder)])

    def fingerprints_in_range(
        self, folder: str, first: str = "", last: str | None = None
    ) -> list[FingerprintRow]:
        """Return the fingerprints of a folder's entries between two names, both included."""
        if last is None:
            return self.select(f"{_SELECT_FINGERPRINTS} >= ?", (self._directory_id(folder), first))
        return self.select(
            f"{_SELECT_FINGERPRINTS} BETWEEN ? AND ?", (self._directory_id(folder), first, last)
        )

    def fingerprints_by_name(self, folder: str, names: Collection[str]) -> list[FingerprintRow]:
        """Return the fingerprints of some entries of a folder."""
        return self.select_among(_SELECT_FINGERPRINTS, names, self._directory_id(folder))

    # Conflict copies.

    def add_copy(self, path: str, copy: ConflictCopy) -> None:
        """Store that the file at ``path`` shows a version of another path."""
        with self.transaction():
            folder = self._directory_id(local.parent(path), create=True)
            values = (*copy.fingerprint, copy.path, copy.version, copy.etag, copy.content)
            text = "INSERT OR REPLACE INTO copies VALUES (?,?,?,?,?,?,?,?,?,?,?,?)"
            self.write(text, [(folder, local.name(path), *values)])
            self._copies = None

    def drop_copy(self, path: str) -> None:
        """Forget a conflict copy."""
        with self.transaction():
            self.write("DELETE FROM copies WHERE folder = ? AND name = ?", [self._row_key(path)])
            self._copies = None
            self.clear_digest(local.parent(path))

    def conflict_copies(self) -> dict[str, ConflictCopy]:
        """Return all conflict copies, by their paths."""
        with self.lock:
            self._clear_outdated_caches()
            if self._copies is None:
                self._copies = _to_copies(self.select(_SELECT_COPIES))
            return dict(self._copies)

    def copies_in(self, folder: str) -> dict[str, ConflictCopy]:
        """Return the conflict copies in one folder, by their paths."""
        return _to_copies(
            self.select(f"{_SELECT_COPIES} WHERE folder = ?", (self._directory_id(folder),))
        )

    def copies_of(self, path: str) -> dict[str, ConflictCopy]:
        """Return the conflict copies of one path, by their own paths."""
        return _to_copies(self.select(f"{_SELECT_COPIES} WHERE copies.path = ?", (path,)))

    def conflicted_paths(self) -> set[str]:
        """Return the paths that are known to be in conflict."""
        return {copy.path for copy in self.conflict_copies().values()}.union(
            self.journal.conflicts.all()
        )

    # Changes of the server that were not applied yet.

    def add_pending(self, changes: Mapping[str, bytes]) -> None:
        """Store pending remote changes, replacing earlier ones for the same paths."""
        text = "INSERT OR REPLACE INTO pending (path, change) VALUES (?,?)"
        self.write(text, changes.items())

    def clear_pending(self, paths: Iterable[str]) -> None:
        """Remove changes of the server that were applied, or are out of date."""
        self.write_each("DELETE FROM pending WHERE path = ?", paths)

    def each_pending(self, folder: str = "") -> Iterator[tuple[str, bytes]]:
        """Yield the pending changes inside a directory by path, and read only a few at a time."""
        text = (
            "SELECT path, CASE WHEN length(change) <= ? THEN change END FROM pending"
            " WHERE path > ? AND path < ? ORDER BY path LIMIT ?"
        )
        last, end = local.range_inside(folder)
        while rows := self.select(text, (_SMALL_ROW_BYTES, last, end, _PAGE_ROWS)):
            for path, small_row in rows:
                row = self.pending_at(path) if small_row is None else small_row
                if row is not None:
                    yield path, row
            last = rows[-1][0]

    def pending_at(self, path: str) -> bytes | None:
        """Return the pending change for a path, or None if there is none."""
        rows = self.select("SELECT change FROM pending WHERE path = ?", (path,))
        return rows[0][0] if rows else None

    def pending_state(self, path: str) -> RemoteState | None:
        """Return the pending remote state of a path, or None if it is deleted or unchanged."""
        return decode(self.pending_at(path))

    def pending_among(self, paths: Collection[str]) -> set[str]:
        """Return those of some paths that have a pending change."""
        return {
            path for (path,) in self.select_among("SELECT path FROM pending WHERE path", paths)
        }

    def pending_rows(self, paths: Iterable[str]) -> list[tuple[str, bytes]]:
        """Return the pending changes of those paths that have one."""
        return self.select_among("SELECT path, change FROM pending WHERE path", paths)

    def pending_named(self, name: str) -> list[str]:
        """Return the paths with this last name that have a pending change. This reads all rows."""
        text = "SELECT path FROM pending WHERE substr('/' || path, -length(?1)) = ?1"
        return self.select_column(text, (f"/{name}",))

    def has_pending_inside(self, folder: str) -> bool:
        """Whether any path inside a directory has a pending change."""
        text = "SELECT 1 FROM pending WHERE path > ? AND path < ? LIMIT 1"
        return bool(self.select(text, local.range_inside(folder)))

    def pending_paths(self) -> set[str]:
        """Return the paths that have a pending change."""
        return set(self.select_column("SELECT path FROM pending"))

    def pending_deletions(self) -> set[str]:
        """Return the paths that have a pending deletion."""
        return set(self.select_column("SELECT path FROM pending WHERE length(change) = 0"))

    def count_pending(self) -> int:
        """Return the number of pending changes."""
        return int(self.select("SELECT count(*) FROM pending")[0][0])

    def has_pending(self) -> bool:
        """Whether any change is pending."""
        return bool(self.select("SELECT 1 FROM pending LIMIT 1"))

    # Downloads that were interrupted.

    def add_partial_download(self, part: PartialDownload) -> None:
        """Store that a download begins, in place of an earlier one at the path."""
        text = "INSERT OR REPLACE INTO partials VALUES (?,?,?,x'')"
        self.write(text, [(part.path, part.temp, part.content)])

    def remove_partial_download(self, path: str) -> None:
        """Forget a download that is complete or was abandoned."""
        self.write("DELETE FROM partials WHERE path = ?", [(path,)])

    def partial_downloads(self) -> list[PartialDownload]:
        """Return the downloads that were begun and not ended."""
        return [
            PartialDownload(*row)
            for row in self.select("SELECT path, temp, content FROM partials")
        ]

    # Directory IDs and their cache

    def _clear_outdated_caches(self) -> None:
        """Clear the caches if they may be outdated. The caller must hold the lock."""
        if self._cached_epoch != self.cache_epoch:
            self._directory_ids.clear()
            self._copies, self._has_entries = None, False
            self._cached_epoch = self.cache_epoch

    def _directory_id(self, path: str, *, create: bool = False) -> int:
        """Return the ID of a directory, or -1 if it has none.

        With ``create``, assign an ID if necessary and clear the directory's listing digest.
        """
        with self.lock:
            self._clear_outdated_caches()
            number = self._directory_ids.get(path)
            if number is None:
                rows = self.select("SELECT id FROM folders WHERE path = ?", (path,))
                if not (rows or create):
                    return -1
                if not rows:
                    added = self._groups.add_directory(path)
                    rows, create = [(added,)], False  # it has no digest to clear
                number = self._directory_ids[path] = int(rows[0][0])
            if create:
                self._clear_digests([number])
            return number

    def _row_key(self, path: str) -> tuple[int, str]:
        """Return the primary key of a path's row: its directory ID and its name."""
        return self._directory_id(local.parent(path)), local.name(path)

    def _clear_digests(self, folders: Iterable[int]) -> None:
        self.write("UPDATE folders SET seen = NULL WHERE id = ?", {(one,) for one in folders})

    def _subtree_directories(self, path: str) -> list[tuple[int, str]]:
        """Return number and path of a folder and of all folders below it, sorted by path."""
        text = (
            "SELECT id, path FROM folders WHERE path = ? OR (path > ? AND path < ?) ORDER BY path"
        )
        return self.select(text, (path, *local.range_inside(path)))


def _to_columns(entry: SyncedState) -> tuple[object, ...]:
    """Return the columns of a path, after folder and name."""
    kind, size, disk_mtime, ctime, inode, executable = entry.fingerprint
    # SQLite binds plain integers directly, but looks up an adapter for enums and booleans.
    fingerprint = int(kind), size, disk_mtime, ctime, inode, int(executable), int(entry.is_racy)
    return *fingerprint, entry.mtime_ns, entry.content, entry.base, entry.version, entry.chunks


def _to_synced_state(row: tuple[Any, ...]) -> SyncedState:
    """Return the synced state from a row, starting at its name column."""
    _, *fingerprint_columns, racy, mtime, content, base, version, chunks, shared, on_disk = row
    fingerprint, bits = (
        _to_fingerprint(*fingerprint_columns),
        None if shared is None else Permissions(shared, on_disk),
    )
    return SyncedState(fingerprint, mtime, content, chunks, base, version, bool(racy), bits)


def _to_copies(rows: Iterable[tuple[Any, ...]]) -> dict[str, ConflictCopy]:
    """Return the conflict copies in their columns, after the path of the folder."""
    copies = {}
    for folder, _, name, *fingerprint_columns, path, version, etag, content in rows:
        copy = ConflictCopy(path, version, etag, content, _to_fingerprint(*fingerprint_columns))
        copies[local.join(folder, name)] = copy
    return copies


def _to_fingerprint(
    kind: int, size: int, mtime: int, ctime: int, inode: int, executable: int
) -> Fingerprint:
    return Fingerprint(_KINDS[kind], size, mtime, ctime, inode, bool(executable))
