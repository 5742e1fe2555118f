"""Sends a file, a range of it, or another long body of known length, in bounded memory.

A thread reads and checks the chunks. If the server offers it (`runtime.socket_writer`), the same
thread writes them to the socket; else the event loop sends them batch by batch.

If a chunk is missing or damaged, it is fetched from a peer while the client waits. If no peer has
it, the connection is cut: the client never takes a short or padded file for the whole.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager
from typing import Protocol

from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from aeorsync.api.bodies.recovery import with_recovery
from aeorsync.api.state.node import Node
from aeorsync.core.hashing import Buffer
from aeorsync.runtime.socket_writer import EXTENSION, ByteSink, Outlets
from aeorsync.storage.content.files import LostChunkError
from aeorsync.wire.limits import MIB

BATCH = MIB
"""Bytes read and sent at a time, at least."""
SMALL_BATCH = MIB // 8
"""Bytes read and sent at a time, at least, where memory is short."""
COPIES = 6
"""Batches in memory at a time: chunks being read and joined, one being sent, one in the socket."""

Read = Callable[[int], Iterator[bytes | memoryview]]
"""Yields the bytes of a file from an offset on."""


class Source(Protocol):
    """Writes a body bit by bit."""

    is_ended: bool
    is_light: bool  # whether it does next to nothing but write; see `Outlets`

    def pour(self, basin: ByteSink) -> None:
        """Write the next bytes to ``basin``, until it is full or the body ends. Blocking.

        Raises:
            LostChunkError: The next chunk is missing or damaged. Once it is here again, another
                call goes on at the same place.
            CorruptError: The rest cannot be read.
        """

    def batch(self) -> "Batch":
        """Return an empty sink that is full after one batch."""


class Pieces:
    """Reads a file in order, from an offset on; can go on after a lost chunk is back."""

    is_light = False

    def __init__(self, read: Read, start: int, batch: int = BATCH) -> None:
        """Begin at the offset ``start``; a batch has at least ``batch`` bytes."""
        self._read = read
        self._batch = batch
        self._at = start
        self._rest: Iterator[bytes | memoryview] | None = None
        self.is_ended = False

    def gather(self) -> bytes:
        """Return the next batch; empty at the end. Blocking; see `pour` for its errors."""
        batch = self.batch()
        self.pour(batch)
        return batch.rest

    def pour(self, basin: ByteSink) -> None:
        """See `Source`."""
        start = self._at
        if self._rest is None:
            self._rest = self._read(start)
        try:
            for piece in self._rest:
                self._at += len(piece)
                if not basin.take(piece):
                    return
        except LostChunkError:
            # The pieces before the lost chunk are right, so they are sent first. The next call
            # raises the error again, unless the chunk is back.
            self._rest = None
            if self._at == start:
                raise
        else:
            self.is_ended = True

    def batch(self) -> "Batch":
        """See `Source`."""
        return Batch(self._batch)


class Batch:
    """Joins pieces to one batch; see `ByteSink`."""

    def __init__(self, least: int) -> None:
        self._least = least
        self._size = 0
        self._pieces: list[Buffer] = []

    def take(self, data: Buffer) -> bool:
        """See `ByteSink`."""
        self._pieces.append(data)
        self._size += len(data)
        return self._size < self._least

    @property
    def rest(self) -> bytes:
        """The whole batch."""
        return b"".join(self._pieces)


class FileResponse(Response):
    """An answer that sends a long body of known length.

    ``headers`` include Content-Length. ``pieces`` writes what follows the ``first`` batch, if
    anything does; ``node`` fetches its lost chunks from peers.
    """

    def __init__(
        self,
        status: int,
        headers: list[tuple[bytes, bytes]],
        first: bytes = b"",
        pieces: Source | None = None,
        node: Node | None = None,
    ) -> None:
        self.status_code = status
        self.raw_headers = headers
        self.background = None
        self._first = first
        self._pieces = pieces
        self._node = node

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the answer; see `Response`.

        Raises:
            CorruptError: A chunk is missing or damaged, and no peer has it. Fewer bytes were sent
                than Content-Length says.
        """
        await send(
            {
                "type": "http.response.start",
                "status": self.status_code,
                "headers": self.raw_headers,
            }
        )
        if self._pieces is None or self._node is None:
            await send({"type": "http.response.body", "body": self._first})
            return
        # After a disconnect, `send` drops the bytes without an error, so we listen for that.
        gone = asyncio.create_task(_until_gone(receive))
        try:
            outlets = scope.get("extensions", {}).get(EXTENSION, _no_outlets)
            await self._send_all(self._node, self._pieces, gone, send, outlets)
        finally:
            gone.cancel()

    async def _send_all(
        self, node: Node, pieces: Source, gone: "asyncio.Task[None]", send: Send, outlets: Outlets
    ) -> None:
        body: Buffer = self._first
        while not gone.done():
            if body:
                await send({"type": "http.response.body", "body": body, "more_body": True})
            if pieces.is_ended:
                break
            async with outlets(is_light=pieces.is_light) as outlet:
                basin = outlet or pieces.batch()
                await with_recovery(node, pieces.pour, basin)
            body = basin.rest
        await send({"type": "http.response.body", "body": b""})


@asynccontextmanager
async def _no_outlets(*, is_light: bool = False) -> AsyncIterator[None]:
    del is_light
    yield None


async def _until_gone(receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
