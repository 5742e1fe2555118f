"""Value types that describe paths on the local disk.

A *path* is relative to the synced folder, such as ``a/b``, with no slash at either end. The folder
itself is the empty string. Every path has been validated by `disk.names`.

A *fingerprint* is the result of `stat` for an entry. While the fingerprint stays the same, the
entry is unchanged and need not be read again (`is_racy` says when that is not certain yet). All
directories have the same fingerprint, because a change inside a directory is not a change of the
directory.
"""

import os
import stat
import struct
import sys
from collections.abc import Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from itertools import starmap
from typing import Final, NamedTuple

import msgspec

from aeorsync.core.chunks.packed import ChunkList, PackedIds, join_ids
from aeorsync.core.hashing import HASH_SIZE
from aeorsync.core.reconcile import FOLDER as FOLDER_STATE
from aeorsync.core.reconcile import State
from aeorsync.core.times import DAY_S, NS_PER_S
from aeorsync.core.versions import MAX_TIME, Kind, clamp_mtime
from aeorsync.device.folder.model.permissions import Permissions

CHUNK_REFERENCE: Final = struct.Struct(f">{HASH_SIZE}sI")
"""One entry of a packed chunk list: chunk id, size in bytes."""

TIMESTAMP_RESOLUTION_NS: Final = 20_000_000
"""The coarsest timestamp resolution of file systems that do not count whole seconds."""
ONLINE_INODE: Final = -1
"""The inode in the fingerprint of a file that a mount keeps only on the server."""
ALTERED: Final = -2
"""The ctime in the synced state of a file that has other content, but the same fingerprint."""
_COARSE_RESOLUTION_NS: Final = 2_100_000_000
_DAY_NS: Final = DAY_S * NS_PER_S
_MAX_INT64: Final = (1 << 63) - 1
_FILE_TYPE_MASK: Final = 0o170000
_KINDS: Final = {stat.S_IFREG: Kind.FILE, stat.S_IFLNK: Kind.SYMLINK}


class Fingerprint(NamedTuple):
    """The `stat` metadata that is used to detect changes of an entry.

    Attributes:
        size: Size in bytes of a file or of a symlink's target.
        mtime_ns: Modification time in nanoseconds since the Unix epoch. See `clamp_mtime`.
        ctime_ns: Time of the last change to content or metadata. Programs cannot set it.
        inode: The lower 63 bits of the inode number.
        executable: Whether the owner may execute the entry. Only set for files.
    """

    kind: Kind
    size: int = 0
    mtime_ns: int = 0
    ctime_ns: int = 0
    inode: int = 0
    executable: bool = False

    @classmethod
    def from_stat(cls, stat_result: os.stat_result) -> Fingerprint | None:
        """Return the fingerprint for the result of a `stat`; None for a pipe, socket or device."""
        return cls.from_stat_fields(
            stat_result.st_mode,
            stat_result.st_size,
            stat_result.st_mtime_ns,
            stat_result.st_ctime_ns,
            stat_result.st_ino,
        )

    @classmethod
    def from_stat_fields(
        cls, mode: int, size: int, mtime_ns: int, ctime_ns: int, inode: int
    ) -> Fingerprint | None:
        """Return the fingerprint for the fields of a `stat`; None for a pipe, socket or device."""
        file_type = mode & _FILE_TYPE_MASK
        if file_type not in _KINDS:
            return FOLDER_FINGERPRINT if file_type == stat.S_IFDIR else None
        # Clamp times to the range that the server and the ledger can store.
        if not -MAX_TIME <= mtime_ns <= MAX_TIME or ctime_ns > _MAX_INT64:
            mtime_ns, ctime_ns = clamp_mtime(mtime_ns), min(_MAX_INT64, ctime_ns)
        executable = file_type == stat.S_IFREG and mode & stat.S_IXUSR != 0
        return cls(_KINDS[file_type], size, mtime_ns, ctime_ns, inode & _MAX_INT64, executable)

    @property
    def is_online(self) -> bool:
        """Whether it stands for an online-only file (`folder.on_demand`)."""
        return self.inode == ONLINE_INODE

    def equals_ignoring_ctime(self, other: Fingerprint) -> bool:
        """Whether both are equal except for the ctime, which the client's own renames change."""
        return self[:3] == other[:3] and self[4:] == other[4:]

    def with_inode(self, inode: int) -> Fingerprint:
        """Return the fingerprint with the inode that a rename gave the entry; 0 for no new one."""
        return self._replace(inode=inode & _MAX_INT64) if inode and self.inode else self

    def is_racy(self, now_ns: int) -> bool:
        """Whether a change at ``now_ns`` or later might leave the fingerprint as it is.

        That may be if the entry changed so recently that the clock of the file system has not
        moved on since. Only the ctime counts, since programs may set the mtime to anything.
        """
        return is_recent_timestamp(self.ctime_ns, now_ns)

    @property
    def has_coarse_times(self) -> bool:
        """Whether the disk seems to count whole seconds."""
        return self.ctime_ns % NS_PER_S == 0

    @property
    def is_file(self) -> bool:
        """Whether its kind is that of a file."""
        return self.kind is Kind.FILE

    @property
    def is_folder(self) -> bool:
        """Whether its kind is that of a folder."""
        return self.kind is Kind.DIRECTORY


