"""Finds moved entries in a synced folder, on its disk and in its ledger. Blocking.

A move leaves an entry's `DiskId` unchanged, so each search returns paths by that ID:

    search           returns                                     which may be
    ------           -------                                     ------------
    `find_vanished`  synced entries that are gone from the disk  old paths
    `search_disk`    entries on the disk that are not synced     new paths
    `find_synced`    the ledger's entries with some IDs          old paths, or new ones once synced

`find_moved` then pairs the old paths of one folder with the new paths of another.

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


class _DirectoryQueue:
    """The directories to list, the most recently changed first.

    A move changes the directories that it leaves and enters. Iteration ends at
    `_MAX_LISTED_DIRECTORIES`, and includes the directories that are added meanwhile.
    """

    def __init__(self, root: SafeRoot, directories: Iterable[str]) -> None:
        self._root = root
        self._heap: list[tuple[int, str]] = []
        self.add(directories)

    def add(self, directories: Iterable[str]) -> None:
        for path, ctime_ns in _read_change_times(self._root, directories):
            heapq.heappush(self._heap, (-ctime_ns, path))  # the heap yields the smallest first

    def __iter__(self) -> Iterator[str]:
        for _ in range(_MAX_LISTED_DIRECTORIES):
            if not self._heap:
                return
            _, path = heapq.heappop(self._heap)
            yield path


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
        ids_by_path = directory_ids.read_ids(self.root, directories)
        paths = {DiskId.of_directory(number): path for path, number in ids_by_path.items()}
        for path, entry in entries.items():
            if entry.inode > 0:
                paths[DiskId(is_directory=False, number=entry.inode)] = path
        return paths

    def has_entry(self, path: str, disk_id: DiskId) -> bool:
        """Whether the disk has the entry with this ID at a path."""
        with suppress(AeorError, OSError):
            entry = self.root.fingerprint(path)
            if entry is not None:
                return disk_id in self.read_ids({path: entry})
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
        moved_file = target.root.fingerprint(new_path)
        if successor is None or moved_file is None:
            return False
        # Absolute, so that it differs from the old path even if both folders use the same name.
        moved_path = target.scope.absolute(new_path)
        return not is_backup(
            self.root, moved=(moved_path, moved_file), successor=(path, successor)
        )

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
        for _, ctime_ns in _read_change_times(self.root, local.ancestors_and_root(path)):
            return ctime_ns
        return 0

    # Searches

    def find_synced(self, ids: Collection[DiskId]) -> dict[DiskId, str]:
        """Return the synced paths that the ledger has for some IDs."""
        inodes = [disk_id.number for disk_id in ids if not disk_id.is_directory]
        directory_numbers = [disk_id.number for disk_id in ids if disk_id.is_directory]
        paths = self.ledger.find_by_inodes(inodes)
        paths |= directory_ids.find_by_ids(self.root, self.ledger, directory_numbers)
        states = self.ledger.synced_states(paths)
        return {DiskId.of_synced(synced): path for path, synced in states.items()}

    def find_moved(
        self, old_paths: dict[DiskId, str], target: SyncedFolder, new_paths: dict[DiskId, str]
    ) -> dict[str, str]:
        """Return the new paths of synced entries, without files that only reuse an inode."""
        common_ids = old_paths.keys() & new_paths
        candidates = {old_paths[disk_id]: new_paths[disk_id] for disk_id in common_ids}
        moved = {}
        for old_path, synced in self.ledger.synced_states(candidates).items():
            new_path = candidates[old_path]
            old_file = old_path, synced.fingerprint
            if synced.is_folder or target.match_file(new_path, old_file):
                moved[old_path] = new_path
        return moved

    def find_vanished(self) -> dict[DiskId, str]:
        """Return the synced items that are missing from the most recently changed directories."""
        return {
            DiskId.of_synced(synced): path
            for directory in _DirectoryQueue(self.root, self._synced_directories())
            for path, synced in self._list_vanished(directory)
        }

    def search_disk(
        self, ids: Collection[DiskId], directories: Collection[str] = ()
    ) -> dict[DiskId, str]:
        """List directories until all ``ids`` are found, or a limit is reached.

        Return all entries that were listed: the unsynced ones, whose paths may be invalid, and a
        limited number of files at synced paths, which a moved file may have replaced.

        The search begins in ``directories``, or else in all synced ones.
        """
        queue = _DirectoryQueue(self.root, directories or self._synced_directories())
        paths: dict[DiskId, str] = {}
        missing_ids = set(ids)
        untracked_count = synced_count = 0
        for directory in queue:
            if not missing_ids or untracked_count > _MAX_UNTRACKED_ENTRIES:
                break
            try:
                untracked = self.list_untracked(directory)
                synced_files = self._list_synced_files(directory, _MAX_SYNCED_FILES - synced_count)
            except AeorError, OSError:
                continue
            untracked_count += len(untracked)
            synced_count += len(synced_files)
            listed = self.read_ids(synced_files | untracked)
            paths |= listed
            missing_ids.difference_update(listed)
            new_directories = [path for path, entry in untracked.items() if entry.is_folder]
            queue.add(new_directories)
        return paths

    def _synced_directories(self) -> list[str]:
        """Return the top and a limited number of the synced directories, shortest parent first."""
        return [WHOLE_FOLDER, *self.ledger.find_shallow_directories(_MAX_EXAMINED_DIRECTORIES)]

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
        untracked = self.list_untracked(directory)
        new_files = {path for path, entry in untracked.items() if entry.is_file}
        at_synced_paths = self._list_synced_files(directory, _MAX_SYNCED_FILES)
        for path, synced in self.ledger.synced_states(at_synced_paths).items():
            entry = at_synced_paths[path]
            if entry == synced.fingerprint:
                continue
            is_same_file = self.match_file(path, (path, synced.fingerprint)) is Match.CERTAIN
            if entry.is_file and not is_same_file:
                new_files.add(path)
        return new_files

    def _list_vanished(self, directory: str) -> Iterator[tuple[str, SyncedState]]:
        """Yield the synced entries that are missing from a directory, with their contents."""
        with suppress(AeorError, OSError):
            with self.root.open_directory(directory) as opened:
                listed = set(names.list_names(opened.handle))
            unlisted = [name for name in self.ledger.entry_names(directory) if name not in listed]
            for name in unlisted:
                path = local.join(directory, name)
                synced = self.ledger.synced_state(path)
                if synced is None:
                    continue  # a conflict copy
                if self.root.exists(path):
                    continue  # the disk lists the name in another spelling
                yield path, synced
                if synced.is_folder:
                    yield from self.ledger.synced_below(path)

    def _list_synced_files(self, directory: str, limit: int) -> dict[str, Fingerprint]:
        """Return the files that are now at the synced paths of a directory, up to a limit."""
        entries: dict[str, Fingerprint] = {}
        if limit <= 0:
            return entries
        first_names = self._tracked_names(directory)[:limit]
        paths = [local.join(directory, name) for name in first_names]
        with self.root.open_directory(directory) as opened:
            for path in self.ledger.synced_states(paths):
                entry = opened.fingerprint(local.name(path))
                if entry and not entry.is_folder:
                    entries[path] = entry
        return entries

    def _tracked_names(self, directory: str) -> list[str]:
        """Return the names that the ledger has in a directory, whose path need not be UTF-8."""
        return self.ledger.entry_names(directory) if names.is_utf8(directory) else []


def _read_change_times(root: SafeRoot, directories: Iterable[str]) -> Iterator[tuple[str, int]]:
    """Yield those directories that exist, each with its ctime."""
    with root.open_directory() as top:
        for path in directories:
            with suppress(OSError):
                yield path, files.stat(path or ".", top.handle).st_ctime_ns
