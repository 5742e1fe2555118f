"""Serves HTTP/1.1 on one connection: uvicorn's protocol, with limits on each client.

    head or trailers       at most `limits.MAX_HEAD` bytes and `limits.MAX_HEADER_FIELDS` fields
    pipelined requests     at most `limits.MAX_PIPELINED_REQUESTS`
    connections            at most `max_connections`; a new one replaces the longest idle one
    head                   complete `HEAD_SECONDS` after its first byte, or after connecting
    body                   at most `BODY_SECONDS` from one byte to the next
    body after a response  complete within `DISCARD_BODY_SECONDS`; then the connection closes
    reading a response     at least `MIN_SENT_BYTES` bytes in `SEND_SECONDS`, or the rest

A client that exceeds a limit gets a JSON error, and the connection is closed. If a response is in
progress, the client gets that whole response instead. If a body is truncated, the request handler
sees a disconnect, and its own response is sent.

A head that a proxy and this server could parse differently is also rejected. If the proxy finds
another host, or another end of the body, a client could smuggle a request past it (RFC 9112, 3.2
and 6.1). `server.response` sends the responses.
"""

import asyncio
import re
from asyncio import TimerHandle, Transport
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any, Final, cast

import httptools
import msgspec
from uvicorn.protocols.http.httptools_impl import (
    STATUS_LINE,
    HttpToolsProtocol,
    RequestResponseCycle,
)

from aeorsync.errors import BadRequestError, LinkExpiredError, UnauthorizedError, UnavailableError
from aeorsync.node.api.request.credentials import DAV_PREFIX
from aeorsync.node.api.web.problems import BODY_TIMED_OUT, RequestTimeoutError
from aeorsync.node.api.web.replies import Problem
from aeorsync.node.server.body_protocol import BodyProtocol
from aeorsync.node.server.half_close import ResetWatcher
from aeorsync.node.server.response import HTTP_1_0, ResponseSender, date_field, set_reset_on_close
from aeorsync.runtime import long_body, socket_writer
from aeorsync.system import network, processes
from aeorsync.system.interface.network import DeliveryStatus
from aeorsync.wire import limits
from aeorsync.wire.limits import KIB

HEAD_SECONDS = 30.0
BODY_SECONDS = 60.0
SEND_SECONDS = 60.0
MIN_SENT_BYTES = 16 * limits.KIB
IDLE_SECONDS = 1.0
"""Minimum idle time before a connection is evicted, because a request may be in transit."""
LINGER_SECONDS = 1.0
"""Time for a client to read an error response before further data causes a reset."""
DISCARD_BODY_SECONDS = 300.0
"""Time to drain the rest of a body after the response, before the connection closes."""
RESERVED_FILES = 160
"""File descriptors that are reserved for packs, the database and peers."""
_MAX_REFUSED_CONNECTIONS = 16
"""Number of connections over the limit that get an error response; the rest are aborted."""

_DISCONNECT = {"type": "http.disconnect"}

_HOST: Final = re.compile(
    rb"(?:\[[0-9A-Za-z:.%_~-]+\]|[^\x00-\x20\x7f\[\]/?#@:,\\]*)(?::[0-9]*)?\Z"
)


LONG_BODY_BYTES: Final = 256 * KIB
"""The minimum remaining body size in bytes for which a `BodyProtocol` is used."""


@dataclass(frozen=True, slots=True)
class HttpError:
    """The error response that is sent before a connection is closed."""

    status: int
    code: str
    text: str


_MALFORMED = HttpError(400, BadRequestError.code, "the request is not valid HTTP")
_TOO_LARGE = HttpError(
    431,
    "HEAD_TOO_LARGE",
    f"the header exceeds {limits.MAX_HEAD} bytes or {limits.MAX_HEADER_FIELDS} fields",
)
_URL_FRAGMENT = HttpError(
    400, BadRequestError.code, "write # in a name as %23; nothing was changed"
)
_PIPELINE_FULL = HttpError(429, "RATE_LIMITED", "too many pipelined requests on this connection")
_TIMED_OUT = HttpError(
    RequestTimeoutError.status, RequestTimeoutError.code, "the request did not arrive in time"
)
_SERVER_FULL = HttpError(
    503, UnavailableError.code, "too many connections are open; try again later"
)


