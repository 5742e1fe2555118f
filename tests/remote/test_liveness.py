"""Tests for distinguishing dead connections from slow servers."""

import asyncio
import socket
import time
from contextlib import AbstractAsyncContextManager, suppress

import pytest

from aeorsync.errors import ResponseTimeoutError, UnavailableError
from aeorsync.remote import liveness
from aeorsync.remote.connection import Connection
from aeorsync.remote.liveness import LivenessTimeouts
from aeorsync.remote.messages import Request
from aeorsync.remote.pool import ConnectionPool
from aeorsync.remote.trust import system_trust
from aeorsync.runtime.clock import SystemClock
from tests.remote.servers import OK, Serve, Server, serving
from tests.support.cluster.peer import stream_pieces

TIMES = LivenessTimeouts(reused_s=0.1, first_s=0.2, probe_s=0.3, lost_s=1.0)
CONTINUE = b"HTTP/1.1 100 Continue\r\n\r\n"
STREAM = b"HTTP/1.1 200 OK\r\n%b\r\n: hello\n\n"
KIB = 1 << 10
SIZE = 5120 * KIB


class ContinueServer:
    """A server that sends 100 Continue and then responds.

    Attributes:
        asked: The methods of all requests except liveness probes.
    """

    def __init__(
        self, *, think_s: float = 0, first_goes_mute: bool = False, get: bytes = OK
    ) -> None:
        self.think_s, self.first_goes_mute, self.get = think_s, first_goes_mute, get
        self.connections = 0
        self.asked: list[bytes] = []

    async def __call__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        number = self.connections = self.connections + 1
        while True:
            head = (await reader.readuntil(b"\r\n\r\n")).lower()
            method = head.partition(b" ")[0]
            if method == b"options":
                writer.write(OK)
                continue
            self.asked.append(method)
            if self.first_goes_mute and number == 1 and len(self.asked) > 1:
                await reader.read()
            if b"expect: 100-continue" in head:
                writer.write(CONTINUE)
            if b"content-length: 2" in head:
                await reader.readexactly(2)
            await asyncio.sleep(self.think_s)
            writer.write(self.get if method == b"get" else OK)


class Clock(SystemClock):
    """A clock that can simulate a system suspend."""

    slept_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.slept_ms


def checked_connection(
    serve: Serve, times: LivenessTimeouts = TIMES, clock: Clock | None = None
) -> AbstractAsyncContextManager[Connection]:
    return serving(serve, transport=ConnectionPool(system_trust(), 8, 300.0, times, clock))


@pytest.mark.parametrize(("method", "body"), [("GET", b""), ("POST", b"{}")])
async def test_a_request_on_a_dead_connection_is_retried_on_a_new_one(
    method: str, body: bytes
) -> None:
    async with checked_connection(server := ContinueServer(first_goes_mute=True)) as way:
        await way.call("POST", "/", b"{}")
        for _ in range(3):
            assert await way.call(method, "/", body) == b"{}"
    assert (len(server.asked), server.connections) == (5, 2)


async def test_a_non_retryable_request_fails_when_its_connection_is_dead() -> None:
    async with checked_connection(server := ContinueServer(first_goes_mute=True)) as way:
        await way.call("POST", "/", b"{}")
        with pytest.raises(UnavailableError):
            async with way.exchange(Request("POST", "/", b"{}", may_repeat=False)):
                pass
        assert await way.call("POST", "/", b"{}") == b"{}"
    assert len(server.asked) == 3


async def test_a_request_to_a_slow_server_is_sent_only_once() -> None:
    async with checked_connection(server := ContinueServer(think_s=0.7)) as way:
        await way.call("GET", "/")
        await way.call("POST", "/", b"{}")
    assert server.asked == [b"get", b"post"]


async def test_expect_continue_is_dropped_if_a_proxy_rejects_it() -> None:
    async with checked_connection(
        server := Server(b"HTTP/1.1 417 No\r\nContent-Length: 0\r\n\r\n", OK), LivenessTimeouts()
    ) as way:
        for _ in range(2):
            assert await way.call("POST", "/", b"{}") == b"{}"
    assert [b"expect" in head for heads in server.seen for head in heads] == [True, False, False]


