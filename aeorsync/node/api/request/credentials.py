"""Extracts credentials from a request. `api.request.authenticator` verifies them.

*A browser* that is signed in to the console sends a cookie with its login session token
(`core.auth.refresh_tokens`). Scripts cannot read the cookie (``HttpOnly``). Its name includes the
port, because cookies are not scoped by port. Browsers send cookies automatically, so the cookie is
accepted only if no other site triggered the request:

    another site                  ``SameSite=Strict``: the browser sends no cookie
    another port of this host     browsers treat it as the same site and send the cookie, but
                                  ``Sec-Fetch-Site`` or ``Origin`` reveals the difference
    this node's own files         opened in a sandbox, which counts as another site

*A program* may use HTTP Basic, as `curl -u :$KEY` does, with any user name and a bearer token as
the password. Some programs send it only after a challenge. Browsers receive no Basic challenge,
because they would show a login dialog over the console. A browser that has the password anyway
adds it to every request, so Basic credentials are checked like a cookie.

*WebDAV clients* support only passwords, and some use a browser's user agent. Under `DAV_PREFIX`,
every client therefore receives only the Basic challenge. Pages of other origins may send the
password there, because every write uses a method that requires a CORS preflight (`api.web.cors`).

*Another node* sends its id, its run id and the serial number of its certificate.
"""

import binascii
import re
from typing import Final
from urllib.parse import SplitResult, urlsplit

from starlette.types import Scope

from aeorsync.core.addresses import SCHEME_PORTS, is_loopback
from aeorsync.core.auth.serials import parse_serial
from aeorsync.errors import BadRequestError, DeniedError, UnauthorizedError
from aeorsync.node.api.state.own_addresses import OwnAddresses
from aeorsync.node.api.web.raw_headers import header_values
from aeorsync.wire.headers import CERTIFICATE_HEADER, FROM_HEADER, RUN_HEADER, RawHeaders

COOKIE_LIFETIME_S: Final = 400 * 86_400
"""The maximum cookie lifetime that browsers allow. The node decides when the session ends."""
_SAFE_METHODS: Final = ("GET", "HEAD")
_NAVIGATION_DESTINATION: Final = b"document"
"""Fetch destination of a top-level navigation: a link, a bookmark or the address bar."""
_ACTIVE_DESTINATIONS: Final = frozenset(
    {b"script", b"style", b"worker", b"sharedworker", b"serviceworker", b"audioworklet"}
)
"""Fetch destinations that run with a page's privileges. Stored files must never be loaded this
way. The console's own assets need no authentication."""


DAV_PREFIX: Final = b"/dav/"
"""The prefix of WebDAV paths."""
DAV_PREFIXES: Final = (DAV_PREFIX, b"/remote.php/")
"""That prefix, and the one under which `adapters.nextcloud` presents the same operations."""
SHORT_APP_PREFIX: Final = b"/remote.php/webdav"
EXPANDED_APP_PREFIX: Final = b"/remote.php/dav/files/@"
"""The adapter's address without a user name, and the address that it is routed as."""
_BEARER_CHALLENGE: Final = (b"www-authenticate", b"Bearer")
_BASIC_CHALLENGE: Final = (b"www-authenticate", b'Basic realm="aeorsync"')
_BROWSER_AGENT_PREFIX: Final = b"mozilla/"
"""The prefix of every browser's user agent."""


MAX_HOSTS = 50
_HOST = re.compile(r"(?:\[([0-9A-Fa-f:.]{2,45})\]|([\w.-]{1,253}))(?::[0-9]*)?\Z", re.ASCII)
_FROM_HEADER_NAME = FROM_HEADER.lower().encode()
_RUN_HEADER_NAME = RUN_HEADER.lower().encode()
_CERTIFICATE_HEADER_NAME = CERTIFICATE_HEADER.lower().encode()
_RUN_ID_PATTERN = re.compile(r"[0-9a-f]{1,16}\Z")
_MAX_NODE_ID_DIGITS = len(str(1 << 63))


