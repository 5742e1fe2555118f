"""Downloads a large file into the folder.

    pieces of chunks  ->  fetched a few at a time  ->  hashed, written in order, released

The file is written under a temporary name, and a pass renames it into place
(`LargeDownload.install`). Only a few pieces are in memory, whatever the size. After an
interruption the partial file stays and the ledger records its name. The next download splits it
into chunks again, keeps the correct ones and resumes after them.

The unchanged chunks of an edited file are copied from its old version. At first, only the hash of
the whole file verifies the copied and the fetched chunks. If that hash is wrong or the old version
changes, the download fails with `ChunkCheckNeededError`. It is then resumed with a check of each
chunk.

A folder that lends its files (`folder.lending`) lends the partial file as it grows. The node then
frees its own copy, so a new file need not fit into the free space.

Where an open file keeps the user from renaming the directories above it, the file and its
directory are open only while a piece is written.
"""

import asyncio
import os
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import groupby, takewhile
from typing import TYPE_CHECKING, Final, NamedTuple

from blake3 import blake3
from msgspec.structs import replace

from aeorsync.core.chunks.chunking import Chunker, Chunking
from aeorsync.core.chunks.packed import PackedIds, fills_window
from aeorsync.core.hashing import Buffer, chunk_id, hasher
from aeorsync.device.folder.chunks import (
    ChunkCheckNeededError,
    ChunkLocations,
    ChunkReader,
    DamagedChunkError,
    LocalChunks,
    fetch_chunks,
    mismatch_error,
)
from aeorsync.device.folder.context import PassContext
from aeorsync.device.folder.disk.directory import Directory, NameCollisionError, StagedFile
from aeorsync.device.folder.disk.root import BadNameError, DiskError, translate_disk_errors
from aeorsync.device.folder.download.install_log import logging_installs
from aeorsync.device.folder.download.local_writer import (
    LocalWriter,
    NotADirectoryConflictError,
    OpenDirectories,
    set_metadata,
    stage_download,
)
from aeorsync.device.folder.ledger.ledger import PartialDownload
from aeorsync.device.folder.lending.pieces import PIECE_BYTES
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.local import (
    CHUNK_REFERENCE,
    ChunkRange,
    Fingerprint,
    SyncedState,
)
from aeorsync.device.folder.model.steps import Download
from aeorsync.device.folder.observe import interrupted
from aeorsync.errors import AeorError, CorruptError, ForgedError, StaleError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.background_hashing import MIN_BACKGROUND_BYTES, BackgroundHasher
from aeorsync.runtime.resources import release_memory
from aeorsync.system import files
from aeorsync.wire.deltas import DeltaBases
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import KIB, MIB

if TYPE_CHECKING:
    from aeorsync.device.folder.lending.lender import Lender

MAX_BUFFERED_PIECES: Final = 4
"""Pieces that are in memory at most, when one of them takes longer than the others."""
PER_FILE_ERRORS: Final = (
    BadNameError,
    CorruptError,
    DiskError,
    ForgedError,
    NameCollisionError,
    NotADirectoryConflictError,
    StaleError,
)
"""Errors that affect only one file. Others, such as a lost connection, end the pass."""
_AVERAGE_CHUNK_SIZE: Final = 128 * KIB
"""Average size of a chunk."""
_READ_BLOCK_SIZE: Final = 4 * MIB
_MAX_COPIED_CHUNKS: Final = 128
"""Chunks that one piece copies from the old version. They are in memory one block at a time."""
type _ChunkData = dict[bytes, Buffer]
"""The file data of chunks, by ID."""


@dataclass(slots=True)
class _PartialFile:
    """A file that is being written. For one thread at a time.

    Attributes:
        file_hasher: Hash of the data written so far.
        chunks: The packed list of the chunks written so far.
    """

    file: StagedFile
    file_hasher: blake3 = field(default_factory=hasher)
    chunks: bytearray = field(default_factory=bytearray)

    def append(self, parts: Sequence[Buffer]) -> None:
        """Append data while another thread hashes it."""
        with BackgroundHasher(self.file_hasher) as hashing:
            hashing.update(parts)
            for part in parts:
                self.file.write(part)


