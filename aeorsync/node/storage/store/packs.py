"""Reads and writes pack files, to which chunks are appended.

    pack     = magic (16 bytes) record*
    record   = chunk id (32) codec (u8) stored size (u32) plain size (u32) stored bytes
             | a clone record (`storage.store.clone_records`)

Integers are big-endian. The index in the database stores the location of each chunk. The record
headers make it possible to rebuild the index from the packs alone. A pack that reaches `SEAL_SIZE`
is *sealed* and is never appended to again.

After a crash, the newest pack may end with records that are not in the index. The next process
neither appends after them nor truncates them, because the index may come from an older backup. It
starts a new pack, and `storage.store.compaction` reclaims the space.

An appended chunk is `UnindexedChunks` until it is durable and in the index.
"""

import errno
import os
import threading
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.core.batches import batch_by_size
from aeorsync.core.storage_ownership import StorageOwnership
from aeorsync.errors import CorruptError, UnavailableError
from aeorsync.node.storage.store import clone_records
from aeorsync.node.storage.store.base import ChunkRange, StoredChunk
from aeorsync.node.storage.store.clone_records import HEADER, ChunkRun
from aeorsync.node.storage.store.compression import PLAIN, unpack
from aeorsync.node.storage.store.disk_space import DiskSpace, disk_write_error, is_full
from aeorsync.runtime import presence
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.durable import sync_folder, write_all_at
from aeorsync.runtime.log import get_logger
from aeorsync.system import files
from aeorsync.system.interface.files import FileInUseError

MAGIC = b"aeorsync pack 1\n"
SEAL_SIZE = 1 << 30
WRITE_BEHIND = 16 << 20
"""Bytes appended in a long upload before the system is asked to start writing to disk."""
RECORD_HEAD = HEADER.size
_MAX_RUN = 2 << 20
"""Maximum bytes read in one call."""
_MAX_GAP = 4096
"""Maximum gap in bytes between two chunks that are read together. The gap is discarded."""
_IOVECS = 512
"""Maximum buffers per writev call. The system allows 1024."""
_MAX_WRITE_BYTES = 512 << 10
"""Approximate maximum bytes per writev call.

For a write of several MiB, Linux looks for contiguous memory, which the host of a virtual machine
usually has to find and clear first. Writing 1 GiB in 2 MiB calls took 0.9 to 3 s of system time,
and 0.4 s with this limit."""
_TRANSIENT_ERRORS = {
    errno.EMFILE,
    errno.ENFILE,
    errno.ENOMEM,
    errno.EINTR,
    errno.EACCES,
    errno.EPERM,
    errno.EBUSY,  # another program, such as a backup, does not share the file
}
"""Errors on opening or reading a file that do not mean that the file is damaged."""


_PAUSE_S: Final = 1.0
_MAX_PAUSE_S: Final = 30.0
"""Initial and maximum delay in seconds between attempts to recover from a failed fsync."""
_BATCH_BYTES: Final = 8 << 20
_log = get_logger(__name__)


