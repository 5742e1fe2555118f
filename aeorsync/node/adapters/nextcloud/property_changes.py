"""PROPPATCH for the apps.

They treat any 207 response as a success, so one refused property fails the whole request.
"""

from urllib.parse import quote
from xml.etree.ElementTree import Element

from starlette.responses import Response

from aeorsync.core.paths import TreePath
from aeorsync.errors import DeniedError
from aeorsync.node.adapters.nextcloud.listings import OC, format_row, multistatus_response
from aeorsync.node.adapters.nextcloud.properties import FAVORITE, LIVE_PHOTO, AppProperties
from aeorsync.node.api.dav import proppatch, xml_documents
from aeorsync.node.api.dav.preconditions import run_path_lookups
from aeorsync.node.api.dav.proppatch import PropertyChange
from aeorsync.node.api.dav.resources import Resource, parse_dav_path, resource_at, to_tree_path
from aeorsync.node.api.web.endpoint import Call
from aeorsync.node.storage.tree.views import View


def requested_path(call: Call, view: View) -> TreePath:
    """Return the tree path at the URL of a translated request."""
    return to_tree_path(view, parse_dav_path(call.raw_path), call.caller.access)


def requested_resource(call: Call) -> Resource | None:
    """Return the resource at the URL of a translated request, if it is visible. Blocking."""
    with call.node.tree.view() as view:
        return resource_at(view, requested_path(call, view), call.caller.access)


async def patch_properties(call: Call) -> Response:
    """Change the properties that listings show, and refuse all others."""
    changes = await xml_documents.read_body(
        call, proppatch.MAX_PROPPATCH_BODY, proppatch.parse_proppatch
    )
    path, to_store = await run_path_lookups(call, lambda: _check_changes(call, changes))
    await proppatch.apply_property_changes(call, path, to_store)
    href = f"{call.request.scope['href_prefix']}/{quote(call.request.scope['app_path'])}"
    return multistatus_response(
        call, [format_row(href, ((change.name, "") for change in changes))]
    )


def _check_changes(
    call: Call, changes: list[PropertyChange]
) -> tuple[TreePath, list[PropertyChange]]:
    """Return the path to change, and the changes as they are stored. Refuse unsupported ones."""
    properties = AppProperties(call)
    # None is not an error here: a key may be allowed to write a path that it cannot see.
    resource = requested_resource(call)
    # A favorite is personal, so it needs no right to write.
    is_personal = {change.name for change in changes} == {FAVORITE}
    path = resource.path if resource and is_personal else proppatch.check_proppatch(call)
    if resource:
        properties.follow_moves(resource)
    to_store = []
    for change in changes:
        if change.name == FAVORITE:
            mark = Element("favorite") if _text_of(change) in {"1", "true"} else None
            to_store.append(PropertyChange(properties.dead.favorite_name, mark))
        elif _is_stored_as_sent(change):
            to_store.append(change)
        elif not _repeats_checksum(change, resource, properties):
            raise DeniedError(f"this server cannot set {change.name:.100}; nothing was changed")
    return path, to_store


def _is_stored_as_sent(change: PropertyChange) -> bool:
    return change.name == LIVE_PHOTO or change.mtime is not None or change.executable is not None


def _repeats_checksum(
    change: PropertyChange, resource: Resource | None, properties: AppProperties
) -> bool:
    """Whether a change only repeats the listed checksum, as rclone does when it sets a date."""
    checksum = properties.checksum(resource) if resource else None
    return change.name == f"{OC}checksums" and _text_of(change) == checksum


def _text_of(change: PropertyChange) -> str:
    return "" if change.element is None else "".join(change.element.itertext()).strip()