def format_cookie(scope: Scope, token: str) -> str:
    """Return the ``Set-Cookie`` value that stores a token. An empty token clears the cookie."""
    name, lifetime = _cookie_name(scope), COOKIE_LIFETIME_S if token else 0
    secure = "; Secure" if _scheme(scope) == "https" else ""
    return f"{name}={token}; Path=/; Max-Age={lifetime}; HttpOnly; SameSite=Strict{secure}"


def find_cookie_token(scope: Scope) -> str | None:
    """Return the token in the cookie of a request; None if there is none."""
    for value in header_values(scope, b"cookie"):
        start = f"{_cookie_name(scope)}=".encode()
        for part in value.split(b";"):
            if part.strip().startswith(start):
                return part.strip()[len(start) :].decode("latin-1") or None
    return None


def require_same_origin(scope: Scope, *, or_program: bool = False) -> None:
    """Reject a request with a cookie if a page other than the console may have sent it.

    With ``or_program``, requests that come from no page at all are also allowed.
    """
    if scope["method"] not in _SAFE_METHODS:
        is_own = _is_same_origin_request(scope)
        if not is_own and not (or_program and is_own is None):
            raise _cross_origin_error()
        return
    reject_active_content(scope)
    use = dict(scope["headers"]).get(b"sec-fetch-dest", b"")
    if _is_same_origin_request(scope) is False and use != _NAVIGATION_DESTINATION:
        raise _session_not_valid_error()


def reject_active_content(scope: Scope) -> None:
    """Reject a request that loads a file as an active part of a page, such as a script."""
    if dict(scope["headers"]).get(b"sec-fetch-dest", b"") in _ACTIVE_DESTINATIONS:
        raise _session_not_valid_error()


def reject_cross_origin(scope: Scope) -> None:
    """Reject a sign-in or sign-out triggered by another site. Programs are not restricted."""
    if scope["method"] not in _SAFE_METHODS and _is_same_origin_request(scope) is False:
        raise _cross_origin_error()


def _session_not_valid_error() -> UnauthorizedError:
    return UnauthorizedError("the console session is not valid for this request")


def _cross_origin_error() -> DeniedError:
    return DeniedError(
        "this request did not come from the console of this node; a reverse proxy must "
        "forward the Host header"
    )


def base_url(scope: Scope) -> str:
    """Return the URL at which the browser reaches this node, without a trailing slash."""
    host = dict(scope["headers"]).get(b"host", b"").decode("latin-1")
    return f"{_scheme(scope)}://{host}"


def client_address(scope: Scope) -> str:
    """Return the address of the client, as reported by any trusted proxy."""
    address, _ = scope.get("client") or ("unknown", 0)
    return str(address)


def reject_untrusted_proxy(scope: Scope, addresses: OwnAddresses) -> None:
    """Reject a sign-in through an HTTPS proxy that is not trusted, and record it for the status.

    Anyone can send the header, so the advice is conditional.
    """
    if _scheme(scope) != "https" and (b"x-forwarded-proto", b"https") in scope["headers"]:
        proxy = client_address(scope).removeprefix("::ffff:")
        addresses.untrusted_proxy = (
            f"a sign-in through a proxy at {proxy} was refused. If that proxy is yours, start the "
            f"node with --trusted-proxies {proxy}"
        )
        raise DeniedError(addresses.untrusted_proxy)


def require_encryption(scope: Scope, addresses: OwnAddresses) -> None:
    """Reject a request with a password that has crossed a network unencrypted."""
    # In a container, a request for localhost comes from another address.
    url = _split_url(base_url(scope).encode("latin-1"))
    hosts = client_address(scope).removeprefix("::ffff:"), (url and url.hostname) or ""
    if _scheme(scope) != "https" and not any(map(is_loopback, hosts)):
        reject_untrusted_proxy(scope, addresses)
        raise DeniedError(
            "passwords need an encrypted connection; use an invitation code, or start the node "
            "with --tls auto"
        )


def _is_same_origin_request(scope: Scope) -> bool | None:
    """Whether a page of this node sent the request; None if no page did, or the browser is old."""
    fields = dict(scope["headers"])
    site: bytes | None = fields.get(b"sec-fetch-site")
    if site is not None:
        return None if site == b"none" else site == b"same-origin"
    origin = fields.get(b"origin")
    if origin is None:
        return None
    return _is_same_origin(_split_url(origin), _split_url(b"//" + fields.get(b"host", b"")))


