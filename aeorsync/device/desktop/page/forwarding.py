"""Forwards the console's requests to a folder's server, with this computer's key.

Only the routes for files, history, conflicts and public links are forwarded. Other routes could
give the browser a key, a token or an invitation that outlives the page.

The server is not trusted with the page's origin, which also controls the other folders. Its
responses keep only the headers that describe their content, and can never run as a document.
"""

import re
from collections.abc import AsyncIterator, Mapping
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import unquote

import msgspec
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.types import Send

from aeorsync.device.desktop.page.bodies import read_json
from aeorsync.errors import DeniedError, UnauthorizedError
from aeorsync.remote import messages
from aeorsync.remote.connection import Connection

_KEYS_PATH: Final = "/auth/keys"
_EVENTS_PATH: Final = "/system/events"
_READ_ROUTES: Final = (
    r"/(files|links|blobs|versions|search|activity|sync/conflicts)(/.*)?"
    r"|/system/events|/sync/policies|/auth/(access|keys|keys/users|shares)"
    r"|/console/(actions|archives/[^/]+)"
)
_FORWARDED_ROUTES: Final = {
    "GET": _READ_ROUTES,
    "HEAD": _READ_ROUTES,
    "PUT": r"/(files|links|blobs/chunks)/.+",
    "PATCH": r"/files/.+",
    "DELETE": r"/(files|links)/.+|/auth/keys/[^/]+",
    "POST": (
        r"/files/(batch|copy|download|fetch|mkdir|restore)"
        r"|/blobs/(check|chunks|commit|parts|recipes|stretches)"
        r"|/versions/restore/.+|/sync/conflicts(/.+)?|/sync/(resolve|dismiss)/.+"
        r"|/console/(archives|markdown|qr)|/auth/keys"
    ),
}
"""``POST /auth/keys`` is forwarded only if it creates a public link."""
_REQUEST_HEADERS: Final = re.compile(
    r"accept(-encoding|-language)?|content-(length|type)|range|if-.+|last-event-id|user-agent"
    r"|aeorsync-home|idempotency-key|x-(?!forwarded-|real-ip|desktop-|http-method).+"
)
_RESPONSE_HEADERS: Final = re.compile(
    r"content-(encoding|length|range|type)|accept-ranges|etag|last-modified|retry-after"
    r"|x-(?!frame-|content-).+"
)
_IDLE_TIMEOUT_S: Final = 600.0
"""Restoring or copying a large folder sends nothing until it is done."""


def is_forwarded(method: str, raw_path: str) -> bool:
    """Whether a route may be forwarded."""
    # A proxy in front of the server may resolve these, and so arrive at another route.
    if not {".", ".."}.isdisjoint(unquote(raw_path).split("/")) or "#" in raw_path:
        return False
    return re.fullmatch(_FORWARDED_ROUTES.get(method, "(?!)"), raw_path) is not None


async def forward(connection: Connection, request: Request, url: str, send: Send) -> None:
    """Send a request to ``url``, an encoded path and query, and stream the response back."""
    path, method = url.partition("?")[0], request.method
    if not is_forwarded(method, path):
        raise _not_forwarded_error(connection)
    headers = _select_headers(request.headers, _REQUEST_HEADERS)
    body: bytes | messages.Stream = b""
    if (method, path) == ("POST", _KEYS_PATH):
        fields = await read_json(request, dict[str, Any])
        if not isinstance(fields.get("public_link"), dict):
            raise _not_forwarded_error(connection)
        body = msgspec.json.encode(fields)  # the server must read what was checked here
        headers.pop("content-length", None)
    elif headers.get("content-length", "0") != "0" or "transfer-encoding" in request.headers:
        body = request.stream
    outgoing = messages.Request(
        method,
        url,
        body,
        headers,
        may_repeat=method in {"GET", "HEAD"} and not body,
        idle_s=_IDLE_TIMEOUT_S,
        is_stream=path == _EVENTS_PATH,
    )
    async with connection.relay(outgoing) as answer:
        if answer.status == HTTPStatus.UNAUTHORIZED:
            raise UnauthorizedError("the key was rejected")
        await _stream(answer.status, answer.headers, answer.pieces)(
            request.scope, request.receive, send
        )


def _stream(status: int, headers: Mapping[str, str], pieces: AsyncIterator[bytes]) -> Response:
    fields = _select_headers(headers, _RESPONSE_HEADERS) | {"content-disposition": "attachment"}
    response = StreamingResponse(pieces, status)
    response.raw_headers = [(name.encode(), value.encode()) for name, value in fields.items()]
    return response


def _select_headers(headers: Mapping[str, str], allowed: re.Pattern[str]) -> dict[str, str]:
    return {
        name.lower(): value
        for name, value in headers.items()
        if allowed.fullmatch(name.lower()) and value.isascii()
    }


def _not_forwarded_error(connection: Connection) -> DeniedError:
    return DeniedError(
        "this is not available on the desktop page, which creates no keys or invitations and does "
        f"not administer servers; use the server's console at {connection.address}"
    )
