"""Authenticates the visitors of a public link.

    /s/q7Rk2mVx9TzWc4HnYb8LpA/Recipes/a.txt
       |                      |
       secret                 a path below the shared entry

    no such link                                                     404
    revoked, expired, creator deactivated, or no downloads left      410
    missing or wrong password                                        401; nothing else is revealed
    the shared entry is missing or has been replaced                 404

Errors never contain the shared path. The console's cookie is ignored here, so the link's owner
sees what visitors see.

A signed access token grants continued access for a day. Every node of the cluster can verify the
token, and nothing is stored. A browser that entered the password has a token in a cookie. A
counted download has a token in the ``pass`` parameter of its URL. Download tools have no token,
and continue a counted download as `api.state.unfinished_downloads` describes.
"""

import hmac
import re
from dataclasses import dataclass, replace
from typing import Final, Literal
from urllib.parse import quote, urlsplit

import msgspec
from blake3 import blake3

from aeorsync.core import paths
from aeorsync.core.auth.access import Access
from aeorsync.core.auth.api_keys import KeyRecord
from aeorsync.core.auth.public_links import SECRET_PATTERN, PublicLink
from aeorsync.core.paths import TreePath
from aeorsync.errors import BadRequestError, LinkExpiredError, NotFoundError, UnauthorizedError
from aeorsync.node.api.accounts.public_links import link_state
from aeorsync.node.api.operations.jobs import publish_event
from aeorsync.node.api.request import credentials
from aeorsync.node.api.state.node import Caller, Node
from aeorsync.node.api.state.transient_events import LINKS_USED, LinksUsed, LinkUsed
from aeorsync.node.api.state.unfinished_downloads import DownloadKey, UnfinishedDownload
from aeorsync.node.api.web.endpoint import Call, text_header
from aeorsync.node.storage.access.public_links import LinkUsage
from aeorsync.runtime import blocking

LINK_PREFIX: Final = "/s/"
AUTH_HEADERS: Final = (
    text_header("Authorization", "HTTP Basic with any user name and the link's password."),
    text_header("Cookie", "The cookie that a browser received after entering the password."),
)
"""The headers that authenticate a visitor of a password-protected link."""
_COOKIE_NAME: Final = "aeorsync-link"
ACCESS_TOKEN_LIFETIME_S: Final = 86_400
_SIGNATURE_CONTEXT: Final = "aeorsync 2026 passes of public links v1"
_RESUMING_RANGE: Final = re.compile(rb"bytes=[1-9][0-9]*-\Z")


@dataclass(frozen=True, slots=True)
class LinkVisit:
    """An authenticated request to a public link."""

    call: Call  # the request; its caller is the link
    key: KeyRecord
    link: PublicLink
    link_url: str  # the link's URL on this node, without a trailing slash
    subpath: str  # path below the shared entry, without outer slashes; may be empty
    is_download_counted: bool = False  # whether the request continues a counted download
    # The download that the request continues, if it is counted but has no access token.
    unfinished_download: UnfinishedDownload | None = None
    downloads_left: int | None = None  # None if the link has no download limit
    # The cookies to set in the response, so that the password is not requested again.
    cookies: tuple[str, ...] = ()

    @property
    def path(self) -> TreePath:
        """The path in the tree."""
        return paths.parse(f"{self.link.path}/{self.subpath}")

    @property
    def download_key(self) -> DownloadKey:
        """The key under which an unfinished download of this path is recorded."""
        digest = blake3(self.subpath.encode()).digest()
        return DownloadKey(
            self.key.key_id, digest, credentials.client_address(self.call.request.scope)
        )

    def create_access_token(self, purpose: str) -> str:
        """Return a new access token for this link."""
        expires_at = self.call.node.wall.now_ms() // 1000 + ACCESS_TOKEN_LIFETIME_S
        return f"{expires_at}.{self._signature(purpose, expires_at)}"

    def is_valid_access_token(self, text: str, purpose: str) -> bool:
        """Whether a string is an unexpired access token of this link for this purpose."""
        now_ms = self.call.node.wall.now_ms()
        digits, _, signature = text.partition(".")
        if not (digits.isascii() and digits.isdigit() and len(digits) <= len(str(now_ms))):
            return False
        expires_at = int(digits)
        expected = self._signature(purpose, expires_at)
        return now_ms // 1000 < expires_at and hmac.compare_digest(
            signature.encode(), expected.encode()
        )

    def _signature(self, purpose: str, expires_at: int) -> str:
        message = (
            self.call.node.seal_secret + f"{expires_at}\0{self.key.key_id}\0{purpose}".encode()
        )
        return blake3(message, derive_key_context=_SIGNATURE_CONTEXT).hexdigest()[:32]

    def download_token_purpose(self) -> str:
        """Return the purpose of an access token for the download of this path."""
        return f"download {self.subpath}"

    def path_url(self) -> str:
        """Return the percent-encoded URL of the path."""
        return f"{self.link_url}/{quote(self.subpath)}" if self.subpath else self.link_url


