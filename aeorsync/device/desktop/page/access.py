"""Decides who may use the page's server. Every local user and every website can reach loopback.

    another host name (DNS rebinding)    ``Host`` must be the server's own address
    a page of another origin             ``Origin`` and ``Sec-Fetch-Site`` must be the server's
    another local user                   needs a token, which only a single-use link provides
    a link read from the process list    is redeemed only over a connection of this user

Tokens are sent in the ``Authorization`` header, and are valid until the process exits. There are
no cookies, because browsers send them to all ports of a host.
"""

import asyncio
from typing import Final

from blake3 import blake3
from starlette.requests import Request

from aeorsync.core.dicts import BoundedDict
from aeorsync.device.desktop.page import links
from aeorsync.errors import DeniedError, NotFoundError, UnauthorizedError
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import desktop

DOWNLOAD_LIFETIME_S: Final = 60
_MAX_TOKENS: Final = 1000
_OPEN_AGAIN: Final = "open the page from the tray icon, or run: aeorsync desktop open"


class PageAccess:
    """The tokens and download codes of one run of the server. For one event loop."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._host = f"{links.HOST}:{port}"
        self.origin = f"http://{self._host}"
        self._tokens = BoundedDict[bytes, None](_MAX_TOKENS)  # hashes
        self._downloads: dict[bytes, tuple[float, str, str]] = {}
        self._redeeming = asyncio.Lock()

    def require_own_origin(self, request: Request, *, is_page: bool) -> None:
        """Reject a request for another host or from another origin.

        Other origins may navigate to a page, because it contains no data.
        """
        headers = request.headers
        if headers.getlist("host") != [self._host]:
            raise DeniedError(f"this page is served only at {self.origin}")
        is_navigation = is_page and headers.get("sec-fetch-dest") == "document"
        is_own_site = headers.get("sec-fetch-site", "none") in {"none", "same-origin"}
        if headers.get("origin", self.origin) != self.origin or not (is_own_site or is_navigation):
            raise DeniedError("requests from other websites are not allowed")

    async def redeem_link(self, request: Request, code: str) -> tuple[str, str]:
        """Use up a link, and return a new token and the link's destination."""
        client_port = request.scope["client"][1]
        if not await blocking.run(desktop.is_own_connection, self._port, client_port):
            raise DeniedError("this link belongs to another user of this computer")
        async with self._redeeming:
            destination = await blocking.run(links.redeem_link, code, self._port)
        if destination is None:
            raise UnauthorizedError(f"this link was already used or has expired; {_OPEN_AGAIN}")
        token = randomness.token_hex(32)
        self._tokens[_digest(token)] = None
        return token, destination

    def require_token(self, request: Request) -> None:
        """Reject a request without a valid token."""
        if _token_digest(request) not in self._tokens:
            raise UnauthorizedError(f"you are not signed in; {_OPEN_AGAIN}")

    def revoke_token(self, request: Request) -> None:
        """Invalidate the token of a request."""
        self._tokens.pop(_token_digest(request), None)

    def create_download(self, folder_id: str, url: str) -> str:
        """Return a code that authorizes one download, to which a browser cannot add a header."""
        now, code = SystemClock().monotonic(), randomness.token_hex(32)
        self._downloads = {key: one for key, one in self._downloads.items() if one[0] > now}
        self._downloads[_digest(code)] = now + DOWNLOAD_LIFETIME_S, folder_id, url
        return code

    def redeem_download(self, code: str) -> tuple[str, str]:
        """Use up a download code, and return its folder ID and URL."""
        expires_at, folder_id, url = self._downloads.pop(_digest(code), (None, "", ""))
        if expires_at is None or expires_at <= SystemClock().monotonic():
            raise NotFoundError("this download link was already used or has expired")
        return folder_id, url


def _token_digest(request: Request) -> bytes:
    return _digest(request.headers.get("authorization", "").removeprefix("Bearer "))


def _digest(secret: str) -> bytes:
    """Hash a secret, so that the time of a lookup reveals nothing about it."""
    return blake3(secret.encode()).digest()
