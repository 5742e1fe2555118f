"""`/console/archives`: creates a short URL from which a browser downloads many paths.

The first request raises any error that the archive would raise, so that the page can show it. A
page cannot detect a failed download.
"""

import msgspec
from starlette.responses import Response

from aeorsync.errors import BadRequestError, NotFoundError, OverloadedError, TooLargeError
from aeorsync.node.api.console.download_selections import MAX_BYTES_PER_CALLER, DownloadSelections
from aeorsync.node.api.files import zip_download
from aeorsync.node.api.files.zip_download import DownloadRequest
from aeorsync.node.api.web.endpoint import (
    ATTACHMENT,
    SNAPSHOT,
    Audience,
    Call,
    Json,
    Revisions,
    Routes,
    json_response,
)

routes = Routes()


class ArchiveLink(msgspec.Struct, frozen=True):
    """The URL of a prepared archive.

    Attributes:
        url: Valid for five minutes, and only for the same key. Add ``snapshot`` if it was given.
    """

    url: str


@routes.add(
    "POST",
    "/console/archives",
    access=Audience.USER,
    request=DownloadRequest,
    status=201,
    errors=(NotFoundError, OverloadedError),
    parameters=(SNAPSHOT,),
    revisions=Revisions.ALL,
)
async def prepare_archive(call: Call) -> Json[ArchiveLink]:
    """Create a URL for a ZIP archive of files and folders, listed in up to 16 MiB of JSON."""
    request = await call.body(DownloadRequest, MAX_BYTES_PER_CALLER)
    if not request.paths:
        raise BadRequestError("paths must not be empty")
    selected = await zip_download.check_archive_paths(call, request.paths)
    name = call.node.feature_state(DownloadSelections).add(
        call.caller.owner, selected, call.node.wall.monotonic()
    )
    return json_response(ArchiveLink(f"/console/archives/{name}"), 201)


@routes.add(
    "GET",
    "/console/archives/{name}",
    access=Audience.USER,
    errors=(NotFoundError, TooLargeError),
    parameters=(SNAPSHOT,),
    media=("application/zip",),
    response_headers=(ATTACHMENT,),
    revisions=Revisions.ALL,
)
async def send_archive(call: Call) -> Response:
    """Download a prepared archive, with the current content of its files."""
    name = call.request.path_params["name"]
    selected = call.node.feature_state(DownloadSelections).find(
        call.caller.owner, name, call.node.wall.monotonic()
    )
    if selected is None:
        raise NotFoundError(
            "this download URL has expired or belongs to another key; select the files again"
        )
    return await zip_download.archive_response(call, selected)
