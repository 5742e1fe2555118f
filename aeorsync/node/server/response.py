"""Sends the response to a request.

It differs from uvicorn in these cases:

head with a length           is held until the body is ready or the application waits, so that
                             a short response takes one write
long part, chunked coding    is written without copying it behind its length
long file                    is written by the thread that reads it (`runtime.socket_writer`)
no length, HTTP/1.0          is sent without chunks and ends with the connection; if the
                             response is interrupted, the connection is reset
error before the whole       waits briefly for the rest of the body, because few clients and
body has arrived             proxies read a response while they are still sending
100 Continue to a proxy      is delayed or omitted once the body has arrived, because some
                             versions of HAProxy drop data that arrives in the same packet
header names of WebDAV       keep their usual case, because some clients are case-sensitive
any response before the      is the last on its connection, because the next bytes may be the
whole body has arrived       rest of the body or a new request. They are drained before the
                             connection closes, so that a sending client reads the response
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager, suppress
from functools import lru_cache
from http import HTTPStatus
from typing import Any, ClassVar, Final

from uvicorn.protocols.http.httptools_impl import STATUS_LINE, RequestResponseCycle
from uvicorn.protocols.utils import HEADER_RE

from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.socket_writer import SocketWriter
from aeorsync.system import network
from aeorsync.wire import limits
from aeorsync.wire.dates import format_date

HTTP_1_0: Final = "1.0"
"""The version of HTTP that has neither chunks nor ``100 Continue``."""
CONTINUE: Final = b"HTTP/1.1 100 Continue\r\n\r\n"
_PROXY_HEADERS: Final = frozenset({b"x-forwarded-for", b"forwarded", b"via"})

CONTINUE_DELAY_SECONDS = 0.5
"""Delay before a proxy gets ``100 Continue`` although the body has arrived. aeorsync clients treat
it as a heartbeat, for which they wait 1.5 seconds."""
DRAIN_SECONDS = 2.0
"""How long an error response waits for the rest of the request body."""
_LONG_PIECE_BYTES: Final = 64 * limits.KIB
_CONTROL_CHARACTERS: Final = bytes([*range(0x20), 0x7F])
_FRAMING_HEADERS: Final = frozenset({b"connection", b"transfer-encoding"})

_clock: Final = SystemClock()
Receive = Callable[[], Awaitable[Any]]


class _CasePreservingName(bytes):
    """A header name that keeps its case when uvicorn lowercases it."""

    __slots__ = ()

    def lower(self) -> _CasePreservingName:
        return self


_WEBDAV_HEADERS: Final = {
    name.lower(): _CasePreservingName(name) for name in (b"DAV", b"ETag", b"Lock-Token")
}


@lru_cache(maxsize=1)
def _build_date_header(seconds: int) -> tuple[bytes, bytes]:
    return b"date", format_date(seconds).encode()


def date_field() -> tuple[bytes, bytes]:
    """Return the Date header for a response that is sent now."""
    return _build_date_header(_clock.now_ms() // 1000)


def set_reset_on_close(transport: asyncio.Transport, *, resets: bool = True) -> None:
    """Set whether a connection ends with a TCP reset, even if this process is killed."""
    sock = transport.get_extra_info("socket")
    if sock is not None and sock.fileno() >= 0:
        network.set_reset_on_close(sock, resets=resets)


def format_plain_head(status: int, fields: list[tuple[bytes, bytes]]) -> tuple[bytes, int] | None:
    """Return a head as uvicorn would write it, and the length of the body that it declares.

    This checks all fields at once, which is several times faster. It returns None for a head that
    uvicorn would change or reject, or that has no length.
    """
    by_name = dict(fields)
    length = by_name.get(b"content-length", b"")
    lines = b"\r\n".join(map(b": ".join, fields))
    control_count = len(lines) - len(lines.translate(None, _CONTROL_CHARACTERS))
    is_plain = (
        length.isdigit()
        and len(by_name) == len(fields)
        and control_count == 2 * (len(fields) - 1)  # only the line breaks
        and _are_plain_names(tuple(by_name))
    )
    return (b"%b%b\r\n\r\n" % (STATUS_LINE[status], lines), int(length)) if is_plain else None


@lru_cache(maxsize=64)
def _are_plain_names(names: tuple[bytes, ...]) -> bool:
    joined = b"".join(names)
    return joined.islower() and not HEADER_RE.search(joined) and _FRAMING_HEADERS.isdisjoint(names)


class ResponseSender:
    """Sends the messages of the application for one request.

    ``close_after_request`` closes the connection as soon as the whole body has arrived.
    """

    _is_thread_writing: ClassVar = False
    """Whether a thread is currently reading, verifying and writing data to a socket. Several such
    threads would starve the event loop of the interpreter lock, and so delay all other requests.
    """

    def __init__(
        self,
        cycle: RequestResponseCycle,
        receive: Receive,
        close_after_request: Callable[[], None],
    ) -> None:
        self._cycle = cycle
        self._receive = receive
        self._close_after_request = close_after_request
        self._is_unframed = False
        self._held_head = b""
        self._fields: Iterable[tuple[bytes, bytes]] = ()

    @property
    def is_event_stream(self) -> bool:
        """Whether the response is an event stream, which ends only when the client leaves."""
        types = (text for name, text in self._fields if name == b"content-type")
        return any(text.startswith(b"text/event-stream") for text in types)

    async def __call__(self, message: Any) -> None:  # noqa: ANN401 - uvicorn's types are private
        """Send one message; see the ASGI specification."""
        cycle = self._cycle
        if message["type"] == "http.response.start":
            if cycle.more_body and message["status"] >= HTTPStatus.BAD_REQUEST:
                await self._discard_request_body()
            self._prepare_response_head(message)
            if self._hold_head(message):
                return
        elif self._held_head:
            message = self._join_with_head(message)
        elif self._is_long_piece(message):
            await self._send_long_piece(message["body"])
            return
        elif self._is_unframed:
            # uvicorn writes an unchunked body only if it has an expected length.
            cycle.expected_content_length = len(message.get("body", b""))
        if cycle.flow.write_paused:
            await self._drain()
        is_last = message["type"] == "http.response.body" and not message.get("more_body", False)
        if is_last and self._is_unframed:
            set_reset_on_close(cycle.transport, resets=False)
        if is_last and cycle.more_body and not cycle.keep_alive:
            cycle.keep_alive = True  # otherwise uvicorn would close immediately
            await cycle.send(message)
            self._close_after_request()
        else:
            await cycle.send(message)

    @asynccontextmanager
    async def socket_writer(self, *, is_light: bool = False) -> AsyncIterator[SocketWriter | None]:
        """Implement `runtime.socket_writer.SocketWriterProvider`, if the length is known."""
        writer = await self._open_socket_writer(is_light=is_light)
        if writer is None:
            yield None
            return
        ResponseSender._is_thread_writing = ResponseSender._is_thread_writing or not is_light
        try:
            with writer:
                yield writer
        finally:
            ResponseSender._is_thread_writing = ResponseSender._is_thread_writing and is_light
            self._cycle.expected_content_length -= writer.sent

    async def _open_socket_writer(self, *, is_light: bool) -> SocketWriter | None:
        transport = self._cycle.transport
        self._write_held_head()
        if not self._may_write_from_thread(is_light=is_light):
            return None
        # With a limit of 0, draining waits until the buffer is completely empty.
        transport.set_write_buffer_limits(0)
        try:
            await self._drain()
        finally:
            if not transport.is_closing():  # the client may have left meanwhile
                transport.set_write_buffer_limits()
        if (
            self._may_write_from_thread(is_light=is_light)
            and not transport.get_write_buffer_size()
        ):
            with suppress(OSError):
                sock = network.duplicate_for_thread(transport.get_extra_info("socket").fileno())
                return None if sock is None else SocketWriter(sock)
        return None

    def _may_write_from_thread(self, *, is_light: bool) -> bool:
        cycle = self._cycle
        has_length = cycle.chunked_encoding is False and not self._is_unframed
        is_open = not (cycle.disconnected or cycle.transport.is_closing())
        is_plain = cycle.transport.get_extra_info("sslcontext") is None
        return (
            has_length
            and is_open
            and is_plain
            and (is_light or not ResponseSender._is_thread_writing)
        )

    def delay_continue(self) -> None:
        """Delay ``100 Continue`` to a proxy, so that it is not sent with the response."""
        cycle = self._cycle
        is_due = cycle.waiting_for_100_continue and not cycle.more_body
        if is_due and _is_forwarded(cycle.scope["headers"]):
            cycle.waiting_for_100_continue = False
            asyncio.get_running_loop().call_later(CONTINUE_DELAY_SECONDS, self._send_continue)

    def _send_continue(self) -> None:
        if not (self._cycle.response_started or self._cycle.transport.is_closing()):
            self._cycle.transport.write(CONTINUE)

    def abort_if_incomplete(self) -> None:
        """Reset the connection if the client could mistake a partial response for all of it."""
        self._write_held_head()
        if self._is_unframed and not self._cycle.response_complete:
            self._cycle.transport.abort()  # over TLS, closing signals a complete response

    async def _discard_request_body(self) -> None:
        """Read and discard the rest of the body, for at most `DRAIN_SECONDS`.

        A client that waits for ``100 Continue`` has not sent a body, and the error response tells
        it not to.
        """
        if self._cycle.waiting_for_100_continue:
            return
        with suppress(TimeoutError):
            async with asyncio.timeout(DRAIN_SECONDS):
                while self._cycle.more_body:
                    if (await self._receive())["type"] == "http.disconnect":
                        return

    def _prepare_response_head(self, message: Any) -> None:  # noqa: ANN401
        cycle = self._cycle
        cycle.default_headers = [date_field()]
        self._fields = message.get("headers", ())
        if cycle.scope["path"].startswith("/dav"):
            headers = message["headers"]
            message["headers"] = [
                (_WEBDAV_HEADERS.get(name, name), text) for name, text in headers
            ]
        if cycle.more_body:
            # Some clients and proxies skip the rest of the body and send the next request.
            cycle.keep_alive = False
        if cycle.scope["http_version"] == HTTP_1_0 and not any(
            name.lower() == b"content-length" for name, _ in message.get("headers", ())
        ):
            self._is_unframed, cycle.chunked_encoding = True, False
            set_reset_on_close(cycle.transport)

    def _hold_head(self, message: Any) -> bool:  # noqa: ANN401
        """Begin a response without writing its head yet. Return False if uvicorn must begin it."""
        cycle = self._cycle
        if cycle.response_started or not cycle.keep_alive or cycle.scope["method"] == "HEAD":
            return False
        head = format_plain_head(
            message["status"], [*cycle.default_headers, *message.get("headers", ())]
        )
        if head is None:
            return False
        self._held_head, cycle.expected_content_length = head
        cycle.response_started = True
        cycle.chunked_encoding = cycle.waiting_for_100_continue = False
        asyncio.get_running_loop().call_soon(self._write_held_head)
        return True

    def _join_with_head(self, message: Any) -> Any:  # noqa: ANN401
        """Return the first part of the body, with the held head in front if the part is short."""
        cycle, body = self._cycle, message.get("body", b"")
        if len(body) > min(_LONG_PIECE_BYTES, cycle.expected_content_length):
            self._write_held_head()
            return message
        head, self._held_head = self._held_head, b""
        cycle.expected_content_length += len(head)
        return {**message, "body": head + body}

    def _write_held_head(self) -> None:
        if self._held_head:
            head, self._held_head = self._held_head, b""
            if not self._cycle.transport.is_closing():
                self._cycle.transport.write(head)

    def _is_long_piece(self, message: Any) -> bool:  # noqa: ANN401
        """Whether uvicorn would copy this long part of the body to prepend its length.

        Only chunked coding needs these lengths, and the response to a HEAD request has no body.
        """
        is_framed = self._cycle.chunked_encoding is True and not self._cycle.response_complete
        return (
            is_framed
            and message.get("more_body", False)
            and len(message["body"]) >= _LONG_PIECE_BYTES
        )

    async def _send_long_piece(self, body: bytes) -> None:
        cycle = self._cycle
        await self._drain()
        if not cycle.disconnected:
            cycle.transport.writelines((b"%x\r\n" % len(body), body, b"\r\n"))

    async def _drain(self) -> None:
        # Called before a write instead of after it, so that the application can produce the next
        # part meanwhile.
        if self._cycle.flow.write_paused and not self._cycle.disconnected:
            await self._cycle.flow.drain()


def _is_forwarded(fields: Iterable[tuple[bytes, bytes]]) -> bool:
    """Whether a request says that it came through a proxy."""
    return any(name in _PROXY_HEADERS for name, _ in fields)
