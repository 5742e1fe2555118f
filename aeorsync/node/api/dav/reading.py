"""The WebDAV read methods: OPTIONS, GET, HEAD and PROPFIND."""

from typing import Final

from msgspec.structs import replace
from starlette.responses import Response
from starlette.types import Scope

from aeorsync.core.auth.access import Op
from aeorsync.core.dicts import without_keys
from aeorsync.core.merge import VisibleVersions
from aeorsync.core.paths import TreePath
from aeorsync.node.api.bodies.streaming import FileResponse, with_recovery
from aeorsync.node.api.dav import propfind, resources
from aeorsync.node.api.dav.clients import (
    DAV_ROUTE,
    DAV_ROUTE_OPTIONS,
    DEPTH_HEADER,
    USER_AGENT_HEADER,
    dav_response,
    is_windows_client,
    request_headers,
    rereads_before_writing,
)
from aeorsync.node.api.dav.conflict_copies import find_conflict_copy
from aeorsync.node.api.dav.preconditions import WritePreconditions
from aeorsync.node.api.dav.resources import parse_dav_path, to_tree_path
from aeorsync.node.api.dav.saves import ClientReads
from aeorsync.node.api.files import resolve
from aeorsync.node.api.files.downloads import ReadRequest, version_response
from aeorsync.node.api.files.resolve import ResolvedEntry
from aeorsync.node.api.request.etag_headers import RANGE_HEADERS, READ_CONDITIONS, Headers
from aeorsync.node.api.web.endpoint import Call, Routes
from aeorsync.node.storage.records.dav_reads import ReadRecord
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.dates import parse_date

_METHODS: Final = (
    "OPTIONS, GET, HEAD, PUT, DELETE, PROPFIND, PROPPATCH, MKCOL, COPY, MOVE, LOCK, UNLOCK"
)
_COMPLIANCE_HEADERS: Final = (
    ("DAV", "1, 2, 3"),
    ("DAV", "<http://apache.org/dav/propset/fs/1>"),  # files can be made executable
    ("MS-Author-Via", "DAV"),
    ("Allow", _METHODS),
)
_WRITE_OPS: Final = (Op.UPDATE, Op.DELETE)
_FOLDER_PAGE_HTML: Final = b"""<!doctype html>
<html lang="en"><meta charset="utf-8"><title>aeorsync</title>
<p>This is a folder for WebDAV clients. In a browser, use the <a href="/console/">console</a>.
"""

routes = Routes()


def respond_to_root_options(scope: Scope) -> Response | None:
    """Respond to the unauthenticated OPTIONS request that Windows first sends to the root.

    WebDAV is advertised there only to Windows, because other clients would treat the whole host as
    a folder. ``OPTIONS *`` refers to the server as a whole (RFC 9110, 9.3.7), and needs no key
    either.
    """
    if scope["method"] == "OPTIONS" and scope["path"] == "*":
        return dav_response(200, _COMPLIANCE_HEADERS)
    if scope["method"] != "OPTIONS" or scope["raw_path"] != b"/":
        return None
    headers = (
        _COMPLIANCE_HEADERS if is_windows_client(scope) else [("Allow", "GET, HEAD, OPTIONS")]
    )
    return dav_response(200, headers)


@routes.add("OPTIONS", DAV_ROUTE, **DAV_ROUTE_OPTIONS)
async def list_methods(_call: Call) -> Response:
    """List the supported WebDAV methods and compliance classes."""
    return dav_response(200, _COMPLIANCE_HEADERS)


@routes.add(
    "HEAD",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    summary="Get the headers of a GET.",
    parameters=(*READ_CONDITIONS, *RANGE_HEADERS, USER_AGENT_HEADER),
)
@routes.add(
    "GET",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    parameters=(*READ_CONDITIONS, *RANGE_HEADERS, USER_AGENT_HEADER),
    media=("*/*",),
)
async def get(call: Call) -> Response:
    """Download a file. For a folder, return a short page for browsers."""
    response, read = await with_recovery(
        call.node, _response_and_read_record, call, parse_dav_path(call.raw_path)
    )
    if read is not None:
        call.node.files.dav_reads.add(call.caller.owner, read)
    return response


def _response_and_read_record(
    call: Call, requested: TreePath
) -> tuple[Response, ReadRecord | None]:
    """Return the response, and the record of this read if it needs one. Blocking."""
    node, access = call.node, call.caller.access
    with node.tree.view() as view:
        path = to_tree_path(view, requested, access)
        found = _find_entry_or_copy(call, view, path)
        if found.visible is None or view.is_folder(found.path):
            return _folder_page(), None
        version, client = found.visible.winner, ClientReads(call, view)
        headers: Headers = request_headers(call)
        undated = _without_date_conditions(headers)
        if undated != headers and version.vector and not client.has_read(found.path, version):
            headers = undated
        request = replace(ReadRequest.read(call, path), headers=headers)
        read = None
        # A key that cannot change the file needs no record of the read.
        if not request.is_head and any(access.may(found.path, op) for op in _WRITE_OPS):
            is_reread = rereads_before_writing(call) and _holds_lock(call, view, found.path)
            read = client.build_read_record(found.path, version, is_reread=is_reread)
    return version_response(
        node, found, version, resources.cache_validators(version), request
    ), read


def _find_entry_or_copy(call: Call, view: View, path: TreePath) -> ResolvedEntry:
    """Return the entry that a path leads to, or the conflict copy that it names."""
    access = call.caller.access
    copy = find_conflict_copy(call.node, view, path, access)
    if copy is None or not (access.may_read(path) and access.may_read(copy.original)):
        return resolve.resolve_entry(view, path, access=access)
    return ResolvedEntry(path, path, None, VisibleVersions(copy.version))


def _without_date_conditions(headers: Headers) -> Headers:
    """Drop the conditions that rely on a date: other content may have had the same second."""
    dropped = {b"if-modified-since"}
    if b"if-range" in headers and parse_date(headers[b"if-range"].decode("latin-1")) is not None:
        dropped |= {b"if-range", b"range"}
    return without_keys(headers, dropped)


def _holds_lock(call: Call, view: View, path: TreePath) -> bool:
    return any(
        lock.holder == call.caller.owner
        for lock in WritePreconditions(call, view).locks.active_at(path)
    )


def _folder_page() -> Response:
    fields = [
        (b"content-type", b"text/html; charset=utf-8"),
        (b"content-length", b"%d" % len(_FOLDER_PAGE_HTML)),
        (b"content-security-policy", b"default-src 'none'"),
    ]
    return FileResponse(200, fields, _FOLDER_PAGE_HTML)


@routes.add(
    "PROPFIND",
    DAV_ROUTE,
    **DAV_ROUTE_OPTIONS,
    status=207,
    parameters=(DEPTH_HEADER, USER_AGENT_HEADER),
    takes_bytes=True,
)
async def find_properties(call: Call) -> Response:
    """List a folder, or describe a file."""
    return await propfind.respond(call)