def is_recent_timestamp(time_ns: int, since_ns: int) -> bool:
    """Whether a change made after ``since_ns`` could get the timestamp ``time_ns``.

    A timestamp a day or more in the future does not count. In that case the clock was set back,
    and new changes get different timestamps.
    """
    resolution = TIMESTAMP_RESOLUTION_NS if time_ns % NS_PER_S else _COARSE_RESOLUTION_NS
    return since_ns - resolution < time_ns < since_ns + _DAY_NS


FOLDER_FINGERPRINT: Final = Fingerprint(Kind.DIRECTORY)
UNKNOWN_FINGERPRINT: Final = Fingerprint(Kind.FILE)
"""Placeholder fingerprint for a file that was never scanned. No file has this inode."""


class FolderEntry(NamedTuple):
    """A file or directory, by its path in a synced folder."""

    path: str
    is_folder: bool


class Content(msgspec.Struct, frozen=True, gc=False):
    """The content of a file, by its hashes.

    Attributes:
        hash: Hash of the whole file (`core.hashing.content_hash`).
        chunks: Its chunks in file order, packed; see `CHUNK_REFERENCE`.
    """

    hash: bytes
    size: int
    chunks: bytes


class ChunkRange(NamedTuple):
    """A chunk, and where in a file it lies."""

    id: bytes
    start: int
    size: int


def pack_chunk_list(references: Iterable[tuple[bytes, int]]) -> bytes:
    """Pack a list of chunk ids and sizes as the ledger stores it."""
    return b"".join(starmap(CHUNK_REFERENCE.pack, references))


def chunk_ids(chunks: bytes) -> list[bytes]:
    """Return the ids of the chunks of a packed list, in file order."""
    return [name for name, _ in CHUNK_REFERENCE.iter_unpack(chunks)]


def joined_chunk_ids(chunks: bytes) -> bytes:
    """Return the concatenated ids of a packed list."""
    return join_ids(PackedIds(chunks, CHUNK_REFERENCE.size))


def chunk_list(chunks: bytes) -> ChunkList:
    """Return a view of a packed list, which may be too long to unpack."""
    sizes = (size for _, size in CHUNK_REFERENCE.iter_unpack(chunks))
    return ChunkList(PackedIds(chunks, CHUNK_REFERENCE.size), sizes)


def range_at(chunks: ChunkList, position: int) -> ChunkRange:
    """Return the chunk at a position of a list."""
    return ChunkRange(chunks.ids[position], chunks.offsets[position], chunks.size_at(position))


def chunk_ranges(chunks: bytes) -> Iterator[ChunkRange]:
    """Yield the chunks of a packed list, in file order."""
    start = 0
    for name, size in CHUNK_REFERENCE.iter_unpack(chunks):
        yield ChunkRange(name, start, size)
        start += size


