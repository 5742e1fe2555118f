"""Serves a plain `GET` of a small file without an ASGI task, which would cost more than the read.

A direct read only ever produces the ``200`` response that `api.app` would produce, with the same
functions. Every other request, and every read that fails, is left to `api.app`.
"""

from typing import Final

import msgspec
from starlette.types import Scope

from aeorsync.core import paths
from aeorsync.node.api.files import downloads
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.wire.headers import RawHeaders

_PLAIN_HEADERS: Final = frozenset(
    {b"host", b"authorization", b"user-agent", b"accept", b"accept-encoding", b"connection"}
    | {b"aeorsync-home"}  # it is part of the caller
)
"""The request headers that do not affect the response to a valid caller who is not a browser."""


class DirectRead(msgspec.Struct, frozen=True):
    """A request that may be answered directly."""

    node: Node
    caller: Caller
    raw_path: bytes  # the tree path, as it is in the URL
    common_headers: RawHeaders  # the headers that `api.app` adds to every response
    started_at: float

    def __call__(self) -> tuple[RawHeaders, bytes] | None:
        """Return the response's headers and body, or None if this is no small file. Blocking."""
        text = paths.decode(self.raw_path)
        if text.endswith("/"):
            return None
        response = downloads.read_small_file(self.node, paths.parse(text), self.caller.access)
        if response is not None:
            response[0].extend(self.common_headers)
        return response

    def record_metrics(self) -> None:
        """Count the request, once its response is sent."""
        seconds = self.node.wall.monotonic() - self.started_at
        self.node.counters.record_request("GET", 200, seconds)


def is_plain_request(scope: Scope) -> bool:
    """Whether a request is a `GET` with no parameter, condition or body."""
    if scope["method"] != "GET" or scope["query_string"]:
        return False
    headers = dict(scope["headers"])
    return _PLAIN_HEADERS.issuperset(headers) and not downloads.is_from_browser(headers)
