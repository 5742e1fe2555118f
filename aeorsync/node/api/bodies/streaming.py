"""Sends large responses in bounded memory, fetching missing chunks from peers.

    `FileResponse`         a file, a byte range, or another body of known length
    `stream_in_threads`    a blocking generator that reads files with `BlockingFileReader`
    `with_recovery`        any other code that reads chunks

Threads read and verify the chunks. If the server supports it (`runtime.socket_writer`), the same
thread also writes to the socket. Otherwise the event loop sends one batch at a time.

A missing or damaged chunk is fetched from a peer while the client waits. If no peer has it, the
connection is dropped, so the client never mistakes a truncated or padded file for a complete one.
"""

import asyncio
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Coroutine,
    Generator,
    Iterator,
)
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final, Protocol

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from aeorsync.core.batches import batch_by_size
from aeorsync.core.hashing import Buffer
from aeorsync.core.versions import Content
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.runtime import blocking
from aeorsync.runtime.socket_writer import ASGI_EXTENSION, ByteSink, SocketWriterProvider
from aeorsync.wire.headers import RawHeaders
from aeorsync.wire.limits import MIB

BATCH_BYTES = MIB
"""Minimum number of bytes read and sent at a time."""
SMALL_BATCH_BYTES = MIB // 8
"""Minimum number of bytes read and sent at a time when memory is low."""
BATCHES_IN_MEMORY = 6
"""Batches in memory at a time: chunks being read and joined, one being sent, one in the socket."""

ReadFromOffset = Callable[[int], Iterator[bytes | memoryview]]
"""Yields the bytes of a file from an offset on."""

_FETCH_TIMEOUT_S: Final = 120
_MAX_BORROW_ATTEMPTS: Final = 5
"""Maximum number of times that the same chunks are borrowed from peers when memory is low."""


# Bodies of known length


class BodySource(Protocol):
    """Writes a response body incrementally."""

    is_ended: bool
    is_light: bool  # whether it does little besides writing; see `SocketWriterProvider`

    def write_to(self, sink: ByteSink) -> None:
        """Write the next bytes to ``sink``, until it is full or the body ends. Blocking.

        Raises:
            LostChunkError: The next chunk is missing or damaged. Once it is recovered, another
                call resumes at the same offset.
            CorruptError: The rest cannot be read.
        """

    def new_batch(self) -> BatchSink:
        """Return an empty sink that is full after one batch."""


class ResumableReader:
    """Reads a file sequentially from an offset, and can resume after a chunk is recovered."""

    is_light = False

    def __init__(self, read: ReadFromOffset, start: int, batch: int = BATCH_BYTES) -> None:
        """Begin at the offset ``start``; a batch has at least ``batch`` bytes."""
        self._read = read
        self._batch = batch
        self._offset = start
        self._remaining_pieces: Iterator[bytes | memoryview] | None = None
        self.is_ended = False

    def read_batch(self) -> bytes:
        """Return the next batch; empty at the end. Blocking; see `write_to` for its errors."""
        batch = self.new_batch()
        self.write_to(batch)
        return batch.unsent

    def write_to(self, sink: ByteSink) -> None:
        """See `BodySource`."""
        start = self._offset
        if self._remaining_pieces is None:
            self._remaining_pieces = self._read(start)
        try:
            for piece in self._remaining_pieces:
                self._offset += len(piece)
                if not sink.write(piece):
                    return
        except LostChunkError:
            # The pieces before the lost chunk are valid, so they are sent first. The next call
            # raises the error again, unless the chunk has been recovered.
            self._remaining_pieces = None
            if self._offset == start:
                raise
        else:
            self.is_ended = True

    def new_batch(self) -> BatchSink:
        """See `BodySource`."""
        return BatchSink(self._batch)


class BatchSink:
    """A `ByteSink` that joins pieces into one batch."""

    def __init__(self, min_size: int) -> None:
        self._min_size = min_size
        self._size = 0
        self._pieces: list[Buffer] = []

    def write(self, data: Buffer) -> bool:
        """See `ByteSink`."""
        self._pieces.append(data)
        self._size += len(data)
        return self._size < self._min_size

    @property
    def unsent(self) -> bytes:
        """The whole batch."""
        return b"".join(self._pieces)


