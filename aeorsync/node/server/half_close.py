"""Distinguishes a client that has half-closed its connection from one that has left.

A client may shut down its sending side after a request, and still read the response (RFC 9112,
9.6). To the server this looks like a closed connection until it sends something: only a client
that has left responds with a reset. The request therefore continues, and the socket is checked for
a reset. If the response is slow to start, ``100 Continue`` is sent as a probe, so work for a
client that has left still ends within a second. HTTP/1.0 has no such probe, so the work is
completed there.
"""

import asyncio
import socket
from typing import Final

from uvicorn.protocols.http.httptools_impl import RequestResponseCycle

from aeorsync.node.server.response import CONTINUE, HTTP_1_0

PROBE_SECONDS = 0.5
"""How long a response may take to begin before the probe is sent."""
_CHECK_SECONDS: Final = 0.1
_LONGEST_PAUSE_SECONDS: Final = 1.0


class ResetWatcher:
    """Aborts a half-closed connection once its client turns out to have left."""

    def __init__(self, transport: asyncio.Transport, cycle: RequestResponseCycle) -> None:
        """Start watching the connection. ``cycle`` is the request in progress."""
        self._transport = transport
        self._loop = asyncio.get_running_loop()
        self._probe_timer = self._loop.call_later(PROBE_SECONDS, self._probe, cycle)
        self._check_timer = self._schedule_check(_CHECK_SECONDS)

    def cancel(self) -> None:
        """Stop watching; the connection has ended."""
        self._probe_timer.cancel()
        self._check_timer.cancel()

    def _probe(self, cycle: RequestResponseCycle) -> None:
        may_probe = cycle.scope["http_version"] != HTTP_1_0 and not cycle.response_started
        if may_probe and not self._transport.is_closing():
            self._transport.write(CONTINUE)
            self._check_timer.cancel()
            self._check_timer = self._schedule_check(_CHECK_SECONDS)

    def _schedule_check(self, seconds: float) -> asyncio.TimerHandle:
        return self._loop.call_later(seconds, self._check_for_reset, seconds)

    def _check_for_reset(self, pause: float) -> None:
        # The event loop has stopped reading the socket, so it does not notice a reset.
        if self._transport.is_closing():
            return
        sock = self._transport.get_extra_info("socket")
        if sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
            self._transport.abort()
        else:
            self._check_timer = self._schedule_check(min(2 * pause, _LONGEST_PAUSE_SECONDS))
