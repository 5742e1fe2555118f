"""Uploads large files in the background (`transfers`), so their commit needs no chunks.

    a new file        read ─ cut ─ hash ──> check ──> send          one piece
                        read ─ cut ─ hash ──> check ──> send        the next one meanwhile
    an edited file    read and chunked as a whole. The chunks that the server lacks are then read
                      again, or rebuilt on the server from the chunks that they replace

A new file is read once, whatever its size. A piece stays in memory until the server has it, and
only a few pieces are in memory at once. The server makes the chunks durable with the commit and
periodically before it. A server crash loses about `MAX_UNSYNCED_BYTES` of each file, which are
sent again. Where an open file would keep the user from replacing it or from renaming its
directory, a new file is treated like an edited one, so it is never open during a request. So is
a file that is lent (`folder.lending`), whose pieces need not be in memory.

If a file has been changing constantly for some seconds (`PassContext.keeps_changing`), the client
uploads as many bytes as it had at the scan, provided that the file still begins with them. The
file really had that content at one moment. The next pass uploads the rest.

Each push starts the transfers of its large files and collects the finished ones
(`LargeUploadTracker`).
"""

import asyncio
import os
from array import array
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from contextlib import nullcontext
from itertools import islice, starmap
from typing import Final

from msgspec.structs import replace

from aeorsync.client.calls.uploads import ChunkRetention, compress_chunk
from aeorsync.core.batches import batch_by_size
from aeorsync.core.chunks.delta_bases import DeltaBaseFinder
from aeorsync.core.chunks.packed import ChunkList, PackedIds, fills_window, in_windows
from aeorsync.core.hashing import FILE_START
from aeorsync.device.folder.context import PassContext, ProgressCounter
from aeorsync.device.folder.disk.file_content import (
    FileChunker,
    HashedChunk,
    hash_edited_file,
    require_content,
)
from aeorsync.device.folder.disk.root import DiskError, translate_disk_errors
from aeorsync.device.folder.lending.pieces import PIECE_BYTES
from aeorsync.device.folder.model.events import ProblemReason
from aeorsync.device.folder.model.local import (
    CHUNK_REFERENCE,
    ChunkRange,
    Content,
    SyncedState,
    chunk_list,
    chunk_ranges,
    range_at,
)
from aeorsync.device.folder.model.steps import Upload
from aeorsync.device.folder.scan.comparison import has_synced_metadata
from aeorsync.device.folder.transfers import MAX_CONCURRENT_PIECES
from aeorsync.device.folder.upload.chunk_reads import read_chunks
from aeorsync.device.folder.upload.recipes import RecipeSender, find_synced_chunks
from aeorsync.errors import (
    AeorError,
    BadRequestError,
    DeniedError,
    DiskFullError,
    NotFoundError,
    PathTooLongError,
    ReadOnlyError,
    StaleError,
    TooLargeError,
)
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.task_group import task_group
from aeorsync.runtime.resources import release_memory
from aeorsync.system import files
from aeorsync.wire.clones import MIN_PIECE_BYTES
from aeorsync.wire.file_limit import check_chunk_count, check_file_size
from aeorsync.wire.framing import Chunk
from aeorsync.wire.limits import MIB

MAX_UNSYNCED_BYTES: Final = 64 * MIB
_CHUNKS_PER_READ: Final = 32
"""Chunks that are read at a time."""


async def upload_missing_chunks(
    context: PassContext, step: Upload, *, durable: bool = False
) -> None:
    """Upload the missing chunks of a file that was already hashed.

    With ``durable`` the chunks are durable on return, for callers that do not resend chunks that a
    commit reports as missing. Raises `StaleError` if the file has changed.
    """
    upload = LargeUpload(context, step, durable=durable)

    async def send() -> None:
        while await upload.transfer_piece():
            pass

    await task_group(*(send() for _ in range(MAX_CONCURRENT_PIECES)))