def not_shared_error() -> NotFoundError:
    """Return the error for a path that is missing or that the link does not expose."""
    return NotFoundError("this link has no shared file or folder at this path")


async def authenticate_visit(call: Call, *, is_download: bool = False) -> LinkVisit:
    """Authenticate a request to a link, or reject it as the module docstring describes.

    Only a request with ``is_download`` can continue an unfinished download.
    """
    node = call.node
    secret, _, below = call.raw_path.partition("/")
    found = await blocking.run(_find_link, node, secret)
    if found is None:
        raise NotFoundError("this link does not exist; check that you copied the whole URL")
    key, link, access, usage = found
    if not key.is_usable(node.wall.now_ms()) or access is None:
        raise _invalid_link_error()
    visit = LinkVisit(
        call=msgspec.structs.replace(
            call, caller=Caller(key.user_id, key_id=key.key_id, access=access)
        ),
        key=key,
        link=link,
        link_url=f"{LINK_PREFIX}{secret}",
        subpath=below.strip("/"),
        downloads_left=None
        if link.downloads is None
        else max(0, link.downloads - usage.downloads),
    )
    visit = replace(visit, is_download_counted=_has_download_token(visit))
    if is_download and link.downloads is not None and not visit.is_download_counted:
        download = _find_unfinished_download(visit)
        visit = replace(visit, unfinished_download=download, is_download_counted=bool(download))
    if visit.downloads_left == 0 and not visit.is_download_counted:
        raise LinkExpiredError("this link has reached its download limit; contact the sender")
    visit = replace(visit, cookies=await _check_password(visit))
    if await blocking.run(_is_suspended, node, key, link):
        raise NotFoundError(
            "the shared file or folder is currently unavailable; contact the sender"
        )
    return visit


async def require_still_valid(visit: LinkVisit) -> None:
    """Raise `LinkExpiredError` if the link was revoked, has expired or has lost its user."""
    node = visit.call.node

    def is_valid() -> bool:
        key = node.accounts.public_links.find(visit.link_url.removeprefix(LINK_PREFIX))
        if key is None or not key.is_usable(node.wall.now_ms()):
            return False
        return node.accounts.has_active_user(key)

    if not await blocking.run(is_valid):
        raise _invalid_link_error()


def _invalid_link_error() -> LinkExpiredError:
    return LinkExpiredError("this link is no longer valid; ask the sender for a new link")


def _find_unfinished_download(visit: LinkVisit) -> UnfinishedDownload | None:
    """Return the download that a request resumes, or restarts after it was interrupted."""
    node = visit.call.node
    downloads = node.limits.link_usage.unfinished_downloads
    download = downloads.find(visit.download_key, node.wall.monotonic())
    requested_range = visit.call.headers().get(b"range", b"bytes=0-")
    if download is not None and requested_range == b"bytes=0-":
        return download if download.attempt is None else None
    # The node may not have noticed yet that the connection of the running attempt is broken.
    return download if _RESUMING_RANGE.match(requested_range) else None


