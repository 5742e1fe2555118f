"""`GET` and `HEAD /files/{path}`: returns a file, a byte range, a symlink or a listing.

`api.files.resolve` finds the entry and checks the caller's access. A folder may also be listed if
it merely leads to a path that the caller may read.

A single thread call finds the entry and reads the first batch of bytes.
"""

from dataclasses import replace
from functools import lru_cache, partial

import msgspec
from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth import access as rules
from aeorsync.core.paths import TreePath
from aeorsync.core.versions import Entry, Kind, Version
from aeorsync.errors import BadRangeError, BadRequestError, NotFoundError, PreconditionError
from aeorsync.node.api.bodies import media_types
from aeorsync.node.api.bodies.streaming import (
    BATCH_BYTES,
    BATCHES_IN_MEMORY,
    SMALL_BATCH_BYTES,
    FileResponse,
    ResumableReader,
    with_async_recovery,
)
from aeorsync.node.api.files import read_preference, resolve
from aeorsync.node.api.files.listing import LISTING_PARAMETERS, ListingOptions, list_folder
from aeorsync.node.api.files.resolve import ResolvedEntry
from aeorsync.node.api.files.thumbnails import THUMBNAIL, requested_side, thumbnail_response
from aeorsync.node.api.past_versions import missing_chunks
from aeorsync.node.api.request import consistency, etag_headers
from aeorsync.node.api.request.etag_headers import (
    RANGE_HEADERS,
    READ_CONDITIONS,
    VALIDATOR_HEADERS,
    Validators,
)
from aeorsync.node.api.request.revision import VERSION_ID
from aeorsync.node.api.state.caller_limits import MemoryReservation
from aeorsync.node.api.state.chunk_access import identity_of
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    FORK,
    SNAPSHOT,
    Audience,
    Call,
    Parameter,
    Revisions,
    Routes,
    flag_parameter,
    integer_header,
    json_response,
    text_header,
    text_parameter,
)
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.api.web.query import Query
from aeorsync.node.api.web.replies import LinkReply
from aeorsync.node.storage.content.files import LostChunkError
from aeorsync.node.storage.snapshots.history import find_earlier_version, is_version_hidden
from aeorsync.node.storage.snapshots.revisions import PastRevision
from aeorsync.node.storage.snapshots.snapshots import find_version
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.headers import (
    READ_FROM,
    READ_PREFERENCES,
    RawHeaders,
    format_content_range,
    format_etag,
    format_mtime,
    format_path,
)
from aeorsync.wire.listings import Listing

_KIND_NAMES: dict[int, bytes] = {
    Kind.FILE: b"file",
    Kind.DIRECTORY: b"directory",
    Kind.SYMLINK: b"symlink",
}


SMALL_FILE_BYTES = 16 * limits.KIB
"""The limit of `read_small_file`. It reserves no memory, as a connection has one such read."""
_DEFAULT_OPTIONS = ListingOptions.read(Query(b""))
_QUERY_PARAMETERS = (
    text_parameter(
        "version",
        "Id of a version of the path, or the root hash of a snapshot, a fork or the current tree.",
    ),
    SNAPSHOT,
    FORK,
    flag_parameter("nofollow", "Return a symlink itself instead of its target."),
    *LISTING_PARAMETERS,
)
TYPE_HEADER = Parameter(
    "X-AeorDB-Type", {"enum": ["file", "directory", "symlink"]}, "The type of the entry.", "header"
)
FILE_HEADERS = (
    *VALIDATOR_HEADERS,
    TYPE_HEADER,
    text_header("X-AeorDB-Path", "The requested path, percent-encoded."),
    text_header(
        "X-AeorDB-Link-Target",
        "The path that a symlink resolved to, or with `nofollow` the symlink's target.",
    ),
    integer_header("X-AeorDB-Size", "Size of the whole file in bytes."),
    integer_header("X-AeorDB-Created", "When the path was first created, in ms."),
    integer_header("X-AeorDB-Created-At", "The same as `X-AeorDB-Created`."),
    integer_header("X-AeorDB-Updated", "When this version was accepted, in ms."),
    integer_header("X-AeorDB-Updated-At", "The same as `X-AeorDB-Updated`."),
    text_header("X-AeorSync-Version", "Id of the version."),
    text_header("X-AeorSync-Conflict", "`true` if the entry has an unresolved conflict."),
    text_header("X-AeorSync-Content-Hash", "BLAKE3 of the whole file."),
    text_header("X-AeorSync-Mtime", "Modification time, decimal ms."),
    text_header("X-AeorSync-Mode", "Permission bits, octal."),
    text_header(READ_FROM, "Id of the node that `X-Read: primary`, `replica` or `any` selected."),
    text_header("Accept-Ranges", "`bytes`."),
    text_header("Content-Range", "The byte range in the response."),
)
"""Headers that describe a file."""
routes = Routes()


