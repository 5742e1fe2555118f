"""``/remote.php/dav/files/USER/``: the WebDAV operations, with file ids and folder ETags."""

import dataclasses
import hashlib
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from msgspec.structs import replace
from starlette.responses import Response

from aeorsync.core.auth.access import EVERYTHING, Access
from aeorsync.core.paths import ROOT, TreePath, ancestors
from aeorsync.errors import BadRequestError, DeniedError, DiskFullError
from aeorsync.node.adapters.nextcloud import home_listings, reused_names
from aeorsync.node.adapters.nextcloud.calls import (
    FILES_PREFIX,
    as_dav_call,
    derive_call,
    error_response,
    is_sync_client,
)
from aeorsync.node.adapters.nextcloud.contacts import record_contacts
from aeorsync.node.adapters.nextcloud.desktop_records import DesktopRecord, protect_returning_share
from aeorsync.node.adapters.nextcloud.file_ids import format_id
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.listings import RowSerializer, clamp_date, is_private_marker
from aeorsync.node.adapters.nextcloud.properties import CHECKSUMS, CREATION_TIMES, AppProperties
from aeorsync.node.adapters.nextcloud.property_changes import (
    patch_properties,
    requested_path,
    requested_resource,
)
from aeorsync.node.api.bodies.streaming import with_recovery
from aeorsync.node.api.dav import changes, moving, proppatch, reading
from aeorsync.node.api.dav.clients import (
    USER_AGENT_HEADER,
    dav_response,
    is_rclone_client,
    read_depth_header,
)
from aeorsync.node.api.dav.properties import PropfindRequest
from aeorsync.node.api.dav.resources import (
    dav_etag,
    find_symlink_ancestor,
    parse_address,
    parse_dav_path,
    resource_at,
    to_tree_path,
    walk_resources,
)
from aeorsync.node.api.files.uploads import ContentBuilder
from aeorsync.node.api.web.endpoint import (
    READ_CONSISTENCY_PARAMETERS,
    WRITE_CONSISTENCY_PARAMETERS,
    Call,
    Endpoint,
    Handler,
    text_header,
)
from aeorsync.node.api.web.problems import MethodError
from aeorsync.runtime import blocking
from aeorsync.wire.dates import format_date, parse_date

_MAKES_PARENTS: Final = (b"x-nc-webdav-auto-mkcol", b"x-nc-webdav-automkcol")
TOTAL_LENGTH_HEADER: Final = text_header("OC-Total-Length", "The size of the whole file.")
UPLOAD_HEADERS: Final = (
    TOTAL_LENGTH_HEADER,
    text_header(
        "OC-Chunked", "Marks ownCloud's first form of uploads in parts, which is refused."
    ),
    text_header("X-OC-Ctime", "Creation time in seconds."),
    *(text_header(name.decode(), "With 1, create the parents.") for name in _MAKES_PARENTS),
)
_MAX_NEW_PARENTS: Final = 64


async def put(call: Call, build: ContentBuilder | None = None) -> Response:
    """Store a file. Android may delete its original once this has returned."""
    headers = call.headers()
    if b"oc-chunked" in headers:  # each part would be confirmed, and stay a file of its own
        raise BadRequestError("turn off chunked uploads in this app; nothing was stored")
    total = headers.get(b"oc-total-length")
    if total is not None and total != headers.get(b"content-length", total):
        raise BadRequestError(
            "the upload does not have the length in OC-Total-Length; nothing was stored. Send it "
            "again"
        )
    await blocking.run(_reject_symlink, call)
    if b"1" in map(headers.get, _MAKES_PARENTS):
        for folder in await blocking.run(_missing_parents, call):
            with suppress(MethodError):  # another upload has just created it
                await changes.make_folder(
                    replace(derive_call(call, "MKCOL", folder, {}), idempotency=None)
                )
    response = await _with_identity(call, await changes.put(call, build))
    given, store = call.request.headers, call.node.repository
    if sha1 := re.search(
        "sha1:([0-9a-f]{40})", headers.get(b"oc-checksum", b"").decode("latin-1").lower()
    ):
        await blocking.run(CHECKSUMS.at(response.headers["etag"]).write, store, f"SHA1:{sha1[1]}")
    created = re.match("[0-9]{1,18}", given.get("x-oc-ctime", ""))
    if created and (file_id := response.headers.get("oc-fileid")):
        await blocking.run(CREATION_TIMES.at(file_id).write, store, created[0])
    return response


async def _list_methods(_call: Call) -> Response:
    """Offer WebDAV without locks. File managers ask before they mount."""
    methods = "OPTIONS, GET, HEAD, PUT, DELETE, PROPFIND, PROPPATCH, MKCOL, COPY, MOVE, REPORT"
    return dav_response(200, [("DAV", "1, 3"), ("Allow", methods)])


async def _download(call: Call) -> Response:
    response = await reading.get(call)
    if date := response.headers.get("last-modified"):
        response.headers["last-modified"] = format_date(clamp_date(parse_date(date) or 0))
    is_whole_file = call.request.method == "GET" and b"range" not in call.headers()
    if is_whole_file and is_rclone_client(call.request.scope):
        await with_recovery(call.node, _add_checksum, call)
    return response


def _add_checksum(call: Call) -> None:
    """Compute a file's missing checksum. Without it, ``rclone --checksum`` compares only sizes."""
    store, resource = call.node.repository, requested_resource(call)
    if resource and resource.version and not AppProperties(call).checksum(resource):
        sha1 = hashlib.sha1(usedforsecurity=False)
        for piece in store.read(resource.version.content):
            sha1.update(piece)
        with suppress(DiskFullError):  # the download must still work
            CHECKSUMS.at(dav_etag(resource.version)).write(store, f"SHA1:{sha1.hexdigest()}")


