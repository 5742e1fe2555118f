"""Recognizes the DELETE with which rclone cleans up after a failed PUT.

A second after any failed upload, rclone deletes the path, because other servers leave a partial
file there. Here the path still has the earlier, complete file. That DELETE looks like any other,
so the node remembers each upload of rclone, and refuses the next deletion if the upload:

    is still running     rclone may notice a cut connection first
    was refused
    replaced a file      unless rclone has asked about the path since, as it does after every
                         success; otherwise the response was lost

An upload can be refused before it reaches its handler, for example while the node starts. This
module therefore watches the raw requests, and identifies a client by its credentials. Other
nodes and later processes rely on `unfinished_uploads`.
"""

import math
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from typing import Final

from blake3 import blake3
from starlette.types import Message, Scope, Send

from aeorsync.core.dicts import BoundedDict
from aeorsync.node.api.dav.clients import is_rclone_client
from aeorsync.node.api.web.raw_headers import header_values
from aeorsync.runtime.concurrency.task_group import loop_time

IS_CLEANUP: Final = "is_upload_cleanup"
"""The key in the scope of a DELETE that follows a failed upload."""
CLEANUP_WINDOW_S: Final = 600.0
"""How long the cleanup is expected. rclone waits five minutes before it gives up a connection."""
CLEANUP_DELAY_S: Final = 1.0
"""How long rclone waits before its cleanup."""
_MAX_UPLOADS: Final = 10_000
_WATCHED_METHODS: Final = frozenset({"PUT", "DELETE", "PROPFIND"})
_RETRIED_STATUSES: Final = frozenset({423, 425, 429, 500, 502, 503, 504, 509})
"""The responses after which rclone repeats its DELETE."""


@dataclass(slots=True)
class _Upload:
    key: bytes
    began_at: float
    expires_at: float = math.inf
    is_stored: bool = False

    def expects_cleanup(self, now: float) -> bool:
        # A cleanup cannot come sooner, so an earlier DELETE of a stored file is deliberate.
        is_too_soon = self.is_stored and now < self.began_at + CLEANUP_DELAY_S
        return now < self.expires_at and not is_too_soon


class FailedUploads:
    """The uploads of rclone that may have failed. Belongs to one event loop."""

    def __init__(self) -> None:
        self._uploads = BoundedDict[bytes, _Upload](_MAX_UPLOADS)

    def watch(self, scope: Scope, send: Send) -> Send:
        """Record an upload, or mark its cleanup with `IS_CLEANUP`. Return the ``send`` to use."""
        if scope["method"] not in _WATCHED_METHODS or not is_rclone_client(scope):
            return send
        parts = (scope["raw_path"], *header_values(scope, b"authorization"))
        key = blake3(b"\n".join(parts)).digest()
        if scope["method"] == "PUT":
            return partial(self._respond_to_upload, self._add(key), send)
        upload = self._uploads.get(key)
        if upload is None:
            return send
        if scope["method"] == "DELETE" and upload.expects_cleanup(loop_time()):
            scope[IS_CLEANUP] = True
            return partial(self._respond_to_cleanup, upload, send)
        if upload.is_stored:
            self._remove(upload)
        return send

    async def _respond_to_upload(self, upload: _Upload, send: Send, message: Message) -> None:
        if message["type"] == "http.response.start":
            upload.expires_at = loop_time() + CLEANUP_WINDOW_S
            upload.is_stored = message["status"] < HTTPStatus.MULTIPLE_CHOICES
            # A new file has no earlier version to lose, and strangers get no records.
            if message["status"] in {HTTPStatus.CREATED, HTTPStatus.UNAUTHORIZED}:
                self._remove(upload)
        await send(message)

    async def _respond_to_cleanup(self, upload: _Upload, send: Send, message: Message) -> None:
        if message["type"] == "http.response.start" and message["status"] not in _RETRIED_STATUSES:
            self._remove(upload)
        await send(message)

    def _add(self, key: bytes) -> _Upload:
        upload = self._uploads[key] = _Upload(key, loop_time())
        return upload

    def _remove(self, upload: _Upload) -> None:
        if self._uploads.get(upload.key) is upload:  # otherwise the next attempt has begun
            del self._uploads[upload.key]
