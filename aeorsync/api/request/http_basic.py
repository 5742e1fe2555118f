"""Reads HTTP Basic, as `curl -u :$KEY` sends it: any user name, and a bearer as password.

Some programs send a password only after they were asked for one. Browsers would then open a login
window over the console, so they are not asked. A browser that got the password all the same adds
it to every request, also for pages of others; `api.request.session_cookies` sees to that.

WebDAV clients know nothing but passwords, and some call themselves what browsers do. So below
`DAV` everybody is asked for one, and for nothing else. Pages of other origins may send it there:
what they could change needs a method for which browsers first ask the node (`api.web.cors`).
"""

import binascii
from typing import Final

from starlette.types import Scope

from aeorsync.errors import UnauthorizedError

DAV: Final = b"/dav/"
"""How the paths of WebDAV begin."""
_TOKEN: Final = (b"www-authenticate", b"Bearer")
_PASSWORD: Final = (b"www-authenticate", b'Basic realm="aeorsync"')
_BROWSER: Final = b"mozilla/"
"""How all browsers begin their name."""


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
        raise UnauthorizedError("HTTP Basic needs an API key as password; the user name is free")
    return password.decode("latin-1")


def challenges(scope: Scope) -> list[tuple[bytes, bytes]]:
    """Return the headers of a refusal that say by what a caller can prove who it is."""
    if scope["raw_path"].startswith(DAV):
        return [_PASSWORD]
    agents = [value for name, value in scope["headers"] if name == b"user-agent"]
    is_browser = any(agent.lower().startswith(_BROWSER) for agent in agents)
    return [_TOKEN] if is_browser else [_TOKEN, _PASSWORD]
