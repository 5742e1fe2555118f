"""Records how far a link's download with a limit got (`api.state.unfinished_downloads`).

A transfer ends by raising `LinkExpiredError`, on which the server drops the connection.
"""

import asyncio
from typing import Final

from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from aeorsync.errors import LinkExpiredError
from aeorsync.node.api.bodies.streaming import wait_for_disconnect
from aeorsync.node.api.request.transfers import ResponseWrapper
from aeorsync.node.api.state.unfinished_downloads import (
    MAX_COPIES,
    UnfinishedDownload,
    UnfinishedDownloads,
)

_BODY: Final = "http.response.body"
_DISCONNECT: Final = "http.disconnect"


class ResumableResponse(ResponseWrapper):
    """One attempt at a counted download. It ends any earlier attempt that is still running."""

    def __init__(
        self, response: Response, download: UnfinishedDownload, downloads: UnfinishedDownloads
    ) -> None:
        """Wrap a response whose body extends to the end of the file or archive."""
        super().__init__(response)
        if download.copies_sent >= MAX_COPIES:  # another attempt has finished in the meantime
            raise LinkExpiredError("this download has already finished")
        self._download, self._downloads = download, downloads
        length = self.headers.get("content-length")
        self._remaining = None if length is None else int(length)
        self._size = int(self.headers.get("content-range", "").rpartition("/")[2] or length or 0)
        self._is_disconnected = asyncio.Event()
        download.attempt = self
        if not self._size:
            download.copies_sent += 1  # the size of an archive is unknown

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send the response; see `Response`."""

        async def watch_connection() -> None:
            await wait_for_disconnect(receive)
            self._is_disconnected.set()

        async def receive_disconnect() -> Message:
            await self._is_disconnected.wait()
            return {"type": _DISCONNECT}

        async def counting_send(message: Message) -> None:
            await (self._send_body(message, send) if message["type"] == _BODY else send(message))

        watcher = asyncio.create_task(watch_connection())
        try:
            # Without the server's extensions, no thread writes to the socket uncounted.
            await self._response({**scope, "extensions": {}}, receive_disconnect, counting_send)
        finally:
            watcher.cancel()
            if self._download.attempt is self:
                self._download.attempt = None

    async def _send_body(self, message: Message, send: Send) -> None:
        body = message.get("body", b"")
        if self._remaining is None:
            is_end = not message.get("more_body", False)
        else:
            self._remaining -= len(body)
            is_end = self._remaining == 0
        if self._download.attempt is not self:
            raise LinkExpiredError("another request has continued this download")
        if self._size and not self._is_disconnected.is_set():
            self._download.copies_sent += len(body) / self._size
        if is_end and len(body) > 1:
            # Sending the last byte separately waits until the connection has accepted the others.
            await send({"type": _BODY, "body": body[:-1], "more_body": True})
            message = {**message, "body": body[-1:]}
        await send(message)
        if is_end and not self._is_disconnected.is_set():
            self._downloads.finish(self._download)
