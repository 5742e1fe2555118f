"""Forwards requests that only the leader process of a node can handle.

The leader needs the client's address and URL scheme, because it counts failed logins by address
and cookies depend on the scheme. The forwarding process therefore sends both, with a signature
that only the cluster's own processes can create.
"""

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import AsyncExitStack
from hmac import compare_digest
from typing import Final

from blake3 import blake3
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from aeorsync.errors import UnavailableError
from aeorsync.node.api import blobs, commits
from aeorsync.node.api.accounts import keys, logins, users
from aeorsync.node.api.console import sessions
from aeorsync.node.api.files import changes, downloads, symlinks, uploads, zip_download
from aeorsync.node.api.operations import health, metrics
from aeorsync.node.api.request.credentials import is_forwarded
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Endpoint
from aeorsync.node.api.web.query import Query
from aeorsync.node.api.web.raw_headers import header_values
from aeorsync.node.api.web.sse import EVENT_STREAM_TYPE, KEEPALIVE_COMMENT
from aeorsync.wire.headers import (
    ACK_REPORT,
    CONSISTENCY_HEADER,
    FROM_HEADER,
    READ_CONSISTENCY_HEADER,
    RETRY_HEADER,
)

_LEADER_ONLY_HANDLERS: Final = (
    commits.get_commit_response,
    metrics.show_sync_health,
    metrics.list_sync_cycles,
    sessions.sign_in,  # sign-in links are held by one process
)
"""Handlers in the modules of `_ANY_PROCESS_ENDPOINTS` that need more than the store."""
_ANY_PROCESS_ENDPOINTS: Final = {
    id(endpoint)
    for module in (
        *(keys, logins, users, blobs, commits),
        *(changes, downloads, symlinks, uploads, zip_download),
        *(health, metrics, sessions),
    )
    for endpoint in module.routes
    if endpoint.handler not in _LEADER_ONLY_HANDLERS
}
"""Endpoints that need only the store, so that any process can handle them."""
_LEADER_ONLY_HEADERS: Final = {
    name.lower().encode()
    for name in (
        FROM_HEADER,
        CONSISTENCY_HEADER,
        READ_CONSISTENCY_HEADER,
        RETRY_HEADER,
        ACK_REPORT,
    )
}
"""Headers that require peer connections: those from nodes, and consistency headers."""
_FORWARDED_HEADER: Final = b"x-aeorsync-forwarded"
"""The header with the client's scheme and address, and their signature."""
_REQUEST_ID_HEADER: Final = b"x-request-id"
_EMPTY_STREAM_S: Final = 2.0
_SIGNATURE_CONTEXT: Final = "aeorsync 2026 forwarded requests v1"


async def forward_if_needed(node: Node, endpoint: Endpoint, scope: Scope) -> Response | None:
    """Return the leader's response, or None if this process can handle the request.

    In the latter case, this process has caught up with all requests that any process has
    completed.

    Raises:
        UnavailableError: The store is not responding, or the leader is changing.
    """
    _restore_original_client(node, scope)
    try:
        address = await _leader_address(node, endpoint, scope)
    except UnavailableError:
        if endpoint.is_event_source:
            return StreamingResponse(_empty_stream(), media_type=EVENT_STREAM_TYPE)
        raise
    if address is None:
        return None
    return ForwardedResponse(node, address, is_event_source=endpoint.is_event_source)


async def _leader_address(node: Node, endpoint: Endpoint, scope: Scope) -> str | None:
    """Return the leader's address, or None if this process can handle the request."""
    await node.leader.catch_up()
    address = node.leader.address
    if address is None or not _needs_leader(node, endpoint, scope):
        return None
    if is_forwarded(scope):
        raise UnavailableError("another process is becoming the leader of this node; try again")
    return address


def forward_for_repair(node: Node, scope: Scope) -> Response | None:
    """Forward a read that hit a lost chunk to the leader, which can fetch it from peers.

    Returns None if this process is the leader or the request is not a read.
    """
    address = node.leader.address
    if address is None or scope["method"] not in {"GET", "HEAD"}:
        return None
    return ForwardedResponse(node, address)


def _needs_leader(node: Node, endpoint: Endpoint, scope: Scope) -> bool:
    if (
        id(endpoint) not in _ANY_PROCESS_ENDPOINTS
        or node.member.guarantees.requires_acknowledgements()
    ):
        return True
    if any(name in _LEADER_ONLY_HEADERS for name, _ in scope["headers"]):
        return True
    query = scope["query_string"]
    if b"thumbnail" in query:  # a purge clears only the leader's cache
        return True
    return b"consistency=" in query and Query(query).text("consistency") is not None


class ForwardedResponse(Response):
    """A response that is proxied from the leader."""

    def __init__(self, node: Node, address: str, *, is_event_source: bool = False) -> None:
        self.background = None
        self.raw_headers = []
        self._node = node
        self._address = address
        self._is_event_source = is_event_source

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Forward the request and stream the response back."""
        query = scope["query_string"]
        path = scope["raw_path"] + (b"?" + query if query else b"")
        fields, body = [*_forwarded_headers(self._node, scope)], Request(scope, receive).stream()
        forwarding = self._node.forwarder.send(self._address, scope["method"], path, fields, body)
        async with AsyncExitStack() as stack:
            try:
                status, headers, pieces = await stack.enter_async_context(forwarding)
            except UnavailableError:
                self._node.leader.is_unresponsive.set()
                if not self._is_event_source:
                    raise
                status, headers, pieces = (
                    200,
                    [(b"content-type", EVENT_STREAM_TYPE.encode())],
                    _empty_stream(),
                )
            # A streaming response also ends when the client disconnects.
            response = StreamingResponse(pieces, status)
            response.raw_headers = [*headers]
            await response(scope, receive, send)


async def _empty_stream() -> AsyncIterator[bytes]:
    """Yield an empty event stream that ends shortly.

    An `EventSource` reconnects when a stream ends, but never after an error response.
    """
    yield KEEPALIVE_COMMENT
    await asyncio.sleep(_EMPTY_STREAM_S)


def _forwarded_headers(node: Node, scope: Scope) -> Iterator[tuple[bytes, bytes]]:
    """Yield the headers of the request to the leader."""
    for field in scope["headers"]:
        if field[0] not in {_FORWARDED_HEADER, _REQUEST_ID_HEADER}:
            yield field
    host, _ = scope.get("client") or ("", 0)
    yield _REQUEST_ID_HEADER, scope["request_id"]
    yield _FORWARDED_HEADER, _sign_origin(node, scope["scheme"], host)


def _restore_original_client(node: Node, scope: Scope) -> None:
    """Record the original client of a forwarded request as if it had connected directly."""
    for value in header_values(scope, _FORWARDED_HEADER):
        scheme, _, rest = value.decode("latin-1").partition(" ")
        host, _, _ = rest.rpartition(" ")
        if compare_digest(value, _sign_origin(node, scheme, host)):
            scope["scheme"], scope["client"] = scheme, (host, 0) if host else None
            scope["is_forwarded"] = True


def _sign_origin(node: Node, scheme: str, host: str) -> bytes:
    origin = f"{scheme} {host}".encode()
    key = blake3(node.seal_secret, derive_key_context=_SIGNATURE_CONTEXT).digest()
    return origin + b" " + blake3(origin, key=key).hexdigest().encode()
