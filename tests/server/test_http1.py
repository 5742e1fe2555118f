"""Tests for request parsing, timeouts and resource limits of HTTP/1 connections."""

import asyncio
import contextlib
import logging
import random
from unittest.mock import patch

import pytest
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from aeorsync.node.api.state.caller_limits import MemoryBudget
from aeorsync.node.server import body_protocol, http1
from aeorsync.node.server.http1 import LONG_BODY_BYTES, RequestBody
from aeorsync.runtime.long_body import ASGI_EXTENSION
from aeorsync.runtime.long_body import BODY_BLOCK_SIZE as MOST
from aeorsync.wire import limits
from tests.server.site import GET, LAST, Site, refusal, statuses
from tests.support.timing.loops import until

CHUNKED = b"PUT /body HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n"
CLOSE = b"Host: x\r\nConnection: close\r\n"
LONG = b"X: " + b"a" * (limits.MAX_HEAD - 200) + b"\r\n"
UPGRADE = b"Host: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n"
PUT = b"PUT / HTTP/1.1\r\nHost: x\r\n"
HEAD = b"PUT /long HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n"
# Heads
HEADS = {
    "fields that just fit": (b"GET / HTTP/1.1\r\n" + CLOSE + b"X: a\r\n" * 198 + b"\r\n", 200),
    "a field too many": (b"GET / HTTP/1.1\r\n" + CLOSE + b"X: a\r\n" * 199 + b"\r\n", 431),
    "bytes that just fit": (b"GET / HTTP/1.1\r\n" + CLOSE + LONG + b"\r\n", 200),
    "bytes too many": (b"GET / HTTP/1.1\r\n" + CLOSE + LONG + LONG[:300] + b"\r\n\r\n", 431),
    "path too long": (b"GET /" + b"a" * limits.MAX_HEAD + b" HTTP/1.1\r\n\r\n", 431),
    "path without end": (b"GET /" + b"a" * limits.MAX_HEAD, 431),
    "field without end": (b"GET / HTTP/1.1\r\nX: " + b"a" * limits.MAX_HEAD, 431),
    "name without end": (b"GET / HTTP/1.1\r\n" + b"a" * limits.MAX_HEAD, 431),
}
READ_IN_TWO_WAYS = {
    "no host": b"GET / HTTP/1.1\r\n\r\n",
    "two hosts": b"GET / HTTP/1.1\r\nHost: x\r\nHost: x\r\n\r\n",
    "two hosts, long ago": b"GET / HTTP/1.0\r\nHost: x\r\nHost: y\r\n\r\n",
    "a list of hosts": b"GET / HTTP/1.1\r\nHost: x, y\r\n\r\n",
    "a host with a path": b"GET / HTTP/1.1\r\nHost: x/y\r\n\r\n",
    "a host with a user": b"GET / HTTP/1.1\r\nHost: a@x\r\n\r\n",
    "two lengths": PUT + b"Content-Length: 1\r\nContent-Length: 2\r\n\r\nab",
    "a list of lengths": PUT + b"Content-Length: 1, 1\r\n\r\nab",
    "a signed length": PUT + b"Content-Length: +1\r\n\r\na",
    "length and chunks": PUT + b"Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "another coding": PUT + b"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n",
    "chunks, long ago": b"PUT / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    "a name with a space": PUT + b"Content-Length : 1\r\n\r\na",
    "a field in two lines": b"GET / HTTP/1.1\r\nHost: x\r\nA: b\r\n c\r\n\r\n",
    "lines without CR": b"GET / HTTP/1.1\nHost: x\n\n",
    "a # in a name of WebDAV": b"DELETE /dav/a/#b HTTP/1.1\r\nHost: x\r\n\r\n",
    "the same after two slashes": b"DELETE //dav/a/#b HTTP/1.1\r\nHost: x\r\n\r\n",
    "the same in a whole URL": b"DELETE http://x/dav/a/#b HTTP/1.1\r\nHost: x\r\n\r\n",
    "a bare CR": b"GET / HTTP/1.1\r\nHost: x\r\nA: b\rC: d\r\n\r\n",
}