def _reject_symlink(call: Call) -> None:
    """Refuse to write through a symlink. The app cannot see it, and takes the name for free."""
    requested, access = parse_dav_path(call.raw_path), call.caller.access
    with call.node.tree.view() as view:
        link = find_symlink_ancestor(view, requested, access)
        resource = resource_at(view, link or to_tree_path(view, requested, access), access)
    if resource is not None and resource.content_path != resource.path:
        raise DeniedError(
            f"{resource.path} is a symlink, which this app cannot show; nothing was stored. Use "
            "another name"
        )


async def _delete(call: Call) -> Response:
    await call.run_queued(lambda: _reject_private_folders(call))
    return await changes.delete(call)


def _reject_private_folders(call: Call) -> None:
    with call.node.tree.view() as view:
        folder = requested_path(call, view)
        for path, resource in walk_resources(view, folder, call.caller.access, None, is_deep=True):
            if resource is not None and is_private_marker(resource):
                raise DeniedError(
                    f"{path} is a private folder, which this app cannot show; nothing was "
                    "deleted. Delete it in the console first"
                )


def _missing_parents(call: Call) -> list[TreePath]:
    with call.node.tree.view() as view:
        path = requested_path(call, view)
        missing = [
            folder
            for folder in reversed(ancestors(path))
            if resource_at(view, folder, call.caller.access) is None
        ]
    if len(missing) > _MAX_NEW_PARENTS:
        raise BadRequestError(f"an upload creates at most {_MAX_NEW_PARENTS} folders")
    return missing


async def _make_folder(call: Call) -> Response:
    return await _with_identity(call, await changes.make_folder(call))


async def _with_identity(call: Call, response: Response) -> Response:
    """Add the id and the ETag of what a request has written."""

    def describe() -> dict[str, str]:
        serializer = RowSerializer(call, PropfindRequest())
        with call.node.tree.view() as view:
            resource = resource_at(view, requested_path(call, view), EVERYTHING)
            if resource is None:
                return {}
            # Someone may have replaced the file since, and that ETag must not pass for this one.
            etag = response.headers.get("etag") or serializer.etag(view, resource)
            file_id = format_id(serializer.file_id(view, resource))
        return {"ETag": etag, "OC-ETag": etag, "OC-FileId": file_id}

    response.headers.update(await blocking.run(describe))
    return response


async def _protect_shares(call: Call) -> None:
    """Refuse a request that would remove or replace a whole share, or empty a returning one."""
    layout, requested = Layout(call.caller), parse_dav_path(call.raw_path)
    removed = list(map(parse_address, call.request.headers.getlist("destination")))
    if call.request.method in {"DELETE", "MOVE"}:
        removed.append(requested)
    for path in filter(layout.is_fixed, removed):
        if is_sync_client(call) and path != layout.top:
            await blocking.run(protect_returning_share, call, path)
        raise DeniedError(
            f"an app cannot delete, move or replace {layout.to_app(path)} as a whole; nothing was "
            "changed. If you have moved it, move it back"
        )
    if is_sync_client(call) and call.request.method in {"DELETE", "MOVE"}:
        record = await blocking.run(DesktopRecord, call)
        if record.resumed_around(requested):
            raise DeniedError(
                "this share has returned, so its files are protected; nothing was changed. Once "
                "it has synced, release it under Devices in the server's console"
            )


def _with_empty_top(call: Call) -> Call:
    """Let a person without any folder list the top, which an app checks when it signs in."""
    if not call.caller.login or call.raw_path or call.caller.access.may_list(ROOT):
        return call
    if is_sync_client(call) and call.request.method == "PROPFIND" and read_depth_header(call) != 0:
        # It would delete its copies of the folders that the person had before.
        raise DeniedError("you have no folder on this server; ask its administrator for one")
    access = Access.from_rule_lists([[(ROOT, "-r--l---")]])
    return replace(call, caller=dataclasses.replace(call.caller, access=access))


def _translating(handler: Handler) -> Handler:
    async def handle(call: Call) -> Response:
        call = _with_empty_top(as_dav_call(call))
        await _protect_shares(call)
        return await handler(call)

    return handle


def _present_dav_routes() -> Iterator[Endpoint]:
    handlers = {
        "PROPFIND": home_listings.respond,
        "PUT": put,
        "DELETE": _delete,
        "MKCOL": _make_folder,
        "MOVE": reused_names.move,
        "PROPPATCH": patch_properties,
        "GET": _download,
        "OPTIONS": _list_methods,
    }
    added = (USER_AGENT_HEADER, *READ_CONSISTENCY_PARAMETERS, *WRITE_CONSISTENCY_PARAMETERS)
    for endpoint in (*reading.routes, *changes.routes, *moving.routes, *proppatch.routes):
        own = tuple(parameter for parameter in endpoint.parameters if parameter not in added)
        own += (USER_AGENT_HEADER,)
        yield dataclasses.replace(
            endpoint,
            path=FILES_PREFIX + "{path:path}",
            handler=record_contacts(_translating(handlers.get(endpoint.method, endpoint.handler))),
            parameters=(*own, *UPLOAD_HEADERS) if endpoint.method == "PUT" else own,
            error_response=error_response,
        )


routes: Final = list(_present_dav_routes())
