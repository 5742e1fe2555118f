"""Tests for large files that the reading thread writes directly to the socket."""

import asyncio
import socket
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any, Self, cast
from unittest.mock import patch

import pytest
from starlette.types import Receive, Scope, Send

from aeorsync.errors import CorruptError
from aeorsync.node.api.bodies.streaming import FileResponse, ResumableReader
from aeorsync.node.server import http1
from aeorsync.runtime import socket_writer
from aeorsync.runtime.socket_writer import SocketWriter
from aeorsync.system import network
from aeorsync.wire.limits import KIB, MIB
from tests.server.site import GET, IN_ASYNCIO, Site
from tests.support.seeded import seeded_bytes

SIZE = 12 * MIB
DATA = seeded_bytes(SIZE)
CHUNK = 150_001


class Files:
    """Serves one large file for every request. The chunk at ``damaged`` is unreadable."""

    def __init__(self, damaged: int = SIZE) -> None:
        self.damaged = damaged
        self.read = 0
        self.ended = asyncio.Event()

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        pieces = ResumableReader(self._read, 0)
        fields = [(b"content-length", b"%d" % SIZE)]
        node = cast("Any", SimpleNamespace())
        try:
            await FileResponse(200, fields, pieces.read_batch(), pieces, node)(
                scope, receive, send
            )
        finally:
            self.ended.set()

    def _read(self, start: int) -> Iterator[bytes]:
        for at in range(start, SIZE, CHUNK):
            if at >= self.damaged:
                raise CorruptError("a chunk is damaged")
            self.read = at
            yield DATA[at : at + CHUNK]


async def fetch(site: Site, count: int = 1, pause: float = 0) -> list[bytes]:
    """Return the bodies, possibly truncated, of ``count`` responses on one connection."""
    reader, writer = await site.connect(GET % 1 * count, limit=64 * KIB)
    bodies = [bytearray() for _ in range(count)]
    for body in bodies:
        await reader.readuntil(b"\r\n\r\n")
        while len(body) < SIZE and (piece := await reader.read(min(MIB, SIZE - len(body)))):
            body.extend(piece)
            await asyncio.sleep(pause)
    writer.close()
    return bodies


@pytest.mark.parametrize(
    ("readers", "count", "pause"),
    [(1, 2, 0), (1, 2, 0.005), (3, 1, 0)],
    ids=["fast", "slow", "at once"],
)
async def test_long_files_come_whole_and_one_thread_at_a_time_writes(
    site: Site, readers: int, count: int, pause: float
) -> None:
    writing, sent = [0], []

    class Counted(SocketWriter):
        def __enter__(self) -> Self:
            writing.append(writing[-1] + 1)
            return super().__enter__()

        def __exit__(self, *error: object) -> None:
            writing.append(writing[-1] - 1)
            super().__exit__(*error)
            sent.append(self.sent)

    site.app = Files()
    with patch("aeorsync.node.server.response.SocketWriter", Counted):
        got = await asyncio.gather(*(fetch(site, count, pause) for _ in range(readers)))
        await site.free()
    assert got == [[DATA] * count] * readers
    assert (writing[-1], max(writing)) == (0, 1)
    assert readers > 1 or sum(sent) > SIZE  # most of both responses


async def test_damaged_chunk_aborts_the_response(site: Site) -> None:
    site.app = Files(damaged=7 * MIB)
    [body] = await fetch(site)
    assert (len(body) < SIZE, DATA.startswith(body)) == (True, True)


@IN_ASYNCIO
async def test_reading_stops_when_the_client_disconnects_or_stalls(site: Site) -> None:
    site.app = left = Files()
    with patch.object(http1, "SEND_SECONDS", 0.2), socket.socket() as client:
        reader, writer = await site.connect(GET % 1)
        await reader.readexactly(MIB)
        writer.transport.abort()
        await asyncio.wait_for(left.ended.wait(), 10)
        site.app = stuck = Files()
        client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        client.connect(("127.0.0.1", site.port))
        client.sendall(GET % 1)
        await asyncio.wait_for(stuck.ended.wait(), 10)
    assert max(left.read, stuck.read) < SIZE - CHUNK


def writer_for(descriptor: int) -> SocketWriter:
    sock = network.duplicate_for_thread(descriptor)
    assert sock is not None
    return SocketWriter(sock)


def test_socket_writer_never_writes_to_a_reused_file_descriptor() -> None:
    before, client = socket.socketpair()
    number = before.fileno()
    with writer_for(number) as basin:
        before.close()
        after, stranger = socket.socketpair()
        assert number in {after.fileno(), stranger.fileno()}
        assert basin.write(b"for the first")
    assert client.recv(100) == b"for the first"
    assert not client.recv(100)
    for one in (after, stranger):
        with pytest.raises(BlockingIOError):
            one.recv(100, socket.MSG_DONTWAIT)
    for one in (after, stranger, client):
        one.close()


def test_socket_writer_keeps_unsent_bytes_and_yields_after_its_quota() -> None:
    ours, client = socket.socketpair()
    ours.settimeout(0)
    with writer_for(ours.fileno()) as basin:
        assert not basin.write(DATA)
        assert basin.unsent == DATA[basin.sent :]
        assert basin.sent
    client.close()
    with writer_for(ours.fileno()) as basin:
        assert not basin.write(b"nobody is there")
        assert basin.unsent == b"nobody is there"
    ours.close()
    with patch.object(socket_writer, "MAX_BYTES_PER_ROUND", 10):
        ours, client = socket.socketpair()
        with writer_for(ours.fileno()) as basin:
            assert [
                basin.write(b"12345"),
                basin.write(b"67890"),
            ] == [True, False]
            assert not basin.unsent
        ours.close()
        client.close()
