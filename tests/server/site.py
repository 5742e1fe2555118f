"""A test server for an ASGI application, and helpers for raw HTTP exchanges."""

import asyncio
import contextlib
import json
import socket
from collections.abc import AsyncIterator
from typing import Any
from unittest.mock import patch

import pytest
import uvicorn
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import ASGIApp, Receive, Scope, Send

from aeorsync.node.server import http1
from aeorsync.node.server.web_server import WebServer
from tests.support.timing.loops import until

GET = b"GET /%d HTTP/1.1\r\nHost: x\r\n\r\n"
LAST = b"GET /last HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"
IN_ASYNCIO = pytest.mark.parametrize("loop", [None], indirect=True, ids=["asyncio"])
"""Runs a test in the standard asyncio event loop."""


class Site:
    """A server that runs ``app`` or, by default, an application that records requests."""

    def __init__(self, app: ASGIApp | None, **settings: Any) -> None:
        self.app = app
        self.seen: list[tuple[str, bytes | None]] = []
        self.names: list[bytes] = []
        self.may_answer = asyncio.Event()
        self.may_answer.set()
        config = uvicorn.Config(self, ws="none", log_config=None, access_log=False, **settings)
        config.load()
        self.web = WebServer(config)
        self.state = self.web.state
        self.port = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if self.app is not None:
            return await self.app(scope, receive, send)
        body: bytes | None = None
        if scope["path"] != "/early":
            with contextlib.suppress(ClientDisconnect):
                body = await Request(scope, receive).body()
        await self.may_answer.wait()
        self.seen.append((scope["path"], body))
        self.names = [name for name, _ in scope["headers"]]
        return await Response(b"done", 200 if body is not None else 499)(scope, receive, send)

    def respond_in(self, seconds: float) -> None:
        self.may_answer.clear()
        asyncio.get_running_loop().call_later(seconds, self.may_answer.set)

    async def connect(
        self, sent: bytes = b"", **more: Any
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, **more)
        writer.write(sent)
        return reader, writer

    async def exchange_raw(self, *pieces: bytes, after: int = 0) -> bytes:
        """Send raw bytes and return everything received until the connection closes.

        Args:
            pieces: The data to send, with a short pause after each piece.
            after: The number of responses to wait for before sending the last piece.
        """
        pieces, last = (pieces[:-1], pieces[-1]) if after else (pieces, b"")
        reader, writer = await self.connect()
        with contextlib.suppress(OSError):
            for piece in pieces:
                writer.write(piece)
                await writer.drain()
                await asyncio.sleep(0.02)
        answer = b""
        # The server eventually stops reading from a client that keeps sending.
        with contextlib.suppress(ConnectionResetError):
            while piece := await asyncio.wait_for(reader.read(65536), 30):
                answer += piece
                if last and len(statuses(answer)) >= after:
                    writer.write(last)
                    last = b""
        writer.close()
        return answer

    async def hear(self, *pieces: bytes, after: int = 0) -> list[int]:
        """Call `exchange_raw` and return the status codes of the responses."""
        return statuses(await self.exchange_raw(*pieces, after=after))

    async def free(self) -> None:
        """Wait until no connection is open and no request is in progress."""
        await until(lambda: not (self.state.connections or self.state.tasks))


@contextlib.asynccontextmanager
async def serving(app: ASGIApp | None = None, **settings: Any) -> AsyncIterator[Site]:
    """Run a test server. ``settings`` are passed to uvicorn."""
    site = Site(app, **settings)
    with (
        patch.object(http1, "LINGER_SECONDS", 0.05),
        socket.socket(proto=socket.IPPROTO_TCP) as door,
    ):
        door.bind(("127.0.0.1", 0))
        site.port = door.getsockname()[1]
        await site.web.start([door])
        yield site
        await until(lambda: not site.state.connections)
        await site.web.stop()


def statuses(answer: bytes) -> list[int]:
    return [int(part[:3]) for part in answer.split(b"HTTP/1.1 ")[1:]]


def refusal(answer: bytes) -> tuple[list[int], str]:
    """Return the status codes of an error response and the code in its JSON body."""
    told = json.loads(answer.partition(b"\r\n\r\n")[2])
    assert set(told) == {"error", "code"}
    return statuses(answer), told["code"]
