"""Finds out whether programs have used a file, and whether they have read a downloaded version.

A mount sees every read (`MountReads`). In a synced folder (`DiskReads`), the access time tells: a
download gets one that no read produces. This client and search indexers read without changing it.

    the program saves          the access time of the download is found
    -----------------          ----------------------------------------
    in place                   on the same file, unless the new content was read before the check
    through a temporary file   nowhere, because the download no longer exists

An `AccessWatch` closes both gaps, but only while the client runs, and only on Linux.
"""

import os
import threading
from collections import OrderedDict
from collections.abc import Callable, Container, Mapping
from contextlib import closing, suppress
from functools import cached_property
from typing import Final, Protocol

import msgspec

from aeorsync.errors import AeorError
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.folder.model import local
from aeorsync.folder.model.local import SyncedState
from aeorsync.runtime.system import changes, files, fuse
from aeorsync.runtime.system.interface.changes import AccessWatch
from aeorsync.runtime.system.interface.files import UNREAD_OFFSET_NS

MAX_WATCHED_FILES: Final = 128
_MAX_USED_PATHS: Final = 10_000
_PROBE_MTIME_NS: Final = 1_000_000_000 * 1_000_000_000


class ReadEvidence(Protocol):
    """Evidence of what programs have done with the files of a folder. Blocking."""

    def last_use_ns(self, path: str, synced: SyncedState, now_ns: int) -> int:
        """Return when a program may last have read or written the synced version, or 0."""

    def last_read_ns(self, path: str, synced: SyncedState) -> int:
        """Return when a program has certainly read the synced version, or 0."""

    def is_open(self, path: str) -> bool:
        """Whether a program is known to have a file open, even if only for reading."""

    def watch(self, path: str, location: str) -> bool:
        """Observe the file at ``location``, which is or becomes ``path``.

        Return False if this disk or system cannot do that.
        """

    def was_read(self, path: str, synced: SyncedState) -> bool | None:
        """Whether a program has read the downloaded version. None if that is unknown."""

    def is_written_afresh(self, path: str, inode: int, since_ns: int) -> bool:
        """Whether a file's writers are known to have had no version from before ``since_ns``."""

    def retain(self, downloads: Mapping[str, int]) -> None:
        """Stop observing all files except these, which are given with their inodes."""


class DiskReads:
    """The `ReadEvidence` of a synced folder."""

    def __init__(self, root: SafeRoot) -> None:
        self._root = root
        self._watches: dict[int, AccessWatch] = {}  # by inode
        self._read_inodes = set[int]()  # a watch forgets a read once it has reported it

    def last_use_ns(self, path: str, synced: SyncedState, now_ns: int) -> int:
        if not self._records_reads:
            return now_ns
        metadata = self._stat(path)
        if metadata is None or _is_unread(metadata, synced):
            return 0
        return max(metadata.st_atime_ns, metadata.st_ctime_ns)

    def last_read_ns(self, path: str, synced: SyncedState) -> int:
        metadata = self._stat(path)
        if metadata is None or metadata.st_atime_ns <= synced.fingerprint.mtime_ns:
            return 0
        return metadata.st_atime_ns if self._records_reads else 0

    def is_open(self, path: str) -> bool:
        with (
            suppress(AeorError),
            self._root.open_parent(path) as (folder, name),
            folder.open(name) as handle,
        ):
            return files.is_open_elsewhere(handle)
        return False

    def watch(self, path: str, location: str) -> bool:  # noqa: ARG002
        volume = self._root.volume
        # Network and FUSE file systems keep a replaced file under a hidden name while it is open.
        if volume.is_network or not volume.has_stable_inodes or not self._records_reads:
            return False
        if len(self._watches) >= 2 * MAX_WATCHED_FILES:
            return True  # a bulk download, of which `retain` would keep few files
        with suppress(AeorError, OSError), self._root.open_parent(location) as (folder, name):
            if (metadata := folder.stat(name)) and local.inode(metadata) in self._watches:
                return True
            with folder.open(name) as handle:
                watch = changes.watch_access(handle)
            if watch is not None:
                watch.was_written_first()  # forgets the close above, which counts as a read
                self._watches[local.inode(watch.stat())] = watch
            return watch is not None
        return False

    def was_read(self, path: str, synced: SyncedState) -> bool | None:
        inode = synced.fingerprint.inode
        if (watch := self._watches.get(inode)) is None:
            metadata = self._stat(path)
            if metadata is None or local.inode(metadata) != inode:
                return None
            return not (_is_unread(metadata, synced) and self._records_reads)
        if not (watch.was_written_first() or _is_unread(watch.stat(), synced)):
            self._read_inodes.add(inode)
        return inode in self._read_inodes

    def is_written_afresh(self, path: str, inode: int, since_ns: int) -> bool:  # noqa: ARG002
        return False  # Linux tells only root which program uses a file

    def retain(self, downloads: Mapping[str, int]) -> None:
        for inode in self._watches.keys() - downloads.values():
            self._watches.pop(inode).close()
            self._read_inodes.discard(inode)

    def _stat(self, path: str) -> os.stat_result | None:
        with suppress(AeorError), self._root.open_parent(path) as (folder, name):
            return folder.stat(name)
        return None

    @cached_property
    def _records_reads(self) -> bool:
        """Whether the disk stores exact access times, and a read changes them."""
        with (
            suppress(AeorError, OSError),
            self._root.open_directory() as top,
            closing(top.create_staged_file()) as probe,
        ):
            probe.write(b"\0")
            files.set_times(probe.handle, _PROBE_MTIME_NS)
            before = files.fstat(probe.handle).st_atime_ns
            files.read_at(probe.handle, 1, 0)
            after = files.fstat(probe.handle).st_atime_ns
            return before == _PROBE_MTIME_NS - UNREAD_OFFSET_NS != after
        return False


