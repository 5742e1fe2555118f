"""OPTIONS, GET, HEAD and PROPFIND: what WebDAV clients do before they change anything.

A listing is read page by page, each from the tree as it is by then, and sent while it is made. So
the memory does not depend on the folder, and a client that reads slowly holds nothing up.
"""

from collections.abc import AsyncGenerator, Generator
from contextlib import aclosing
from dataclasses import replace
from itertools import islice
from typing import Final

from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from aeorsync.api.bodies.sending import BATCH, FileResponse, gather, streamed, with_recovery
from aeorsync.api.dav import documents, resources
from aeorsync.api.dav.clients import (
    AGENT,
    DEPTH,
    FOR_PROGRAMS,
    PATH,
    answer,
    client_of,
    fields_of,
    is_windows,
    read_depth,
)
from aeorsync.api.dav.properties import Describer, Question
from aeorsync.api.dav.resources import Resource, locate, parse_place
from aeorsync.api.files import resolve
from aeorsync.api.files.downloads import ReadRequest, respond_with
from aeorsync.api.request.etag_headers import PART, READ_CONDITIONS
from aeorsync.api.state.caller_limits import Share
from aeorsync.api.state.node import Node
from aeorsync.api.web.endpoint import Call, Routes
from aeorsync.core.auth import access as rules
from aeorsync.core.auth.access import missing
from aeorsync.core.paths import TreePath
from aeorsync.runtime.bridge import run, wait_for_end
from aeorsync.wire.limits import MIB

MAX_QUESTION: Final = 256 * 1024
"""Bytes of the body of a PROPFIND."""
_METHODS: Final = (
    "OPTIONS, GET, HEAD, PUT, DELETE, PROPFIND, PROPPATCH, MKCOL, COPY, MOVE, LOCK, UNLOCK"
)
_CLASSES: Final = (
    ("DAV", "1, 2, 3"),
    ("DAV", "<http://apache.org/dav/propset/fs/1>"),  # files can be made executable
    ("MS-Author-Via", "DAV"),
    ("Allow", _METHODS),
)
_ROWS: Final = 500
_SENDING: Final = 3 * MIB
_FOLDER: Final = b"""<!doctype html>
<html lang="en"><meta charset="utf-8"><title>aeorsync</title>
<p>This is a folder for WebDAV clients. In a browser, use the <a href="/console/">console</a>.
"""

routes = Routes()


def greet(scope: Scope) -> Response | None:
    """Answer Windows, which asks the root of the host for WebDAV first, without a key.

    Only Windows is told that there is any: others would take the whole host for a folder.
    """
    if scope["method"] != "OPTIONS" or scope["raw_path"] != b"/":
        return None
    told = _CLASSES if is_windows(scope) else [("Allow", "GET, HEAD, OPTIONS")]
    return answer(200, told)


@routes.add("OPTIONS", PATH, **FOR_PROGRAMS)
async def tell_methods(_call: Call) -> Response:
    """Tell what WebDAV clients may do here."""
    return answer(200, _CLASSES)


@routes.add(
    "HEAD",
    PATH,
    **FOR_PROGRAMS,
    summary="The fields of a GET.",
    parameters=(*READ_CONDITIONS, *PART, AGENT),
)
@routes.add(
    "GET",
    PATH,
    **FOR_PROGRAMS,
    parameters=(*READ_CONDITIONS, *PART, AGENT),
    media=("*/*",),
)
async def get(call: Call) -> Response:
    """Read a file. A folder has a short page for people who come with a browser."""
    return await with_recovery(call.node, _respond, call, parse_place(call.raw_path))


def _respond(call: Call, asked: TreePath) -> Response:
    node, access = call.node, call.caller.access
    with node.tree.view() as view:
        path = locate(view, asked, access)
        found = resolve.find(view, path, access=access)
        is_folder = found.sight is None or view.is_folder(found.path)
    if found.sight is None or is_folder:
        return _page()
    version = found.sight.winner
    question = replace(ReadRequest.read(call, path), headers=fields_of(call))
    marks = resources.validators(version)
    response = respond_with(node, found, version, marks, question)
    if not question.is_head:
        node.files.last_read.note(client_of(call), found.path, version.context)
    return response


def _page() -> Response:
    fields = [
        (b"content-type", b"text/html; charset=utf-8"),
        (b"content-length", b"%d" % len(_FOLDER)),
        (b"content-security-policy", b"default-src 'none'"),
    ]
    return FileResponse(200, fields, _FOLDER)


@routes.add(
    "PROPFIND",
    PATH,
    **FOR_PROGRAMS,
    status=207,
    parameters=(DEPTH,),
    takes_bytes=True,
)
async def find_properties(call: Call) -> Response:
    """List a folder, or describe a file."""
    depth = read_depth(call)
    body = await call.bytes(MAX_QUESTION)
    asked = parse_place(call.raw_path)
    question = Question.read(documents.parse_document(body) if body.strip() else None)
    describer = Describer(call.node, call.caller.access, question)
    top = await run(_find, call.node, asked, call.caller.access)
    rows = _rows(call.node, call.caller.access, describer, asked, top, depth)
    first = await run(gather, rows)
    if len(first) < BATCH:
        return Response(first, 207, media_type=documents.MEDIA_TYPE)
    return _Listing(first, rows, call.share)


def _find(node: Node, asked: TreePath, access: rules.Access) -> Resource:
    with node.tree.view() as view:
        found = resources.at(view, locate(view, asked, access), access)
    if found is None:
        raise missing(asked)
    return found


def _rows(
    node: Node,
    access: rules.Access,
    describer: Describer,
    asked: TreePath,
    top: Resource,
    depth: int | None,
) -> Generator[bytes, None, None]:
    """Yield the answer to a PROPFIND; ``depth`` is None for all levels. Blocking."""
    yield f'{documents.HEAD}<D:multistatus xmlns:D="DAV:">{describer.print(top, asked)}'.encode()
    last: TreePath | None = None
    is_over = depth == 0 or not top.is_folder
    while not is_over:
        told, count = [], 0
        with node.tree.view() as view:
            rows = resources.inside(view, top.home, access, last, is_deep=depth is None)
            for last, found in islice(rows, _ROWS):
                wait_for_end()
                count += 1
                if found is not None:
                    # What is behind a symlink has its names there, and the client's way to them.
                    shown = TreePath(asked.rstrip("/") + last[len(top.home.rstrip("/")) :])
                    told.append(describer.print(found, shown))
        yield "".join(told).encode()
        is_over = count < _ROWS
    yield b"</D:multistatus>"


class _Listing(Response):
    """The answer with a long listing: its first part, and what makes the rest."""

    def __init__(self, first: bytes, rest: Generator[bytes, None, None], share: Share) -> None:
        super().__init__()
        self._first = first
        self._rest = rest
        self._share = share

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send it, if there is memory for it."""
        self._share.take(_SENDING)
        async with aclosing(self._parts()) as parts:
            answering = StreamingResponse(parts, 207, media_type=documents.MEDIA_TYPE)
            await answering(scope, receive, send)

    async def _parts(self) -> AsyncGenerator[bytes, None]:
        yield self._first
        async with aclosing(streamed(self._rest)) as rest:
            async for part in rest:
                yield part
