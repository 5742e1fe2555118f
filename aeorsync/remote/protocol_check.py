"""Keeps a client from using a node that is too old (`wire.protocol`).

    the first request    the check
    -----------------    ---------
    only reads           asks for the number in a header, which costs no round trip. If the
                         response has none, the node's version decides before the caller sees it
    may write            the node's version decides before the request is sent

A server that states no version is not an aeorsync node. The request then reports what is wrong.
"""

from collections.abc import Mapping
from contextlib import suppress
from http import HTTPStatus
from typing import Final, Protocol

import msgspec

from aeorsync.errors import (
    DECODE_ERRORS,
    BadRequestError,
    DeniedError,
    NotFoundError,
    UnauthorizedError,
)
from aeorsync.remote.messages import CALL_TIMEOUT_S, Request
from aeorsync.wire.headers import PROTOCOL_HEADER
from aeorsync.wire.protocol import PROTOCOL, is_supported, too_old_error

_NOT_A_NODE: Final = (
    BadRequestError,
    DeniedError,
    NotFoundError,
    UnauthorizedError,
    *DECODE_ERRORS,
)
_MAX_DIGITS: Final = 9


class _Health(msgspec.Struct, frozen=True):
    """The part of ``GET /system/health`` that every version sends."""

    version: str


class _Node(Protocol):
    """The part of `remote.connection.Connection` that the check uses."""

    @property
    def current_address(self) -> str: ...

    async def look(self, path: str, *, deadline_s: float) -> tuple[bytes, str | None]: ...


class ProtocolCheck:
    """The check of one connection. A roaming connection repeats it at each new address.

    The methods raise `TooOldError`, or `UnavailableError` if the node does not respond.
    """

    def __init__(self, node: _Node) -> None:
        self._node = node
        self._checked_address: str | None = None

    @property
    def is_due(self) -> bool:
        """Whether the node in use has not passed the check yet."""
        return self._checked_address != self._node.current_address

    async def before_request(self, request: Request) -> dict[str, str]:
        """Check the node now, or return the headers with which the request asks for the number."""
        if request.method in {"GET", "HEAD"} or request.path == "/sync/diff":
            return {PROTOCOL_HEADER: str(PROTOCOL)}
        await self._check_version()
        return {}

    async def after_response(self, status: int, headers: Mapping[str, str]) -> None:
        """Check the node by the response to a request that has asked for the number."""
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return  # perhaps from a proxy; the request fails anyway
        number = headers.get(PROTOCOL_HEADER, "")[:_MAX_DIGITS]
        if number.isdecimal() and is_supported(int(number), ""):
            self._checked_address = self._node.current_address
        else:
            await self._check_version()

    async def _check_version(self) -> None:
        with suppress(*_NOT_A_NODE):
            body, _ = await self._node.look("/system/health", deadline_s=CALL_TIMEOUT_S)
            version = msgspec.json.decode(body, type=_Health).version
            if not is_supported(0, version):
                raise too_old_error(self._node.current_address, version)
        self._checked_address = self._node.current_address