def _is_same_origin(origin: SplitResult | None, host: SplitResult | None) -> bool:
    if origin is None or host is None or not origin.hostname:
        return False
    default_port = SCHEME_PORTS.get(origin.scheme)
    return (origin.hostname, origin.port or default_port) == (
        host.hostname,
        host.port or default_port,
    )


def _split_url(url: bytes) -> SplitResult | None:
    try:
        parts = urlsplit(url.decode("latin-1"))
        _ = parts.port
    except ValueError:
        return None
    return parts


def _scheme(scope: Scope) -> str:
    """Return the scheme of the URL that the browser requested, as reported by any proxy."""
    scheme: str = scope.get("scheme", "http")
    return scheme


def _cookie_name(scope: Scope) -> str:
    parts = _split_url(b"//" + dict(scope["headers"]).get(b"host", b""))
    port = None if parts is None else parts.port
    prefix = "__Host-" if _scheme(scope) == "https" else ""
    return f"{prefix}aeorsync-{port}" if port else f"{prefix}aeorsync"


def read_password(credentials: bytes) -> str:
    """Return the password in an ``Authorization`` field, without the word ``Basic``.

    The user name may have any characters but a colon, in any encoding.
    """
    try:
        text = binascii.a2b_base64(credentials.strip(), strict_mode=True)
    except binascii.Error:
        text = b""
    password = text.partition(b":")[2]
    if not password:
        raise UnauthorizedError(
            "HTTP Basic authentication requires an API key as the password; the user name is "
            "ignored"
        )
    return password.decode("latin-1")


def auth_challenges(scope: Scope) -> RawHeaders:
    """Return the ``WWW-Authenticate`` headers for a 401 response."""
    if scope["raw_path"].startswith(DAV_PREFIXES):
        return [_BASIC_CHALLENGE]
    agents = header_values(scope, b"user-agent")
    is_browser = any(agent.lower().startswith(_BROWSER_AGENT_PREFIX) for agent in agents)
    return [_BEARER_CHALLENGE] if is_browser else [_BEARER_CHALLENGE, _BASIC_CHALLENGE]


def is_forwarded(scope: Scope) -> bool:
    """Whether another process forwarded a request to this one (`api.forwarding`)."""
    return "is_forwarded" in scope


def caller_node_id(scope: Scope) -> int | None:
    """Return the node id of the caller, or None if it sent none."""
    for value in header_values(scope, _FROM_HEADER_NAME):
        return parse_id(value.decode("latin-1"))
    return None


def caller_run_id(scope: Scope) -> int | None:
    """Return the run id of the calling node, or None if it sent none."""
    for value in header_values(scope, _RUN_HEADER_NAME):
        text = value.decode("latin-1")
        if not _RUN_ID_PATTERN.match(text):
            raise BadRequestError("a run id must be 1 to 16 hex digits")
        return int(text, 16)
    return None


def caller_certificate(scope: Scope) -> int | None:
    """Return the serial number of the caller's certificate, or None if it sent none."""
    for value in header_values(scope, _CERTIFICATE_HEADER_NAME):
        return parse_serial(value.decode("latin-1"))
    return None


def record_host(scope: Scope, seen_hosts: set[str]) -> None:
    """Record the host name or address that a request used, up to `MAX_HOSTS` hosts."""
    hosts = iter(header_values(scope, b"host"))
    host = _HOST.match(next(hosts, b"").decode("latin-1"))
    if host and len(seen_hosts) < MAX_HOSTS:
        seen_hosts.add((host[1] or host[2]).lower())


def parse_id(text: str) -> int:
    """Parse a node id, raising `BadRequestError` if it is invalid."""
    if (
        not (text.isascii() and text.isdigit())
        or len(text) > _MAX_NODE_ID_DIGITS
        or not 0 < int(text) < 1 << 63
    ):
        raise BadRequestError("a node id must be a number")
    return int(text)