class FileResponse(Response):
    """A response with a large body of known length.

    ``headers`` include Content-Length. ``pieces`` writes any bytes after the ``first`` batch.
    ``node`` fetches lost chunks from peers.
    """

    def __init__(
        self,
        status: int,
        headers: RawHeaders,
        first: bytes = b"",
        pieces: BodySource | None = None,
        node: Node | None = None,
    ) -> None:
        self.status_code = status
        self.raw_headers = headers
        self.background = None
        self._first_batch = first
        self._pieces = pieces
        self._node = node

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the response; see `Response`.

        Raises:
            CorruptError: A chunk is missing or damaged, and no peer has it. Fewer bytes were sent
                than Content-Length declares.
        """
        head = {"status": self.status_code, "headers": self.raw_headers}
        await send({"type": "http.response.start", **head})
        if self._pieces is None or self._node is None:
            await send({"type": "http.response.body", "body": self._first_batch})
            return
        # After a disconnect, `send` drops the bytes without an error, so we listen for that.
        disconnect = asyncio.create_task(wait_for_disconnect(receive))
        try:
            socket_writers = scope.get("extensions", {}).get(ASGI_EXTENSION, _no_socket_writer)
            await self._send_all(self._node, self._pieces, disconnect, send, socket_writers)
        finally:
            disconnect.cancel()

    async def _send_all(
        self,
        node: Node,
        pieces: BodySource,
        disconnect: asyncio.Task[None],
        send: Send,
        socket_writers: SocketWriterProvider,
    ) -> None:
        body: Buffer = self._first_batch
        while not disconnect.done():
            if body:
                await send({"type": "http.response.body", "body": body, "more_body": True})
            if pieces.is_ended:
                break
            async with socket_writers(is_light=pieces.is_light) as socket_writer:
                sink = socket_writer or pieces.new_batch()
                await with_recovery(node, pieces.write_to, sink)
            body = sink.unsent
        await send({"type": "http.response.body", "body": b""})


@asynccontextmanager
async def _no_socket_writer(*, is_light: bool = False) -> AsyncIterator[None]:
    del is_light
    yield None


async def wait_for_disconnect(receive: Receive) -> None:
    """Discard messages until the client disconnects."""
    while (await receive())["type"] != "http.disconnect":
        pass


# Generated bodies


class BlockingFileReader:
    """Reads files for blocking generators. Must be created on the node's event loop."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._loop = asyncio.get_running_loop()

    def read(self, content: Content, start: int = 0, stop: int | None = None) -> Iterator[bytes]:
        """Yield the bytes of a file, in pieces of about `BATCH_BYTES`. Blocking.

        Raises:
            LostChunkError: A chunk is damaged or missing, and no peer could supply it.
        """
        tree = self._node.tree
        pieces = ResumableReader(lambda at: tree.read(content, at, stop), start)
        tried: dict[bytes, int] = {}
        while True:
            try:
                batch = pieces.read_batch()
            except LostChunkError as error:
                if not (
                    _count_refetch(self._node, tried, error) and self._fetch_lost_chunks(error)
                ):
                    raise
                continue
            if not batch:
                return
            yield batch

    def fetch_chunks(self, chunks: Collection[bytes]) -> bool:
        """Fetch missing chunks from peers, and return whether all are now readable. Blocking."""
        return self._run_on_loop(self._node.member.content_fetcher.fetch_chunks(chunks))

    def _fetch_lost_chunks(self, lost: LostChunkError) -> bool:
        return self._run_on_loop(
            self._node.member.content_fetcher.fetch_chunks(lost.chunks, lost.ahead)
        )

    def _run_on_loop(self, fetching: Coroutine[Any, Any, bool]) -> bool:
        future = asyncio.run_coroutine_threadsafe(fetching, self._loop)
        try:
            return future.result(_FETCH_TIMEOUT_S)
        except TimeoutError:
            future.cancel()
            return False


async def stream_in_threads(
    generator: Generator[bytes],
    run: Callable[[Callable[[], bytes]], Awaitable[bytes]] = blocking.run,
) -> AsyncGenerator[bytes]:
    """Run a blocking generator in threads, and yield pieces of about `BATCH_BYTES`."""
    try:
        while batch := await run(partial(next_batch, generator)):
            yield batch
    finally:
        await blocking.run_shielded(generator.close)


def next_batch(generator: Iterator[bytes | memoryview]) -> bytes:
    """Return about `BATCH_BYTES` of pieces from a generator; none at its end. Blocking."""
    batches = batch_by_size(generator, len, BATCH_BYTES)
    return b"".join(next(batches, ()))


# Lost chunks


async def with_recovery[**P, T](
    node: Node, read: Callable[P, T], *args: P.args, **kwargs: P.kwargs
) -> T:
    """Call blocking code that reads chunks; if a chunk is lost, fetch it and call again.

    Raises:
        LostChunkError: No peer sent the chunk in time.
    """
    return await with_async_recovery(node, partial(blocking.run, read, *args, **kwargs))


async def with_async_recovery[T](node: Node, read: Callable[[], Awaitable[T]]) -> T:
    """Like `with_recovery`, for an async function that schedules its own thread."""
    tried: dict[bytes, int] = {}
    while True:
        try:
            return await read()
        except LostChunkError as error:
            fetch = node.member.content_fetcher.fetch_chunks
            if not _count_refetch(node, tried, error) or not await fetch(
                error.chunks, error.ahead
            ):
                text = f"{error.message}, and no reachable peer could supply it"
                raise LostChunkError(text, error.chunks) from error


def _count_refetch(node: Node, tried: dict[bytes, int], lost: LostChunkError) -> bool:
    """Count an attempt to fetch lost chunks in ``tried``. Return False if it would be futile.

    If a chunk that was stored locally is lost again, the disk is corrupting it.
    """
    max_attempts = _MAX_BORROW_ATTEMPTS if node.repository.placement.is_limited else 1
    tried.update({name: tried.get(name, 0) + 1 for name in lost.chunks})
    return min(tried[name] for name in lost.chunks) <= max_attempts