async def test_server_that_accepts_but_never_responds_is_detected_quickly() -> None:
    async with checked_connection(lambda reader, _: reader.read()) as way, asyncio.timeout(3):
        with pytest.raises(ResponseTimeoutError):
            await way.call("POST", "/", b"{}", deadline_s=600)


@pytest.mark.parametrize("piece", [32 * KIB, 512 * KIB], ids=["steadily", "in bursts"])
async def test_a_slow_upload_that_flows_is_never_cut_off(piece: int) -> None:
    """Between bursts, the server's buffer is full and no data is unacknowledged."""

    async def sip(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # Otherwise the kernel would buffer the whole body.
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, piece // 2)
        if (await reader.readuntil(b"\r\n\r\n")).startswith(b"OPTIONS"):
            await reader.read()  # never respond to probes
        for _ in range(SIZE // piece):
            await reader.readexactly(piece)
            await asyncio.sleep(8 * piece / SIZE)
        writer.write(OK)

    pieces, fields = [bytes(KIB)] * (SIZE // KIB), {"Content-Length": str(SIZE)}
    asked = Request(
        "PUT", "/", lambda: stream_pieces(pieces), fields, may_repeat=False, idle_s=600
    )
    async with (
        checked_connection(sip, LivenessTimeouts(first_s=2.5, probe_s=3.5)) as way,
        way.exchange(asked) as answer,
    ):
        assert answer.status == 200


async def test_connections_are_dropped_after_a_system_suspend() -> None:
    async with checked_connection(
        server := ContinueServer(get=STREAM % b""), LivenessTimeouts(), clock := Clock()
    ) as way:
        await way.call("POST", "/", b"{}")
        async with way.exchange(Request("GET", "/", idle_s=600)) as answer:
            assert await anext(answer.pieces)
            await way.call("POST", "/", b"{}")
            clock.slept_ms = 60_000
            await way.call("POST", "/", b"{}")
            with pytest.raises(UnavailableError, match="slept"):
                await anext(answer.pieces)
    assert server.connections == 3


async def test_a_stream_with_an_overdue_heartbeat_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    async def stream(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if (await reader.readuntil(b"\r\n\r\n")).startswith(b"OPTIONS"):
            writer.write(OK)
        else:
            writer.write(STREAM % b"X-AeorSync-Pulse: 1\r\n")
            await asyncio.sleep(0.5)
            writer.write(b":\n\n")
        await reader.read()

    monkeypatch.setattr(liveness, "_MIN_STREAM_IDLE_S", 0)
    began = time.monotonic()
    async with (
        checked_connection(stream) as way,
        way.exchange(Request("GET", "/", idle_s=600)) as answer,
    ):
        with pytest.raises(UnavailableError):
            _ = [piece async for piece in answer.pieces]
    assert time.monotonic() - began > 2.4


async def test_requests_that_only_begin_do_not_keep_a_dead_stream_open(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def answer_once(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if (await reader.readuntil(b"\r\n\r\n")).startswith(b"GET /stream"):
            writer.write(STREAM % b"X-AeorSync-Pulse: 1\r\n")
        await reader.read()

    async def keep_retrying(way: Connection) -> None:
        while not is_over.is_set():
            with suppress(UnavailableError):
                await way.call("POST", "/", b"{}", deadline_s=0.1)

    monkeypatch.setattr(liveness, "_MIN_STREAM_IDLE_S", 0)
    is_over = asyncio.Event()
    async with (
        checked_connection(answer_once, LivenessTimeouts(probe_s=1.0)) as way,
        way.exchange(Request("GET", "/stream", idle_s=600)) as answer,
    ):
        retrying = asyncio.create_task(keep_retrying(way))
        try:
            with pytest.raises(UnavailableError):
                async with asyncio.timeout(60):
                    _ = [piece async for piece in answer.pieces]
        finally:
            is_over.set()
            await retrying
