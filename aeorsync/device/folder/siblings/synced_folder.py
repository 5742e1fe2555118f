"""Finds entries in a synced folder, on its disk and in its ledger. Blocking.

Nothing here writes or takes a lock, so it also serves for a folder that another process is syncing
(`finding`). Every search has a limit.
"""

import heapq
import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from aeorsync.device.folder.disk import directory_ids, names
from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import WHOLE_FOLDER, Fingerprint, SyncedState
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.folder.pair import SyncPair
from aeorsync.device.folder.scan.ignore import Ignore, PathFilter
from aeorsync.device.folder.scan.same_file import FileAtPath, Match, is_backup, match_file
from aeorsync.errors import AeorError
from aeorsync.system import files

_MAX_EXAMINED_DIRECTORIES: Final = 20_000
"""How many of a sibling's directories are asked for their change times, the shallowest first."""
_MAX_LISTED_DIRECTORIES: Final = 200
_MAX_UNTRACKED_ENTRIES: Final = 50_000
_MAX_SYNCED_FILES: Final = 2_000
"""How many synced files are examined, to find an item that has replaced one of them."""


class DiskId(NamedTuple):
    """The ID by which an entry is recognized after a move from one folder to another.

    Attributes:
        number: A file's inode number, or a directory's ID (`disk.directory_ids`) without the bits
            that identify its synced folder.
    """

    is_directory: bool
    number: int

    @classmethod
    def of_synced(cls, synced: SyncedState) -> DiskId:
        """Return the ID that an entry had when it was synced."""
        if synced.is_folder:
            return cls.of_directory(directory_ids.stored_directory_id(synced))
        return cls(is_directory=False, number=synced.fingerprint.inode)

    @classmethod
    def of_directory(cls, directory_id: int) -> DiskId:
        """Return the ID of a directory, given its ID in one synced folder."""
        return cls(is_directory=True, number=directory_ids.with_prefix(directory_id, 0))


class _DirectoryAge(NamedTuple):
    """A directory and its ctime. The most recently changed one sorts first."""

    negated_ctime_ns: int
    path: str

    @property
    def ctime_ns(self) -> int:
        return -self.negated_ctime_ns