def comparable_state(kind: int, content: bytes, mtime_ns: int, *, executable: bool) -> State:
    """Return the attributes of an entry that are compared between the two sides."""
    if kind == Kind.FILE:
        return State(Kind.FILE, content, executable, mtime_ns)
    return State(Kind.SYMLINK, content) if kind == Kind.SYMLINK else FOLDER_STATE


class SyncedState(msgspec.Struct, frozen=True):
    """The state of a path when it was last in sync on both sides.

    Attributes:
        fingerprint: The fingerprint of the local entry.
        mtime_ns: The synced modification time. The disk, and therefore the fingerprint, may store
            it with less precision.
        content: Hash of a file, or target of a symlink in UTF-8. Empty for a directory.
        chunks: The packed chunk list of a file. Empty if unknown.
        base: The quoted ETag of this version alone. Empty for a directory.
        version: ID of the version on the server. Empty for a directory.
        is_racy: Whether the next scan must read the entry again (`Fingerprint.is_racy`).
        permissions: The read permissions. None if unknown, or if the disk has no modes.
    """

    fingerprint: Fingerprint
    mtime_ns: int = 0
    content: bytes = b""
    chunks: bytes = b""
    base: str = ""
    version: str = ""
    is_racy: bool = False
    permissions: Permissions | None = None

    @property
    def kind(self) -> Kind:
        """File, symlink or folder."""
        return self.fingerprint.kind

    @property
    def is_file(self) -> bool:
        """Whether its kind is that of a file."""
        return self.fingerprint.kind is Kind.FILE

    @property
    def is_folder(self) -> bool:
        """Whether its kind is that of a folder."""
        return self.fingerprint.kind is Kind.DIRECTORY

    @property
    def file_content(self) -> Content | None:
        """The content of a file; None for anything else."""
        if self.kind is not Kind.FILE:
            return None
        return Content(self.content, self.fingerprint.size, self.chunks)

    @property
    def state(self) -> State:
        """The state that `core.reconcile` compares."""
        fingerprint = self.fingerprint
        return comparable_state(
            fingerprint.kind, self.content, self.mtime_ns, executable=fingerprint.executable
        )


class ConflictCopy(msgspec.Struct, frozen=True):
    """A conflict copy: a losing version of a path, stored as a file beside it.

    The server does not know about that file.

    Attributes:
        path: The path that has the conflict.
        version: ID of the version on the server.
        etag: The quoted ETag of this version alone.
        content: Hash of the version's data, or target of a symlink.
        fingerprint: The file's fingerprint when it was written, or `UNKNOWN_FINGERPRINT` if it is
            about to be written.
    """

    path: str
    version: str
    etag: str
    content: bytes
    fingerprint: Fingerprint

    @property
    def is_provisional(self) -> bool:
        """Whether the copy was recorded before being written, and may not exist yet."""
        return self.fingerprint == UNKNOWN_FINGERPRINT


