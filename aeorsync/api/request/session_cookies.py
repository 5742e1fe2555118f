"""Reads and writes the cookie of a browser that is signed in to the console.

The cookie holds the token of a login session (`core.auth.refresh_tokens`), and no script can read
it (``HttpOnly``). Browsers send cookies by themselves, so a request with one counts only if no
other site made the browser send it:

    another site                  ``SameSite=Strict``: the browser sends no cookie
    another port of this host     the same site to browsers, which then send the cookie; but
                                  ``Sec-Fetch-Site`` or ``Origin`` tell
    this node's own files         opened in a sandbox, which is another site

Cookies ignore ports, so the name of a cookie has the port that the browser asked for.
"""

from typing import Final
from urllib.parse import SplitResult, urlsplit

from starlette.types import Scope

from aeorsync.errors import DeniedError, UnauthorizedError

LIFE_S: Final = 400 * 86_400
"""As long as browsers keep a cookie at most. The node decides when the session ends."""
_SAFE: Final = ("GET", "HEAD")
_VISIT: Final = b"document"
"""What a person opens as a page of its own: by a link, a bookmark or the address bar."""
_PARTS: Final = frozenset(
    {b"script", b"style", b"worker", b"sharedworker", b"serviceworker", b"audioworklet"}
)
"""What acts with the rights of a page. The console's own are open; files must never be that."""
_PORTS: Final = {"http": 80, "https": 443}


def print_cookie(scope: Scope, token: str) -> str:
    """Return the ``Set-Cookie`` header that keeps a token; an empty token ends the cookie."""
    name, life = _name(scope), LIFE_S if token else 0
    secure = "; Secure" if _scheme(scope) == "https" else ""
    return f"{name}={token}; Path=/; Max-Age={life}; HttpOnly; SameSite=Strict{secure}"


def find_token(scope: Scope) -> str | None:
    """Return the token in the cookie of a request; None if there is none."""
    for field, value in scope["headers"]:
        if field == b"cookie":
            start = f"{_name(scope)}=".encode()
            for part in value.split(b";"):
                if part.strip().startswith(start):
                    return part.strip()[len(start) :].decode("latin-1") or None
    return None


def require_own_page(scope: Scope, *, or_program: bool = False) -> None:
    """Refuse a request with a cookie that another page than the console may have caused.

    With ``or_program`` it may also come from a program, which has no page.
    """
    if scope["method"] not in _SAFE:
        is_own = _is_own(scope)
        if not is_own and not (or_program and is_own is None):
            raise _refusal()
        return
    refuse_parts(scope)
    use = dict(scope["headers"]).get(b"sec-fetch-dest", b"")
    if _is_own(scope) is False and use != _VISIT:
        raise _not_for_this()


def refuse_parts(scope: Scope) -> None:
    """Refuse to make a file a part of a page, such as a script."""
    if dict(scope["headers"]).get(b"sec-fetch-dest", b"") in _PARTS:
        raise _not_for_this()


def refuse_other_pages(scope: Scope) -> None:
    """Refuse what signs a browser in or out for another site; programs sign in as they like."""
    if scope["method"] not in _SAFE and _is_own(scope) is False:
        raise _refusal()


def _not_for_this() -> UnauthorizedError:
    return UnauthorizedError("the session of the console is not for this")


def _refusal() -> DeniedError:
    return DeniedError(
        "this request did not come from the console of this node; a proxy between them has to pass"
        " on the Host field"
    )


def base_url(scope: Scope) -> str:
    """Return the URL at which the browser reaches this node, without a slash at its end."""
    host = dict(scope["headers"]).get(b"host", b"").decode("latin-1")
    return f"{_scheme(scope)}://{host}"


def _is_own(scope: Scope) -> bool | None:
    """Whether a page of this node sent the request; None if no page did, or the browser is old."""
    fields = dict(scope["headers"])
    site: bytes | None = fields.get(b"sec-fetch-site")
    if site is not None:
        return None if site == b"none" else site == b"same-origin"
    origin = fields.get(b"origin")
    if origin is None:
        return None
    return _is_same(_split(origin), _split(b"//" + fields.get(b"host", b"")))


def _is_same(origin: SplitResult | None, host: SplitResult | None) -> bool:
    if origin is None or host is None or not origin.hostname:
        return False
    usual = _PORTS.get(origin.scheme)
    return (origin.hostname, origin.port or usual) == (host.hostname, host.port or usual)


def _split(url: bytes) -> SplitResult | None:
    try:
        parts = urlsplit(url.decode("latin-1"))
        _ = parts.port
    except ValueError:
        return None
    return parts


def _scheme(scope: Scope) -> str:
    """Return the scheme of the URL that the browser asked for, as far as proxies tell."""
    scheme: str = scope.get("scheme", "http")
    return scheme


def _name(scope: Scope) -> str:
    parts = _split(b"//" + dict(scope["headers"]).get(b"host", b""))
    port = None if parts is None else parts.port
    prefix = "__Host-" if _scheme(scope) == "https" else ""
    return f"{prefix}aeorsync-{port}" if port else f"{prefix}aeorsync"