class ReadRequest(msgspec.Struct, frozen=True):
    """The parameters of a read."""

    path: TreePath
    is_folder: bool  # whether the path ended in a slash, so that it must be a folder
    follow: bool  # whether to follow symlinks
    version: str | None  # id of one version; None for the current one
    options: ListingOptions  # the listing parameters, used if the path is a folder
    headers: etag_headers.Headers
    is_head: bool
    access: rules.Access
    memory: MemoryReservation
    transfer_paths: list[TreePath] = []  # see `Call`

    @classmethod
    def read(cls, call: Call, raw_path: str) -> ReadRequest:
        """Read the parameters from a request."""
        scope = call.request.scope
        query = Query(scope["query_string"]) if scope["query_string"] else None
        return cls(
            path=paths.parse(raw_path),
            is_folder=raw_path.endswith("/"),
            follow=query is None or not query.flag("nofollow"),
            version=None if query is None else _version_id(query),
            options=_DEFAULT_OPTIONS if query is None else ListingOptions.read(query),
            headers=dict(scope["headers"]),
            is_head=scope["method"] == "HEAD",
            access=call.caller.access,
            memory=call.memory,
            transfer_paths=call.transfer_paths,
        )


def _version_id(query: Query) -> str | None:
    """Return the id in ``?version=``; `api.request.revision` handles the root of a tree."""
    text = query.text("version")
    return text if text and VERSION_ID.match(text) else None


@routes.add(
    "HEAD",
    "/files",
    summary="Get the headers of `GET /files`.",
    access=Audience.USER,
    parameters=_QUERY_PARAMETERS,
    revisions=Revisions.ALL,
    response_headers=FILE_HEADERS,
)
@routes.add(
    "GET",
    "/files",
    access=Audience.USER,
    reply=Listing,
    parameters=_QUERY_PARAMETERS,
    revisions=Revisions.ALL,
)
async def list_root(call: Call) -> Response:
    """List the root folder."""
    return await read_path(call, paths.ROOT)


@routes.add(
    "HEAD",
    "/files/{path:path}",
    summary="Get the headers of `GET /files/{path}`, without the body.",
    access=Audience.USER,
    extra_statuses=(304,),
    errors=(PreconditionError, MediaTypeError),
    parameters=(*_QUERY_PARAMETERS, THUMBNAIL, *READ_CONDITIONS),
    revisions=Revisions.ALL,
    response_headers=FILE_HEADERS,
)
@routes.add(
    "GET",
    "/files/{folder:path}/",
    summary="List a folder.",
    access=Audience.USER,
    reply=Listing,
    errors=(MediaTypeError,),
    parameters=(*_QUERY_PARAMETERS, THUMBNAIL),
    revisions=Revisions.ALL,
)
@routes.add(
    "GET",
    "/files/{path:path}",
    access=Audience.USER,
    errors=(PreconditionError, BadRangeError, MediaTypeError),
    parameters=(*_QUERY_PARAMETERS, THUMBNAIL, *READ_CONDITIONS, *RANGE_HEADERS),
    media=("*/*",),
    extra_statuses=(206, 304),
    revisions=Revisions.ALL,
    response_headers=FILE_HEADERS,
)
async def get(call: Call) -> Response:
    """Download a file. A folder is listed, as if its path had a trailing slash."""
    request = ReadRequest.read(call, call.raw_path)
    if not consistency.is_level_requested(call):
        return await _read_file_or_thumbnail(call, request)
    preference = consistency.requested_read_level(call)
    if preference not in READ_PREFERENCES:
        return await _read_file_or_thumbnail(call, request)
    path = await blocking.run(_path_for_placement, call.node, request)
    node_id = await read_preference.select_node(call, preference, path)
    response = await _read_file_or_thumbnail(call, request)
    response.headers[READ_FROM] = str(node_id)
    return response


