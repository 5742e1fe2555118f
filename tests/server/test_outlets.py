"""Long files, written to the socket by the thread that reads them."""

import asyncio
import os
import socket
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, Self, cast
from unittest.mock import patch

import pytest
from starlette.types import Receive, Scope, Send

from aeorsync.api.bodies.sending import FileResponse, Pieces
from aeorsync.errors import CorruptError
from aeorsync.runtime import socket_writer
from aeorsync.runtime.socket_writer import SocketWriter
from aeorsync.server import http1
from aeorsync.wire.limits import KIB, MIB
from tests.server.site import GET, Site, serving, talk

SIZE = 12 * MIB
DATA = os.urandom(SIZE)
CHUNK = 150_001
HEAD_END = b"\r\n\r\n"


class Files:
    """Answers everything with the same long file; the chunk at ``damaged`` cannot be read."""

    def __init__(self, damaged: int = SIZE) -> None:
        self.damaged = damaged
        self.read = 0
        self.ended = asyncio.Event()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        pieces = Pieces(self._read, 0)
        fields = [(b"content-length", b"%d" % SIZE)]
        node = cast("Any", SimpleNamespace())
        try:
            await FileResponse(200, fields, pieces.gather(), pieces, node)(scope, receive, send)
        finally:
            self.ended.set()

    def _read(self, start: int) -> Iterator[bytes]:
        for at in range(start, SIZE, CHUNK):
            if at >= self.damaged:
                raise CorruptError("a chunk is damaged")
            self.read = at
            yield DATA[at : at + CHUNK]


async def answer(reader: asyncio.StreamReader, pause: float = 0) -> bytes:
    """The body of the next answer, or what there is of it."""
    await reader.readuntil(HEAD_END)
    body = b""
    while len(body) < SIZE and (piece := await reader.read(min(MIB, SIZE - len(body)))):
        body += piece
        await asyncio.sleep(pause)
    return body


@pytest.mark.parametrize("pause", [0, 0.005], ids=["fast", "slow"])
def test_a_long_file_comes_whole_and_the_next_one_after_it(pause: float) -> None:
    sent: list[int] = []

    class Counted(SocketWriter):
        def __exit__(self, *error: object) -> None:
            super().__exit__(*error)
            sent.append(self.sent)

    async def ask(site: Site) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", site.port, limit=64 * KIB)
        writer.write(GET % 1 + GET % 2)
        for _ in range(2):
            assert await answer(reader, pause) == DATA
        writer.close()

    with patch("aeorsync.server.response.SocketWriter", Counted):
        talk(ask, app=Files())
    assert sum(sent) > SIZE  # of both, most


def test_one_thread_at_a_time_writes_and_the_others_lose_nothing_by_it() -> None:
    open_now, most = 0, 0

    class Counted(SocketWriter):
        def __enter__(self) -> Self:
            nonlocal open_now, most
            open_now += 1
            most = max(most, open_now)
            return super().__enter__()

        def __exit__(self, *error: object) -> None:
            nonlocal open_now
            open_now -= 1
            super().__exit__(*error)

    async def read(site: Site) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", site.port)
        writer.write(GET % 1)
        assert await answer(reader) == DATA
        writer.close()

    async def ask(site: Site) -> None:
        await asyncio.gather(*(read(site) for _ in range(3)))

    with patch("aeorsync.server.response.SocketWriter", Counted):
        talk(ask, app=Files())
    assert (open_now, most) == (0, 1)


def test_damage_on_the_way_breaks_the_answer_off() -> None:
    async def ask(site: Site) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", site.port)
        writer.write(GET % 1)
        body = await answer(reader)
        assert len(body) < SIZE
        assert DATA.startswith(body)
        writer.close()

    talk(ask, app=Files(damaged=7 * MIB))


def test_no_more_is_read_for_who_has_gone_or_takes_nothing() -> None:
    async def leave(site: Site) -> None:
        reader, writer = await asyncio.open_connection("127.0.0.1", site.port)
        writer.write(GET % 1)
        await reader.readexactly(MIB)
        writer.transport.abort()

    async def wait(site: Site) -> None:
        with socket.socket() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.connect(("127.0.0.1", site.port))
            client.sendall(GET % 1)
            await asyncio.wait_for(files.ended.wait(), 10)

    async def run() -> None:
        nonlocal files
        for visit in (leave, wait):
            files = Files()
            async with serving(files) as site:
                await visit(site)
                await asyncio.wait_for(files.ended.wait(), 10)
            assert files.read < SIZE - CHUNK

    files: Files
    with patch.object(http1, "SEND_SECONDS", 0.2):
        asyncio.run(run())


def test_what_a_thread_writes_never_reaches_the_connection_that_came_after() -> None:
    before, client = socket.socketpair()
    number = before.fileno()
    with SocketWriter(number) as basin:
        before.close()
        after, stranger = socket.socketpair()
        assert number in {after.fileno(), stranger.fileno()}
        assert basin.take(b"for the first")
    assert client.recv(100) == b"for the first"
    assert not client.recv(100)
    for one in (after, stranger):
        with pytest.raises(BlockingIOError):
            one.recv(100, socket.MSG_DONTWAIT)
    for one in (after, stranger, client):
        one.close()


def test_what_a_socket_does_not_take_is_left_and_others_have_their_turn() -> None:
    ours, client = socket.socketpair()
    ours.settimeout(0)
    with SocketWriter(ours.fileno()) as basin:
        assert not basin.take(DATA)
        assert basin.rest == DATA[basin.sent :]
        assert basin.sent
    client.close()
    with SocketWriter(ours.fileno()) as basin:
        assert not basin.take(b"nobody is there")
        assert basin.rest == b"nobody is there"
    ours.close()
    with patch.object(socket_writer, "TURN", 10):
        ours, client = socket.socketpair()
        with SocketWriter(ours.fileno()) as basin:
            assert [basin.take(b"12345"), basin.take(b"67890")] == [True, False]
            assert not basin.rest
        ours.close()
        client.close()
