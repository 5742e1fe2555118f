"""Finds out whether programs have used a file, and whether they have read a downloaded version.

A mount sees every read (`mount_reads`). In a synced folder (`DiskReads`), the access time tells:
a download gets one that no read produces. This client and search indexers read without
changing it.

    the program saves          the access time of the download is found
    -----------------          ----------------------------------------
    in place                   on the same file, unless the new content was read before the check
    through a temporary file   nowhere, because the download no longer exists

An `AccessWatch` closes both gaps, but only while the client runs, and only on Linux. It also works
on a disk without access times, where any read counts. Other systems poll the access time.
"""

import os
from collections.abc import Mapping
from contextlib import closing, suppress
from functools import cached_property
from typing import Final, Protocol

from aeorsync.device.folder.disk.root import SafeRoot
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import SyncedState
from aeorsync.errors import AeorError
from aeorsync.system import changes, files
from aeorsync.system.interface.changes import AccessWatch
from aeorsync.system.interface.files import UNREAD_OFFSET_NS

MAX_WATCHED_FILES: Final = 128
_PROBE_MTIME_NS: Final = 1_000_000_000 * 1_000_000_000


class ReadEvidence(Protocol):
    """Evidence of what programs have done with the files of a folder. Blocking."""

    def last_use(self, path: str, synced: SyncedState, now_ns: int) -> tuple[int, int]:
        """Return when a program may last have used the synced version, and when one has read it.

        Both are in nanoseconds, or 0 for never. A write is a use too, but only a read is certain.
        """

    def is_open(self, path: str) -> bool:
        """Whether a program is known to have a file open, even if only for reading."""

    def watch(self, path: str, location: str) -> bool:
        """Observe the file at ``location``, which is or becomes ``path``.

        Return whether a read of it will be noticed, even after a restart of the client.
        """

    def was_read(self, path: str, synced: SyncedState) -> bool | None:
        """Whether a program has read the downloaded version. None if that is unknown."""

    def was_appended_to(self, path: str, synced: SyncedState) -> bool:
        """Whether a program is known to have written at the end of the downloaded version."""

    def is_written_afresh(self, path: str, inode: int, since_ns: int) -> bool:
        """Whether a file's writers are known to have had no version from before ``since_ns``."""

    def retain(self, downloads: Mapping[str, SyncedState]) -> None:
        """Stop observing all files except these."""

    @property
    def needs_polling(self) -> bool:
        """Whether `poll` has to be called (`saves.polling`). It does not block."""

    def poll(self) -> None:
        """Notice reads before a save destroys their evidence. It may run during a pass."""


class DiskReads:
    """The `ReadEvidence` of a synced folder."""

    def __init__(self, root: SafeRoot) -> None:
        self._root = root
        self._prefix = f"{root.path}/"
        # By inode, each with the number of reads that this client has caused.
        self._watches: dict[int, tuple[AccessWatch, int]] = {}
        self._has_watches = True  # until the system refuses one
        self._polled: dict[str, SyncedState] = {}
        self._read_inodes = set[int]()  # a watch forgets a read once it has reported it

    def last_use(self, path: str, synced: SyncedState, now_ns: int) -> tuple[int, int]:
        if not self._records_reads:
            return now_ns, 0
        metadata = self._stat(path)
        if metadata is None or _is_unread(metadata, synced):
            return 0, 0
        read_ns = metadata.st_atime_ns if metadata.st_atime_ns > synced.fingerprint.mtime_ns else 0
        return max(read_ns, metadata.st_ctime_ns), read_ns

    def is_open(self, path: str) -> bool:
        with (
            suppress(AeorError),
            self._root.open_parent(path) as (folder, name),
            folder.open(name) as handle,
        ):
            return files.is_open_elsewhere(handle)
        return False

    def watch(self, path: str, location: str) -> bool:
        volume = self._root.volume
        # Network and FUSE file systems keep a replaced file under a hidden name while it is open.
        if volume.is_network or not volume.has_stable_inodes:
            return False
        if location == path and not self._records_reads:
            return False  # it may have been read since its download
        # `retain` would keep few files of a bulk download.
        if len(self._watches) < 2 * MAX_WATCHED_FILES and self._has_watches:
            with suppress(AeorError, OSError):
                self._add_watch(location)
        return self._records_reads

    def was_read(self, path: str, synced: SyncedState) -> bool | None:
        inode = synced.fingerprint.inode
        if inode in self._read_inodes:
            return True
        if inode not in self._watches:
            metadata = self._stat(path)
            if metadata is None or local.inode(metadata) != inode or not self._records_reads:
                return None
            return not _is_unread(metadata, synced)
        watch, own_reads = self._watches[inode]
        metadata = watch.stat()  # first, or it could show a read of a save that has just happened
        is_written = watch.was_written_first()
        if not self._records_reads:
            return watch.count_reads() > own_reads
        if not (is_written or _is_unread(metadata, synced)):
            self._read_inodes.add(inode)
        return inode in self._read_inodes

    def was_appended_to(self, path: str, synced: SyncedState) -> bool:  # noqa: ARG002
        return False

    def is_written_afresh(self, path: str, inode: int, since_ns: int) -> bool:  # noqa: ARG002
        return False  # Linux tells only root which program uses a file

    def retain(self, downloads: Mapping[str, SyncedState]) -> None:
        inodes = {synced.fingerprint.inode for synced in downloads.values()}
        for inode in self._watches.keys() - inodes:
            self._watches.pop(inode)[0].close()
        self._read_inodes &= inodes
        self._polled = dict(downloads) if not self._has_watches and self._records_reads else {}

    @property
    def needs_polling(self) -> bool:
        return bool(self._polled)

    def poll(self) -> None:
        polled = self._polled
        for path, synced in list(polled.items()):
            with suppress(OSError):
                metadata = files.stat(self._prefix + path)  # this keeps no disk busy
                inode = synced.fingerprint.inode
                if local.inode(metadata) == inode and not _is_unread(metadata, synced):
                    self._read_inodes.add(inode)
                    del polled[path]

    def _add_watch(self, location: str) -> None:
        with self._root.open_parent(location) as (folder, name):
            if (metadata := folder.stat(name)) and local.inode(metadata) in self._watches:
                return
            with folder.open(name) as handle:
                watch = changes.watch_access(handle)
        if watch is None:
            self._has_watches = False
            return
        watch.was_written_first()  # forgets the close above, which counts as a read
        self._watches[local.inode(watch.stat())] = watch, watch.count_reads()

    def _stat(self, path: str) -> os.stat_result | None:
        with suppress(OSError):  # this is much faster, and only times are taken from it
            return files.stat(self._prefix + path)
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
