"""Translates the requests of these clients into calls of `api.dav`, and errors back."""

import re
from collections.abc import Mapping
from typing import Final, TypedDict
from urllib.parse import quote
from xml.sax.saxutils import escape

from msgspec.structs import replace
from starlette.requests import Request
from starlette.responses import Response
from starlette.types import Message, Scope

from aeorsync.core.paths import TreePath, decode
from aeorsync.errors import AeorError, BadRequestError, UnauthorizedError, UnavailableError
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.api.dav.clients import is_rclone_client
from aeorsync.node.api.dav.resources import parse_dav_path
from aeorsync.node.api.dav.xml_documents import XML_DECLARATION
from aeorsync.node.api.request.credentials import DAV_PREFIX, EXPANDED_APP_PREFIX, SHORT_APP_PREFIX
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web import problems
from aeorsync.node.api.web.endpoint import Audience, Call, ErrorFormat

FILES_PREFIX: Final = "/remote.php/dav/files/"
XML_MEDIA_TYPE: Final = "application/xml; charset=utf-8"
_FILES_URL: Final = re.compile(
    rb"(?:^|(?<=(<)))(?:https?://[^/<>]*)?/remote\.php/(?:dav/files/[^/<>]*|webdav(?![^/>]))"
    rb"/?((?(1)[^>]*|.*))"
)
"""A URL that is a whole header, or stands in angle brackets. The second group is its path."""
_NOT_IN_XML: Final = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")


def xml_text(text: str) -> str:
    """Return text as the content of an element."""
    return escape(_NOT_IN_XML.sub("\ufffd", text))


def _joining_error() -> UnavailableError:
    return UnavailableError("this server is still copying the files from the others; try again")


def require_complete_tree(node: Node) -> None:
    """Refuse a request while the node lacks files and keys that its cluster has."""
    if node.member.is_joining:
        raise _joining_error()


def describe_error(node: Node, error: Exception) -> tuple[str, int, dict[str, str]]:
    """Return the message, the status and the headers of an error."""
    if isinstance(error, UnauthorizedError) and node.member.is_joining:
        error = _joining_error()  # the iOS app would remove its account
    plain = problems.error_response(error)
    message = error.message if isinstance(error, AeorError) else "see the log of the server"
    del plain.headers["content-length"], plain.headers["content-type"]
    return message, plain.status_code, dict(plain.headers)


def error_response(node: Node, _scope: Scope, error: Exception) -> Response:
    """Return an error as XML, whose message the clients display."""
    message, status, headers = describe_error(node, error)
    body = (
        f'{XML_DECLARATION}<d:error xmlns:d="DAV:" xmlns:s="http://sabredav.org/ns">'
        f"<s:message>{xml_text(message)}</s:message></d:error>"
    )
    return Response(body, status, headers, XML_MEDIA_TYPE)


class _RouteOptions(TypedDict):
    access: Audience
    ignores_unknown_parameters: bool
    is_in_openapi: bool
    error_response: ErrorFormat


ROUTE_OPTIONS: Final[_RouteOptions] = {
    "access": Audience.USER,
    "ignores_unknown_parameters": True,
    "is_in_openapi": False,
    "error_response": error_response,
}
OPEN_ROUTE_OPTIONS: Final[_RouteOptions] = {**ROUTE_OPTIONS, "access": Audience.OPEN}


def split_user(call: Call) -> tuple[bytes, bytes]:
    """Return the user in a URL, which is only repeated, and the rest. Neither is decoded."""
    scope = call.request.scope
    user, _, rest = scope["raw_path"][len(scope["path_prefix"]) :].partition(b"/")
    return user, rest


def href_prefix(call: Call) -> str:
    """Return the URL of a request up to its user, without a final slash."""
    user, rest = split_user(call)
    if is_rclone_client(call.request.scope):
        # It ignores rows outside its URL. Behind a proxy that strips a subpath, which the node
        # cannot detect, it would take every folder for empty. A relative URL is always right.
        return "." + "/.." * rest.count(b"/")
    prefix = call.request.scope["path_prefix"] + user
    return quote(SHORT_APP_PREFIX if prefix == EXPANDED_APP_PREFIX else prefix, safe="/%@")


def is_sync_client(call: Call) -> bool:
    """Whether the desktop client sent a request."""
    return b"mirall" in call.headers().get(b"user-agent", b"")


def _to_dav_url(layout: Layout, raw_path: bytes) -> bytes:
    path = layout.to_server(parse_dav_path(decode(raw_path)))[1:]
    return DAV_PREFIX + quote(path).encode() + b"/" * bool(path and raw_path.endswith(b"/"))


def _to_dav_address(layout: Layout, name: bytes, value: bytes) -> bytes:
    if name not in {b"destination", b"if"}:
        return value
    translated, count = _FILES_URL.subn(lambda url: _to_dav_url(layout, url[2]), value.strip())
    if name == b"destination" and not count:
        raise BadRequestError(f"the destination must be in {FILES_PREFIX}; nothing was changed")
    return translated


def as_dav_call(call: Call, *, is_upload: bool = False) -> Call:
    """Return a request as if it had been sent to ``/dav/``. An upload's URL has no file path."""
    require_complete_tree(call.node)
    scope, layout, raw_path = call.request.scope, Layout(call.caller), split_user(call)[1]
    translated = {
        **scope,
        "raw_path": DAV_PREFIX + raw_path if is_upload else _to_dav_url(layout, raw_path),
        "app_path": decode(raw_path),
        "path_prefix": DAV_PREFIX,
        "headers": [
            (name, _to_dav_address(layout, name, value)) for name, value in scope["headers"]
        ],
        "href_prefix": href_prefix(call),
    }
    return replace(call, request=Request(translated, call.request.receive))


async def _receive_nothing() -> Message:
    return {"type": "http.request"}


def derive_call(call: Call, method: str, path: TreePath, headers: Mapping[bytes, bytes]) -> Call:
    """Return another WebDAV request of the same caller, without a body."""
    scope = {
        **call.request.scope,
        "method": method,
        "raw_path": DAV_PREFIX + quote(path[1:]).encode(),
        "path_prefix": DAV_PREFIX,
        "headers": list(headers.items()),
    }
    return replace(call, request=Request(scope, _receive_nothing))