class Location(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The location of a chunk's stored bytes."""

    pack: int
    at: int  # offset of the stored bytes in the pack
    stored: int  # stored size in bytes
    size: int  # plain size in bytes
    codec: int  # 0 plain, 1 zstd


class CloneRecord(msgspec.Struct, frozen=True, gc=False):
    """The place of a clone record."""

    pack: int
    body: range  # the offsets of everything after its header
    count: int  # the number of its chunks


class AppendedClone(msgspec.Struct, frozen=True):
    """A clone record that was just appended."""

    chunks: list[tuple[bytes, Location]]
    padding: int  # the bytes that it takes beyond ordinary records of its chunks


class OpenPack:
    """An open pack file, closed when the last reference to it is dropped.

    This ensures that no reader uses a closed descriptor, which the system may have reused for
    another file. Hold a reference to the object, not just the descriptor.
    """

    __slots__ = ("descriptor",)

    def __init__(self, descriptor: int) -> None:
        self.descriptor = descriptor

    def __del__(self) -> None:
        os.close(self.descriptor)


class Packs:
    """The pack files of one folder. Thread-safe: appends take a lock, and reads need none."""

    def __init__(self, folder: Path, newest: int, end: int) -> None:
        """Open or create a folder of packs.

        ``newest`` is the number of the newest pack in the index (0 for none). ``end`` is the
        offset at which its last indexed record ends.
        """
        self.folder = folder
        # Cached, because every append needs a path and building one takes longer than the write.
        self._path: Callable[[int], Path] = lru_cache(lambda number: folder / f"{number:08d}.pack")
        self._append_lock = threading.Lock()
        self._handles: dict[int, OpenPack] = {}
        self._unsynced: set[int] = set()
        self._removed: set[int] = set()
        self._with_new_clones: set[int] = set()
        self.failures = 0  # number of times an fsync has failed
        make_private_directory(folder)
        sync_folder(folder.parent)
        self._folder_identity = _device_and_inode(folder)
        sizes = self.sizes()
        self.indexed = newest, end  # as of when the folder was opened
        # A missing pack may reappear, so its number is never reused.
        self.newest = max(newest, *sizes, 0)  # 0 if there are no packs
        self._end = SEAL_SIZE
        self._begun = 0
        self.has_appended = False
        if newest and self.newest == newest and sizes.get(newest) == end:
            self._end = self._begun = end

    def append(self, chunks: Sequence[StoredChunk]) -> list[Location]:
        """Append chunks to the newest pack. They are readable now and durable after `sync`."""
        with self._appending() as handle:
            at = self._end
            locations: list[Location] = []
            buffers: list[bytes | memoryview] = []
            for chunk in chunks:
                stored = len(chunk.data)
                buffers.append(HEADER.pack(chunk.id, chunk.codec, stored, chunk.size))
                buffers.append(chunk.data)
                at += HEADER.size
                locations.append(Location(self.newest, at, stored, chunk.size, chunk.codec))
                at += stored
            _write_all(handle.descriptor, buffers, self._end)
            self._end = at
            begun, is_due = self._begun, at - self._begun >= WRITE_BEHIND
            if is_due:
                self._begun = at
        if is_due:
            # Otherwise a large upload would stay in memory until one long fsync at its end.
            files.start_writeback(handle.descriptor, begun, at - begun)
        return locations

    def append_clone(self, run: ChunkRun) -> AppendedClone:
        """Like `append`, but share the blocks of the run's file."""
        with self._appending() as handle:
            at = clone_records.write_record(run, handle.descriptor, self._end)
            padding = at - self._end - len(run.chunks) * RECORD_HEAD
            chunks = []
            for name, size in run.chunks:
                chunks.append((name, Location(self.newest, at, size, size, PLAIN)))
                at += size
            self._end = self._begun = at
            self._with_new_clones.add(self.newest)
        return AppendedClone(chunks, padding)

    @contextmanager
    def _appending(self) -> Iterator[OpenPack]:
        """Lock and yield the pack to append to, and undo a write that fails."""
        with self._append_lock:
            self.has_appended = True
            if self._end >= SEAL_SIZE or self.missing_packs([self.newest]):
                self._start_pack()  # data written to a removed file is lost on exit
            handle = self._get_open_pack(self.newest)
            self._unsynced.add(self.newest)
            try:
                yield handle
            except OSError:
                # On a full disk, the part that was written would only take space.
                with suppress(OSError):
                    os.ftruncate(handle.descriptor, self._end)
                raise

    def open_run(self, chunks: Sequence[tuple[bytes, Location]]) -> ChunkRun:
        """Return adjacent chunks of a clone record as a run."""
        first = chunks[0][1]
        sizes = [(name, at.size) for name, at in chunks]
        return ChunkRun(self._get_open_pack(first.pack), first.at, sizes)

    def sync(self) -> None:
        """Make every append that returned before this call durable.

        After a failure, any append since the last success may be lost: the system drops pages
        that it could not write, and reports the error only once.
        """
        with self._append_lock:
            unsynced, self._unsynced = self._unsynced, set()
        for number in unsynced:
            try:
                handle = self._get_open_pack(number)
                files.sync_file(handle.descriptor)
            except OSError as error:
                if isinstance(error, FileNotFoundError) and number in self._removed:
                    continue
                self.failures += 1
                raise
            if number in self._with_new_clones:
                # XFS reserves space after the end of a growing file, up to as much as the clones
                # have saved. Truncating the file at its own size releases that.
                with self._append_lock, suppress(OSError):
                    os.ftruncate(handle.descriptor, files.fstat(handle.descriptor).st_size)

    def read(self, name: bytes, location: Location) -> StoredChunk:
        """Return the stored bytes at a location, unchecked.

        Raises `CorruptError` if the pack is gone, ends before the chunk does, or cannot be read,
        and `UnavailableError` if this process has too many files open, or no memory.
        """
        try:
            handle = self._get_open_pack(location.pack)
            data = files.read_at(handle.descriptor, location.stored, location.at)
        except FileNotFoundError as error:
            raise CorruptError(f"pack {location.pack} is missing") from error
        except OSError as error:
            if error.errno in _TRANSIENT_ERRORS:
                text = f"pack {location.pack} cannot be read now: {error.strerror}; try later"
                raise UnavailableError(text) from error
            text = f"the disk cannot read pack {location.pack}: {error.strerror}"
            raise CorruptError(text) from error
        if len(data) != location.stored:
            raise CorruptError(f"pack {location.pack} ends before chunk {name.hex()} does")
        return StoredChunk(name, location.codec, location.size, data)

    def read_all(
        self, locations: Mapping[bytes, Location]
    ) -> tuple[dict[bytes, StoredChunk], set[bytes]]:
        """Return unverified chunks at many locations, and the ids of unreadable ones.

        Adjacent chunks are read in one call, and their data are views of the same buffer.

        Raises `UnavailableError` if this process has too many open files or is out of memory.
        """
        read: dict[bytes, StoredChunk] = {}
        failed: set[bytes] = set()
        for run in group_adjacent_chunks(locations):
            whole = self._read_adjacent_chunks(run) if len(run) > 1 else b""
            if whole:
                first = run[0][1].at
                view = memoryview(whole)
                for name, at in run:
                    data = view[at.at - first : at.at - first + at.stored]
                    read[name] = StoredChunk(name, at.codec, at.size, data)
                continue
            for name, at in run:
                try:
                    read[name] = self.read(name, at)
                except CorruptError:
                    failed.add(name)
        return read, failed

    def ranges(self, locations: Mapping[bytes, Location]) -> dict[bytes, ChunkRange]:
        """Return the ranges at some locations, without those whose pack cannot be opened."""
        found: dict[bytes, ChunkRange] = {}
        for name, at in locations.items():
            with suppress(OSError):
                handle = self._get_open_pack(at.pack)
                found[name] = ChunkRange(handle, at.at, at.stored, at.size, at.codec)
        return found

    def _read_adjacent_chunks(self, run: Sequence[tuple[bytes, Location]]) -> bytes:
        """Return the bytes that span a run of chunks, or empty bytes on any error."""
        first, last = run[0][1], run[-1][1]
        size = last.at + last.stored - first.at
        try:
            handle = self._get_open_pack(first.pack)
            data = files.read_at(handle.descriptor, size, first.at)
        except OSError:
            return b""  # the caller then reads the chunks one by one, to find the unreadable ones
        return data if len(data) == size else b""

    def sizes(self) -> dict[int, int]:
        """Return the size in bytes of each pack file, by number."""
        sizes = {}
        for pack in presence.glob(self.folder, "*.pack"):
            if pack.stem.isdecimal():
                try:
                    sizes[int(pack.stem)] = files.stat(pack, follow_symlinks=True).st_size
                except FileInUseError, FileNotFoundError:
                    if int(pack.stem) not in self._removed:
                        raise
        return sizes

    def check_ownership(self) -> StorageOwnership:
        """Return whether the folder is still the original. It differs if the disk is unmounted."""
        try:
            return (
                StorageOwnership.OURS
                if _device_and_inode(self.folder) == self._folder_identity
                else StorageOwnership.FOREIGN
            )
        except OSError:
            return StorageOwnership.UNKNOWN

    def missing_packs(self, numbers: Collection[int]) -> set[int]:
        """Return those packs that are not in the folder."""
        return {number for number in numbers if not presence.exists(self._path(number))}

    def seal(self, number: int) -> None:
        """Make the next append start a new pack, if this one is the newest."""
        with self._append_lock:
            if number == self.newest:
                self._end = SEAL_SIZE

    def reopen(self, number: int) -> None:
        """Make later reads of a sealed pack open the file that now has its name."""
        self._handles.pop(number, None)

    def sealed(self) -> set[int]:
        """Return the numbers of all sealed packs."""
        with self._append_lock:
            is_open = self._end < SEAL_SIZE
            return {n for n in self.sizes() if n < self.newest or not is_open}

    def truncate(self, number: int, end: int) -> int:
        """Truncate a sealed pack at an offset, and return the bytes freed.

        A reader with an old location beyond ``end`` fails and looks up the new location.
        """
        handle = self._get_open_pack(number)
        size = files.fstat(handle.descriptor).st_size
        if size > end:
            os.ftruncate(handle.descriptor, end)
        return max(0, size - end)

    def truncate_uncommitted(self, ends: Mapping[int, int]) -> int:
        """Truncate data that earlier processes appended but did not index.

        ``ends`` holds the end offset of the last indexed chunk of each pack. Returns the bytes
        freed.
        """
        with self._append_lock:
            if self.has_appended:
                return 0  # some of it may be committed soon
            return sum(self.truncate(n, ends.get(n, len(MAGIC))) for n in self.sizes())

    def remove(self, number: int) -> None:
        """Remove a sealed pack without indexed chunks; durable on return.

        Threads that are reading the pack can continue. Its space is freed when the last of them
        finishes. Until then, some Windows volumes list its name but refuse to open it.
        """
        self._removed.add(number)
        self._handles.pop(number, None)
        with suppress(FileNotFoundError):
            files.remove(self._path(number))
        sync_folder(self.folder)

    def records(self, number: int) -> Iterator[tuple[bytes, Location]]:
        """Yield the unverified id and location of each chunk, up to a truncated record."""
        for record in self._scan(number):
            if isinstance(record, CloneRecord):
                yield from self.chunks_of(record)
            else:
                yield record

    def list_clone_records(self, number: int) -> list[CloneRecord]:
        """Return the clone records of a pack in order, up to a header that cannot be read."""
        found = []
        with suppress(OSError):
            for record in self._scan(number):
                if isinstance(record, CloneRecord):
                    found.append(record)  # noqa: PERF401 - an error keeps the earlier ones
        return found

    def chunks_of(self, record: CloneRecord) -> list[tuple[bytes, Location]]:
        """Return the unverified id and location of each chunk of a clone record."""
        handle = self._get_open_pack(record.pack)
        rows = clone_records.read_rows(handle.descriptor, record.body, record.count)
        return [(name, Location(record.pack, at, size, size, PLAIN)) for name, at, size in rows]

    def _scan(self, number: int) -> Iterator[CloneRecord | tuple[bytes, Location]]:
        handle = self._get_open_pack(number)
        end = files.fstat(handle.descriptor).st_size
        at = len(MAGIC)
        while len(head := files.read_at(handle.descriptor, RECORD_HEAD, at)) == RECORD_HEAD:
            name, codec, stored, size = HEADER.unpack(head)
            at += RECORD_HEAD
            if clone_records.is_clone_header(name):
                if stored:  # a power failure may leave zeros
                    yield CloneRecord(number, range(at, at + stored), size)
            elif at + stored <= end:
                yield name, Location(number, at, stored, size, codec)
            at += stored

    def close(self) -> None:
        """Close all files."""
        self._handles.clear()

    def _start_pack(self) -> None:
        if self.check_ownership() is not StorageOwnership.OURS:
            raise OSError(errno.ENOENT, "the packs folder is missing")
        number = self.newest + 1
        handle = OpenPack(files.create(self._path(number), private=True))
        try:
            _write_all(handle.descriptor, [MAGIC], 0)
            sync_folder(self.folder)
        except BaseException:
            # Otherwise each try on a full disk would leave an empty pack.
            try:
                files.remove(self._path(number))
            except OSError:
                # The file may still exist, so the next try takes another number.
                self.newest = number
            raise
        self._handles[number] = handle
        self.newest = number
        self._end = len(MAGIC)
        self._begun = 0

    def _get_open_pack(self, number: int) -> OpenPack:
        handle = self._handles.get(number)
        if handle is None:
            try:
                descriptor = files.open_to_update(self._path(number), follow_symlinks=True)
            except FileInUseError as error:
                if number in self._removed:
                    raise FileNotFoundError(errno.ENOENT, "the pack was removed") from error
                raise
            handle = self._handles.setdefault(number, OpenPack(descriptor))
            if number in self._removed:
                self._handles.pop(number, None)
        return handle


class BorrowedPacks(Packs):
    """Reads the packs of another folder, and cannot change them."""

    def __init__(self, folder: Path, source: Path, newest: int, end: int) -> None:
        """Read from ``source``. Only the empty ``folder`` is ever written to."""
        super().__init__(folder, newest, end)
        self._source = source

    def missing_packs(self, numbers: Collection[int]) -> set[int]:
        """Return those packs that are not in the source."""
        return {number for number in numbers if not presence.exists(self._source_path(number))}

    def _source_path(self, number: int) -> Path:
        return self._source / self._path(number).name

    def _get_open_pack(self, number: int) -> OpenPack:
        if number not in self._handles:
            with files.open_reader(self._source_path(number)) as file:
                self._handles.setdefault(number, OpenPack(os.dup(file.fileno())))
        return self._handles[number]


def make_private_directory(path: Path) -> None:
    """Create a directory that only this user can read, unless it exists. Not durable."""
    try:
        files.make_directory(path, mode=0o700, private=True)
    except OSError:
        if not presence.is_dir(path):
            raise


def _device_and_inode(folder: Path) -> tuple[int, int]:
    found = files.stat(folder, follow_symlinks=True)
    return found.st_dev, found.st_ino


def group_adjacent_chunks(
    locations: Mapping[bytes, Location],
) -> Iterator[list[tuple[bytes, Location]]]:
    """Group chunks into runs of neighbours in one pack, to be read in one call each."""
    run: list[tuple[bytes, Location]] = []
    start = end = pack = 0
    for item in sorted(locations.items(), key=lambda item: (item[1].pack, item[1].at)):
        at = item[1]
        is_next = at.pack == pack and 0 <= at.at - end <= _MAX_GAP
        if run and not (is_next and at.at + at.stored - start <= _MAX_RUN):
            yield run
            run = []
        if not run:
            start, pack = at.at, at.pack
        run.append(item)
        end = at.at + at.stored
    if run:
        yield run


def _write_all(handle: int, buffers: list[bytes | memoryview], at: int) -> None:
    """Write all buffers at an offset, in several calls if needed."""
    for batch in batch_by_size(buffers, len, _MAX_WRITE_BYTES, _IOVECS):
        at += write_all_at(handle, batch, at)


class UnindexedChunks:
    """Chunks that are appended but not yet indexed. Thread-safe unless noted otherwise.

        put      appends chunks, which are then readable but not durable
        sync     fsyncs the packs; the store then indexes the chunks in one transaction
                 and calls `drop`
        recover_from_failed_fsync
                 copies the chunks to a new pack after a failed fsync

    When Linux fails to write pages to disk, it reports the error once, drops the pages, and lets
    the next fsync succeed. A later fsync of the same file therefore proves nothing about chunks
    appended before the failure. `recover_from_failed_fsync` reads all pending chunks back,
    verifies them, appends them to a new pack and syncs that pack. Until this succeeds, every write
    is rejected.

    A chunk that cannot be read back is lost, although it may have been reported to a client as
    stored. All writes are then rejected until the node is restarted.
    """

    def __init__(self, packs: Packs, wall: WallClock, disk_space: DiskSpace) -> None:
        self._packs = packs
        self._disk_space = disk_space
        self._wall = wall
        self._locations: dict[bytes, Location] = {}
        self.size = 0  # stored bytes of all pending chunks
        self._lock = threading.Lock()
        # Held from an append until its locations are recorded here. The holder can therefore
        # determine which packs will receive no more indexed chunks.
        self.put_lock = threading.Lock()
        self._failure: str | None = None
        self._is_lost = False
        self._pause_s = _PAUSE_S
        self._retry_at = 0.0

    def __len__(self) -> int:
        return len(self._locations)

    def __contains__(self, name: bytes) -> bool:
        return name in self._locations

    def filter_not_pending(self, names: Collection[bytes]) -> set[bytes]:
        """Return those ids that are not pending."""
        return {name for name in names if name not in self._locations}

    def find_locations(self, names: Collection[bytes]) -> dict[bytes, Location]:
        """Return the locations of those chunks that are pending."""
        return {name: at for name in names if (at := self._locations.get(name)) is not None}

    @property
    def packs(self) -> set[int]:
        """Numbers of the packs with pending chunks. The caller holds `put_lock`."""
        with self._lock:
            return {location.pack for location in self._locations.values()}

    def put(self, chunks: Sequence[StoredChunk]) -> None:
        """Append chunks. Raises `UnavailableError` if the write fails."""
        with self.put_lock:
            try:
                locations = self._packs.append(chunks)
            except OSError as error:
                if is_full(error):
                    self._disk_space.record_full_disk()
                raise disk_write_error(error) from error
            with self._lock:
                for chunk, location in zip(chunks, locations, strict=True):
                    self._remove_chunk(chunk.id)
                    self._locations[chunk.id] = location
                    self.size += location.stored

    def drop(self, names: Collection[bytes]) -> None:
        """Remove chunks that are indexed now."""
        with self._lock:
            for name in names:
                self._remove_chunk(name)

    def drop_unreadable(self, locations: Mapping[bytes, Location]) -> None:
        """Remove chunks that cannot be read, except those that were put again elsewhere."""
        with self._lock:
            for name, location in locations.items():
                if self._locations.get(name) == location:
                    self._remove_chunk(name)

    def _remove_chunk(self, name: bytes) -> None:
        location = self._locations.pop(name, None)
        if location is not None:
            self.size -= location.stored

    @property
    def is_rejecting_writes(self) -> bool:
        """Whether an fsync failed and `recover_from_failed_fsync` has not succeeded since."""
        return self._failure is not None

    def sync(self) -> dict[bytes, Location]:
        """Make all pending chunks durable and return them; see `sync_packs`."""
        with self._lock:
            locations = dict(self._locations)
        if locations:
            self.sync_packs()
        return locations

    def sync_packs(self) -> None:
        """Make every append durable. The caller holds the write lock.

        Raises `UnavailableError` if the disk failed.
        """
        self.recover_from_failed_fsync()
        try:
            self._packs.sync()
        except OSError as error:
            self._record_failure(error)
            raise disk_write_error(error) from error

    def recover_from_failed_fsync(self) -> None:
        """Recover from a failed fsync, if there was one. The caller holds the write lock.

        Raises `UnavailableError` if the retry delay has not elapsed, or if this attempt also
        fails.
        """
        if self._failure is None:
            return
        if not self._is_lost and self._wall.monotonic() >= self._retry_at:
            with self.put_lock:
                self._copy_to_new_pack()
        if self._failure is not None:
            what = "check the disk, then restart the node"
            then = what if self._is_lost else "the node will retry automatically"
            raise UnavailableError(f"{self._failure}; nothing was changed; {then}")

    def _record_failure(self, error: OSError) -> None:
        self._failure = f"the disk failed to store written data durably ({error.strerror})"
        self._retry_at = self._wall.monotonic() + self._pause_s
        self._pause_s = min(self._pause_s * 2, _MAX_PAUSE_S)
        _log.error("writes are suspended until the disk stores data reliably", reason=str(error))

    def _copy_to_new_pack(self) -> None:
        """Copy all pending chunks to a new pack, durably, or leave everything as it is."""
        before = self._packs.newest
        self._packs.seal(before)
        moved: dict[bytes, Location] = {}
        try:
            for chunks in batch_by_size(
                self._read_back(), lambda one: len(one.data), _BATCH_BYTES
            ):
                locations = self._packs.append(chunks)
                moved.update((c.id, at) for c, at in zip(chunks, locations, strict=True))
            self._packs.sync()
        except CorruptError as error:
            self._is_lost = True
            self._failure = f"the disk lost written data ({error.message})"
        except OSError as error:
            self._record_failure(error)
        else:
            with self._lock:
                self._locations.update({n: at for n, at in moved.items() if n in self._locations})
            self._failure, self._pause_s = None, _PAUSE_S
            _log.warning("the disk stores data reliably again", chunks=len(moved))
            return
        # A compaction may have copied chunks to the same packs. The changed failure count prevents
        # it from relying on those copies.
        self._packs.failures += 1
        self._packs.seal(self._packs.newest)
        for number in range(before + 1, self._packs.newest + 1):
            with suppress(OSError):
                self._packs.remove(number)

    def _read_back(self) -> Iterator[StoredChunk]:
        """Yield all pending chunks, each checked."""
        for name, location in list(self._locations.items()):
            chunk = self._packs.read(name, location)
            unpack(chunk)
            yield chunk
