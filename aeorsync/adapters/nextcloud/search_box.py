"""The search box of the apps, as a presentation of `GET /search`."""

from collections.abc import Iterator
from urllib.parse import urlencode

import msgspec

from aeorsync.adapters.nextcloud.layout import Layout
from aeorsync.adapters.nextcloud.listings import RowSerializer, is_shown
from aeorsync.adapters.nextcloud.ocs import OcsRoutes
from aeorsync.api.dav.properties import PropfindRequest
from aeorsync.api.dav.resources import resource_at
from aeorsync.api.files.local_search import DEFAULT_LIMIT, MAX_RESULTS
from aeorsync.api.files.search import search
from aeorsync.api.web.endpoint import Call
from aeorsync.core import paths

routes = OcsRoutes()


@routes.serve("GET", "/search/providers")
async def list_providers(call: Call) -> object:
    """List what an app can search."""
    return [{"id": "files", "name": "Files", "order": 0}] if call.node.search else []


@routes.serve("GET", "/search/providers/files/search")
async def find_files(call: Call) -> object:
    """Return a page of the best matches. The apps need a number as the cursor."""
    query, layout = call.query, Layout(call.caller)
    start = query.integer("cursor", 0) or 0
    end = start + (query.integer("limit", 1) or DEFAULT_LIMIT)
    call.request.scope["query_string"] = urlencode(
        {"q": query.text("term") or "", "in": layout.subtree(layout.top), "limit": MAX_RESULTS}
    ).encode()
    matches = msgspec.json.decode((await search(call)).body)["items"]

    def describe() -> Iterator[object]:
        rows = RowSerializer(call, PropfindRequest())
        with call.node.tree.view() as view:
            for match in matches:
                resource = resource_at(view, match["entry"]["path"], call.caller.access)
                if resource and resource.path != layout.top and is_shown(view, resource):
                    path = layout.to_app(resource.path)
                    yield {
                        "title": paths.name(path),
                        "subline": paths.parent(path),
                        "icon": "icon-folder" if resource.is_folder else "",
                        "attributes": {"path": path, "fileId": str(rows.file_id(view, resource))},
                        # iOS skips an entry without these.
                        "thumbnailUrl": "",
                        "resourceUrl": "",
                        "rounded": False,
                    }

    entries = await call.run_queued(lambda: list(describe()))
    cursor = end if end < len(entries) else None
    return {
        "name": "Files",
        "isPaginated": bool(cursor),
        "entries": entries[start:end],
        "cursor": cursor,
    }