class SyncedFolder(msgspec.Struct, frozen=True):
    """The folder of this pass, or a sibling.

    Attributes:
        may_send: Whether its deletions are applied to the server.
        may_receive: Whether it uploads its new entries now.
        is_pull_only: Whether none of its changes is ever applied to the server.
        last_pass_ms: When a sibling last ended a pass.
    """

    root: SafeRoot
    ledger: Ledger
    scope: RemoteScope
    selection: PathFilter
    may_send: bool
    may_receive: bool
    is_pull_only: bool = False
    last_pass_ms: int = 0

    @classmethod
    def of_pass(cls, pair: SyncPair, rules: Ignore) -> SyncedFolder:
        """Return the folder of a pass that may upload."""
        return cls(
            pair.root,
            pair.ledger,
            pair.scope,
            PathFilter(pair.root, rules),
            may_send=pair.options.delete_remote,
            may_receive=True,
        )

    @property
    def shares(self) -> set[str]:
        """The paths in the folder that others share with this person."""
        return set(self.ledger.journal.shares or ())

    # What is at one path

    def read_ids(self, entries: dict[str, Fingerprint]) -> dict[DiskId, str]:
        """Return the paths of some entries on the disk, by their IDs."""
        directories = [path for path, entry in entries.items() if entry.is_folder]
        paths = {
            DiskId.of_directory(directory_id): path
            for path, directory_id in directory_ids.read_ids(self.root, directories).items()
        }
        for path, entry in entries.items():
            if entry.inode > 0:
                paths[DiskId(is_directory=False, number=entry.inode)] = path
        return paths

    def has_entry(self, path: str, disk_id: DiskId) -> bool:
        """Whether the disk has the entry with this ID at a path."""
        with suppress(AeorError, OSError):
            entry = self.root.fingerprint(path)
            return entry is not None and disk_id in self.read_ids({path: entry})
        return False

    def match_file(self, path: str, old: FileAtPath) -> Match | None:
        """Return how certain it is that the file at a path is the synced file ``old``."""
        entry = self.root.fingerprint(path)
        if entry is None:
            return None
        return match_file(self.root, old=old, new=(path, entry))

    def has_unrelated_successor(self, path: str, target: SyncedFolder, new_path: str) -> bool:
        """Whether an unrelated entry has taken the path of a file that is now in a sibling.

        The entry is related if it is a save, of which the moved file is the backup.
        """
        successor = self.root.fingerprint(path)
        entry = target.root.fingerprint(new_path)
        if successor is None or entry is None:
            return False
        # Absolute, so that it differs from the old path even if both folders use the same name.
        moved = target.scope.absolute(new_path), entry
        return not is_backup(self.root, moved=moved, successor=(path, successor))

    def syncs_path_of(self, other: SyncedFolder, path: str, *, is_directory: bool) -> bool:
        """Whether a path in another folder is also synced by this one."""
        top = Path(os.path.realpath(self.root.path))
        disk_path = Path(os.path.realpath(other.root.path), path)
        if not disk_path.is_relative_to(top):
            return False
        own_path = disk_path.relative_to(top).as_posix()
        return self.selection.includes(own_path, is_folder=is_directory)

    def read_change_time(self, path: str) -> int:
        """Return the ctime of the nearest directory above a path, which a move back changes."""
        parents = self._read_ages(local.ancestors_and_root(path))
        return next((parent.ctime_ns for parent in parents), 0)

    # Searches

    def find_synced(self, ids: Collection[DiskId]) -> dict[DiskId, str]:
        """Return the synced paths that the ledger has for some IDs."""
        paths = self.ledger.find_by_inodes(
            disk_id.number for disk_id in ids if not disk_id.is_directory
        )
        numbers = [disk_id.number for disk_id in ids if disk_id.is_directory]
        paths |= directory_ids.find_by_ids(self.root, self.ledger, numbers)
        states = self.ledger.synced_states(paths)
        return {DiskId.of_synced(synced): path for path, synced in states.items()}

    def find_moved(
        self, old_paths: dict[DiskId, str], target: SyncedFolder, new_paths: dict[DiskId, str]
    ) -> dict[str, str]:
        """Return the new paths of synced entries, without files that only reuse an inode."""
        candidates = {old_paths[key]: new_paths[key] for key in old_paths.keys() & new_paths}
        moved = {}
        for old_path, synced in self.ledger.synced_states(candidates).items():
            new_path = candidates[old_path]
            if synced.is_folder or target.match_file(new_path, (old_path, synced.fingerprint)):
                moved[old_path] = new_path
        return moved

    def find_vanished(self) -> dict[DiskId, str]:
        """Return the synced items that are missing from the most recently changed directories."""
        latest = heapq.nsmallest(_MAX_LISTED_DIRECTORIES, self._read_ages(self._directories()))
        vanished = (entry for directory in latest for entry in self._list_vanished(directory.path))
        return {DiskId.of_synced(synced): path for path, synced in vanished}

    def search_disk(
        self, ids: Collection[DiskId], directories: Collection[str] = ()
    ) -> dict[DiskId, str]:
        """List directories until all ``ids`` are found, or a limit is reached.

        Return all entries that were listed: the unsynced ones, whose paths may be invalid, and a
        limited number of files at synced paths, which a moved file may have replaced.

        The search begins in ``directories``, or else in all synced ones. A move changes the
        directory that it goes into, so the most recently changed ones are listed first.
        """
        # A sorted list is a heap.
        waiting = sorted(self._read_ages(directories or self._directories()))
        paths: dict[DiskId, str] = {}
        missing = set(ids)
        examined = examined_synced = 0
        for _ in range(_MAX_LISTED_DIRECTORIES):
            if not waiting or not missing or examined > _MAX_UNTRACKED_ENTRIES:
                break
            directory = heapq.heappop(waiting).path
            try:
                entries = self.list_untracked(directory)
                synced = self._list_synced_files(directory, _MAX_SYNCED_FILES - examined_synced)
            except AeorError, OSError:
                continue
            examined += len(entries)
            examined_synced += len(synced)
            listed = self.read_ids(synced | entries)
            paths |= listed
            missing.difference_update(listed)
            subdirectories = [path for path, entry in entries.items() if entry.is_folder]
            for age in self._read_ages(subdirectories):
                heapq.heappush(waiting, age)
        return paths

    def _directories(self) -> list[str]:
        """Return the top and a limited number of the synced directories, shortest parent first."""
        return [WHOLE_FOLDER, *self.ledger.find_shallow_directories(_MAX_EXAMINED_DIRECTORIES)]

    def _read_ages(self, directories: Iterable[str]) -> Iterator[_DirectoryAge]:
        """Yield the ages of those directories that exist."""
        with self.root.open_directory() as top:
            for path in directories:
                with suppress(OSError):
                    yield _DirectoryAge(-files.stat(path or ".", top.handle).st_ctime_ns, path)

    # What is in one directory

    def list_untracked(
        self, directory: str, limit: int | None = _MAX_UNTRACKED_ENTRIES
    ) -> dict[str, Fingerprint]:
        """Return the entries of a directory that are neither synced nor ignored."""
        tracked = set(self._tracked_names(directory))
        entries: dict[str, Fingerprint] = {}
        with self.root.open_directory(directory) as opened:
            untracked = [name for name in names.list_names(opened.handle) if name not in tracked]
            for name in untracked[:limit]:
                path = local.join(directory, name)
                entry = opened.fingerprint(name)
                if entry and self.selection.includes(path, is_folder=entry.is_folder):
                    entries[path] = entry
        return entries

    def list_new_files(self, directory: str) -> set[str]:
        """Return the files of a directory that are new, or have replaced synced ones."""
        entries = self.list_untracked(directory)
        tracked = self._list_synced_files(directory, _MAX_SYNCED_FILES)
        for path, synced in self.ledger.synced_states(tracked).items():
            before = synced.fingerprint
            if (
                tracked[path] != before
                and self.match_file(path, (path, before)) is not Match.CERTAIN
            ):
                entries[path] = tracked[path]
        return {path for path, entry in entries.items() if entry.is_file}

    def _list_vanished(self, directory: str) -> Iterator[tuple[str, SyncedState]]:
        """Yield the synced entries that are missing from a directory, with their contents."""
        with suppress(AeorError, OSError):
            with self.root.open_directory(directory) as opened:
                listed = set(names.list_names(opened.handle))
            unlisted = [name for name in self.ledger.entry_names(directory) if name not in listed]
            for name in unlisted:
                path = local.join(directory, name)
                synced = self.ledger.synced_state(path)
                # The disk may list a name in another spelling.
                if synced is not None and not self.root.exists(path):
                    yield path, synced
                    if synced.is_folder:
                        yield from self.ledger.synced_below(path)

    def _list_synced_files(self, directory: str, limit: int) -> dict[str, Fingerprint]:
        """Return the files that are now at the synced paths of a directory, up to a limit."""
        entries: dict[str, Fingerprint] = {}
        if limit <= 0:
            return entries
        paths = (local.join(directory, name) for name in self._tracked_names(directory)[:limit])
        with self.root.open_directory(directory) as opened:
            for path in self.ledger.synced_states(paths):
                entry = opened.fingerprint(local.name(path))
                if entry and not entry.is_folder:
                    entries[path] = entry
        return entries

    def _tracked_names(self, directory: str) -> list[str]:
        """Return the names that the ledger has in a directory, whose path need not be UTF-8."""
        return self.ledger.entry_names(directory) if names.is_utf8(directory) else []
