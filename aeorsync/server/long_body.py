"""Receives the rest of a long body past the HTTP parser, in large pieces.

Reading a few hundred KiB at a time through the parser copied every byte twice, and woke the
application for each read. Here the system writes into one buffer, which the application gets when
it is full, when the body ends, or after a moment, so that little is lost if a client disconnects.

The buffer is small at first. It becomes large for a client that fills it if the request has memory
for that, and small again for one that takes longer. So many slow clients need little.
"""

import asyncio
from typing import Final

import httptools
from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol

from aeorsync.runtime.long_body import GATHERED, Lender, LongBody
from aeorsync.wire.limits import KIB

LEAST: Final = 256 * KIB
"""Bytes of a body that are worth it."""
SMALL: Final = 64 * KIB
COST: Final = 2 * GATHERED
"""Memory of a large buffer, and of the bytes from it that wait for the application."""
HELD_SECONDS: Final = 0.5


class BodyProtocol(asyncio.BufferedProtocol):
    """Is the protocol of a connection while the rest of one body arrives."""

    def __init__(self, connection: HttpToolsProtocol, left: int) -> None:
        """Take the place of the connection's protocol until ``left`` more bytes have come."""
        self._connection = connection
        self._rest = LongBody(left, SMALL)
        self._lender: Lender | None = None
        self._owes = False
        self._timer: asyncio.TimerHandle | None = None
        # When the last byte came, by the clock of the event loop.
        self.heard_at = connection.loop.time()
        self._read_with(self)

    def get_buffer(self, sizehint: int) -> memoryview:
        """Return where to write the next bytes; never more than the body has."""
        del sizehint
        return self._rest.room

    def buffer_updated(self, nbytes: int) -> None:
        """Take bytes that were written to the buffer."""
        self.heard_at = self._connection.loop.time()
        self._rest.note(nbytes)
        if self._rest.is_due:
            self._hand_over()
            if not self._rest.left:
                self._end()
            elif not self._owes:
                self._grow()
        elif self._timer is None:
            self._timer = self._connection.loop.call_later(HELD_SECONDS, self._save)

    def borrow(self, lender: Lender | None) -> None:
        """Take the memory for a large buffer from ``lender`` from now on; None for no such."""
        self._save()
        self._lender = lender

    def _grow(self) -> None:
        """Go on with a large buffer, if there is memory for it."""
        lender = self._lender
        if lender is not None and not lender.should_save and lender.try_take(COST):
            self._owes = True
            self._rest.gather(GATHERED)

    def _save(self) -> None:
        """Hand over what has arrived, and go on with a small buffer."""
        self._hand_over()
        if self._owes and self._lender is not None:
            self._rest.gather(SMALL)
            self._lender.give(COST)
            self._owes = False

    def _hand_over(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if gathered := self._rest.take():
            self._connection.on_body(gathered)

    def _end(self) -> None:
        """End the body; another parser, which knows nothing of it, reads the next request."""
        self._save()
        self._connection.on_message_complete()
        self._connection.parser = httptools.HttpRequestParser(self._connection)
        if not self._connection.transport.is_closing():
            self._read_with(self._connection)

    def _read_with(self, protocol: asyncio.BaseProtocol) -> None:
        transport, flow = self._connection.transport, self._connection.flow
        # uvloop takes the change when it begins to read.
        transport.pause_reading()
        transport.set_protocol(protocol)
        if not flow.read_paused:
            transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        """Hand over what has arrived; asyncio calls this."""
        self._save()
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
