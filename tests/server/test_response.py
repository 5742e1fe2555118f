"""Tests that old and slow clients receive whole responses or can detect truncation."""

import asyncio
import contextlib
import gc
import logging
import random
import socket
import time
from collections.abc import AsyncIterator
from unittest.mock import Mock, patch

import pytest
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from aeorsync.node.server import http1, response
from aeorsync.node.server.http1 import BoundedProtocol
from aeorsync.wire.dates import format_date
from aeorsync.wire.limits import KIB, MIB
from tests.server.site import GET, IN_ASYNCIO, LAST, Site, statuses
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import until

PIECES = (b"a" * 10, b"b" * 300_000, b"c" * 70_000, b"", b"d" * 65_535, b"e" * 2_000_000)
PUT = b"PUT / HTTP/1.1\r\nHost: x\r\n"
ASKS = PUT + b"Expect: 100-continue\r\nContent-Length: 3\r\n"
REFUSING = Response(b"no", 401)
"""Rejects a request without reading its body."""


async def pieces(scope: Scope, receive: Receive, send: Send) -> None:
    """Stream a response of unknown length. At /torn, fail partway through."""

    async def made() -> AsyncIterator[bytes]:
        for at, piece in enumerate(PIECES):
            if at == 2 and scope["path"] == "/torn":
                raise OSError
            yield piece

    await StreamingResponse(made())(scope, receive, send)


async def test_each_piece_is_one_http_chunk_and_large_pieces_are_not_copied(site: Site) -> None:
    def connection_made(self: BoundedProtocol, transport: asyncio.Transport) -> None:
        made(self, transport)
        self.transport = Mock(wraps=transport)
        noted.append(self.transport.writelines)

    site.app, made, noted = pieces, BoundedProtocol.connection_made, []
    with patch.object(BoundedProtocol, "connection_made", connection_made):
        head, _, body = (await site.exchange_raw(LAST)).partition(b"\r\n\r\n")
    assert b"transfer-encoding: chunked" in head
    assert body == b"".join(
        b"%x\r\n%b\r\n" % (len(one), one) for one in (*filter(None, PIECES), b"")
    )
    written = {id(part) for one in noted[0].call_args_list for part in one.args[0]}
    assert {id(piece) for piece in PIECES if len(piece) >= 65_536} <= written