async def read_all_chunks(
    context: PassContext, uploads: Sequence[Upload]
) -> AsyncIterator[list[Chunk]]:
    """Yield all chunks of some files, a few at a time, for a commit that sends them along.

    Raises:
        BadRequestError: A file has changed, or cannot be read; ``path`` says which.
    """
    for step in uploads:
        remaining = chunk_ranges(_packed_chunks_of(step))
        while some := list(islice(remaining, _CHUNKS_PER_READ)):
            try:
                chunks = await blocking.run(read_chunks, context.root, step, some)
            except AeorError as error:
                refusal = BadRequestError(error.message)
                refusal.path = context.scope.absolute(step.path)
                raise refusal from error
            yield chunks


class LargeUpload:
    """Uploads the chunks of a large file after hashing it. See `transfers.Transfer`.

    Attributes:
        step: The upload step. Its content is known once all chunks are transferred.
        bytes_done: Bytes that were sent or lent, or that the server already had.
    """

    def __init__(self, context: PassContext, step: Upload, *, durable: bool = False) -> None:
        """Prepare the upload without reading anything.

        For ``durable`` see `upload_missing_chunks`.
        """
        self.step = step
        self.bytes_done = 0
        self.context = context
        self._durable = durable
        self._lock = asyncio.Lock()
        self._unsynced = 0
        self._recipes = RecipeSender(context, ())
        self._retention = ChunkRetention(context.server)
        self._missing: Iterator[ChunkRange] | None = None

    @property
    def path(self) -> str:
        """Path of the file."""
        return self.step.path

    @property
    def size(self) -> int:
        """Its size in bytes."""
        return self.step.fingerprint.size

    async def transfer_piece(self) -> bool:
        """Send the next piece of what the server lacks; return False when none is left."""
        async with self._lock:
            if self._missing is None:
                self._missing = await self._find_missing_chunks()
            some = self._pop_next_ranges(self._missing)
            await self._retention.renew_when_due(
                lambda: PackedIds(_packed_chunks_of(self.step), CHUNK_REFERENCE.size)
            )
        if not some:
            return False
        unsent, request_bytes = (
            await self._lend_ranges(some),
            self.context.request_sizer.request_bytes,
        )
        for ranges in batch_by_size(unsent, lambda one: one.size, request_bytes):
            size = sum(chunk_range.size for chunk_range in ranges)
            chunks = await blocking.run(read_chunks, self.context.root, self.step, ranges)
            chunks = await self._recipes.send(chunks)
            # The short end of a lent file must not announce the pieces that are being lent.
            await self._send_chunks(
                chunks, 0 if size < MIN_PIECE_BYTES else self.size - self.bytes_done
            )
            self.bytes_done += size
        return True

    async def finish(self) -> None:
        """Free memory for the commit, which needs several copies of the chunk list."""
        self._recipes = RecipeSender(self.context, ())
        self.step = replace(self.step, synced=None)  # the committing pass loads its own copy
        if fills_window(len(_packed_chunks_of(self.step)) // CHUNK_REFERENCE.size):
            await blocking.run(release_memory)

    async def close(self) -> None:
        """Do nothing: no file is held open."""

    async def _lend_ranges(self, ranges: list[ChunkRange]) -> list[ChunkRange]:
        """Lend chunks if the folder does that, and return those that must be sent."""
        if self.context.lender is None:
            return ranges
        began = self.context.request_sizer.start_time()
        lent = await self.context.lender.lend_uploads([(self.path, ranges)])
        if lent.failed:
            raise lent.failed[self.path]
        self.context.request_sizer.record_request(lent.size, began)
        self.bytes_done += lent.size
        return [chunk_range for chunk_range in ranges if chunk_range.id not in lent.ids]

    async def _send_chunks(
        self, chunks: list[Chunk], coming: int, after: bytes | None = None
    ) -> None:
        """Send chunks, and make them durable once `MAX_UNSYNCED_BYTES` have accumulated.

        A piece without chunks also waits for its turn, so that reading a file that the server
        already has gives way to small files. See `SyncCalls.send_chunks` for the arguments.
        """
        size = sum(len(chunk.stored) for chunk in chunks)
        # A durable upload is part of a pass, so it does not wait for background transfers.
        async with (
            nullcontext() if self._durable else self.context.transfers.uploads.turn_to_send()
        ):
            if not chunks:
                return
            self._unsynced += size
            is_due = self._durable or self._unsynced >= MAX_UNSYNCED_BYTES
            if is_due:
                self._unsynced = 0
            began = self.context.request_sizer.start_time()
            await self.context.server.send_chunks(
                chunks, volatile=not is_due, after=after, coming=coming
            )
        self.context.request_sizer.record_request(size, began)
        self.context.stats.bytes_sent += size

    def _check_size(self) -> None:
        """Raise `TooLargeError` if the file is new content that the server would refuse."""
        synced, content = self.step.synced, self.step.content
        if synced is not None and content is None and synced.fingerprint.size == self.size:
            return  # only reading it shows whether it has changed
        if synced is not None and content is not None and content.hash == synced.content:
            return
        check_file_size(None, self.size)

    def _check_chunk_count(self) -> None:
        if self.step.content is not None:
            check_chunk_count(None, len(self.step.content.chunks) // CHUNK_REFERENCE.size)

    async def _find_missing_chunks(self) -> Iterator[ChunkRange]:
        """Read the file if that was not done, and return the chunks that the server lacks."""
        self._check_size()
        if self.step.is_unread:
            may_grow = self.context.keeps_changing(self.path)
            content = await blocking.run(
                hash_edited_file, self.context.root, self.step, may_grow=may_grow
            )
            self.step = self.step.with_content(content)
            self._check_size()
        self._check_chunk_count()
        chunks, unsynced = await blocking.run(self._compare_with_synced)
        missing = array("I")

        async def check() -> None:
            for positions in in_windows(unsynced):
                needed = await self.context.server.check([chunks.ids[at] for at in positions])
                missing.extend(at for at in positions if chunks.ids[at] in needed)

        new_ids = (chunks.ids[at] for at in unsynced)
        await task_group(check(), self._recipes.prefetch_signatures(new_ids))
        self.bytes_done = self.size - sum(map(chunks.size_at, missing))
        return (range_at(chunks, at) for at in missing)

    def _compare_with_synced(self) -> tuple[ChunkList, Sequence[int]]:
        """Prepare the recipes. Return the file's chunks, and the positions to check. Blocking.

        Repeats are left out, and so are synced chunks (see `recipes.find_missing_chunks`).
        """
        chunks = chunk_list(_packed_chunks_of(self.step))
        synced = find_synced_chunks(self.context, self.step)
        if synced is not None and self.step.synced is not None:
            self._recipes = RecipeSender(self.context, [DeltaBaseFinder(synced, chunks)])
        unsynced = array("I")
        for position, name in enumerate(chunks.ids):
            is_synced = synced is not None and name in synced.index
            if not is_synced and chunks.index.find(name) == position:
                unsynced.append(position)
        return chunks, unsynced

    def _pop_next_ranges(self, missing: Iterator[ChunkRange]) -> list[ChunkRange]:
        some: list[ChunkRange] = []
        size, sizer = 0, self.context.request_sizer
        max_bytes = sizer.request_bytes if self.context.lender is None else PIECE_BYTES
        for chunk_range in missing:
            some.append(chunk_range)
            size += chunk_range.size
            if size >= max_bytes:
                break
        return some


class NewFileUpload(LargeUpload):
    """Uploads a large file that the server has never had, while it is read."""

    def __init__(self, context: PassContext, step: Upload) -> None:
        super().__init__(context, step)
        self._handle = -1
        self._may_grow = False
        self._chunker: FileChunker | None = None
        self._chunks: Iterator[HashedChunk] = iter(())
        self._seen_ids: set[bytes] = set()  # at most one window of recent chunks
        self._chunk_references = bytearray()
        self._bytes_read = 0
        self._last_id = FILE_START
        self._has_gap = False  # whether a chunk was left out, so that the server reads the file

    async def transfer_piece(self) -> bool:
        """Read the next piece, and send what the server lacks of it; return False at the end."""
        async with self._lock:
            before, after = self._bytes_read, self._last_id
            if 0 < before == self.size:
                return False
            if not before:
                self._check_size()
            window = await blocking.run(self._read_next_chunks)
            size = self._bytes_read - before
            await self._retention.renew_when_due(
                lambda: PackedIds(bytes(self._chunk_references), CHUNK_REFERENCE.size)
            )
        if window:
            needed, coming, sizer = set(window), 0, self.context.request_sizer
            # The start of a long file shows whether it is a copy, and whether it fits.
            begins_long_file = not before and size < self.size
            if begins_long_file or self._has_gap or not sizer.skips_check():
                needed = await self.context.server.check(list(window))
                # If the server has some of these chunks, it may have later ones: announce none.
                if len(needed) == len(window):
                    coming = self.size - before
                else:
                    sizer.resume_checks()
            some = [(name, view) for name, view in window.items() if name in needed]
            self._has_gap |= sum(len(view) for _, view in some) < size
            window.clear()
            chunks = await blocking.run(lambda: list(starmap(compress_chunk, some)))
            await self._send_chunks(chunks, coming, None if self._has_gap else after)
        else:
            self._has_gap = True
        self.bytes_done += size
        return size > 0

    async def finish(self) -> None:
        """Raise `StaleError` unless the file still holds what was read, or begins with it."""
        if self._chunker is not None:
            content = Content(
                self._chunker.hash, self._chunker.size, bytes(self._chunk_references)
            )
            self._chunk_references.clear()
            self._seen_ids.clear()
            with translate_disk_errors(self.path):
                fingerprint, may_grow = self.step.fingerprint, self._may_grow
                await blocking.run(
                    require_content, self._handle, fingerprint, content, may_grow=may_grow
                )
            self.step = self.step.with_content(content)
            self._check_chunk_count()
        await self.close()
        await super().finish()

    async def close(self) -> None:
        """Close the file."""
        handle, self._handle = self._handle, -1
        if handle >= 0:
            await blocking.run_shielded(os.close, handle)

    def _read_next_chunks(self) -> dict[bytes, memoryview | bytes]:
        """Read about one request's worth of chunks, skipping duplicates. Blocking."""
        if self._chunker is None:
            self._may_grow = self.context.keeps_changing(self.path)
            with self.context.root.open_parent(self.path) as (folder, name):
                self._handle = folder.open_for_hashing(name)
            self._chunker = FileChunker(self._handle, self.context.root.chunking, self.size)
            self._chunks = self._chunker.chunks(lambda: self.context.request_sizer.request_bytes)
        if fills_window(len(self._seen_ids)):
            self._seen_ids.clear()
        found: dict[bytes, memoryview | bytes] = {}
        stop = self._bytes_read + self.context.request_sizer.request_bytes
        with translate_disk_errors(self.path):
            seen = files.fstat(self._handle)
            if not seen.st_nlink or seen.st_size < self.size:
                raise StaleError(
                    "it changed while it was being uploaded; it will be checked again"
                )
            for chunk, size, view in self._chunks:
                self._chunk_references += CHUNK_REFERENCE.pack(chunk, size)
                self._bytes_read += size
                self._last_id = chunk
                if chunk not in self._seen_ids:
                    self._seen_ids.add(chunk)
                    found[chunk] = view
                if self._bytes_read >= stop:
                    break
        return found


class LargeUploadTracker:
    """The large files of one push, which are transferred before they are committed.

    Attributes:
        completed: Uploads whose chunks are all on the server, by path.
        unchanged: The synced state of files with a new fingerprint but the same content.
        racy: The completed files that may have changed since without getting other times.
    """

    def __init__(self, context: PassContext, progress: ProgressCounter) -> None:
        self.completed: dict[str, LargeUpload] = {}
        self.unchanged: dict[str, SyncedState | None] = {}
        self.racy: set[str] = set()
        self._context = context
        self._progress = progress

    def is_large(self, path: str, size: int) -> bool:
        """Return whether a file is transferred in the background."""
        # A running transfer continues, even if the file would now fit into a commit.
        return (
            size > self._context.request_sizer.request_bytes
            or path in self._context.transfers.uploads
        )

    def collect_or_start(self, step: Upload) -> Upload | None:
        """Return the step to commit if its transfer is done. Otherwise start the transfer."""
        done = self._claim_or_start(step)
        if done is None:
            return None
        self._context.stats.add_transfer(done.context.stats)
        fingerprint, content, was = done.step.fingerprint, done.step.content, step.synced
        is_same = was and content and content.hash == was.content and not step.has_new_mode
        # The pass that commits the file begins long after the one that began to read it.
        is_racy = fingerprint.has_coarse_times and fingerprint.is_racy(done.context.began_ns)
        # If the planner knew the content, it had another reason, such as a server that lost it.
        if was and is_same and step.is_unread and has_synced_metadata(was, fingerprint):
            # Only the fingerprint changed, as after the disk was remounted.
            self.unchanged[step.path] = replace(was, fingerprint=fingerprint, is_racy=is_racy)
            return None
        self.completed[step.path] = done
        if is_racy:
            self.racy.add(step.path)
        if fingerprint != step.fingerprint:
            # It has changed since: this pass commits what was sent, the next one the new content.
            self._context.retry_later(step.path)
        return replace(step, fingerprint=fingerprint).with_content(content)

    def requeue_uncommitted(self, paths: Iterable[str]) -> None:
        """Keep the transfers of files that were not committed for the next pass."""
        for path in self.completed.keys() & set(paths):
            self._context.transfers.uploads.requeue_finished(self.completed[path])

    def _claim_or_start(self, step: Upload) -> LargeUpload | None:
        """Return a finished upload, or make sure that one is running."""
        context, queue = self._context, self._context.transfers.uploads
        try:
            done: LargeUpload | None = queue.claim_finished(step.path)
        except StaleError:
            context.retry_later(step.path)
            return None
        except DiskError as error:
            context.report_problem(step.path, ProblemReason.UNREADABLE, error.message)
            return None
        except (DeniedError, DiskFullError, TooLargeError) as error:
            report_rejected(context, step.path, error)
            return None
        if done is None:
            if not queue:  # earlier uploads say nothing about this one
                context.request_sizer.resume_checks()
            # `NewFileUpload` keeps its file open, which must not get in the user's way.
            may_stay_open = not context.root.volume.has_mandatory_locks
            is_new = step.is_unread and step.synced is None
            sends_while_reading = is_new and may_stay_open and context.lender is None
            kind = NewFileUpload if sends_while_reading else LargeUpload
            queue.start(
                step.path,
                lambda running: _can_continue(running.step, step),
                lambda: kind(context.for_background_transfer(), step),
            )
            self._progress.exclude_large_file(step.fingerprint.size)
        return done


def report_rejected(
    context: PassContext, path: str, error: AeorError, *, is_deletion: bool = False
) -> None:
    """Report a change that the server does not accept."""
    # Without write permission the server answers as if the path did not exist.
    is_hidden = isinstance(error, NotFoundError | DeniedError) and not isinstance(
        error, ReadOnlyError
    )
    reason = "this key may not write there" if is_hidden else error.remote_message or error.message
    reason = reason.removesuffix("; nothing was changed")
    text = f"the server refused it: {reason}; the local file is unchanged"
    if is_hidden and not is_deletion:
        text += (
            ", and gets no updates. Ask for write access, or move it out of the folder to get the"
            " server's version"
        )
    context.report_problem(
        path,
        ProblemReason.NAME if isinstance(error, PathTooLongError) else ProblemReason.REFUSED,
        text,
    )


def _packed_chunks_of(step: Upload) -> bytes:
    return step.content.chunks if step.content else b""


def _can_continue(one: Upload, other: Upload) -> bool:
    """Whether a running transfer is still valid: the file is unchanged or only grew."""
    was, now = one.fingerprint, other.fingerprint
    return was == now or (was.inode == now.inode and was.size <= now.size)
