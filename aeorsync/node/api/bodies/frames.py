"""Sends framed responses (`wire.framing`) and receives chunks in framed requests.

Responses are compressed as the client requests (`wire.compression`). In a request, each group of
chunks is verified and stored while the next group arrives. If the body is truncated, the complete
chunks are kept, so that the client need not resend them.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from types import TracebackType
from typing import Final, Self

from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response, StreamingResponse

from aeorsync.core.chunks.packed import fills_window
from aeorsync.core.hashing import chunk_id
from aeorsync.errors import AeorError, BadRequestError, CorruptError
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.web.endpoint import Call, text_header
from aeorsync.node.storage.content.assembly import Taken
from aeorsync.node.storage.store.base import StoredChunk
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.upload_limit import UploadLimit
from aeorsync.wire.compression import Compressor, Encoding, negotiate_encoding
from aeorsync.wire.framing import HEAD_SIZE, Decoder, Frame, Kind, parse_chunk
from aeorsync.wire.limits import FRAME_MEMORY_OVERHEAD, KIB, MAX_CHUNK, MIB
from aeorsync.wire.sync import FRAMES_TYPE

_GZIP = {"Content-Encoding": "gzip"}
ENCODING_PARAMETER = text_header(
    "Accept-Encoding",
    "For framed responses: zstd for chunks as stored, gzip, or identity for uncompressed chunks. "
    "With zstd, a long JSON page of changes is compressed.",
)
MAX_CHUNK_FRAME: Final = MAX_CHUNK + KIB
_MIN_GROUP_BYTES: Final = 2 * MIB
"""Minimum number of bytes stored at a time. The last group may be smaller."""
_CHUNK_ID_COST: Final = 128
"""Memory charged per chunk until the request ends, in bytes. It also ends an endless stream."""

StoredCallback = Callable[[Sequence[StoredChunk], Taken], None]
"""A callback for stored chunks. It runs in a thread, never concurrently."""


def wants_frames(request: Request) -> bool:
    """Whether the client requests a framed response."""
    return FRAMES_TYPE in request.headers.get("accept", "")


def requested_encoding(request: Request) -> Encoding:
    """Return the compression that the client requests."""
    return negotiate_encoding(request.headers.get("accept-encoding"))


def upload_limit_for(call: Call) -> UploadLimit | None:
    """Return the limit for frames that are sent to the caller. Clients have none."""
    return call.node.member.upload_limit if call.caller.is_peer else None


async def framed_response(
    request: Request, frames: bytes | AsyncIterator[bytes], limit: UploadLimit | None = None
) -> Response:
    """Return a response that carries the frames, with the requested compression."""
    is_gzip = requested_encoding(request) is Encoding.GZIP
    headers = _GZIP if is_gzip else None
    body: bytes | AsyncIterator[bytes]
    if isinstance(frames, bytes):
        body = await blocking.run(_compress, frames) if is_gzip else frames
    else:
        body = _compress_parts(frames) if is_gzip else frames
    if limit is not None:
        body = limit.pace(body)
    if isinstance(body, bytes):
        return Response(body, headers=headers, media_type=FRAMES_TYPE)
    return StreamingResponse(body, headers=headers, media_type=FRAMES_TYPE)


def _compress(data: bytes) -> bytes:
    compressor = Compressor()
    return compressor.feed(data) + compressor.finish()


async def _compress_parts(parts: AsyncIterator[bytes]) -> AsyncIterator[bytes]:
    compressor = Compressor()
    async for part in parts:
        if compressed := await blocking.run(compressor.feed, part):
            yield compressed
    yield compressor.finish()


class ChunkReceiver:
    """Stores the chunks of one request; use it in an ``async with`` block."""

    def __init__(
        self,
        call: Call,
        memory: MemoryReservation,
        on_stored: StoredCallback | None = None,
        *,
        flushes: bool = True,
    ) -> None:
        """Chunks are durable at the end of the block; without ``flushes``, by the next commit."""
        self._call = call
        self._repository = call.node.repository
        self._memory = memory
        self._on_stored = on_stored
        self._flushes = flushes
        self._chunk_ids: list[bytes] = []  # stored, but not yet recorded as uploaded
        self._buffered: list[StoredChunk] = []
        self._size = 0
        self._storing: asyncio.Task[None] | None = None
        self._storing_size = 0
        self.created = 0  # chunks that this node did not have before
        self.exists = 0  # chunks that this node already had, or that arrived twice

    async def add_frames(self, frames: Sequence[Frame]) -> None:
        """Buffer CHUNK and END frames, and store the chunks once there are enough."""
        size = sum(FRAME_MEMORY_OVERHEAD + len(frame.payload) for frame in frames)
        self._memory.reserve(size + _CHUNK_ID_COST * len(frames))
        self._size += size
        for kind, payload in frames:
            if kind is Kind.CHUNK:
                self._buffered.append(StoredChunk(*parse_chunk(payload)))
            elif kind is not Kind.END:
                raise BadRequestError("the body contains a frame that is not a chunk")
        if self._size >= _MIN_GROUP_BYTES:
            await self._start_storing()

    async def add_chunks(self, chunks: Sequence[StoredChunk]) -> None:
        """Like `add_frames`, for chunks that did not arrive in frames."""
        size = sum(len(chunk.data) for chunk in chunks)
        self._memory.reserve(size + _CHUNK_ID_COST * len(chunks))
        self._size += size
        self._buffered += chunks
        if self._size >= _MIN_GROUP_BYTES:
            await self._start_storing()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        _error: BaseException | None,
        _trace: TracebackType | None,
    ) -> None:
        if kind is None:
            try:
                await self._start_storing()
                await self._wait_stored()
            except AeorError:
                await self._store_after_error()
                raise
            await self._flush_and_record()
        elif issubclass(kind, AeorError):
            await self._store_after_error()
        elif self._storing is not None:
            await asyncio.gather(self._storing, return_exceptions=True)

    async def _store_after_error(self) -> None:
        """Store the chunks that arrived whole before an error."""
        for step in (
            self._wait_stored,
            self._start_storing,
            self._wait_stored,
            self._flush_and_record,
        ):
            with suppress(AeorError):
                await step()

    async def _flush_and_record(self) -> None:
        """Make the chunks durable, and record which caller uploaded them."""
        if self._flushes:
            await blocking.run(self._repository.flush)
        caller, ids = self._call.caller, self._chunk_ids
        before = await self._call.node.files.chunk_access.record_uploads(
            caller.owner, caller.access, ids
        )
        self._chunk_ids = []
        if not caller.access.is_unrestricted:
            # A caller with rules must not learn which chunks others have uploaded.
            created = len(set(ids)) - len(before)
            self.created += created
            self.exists += len(ids) - created

    async def _start_storing(self) -> None:
        await self._wait_stored()
        if fills_window(len(self._chunk_ids)):
            await self._flush_and_record()
        group, self._buffered = self._buffered, []
        self._storing_size, self._size = self._size, 0
        if group:
            self._storing = asyncio.create_task(blocking.run(self._store_group, group))

    async def _wait_stored(self) -> None:
        """Wait until the current group is stored, and release its memory."""
        storing, self._storing = self._storing, None
        if storing is not None:
            try:
                await storing
            finally:
                self._memory.release(self._storing_size)

    def _store_group(self, group: list[StoredChunk]) -> None:
        try:
            self._count_stored(group, self._repository.verify_and_store_chunks(group))
        except CorruptError:
            for chunk in group:
                self._store_one(chunk)

    def _store_one(self, chunk: StoredChunk) -> None:
        try:
            self._count_stored([chunk], self._repository.verify_and_store_chunks([chunk]))
        except CorruptError as error:
            raise chunk_mismatch_error(chunk, error) from error

    def _count_stored(self, chunks: Sequence[StoredChunk], result: Taken) -> None:
        if self._call.caller.access.is_unrestricted:
            self.created += result.created
            self.exists += len(chunks) - result.created
        self._chunk_ids += [chunk.id for chunk in chunks]
        if self._on_stored is not None:
            self._on_stored(chunks, result)


def chunk_mismatch_error(chunk: StoredChunk, error: CorruptError) -> BadRequestError:
    """Return the error for a chunk that does not match its id."""
    mismatch = BadRequestError(f"{error.message}; it was not stored")
    mismatch.details["expected"] = chunk.id.hex()
    if not chunk.codec:
        mismatch.details["got"] = chunk_id(chunk.data).hex()
    return mismatch


async def read_frames(
    call: Call, memory: MemoryReservation, max_frame: int
) -> AsyncIterator[list[Frame]]:
    """Yield the frames of a request body as they arrive."""
    decoder = Decoder(max_frame)
    unfinished = 0
    try:
        async for piece in call.request.stream():
            memory.reserve(len(piece))
            unfinished += len(piece)
            frames = decoder.feed(piece)
            if frames:
                whole = sum(HEAD_SIZE + len(frame.payload) for frame in frames)
                unfinished -= whole
                memory.release(whole)
                yield frames
    except ClientDisconnect as error:
        raise BadRequestError("the body was cut off") from error
    decoder.finish()
    memory.release(unfinished)