async def test_http_1_0_response_is_not_chunked_and_head_response_has_no_body(site: Site) -> None:
    site.app = pieces
    answer = await site.exchange_raw(b"GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
    head, _, body = answer.partition(b"\r\n\r\n")
    assert (b"transfer-encoding" in head.lower(), body) == (False, b"".join(PIECES))
    for asked in (b"HEAD / HTTP/1.0\r\n\r\n", LAST.replace(b"GET", b"HEAD")):
        head, _, body = (await site.exchange_raw(asked)).partition(b"\r\n\r\n")
        assert (statuses(head), body) == ([200], b""), asked


async def test_aborted_response_never_looks_complete(site: Site) -> None:
    site.app = pieces
    assert not (await site.exchange_raw(b"GET /torn HTTP/1.1\r\nHost: x\r\n\r\n")).endswith(
        b"0\r\n\r\n"
    )
    reader, writer = await site.connect(b"GET /torn HTTP/1.0\r\n\r\n")
    with pytest.raises(ConnectionResetError):
        await reader.read()
    writer.close()


async def test_date_header_is_current(site: Site) -> None:
    with patch.object(response, "_clock", clock := FakeClock()):
        for _ in range(2):
            assert (
                f"date: {format_date(clock.now_ms() // 1000)}\r\n".encode()
                in await site.exchange_raw(LAST)
            )
            clock.now += 1000


async def test_100_continue_is_omitted_for_http_1_0_and_delayed_for_proxies(
    site: Site,
) -> None:
    direct = ASKS + b"Connection: close\r\n\r\n"
    forwarded = direct.replace(b"Host", b"X-Forwarded-For: ::1\r\nHost")
    with patch.object(response, "CONTINUE_DELAY_SECONDS", 30):
        assert await site.hear(direct + b"abc") == [100, 200]
        assert await site.hear(direct.replace(b"1.1", b"1.0") + b"abc") == [200]
        assert await site.hear(forwarded + b"abc") == [200]
        assert await site.hear(forwarded, b"abc", after=1) == [100, 200]
    site.may_answer.clear()
    with patch.object(response, "CONTINUE_DELAY_SECONDS", 0.05):
        reader, writer = await site.connect(forwarded + b"abc")
        assert statuses(await reader.readuntil(b"\r\n\r\n")) == [100]
    site.may_answer.set()
    assert statuses(await reader.read()) == [200]
    writer.close()


# Bodies of rejected requests
@pytest.mark.parametrize("fields", [b"Connection: close\r\n", b""])
async def test_client_sending_a_large_body_still_receives_the_rejection(
    site: Site, fields: bytes
) -> None:
    def send_all_then_read() -> bytes:
        with socket.create_connection(("127.0.0.1", site.port), 10) as talk:
            talk.sendall(PUT + fields + b"Content-Length: %d\r\n\r\n" % (64 * MIB))
            for _ in range(64):
                talk.sendall(bytes(MIB))
            return talk.recv(12, socket.MSG_WAITALL)

    site.app = REFUSING
    assert statuses(await asyncio.to_thread(send_all_then_read)) == [401]


async def test_rejected_body_is_drained_briefly_and_never_parsed_as_a_request(
    site: Site,
) -> None:
    site.app = REFUSING
    with patch.object(response, "DRAIN_SECONDS", 30), patch.object(http1, "LINGER_SECONDS", 0.5):
        sent = PUT + b"Content-Length: 6\r\n\r\n", b"abc", b"def" + GET % 1, b"junk\r\n"
        assert await site.hear(*sent, after=2) == [401, 401, 400]
    with patch.object(response, "DRAIN_SECONDS", 0.01):
        rest = (GET % 1).ljust(96, b"a") + GET % 2
        answer = await site.exchange_raw(PUT + b"Content-Length: 99\r\n\r\nabc", rest, after=1)
    assert (statuses(answer), b"connection: close" in answer) == ([401], True)


async def test_endless_rejected_body_is_disconnected(site: Site) -> None:
    site.app = REFUSING
    with (
        patch.object(response, "DRAIN_SECONDS", 0.01),
        patch.object(http1, "DISCARD_BODY_SECONDS", 0.2),
    ):
        _, writer = await site.connect(b"PUT / HTTP/1.0\r\nContent-Length: 99999999999\r\n\r\n")
        with contextlib.suppress(ConnectionError):
            async with asyncio.timeout(5):
                while True:
                    writer.write(bytes(1000))
                    await writer.drain()
                    await asyncio.sleep(0.01)


async def test_rejected_expect_continue_closes_and_frees_the_connection(site: Site) -> None:
    site.app = REFUSING
    for _ in range(3):
        answer = await site.exchange_raw(ASKS + b"\r\n")
        assert (statuses(answer), b"connection: close" in answer) == ([401], True)
    async with asyncio.timeout(10):
        while any(
            isinstance(one, BoundedProtocol) and one.server_state is site.state
            for one in gc.get_objects()
        ):
            await asyncio.sleep(0.05)
            gc.collect()


# A client that does not read its response eventually times out
def slow_reader(site: Site, mebibytes: int, buffer: int = 4096) -> socket.socket:
    async def app(_scope: Scope, _receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": []})
        for _ in range(mebibytes):
            await send({"type": "http.response.body", "body": bytes(MIB), "more_body": True})
        await send({"type": "http.response.body", "body": b""})

    site.app, talk = app, socket.socket()
    talk.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer)
    talk.connect(("127.0.0.1", site.port))
    return talk


@IN_ASYNCIO
@pytest.mark.parametrize(
    ("mebibytes", "asked"),
    [(50, GET % 1), (6, LAST), (6, GET % 1), (6, GET % 1 + b"NOISE\r\n")],
    ids=["under way", "complete and last", "complete", "complete, then noise"],
)
async def test_client_that_does_not_read_the_response_times_out(
    site: Site, mebibytes: int, asked: bytes
) -> None:
    with (
        patch.multiple(http1, SEND_SECONDS=0.2, HEAD_SECONDS=0.3),
        slow_reader(site, mebibytes) as talk,
    ):
        talk.sendall(asked)
        await until(lambda: site.state.connections)
        await site.free()


async def test_aborted_unframed_response_ends_with_a_connection_reset(
    site: Site,
) -> None:
    with slow_reader(site, 12, 256 * KIB) as talk:
        talk.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert await asyncio.to_thread(read_all, talk) > 12 * MIB
    for leaves in (False, True):
        with patch.object(http1, "SEND_SECONDS", 0.2), slow_reader(site, 50, 256 * KIB) as talk:
            talk.sendall(b"GET / HTTP/1.0\r\n\r\n")
            await until(lambda: site.state.tasks)
            if leaves:
                talk.shutdown(socket.SHUT_WR)
            await site.free()
            with pytest.raises(ConnectionResetError):
                await asyncio.to_thread(read_all, talk)


def read_all(talk: socket.socket, slow_s: float = 0) -> int:
    """Read to the end, very slowly for the first ``slow_s`` seconds."""
    size, fast_at = 0, time.monotonic() + slow_s
    while piece := talk.recv(16 * KIB):
        size += len(piece)
        time.sleep(0.04 if time.monotonic() < fast_at else 0)
    return size


async def test_slow_but_steady_reader_gets_the_whole_response(site: Site) -> None:
    with patch.object(http1, "SEND_SECONDS", 1.0), slow_reader(site, 12, 32 * KIB) as talk:
        talk.sendall(LAST)
        assert await asyncio.to_thread(read_all, talk, 2.5) > 12 * MIB


async def test_a_request_learns_that_its_client_left_although_another_waits_behind_it(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    with slow_reader(site, 50) as talk:
        talk.sendall(GET % 1 + GET % 2)
        await until(lambda: site.state.tasks)
    await site.free()
    assert not [one for one in caplog.records if one.levelno >= logging.WARNING]


FIELDS = (
    *((b"etag", b'"a"'), (b"x-a", b""), (b"x-a", b"twice"), (b"x-b", b"caf\xc3\xa9: \xff ")),
    *((b"X-Upper", b"1"), (b"x-tab", b"a\tb"), (b"connection", b"close"), (b"bad name", b"1")),
    *((b"x-split", b"a\r\nset-cookie: b"), (b"x-newline", b"a\nb"), (b"x-nul", b"\0")),
    *((b"x\r\ny", b"1"), (b"content-length", b"3"), (b"transfer-encoding", b"chunked")),
)


@pytest.mark.parametrize("seed", range(4))
async def test_a_held_head_gives_the_same_bytes_as_uvicorn(site: Site, seed: int) -> None:
    async def app(scope: Scope, _receive: Receive, send: Send) -> None:
        rng = random.Random(f"{seed}{scope['path']}")
        parts = [b"x" * rng.choice((0, 3, 70_000)) for _ in range(rng.randint(1, 2))]
        length = sum(map(len, parts)) + rng.choice((0, 0, 0, 0, 0, 0, 1, -1))
        fields = [(b"content-length", b"%d" % length), *rng.sample(FIELDS, rng.randint(0, 2))]
        await send({"type": "http.response.start", "status": 200, "headers": fields})
        if rng.random() < 0.2:
            await asyncio.sleep(0)
        if rng.random() < 0.1:
            raise OSError
        for left, part in zip(reversed(range(len(parts))), parts, strict=True):
            await send({"type": "http.response.body", "body": part, "more_body": bool(left)})

    async def exchange(number: int) -> bytes:
        request = (GET % number).replace(b"GET", b"GET" if number % 5 else b"HEAD")
        reader, writer = await site.connect(request)
        writer.write_eof()
        with contextlib.closing(writer):
            return await reader.read()

    site.app = app
    with patch.object(response, "_clock", FakeClock()):
        held = await asyncio.gather(*map(exchange, range(50)))
        with patch.object(response, "format_plain_head", return_value=None):
            assert await asyncio.gather(*map(exchange, range(50))) == held
    assert sum(answer.endswith(b"xxx") for answer in held) > 5
    assert not any(b"set-cookie" in answer for answer in held)


async def test_a_short_response_takes_one_write(site: Site) -> None:
    def connection_made(self: BoundedProtocol, transport: asyncio.Transport) -> None:
        made(self, transport)
        self.transport = Mock(wraps=transport)
        writes.append(self.transport.write)

    made, writes = BoundedProtocol.connection_made, []
    with patch.object(BoundedProtocol, "connection_made", connection_made):
        reader, writer = await site.connect(GET % 1)
        with contextlib.closing(writer):
            await reader.readuntil(b"\r\n\r\ndone")
    assert writes[0].call_count == 1


async def test_a_head_is_sent_while_its_body_is_not_ready(site: Site) -> None:
    async def app(_scope: Scope, _receive: Receive, send: Send) -> None:
        fields = [(b"content-length", b"4")]
        await send({"type": "http.response.start", "status": 200, "headers": fields})
        await is_ready.wait()
        await send({"type": "http.response.body", "body": b"late"})

    site.app, is_ready = app, asyncio.Event()
    reader, writer = await site.connect(GET % 1)
    with contextlib.closing(writer):
        assert statuses(await reader.readuntil(b"\r\n\r\n")) == [200]
        is_ready.set()
        assert await reader.readexactly(4) == b"late"