def max_connections() -> int:
    """Return the connection limit, reduced if the process may open too few files."""
    files = processes.open_file_limit()
    return min(limits.MAX_CONNECTIONS, max(files - RESERVED_FILES, files // 4))


class _RefusedError(Exception):
    """Stops the parser; the client gets the error in ``refusal``."""

    def __init__(self, refusal: HttpError) -> None:
        super().__init__(refusal.text)
        self.refusal = refusal


class BoundedProtocol(HttpToolsProtocol):
    """The HTTP protocol of one connection, with the limits of this module."""

    def __init__(self, *args: Any, **kwargs: Any) -> None:  # noqa: ANN401 - passed on
        super().__init__(*args, **kwargs)
        self._is_refused = False
        self._is_draining = False
        # The fields up to `_pending` describe the request that is arriving.
        self._upgrade_framing = b""
        """The body-length header of an upgrade request, whose body the parser would skip."""
        self._in_head = False
        self._in_body = False
        self._size = 0
        self._fields = 0
        # Bytes received since the last parser callback; an upper bound on its buffer.
        self._pending = 0
        # Bytes of the body that have not arrived, if the head says how long it is.
        self._body_left = 0
        self._long_body: BodyProtocol | None = None
        self._budget: long_body.BodyMemoryBudget | None = None
        self._running: RequestResponseCycle | None = None  # `cycle` may be queued after it
        self._sender: ResponseSender | None = None  # the sender of `_running`
        self._watcher: ResetWatcher | None = None
        self._truncated: RequestResponseCycle | None = None
        self._deadline: TimerHandle | None = None
        self._send_timer: TimerHandle | None = None
        self._linger_timer: TimerHandle | None = None
        self._last_progress = 0  # the last value of `_send_progress`
        # When the connection began to wait for the next request.
        self.idle_since = self.loop.time()

    # Connection

    def connection_made(self, transport: Transport) -> None:  # type: ignore[override]
        """Accept the connection or refuse it; asyncio calls this."""
        super().connection_made(transport)
        excess = len(self.connections) - max_connections()
        if excess > 0 and self._evict_idle():
            self._set_read_deadline()
        elif excess > _MAX_REFUSED_CONNECTIONS:
            self.transport.abort()
        elif excess > 0:
            self._refuse(_SERVER_FULL)
        else:
            self._set_read_deadline()

    def _evict_idle(self) -> bool:
        """Close the longest-idle connection, if it has been idle for `IDLE_SECONDS`."""
        latest = self.loop.time() - IDLE_SECONDS
        others = (other for other in self.connections if isinstance(other, BoundedProtocol))
        idle = [other for other in others if other.is_idle and other.idle_since <= latest]
        if not idle:
            return False
        min(idle, key=lambda other: other.idle_since).transport.abort()
        return True

    @property
    def is_idle(self) -> bool:
        """Whether the connection only awaits a new request or drains a finished one."""
        cycle = cast("RequestResponseCycle | None", self.cycle)
        is_answered = cycle is None or cycle.response_complete
        is_busy = self._in_body and not self._is_draining
        is_open = not (is_busy or self._is_refused or self.transport.is_closing())
        return is_answered and is_open and not self.pipeline

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel all timers; asyncio calls this when the connection has ended."""
        self._cancel_deadline()
        self._cancel_send_timer()
        if self._linger_timer is not None:
            # Otherwise the timer would keep the connection in memory until it fires.
            self._linger_timer.cancel()
        if self._watcher is not None:
            self._watcher.cancel()
        self._sender = self._watcher = None
        self._long_body = None  # breaks a reference cycle
        running, self._running = self._running, None
        if running is not None and not running.response_complete:
            running.disconnected = True  # uvicorn notifies only the last request
            running.message_event.set()
        super().connection_lost(exc)

    def eof_received(self) -> bool:  # type: ignore[override]
        """Stay open if complete requests wait for responses; see `server.half_close`."""
        running, sender = self._running, self._sender
        # TLS transports cannot stay half open.
        may_stay = self.scheme != "https" and not (self._in_body or self._is_refused)
        is_waiting = running is not None and not running.response_complete
        if running and may_stay and is_waiting and not (sender and sender.is_event_stream):
            self.cycle.keep_alive = False
            self._watcher = self._watcher or ResetWatcher(self.transport, running)
            return True
        self.loop.call_soon(self._set_send_deadline)  # asyncio closes once the client has read
        return False

    def timeout_keep_alive_handler(self) -> None:
        """Close a connection that was idle for too long; uvicorn calls this."""
        self._close()

    def shutdown(self) -> None:
        """Close after the current response; call repeatedly until the connection is gone."""
        if self.transport.is_closing():
            # TLS would wait until the client closes, too, which an idle one never does.
            self._cancel_send_timer()
            before, (self._last_progress, is_waiting) = self._last_progress, self._send_progress()
            if self._last_progress == before and not is_waiting:
                self.transport.abort()
        elif self._running is not None or self.idle_since + IDLE_SECONDS <= self.loop.time():
            super().shutdown()

    def data_received(self, data: bytes | memoryview) -> None:
        """Parse received bytes; asyncio calls this."""
        self._unset_keepalive_if_required()
        if self._is_refused or self.transport.is_closing():
            return
        self._pending += len(data)
        try:
            self._feed_parser(memoryview(data))
        except httptools.HttpParserError as error:
            if self._is_draining:
                self._close()
                return
            cause = error.__context__
            self._refuse(cause.refusal if isinstance(cause, _RefusedError) else _MALFORMED)
            return
        if self._pending > limits.MAX_HEAD:
            self._refuse(_TOO_LARGE)
            return
        self._set_read_deadline()
        if self._body_left >= LONG_BODY_BYTES and not self.transport.is_closing():
            self._long_body = BodyProtocol(self, self._body_left)
            self._long_body.set_memory_budget(self._budget)

    def _feed_parser(self, data: memoryview) -> None:
        while data:
            try:
                self.parser.feed_data(data)
            except httptools.HttpParserUpgrade as upgrade:
                # The server never upgrades, so the body or the next request follows.
                data = data[upgrade.args[0] :]
                if self._upgrade_framing:
                    self.parser.feed_data(b"POST / HTTP/1.1\r\n%b\r\n\r\n" % self._upgrade_framing)
            else:
                return

    # Parser callbacks

    def on_message_begin(self) -> None:
        """Begin a head; refuse it if the connection closes after the present body."""
        if self._is_draining:
            raise _RefusedError(_MALFORMED)
        super().on_message_begin()
        self._in_head = True
        self._size = self._fields = 0

    def on_url(self, url: bytes) -> None:
        """Receive a part of the request line."""
        self._count_head_bytes(len(url))
        super().on_url(url)

    def on_header(self, name: bytes, value: bytes) -> None:
        """Receive a header field; trailers are counted and dropped."""
        self._fields += 1
        self._count_head_bytes(len(name) + len(value) + len(b": \r\n"))
        if self._in_head:
            super().on_header(name, value)

    def on_headers_complete(self) -> None:
        """Start the request, or queue it behind earlier ones."""
        if self._upgrade_framing:
            # The request has started; `_feed_parser` made this head to tell the parser the body's
            # length.
            self._upgrade_framing = b""
            self._in_head, self._in_body = False, True
            return
        version = self.parser.get_http_version()
        fault = find_head_error(version, self.headers)
        if fault is not None:
            raise _RefusedError(fault)
        if b"#" in self.url and DAV_PREFIX in self.url:
            # The parser drops the fragment, so a WebDAV DELETE could hit the parent folder.
            raise _RefusedError(_URL_FRAGMENT)
        if version == HTTP_1_0:
            self.expect_100_continue = False
        if len(self.pipeline) >= limits.MAX_PIPELINED_REQUESTS:
            raise _RefusedError(_PIPELINE_FULL)
        if self.parser.should_upgrade():
            self._upgrade_framing = _find_framing_header(self.headers)
        self._body_left = int(dict(self.headers).get(b"content-length", 0))
        super().on_headers_complete()
        if self._upgrade_framing:
            # uvicorn would close the connection, because only `_feed_parser` can read this body.
            self.cycle.keep_alive = version != HTTP_1_0 and self.parser.should_keep_alive()
        self._in_head, self._in_body = False, True
        self._size = self._fields = self._pending = 0

    def on_body(self, body: bytes) -> None:
        """Receive a part of the body."""
        self._pending = 0
        self._body_left -= len(body)
        super().on_body(body)

    def on_message_complete(self) -> None:
        """End the body."""
        if self._upgrade_framing:
            return
        self._pending = self._body_left = 0
        self._in_body = False
        self._long_body = None
        self._cancel_deadline()
        super().on_message_complete()
        if self._is_draining:
            self._close()

    def _count_head_bytes(self, size: int) -> None:
        self._size += size
        if self._size > limits.MAX_HEAD or self._fields > limits.MAX_HEADER_FIELDS:
            raise _RefusedError(_TOO_LARGE)

    # Requests

    def _start_asgi_task(self, cycle: RequestResponseCycle, app: Any) -> None:  # noqa: ANN401 - uvicorn's type is private
        async def receive() -> Any:  # noqa: ANN401 - passed on
            message = _DISCONNECT if self._truncated is cycle else await cycle.receive()
            body, cycle.body = cycle.body, cast("bytearray", RequestBody())
            if message["type"] == "http.disconnect" and body and not cycle.response_complete:
                # Deliver the data received so far, so that the client can resume.
                return {"type": "http.request", "body": bytes(body), "more_body": True}
            return message

        sender = ResponseSender(cycle, receive, self._close_after_request)
        self._running, self._sender = cycle, sender

        async def serve(scope: Any, *_: object) -> None:  # noqa: ANN401 - passed on
            sender.delay_continue()
            scope["extensions"] = {
                socket_writer.ASGI_EXTENSION: sender.socket_writer,
                long_body.ASGI_EXTENSION: self._bind_memory_budget,
            }
            try:
                await app(scope, receive, sender)
            except BaseException as error:
                if cycle.disconnected and isinstance(error, asyncio.CancelledError):
                    return  # the node is stopping; uvicorn would log an error
                if isinstance(error, LinkExpiredError | UnauthorizedError):  # a revoked download
                    cycle.disconnected = True
                    self.transport.abort()
                    return
                sender.abort_if_incomplete()
                self.loop.call_soon(self._set_send_deadline)  # uvicorn closes
                raise

        super()._start_asgi_task(cycle, serve)

    def _bind_memory_budget(self, budget: long_body.BodyMemoryBudget) -> Callable[[], None]:
        """Implement `runtime.long_body.BudgetBinder`."""

        def unbind() -> None:
            if self._budget is budget:  # else the next request has begun
                self._set_memory_budget(None)

        self._set_memory_budget(budget)
        return unbind

    def _set_memory_budget(self, budget: long_body.BodyMemoryBudget | None) -> None:
        self._budget = budget
        if self._long_body is not None:
            self._long_body.set_memory_budget(budget)

    def on_response_complete(self) -> None:
        """Continue with the next request, or stop reading if the connection was refused."""
        super().on_response_complete()
        self.idle_since = self.loop.time()
        self._set_send_deadline()
        if self._is_refused:
            self.flow.pause_reading()

    # Data that the client has not read yet

    def pause_writing(self) -> None:
        """Make the application wait; asyncio calls this when the send buffer is full."""
        super().pause_writing()
        self._set_send_deadline()

    def resume_writing(self) -> None:
        """Resume the application. asyncio calls this when the send buffer has space."""
        if not self.transport.is_closing():
            self._cancel_send_timer()
        super().resume_writing()

    def _set_send_deadline(self) -> None:
        """Set the deadline for the client to read the sent data, if any may be waiting."""
        if self._send_timer is None and self in self.connections and self._may_have_unsent_data():
            self._last_progress = self._send_progress()[0]
            self._send_timer = self.loop.call_later(SEND_SECONDS, self._on_send_deadline)

    def _may_have_unsent_data(self) -> bool:
        # With TLS there is a second buffer, whose size the transport does not tell.
        is_hidden = self.scheme == "https" and self.transport.is_closing()
        return is_hidden or self.transport.get_write_buffer_size() > 0

    def _send_progress(self) -> tuple[int, bool]:
        """Return a byte count that grows as the client reads, and whether data is pending.

        The transport's buffer is a poor measure, as the kernel drains it in steps of about a MiB.
        """
        sock, held = (
            self.transport.get_extra_info("socket"),
            self.transport.get_write_buffer_size(),
        )
        flow = DeliveryStatus() if sock is None else network.delivery_status(sock)
        return flow.acked_bytes or -held, bool(held or flow.unsent or flow.is_sending)

    def _cancel_send_timer(self) -> None:
        if self._send_timer is not None:
            self._send_timer.cancel()
            self._send_timer = None

    def _on_send_deadline(self) -> None:
        self._send_timer = None
        if self._send_progress()[0] - self._last_progress >= MIN_SENT_BYTES:
            self._set_send_deadline()
        elif self._may_have_unsent_data():
            self.abort()

    def abort(self) -> None:
        """Close the connection now, with a reset if part of a response is undelivered."""
        if self._send_progress()[1]:
            set_reset_on_close(self.transport)
        self.transport.abort()

    def _close(self) -> None:
        """Close after the client has read all sent data, or has let the deadline pass."""
        self.transport.close()
        self._set_send_deadline()

    def _close_after_request(self) -> None:
        """Close once the rest of an answered request has arrived, or after a timeout."""
        if self.transport.is_closing():
            return  # a timer would keep the connection in memory
        if self._in_body:
            self._is_draining = not self._is_refused
            self._linger(DISCARD_BODY_SECONDS if self._is_draining else LINGER_SECONDS)
        else:
            self._close()

    def _linger(self, seconds: float) -> None:
        """Close after a delay, because a client that is still sending would get a reset.

        The reset would keep that client from reading the response.
        """
        if self.transport.can_write_eof():
            self.transport.write_eof()
        self._linger_timer = self.loop.call_later(seconds, self._close)

    # Refusals and deadlines

    def _refuse(self, refusal: HttpError) -> None:
        """Stop reading and close. Send the error unless a response is in progress."""
        self._is_refused = True
        self._cancel_deadline()
        self.flow.pause_reading()
        cycle = cast("RequestResponseCycle | None", self.cycle)
        if cycle is not None and not cycle.response_complete:
            cycle.keep_alive = False
            if self._in_body:
                self._truncated = cycle
                cast("dict[str, object]", cycle.scope)[BODY_TIMED_OUT] = refusal is _TIMED_OUT
                cycle.message_event.set()
            return
        if not self._in_body:
            self._write_refusal(refusal)
        self._linger(LINGER_SECONDS)

    def _write_refusal(self, refusal: HttpError) -> None:
        body = msgspec.json.encode(Problem(refusal.text, refusal.code))
        fields = [
            date_field(),
            (b"content-type", b"application/json"),
            (b"content-length", b"%d" % len(body)),
            (b"connection", b"close"),
        ]
        head = b"".join(b"%b: %b\r\n" % field for field in fields)
        self.transport.write(STATUS_LINE[refusal.status] + head + b"\r\n" + body)

    def _set_read_deadline(self) -> None:
        """Set the deadline for the next part of a request, if the client has to send one."""
        is_idle = self.cycle is None or self.cycle.response_complete
        if self._in_body:
            self._cancel_deadline()
            self._deadline = self.loop.call_later(BODY_SECONDS, self._on_body_deadline)
        elif not (self._in_head or is_idle):
            self._cancel_deadline()
        elif self._deadline is None:
            self._deadline = self.loop.call_later(HEAD_SECONDS, self._on_head_deadline)

    def _cancel_deadline(self) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
            self._deadline = None

    def _on_body_deadline(self) -> None:
        self._deadline = None
        silent_at = BODY_SECONDS + (self._long_body.last_read_at if self._long_body else 0.0)
        if self.flow.read_paused:
            self._set_read_deadline()  # the client waits for us, because reading is paused
        elif silent_at > self.loop.time():
            self._deadline = self.loop.call_at(silent_at, self._on_body_deadline)
        else:
            self._refuse(_TIMED_OUT)

    def _on_head_deadline(self) -> None:
        self._deadline = None
        if self._in_head:
            self._refuse(_TIMED_OUT)
        else:
            self._close()


def _bad_request(text: str) -> HttpError:
    return HttpError(400, BadRequestError.code, text)


_NO_HOST: Final = _bad_request("the request has no Host field")
_MULTIPLE_HOSTS: Final = _bad_request("the request has several Host fields")
_BAD_HOST: Final = _bad_request("the Host field is not a valid host or host:port")
_UNSUPPORTED_CODING: Final = _bad_request("only the chunked transfer coding is supported")
_CODING_IN_HTTP_1_0: Final = _bad_request(
    "HTTP/1.0 has no transfer codings; send Content-Length, or use HTTP/1.1"
)


def find_head_error(version: str, fields: Iterable[tuple[bytes, bytes]]) -> HttpError | None:
    """Return why a head is rejected, or None if valid. Field names must be lowercase."""
    hosts = []
    for name, value in fields:
        if name == b"host":
            hosts.append(value)
        elif name == b"transfer-encoding":
            if version == HTTP_1_0:
                return _CODING_IN_HTTP_1_0
            if value.strip(b" \t").lower() != b"chunked":
                return _UNSUPPORTED_CODING
    if len(hosts) > 1:
        return _MULTIPLE_HOSTS
    if not hosts:
        return None if version == HTTP_1_0 else _NO_HOST
    return None if _HOST.match(hosts[0].strip(b" \t")) else _BAD_HOST


def _find_framing_header(fields: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return the header field that states the length of the body; empty without a body."""
    for name, value in fields:
        if name == b"transfer-encoding" or (name == b"content-length" and value.strip(b"0 \t")):
            return b"%b: %b" % (name, value)
    return b""


class RequestBody:
    """Replaces the bytearray in which uvicorn collects a body.

    A long body has only one pending piece at a time. That piece is passed on without copying,
    whereas a bytearray would copy it twice. Further pieces are concatenated, however small.
    """

    __slots__ = ("_first", "_more")

    def __init__(self) -> None:
        self._first = b""
        self._more = bytearray()

    def __iadd__(self, data: bytes) -> RequestBody:  # noqa: PYI034 - typing.Self says no more here
        if self._first:
            self._more += data
        else:
            self._first = data
        return self

    def __len__(self) -> int:
        return len(self._first) + len(self._more)

    def __bytes__(self) -> bytes:
        return self._first + self._more if self._more else self._first
