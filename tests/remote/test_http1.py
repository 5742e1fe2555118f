"""Tests for the HTTP/1 client connection, including large streamed bodies."""

import asyncio
import socket
import threading
from collections.abc import AsyncIterator

import pytest

from aeorsync.errors import TooLargeError, UnavailableError
from aeorsync.remote import http1
from aeorsync.remote.connection import Connection
from aeorsync.remote.messages import Request
from aeorsync.runtime.long_body import FLUSH_DELAY_S
from aeorsync.wire.limits import KIB, MIB
from tests.remote.servers import OK, Serve, Server, serving
from tests.support.cluster.cycles import random_bytes
from tests.support.timing.loops import run

BODY = random_bytes(3 * MIB + 123)
HEAD = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(BODY)
REQUEST = Request("GET", "/x")
CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"

RESPONSES = {
    "as usual": (OK, 1),
    "after a promise": (b"HTTP/1.1 100 Continue\r\nX: 1\r\n\r\n" + OK, 1),
    "no length": (b"HTTP/1.1 200 OK\r\n\r\n{}", 2),
    "an old server": (b"HTTP/1.0 200 OK\r\n\r\n{}", 2),
    "the last": (b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\n{}", 2),
    "chunks with trailers": (CHUNKED + b"1\r\n{\r\n1;note=x\r\n}\r\n0\r\nX-After: 1\r\n\r\n", 2),
    "more follows it": (OK + b"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nbad", 2),
}


@pytest.mark.parametrize(("answer", "connections"), RESPONSES.values(), ids=RESPONSES)
async def test_calls_reuse_the_connection_if_the_response_allows_it(
    answer: bytes, connections: int
) -> None:
    async with serving(server := Server(answer)) as connection:
        assert [await connection.call("POST", "/x", b"[]") for _ in range(2)] == [b"{}"] * 2
    assert (len(server.seen), server.bodies) == (connections, [b"[]"] * 2)


BROKEN = {
    "cut off": b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 9\r\n\r\n{}",
    "a cut chunk": CHUNKED + b"5\r\n{",
    "half a head": b"HTTP/1.1 200 OK\r\nX: close",
    "no HTTP": b"close",
    "TLS": b"\x15\x03\x01 close",
    "upgrade": b"HTTP/1.1 101 Switching\r\nUpgrade: x\r\nConnection: upgrade\r\n\r\nlength",
}


@pytest.mark.parametrize("answer", BROKEN.values(), ids=BROKEN)
async def test_incomplete_response_is_an_error(answer: bytes) -> None:
    async with serving(Server(answer)) as connection:
        with pytest.raises(UnavailableError):
            await connection.call("POST", "/x", b"{}")


class FloodingServer:
    """A server that sends a head and then repeats one piece forever."""

    def __init__(self, head: bytes, piece: bytes) -> None:
        self.head, self.piece, self.sent = head, piece, 0

    async def __call__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\n" + self.head)
        while not writer.is_closing():
            writer.write(self.piece)
            await writer.drain()
            self.sent += len(self.piece)


@pytest.mark.parametrize("sign", [b"x", b"\r\n y: z"])
async def test_endless_response_head_is_cut_off(sign: bytes) -> None:
    async with serving(flood := FloodingServer(b"X: ", sign * 1000)) as connection:
        with pytest.raises(UnavailableError):
            await connection.call("GET", "/")
    assert flood.sent < 64 * MIB


@pytest.mark.parametrize(
    "field", [b"", b"Content-Length: %d\r\n" % (1 << 40)], ids=["open", "long"]
)
async def test_a_slow_reader_gets_backpressure_and_large_pieces(
    field: bytes,
) -> None:
    flood = FloodingServer(field + b"\r\n", bytes(MIB))
    async with serving(flood) as connection, connection.exchange(REQUEST) as response:
        sizes, before = [len(await anext(response.pieces))], None
        while before != flood.sent:
            before = flood.sent
            assert before < 32 * MIB  # both socket buffers plus the client's buffer
            await asyncio.sleep(0.2)
        while sum(sizes) < before + 8 * MIB:
            sizes.append(len(await anext(response.pieces)))
    assert sum(sizes) / len(sizes) > 40 * KIB
    assert max(sizes) <= http1.MAX_BUFFERED + MIB


async def test_no_body_is_awaited_for_a_head_request() -> None:
    async with (
        serving(Server(HEAD)) as connection,
        connection.exchange(Request("HEAD", "/")) as response,
    ):
        assert [piece async for piece in response.pieces] == []
        assert response.headers["Content-Length"] == str(len(BODY))


HEAD_RESPONSES = {
    "with a length": (HEAD, 1),
    "without a length": (b"HTTP/1.1 200 OK\r\nX-Length: none\r\n\r\n", 1),
    "with a body": (OK, 2),
    "with another response": (b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n" + OK, 2),
    "from an old server": (b"HTTP/1.0 200 OK\r\nX-Length: none\r\n\r\n", 2),
    "the last": (b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n", 2),
}


@pytest.mark.parametrize(("answer", "connections"), HEAD_RESPONSES.values(), ids=HEAD_RESPONSES)
async def test_connection_is_reused_after_a_correct_response_to_head(
    answer: bytes, connections: int
) -> None:
    async with serving(server := Server(answer, OK)) as connection:
        async with connection.exchange(Request("HEAD", "/")) as response:
            assert [piece async for piece in response.pieces] == []
        assert await connection.call("POST", "/x", b"[]") == b"{}"
    assert len(server.seen) == connections


async def test_line_breaks_in_a_header_are_rejected() -> None:
    async with serving(Server(OK)) as connection:
        with pytest.raises(UnavailableError):
            await connection.call("GET", "/", content_type="text/plain\r\nX: y")


@pytest.mark.parametrize("size", [1, MIB], ids=["slow", "more than it takes"])
async def test_streamed_request_body_stops_when_the_server_rejects_it(size: int) -> None:
    got = bytearray()

    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        assert b"chunked" in head.lower()
        got.extend(await reader.readexactly(16))
        writer.write(b"HTTP/1.1 413 No\r\nContent-Length: 0\r\n\r\n")
        await asyncio.sleep(5)

    async def pieces() -> AsyncIterator[bytes]:
        for number in numbers:
            yield b"abc" * (1 if number < 2 else size)
            await asyncio.sleep(0.01 if size == 1 else 0)

    numbers = iter(range(200))
    async with serving(refuse) as connection:
        with pytest.raises(TooLargeError):
            async with connection.exchange(Request("PUT", "/", pieces, may_repeat=False)):
                pass
    assert got == b"3\r\nabc\r\n" * 2
    assert next(numbers, None)


async def test_local_close_does_not_complete_a_response_without_a_length() -> None:
    server = canned_server(b"HTTP/1.1 200 OK\r\n\r\nhalf")
    async with serving(server) as connection, connection.exchange(REQUEST) as response:
        assert await anext(response.pieces) == b"half"
        await connection.close()
        with pytest.raises(UnavailableError):
            await anext(response.pieces)


def test_reset_during_an_upload_raises_one_error_and_logs_nothing(caplog):
    with socket.create_server(("127.0.0.1", 0)) as listener:

        def hang_up() -> None:
            near, _ = listener.accept()
            near.recv(100)
            near.close()  # with the rest unread: a reset

        async def body():
            yield b"x" * 1000
            thread.join()
            for _ in range(100):
                yield b"x"

        async def main():
            connection = Connection(f"http://127.0.0.1:{listener.getsockname()[1]}", size=1)
            with pytest.raises(UnavailableError):
                async with connection.exchange(Request("POST", "/x", body, may_repeat=False)):
                    pass
            await connection.close()

        thread = threading.Thread(target=hang_up)
        thread.start()
        run(main())
    assert caplog.records == []


def test_abort_after_close_raises_no_error():
    near, far = socket.socketpair()
    errors = []

    def read_all() -> None:
        while far.recv(MIB):
            pass

    async def main():
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, told: errors.append(told))
        made = http1.Http1Connection(("http", "a", 1), memoryview(bytearray(MIB)), near)
        transport, _ = await loop.create_connection(lambda: made, sock=near)
        transport.write(bytes(8 * MIB))
        transport.close()  # closing continues until all data is sent
        await asyncio.to_thread(read_all)
        made.abort()
        await asyncio.sleep(0)

    with near, far:
        run(main())
    assert errors == []


# Long bodies


def canned_server(*parts: bytes, pause: float = 0.0) -> Serve:
    """A server that answers the first request of each connection with these bytes."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        for part in parts:
            writer.write(part)
            await writer.drain()
            await asyncio.sleep(pause)
        while await reader.read(100):
            writer.write(OK)

    return serve


async def read(connection: Connection) -> list[bytes]:
    async with connection.exchange(REQUEST) as response:
        return [piece async for piece in response.pieces]


@pytest.mark.parametrize("cut", [1, 100, MIB - 1, MIB, MIB + 1, len(BODY) - 1, len(BODY)])
async def test_long_body_and_the_following_response_arrive_intact(cut: int) -> None:
    async with serving(canned_server(HEAD + BODY[:cut], BODY[cut:], pause=0.01)) as connection:
        pieces = await read(connection)
        assert b"".join(pieces) == BODY
        assert await connection.call("GET", "/y") == b"{}"


async def test_slow_body_is_delivered_without_waiting_for_a_full_buffer() -> None:
    parts = [BODY[at : at + 50 * KIB] for at in range(0, 500 * KIB, 50 * KIB)]
    async with (
        serving(canned_server(HEAD, *parts, pause=2 * FLUSH_DELAY_S)) as connection,
        connection.exchange(REQUEST) as response,
    ):
        got = [await anext(response.pieces) for _ in range(5)]
        assert b"".join(got) == BODY[: sum(map(len, got))]
        assert sum(map(len, got)) < 500 * KIB


async def test_what_came_before_a_connection_broke_is_kept() -> None:
    async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(HEAD + BODY[: 2 * MIB + 7])

    async def take(connection: Connection) -> None:
        async with connection.exchange(REQUEST) as response:
            async for piece in response.pieces:
                got.extend(piece)

    got = bytearray()
    async with serving(hang_up) as connection:
        with pytest.raises(UnavailableError, match="before its response was complete"):
            await take(connection)
    assert got == BODY[: 2 * MIB + 7]


async def test_bytes_after_a_long_body_are_not_used_as_the_next_response() -> None:
    async with serving(canned_server(HEAD + BODY + OK)) as connection:
        assert b"".join(await read(connection)) == BODY
        await asyncio.sleep(0.05)
        # This uses a new connection, whose first response is the long body again.
        assert b"".join(await read(connection)) == BODY


async def test_connection_is_reused_although_the_last_response_was_not_read() -> None:
    head = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % (100 + MIB)
    async with serving(canned_server(head + bytes(100), bytes(MIB), pause=0.05)) as connection:
        async with connection.exchange(REQUEST) as response:
            await anext(response.pieces)
            await asyncio.sleep(0.2)
        async with asyncio.timeout(5):
            assert await connection.call("GET", "/y") == b"{}"