class _Piece(NamedTuple):
    """Consecutive chunks of a file.

    Attributes:
        to_copy: Where the old version has those that are copied from it.
    """

    ids: list[bytes]
    to_copy: dict[bytes, ChunkRange]


class _ChunkedDownload:
    """Downloads a file in pieces.

    Attributes:
        bytes_done: Bytes that are written.
        context: This transfer's own context, whose statistics count the bytes received.
    """

    def __init__(self, context: PassContext, step: Download, *, check_each_chunk: bool) -> None:
        """``check_each_chunk`` hashes each chunk, and not only the whole file."""
        self.step = step
        self.bytes_done = 0
        self.context = context
        self._folders = OpenDirectories(context.root, context.may_create_directory)
        self._ids = PackedIds(step.remote.chunks)
        self._local_chunks: LocalChunks | None = None  # set while the download runs
        self._check_each_chunk = check_each_chunk
        self._partial_file: _PartialFile | None = None
        self._pieces_started = self._pieces_written = self._next_chunk_index = 0
        self._needed_space = step.remote.size  # to begin with
        self._is_broken = False
        self._lock = asyncio.Lock()
        self._write_order = asyncio.Condition()

    @property
    def path(self) -> str:
        """Path that the file will have."""
        return self.step.path

    @property
    def size(self) -> int:
        """Its size in bytes."""
        return self.step.remote.size

    async def transfer_piece(self) -> bool:
        """Fetch and write the next piece; return False when none is left."""
        async with self._lock:
            partial_file = self._partial_file
            if partial_file is None:
                partial_file = await blocking.run(self._prepare_download)
            async with self._write_order:
                await self._write_order.wait_for(
                    lambda: (
                        self._is_broken
                        or self._pieces_started - self._pieces_written < MAX_BUFFERED_PIECES
                    )
                )
            number, piece = self._pieces_started, self._next_piece()
            self._pieces_started += 1
            self._next_chunk_index += len(piece.ids)
        if not piece.ids or self._is_broken:
            return False
        try:
            await self._write_piece_in_order(
                partial_file, number, piece, await self._fetch_piece(piece)
            )
        except BaseException:
            async with self._write_order:
                self._is_broken = True
                self._write_order.notify_all()
            raise
        return True

    async def finish(self) -> None:
        """Verify the file's hash and make the file durable."""
        self._local_chunks = None
        await blocking.run(self._verify_and_sync)
        # The installing pass loads its own copies of both chunk lists.
        is_long = fills_window(len(self._ids))
        self._ids = PackedIds(b"")
        self.step = self.step._replace(synced=None, remote=replace(self.step.remote, chunks=b""))
        if is_long:
            await blocking.run(release_memory)

    def install(self, writer: LocalWriter, step: Download) -> SyncedState:
        """Rename the file into place. Blocking.

        ``step`` gives the target state of the path, whose content must be that of this file.
        """
        partial_file = self._partial_file
        if partial_file is None or not partial_file.file.name:
            raise StaleError("it will be downloaded again")
        file = partial_file.file
        with self._writing(file):
            folder = self._folders.open_parent(step.path)
            set_metadata(folder, step, file)
            file.sync()
            interrupted.log_replacements(self.context.ledger, [step])
            chunks = bytes(partial_file.chunks)
            partial_file.chunks.clear()
            with logging_installs(self.context, [(step, local.sibling(step.path, file.name))]):
                synced = writer.install_file(folder, step, file, chunks)
            self._folders.sync()
        return synced

    async def close(self) -> None:
        """Close the file."""
        await blocking.run_shielded(self._close)

    def _next_piece(self) -> _Piece:
        """Return the next chunks. Those that are copied do not count toward the request size."""
        to_fetch = max(1, self.context.request_sizer.request_bytes // _AVERAGE_CHUNK_SIZE)
        to_copy = _MAX_COPIED_CHUNKS
        piece = _Piece([], {})
        for position in range(self._next_chunk_index, len(self._ids)):
            name = self._ids[position]
            piece.ids.append(name)
            if old_range := self._range_to_copy(name):
                piece.to_copy[name] = old_range
                to_copy -= 1
            else:
                to_fetch -= 1
            if not (to_fetch and to_copy):
                break
        return piece

    def _range_to_copy(self, name: bytes) -> ChunkRange | None:
        """Return where the old version has a chunk, if it is copied from there unverified."""
        if self._check_each_chunk or self._local_chunks is None:
            return None
        location = self._local_chunks.locate(name)
        return location.chunk_range if location and location.path == self.path else None

    async def _fetch_piece(self, piece: _Piece) -> _ChunkData:
        """Return the available chunks of a piece, except those that are copied."""
        ids = [name for name in piece.ids if name not in piece.to_copy]
        if not ids:
            return {}
        on_disk, bases = self._local_chunks.find_sources(ids) if self._local_chunks else ({}, {})
        found = await self._fetch_and_verify(ids, on_disk, bases)
        # Fetch the chunks that were expected on the disk but are no longer there.
        if gone := [name for name in ids if name in on_disk and name not in found]:
            found |= await self._fetch_and_verify(gone, {}, {})
        return found

    async def _fetch_and_verify(
        self, ids: list[bytes], on_disk: ChunkLocations, bases: DeltaBases
    ) -> _ChunkData:
        """Return the data of some chunks. Several pieces are verified and decrypted at once."""
        chunks = await fetch_chunks(self.context, ids, on_disk, bases)
        try:
            return await blocking.run(self._read_chunk_data, ids, chunks, on_disk)
        except DamagedChunkError:
            chunks = await fetch_chunks(self.context, ids, checked=True)
            return await blocking.run(self._read_chunk_data, ids, chunks, on_disk)

    async def _write_piece_in_order(
        self, partial_file: _PartialFile, number: int, piece: _Piece, found: _ChunkData
    ) -> None:
        """Write a piece once those before it are written."""
        async with self._write_order:
            await self._write_order.wait_for(
                lambda: self._pieces_written == number or self._is_broken
            )
            if self._is_broken:
                return
            await blocking.run(self._append_piece, partial_file, piece, found)
            self.bytes_done = partial_file.file.size
            self._pieces_written += 1
            self._write_order.notify_all()

    # Methods that run in worker threads

    def _prepare_download(self) -> _PartialFile:
        self._local_chunks = LocalChunks(self.context.ledger, self.step)
        with translate_disk_errors(self.path):
            # Store it here, so that `close` finds the file even if the caller is cancelled.
            self._partial_file = partial_file = self._open_partial_file(
                self._folders.open_parent(self.path)
            )
            self._release(partial_file.file)
        return partial_file

    def _append_piece(
        self, partial_file: _PartialFile, piece: _Piece, fetched: _ChunkData
    ) -> None:
        file, before = partial_file.file, partial_file.file.size
        with self._writing(file):
            for is_copied, group in groupby(piece.ids, piece.to_copy.__contains__):
                names = list(group)
                if is_copied:
                    self._copy_chunks(partial_file, [piece.to_copy[name] for name in names])
                    continue
                parts = [fetched[name] for name in takewhile(fetched.__contains__, names)]
                self._append(partial_file, parts)
                if len(parts) < len(names):
                    raise CorruptError("some of its content is missing on the server")
                partial_file.chunks += local.pack_chunk_list(
                    zip(names, map(len, parts), strict=True)
                )
            # Start writeback now, so that the final sync only waits for the last piece.
            files.start_writeback(file.handle, before, file.size - before)

    def _append(self, partial_file: _PartialFile, parts: Sequence[Buffer]) -> None:
        if partial_file.file.size + sum(map(len, parts)) > self.size:
            raise mismatch_error(
                "the server lists more chunk data than the size of the file",
                were_chunks_checked=self._check_each_chunk,
            )
        partial_file.append(parts)

    def _copy_chunks(self, partial_file: _PartialFile, ranges: list[ChunkRange]) -> None:
        with closing(self._read_old_version(ranges)) as blocks:
            for block in blocks:
                self._append(partial_file, [block])
        partial_file.chunks += local.pack_chunk_list((one.id, one.size) for one in ranges)

    def _read_old_version(self, ranges: list[ChunkRange]) -> Generator[bytes]:
        """Yield the unverified data of some chunks, in blocks."""
        try:
            folder = self._folders.open_parent(self.path, create=False)
            with folder.open(local.name(self.path)) as handle:
                for start, size in _join_adjacent(ranges):
                    blocking.raise_if_cancelled()
                    yield files.read_at(handle, size, start)
                # The file's hash would reveal an edit too, but only after the whole download.
                if Fingerprint.from_stat(files.fstat(handle)) == self.step.fingerprint:
                    return
        except (AeorError, OSError) as error:
            raise ChunkCheckNeededError from error
        raise ChunkCheckNeededError

    @contextmanager
    def _writing(self, file: StagedFile) -> Iterator[None]:
        """Have the file open during the block."""
        with translate_disk_errors(self.path):
            try:
                if file.handle < 0:
                    self._folders.open_parent(self.path, create=False).resume_staged(file)
                yield
            finally:
                self._release(file)

    def _release(self, file: StagedFile) -> None:
        if self.context.root.volume.has_mandatory_locks:
            file.close_descriptor()
            file.folder = -1
            self._folders.close()

    def _open_partial_file(self, folder: Directory) -> _PartialFile:
        self.context.root.require_free_space(self.path, self._needed_space)
        return _PartialFile(stage_download(folder, self.step))

    def _read_chunk_data(
        self, ids: list[bytes], chunks: list[Chunk], on_disk: ChunkLocations
    ) -> _ChunkData:
        with ChunkReader(
            self.context.root, chunks, on_disk, check_each_chunk=self._check_each_chunk
        ) as sources:
            return {
                name: data
                for name in dict.fromkeys(ids)
                if (data := sources.get(name)) is not None
            }

    def _verify_and_sync(self) -> None:
        if self._partial_file is None:
            return
        file = self._partial_file.file
        with self._writing(file):
            if self._partial_file.file_hasher.digest() != self.step.remote.content:
                error = mismatch_error(
                    "the content that the server sent does not match its hash",
                    were_chunks_checked=self._check_each_chunk,
                )
                if isinstance(error, CorruptError):
                    file.close()  # resuming would not help, so the partial file is deleted
                raise error
            file.sync()

    def _close(self) -> None:
        partial_file, self._partial_file = self._partial_file, None
        if partial_file is not None:
            if partial_file.file.folder < 0:
                with suppress(AeorError):  # else a later pass finds the file and deletes it
                    folder = self._folders.open_parent(self.path, create=False)
                    partial_file.file.folder = folder.handle
            self._close_file(partial_file.file)
        self._folders.close()

    def _close_file(self, file: StagedFile) -> None:
        file.close()


class LargeDownload(_ChunkedDownload):
    """A resumable background download. See `transfers.Transfer`."""

    def __init__(self, context: PassContext, step: Download, *, check_each_chunk: bool) -> None:
        super().__init__(context, step, check_each_chunk=check_each_chunk)
        self._lending_lock = asyncio.Lock()
        self._lent_bytes = self._lent_references = 0  # of the file, and of its chunk list

    async def transfer_piece(self) -> bool:
        """Fetch and write the next piece; return False when none is left."""
        lender = self.context.lender
        if lender is not None and self.bytes_done < self.size:
            await self._lend_written(PIECE_BYTES)
            await self._make_space(lender)
        return await super().transfer_piece()

    async def finish(self) -> None:
        """Verify the file's hash and make the file durable."""
        await super().finish()
        await self._lend_written(1)

    async def _make_space(self, lender: Lender) -> None:
        """Wait while the node frees space. Raise `DiskError` if the next piece does not fit."""
        size = min(self.size - self.bytes_done, self.context.request_sizer.request_bytes)
        if self._partial_file is None:
            needed = size if await self._will_free_its_size(lender) else self.size
            # `_open_partial_file` requires this much. Zero disables its check after a wait.
            self._needed_space = 0 if await lender.wait_for_space(needed) else needed
            return
        while not await lender.wait_for_space(size):
            lent_bytes = self._lent_bytes
            await self._lend_written(1)  # other pieces may have been written during the wait
            if self._lent_bytes == lent_bytes:
                await blocking.run(self.context.root.require_free_space, self.path, size)
                return

    async def _will_free_its_size(self, lender: Lender) -> bool:
        """Whether the node can give up its copy. It frees nothing that another file shares."""
        if self.step.synced is not None:
            return False
        if await blocking.run(self.context.ledger.find_by_content, self.step.remote.content, 1):
            return False
        return await lender.poll()

    async def _lend_written(self, min_bytes: int) -> None:
        """Lend what was written since the last time, if that is at least so much."""
        async with self._lending_lock:
            lender, partial_file, start = self.context.lender, self._partial_file, self._lent_bytes
            if lender is None or partial_file is None or self.bytes_done - start < min_bytes:
                return
            async with self._write_order:  # no piece is being appended
                end, references = self.bytes_done, partial_file.chunks[self._lent_references :]
            ranges = (
                ChunkRange(one.id, start + one.start, one.size)
                for one in local.chunk_ranges(bytes(references))
            )
            if await lender.lend_partial(local.sibling(self.path, partial_file.file.name), ranges):
                self._lent_bytes = end
                self._lent_references += len(references)

    def _open_partial_file(self, folder: Directory) -> _PartialFile:
        ledger, content = self.context.ledger, self.step.remote.content
        part = next((part for part in ledger.partial_downloads() if part.path == self.path), None)
        file = folder.reopen_staged(part.temp) if part else None
        partial_file = super()._open_partial_file(folder) if file is None else _PartialFile(file)
        try:
            if part is None or file is None:
                ledger.add_partial_download(
                    PartialDownload(self.path, partial_file.file.name, content)
                )
            else:
                file.size = 0
                if part.content == content:
                    _resume_from_partial(partial_file, self._ids, self.context.root.chunking)
                os.ftruncate(file.handle, file.size)
                os.lseek(file.handle, file.size, os.SEEK_SET)
        except BaseException:
            partial_file.file.close()
            raise
        self.bytes_done = partial_file.file.size
        self._next_chunk_index = len(partial_file.chunks) // CHUNK_REFERENCE.size
        return partial_file

    def _close_file(self, file: StagedFile) -> None:
        if file.name and file.size and self._is_still_needed(file.name):
            file.close_descriptor()
        else:
            file.close()
            with suppress(AeorError):
                self.context.ledger.remove_partial_download(self.path)

    def _is_still_needed(self, temp: str) -> bool:
        """Whether the server still has this content, so another download can resume it."""
        ledger = self.context.ledger
        paths = {part.temp: part.path for part in ledger.partial_downloads()}  # it may be renamed
        remote_state = ledger.pending_state(paths.get(temp, self.path))
        return remote_state is not None and remote_state.content == self.step.remote.content


async def download_and_install(
    context: PassContext, writer: LocalWriter, step: Download
) -> SyncedState | None:
    """Download and install a file of any size within a pass. Return None on failure."""
    # Do not resume: a partial file at this path belongs to a background transfer.
    download = _ChunkedDownload(context, step, check_each_chunk=True)
    try:
        while await download.transfer_piece():
            pass
        await download.finish()
        return await blocking.run(download.install, writer, step)
    except PER_FILE_ERRORS as error:
        writer.report_failure(step.path, error)
        return None
    finally:
        await download.close()


def _join_adjacent(ranges: list[ChunkRange]) -> Iterator[tuple[int, int]]:
    """Yield the start and size of blocks that cover the ranges in order."""
    start, size = ranges[0].start, 0
    for chunk in ranges:
        if chunk.start != start + size or size >= MIN_BACKGROUND_BYTES:
            yield start, size
            start, size = chunk.start, 0
        size += chunk.size
    yield start, size


def _resume_from_partial(
    partial_file: _PartialFile, ids: Sequence[bytes], chunking: Chunking
) -> None:
    """Find the complete chunks at the start of a partly written file."""
    chunker, expected = Chunker(chunking), iter(ids)
    at = 0
    while data := files.read_at(partial_file.file.handle, _READ_BLOCK_SIZE, at):
        blocking.raise_if_cancelled()
        at += len(data)
        for chunk in chunker.feed(data):
            name = chunk_id(chunking.to_chunk(chunk))
            if name != next(expected, None):
                return
            partial_file.file_hasher.update(bytes(chunk))
            partial_file.chunks += CHUNK_REFERENCE.pack(name, len(chunk))
            partial_file.file.size += len(chunk)
