"""Keeps a client from using a node that is too old (`wire.protocol`).

    the first request    the check
    -----------------    ---------
    only reads           asks for the number in a header, which costs no round trip. If the
                         response has none, ``/system/health`` decides before the caller sees it
    may write, or is     ``/system/health`` decides before the request is sent
    a stream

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

HEALTH_PATH: Final = "/system/health"
ASK_FOR_NUMBER: Final = {PROTOCOL_HEADER: str(PROTOCOL)}
_MAX_DIGITS: Final = 9


class _Health(msgspec.Struct, frozen=True):
    """The part of ``GET /system/health`` that every version sends."""

    version: str


class _Node(Protocol):
    """The part of `remote.connection.Connection` that the check uses."""

    @property
    def current_address(self) -> str: ...

    async def look(
        self, path: str, *, deadline_s: float, fields: Mapping[str, str] | None = None
    ) -> tuple[bytes, Mapping[str, str]]: ...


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
        is_read = request.method in {"GET", "HEAD"} or request.path == "/sync/diff"
        # Many unread streams would leave no connection for asking afterwards.
        if is_read and not request.is_stream:
            return ASK_FOR_NUMBER
        await self._check_health()
        return {}

    async def after_response(self, status: int, headers: Mapping[str, str]) -> None:
        """Check the node by the response to a request that has asked for the number."""
        if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            return  # perhaps from a proxy; the request fails anyway
        if states_supported_number(headers):
            self._checked_address = self._node.current_address
        else:
            await self._check_health()

    async def _check_health(self) -> None:
        with suppress(BadRequestError, DeniedError, NotFoundError, UnauthorizedError):
            body, headers = await self._node.look(
                HEALTH_PATH, deadline_s=CALL_TIMEOUT_S, fields=ASK_FOR_NUMBER
            )
            if (version := find_old_version(body, headers)) is not None:
                raise too_old_error(self._node.current_address, version)
        self._checked_address = self._node.current_address


def states_supported_number(headers: Mapping[str, str]) -> bool:
    """Whether the headers of a response prove that the node is supported."""
    number = _stated_number(headers)
    return number > 0 and is_supported(number, version="")


def find_old_version(health: bytes, headers: Mapping[str, str]) -> str | None:
    """Return the version in a response from `HEALTH_PATH`, if it is that of a too old node."""
    try:
        version = msgspec.json.decode(health, type=_Health).version
    except DECODE_ERRORS:
        return None
    return None if is_supported(_stated_number(headers), version) else version


def _stated_number(headers: Mapping[str, str]) -> int:
    """Return the number in a response's header, or 0."""
    number = headers.get(PROTOCOL_HEADER, "")[:_MAX_DIGITS]
    return int(number) if number.isdecimal() else 0
