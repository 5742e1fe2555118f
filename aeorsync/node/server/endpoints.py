"""Builds the route table: the API, the compatibility routes and the OpenAPI document."""

from typing import Final

from aeorsync.node.adapters import active_debian_sync
from aeorsync.node.adapters.aeordb import my_events, share_links
from aeorsync.node.adapters.dnsplane import dashboard
from aeorsync.node.adapters.harper import operations
from aeorsync.node.adapters.nextcloud import routes as nextcloud
from aeorsync.node.api.app import API_ENDPOINTS
from aeorsync.node.api.console.pages import CONSOLE_PREFIX
from aeorsync.node.api.web import openapi
from aeorsync.node.api.web.endpoint import Endpoint

_COMPATIBILITY_ROUTES: Final = (
    *(*active_debian_sync.routes, *dashboard.routes, *operations.routes),
    *(*my_events.routes, *share_links.routes, *nextcloud.ROUTES),
)
"""Routes for programs that were written for other servers."""


def endpoints(*, has_console: bool = True) -> tuple[Endpoint, ...]:
    """Return the route table of a node, with or without its web console."""
    rows = tuple(
        row
        for row in (*API_ENDPOINTS, *_COMPATIBILITY_ROUTES)
        if has_console or not row.path.startswith(CONSOLE_PREFIX)
    )
    return (*rows, openapi.endpoint(rows))


ENDPOINTS: Final = endpoints()
