"""Builds the response to a PROPFIND.

A listing is read page by page, each from the then-current tree, and streamed as it is built. A
page is limited in rows and bytes, so memory use depends neither on the folder nor on its
properties. Only the first page is read immediately. Each later page queues for a walk slot
(`WalkLimit`). A slow client holds neither a slot nor a thread.
"""

from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import Final, Protocol

from starlette.responses import Response, StreamingResponse
from starlette.types import Receive, Scope, Send

from aeorsync.core.auth.access import not_found_error
from aeorsync.core.paths import TreePath
from aeorsync.node.api.dav import resources, xml_documents
from aeorsync.node.api.dav.clients import read_depth_header
from aeorsync.node.api.dav.conflict_copies import find_conflict_copy, with_conflict_copies
from aeorsync.node.api.dav.preconditions import run_path_lookups
from aeorsync.node.api.dav.properties import PropertySerializer, PropfindRequest
from aeorsync.node.api.dav.resources import Resource, is_safe_to_walk, parse_dav_path, to_tree_path
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime.blocking import raise_if_cancelled
from aeorsync.wire.limits import KIB

MAX_BODY: Final = 256 * KIB
"""Maximum size of a PROPFIND body in bytes."""
_PAGE_ROWS: Final = 500
_PAGE_BYTES: Final = 512 * KIB
"""A page ends with the row that reaches this size."""
_PAGES_IN_MEMORY: Final = 4
"""Pages that a long listing holds: one that is being built, its copy, and those being sent."""
_STREAM_MEMORY: Final = _PAGES_IN_MEMORY * _PAGE_BYTES


class Serializer(Protocol):
    """Writes the document of one response. Blocking."""

    media_type: str
    document_start: str
    document_end: str

    def serialize_row(
        self, view: View, resource: Resource, path: TreePath, *, is_member: bool = False
    ) -> str:
        """Return the row for a requested path, or for a member of the listed folder."""


async def respond(
    call: Call, make_serializer: Callable[[Call, PropfindRequest], Serializer] = PropertySerializer
) -> Response:
    """Return the response to a PROPFIND; a long one is streamed."""
    depth = read_depth_header(call)
    request = await xml_documents.read_body(call, MAX_BODY, PropfindRequest.parse)
    listing = _PropfindListing(call, make_serializer(call, request), depth)
    start = await run_path_lookups(call, listing.first_page)
    call.memory.reserve(len(start))
    if not listing.is_complete:
        # A caller with too many long requests is refused here, before the status is sent.
        page = await call.run_queued(listing.next_page)
        call.memory.reserve(len(page))
        start += page
    if listing.is_complete:
        return Response(start, 207, media_type=listing.media_type)
    call.memory.reserve(_STREAM_MEMORY)
    return _StreamedListing(call, start, listing)


class _PropfindListing:
    """Serializes the pages of one response. Blocking."""

    def __init__(self, call: Call, serializer: Serializer, depth: int | None) -> None:
        """List ``depth`` levels below the path of the request; None means all levels."""
        self._call = call
        self._serializer = serializer
        self.media_type = serializer.media_type
        self._depth = depth
        self._requested = parse_dav_path(call.raw_path)
        self._folder = self._requested  # where its content is, once the first page was read
        self._is_behind_symlink = False
        self._last: TreePath | None = None
        self.is_complete = False

    def first_page(self) -> bytes:
        """Return the row of the requested path, and as many more as need no walk slot."""
        node, access = self._call.node, self._call.caller.access
        with node.tree.view() as view:
            path = to_tree_path(view, self._requested, access)
            copy = find_conflict_copy(node, view, path, access)
            top = resources.resource_at(view, path, access) if copy is None else copy.resource
            link = resources.find_symlink_ancestor(view, self._requested, access)
            if top is None:
                raise not_found_error(self._requested)
            row = self._serializer.serialize_row(view, top, self._requested)
        self._folder = top.content_path
        self._is_behind_symlink = link is not None or top.content_path != top.path
        start = (self._serializer.document_start + row).encode()
        if self._depth == 0 or not top.is_folder:
            return start + self._finish_document()
        with node.limits.walks.inline_row_limit(
            self._call.memory.owner, access, _PAGE_ROWS
        ) as rows:
            return start + self._serialize_page(rows, _PAGE_BYTES * rows // _PAGE_ROWS)

    def next_page(self) -> bytes:
        """Return the next rows; empty if the caller may see none of them."""
        return self._serialize_page(_PAGE_ROWS, _PAGE_BYTES)

    def _serialize_page(self, max_rows: int, max_bytes: int) -> bytes:
        page = bytearray()
        access, is_deep = self._call.caller.access, self._depth is None
        with self._call.node.tree.view() as view:
            rows = resources.walk_resources(
                view, self._folder, access, self._last, is_deep=is_deep
            )
            for count, (path, resource) in enumerate(rows, 1):
                raise_if_cancelled()
                self._last = path
                if resource and is_safe_to_walk(
                    resource, is_behind_symlink=self._is_behind_symlink
                ):
                    for one in with_conflict_copies(self._call.node, view, resource, access):
                        page += self._serialize_member(view, one)
                if count >= max_rows or len(page) >= max_bytes:
                    return bytes(page)
        return bytes(page) + self._finish_document()

    def _serialize_member(self, view: View, resource: Resource) -> bytes:
        # Entries behind a symlink are shown under the path by which the client reached them.
        shown = self._requested.rstrip("/") + resource.path[len(self._folder.rstrip("/")) :]
        return self._serializer.serialize_row(
            view, resource, TreePath(shown), is_member=True
        ).encode()

    def _finish_document(self) -> bytes:
        self.is_complete = True
        return self._serializer.document_end.encode()


class _StreamedListing(Response):
    """A response that sends the start of a long listing, then streams the other pages."""

    def __init__(self, call: Call, start: bytes, listing: _PropfindListing) -> None:
        super().__init__()
        self._call = call
        self._start = start
        self._listing = listing

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Send all pages."""
        async with aclosing(self._pages()) as pages:
            response = StreamingResponse(pages, 207, media_type=self._listing.media_type)
            await response(scope, receive, send)

    async def _pages(self) -> AsyncGenerator[bytes]:
        yield self._start
        walks, memory = self._call.node.limits.walks, self._call.memory
        reserved = _STREAM_MEMORY
        while not self._listing.is_complete:
            page = await walks.run_continuation(self._listing.next_page, memory.owner)
            # A file comes with all its conflict copies, which may make a page larger.
            if (excess := _PAGES_IN_MEMORY * len(page) - reserved) > 0:
                memory.reserve(excess)
                reserved += excess
            if page:
                yield page