@pytest.mark.parametrize("name", HEADS)
async def test_request_head_size_is_limited_however_it_is_split(site: Site, name: str) -> None:
    head, expected = HEADS[name]
    for size in (len(head), 10_000):
        answer = await site.exchange_raw(
            *(head[at : at + size] for at in range(0, len(head), size))
        )
        assert statuses(answer) == [expected], size
        assert expected == 200 or refusal(answer)[1] == "HEAD_TOO_LARGE"
    assert len(site.seen) == (2 if expected == 200 else 0)


async def test_invalid_or_ambiguous_request_is_rejected_with_json(site: Site) -> None:
    for name, sent in {"junk": b"junk\r\n\r\n", **READ_IN_TWO_WAYS}.items():
        assert (refusal(await site.exchange_raw(sent)), site.seen) == (
            ([400], "INVALID_INPUT"),
            [],
        ), name


async def test_every_valid_host_header_is_accepted(site: Site) -> None:
    for host in (
        b"X.example:80",
        b"[::1]:6830",
        b"[fe80::1%25eth0]",
        b"127.0.0.1:",
        b"",
        b"b\xfccher.de",
    ):
        assert await site.hear(LAST.replace(b"Host: x", b"Host: " + host)) == [200], host


@pytest.mark.parametrize(
    "body",
    [b"Content-Length: 3\r\n\r\nabc", b"Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n"],
    ids=["length", "chunks"],
)
async def test_an_offer_to_upgrade_is_ignored_and_the_body_read(site: Site, body: bytes) -> None:
    sent = b"PUT /up HTTP/1.1\r\n" + UPGRADE + body + GET % 1
    assert await site.hear(sent, b"junk\r\n", after=2) == [200, 200, 400]
    for at in range(0, len(sent), 7):
        await site.exchange_raw(sent[:at], sent[at:] + b"junk\r\n")
    assert set(site.seen) == {("/up", b"abc"), ("/1", b"")}