def _is_unread(metadata: os.stat_result, synced: SyncedState) -> bool:
    """Whether a file still has the access time that its download gave it."""
    return metadata.st_atime_ns == synced.fingerprint.mtime_ns - UNREAD_OFFSET_NS


class _LastRead(msgspec.Struct, frozen=True):
    time_ns: int
    version: tuple[int, int]
    jobs: frozenset[int]  # of all readers so far that may still be running


class _Writer(msgspec.Struct, frozen=True):
    wrote_ns: int
    started_ns: int
    is_git: bool


class MountReads:
    """The `ReadEvidence` of a mount. A version is identified by its mtime and size.

    A reader counts for as long as its process group exists, because an editor may read and write
    through other programs, such as ``gpg``.

    Attributes:
        open_paths: Returns the files that programs have open. Thread-safe.
    """

    def __init__(self) -> None:
        self.open_paths: Callable[[], Container[str]] = frozenset
        self._lock = threading.Lock()
        self._last_reads = OrderedDict[str, _LastRead]()  # the oldest first
        self._read_versions: dict[str, set[tuple[int, int]]] = {}  # of the observed paths
        self._held_paths = set[str]()  # observed, and a reader was running at the download
        self._writers = OrderedDict[int, _Writer]()  # by inode

    @property
    def is_watching(self) -> bool:
        """Whether any path is observed."""
        return bool(self._read_versions)

    def record_writer(self, inode: int, pid: int, now_ns: int, *, is_first: bool) -> None:
        """Record that a program writes a file. ``is_first`` says that it has made it empty."""
        age_s = fuse.program_age_s(pid)
        started_ns = 0 if age_s is None else now_ns - int(age_s * 1e9)
        is_git = fuse.program_name(pid) == "git"
        with self._lock:
            earlier = self._writers.pop(inode, _Writer(0, 0, is_git=False))
            if not is_first:
                started_ns = min(started_ns, earlier.started_ns)
            self._writers[inode] = _Writer(now_ns, started_ns, is_git)
            if len(self._writers) > _MAX_USED_PATHS:
                self._writers.popitem(last=False)

    def record_read(self, path: str, version: tuple[int, int], pid: int, now_ns: int) -> None:
        """Record that a program reads a version of a file."""
        with self._lock:
            jobs = self._running_readers(path) | {fuse.job_of(pid)}
            self._last_reads[path] = _LastRead(now_ns, version, jobs)
            self._last_reads.move_to_end(path)
            if len(self._last_reads) > _MAX_USED_PATHS:
                self._last_reads.popitem(last=False)
            if path in self._read_versions:
                self._read_versions[path].add(version)

    def record_append(self, path: str, version: tuple[int, int]) -> None:
        """Record that a program appends to a version, which bases its save on that one."""
        with self._lock:
            if path in self._read_versions:
                self._read_versions[path].add(version)

    def is_watched(self, path: str) -> bool:
        """Whether a read of this path decides what its next save is based on."""
        return path in self._read_versions

    def last_use_ns(self, path: str, synced: SyncedState, now_ns: int) -> int:  # noqa: ARG002
        # An online-only file has no ctime, and a local one may have been saved here.
        return max(self.last_read_ns(path, synced), synced.fingerprint.ctime_ns)

    def last_read_ns(self, path: str, synced: SyncedState) -> int:  # noqa: ARG002
        last_read = self._last_reads.get(path)
        return 0 if last_read is None else last_read.time_ns

    def is_open(self, path: str) -> bool:
        return path in self.open_paths()

    def watch(self, path: str, location: str) -> bool:  # noqa: ARG002
        with self._lock:
            if self._running_readers(path):
                self._held_paths.add(path)
            last_read = self._last_reads.get(path)
            self._read_versions.setdefault(path, {last_read.version} if last_read else set())
        return True

    def was_read(self, path: str, synced: SyncedState) -> bool | None:
        size = synced.fingerprint.size
        with self._lock:
            if (versions := self._read_versions.get(path)) is None:
                return None
            return (synced.mtime_ns, size) in versions or (
                (synced.fingerprint.mtime_ns, size) in versions
            )

    def is_written_afresh(self, path: str, inode: int, since_ns: int) -> bool:
        writer = self._writers.get(inode)
        if writer is None or writer.wrote_ns < since_ns:
            return False
        return writer.is_git or (writer.started_ns > since_ns and path not in self._held_paths)

    def retain(self, downloads: Mapping[str, int]) -> None:
        with self._lock:
            for path in self._read_versions.keys() - downloads.keys():
                del self._read_versions[path]
                self._held_paths.discard(path)

    def _running_readers(self, path: str) -> frozenset[int]:
        if (last_read := self._last_reads.get(path)) is None:
            return frozenset()
        return frozenset(job for job in last_read.jobs if not fuse.has_job_ended(job))
