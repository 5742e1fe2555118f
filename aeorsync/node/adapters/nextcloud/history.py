"""The trash and the versions of a file.

    /remote.php/dav/trashbin/USER/trash/NAME             `api.files.trash`
    /remote.php/dav/versions/USER/versions/ID/SECONDS    `api.snapshots.histories`

The name of a deleted entry is its server path, with ``~0`` for a tilde and ``~1`` for a slash. The
name of a version is its date, because Android derives the name from the date that a listing shows.
"""

import heapq
import re
from collections.abc import Callable, Iterable, Iterator
from typing import Final
from urllib.parse import quote

import msgspec
from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core import paths
from aeorsync.core.auth.access import Op
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Kind, Version
from aeorsync.errors import BadRequestError, ConflictError, DeniedError, NotFoundError
from aeorsync.node.adapters.nextcloud.calls import (
    ROUTE_OPTIONS,
    href_prefix,
    require_complete_tree,
    split_user,
    xml_text,
)
from aeorsync.node.adapters.nextcloud.file_ids import FileIds, format_id
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.listings import (
    NC,
    OC,
    ListedFiles,
    format_row,
    media_type_of,
    multistatus_response,
)
from aeorsync.node.adapters.nextcloud.photos import walk_shown
from aeorsync.node.api.dav import propfind, xml_documents
from aeorsync.node.api.dav.clients import DEPTH_HEADER, read_depth_header
from aeorsync.node.api.dav.properties import PropfindRequest
from aeorsync.node.api.dav.resources import Resource, dav_etag, require_any_op, resource_at
from aeorsync.node.api.dav.xml_documents import DAV
from aeorsync.node.api.files import downloads, trash
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.etag_headers import RANGE_HEADERS, READ_CONDITIONS
from aeorsync.node.api.snapshots.restores import restore_past_version
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Routes, text_header
from aeorsync.node.api.web.replies import RestoredReply
from aeorsync.node.storage.changes.operations import DeletedPath, nothing_deleted_error
from aeorsync.node.storage.snapshots.history import history
from aeorsync.node.storage.snapshots.trash import Trash
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.private_folders import is_private_part
from aeorsync.node.storage.tree.views import View
from aeorsync.runtime import blocking
from aeorsync.wire.dates import format_date

MAX_ROWS: Final = 2000
"""A listing has only the newest entries beyond this number."""
_TRASH_ROUTE: Final = "/remote.php/dav/trashbin/{path:path}"
_VERSIONS_ROUTE: Final = "/remote.php/dav/versions/{path:path}"
_RESTORE_PARAMETERS: Final = (
    IDEMPOTENCY_KEY,
    text_header("Destination", "Any name in the folder `restore`."),
)
_FOLDER: Final = {f"{DAV}resourcetype": "<d:collection/>"}

Row = tuple[str, dict[str, str]]
"""A path below the user in the URL, and the XML of its properties by name."""

routes = Routes()


def _match_url(call: Call, pattern: str) -> re.Match[str]:
    """Match the part of the URL after the user."""
    require_complete_tree(call.node)
    match = re.fullmatch(pattern, paths.decode(split_user(call)[1]).rstrip("/"), re.DOTALL)
    if match is None:
        raise NotFoundError("there is nothing at this address")
    return match


async def _listing_response(call: Call, list_rows: Callable[[], Iterable[Row]]) -> Response:
    """Respond to a PROPFIND. The first row is that of the requested resource."""
    depth, prefix = read_depth_header(call), href_prefix(call)
    request = await xml_documents.read_body(call, propfind.MAX_BODY, PropfindRequest.parse)

    def serialize() -> list[str]:
        rows = []
        for path, values in list_rows():
            names = dict.fromkeys((*(values if request.is_allprop else ()), *request.names))
            href = f"{prefix}/{quote(path)}"
            rows.append(format_row(href, ((name, values.get(name)) for name in names)))
            if depth == 0:
                break
        return rows

    return multistatus_response(call, await call.run_queued(serialize))