class LocalChange(msgspec.Struct, frozen=True):
    """A local path that differs from its synced state.

    Attributes:
        fingerprint: The current fingerprint, or None if the path was deleted.
        synced: The synced state, or None for a new path.
        copy: The conflict copy that was recorded at this path, if any.
        is_racy: Whether the synced state must be recorded with `SyncedState.is_racy`.
        is_unread: Whether the content certainly differs from the synced state, so that the file is
            not read until it is uploaded.
        was_looked_up: For a deleted path, whether its exact name was looked up on disk.
        has_new_mode: Whether the read permissions of a file were changed.
        is_duplicate_moved_in: Whether an equal synced file was renamed onto this one.
    """

    path: str
    fingerprint: Fingerprint | None
    synced: SyncedState | None = None
    content: Content | None = None
    target: str = ""
    copy: ConflictCopy | None = None
    is_racy: bool = False
    is_unread: bool = False
    was_looked_up: bool = False
    has_new_mode: bool = False
    is_duplicate_moved_in: bool = False

    @property
    def mtime_ns(self) -> int:
        """The modification time: the synced one, unless the time on disk has changed."""
        if self.fingerprint is None or self.fingerprint.is_folder:
            return 0
        if self.synced and self.synced.fingerprint.mtime_ns == self.fingerprint.mtime_ns:
            # The disk may store times with less precision than the synced state.
            return self.synced.mtime_ns
        return self.fingerprint.mtime_ns

    @property
    def may_be_damage(self) -> bool:
        """Whether the content has changed although nothing shows that a program wrote it."""
        synced, now = self.synced, self.fingerprint
        if synced is None or now is None or synced.fingerprint.ctime_ns != ALTERED:
            return False
        is_same = self.content is not None and self.content.hash == synced.content
        return now.equals_ignoring_ctime(synced.fingerprint) and not is_same

    @property
    def is_untracked(self) -> bool:
        """Whether the ledger knows the path neither as synced nor as a conflict copy."""
        return self.synced is None and self.copy is None

    @property
    def state(self) -> State | None:
        """The state that `core.reconcile` compares."""
        fingerprint = self.fingerprint
        content = self.target.encode() if self.content is None else self.content.hash
        return fingerprint and comparable_state(
            fingerprint.kind, content, self.mtime_ns, executable=fingerprint.executable
        )


WHOLE_FOLDER: Final = ""
"""The path of the synced folder itself."""
type LocalMoves = Mapping[str, str | None]
"""The new paths of the items that the user has moved, by old path; None for a deleted one."""
type LocalChanges = Mapping[str, LocalChange]
"""The changes that a scan has found, by path."""


def inode(stat_result: os.stat_result) -> int:
    """Return the inode number as the ledger can hold it."""
    return stat_result.st_ino & _MAX_INT64


def printable(path: str) -> str:
    """Return a path fit for a terminal and a log, whatever characters it has."""
    if path.isprintable():
        return path
    return "".join(char if char.isprintable() else ascii(char)[1:-1] for char in path)


def parent(path: str) -> str:
    """Return the folder that holds a path; that of the top folder is the top folder."""
    return path.rpartition("/")[0]


def name(path: str) -> str:
    """Return the last component of a path; that of the top folder is empty."""
    return path.rpartition("/")[2]


def join(folder: str, name: str) -> str:
    """Return the path of an entry of a folder."""
    return f"{folder}/{name}" if folder else name


def sibling(path: str, name: str) -> str:
    """Return the path of a name in the folder that contains ``path``."""
    return join(parent(path), name)


def path_and_ancestors(path: str) -> Iterator[str]:
    """Yield a path and its parent directories, nearest first, excluding the root."""
    while path:
        yield path
        path = path.rpartition("/")[0]


def ancestors_and_root(path: str) -> tuple[str, ...]:
    """Return the parent directories of a path, nearest first, and then the root."""
    return *path_and_ancestors(parent(path)), ""


def paths_down_to(path: str) -> list[str]:
    """Return the ancestors of a path, outermost first, and then the path. The root is left out."""
    return sorted(path_and_ancestors(path))


def is_within(path: str, tops: AbstractSet[str]) -> bool:
    """Whether a path or one of its ancestors is in ``tops``. The root does not count."""
    return not tops.isdisjoint(path_and_ancestors(path))


def ancestor_folders(paths: Iterable[str]) -> set[str]:
    """Return all folders that some paths are in, without the top folder."""
    above: set[str] = set()
    for path in paths:
        folder = path.rpartition("/")[0]
        while folder and folder not in above:
            above.add(folder)
            folder = parent(folder)
    return above


def range_inside(folder: str) -> tuple[str, str]:
    """Return two texts between which exactly the paths beneath a folder are sorted."""
    if not folder:
        return "", chr(sys.maxunicode) * 2
    return f"{folder}/", f"{folder}0"  # "0" is the character after "/"


def is_inside(path: str, folder: str) -> bool:
    """Whether a path is ``folder`` or lies anywhere beneath it."""
    return not folder or path == folder or path.startswith(folder + "/")
