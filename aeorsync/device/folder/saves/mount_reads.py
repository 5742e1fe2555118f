"""Records which programs have read and written the files of a mount; see `reads`."""

import threading
from collections.abc import Callable, Container, Mapping
from typing import Final

import msgspec

from aeorsync.core.dicts import BoundedDict
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.system import fuse

_MAX_USED_PATHS: Final = 10_000

type FileVersion = tuple[int, int]
"""The mtime in nanoseconds and the size of a file."""


class _LastRead(msgspec.Struct, frozen=True):
    """The latest read of a path.

    Attributes:
        jobs: The process groups of all readers so far that may still be running.
    """

    time_ns: int
    version: FileVersion
    jobs: frozenset[int]


class _Writer(msgspec.Struct, frozen=True):
    """The programs that have written a file since it was last empty.

    Attributes:
        wrote_ns: When the latest one began to write.
        started_ns: When the oldest one was started, or 0 if that is unknown.
        is_git: Whether the latest one is git.
    """

    wrote_ns: int
    started_ns: int
    is_git: bool


_UNKNOWN_WRITER: Final = _Writer(wrote_ns=0, started_ns=0, is_git=False)


class MountReads:
    """The `ReadEvidence` of a mount. A version is identified by its mtime and size.

    A reader counts for as long as its process group exists, because an editor may read and write
    through other programs, such as ``gpg``.

    Attributes:
        open_paths: Returns the files that programs have open. Thread-safe.
        is_cached: Returns whether the content with a hash is in the cache. Thread-safe.
    """

    needs_polling = False

    def __init__(self) -> None:
        self.is_cached: Callable[[bytes], bool] = lambda _: False
        self.open_paths: Callable[[], Container[str]] = frozenset
        self._lock = threading.Lock()
        self._last_reads = BoundedDict[str, _LastRead](_MAX_USED_PATHS)
        self._read_versions: dict[str, set[FileVersion]] = {}  # of the observed paths
        self._appended_versions: dict[str, set[FileVersion]] = {}  # likewise
        # The observed paths of which a reader was still running at the download.
        self._paths_with_readers = set[str]()
        self._writers = BoundedDict[int, _Writer](_MAX_USED_PATHS)  # by inode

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
            earlier = self._writers.get(inode, _UNKNOWN_WRITER)
            if not is_first:
                started_ns = min(started_ns, earlier.started_ns)
            self._writers[inode] = _Writer(now_ns, started_ns, is_git)

    def record_read(self, path: str, version: FileVersion, pid: int, now_ns: int) -> bool:
        """Record that a program reads a version. Return whether that is news about a download."""
        with self._lock:
            jobs = self._running_readers(path) | {fuse.job_of(pid)}
            self._last_reads[path] = _LastRead(now_ns, version, jobs)
            versions = self._read_versions.get(path)
            if versions is None or version in versions:
                return False
            versions.add(version)
            return True

    def record_append(self, path: str, version: FileVersion) -> None:
        """Record that a program appends to a version, which bases its save on that one."""
        with self._lock:
            if path in self._read_versions:
                self._appended_versions.setdefault(path, set()).add(version)

    def is_watched(self, path: str) -> bool:
        """Whether a read of this path decides what its next save is based on."""
        return path in self._read_versions

    def last_use(self, path: str, synced: SyncedState, now_ns: int) -> tuple[int, int]:
        last_read = self._last_reads.get(path)
        read_ns = 0 if last_read is None else last_read.time_ns
        # An online-only file has no ctime, and a local one may have been saved here.
        used_ns = max(read_ns, synced.fingerprint.ctime_ns)
        if not used_ns and self.is_cached(synced.content):
            used_ns = now_ns  # it was read under another path, or before the mount was started
        return used_ns, read_ns

    def is_open(self, path: str) -> bool:
        return path in self.open_paths()

    def watch(self, path: str, location: str) -> bool:  # noqa: ARG002
        with self._lock:
            if self._running_readers(path):
                self._paths_with_readers.add(path)
            last_read = self._last_reads.get(path)
            self._read_versions.setdefault(path, {last_read.version} if last_read else set())
        return True

    def was_read(self, path: str, synced: SyncedState) -> bool | None:
        with self._lock:
            versions = self._read_versions.get(path)
            return None if versions is None else not versions.isdisjoint(_versions_of(synced))

    def was_appended_to(self, path: str, synced: SyncedState) -> bool:
        with self._lock:
            return not self._appended_versions.get(path, set()).isdisjoint(_versions_of(synced))

    def is_written_afresh(self, path: str, inode: int, since_ns: int) -> bool:
        writer = self._writers.get(inode)
        if writer is None or writer.wrote_ns < since_ns:
            return False
        if writer.is_git:
            return True
        # A new program may still write for an older one that has read the file.
        return writer.started_ns > since_ns and path not in self._paths_with_readers

    def retain(self, downloads: Mapping[str, SyncedState]) -> None:
        with self._lock:
            for path in self._read_versions.keys() - downloads.keys():
                del self._read_versions[path]
                self._appended_versions.pop(path, None)
                self._paths_with_readers.discard(path)

    def poll(self) -> None:
        pass

    def _running_readers(self, path: str) -> frozenset[int]:
        if (last_read := self._last_reads.get(path)) is None:
            return frozenset()
        return frozenset(job for job in last_read.jobs if not fuse.has_job_ended(job))


def _versions_of(synced: SyncedState) -> tuple[FileVersion, FileVersion]:
    """Return a synced version as it is seen while it is online-only, and once it is local."""
    size = synced.fingerprint.size
    return (synced.mtime_ns, size), (synced.fingerprint.mtime_ns, size)
