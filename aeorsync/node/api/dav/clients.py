"""Helpers for identifying WebDAV clients, reading their headers and building responses."""

from collections.abc import Iterable
from typing import Final, TypedDict

from blake3 import blake3
from starlette.responses import Response
from starlette.types import Scope

from aeorsync.errors import BadRequestError
from aeorsync.node.api.request.credentials import DAV_PREFIX
from aeorsync.node.api.web.endpoint import Audience, Call, Revisions, text_header
from aeorsync.node.api.web.raw_headers import header_values
from aeorsync.wire.headers import parse_etags

DAV_ROUTE: Final = DAV_PREFIX.decode() + "{path:path}"
_WINDOWS_AGENTS: Final = (b"davclnt", b"microsoft-webdav-")
_REREADING_AGENTS: Final = (b"davfs2/", b"webdavfs/")
_DEPTHS: Final = {"0": 0, "1": 1, "infinity": None}


class _DavRouteOptions(TypedDict):
    access: Audience
    ignores_unknown_parameters: bool
    is_in_openapi: bool
    revisions: Revisions


DAV_ROUTE_OPTIONS: Final[_DavRouteOptions] = {
    "access": Audience.USER,
    "ignores_unknown_parameters": True,
    "is_in_openapi": False,
    "revisions": Revisions.CURRENT,
}
"""The route options shared by all WebDAV endpoints."""


DEPTH_HEADER: Final = text_header("Depth", "`0`, `1` or `infinity`.")
USER_AGENT_HEADER: Final = text_header("User-Agent", "The name of the client.")


IF_HEADER: Final = text_header("If", "Lock tokens and conditions (RFC 4918, 10.4).")


def request_headers(call: Call) -> dict[bytes, bytes]:
    """Return the request headers, without a malformed ``If-None-Match``.

    Joplin sends ``If-None-Match: JoplinIgnore-1`` with every request, and expects it to be
    ignored.
    """
    fields = call.headers()
    try:
        parse_etags(fields.get(b"if-none-match", b"*").decode("latin-1"))
    except BadRequestError:
        del fields[b"if-none-match"]
    return fields


def is_windows_client(scope: Scope) -> bool:
    """Whether the WebDAV client of Windows sent a request."""
    agents = header_values(scope, b"user-agent")
    return any(agent.lower().startswith(_WINDOWS_AGENTS) for agent in agents)


def is_rclone_client(scope: Scope) -> bool:
    """Whether rclone sent a request."""
    return any(agent.startswith(b"rclone/") for agent in header_values(scope, b"user-agent"))


def user_agent_digest(call: Call) -> bytes:
    """Return the digest that distinguishes the programs that use one key."""
    return blake3(call.headers().get(b"user-agent", b"")).digest(4)


def rereads_before_writing(call: Call) -> bool:
    """Whether a client is a mount that downloads a file when it is opened for writing."""
    return call.headers().get(b"user-agent", b"").lower().startswith(_REREADING_AGENTS)


def read_depth_header(call: Call) -> int | None:
    """Return the request's depth, or None for infinity, which is the default."""
    text = call.request.headers.get("depth", "infinity").strip().lower()
    if text not in _DEPTHS:
        raise BadRequestError("the Depth header must be 0, 1 or infinity")
    return _DEPTHS[text]


def dav_response(status: int, fields: Iterable[tuple[str, str]] = (), body: str = "") -> Response:
    """Return a WebDAV response with an optional XML body."""
    response = Response(
        body.encode(), status, media_type="application/xml; charset=utf-8" if body else None
    )
    headers = [(name.lower().encode(), text.encode("latin-1")) for name, text in fields]
    response.raw_headers = [*headers, *response.raw_headers]
    return response
