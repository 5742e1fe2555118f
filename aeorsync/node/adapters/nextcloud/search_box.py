"""The search box of the apps, as a presentation of `GET /search`."""

from urllib.parse import urlencode

import msgspec

from aeorsync.core import paths
from aeorsync.core.paths import TreePath
from aeorsync.node.adapters.nextcloud.layout import Layout
from aeorsync.node.adapters.nextcloud.listings import RowSerializer, is_shown
from aeorsync.node.adapters.nextcloud.ocs import OcsRoutes
from aeorsync.node.api.dav.properties import PropfindRequest
from aeorsync.node.api.dav.resources import resource_at
from aeorsync.node.api.files.local_search import DEFAULT_LIMIT, MAX_RESULTS
from aeorsync.node.api.files.search import search
from aeorsync.node.api.web.endpoint import Call

routes = OcsRoutes()


@routes.serve("GET", "/search/providers")
async def list_providers(call: Call) -> object:
    """List what an app can search."""
    return [{"id": "files", "name": "Files", "order": 0}] if call.node.search else []


@routes.serve("GET", "/search/providers/files/search")
async def find_files(call: Call) -> object:
    """Return a page of the best matches. The apps need a number as the cursor."""
    query, layout = call.query, Layout(call.caller)
    start = query.integer("cursor", minimum=0) or 0
    end = start + (query.integer("limit", minimum=1) or DEFAULT_LIMIT)
    # Each page repeats the whole search, with the parameters of `GET /search`.
    call.request.scope["query_string"] = urlencode(
        {"q": query.text("term") or "", "in": layout.subtree(layout.top), "limit": MAX_RESULTS}
    ).encode()
    response = await search(call)
    found_paths = [match["entry"]["path"] for match in msgspec.json.decode(response.body)["items"]]
    entries = await call.run_queued(lambda: _describe_matches(call, layout, found_paths))
    has_more = end < len(entries)
    return {
        "name": "Files",
        "isPaginated": has_more,
        "entries": entries[start:end],
        "cursor": end if has_more else None,
    }


def _describe_matches(call: Call, layout: Layout, found_paths: list[TreePath]) -> list[object]:
    """Return an entry for each of the server's paths that the app shows. Blocking."""
    rows = RowSerializer(call, PropfindRequest())
    entries: list[object] = []
    with call.node.tree.view() as view:
        for found_path in found_paths:
            resource = resource_at(view, found_path, call.caller.access)
            if resource is None or resource.path == layout.top or not is_shown(view, resource):
                continue
            path = layout.to_app(resource.path)
            entries.append(
                {
                    "title": paths.name(path),
                    "subline": paths.parent(path),
                    "icon": "icon-folder" if resource.is_folder else "",
                    "attributes": {"path": path, "fileId": str(rows.file_id(view, resource))},
                    # iOS skips an entry without these.
                    "thumbnailUrl": "",
                    "resourceUrl": "",
                    "rounded": False,
                }
            )
    return entries
