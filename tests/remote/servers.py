"""Minimal loopback servers and client connections to them."""

import asyncio
import re
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any

from aeorsync.remote.connection import Connection

Serve = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}"


class Server:
    """Sends the given responses in order, then repeats the last one.

    Attributes:
        seen: The request heads, grouped by connection.
        bodies: The bodies of all requests.
    """

    def __init__(self, *answers: bytes) -> None:
        self.answers = answers
        self.seen: list[list[bytes]] = []
        self.bodies: list[bytes] = []

    async def __call__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.seen.append(heads := [])
        while True:
            heads.append((await reader.readuntil(b"\r\n\r\n")).lower())
            if size := re.search(rb"content-length: (\d+)", heads[-1]):
                self.bodies.append(await reader.readexactly(int(size[1])))
            answer = self.answers[min(sum(map(len, self.seen)), len(self.answers)) - 1]
            writer.write(answer)
            if b"close" in answer.lower() or b"length" not in answer.lower():
                break


@asynccontextmanager
async def listening(serve: Serve, tls: ssl.SSLContext | None = None) -> AsyncIterator[int]:
    """Run a server and yield its port."""
    tasks: set[asyncio.Task[None]] = set()

    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tasks.add(asyncio.current_task())
        try:
            with suppress(ConnectionError, asyncio.IncompleteReadError, asyncio.CancelledError):
                await serve(reader, writer)
        finally:
            writer.close()
            with suppress(OSError, asyncio.CancelledError):
                await writer.wait_closed()

    server = await asyncio.start_server(accept, "127.0.0.1", 0, ssl=tls)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        server.close()
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)


@asynccontextmanager
async def serving(
    serve: Serve, tls: ssl.SSLContext | None = None, **options: Any
) -> AsyncIterator[Connection]:
    """Run a server and yield a connection to it with the given options."""
    async with listening(serve, tls) as port:
        way = Connection(f"{'https' if tls else 'http'}://127.0.0.1:{port}", **options)
        try:
            yield way
        finally:
            await way.close()