def _describe_version(path: TreePath, version: Version, seconds: int) -> dict[str, str]:
    values = {f"{DAV}getlastmodified": format_date(seconds), f"{NC}has-preview": "false"}
    if version.kind == Kind.DIRECTORY:
        return {**values, **_FOLDER, f"{OC}size": "0"}
    media_type = media_type_of(Resource(path, path, version, is_folder=False))
    return {
        **values,
        **dict.fromkeys((f"{DAV}getcontentlength", f"{OC}size"), str(version.content.size)),
        f"{DAV}resourcetype": "",
        f"{DAV}getcontenttype": xml_text(media_type or ""),
        f"{DAV}getetag": dav_etag(version),
    }


def _require_restore_destination(call: Call) -> None:
    destination = call.headers().get(b"destination", b"")
    if not re.search(rb"/dav/(trashbin|versions)/[^/]+/restore(/|$)", destination):
        raise BadRequestError(
            "this can only be restored to its own place; nothing was changed. Restore it, and "
            "then move it"
        )


# The trash


def _deleted_path(call: Call) -> tuple[str, TreePath]:
    """Return the part of the URL after the user, and the path that it names."""
    match = _match_url(call, r"trash(/.*)?")
    return match[0], paths.parse((match[1] or ROOT).replace("~1", "/").replace("~0", "~"))


def _shown_deletions(call: Call, view: View, path: TreePath) -> Iterator[DeletedPath]:
    """Yield the deletion of a path and those below it, without the contents of other folders."""
    last_folder = None
    listing = Trash(Whereabouts(view, call.caller.access), check=blocking.raise_if_cancelled)
    for at, version, source, *_ in listing.readable(path, with_moves=False):
        if (
            (last_folder is None or not paths.is_inside(at, last_folder))
            and version.kind != Kind.SYMLINK
            and not is_private_part(view, source, version)
        ):
            last_folder = at if version.kind == Kind.DIRECTORY and at != path else None
            yield at, version


def _trash_rows(call: Call, url: str, path: TreePath) -> Iterator[Row]:
    layout = Layout(call.caller)
    with call.node.repository.view() as view:
        ids = FileIds(call.node, view)

        def describe(url: str, at: TreePath, version: Version) -> Row:
            file_id, seconds = ids.of(at, version.created), version.updated // 1000
            return url + "/" * (version.kind == Kind.DIRECTORY), {
                **_describe_version(at, version, seconds),
                f"{OC}id": format_id(file_id),
                f"{OC}fileid": str(file_id),
                f"{NC}trashbin-filename": xml_text(paths.name(at)),
                f"{NC}trashbin-original-location": xml_text(layout.to_app(at)[1:]),
                f"{NC}trashbin-deletion-time": str(seconds),
            }

        deletions = _shown_deletions(call, view, path)
        own = None if path == ROOT else next(deletions, None)
        if path != ROOT and (own is None or own[0] != path):
            raise nothing_deleted_error(path)
        yield (f"{url}/", _FOLDER) if own is None else describe(url, *own)
        if own is None or own[1].kind == Kind.DIRECTORY:
            for at, version in heapq.nlargest(MAX_ROWS, deletions, lambda row: row[1].updated):
                name = at[len(path) :].lstrip("/").replace("~", "~0").replace("/", "~1")
                yield describe(f"{url}/{name}", at, version)


@routes.add(
    "PROPFIND",
    _TRASH_ROUTE,
    **ROUTE_OPTIONS,
    status=207,
    parameters=(DEPTH_HEADER,),
    takes_bytes=True,
)
async def list_trash(call: Call) -> Response:
    """List the trash, or a deleted folder."""
    url, path = _deleted_path(call)
    return await _listing_response(call, lambda: _trash_rows(call, url, path))


@routes.add("MOVE", _TRASH_ROUTE, **ROUTE_OPTIONS, status=201, parameters=_RESTORE_PARAMETERS)
async def restore_from_trash(call: Call) -> Response:
    """Restore a deleted file, or a folder with the files that were deleted with it."""
    _, path = _deleted_path(call)
    _require_restore_destination(call)
    permissions.require(call, path, Op.CREATE, f"this key cannot restore anything at {path}")
    response = await trash.restore_deleted(
        replace(call, idempotency=None), path, is_recursive=True
    )
    reply = msgspec.json.decode(response.body, type=RestoredReply)
    if left := [*reply.missing, *reply.taken, *reply.private]:
        raise ConflictError(
            f"{path} was restored only in part. Entries that are private, lack their content or "
            f"have been replaced were left out: {len(left)}, such as {left[0]}"
        )
    return Response(status_code=201)


