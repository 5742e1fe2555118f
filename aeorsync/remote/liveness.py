"""Detects connections that have gone silent because the network changed.

A server that takes long to compute a response is also silent. Its connection must not be dropped,
and the request must not be sent twice. The rules are:

    this machine slept, or its clock was set      all connections are dropped
    the other machine has not acknowledged        the connection is dropped
    sent data for `LivenessTimeouts.lost_s`
    the connection is silent for longer than      a probe is sent over a new connection
    normal (`LivenessTimeouts`)

        the probe gets no response, and no data   the server is gone, and silent connections are
        moves on any connection                   dropped
        the probe gets a response                 the server is working; but if a heartbeat is
                                                  overdue, the connection is dropped, and the
                                                  caller may retry the request

A server must send some data immediately when a request arrives on a reused connection. For a
request with a body, that is ``100 Continue``, if the server is known to send it. Streams with the
`HEARTBEAT_HEADER` header send a heartbeat every few seconds.
"""

import asyncio
from collections.abc import Awaitable, Callable
from http import HTTPStatus
from math import inf
from typing import Final

import httpx
import msgspec

from aeorsync.remote.http1 import Http1Connection
from aeorsync.runtime.clock import SystemClock, WallClock
from aeorsync.runtime.concurrency.task_group import loop_time
from aeorsync.system import network
from aeorsync.system.interface.network import DeliveryStatus
from aeorsync.wire.headers import HEARTBEAT_HEADER, read_heartbeat_interval

_CHECK_INTERVAL_S: Final = 2.0
"""Maximum seconds between checks of the connections in use."""
_CLOCK_JUMP_S: Final = 3.0
"""If the wall clock moves by so many seconds against the monotonic one, the machine slept or the
clock was set."""


_UNRESPONSIVE_S: Final = 5.0
"""Seconds after a failed probe during which requests use a shorter timeout."""
_MIN_STREAM_IDLE_S: Final = 4.0
"""Minimum idle timeout of a stream, regardless of its heartbeat interval."""
_HEARTBEAT_HEADER: Final = HEARTBEAT_HEADER.lower().encode()


class LivenessTimeouts(msgspec.Struct, frozen=True):
    """The durations of silence that count as normal, in seconds."""

    reused_s: float = 1.5  # until the first data on a reused connection
    first_s: float = 6.0  # until the response starts on a new connection
    probe_s: float = 4.0  # until a probe gets its response
    # While sent data is unacknowledged and being retransmitted.
    lost_s: float = 5.0


class _ExchangeLiveness:
    """The liveness state of one running exchange."""

    __slots__ = (
        "acked_bytes",
        "connection",
        "expects_data",
        "has_body",
        "limit_s",
        "moved_at",
        "since",
        "url",
    )

    def __init__(
        self, line: Http1Connection, request: httpx.Request, times: LivenessTimeouts, now: float
    ) -> None:
        self.connection = line
        self.url = request.url
        self.has_body = has_body(request)
        self.expects_data = line.is_used
        self.limit_s: float | None = times.reused_s if line.is_used else times.first_s
        self.since = now
        # When data last moved. Beginning a request proves nothing about the network.
        self.moved_at = -inf
        self.acked_bytes = network.delivery_status(line.wire).acked_bytes

    def update(self, now: float) -> DeliveryStatus:
        """Record whether any data moved since the last check."""
        flow = network.delivery_status(self.connection.wire)
        if self.connection.last_received_at > self.since:
            self.since = self.moved_at = self.connection.last_received_at
            heartbeat_s = _heartbeat_interval(self.connection)
            self.expects_data = heartbeat_s > 0
            self.limit_s = (
                max(2.0 * heartbeat_s, _MIN_STREAM_IDLE_S) if self.expects_data else None
            )
        elif self.connection.is_paused or (
            (flow.is_sending or flow.unsent) and flow.acked_bytes != self.acked_bytes
        ):
            self.since = self.moved_at = now
        self.acked_bytes = flow.acked_bytes
        return flow


