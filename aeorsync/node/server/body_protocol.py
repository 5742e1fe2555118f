"""Receives long request bodies for `server.http1`, without the HTTP parser."""

import asyncio
from typing import Final

import httptools
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from aeorsync.runtime.long_body import BODY_BLOCK_SIZE, BodyMemoryBudget, LongBodyBuffer
from aeorsync.wire.limits import KIB

SMALL_BUFFER: Final = 64 * KIB
BUFFER_COST: Final = 2 * BODY_BLOCK_SIZE
"""The memory of a large buffer plus one block that waits for the application."""
BODY_FLUSH_SECONDS: Final = 0.5


class BodyProtocol(asyncio.BufferedProtocol):
    """Receives the rest of a long request body, bypassing the HTTP parser.

    The parser copies every byte twice and wakes the application for each read. Here the kernel
    writes into one buffer. The application gets the buffer when it is full, when the body ends, or
    after a short delay, so that little is lost if a client disconnects.

    The buffer starts small. It grows if the client fills it and the request's memory budget
    allows, and shrinks again if the client slows down. Slow clients therefore need little memory.
    """

    def __init__(self, connection: HttpToolsProtocol, left: int) -> None:
        """Replace the connection's protocol until ``left`` more bytes have arrived."""
        self._connection = connection
        self._rest = LongBodyBuffer(left, SMALL_BUFFER)
        self._budget: BodyMemoryBudget | None = None
        self._has_large_buffer = False
        self._next_request = bytearray()
        self._timer: asyncio.TimerHandle | None = None
        # The event loop's time when the last byte arrived.
        self.last_read_at = connection.loop.time()
        self._switch_protocol(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        """Return where to write the next bytes; never more than the body has."""
        if self._rest.remaining:
            return self._rest.free_space
        # Windows' event loop reads ahead, and passes the next request to the same protocol.
        self._next_request = bytearray(max(sizehint, 1))
        return memoryview(self._next_request)

    def buffer_updated(self, nbytes: int) -> None:
        """Process the bytes that were written to the buffer."""
        if not self._rest.remaining:
            if not self._connection.transport.is_closing():
                self._connection.data_received(bytes(self._next_request[:nbytes]))
            return
        self.last_read_at = self._connection.loop.time()
        self._rest.record_received(nbytes)
        if self._rest.needs_draining:
            self._flush()
            if not self._rest.remaining:
                self._finish_body()
            elif not self._has_large_buffer:
                self._grow_buffer()
        elif self._timer is None:
            self._timer = self._connection.loop.call_later(BODY_FLUSH_SECONDS, self._shrink_buffer)

    def set_memory_budget(self, budget: BodyMemoryBudget | None) -> None:
        """Charge large buffers to ``budget`` from now on. None disables large buffers."""
        self._shrink_buffer()
        self._budget = budget

    def _grow_buffer(self) -> None:
        """Switch to a large buffer, if the memory budget allows."""
        budget = self._budget
        if budget is not None and not budget.is_memory_low and budget.try_reserve(BUFFER_COST):
            self._has_large_buffer = True
            self._rest.reset_buffer(BODY_BLOCK_SIZE)

    def _shrink_buffer(self) -> None:
        """Deliver the buffered bytes, and switch to a small buffer."""
        self._flush()
        if self._has_large_buffer and self._budget is not None:
            self._rest.reset_buffer(SMALL_BUFFER)
            self._budget.release(BUFFER_COST)
            self._has_large_buffer = False

    def _flush(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if gathered := self._rest.drain():
            self._connection.on_body(gathered)

    def _finish_body(self) -> None:
        """Finish the body. A new parser reads the next request, as the old one missed it."""
        self._shrink_buffer()
        self._connection.on_message_complete()
        self._connection.parser = httptools.HttpRequestParser(self._connection)
        if not self._connection.transport.is_closing():
            self._switch_protocol(self._connection)

    def _switch_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        transport, flow = self._connection.transport, self._connection.flow
        # uvloop applies a protocol change only when it resumes reading.
        transport.pause_reading()
        transport.set_protocol(protocol)
        if not flow.read_paused:
            transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        """Deliver the buffered bytes. asyncio calls this when the connection has ended."""
        self._shrink_buffer()
        self._connection.connection_lost(exc)

    def eof_received(self) -> None:
        """See `asyncio.Protocol`."""
        self._connection.eof_received()

    def pause_writing(self) -> None:
        """See `asyncio.Protocol`."""
        self._connection.pause_writing()

    def resume_writing(self) -> None:
        """See `asyncio.Protocol`."""
        self._connection.resume_writing()
