"""Refuses ambiguous request heads, which a proxy and this server could read in different ways.

If a proxy in front of the server finds another host, or another end of the body, a client could
smuggle a request past the proxy (RFC 9112, 3.2 and 6.1).
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from aeorsync.errors import BadRequestError

OLD: Final = "1.0"
"""The version of HTTP that has neither chunks nor ``100 Continue``."""
_OF_PROXIES: Final = frozenset({b"x-forwarded-for", b"forwarded", b"via"})
_HOST: Final = re.compile(
    rb"(?:\[[0-9A-Za-z:.%_~-]+\]|[^\x00-\x20\x7f\[\]/?#@:,\\]*)(?::[0-9]*)?\Z"
)


@dataclass(frozen=True, slots=True)
class Refusal:
    """The error answer that a connection gets before it is closed."""

    status: int
    code: str
    text: str


def _bad(text: str) -> Refusal:
    return Refusal(400, BadRequestError.code, text)


_NO_HOST: Final = _bad("the request has no Host field")
_HOSTS: Final = _bad("the request has several Host fields")
_BAD_HOST: Final = _bad("the Host field is no host with or without a port")
_CODED: Final = _bad("no transfer coding is understood but chunked")
_OLD_CODED: Final = _bad("HTTP/1.0 has no transfer codings; send Content-Length, or use HTTP/1.1")


def fault(version: str, fields: Iterable[tuple[bytes, bytes]]) -> Refusal | None:
    """Return why a head, with its names in lower case, is refused; None when it is valid."""
    hosts = []
    for name, value in fields:
        if name == b"host":
            hosts.append(value)
        elif name == b"transfer-encoding":
            if version == OLD:
                return _OLD_CODED
            if value.strip(b" \t").lower() != b"chunked":
                return _CODED
    if len(hosts) > 1:
        return _HOSTS
    if not hosts:
        return None if version == OLD else _NO_HOST
    return None if _HOST.match(hosts[0].strip(b" \t")) else _BAD_HOST


def is_forwarded(fields: Iterable[tuple[bytes, bytes]]) -> bool:
    """Whether a request says that it came through a proxy."""
    return any(name in _OF_PROXIES for name, _ in fields)


def framing(fields: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return the header field that states the length of the body; empty without a body."""
    for name, value in fields:
        if name == b"transfer-encoding" or (name == b"content-length" and value.strip(b"0 \t")):
            return b"%b: %b" % (name, value)
    return b""


def length(fields: Iterable[tuple[bytes, bytes]]) -> int:
    """Return the length of the body that a valid head states; 0 if it states none."""
    return next((int(value) for name, value in fields if name == b"content-length"), 0)
