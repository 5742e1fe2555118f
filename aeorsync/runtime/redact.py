"""Makes text safe to show or log: masks secrets, and escapes what would act on a terminal.

Logs contain text from peers, paths and callers. Characters that are not printable (control
characters, escape sequences, bidirectional and zero-width marks, lone surrogates) are written as
escapes, so an event stays on one line and cannot look like another text. Pure; safe from any
thread.
"""

import re
from collections.abc import Mapping
from typing import Final

MASK: Final = "***"
SECRET_NAMES: Final = frozenset(
    {
        "admin_token",
        "api_key",
        "authorization",
        "cluster_auth_token",
        "cluster_token",
        "cookie",
        "join_token",
        "passphrase",
        "password",
        "refresh_token",
        "root_key",
        "secret",
        "signing_key",
        "token",
    }
)
TEXT_MAX: Final = 16_384
DEPTH_MAX: Final = 4
_KEY_MAX: Final = 4096

# API keys, refresh tokens, credentials of a request, and secrets in a URL: the first word stays
# and the secret after it is masked.
_SECRET: Final = re.compile(
    r"""(aeor_[kr]_|(?:basic|bearer)\s+|[?&;#](?:api_key|join_token|refresh_token|sign-in|token)=)[^\s&;"'<>]+""",
    re.IGNORECASE,
)
# The address of a public link: who knows it, is in. Its beginning tells its owner which it is.
_PUBLIC_LINK: Final = re.compile(r"(/s/[0-9A-Za-z]{4})[0-9A-Za-z]{18}(?![0-9A-Za-z])")
# A JWT wherever it stands; its first part is always base64 of '{"'.
_JWT: Final = re.compile(r"eyJ[\w-]+\.[\w-]+\.[\w-]*")


def redact(text: str) -> str:
    """Return ``text`` on one line, masked, escaped and at most ``TEXT_MAX`` characters long."""
    if len(text) > TEXT_MAX:
        text = f"{text[:TEXT_MAX]}..."
    return printable(_JWT.sub(MASK, _PUBLIC_LINK.sub(_masked, _SECRET.sub(_masked, text))))


def shown_key(key: bytes) -> str:
    """Return a key of the tree as a path for people, whatever bytes it holds."""
    return redact("/" + key[:_KEY_MAX].decode("utf-8", "replace").replace("\0", "/"))


def _masked(found: re.Match[str]) -> str:
    # A function, since `sub` prepares a template with a group anew for each text.
    return f"{found[1]}{MASK}"


def printable(text: str) -> str:
    """Return ``text`` on one line, with unprintable characters escaped; masks no secrets."""
    return text if text.isprintable() else "".join(map(_shown, text))


def redact_value(name: str, value: object, depth: int = DEPTH_MAX) -> object:
    """Return ``value`` as plain JSON types without secrets, for the field called ``name``.

    Objects are shown by their ``repr``, so are containers nested deeper than ``depth``.
    """
    if value is None or isinstance(value, bool):
        return value
    if name.lower().replace("-", "_") in SECRET_NAMES:
        return MASK
    if isinstance(value, int | float):
        return value
    if depth and isinstance(value, Mapping):
        return {redact(str(k)): redact_value(str(k), v, depth - 1) for k, v in value.items()}
    if depth and isinstance(value, list | tuple | set | frozenset):
        return [redact_value("", item, depth - 1) for item in value]
    return redact(value if isinstance(value, str) else repr(value))


def _shown(character: str) -> str:
    if character.isprintable():
        return character
    return character.encode("unicode_escape").decode("ascii")
