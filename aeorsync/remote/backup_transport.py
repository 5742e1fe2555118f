"""Passes requests to the API that reads a backup in this process (`server.backup_api`)."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from http import HTTPStatus
from typing import Any, Final

import httpx

from aeorsync.errors import CorruptError

NO_CONTENT: Final = "it is damaged or unreadable in the backup, or only other nodes store it"
"""The reason that is reported for a file whose content the backup cannot supply."""
type _Message = dict[str, Any]
type _Application = Callable[..., Coroutine[Any, Any, None]]


class BackupTransport(httpx.AsyncBaseTransport):
    """Calls an ASGI application, and streams its responses.

    `httpx.ASGITransport` would hold a whole file in memory.
    """

    def __init__(self, app: _Application) -> None:
        self._app = app

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        """Return a response as soon as its headers are known."""
        scope = {
            "type": "http",
            "asgi": {"version": "3.0"},
            "http_version": "1.1",
            "method": request.method,
            "scheme": request.url.scheme,
            "path": request.url.path,
            "raw_path": request.url.raw_path.partition(b"?")[0],
            "query_string": request.url.query,
            "headers": [(name.lower(), value) for name, value in request.headers.raw],
            "client": ("127.0.0.1", 0),
            "server": (request.url.host, 0),
        }
        incoming: asyncio.Queue[_Message] = asyncio.Queue()
        incoming.put_nowait({"type": "http.request", "body": await request.aread()})
        # With room for one message, the application sends only as fast as the client reads.
        outgoing: asyncio.Queue[_Message] = asyncio.Queue(maxsize=1)
        handler = asyncio.create_task(self._app(scope, incoming.get, outgoing.put))
        body = _ResponseBody(handler, outgoing)
        try:
            start = await body.next_message()
        except BaseException:
            await body.aclose()
            raise
        if start["status"] >= HTTPStatus.INTERNAL_SERVER_ERROR:
            # After this status, a client would wait for the node to recover, and then give up on
            # all files. With `CorruptError`, only this request fails.
            await body.aclose()
            raise CorruptError(NO_CONTENT)
        return httpx.Response(start["status"], headers=start["headers"], stream=body)


class _ResponseBody(httpx.AsyncByteStream):
    """The messages that the application sends for one request."""

    def __init__(self, handler: asyncio.Task[None], messages: asyncio.Queue[_Message]) -> None:
        self._handler = handler
        self._messages = messages

    async def next_message(self) -> _Message:
        """Return the next message, or raise `CorruptError` if the response was broken off."""
        receiving = asyncio.create_task(self._messages.get())
        try:
            await asyncio.wait({receiving, self._handler}, return_when=asyncio.FIRST_COMPLETED)
            # The handler may have ended just after it queued its last message.
            if receiving.done() or not self._messages.empty():
                return await receiving
        finally:
            receiving.cancel()
        raise CorruptError(NO_CONTENT)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        has_more = True
        while has_more:
            message = await self.next_message()
            has_more = message.get("more_body", False)
            yield bytes(message.get("body", b""))

    async def aclose(self) -> None:
        """End the request."""
        self._handler.cancel()
        await asyncio.gather(self._handler, return_exceptions=True)