@routes.add("DELETE", _TRASH_ROUTE, **ROUTE_OPTIONS, parameters=(IDEMPOTENCY_KEY,))
async def refuse_purge(_call: Call) -> Response:
    """Refuse a permanent deletion. A purge also changes snapshots, so it needs its preview."""
    raise DeniedError(
        "an app cannot delete files permanently; they stay in the trash until they expire. An "
        "administrator can remove them now with aeorsync purge"
    )


# Versions


def find_file(call: Call, file_id: int) -> TreePath:
    """Return the path of the readable file with an id. Blocking."""
    node, access, listed = call.node, call.caller.access, call.node.feature_state(ListedFiles)
    with node.repository.view() as view:
        ids = FileIds(node, view)

        def is_wanted(resource: Resource) -> bool:
            is_readable = not resource.is_folder and access.may(resource.path, Op.READ)
            return is_readable and ids.of(resource.path, resource.created) == file_id

        path = listed.get(file_id)
        resource = None if path is None else resource_at(view, path, access)
        if resource is None or not is_wanted(resource):
            resource = next(filter(is_wanted, walk_shown(call, view, ROOT)), None)
    if resource is None:
        raise NotFoundError("there is no file with this id")
    listed[file_id] = resource.path
    return resource.path


def _past_versions(call: Call, file_id: str) -> tuple[TreePath, dict[int, Version]]:
    """Return the path of a file, and its past versions by name, oldest first. Blocking."""
    path, versions = find_file(call, int(file_id)), dict[int, Version]()
    for past in reversed(history(call.node.repository, path, call.caller.access).past[:MAX_ROWS]):
        if past.version.kind == Kind.FILE:
            seconds = past.arrived_ms // 1000
            while seconds in versions:
                seconds += 1
            versions[seconds] = past.version
    return path, versions


def _no_version_error(path: TreePath) -> NotFoundError:
    return NotFoundError(f"{path} has no such version; it may have expired")


async def _requested_version(call: Call) -> tuple[TreePath, str]:
    match = _match_url(call, r"versions/([0-9]{1,20})/([0-9]{1,20})")
    path, versions = await call.run_queued(lambda: _past_versions(call, match[1]))
    if int(match[2]) not in versions:
        raise _no_version_error(path)
    return path, versions[int(match[2])].id


@routes.add(
    "PROPFIND",
    _VERSIONS_ROUTE,
    **ROUTE_OPTIONS,
    status=207,
    parameters=(DEPTH_HEADER,),
    takes_bytes=True,
)
async def list_versions(call: Call) -> Response:
    """List the past versions of a file."""
    match = _match_url(call, r"versions/([0-9]{1,20})")

    def list_rows() -> Iterator[Row]:
        path, versions = _past_versions(call, match[1])
        yield f"{match[0]}/", _FOLDER
        for seconds, version in reversed(versions.items()):
            yield f"{match[0]}/{seconds}", _describe_version(path, version, seconds)

    return await _listing_response(call, list_rows)


@routes.add(
    "GET",
    _VERSIONS_ROUTE,
    **ROUTE_OPTIONS,
    parameters=(*READ_CONDITIONS, *RANGE_HEADERS),
    media=("*/*",),
)
async def download_version(call: Call) -> Response:
    """Download a past version of a file."""
    return await downloads.get_version(call, *await _requested_version(call))


@routes.add("MOVE", _VERSIONS_ROUTE, **ROUTE_OPTIONS, status=204, parameters=_RESTORE_PARAMETERS)
async def restore_version(call: Call) -> Response:
    """Restore a past version of a file. The replaced version is retained."""
    _require_restore_destination(call)
    path, version_id = await _requested_version(call)
    require_any_op(call.caller.access, path, Op.UPDATE)
    if await restore_past_version(replace(call, idempotency=None), path, version_id) is None:
        raise _no_version_error(path)
    return Response(status_code=204)
