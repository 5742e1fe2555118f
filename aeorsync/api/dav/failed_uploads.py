"""Recognizes the DELETE with which rclone cleans up after a failed PUT.

A second after any failed upload, rclone deletes the path, because other servers leave a partial
file there. Here the path still has the earlier, complete file. That DELETE looks like any other,
so the node remembers each upload of rclone until it has succeeded, and refuses the next deletion.
An upload that is still running counts as failed: rclone may notice a cut connection first.

An upload can be refused before it reaches its handler, for example while the node starts. This
module therefore watches the raw requests, and identifies a client by its credentials.
"""

import math
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Final

from blake3 import blake3
from starlette.types import Message, Receive, Scope, Send

from aeorsync.api.dav.clients import is_rclone_client
from aeorsync.api.web.raw_headers import header_values
from aeorsync.runtime.concurrency.task_group import loop_time, time_limit

IS_CLEANUP: Final = "is_upload_cleanup"
"""The key in the scope of a DELETE that follows a failed upload."""
CLEANUP_WINDOW_S: Final = 600.0
"""How long the cleanup is expected. rclone waits five minutes before it gives up a connection."""
_MAX_UPLOADS: Final = 10_000
_RETRIED_STATUSES: Final = frozenset({423, 425, 429, 500, 502, 503, 504, 509})
"""The responses after which rclone repeats its DELETE."""


@dataclass(slots=True)
class _Upload:
    key: bytes
    expires_at: float = math.inf


class FailedUploads:
    """The uploads of rclone that have not succeeded. Belongs to one event loop."""

    def __init__(self) -> None:
        self._uploads: dict[bytes, _Upload] = {}

    def watch(self, scope: Scope, receive: Receive, send: Send) -> Send:
        """Record an upload, or mark its cleanup with `IS_CLEANUP`. Return the ``send`` to use."""
        if scope["method"] not in {"PUT", "DELETE"} or not is_rclone_client(scope):
            return send
        parts = (scope["raw_path"], *header_values(scope, b"authorization"))
        key = blake3(b"\n".join(parts)).digest()
        if scope["method"] == "PUT":
            return partial(self._respond_to_upload, self._add(key), receive, send)
        upload = self._uploads.get(key)
        if upload is None or upload.expires_at <= loop_time():
            return send
        scope[IS_CLEANUP] = True
        return partial(self._respond_to_cleanup, upload, send)

    async def _respond_to_upload(
        self, upload: _Upload, receive: Receive, send: Send, message: Message
    ) -> None:
        if message["type"] == "http.response.start":
            status = message["status"]
            upload.expires_at = loop_time() + CLEANUP_WINDOW_S
            is_success = status < HTTPStatus.MULTIPLE_CHOICES and not await _has_left(receive)
            if is_success or status == HTTPStatus.UNAUTHORIZED:  # strangers get no records
                self._remove(upload)
        await send(message)

    async def _respond_to_cleanup(self, upload: _Upload, send: Send, message: Message) -> None:
        if message["type"] == "http.response.start" and message["status"] not in _RETRIED_STATUSES:
            self._remove(upload)
        await send(message)

    def _add(self, key: bytes) -> _Upload:
        self._uploads.pop(key, None)
        if len(self._uploads) >= _MAX_UPLOADS:
            del self._uploads[next(iter(self._uploads))]
        upload = self._uploads[key] = _Upload(key)
        return upload

    def _remove(self, upload: _Upload) -> None:
        if self._uploads.get(upload.key) is upload:  # otherwise the next attempt has begun
            del self._uploads[upload.key]


async def _has_left(receive: Receive) -> bool:
    """Whether a client whose request has been read is known to have disconnected."""
    has_left = False
    async with time_limit(0):
        has_left = (await receive())["type"] == "http.disconnect"
    return has_left