@pytest.mark.parametrize("kind", [b"h2c", b"websocket"])
async def test_an_upgrade_without_a_body_is_ignored(
    site: Site, kind: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    sent = b"GET /up HTTP/1.1\r\n" + UPGRADE.replace(b"h2c", kind) + b"Content-Length: 0\r\n\r\n"
    with caplog.at_level(logging.INFO), patch.object(http1, "LINGER_SECONDS", 0.5):
        assert await site.hear(sent + GET % 1, b"junk\r\n", after=2) == [200, 200, 400]
    assert [path for path, _ in site.seen] == ["/up", "/1"]
    assert not [record for record in caplog.records if record.name == "uvicorn.error"]


# Bodies, and requests behind them
async def test_trailers_are_limited_and_not_treated_as_headers(site: Site) -> None:
    for trailers in (b"X: a\r\n" * 201, b"X: " + b"a" * limits.MAX_HEAD):
        assert await site.hear(CHUNKED + b"1\r\na\r\n0\r\n", trailers, b"\r\n\r\n") == [499]
    await site.exchange_raw(CHUNKED + b"1\r\na\r\n0\r\nIf-Match: *\r\n\r\n" + b"junk\r\n")
    assert site.seen == [("/body", None), ("/body", None), ("/body", b"a")]
    assert site.names == [b"host", b"transfer-encoding"]


@pytest.mark.parametrize(
    "count", [2, limits.MAX_PIPELINED_REQUESTS + 1, limits.MAX_PIPELINED_REQUESTS + 2, 5000]
)
async def test_pipelined_requests_are_limited_and_answered_in_order(
    site: Site, count: int
) -> None:
    site.respond_in(0.1)
    served = min(count, 17)
    assert (
        await site.hear(b"".join(GET % at for at in range(count)) + b"junk\r\n") == [200] * served
    )
    assert site.seen == [(f"/{at}", b"") for at in range(served)]


async def test_broken_body_is_reported_to_the_handler_without_a_second_response(
    site: Site,
) -> None:
    assert await site.hear(GET % 1 + CHUNKED + b"1\r\na\r\nzz\r\n") == [200, 499]
    assert site.seen == [("/1", b""), ("/body", None)]
    assert await site.hear(CHUNKED.replace(b"/body", b"/early"), b"zz\r\n") == [499]


def test_single_body_piece_is_not_copied_and_several_are_joined() -> None:
    waiting, piece = RequestBody(), b"x" * 100_000
    assert (bool(waiting), bytes(waiting)) == (False, b"")
    waiting += piece
    assert bytes(waiting) is piece
    for more in (b"", b"y", b"z"):
        waiting += more
    assert (bytes(waiting), len(waiting)) == (piece + b"yz", 100_002)


# Time
async def test_idle_client_times_out(site: Site) -> None:
    expected = {
        b"": [],
        b"\r\n": [],
        b"GET / HT": [408],
        GET % 1 + b"GET / HT": [200, 408],
        CHUNKED + b"1\r\na": [499],
        CHUNKED.replace(b"/body", b"/early"): [499],
        HEAD % LONG_BODY_BYTES + b"a": [499],
    }
    with patch.multiple(http1, HEAD_SECONDS=0.5, BODY_SECONDS=0.5):
        heard = await asyncio.gather(*map(site.hear, expected))
    assert dict(zip(expected, heard, strict=True)) == expected


async def test_slow_client_may_trickle_a_body_but_not_a_head(site: Site) -> None:
    # Sixty pieces, 20 ms apart, take longer than the timeout.
    with patch.multiple(http1, HEAD_SECONDS=1.0, BODY_SECONDS=1.0, LINGER_SECONDS=0.5):
        heard = await asyncio.gather(
            site.hear(CHUNKED, *[b"1\r\na\r\n"] * 60, b"0\r\n\r\n", b"junk\r\n", after=1),
            site.hear(HEAD % LONG_BODY_BYTES, *[b"a"] * 60, b"a" * (LONG_BODY_BYTES - 60) + LAST),
            site.hear(b"GET / HTTP/1.1\r\n", *[b"X: a\r\n"] * 60),
        )
    assert heard == [[200, 400], [200, 200], [408]]
    assert dict(site.seen) == {"/body": b"a" * 60, "/long": b"a" * LONG_BODY_BYTES, "/last": b""}


async def test_client_waiting_for_a_response_does_not_time_out(site: Site) -> None:
    site.respond_in(0.3)
    with patch.multiple(http1, HEAD_SECONDS=0.05, BODY_SECONDS=0.05):
        assert await site.hear(GET % 1, b"", b"junk\r\n") == [200]


# Connection limit
@pytest.mark.parametrize("has_asked", [True, False], ids=["waiting for us", "just connected"])
async def test_number_of_connections_is_limited(site: Site, *, has_asked: bool) -> None:
    site.may_answer.clear()
    with patch.object(limits, "MAX_CONNECTIONS", 1):
        reader, writer = await site.connect(LAST if has_asked else b"")
        await until(lambda: site.state.tasks if has_asked else site.state.connections)
        assert refusal(await site.exchange_raw()) == ([503], "SERVICE_UNAVAILABLE")
    writer.write(b"" if has_asked else LAST)
    site.may_answer.set()
    assert statuses(await reader.read()) == [200]
    writer.close()


async def test_longest_idle_connection_is_closed_at_the_connection_limit(site: Site) -> None:
    with patch.object(limits, "MAX_CONNECTIONS", 2), patch.object(http1, "IDLE_SECONDS", 0.0):
        oldest, its_writer = await site.connect(b"GET / HT")
        await until(lambda: site.state.connections)
        await asyncio.sleep(0.005)  # the loop's clock has 1 ms resolution: avoid a tie
        reader, writer = await site.connect(GET % 1)
        await reader.readuntil(b"done")
        assert await site.hear(LAST) == [200]
    with contextlib.suppress(ConnectionError):
        assert await oldest.read() == b""
    writer.write(LAST)
    assert statuses(await reader.read()) == [200]
    writer.close()
    its_writer.close()


# Long bodies of known length, which bypass the parser
@pytest.mark.parametrize(
    "size",
    [
        LONG_BODY_BYTES - 1,
        LONG_BODY_BYTES,
        LONG_BODY_BYTES + 1,
        MOST + LONG_BODY_BYTES,
        5 * MOST + 7,
    ],
)
async def test_a_long_body_arrives_whole_and_the_next_request_is_read(
    site: Site, size: int
) -> None:
    body = random.Random(size).randbytes(size)
    sent = HEAD % size + body + GET % 2 + HEAD % size + body + LAST
    for step in (100_000, 700_001, 10 * MOST):
        site.seen.clear()
        reader, writer = await site.connect()
        for at in range(0, len(sent), step):
            writer.write(sent[at : at + step])
            await writer.drain()
        assert statuses(await reader.read()) == [200] * 4, step
        writer.close()
        assert site.seen == [("/long", body), ("/2", b""), ("/long", body), ("/last", b"")], step


class Reader:
    """An application that records body pieces and optionally provides a memory budget."""

    def __init__(self, memory: int = 0) -> None:
        self.budget, self.lends = MemoryBudget(memory), bool(memory)
        self.parts: list[bytes] = []
        self.held: list[int] = []

    async def has_read(self, size: int) -> None:
        await until(lambda: sum(map(len, self.parts)) == size)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        with self.budget.new_reservation() as share, contextlib.ExitStack() as stack:
            if self.lends:
                stack.callback(scope["extensions"][ASGI_EXTENSION](share))
            message = {"more_body": True}
            while message.get("more_body"):
                message = await receive()
                self.parts.append(bytes(message.get("body", b"")))
                self.held.append(self.budget.reserved_by(b""))
            await Response()(scope, receive, send)


async def test_partial_body_is_delivered_promptly_and_survives_a_disconnect(
    site: Site,
) -> None:
    site.app = reader = Reader()
    with patch.object(body_protocol, "BODY_FLUSH_SECONDS", 0.05):
        _, writer = await site.connect(HEAD % MOST + b"a")
        await reader.has_read(1)
        writer.write(b"b")
        await reader.has_read(2)
    writer.close()
    _, writer = await site.connect(HEAD % MOST + b"c" * 1000)
    await writer.drain()
    writer.close()
    await reader.has_read(1002)
    assert b"".join(reader.parts) == b"ab" + b"c" * 1000


@pytest.mark.parametrize(
    ("memory", "lent", "piece"),
    [(100 * MOST, body_protocol.BUFFER_COST, MOST), (MOST, 0, MOST // 2)],
)
async def test_large_body_pieces_require_memory_budget(
    site: Site, memory: int, lent: int, piece: int
) -> None:
    site.app = reader = Reader(memory)
    assert await site.hear(
        HEAD.replace(b"Host: x\r\n", CLOSE) % (8 * MOST) + b"a" * (8 * MOST)
    ) == [200]
    await site.free()
    assert (sum(map(len, reader.parts)), max(reader.held), reader.budget.reserved_by(b"")) == (
        8 * MOST,
        lent,
        0,
    )
    assert max(map(len, reader.parts)) <= piece


async def test_slow_or_disconnected_client_releases_its_buffer_memory(site: Site) -> None:
    site.app = reader = Reader(100 * MOST)
    with patch.object(body_protocol, "BODY_FLUSH_SECONDS", 0.05):
        _, writer = await site.connect(HEAD % (8 * MOST) + b"a" * (4 * MOST) + b"b")
        await reader.has_read(4 * MOST + 1)
        assert (body_protocol.BUFFER_COST in reader.held, reader.budget.reserved_by(b"")) == (
            True,
            0,
        )
        writer.write(b"a" * (2 * MOST))
        await reader.has_read(6 * MOST + 1)
        writer.close()
        await site.free()
    assert reader.budget.reserved_by(b"") == 0
