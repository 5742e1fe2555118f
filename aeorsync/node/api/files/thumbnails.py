"""``?thumbnail=512`` and ``1920``: a small JPEG in place of an image.

The file is resolved and authorized as for a download, and only then is the cache consulted.
"""

from collections.abc import Callable
from functools import partial
from typing import Final

from starlette.responses import Response

from aeorsync.core.versions import Content, Version
from aeorsync.errors import BadRequestError
from aeorsync.node.api.bodies.streaming import with_async_recovery
from aeorsync.node.api.request.etag_headers import Validators
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import Call, Parameter
from aeorsync.node.api.web.problems import MediaTypeError
from aeorsync.node.thumbnails.service import SIDES, Thumbnails
from aeorsync.wire.headers import format_etag

THUMBNAIL: Final = Parameter(
    "thumbnail",
    {"type": "integer", "enum": list(SIDES)},
    "Return a JPEG whose longer side has at most this many pixels, or 415 if there is none.",
)

VersionFinder = Callable[[], tuple[Node, Version | None]]
"""Returns the requested version, and the node at the revision that has it. Blocking."""


def requested_side(call: Call) -> int | None:
    """Return the size of the thumbnail that a request asks for, or None."""
    if b"thumbnail" not in call.request.scope["query_string"]:
        return None
    texts = call.query.all_values("thumbnail")
    if texts and texts[-1] not in map(str, SIDES):
        raise BadRequestError(f"thumbnail must be {' or '.join(map(str, SIDES))}")
    return int(texts[-1]) if texts else None


async def thumbnail_response(call: Call, side: int, find_version: VersionFinder) -> Response:
    """Return a thumbnail, making it if necessary."""

    def look_up() -> tuple[Node, Thumbnails, Content, bytes | str | None]:
        node, version = find_version()
        if node.thumbnails is None:
            raise _no_thumbnail_error("thumbnails are turned off on this node")
        if version is None or not version.is_file:
            raise _no_thumbnail_error("it is not a file")
        return node, node.thumbnails, version.content, node.thumbnails.find(version.content, side)

    node, thumbnails, content, result = await call.node.run_short_read(look_up)
    tag = format_etag(f"{content.hash.hex()[:32]}-{side}")
    if not isinstance(result, str) and (
        unchanged := Validators(tag, None).check_conditions(call.headers())
    ):
        return unchanged
    if result is None:
        make = partial(thumbnails.make, content, side, node.tree.read)
        queue = partial(node.limits.thumbnails.run, make, call.memory.owner, call.request.receive)
        result = await with_async_recovery(node, queue)
    if isinstance(result, str):
        raise _no_thumbnail_error(result)
    call.memory.reserve(len(result))
    headers = {"ETag": tag, "X-Content-Type-Options": "nosniff"}
    return Response(result, headers=headers, media_type="image/jpeg")


def _no_thumbnail_error(reason: str) -> MediaTypeError:
    return MediaTypeError(f"there is no thumbnail: {reason}")