def _find_link(
    node: Node, secret: str
) -> tuple[KeyRecord, PublicLink, Access | None, LinkUsage] | None:
    if not node.sharing.is_enabled or not SECRET_PATTERN.match(secret):
        return None
    links = node.accounts.public_links
    key = links.find(secret)
    if key is None or key.public_link is None:
        return None
    try:
        access = node.accounts.access(key)
    except BadRequestError:
        access = None  # without its rules, the link would expose everything
    is_counted = key.public_link.downloads is not None
    return (
        key,
        key.public_link,
        access,
        links.total_usage(key.key_id) if is_counted else LinkUsage(),
    )


def _is_suspended(node: Node, key: KeyRecord, link: PublicLink) -> bool:
    with node.repository.view() as view:
        return link_state(node, view, key, link, LinkUsage()) != "open"


def _has_download_token(visit: LinkVisit) -> bool:
    if visit.call.request.method == "POST":
        return False  # a POST starts a new download; a token must not renew itself
    text = visit.call.query.all_values("pass")
    return bool(text) and visit.is_valid_access_token(text[0], visit.download_token_purpose())


async def _check_password(visit: LinkVisit) -> tuple[str, ...]:
    """Check the link's password, if any. Return cookies if it was just entered."""
    stored, call = visit.link.password_hash, visit.call
    if stored is None:
        return ()
    node, scope = call.node, call.request.scope
    fields = dict(scope["headers"])
    for part in fields.get(b"cookie", b"").decode("latin-1").split(";"):
        name, _, text = part.strip().partition("=")
        if name == _COOKIE_NAME and visit.is_valid_access_token(text, stored):
            return ()
    kind, _, encoded = fields.get(b"authorization", b"").partition(b" ")
    if kind.lower() != b"basic":
        raise UnauthorizedError("this link requires a password; ask the sender for it")
    password = credentials.read_password(encoded).encode("latin-1").decode(errors="replace")
    if not await node.limits.link_passwords.check(
        visit.key.key_id,
        stored,
        password,
        credentials.client_address(scope),
        node.wall.monotonic(),
    ):
        raise UnauthorizedError("the password for this link is incorrect")
    secure = "; Secure" if scope.get("scheme") == "https" else ""
    access_token = visit.create_access_token(stored)
    attributes = f"Max-Age={ACCESS_TOKEN_LIFETIME_S}; HttpOnly; SameSite=Lax{secure}"
    # The browser may have reached this node directly, or through a proxy that removes a prefix.
    proxy_prefix = quote(urlsplit(node.sharing.url or "").path, safe="/%!$&'()*+,=:@")
    return tuple(
        f"{_COOKIE_NAME}={access_token}; Path={prefix}{visit.link_url}; {attributes}"
        for prefix in dict.fromkeys(("", proxy_prefix))
    )


async def count_download(visit: LinkVisit) -> None:
    """Count a download. If the link has a download limit, wait until the count is stored.

    Raises `LinkExpiredError` if someone else has used the last download in the meantime.
    """
    if visit.is_download_counted:
        return
    node, key = visit.call.node, visit.key
    usage, record_use = (
        LinkUsage(downloads=1, last_used_at=node.wall.now_ms()),
        node.record_link_use,
    )
    if visit.link.downloads is not None:
        await blocking.await_result(record_use(key, usage))
    elif not await node.limits.link_usage.count(key, usage, node.wall.monotonic(), record_use):
        return
    publish_link_use(visit, "download", visit.path)


def publish_link_use(
    visit: LinkVisit, action: Literal["download", "hand_in"], path: TreePath
) -> None:
    """Publish an event about the use of a link."""
    used = LinkUsed(visit.key.key_id, visit.key.label, action, path)
    publish_event(visit.call.node, LINKS_USED, LinksUsed((used,)))