class LivenessCheck:
    """Checks the in-use connections of one pool, bound to one event loop."""

    def __init__(
        self,
        probe: Callable[[httpx.URL], Awaitable[Http1Connection]],
        renew: Callable[[Http1Connection | None], None],
        times: LivenessTimeouts,
        clock: WallClock | None = None,
    ) -> None:
        """Start with no connections to check.

        ``probe`` sends a small request over a new connection and returns that connection once it
        gets a response. ``renew`` replaces all idle connections with the given one.
        """
        self.sends_continue = False  # whether the server has ever sent ``100 Continue``
        self._expects_continue = True
        self._probe = probe
        self._renew = renew
        self._times = times
        self._clock = clock or SystemClock()
        self._offset = self._wall_clock_offset()
        self._exchanges: dict[Http1Connection, _ExchangeLiveness] = {}
        self._unresponsive_until = 0.0
        self._timer: asyncio.TimerHandle | None = None
        self._probe_task: asyncio.Task[None] | None = None

    @property
    def is_unresponsive(self) -> bool:
        """Whether the server recently failed to respond to a probe."""
        return loop_time() < self._unresponsive_until

    def begin_exchange(self, line: Http1Connection, request: httpx.Request) -> None:
        """Check an exchange from now on; ask for ``100 Continue`` if it has a body."""
        if (
            has_body(request)
            and self._expects_continue
            and (line.is_used or not self.sends_continue)
        ):
            request.headers["Expect"] = "100-continue"
        now = loop_time()
        exchange = self._exchanges[line] = _ExchangeLiveness(line, request, self._times, now)
        if self.is_unresponsive:
            exchange.limit_s = self._times.reused_s
        self._schedule_check(now + (exchange.limit_s or _CHECK_INTERVAL_S))

    def check_response(self, line: Http1Connection) -> None:
        """Check the status of a response.

        If a proxy or server rejects ``Expect: 100-continue``, this raises ``httpx.ReadError``. The
        request must then be retried, and the header is no longer sent.
        """
        if line.status == HTTPStatus.EXPECTATION_FAILED and self._expects_continue:
            self._expects_continue = False
            raise httpx.ReadError("a proxy or the server rejects Expect: 100-continue")

    def end_exchange(self, line: Http1Connection) -> None:
        """Stop checking an exchange."""
        self._exchanges.pop(line, None)
        self.sends_continue = self.sends_continue or line.got_continue

    def close(self) -> None:
        """Stop checking all exchanges."""
        self._exchanges.clear()
        if self._timer is not None:
            self._timer.cancel()
        if self._probe_task is not None:
            self._probe_task.cancel()

    def drop_connections_after_sleep(self) -> None:
        """Drop all connections if this machine slept since the last check."""
        offset = self._wall_clock_offset()
        if abs(offset - self._offset) < _CLOCK_JUMP_S:
            return
        self._offset = offset
        self._renew(None)
        for line in list(self._exchanges):
            line.fail(httpx.ReadError("this machine slept, or its clock was set"))

    def _wall_clock_offset(self) -> float:
        return self._clock.now_ms() / 1000 - self._clock.monotonic()

    def _schedule_check(self, at: float) -> None:
        if self._timer is not None:
            if self._timer.when() <= at:
                return
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_at(at, self._check_all)

    def _check_all(self) -> None:
        self._timer = None
        self.drop_connections_after_sleep()
        now = loop_time()
        suspects, next_at = [], now + _CHECK_INTERVAL_S
        for exchange in list(self._exchanges.values()):
            flow = exchange.update(now)
            if flow.is_stalled and flow.silent_s >= self._times.lost_s:
                exchange.connection.fail(httpx.ReadError("the connection is lost"))
            elif exchange.limit_s is None:
                continue
            elif now >= exchange.since + exchange.limit_s:
                suspects.append(exchange)
            else:
                next_at = min(next_at, exchange.since + exchange.limit_s)
        if suspects and (self._probe_task is None or self._probe_task.done()):
            self._probe_task = asyncio.create_task(self._probe_and_drop(suspects))
        if self._exchanges:
            self._schedule_check(next_at)

    async def _probe_and_drop(self, suspects: list[_ExchangeLiveness]) -> None:
        """Probe over a new connection, and drop silent connections according to the result."""
        clock = asyncio.get_running_loop().time
        began = clock()
        new_connection, error = await self._try_probe(suspects[0].url)
        for exchange in self._exchanges.values():
            exchange.update(clock())
        if isinstance(error, httpx.ReadTimeout) and self._has_traffic_since(began):
            return  # the network works, but is slow
        self._unresponsive_until = 0.0 if error is None else clock() + _UNRESPONSIVE_S
        silent = [exchange for exchange in suspects if self._is_silent(exchange, began)]
        lost = [
            exchange
            for exchange in silent
            if error is not None or self._is_heartbeat_due(exchange)
        ]
        if lost or new_connection is None:
            self._renew(new_connection)
        else:
            new_connection.abort()
        for exchange in silent:
            exchange.limit_s = None
        for exchange in lost:
            exchange.connection.fail(error or httpx.ReadError("the connection is silent"))

    async def _try_probe(
        self, url: httpx.URL
    ) -> tuple[Http1Connection | None, httpx.TransportError | None]:
        """Return a new connection on which the server responded, or else the error."""
        try:
            async with asyncio.timeout(self._times.probe_s):
                return await self._probe(url), None
        except TimeoutError:
            return None, httpx.ReadTimeout("the server does not respond")
        except httpx.TransportError as error:
            # The caller retries its request, and sees the reason if that fails.
            return None, httpx.ReadError(str(error))

    def _has_traffic_since(self, since: float) -> bool:
        return any(exchange.moved_at > since for exchange in self._exchanges.values())

    def _is_silent(self, exchange: _ExchangeLiveness, began: float) -> bool:
        return self._exchanges.get(exchange.connection) is exchange and exchange.since <= began

    def _is_heartbeat_due(self, exchange: _ExchangeLiveness) -> bool:
        return exchange.expects_data and (self.sends_continue or not exchange.has_body)


def _heartbeat_interval(line: Http1Connection) -> int:
    """Return the heartbeat interval that a stream announces in seconds, or 0 if none."""
    for name, value in line.fields:
        if name.lower() == _HEARTBEAT_HEADER:
            return read_heartbeat_interval(value.decode("latin-1"))
    return 0


def has_body(request: httpx.Request) -> bool:
    """Return whether a request has a body."""
    fields = request.headers
    return "transfer-encoding" in fields or fields.get("content-length", "0") != "0"
