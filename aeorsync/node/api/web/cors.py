"""Decides which web pages of other origins may call the node (CORS).

    no origins configured            no CORS headers, so browsers block pages of other origins
    preflight, allowed origin        204 with the allowed methods and headers. Any header is
                                     allowed: none is a credential that browsers add automatically
    preflight, other origin          403
    request from an allowed origin   handled normally, and the page may read the response
    request from another origin      handled normally, but the page may not read the response

A page of another origin is authenticated only by the bearer token that it sends. Browsers are
never told to send credentials, and the console's cookie is accepted only from the node's own
pages. If authentication is disabled, the node serves only pages on its own machine, regardless of
these settings (`api.request.authenticator`).
"""

import re
from dataclasses import dataclass
from typing import Final

from starlette.responses import Response
from starlette.types import Scope

from aeorsync.errors import DeniedError
from aeorsync.node.api.web.endpoint import json_response
from aeorsync.node.api.web.raw_headers import header_values
from aeorsync.node.api.web.replies import Problem
from aeorsync.wire.headers import (
    ACK_REPORT,
    ACK_TIMEOUT,
    ACKNOWLEDGED_BY,
    CONFIRMED,
    CONSISTENCY_HEADER,
    HEARTBEAT_HEADER,
    HOME,
    MERGED,
    READ_CONSISTENCY_HEADER,
    READ_FROM,
    READING_HEADER,
    REMAINING_BYTES_HEADER,
    REQUEST_ID_HEADER,
    RETRY_HEADER,
    UNCONFIRMED,
    RawHeaders,
)

METHODS: Final = (
    *("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS"),
    *("PROPFIND", "PROPPATCH", "MKCOL", "COPY", "MOVE", "LOCK", "UNLOCK"),
)
MAX_AGE_S: Final = 3600
ANY_ORIGIN: Final = "*"
_ALLOWED_HEADERS: Final = (
    "Authorization",
    "Content-Type",
    "Accept",
    REQUEST_ID_HEADER,
    "If-Match",
    "If-Modified-Since",
    "If-None-Match",
    "If-Range",
    "If-Unmodified-Since",
    "Range",
    "Last-Event-ID",
    "X-Request-Id",
    CONSISTENCY_HEADER,
    ACK_TIMEOUT,
    ACK_REPORT,
    READ_CONSISTENCY_HEADER,
    "Content-Digest",
    "Content-MD5",
    "Repr-Digest",
    "X-AeorSync-Base",
    "X-AeorSync-Chunks",
    "X-AeorSync-Content-Hash",
    "X-AeorSync-Mode",
    "X-AeorSync-Mtime",
    "X-AeorSync-Omit",
    REMAINING_BYTES_HEADER,
    CONFIRMED,
    MERGED,
    HEARTBEAT_HEADER,
    RETRY_HEADER,
    READING_HEADER,
    HOME,
)
_EXPOSED_HEADERS: Final = (
    "Accept-Ranges",
    "Content-Disposition",
    "Content-Length",
    "Content-Range",
    "DAV",
    "ETag",
    "Last-Modified",
    "Lock-Token",
    "Retry-After",
    ACKNOWLEDGED_BY,
    UNCONFIRMED,
    READ_FROM,
    "X-AeorDB-Created",
    "X-AeorDB-Created-At",
    "X-AeorDB-Hash",
    "X-AeorDB-Link-Target",
    "X-AeorDB-Path",
    "X-AeorDB-Size",
    "X-AeorDB-Type",
    "X-AeorDB-Updated",
    "X-AeorDB-Updated-At",
    "X-AeorSync-Conflict",
    "X-AeorSync-Content-Hash",
    "X-AeorSync-Mode",
    "X-AeorSync-Mtime",
    "X-AeorSync-Pulse",
    "X-AeorSync-Version",
    "X-Request-Id",
)
_HEADER_NAME_LIST: Final = re.compile(
    r"[\w!#$%&'*+.^`|~-]{1,100}( *, *[\w!#$%&'*+.^`|~-]{1,100}){0,50}", re.ASCII
)


@dataclass(frozen=True, slots=True)
class Cors:
    """The CORS policy: the origins whose pages may call the node."""

    # In the form that browsers send, such as ``https://app.example``. ``*`` allows all.
    origins: frozenset[str] = frozenset()

    def preflight(self, scope: Scope) -> Response | None:
        """Return the response to a CORS preflight request, or None for any other request."""
        if not self.origins or scope["method"] != "OPTIONS":
            return None
        request_headers = {name: value.decode("latin-1") for name, value in scope["headers"]}
        method = request_headers.get(b"access-control-request-method")
        if b"origin" not in request_headers or method is None:
            return None
        wanted = request_headers.get(b"access-control-request-headers", "").strip()
        if not self._allows(request_headers[b"origin"]):
            return _forbidden_response("pages of this origin may not call this node")
        if method not in METHODS or (wanted and not _HEADER_NAME_LIST.fullmatch(wanted)):
            return _forbidden_response(
                "pages may not call this node with that method, or those headers"
            )
        names = [name.strip() for name in wanted.split(",") if name.strip()]
        known = {name.lower() for name in _ALLOWED_HEADERS}
        sent = [*_ALLOWED_HEADERS, *(name for name in names if name.lower() not in known)]
        fields = {
            "Access-Control-Allow-Methods": ", ".join(METHODS),
            "Access-Control-Allow-Headers": ", ".join(sent),
            "Access-Control-Max-Age": str(MAX_AGE_S),
        }
        return Response(status_code=204, headers=fields)

    def response_headers(self, scope: Scope) -> RawHeaders:
        """Return the CORS headers to add to the response to a request."""
        if not self.origins:
            return []
        fields = [(b"vary", b"Origin")]
        for value in header_values(scope, b"origin"):
            if self._allows(value.decode("latin-1")):
                shown = ANY_ORIGIN.encode() if ANY_ORIGIN in self.origins else value
                fields.append((b"access-control-allow-origin", shown))
                fields.append(
                    (b"access-control-expose-headers", ", ".join(_EXPOSED_HEADERS).encode())
                )
                break
        return fields

    def _allows(self, origin: str) -> bool:
        return ANY_ORIGIN in self.origins or origin.lower() in self.origins


def _forbidden_response(text: str) -> Response:
    return json_response(Problem(text, DeniedError.code), DeniedError.status)


NO_CORS: Final = Cors()
