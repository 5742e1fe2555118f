"""The routes of this adapter."""

from typing import Final

from aeorsync.adapters.nextcloud import accounts, files, history, links, logins, photos, uploads

ROUTES: Final = tuple(
    endpoint
    for module in (accounts, logins, files, uploads, photos, history, links)
    for endpoint in module.routes
)
