"""Reads from the headers of a request which node sent it, in which run, with which certificate."""

import re

from starlette.types import Scope

from aeorsync.core.auth.serials import parse_serial
from aeorsync.errors import BadRequestError
from aeorsync.wire.headers import CERTIFICATE_HEADER, FROM_HEADER, RUN_HEADER

MAX_HOSTS = 50
_HOST = re.compile(r"(?:\[([0-9A-Fa-f:.]{2,45})\]|([\w.-]{1,253}))(?::[0-9]*)?\Z", re.ASCII)
_FROM = FROM_HEADER.lower().encode()
_RUN = RUN_HEADER.lower().encode()
_CERTIFICATE = CERTIFICATE_HEADER.lower().encode()
_RUN_FORM = re.compile(r"[0-9a-f]{1,16}\Z")
_MAX_ID = len(str(1 << 63))


def caller_id(scope: Scope) -> int | None:
    """Return the node id of the caller; None for a client that states none."""
    for name, value in scope["headers"]:
        if name == _FROM:
            return parse_id(value.decode("latin-1"))
    return None


def caller_run(scope: Scope) -> int | None:
    """Return the run of the calling node; None for a client that states none."""
    for name, value in scope["headers"]:
        if name == _RUN:
            text = value.decode("latin-1")
            if not _RUN_FORM.match(text):
                raise BadRequestError("a run is 1 to 16 hex digits")
            return int(text, 16)
    return None


def caller_certificate(scope: Scope) -> int | None:
    """Return the serial of the caller's certificate; None for a caller that states none."""
    for name, value in scope["headers"]:
        if name == _CERTIFICATE:
            return parse_serial(value.decode("latin-1"))
    return None


def note_host(scope: Scope, called: set[str]) -> None:
    """Add the name or address by which a request came to those known; at most `MAX_HOSTS`."""
    hosts = (value for name, value in scope["headers"] if name == b"host")
    host = _HOST.match(next(hosts, b"").decode("latin-1"))
    if host and len(called) < MAX_HOSTS:
        called.add((host[1] or host[2]).lower())


def parse_id(text: str) -> int:
    """Return the node id that ``text`` spells, or refuse it."""
    if (
        not (text.isascii() and text.isdigit())
        or len(text) > _MAX_ID
        or not 0 < int(text) < 1 << 63
    ):
        raise BadRequestError("a node id is a number")
    return int(text)