def _path_for_placement(node: Node, request: ReadRequest) -> TreePath | None:
    """Return the path of the file that a read is about, after following symlinks. Blocking.

    Returns None for a folder, and for a path that the caller may not read.
    """
    if request.is_folder or not request.access.may_read(request.path):
        return None
    if request.version is not None:
        return request.path
    try:
        with node.tree.view() as view:
            resolved = _find_entry(view, request)
    except NotFoundError, BadRequestError:
        return request.path  # another node may have the file
    return None if resolved.kind == Kind.DIRECTORY else resolved.path


async def _read_file_or_thumbnail(call: Call, request: ReadRequest) -> Response:
    if side := requested_side(call):
        return await thumbnail_response(call, side, partial(_find_version, call.node, request))
    return await _read_with_recovery(call.node, request)


def _find_version(node: Node, request: ReadRequest) -> tuple[Node, Version | None]:
    """Return the version that a read would return, and the node at its revision. Blocking."""
    with node.tree.view() as view:
        if request.version is not None:
            node, _, version = _find_requested_version(node, view, request, request.version)
            return node, version
        visible = _find_entry(view, request).visible
    return node, None if visible is None else visible.winner


async def read_path(call: Call, path: TreePath) -> Response:
    """Read a file or list a folder whose path is not in the URL. None is the current one."""
    return await _read_with_recovery(call.node, ReadRequest.read(call, path))


async def get_version(call: Call, path: TreePath, version_id: str | None) -> Response:
    """Read one version of a file whose path is not in the URL. None is the current one."""
    request = msgspec.structs.replace(ReadRequest.read(call, path), version=version_id)
    return await _read_with_recovery(call.node, request)


async def _read_with_recovery(node: Node, request: ReadRequest) -> Response:
    """Respond to a read, fetching missing chunks from peers."""
    read = partial(node.run_short_read, partial(build_read_response, node, request))
    try:
        response = await with_async_recovery(node, read)
        # With ``nofollow``, clients request only metadata, which outlives the content.
        if request.is_head and request.follow and request.version is not None:
            await _require_content(node, request, request.version)
    except LostChunkError as error:
        if request.version is None or not await blocking.run(
            _may_be_evicted, node, request.path, request.version
        ):
            raise
        raise NotFoundError(
            f"this node no longer has the content of version {request.version} of "
            f"{request.path}, and no reachable node has it. Old versions are removed when "
            "disk space is low; try another version, or a backup"
        ) from error
    return response


async def _require_content(node: Node, request: ReadRequest, version_id: str) -> None:
    """Raise `LostChunkError` if a version was evicted and no peer has a missing chunk."""

    def evicted_chunks() -> list[bytes]:
        with node.tree.view() as view:
            _, _, version = _find_requested_version(node, view, request, version_id)
        chunks = missing_chunks(node, version.content) if version.is_file else []
        return chunks if chunks and _may_be_evicted(node, request.path, version_id) else []

    sample = (await blocking.run(evicted_chunks))[:1]
    if sample and not await node.member.content_fetcher.fetch_chunks(sample):
        raise LostChunkError(f"version {version_id} is missing a chunk", sample)


def _may_be_evicted(node: Node, path: TreePath, version_id: str) -> bool:
    """Whether a version exists only in the history, so its data may be evicted. Blocking."""
    if not node.is_current_tree or node.repository.placement.has_lost_packs:
        return False
    with node.tree.view() as view:
        entry = view.live_entry(path)
    if entry is not None and entry.version(version_id) is not None:
        return False
    _, snapshot = find_version(node.repository, path, version_id) or (None, None)
    return snapshot is None


def build_read_response(node: Node, request: ReadRequest) -> Response:
    """Return the response to a read. Blocking."""
    with node.tree.view() as view:
        if request.version is not None:
            node, found, version = _find_requested_version(node, view, request, request.version)
            validators = Validators(format_etag(version.id), Entry((version,)).last_modified_s)
        else:
            found = _find_entry(view, request)
            if (
                found.entry is None
                or found.visible is None
                or (version := found.visible.winner).kind == Kind.DIRECTORY
            ):
                return _folder_response(node, view, found, request)
            validators = _entry_validators(node, found, found.entry)
    return version_response(node, found, version, validators, request)


