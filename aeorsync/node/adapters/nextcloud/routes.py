"""The routes of this adapter."""

from typing import Final

from aeorsync.node.adapters.nextcloud import (
    accounts,
    direct,
    files,
    history,
    links,
    logins,
    photos,
    search_box,
    uploads,
)

ROUTES: Final = tuple(
    endpoint
    for module in (accounts, logins, files, uploads, photos, history, links, direct, search_box)
    for endpoint in module.routes
)