def read_small_file(
    node: Node, path: TreePath, access: rules.Access
) -> tuple[RawHeaders, bytes] | None:
    """Return the headers and body of an unconditional `GET`. Blocking.

    Returns None unless the path resolves to a file of at most `SMALL_FILE_BYTES`.
    """
    with node.tree.view() as view:
        found = resolve.resolve_entry(view, path, access=access)
    if found.entry is None or found.visible is None:
        return None
    version = found.visible.winner
    if not version.is_file or version.content.size > SMALL_FILE_BYTES:
        return None
    fields = [
        *_entry_validators(node, found, found.entry).response_headers(node.wall.now_ms()),
        *_entry_headers(node, found, version),
        *_file_headers(found, version),
        (b"content-length", b"%d" % version.content.size),
    ]
    return fields, b"".join(node.tree.read(version.content))


def is_from_browser(headers: etag_headers.Headers) -> bool:
    """Whether a browser requests a file in order to display it."""
    return b"text/html" in headers.get(b"accept", b"")


def _entry_validators(node: Node, found: ResolvedEntry, entry: Entry) -> Validators:
    is_dated = found.path == found.requested_path and node.is_current_tree
    tag = etag_headers.etag_of_read(node, found.path, entry)
    whole = tag if len(entry.versions) == 1 else etag_headers.etag(node, found.path, entry)
    changed = entry.last_modified_s if is_dated else None
    return Validators(tag, changed, conflict_tag="" if whole == tag else whole)


def version_response(
    node: Node,
    found: ResolvedEntry,
    version: Version,
    validators: Validators,
    request: ReadRequest,
) -> Response:
    """Return the response for one version of a file or symlink. Blocking."""
    not_modified = validators.check_conditions(request.headers)
    if not_modified is not None:
        return not_modified
    if version.is_symlink and not request.is_head:
        return json_response(
            symlink_reply(found.path, version, validators.tag), headers={"ETag": validators.tag}
        )
    fields = [
        *validators.response_headers(node.wall.now_ms()),
        *_entry_headers(node, found, version),
    ]
    if version.is_symlink:
        fields.append((b"x-aeordb-link-target", format_path(version.target).encode()))
        return FileResponse(200, [*fields, (b"content-type", b"application/json")])
    part = (
        None
        if request.is_head
        else validators.requested_range(request.headers, version.content.size)
    )
    request.transfer_paths.append(found.path)
    return _file_response(node, version, request, [*fields, *_file_headers(found, version)], part)


def _find_entry(view: View, request: ReadRequest) -> ResolvedEntry:
    """Return the entry at the path. For HEAD, a dangling symlink exists, as in listings."""
    path, access = request.path, request.access
    try:
        return resolve.resolve_entry(
            view, path, follow=request.follow, folder=request.is_folder, access=access
        )
    except NotFoundError, BadRequestError:
        if request.is_head and not request.is_folder:
            return resolve.resolve_entry(view, path, follow=False, access=access)
        raise


def _find_requested_version(
    node: Node, view: View, request: ReadRequest, version_id: str
) -> tuple[Node, ResolvedEntry, Version]:
    """Find a version of a path, visible or not, and the node at the revision that has it."""
    path = request.path
    not_found = NotFoundError(f"{path} has no readable version {version_id}")
    if not request.access.may_read(path):
        raise not_found
    entry = view.live_entry(path)
    version = None if entry is None else entry.version(version_id)
    if version is not None and version.deleted:
        version = None  # a tombstone holds the deleted file, which the history may list
    if version is None and node.is_current_tree:
        if is_version_hidden(node.repository, path, version_id, request.access):
            raise not_found
        version, snapshot = find_version(node.repository, path, version_id) or (None, None)
        version = version or find_earlier_version(view, path, version_id, request.access)
        if snapshot is not None:
            node = replace(node, tree=PastRevision(node.repository, snapshot.trees))
    if version is None or version.deleted or version.is_folder:
        raise not_found
    return node, ResolvedEntry(path, path, entry, None), version


def _folder_response(
    node: Node, view: View, found: ResolvedEntry, request: ReadRequest
) -> Response:
    if request.is_head:
        return FileResponse(200, _folder_headers(node, found))
    return list_folder(node, view, found.path, request.options, request.access, request.memory)


def _folder_headers(node: Node, found: ResolvedEntry) -> RawHeaders:
    fields = [
        (b"content-type", b"application/json"),
        (b"x-aeordb-type", b"directory"),
        (b"x-aeordb-path", format_path(found.requested_path).encode()),
    ]
    if found.entry is not None and found.visible is not None:
        fields.append((b"etag", etag_headers.etag(node, found.path, found.entry).encode()))
        fields.append((b"x-aeorsync-mode", b"%o" % found.visible.winner.mode))
        fields += _time_headers(found.visible.winner)
    return fields


def symlink_reply(path: TreePath, version: Version, tag: str) -> LinkReply:
    """Return the response body for a symlink."""
    return LinkReply(
        path=path,
        target=version.target,
        entry_type=Kind.SYMLINK,
        created_at=version.created,
        updated_at=version.updated,
        hash=identity_of(path, version),
        etag=tag,
    )


def _file_response(
    node: Node,
    version: Version,
    request: ReadRequest,
    fields: RawHeaders,
    part: tuple[int, int] | None,
) -> Response:
    """Return the response for a file or a byte range."""
    size = version.content.size
    start, stop = part or (0, size)
    fields.append((b"content-length", b"%d" % (stop - start)))
    if request.is_head:
        return FileResponse(200, fields)
    if part is not None:
        fields.append((b"content-range", format_content_range(start, stop, size).encode()))
    content, tree = version.content, node.tree
    pieces: ResumableReader | None = None
    if stop - start <= SMALL_BATCH_BYTES:
        request.memory.reserve(stop - start)
        first = b"".join(tree.read(content, start, stop))
    else:
        batch = SMALL_BATCH_BYTES if request.memory.is_memory_low else BATCH_BYTES
        request.memory.reserve(min(stop - start, BATCHES_IN_MEMORY * (batch + limits.MAX_CHUNK)))
        pieces = ResumableReader(lambda at: tree.read(content, at, stop), start, batch)
        first = pieces.read_batch()
    if part is None and is_from_browser(request.headers):
        fields = media_types.headers_for_browser(fields, first)
    is_all = len(first) == stop - start
    return FileResponse(206 if part else 200, fields, first, None if is_all else pieces, node)


def _entry_headers(node: Node, found: ResolvedEntry, version: Version) -> RawHeaders:
    visible = (
        None
        if found.visible is None
        else node.repository.apply_conflict_policy(found.path, found.visible)
    )
    return [
        (b"x-aeordb-type", _KIND_NAMES[version.kind]),
        (b"x-aeordb-path", format_path(found.requested_path).encode()),
        (b"x-aeordb-size", b"%d" % version.content.size),
        *_time_headers(version),
        (b"x-aeorsync-version", version.id.encode()),
        *([(b"x-aeorsync-conflict", b"true")] if visible and visible.losers else []),
    ]


def _time_headers(version: Version) -> RawHeaders:
    created, updated = b"%d" % version.created, b"%d" % version.updated
    return [
        (b"x-aeordb-created", created),
        (b"x-aeordb-created-at", created),
        (b"x-aeordb-updated", updated),
        (b"x-aeordb-updated-at", updated),
    ]


def _file_headers(found: ResolvedEntry, version: Version) -> RawHeaders:
    content_type, *security = _media_type_headers(version.media_type)
    return [
        *(
            [(b"x-aeordb-link-target", format_path(found.path).encode())]
            if found.path != found.requested_path
            else []
        ),
        (b"accept-ranges", b"bytes"),
        content_type,
        (b"x-aeorsync-content-hash", version.content.hash.hex().encode()),
        (b"x-aeorsync-mtime", format_mtime(version.mtime).encode()),
        (b"x-aeorsync-mode", b"%o" % version.mode),
        *security,
    ]


@lru_cache(maxsize=64)
def _media_type_headers(media_type: str) -> tuple[tuple[bytes, bytes], ...]:
    content_type = b"content-type", media_types.to_header_value(media_type)
    return content_type, *media_types.security_headers(media_type)
