"""Streams a request to another process of the same node, and streams the response back."""

import re
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from string import punctuation
from typing import Final, cast
from urllib.parse import quote

import httpx

from aeorsync.errors import UnavailableError
from aeorsync.remote.liveness import LivenessTimeouts
from aeorsync.remote.messages import CONNECT_TIMEOUT_S
from aeorsync.remote.pool import ConnectionPool
from aeorsync.remote.trust import MemberTrust, system_trust
from aeorsync.runtime.log import get_logger

_POOL_SIZE: Final = 1 << 16
"""Maximum concurrent requests. It is effectively unlimited, as the other process has limits."""
_KEEP_ALIVE_S: Final = 60.0
_IDLE_S: Final = 600.0
_LIVENESS_TIMEOUTS: Final = LivenessTimeouts(reused_s=_IDLE_S, first_s=_IDLE_S)
"""Disables liveness checks, because a process that has exited is soon replaced."""
_UNFORWARDED_HEADERS: Final = frozenset(
    {b"connection", b"keep-alive", b"transfer-encoding", b"expect", b"upgrade", b"date", b"server"}
)
"""Hop-by-hop headers, and headers that each server adds itself."""
_DOT_SEGMENTS: Final = re.compile(r"(?<=/)\.\.?(?=/|\Z)")
_NO_TLS: Final = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
Fields = Sequence[tuple[bytes, bytes]]
log = get_logger(__name__)


class Forwarder:
    """Connections to another process, bound to one event loop. Call `close` when done."""

    def __init__(self, trust: Callable[[], ssl.SSLContext | MemberTrust] = system_trust) -> None:
        self._trust = trust
        self._client: httpx.AsyncClient | None = None
        self._address = ""
        self._is_unreachable = False

    async def close(self) -> None:
        """Close all connections."""
        client, self._client = self._client, None
        if client is not None:
            await client.aclose()

    @asynccontextmanager
    async def send(
        self, address: str, method: str, path: bytes, fields: Fields, body: AsyncIterator[bytes]
    ) -> AsyncIterator[tuple[int, Fields, AsyncIterator[bytes]]]:
        """Send a request and yield the status, headers and body stream of its response.

        ``path`` (with its query) and ``fields`` are forwarded unchanged. Raises UnavailableError
        if the process does not respond.
        """
        request = httpx.Request(
            method,
            httpx.URL(address).copy_with(raw_path=_escape_path(path)),
            headers=_forwardable_headers(fields),
            content=body if _has_body(fields) else None,
            extensions={"timeout": httpx.Timeout(_IDLE_S, connect=CONNECT_TIMEOUT_S).as_dict()},
        )
        try:
            response = await (await self._get_client(address)).send(request, stream=True)
        except httpx.TransportError as error:
            if not self._is_unreachable:  # log once, not for every request
                self._is_unreachable = True
                log.warning("the leader does not respond", url=address, reason=str(error))
            raise UnavailableError(
                "the leader process of this node does not respond; another process will take "
                "over soon"
            ) from error
        self._is_unreachable = False
        try:
            raw = cast("Fields", response.headers.raw)
            yield response.status_code, _forwardable_headers(raw), response.aiter_raw()
        except httpx.TransportError as error:
            raise UnavailableError("the leader process of this node has exited") from error
        finally:
            await response.aclose()

    async def _get_client(self, address: str) -> httpx.AsyncClient:
        if self._client is None or self._address != address:
            await self.close()
            trust = self._trust() if address.startswith("https:") else _NO_TLS
            self._address = address
            self._client = httpx.AsyncClient(
                transport=ConnectionPool(trust, _POOL_SIZE, _KEEP_ALIVE_S, _LIVENESS_TIMEOUTS),
                trust_env=False,
            )
        return self._client


def _escape_path(path: bytes) -> bytes:
    """Return a path and query, escaped so that httpx does not modify them."""
    text = quote(path, safe=punctuation)
    route, mark, query = text.partition("?")
    return (_DOT_SEGMENTS.sub(lambda dots: "%2E" * len(dots[0]), route) + mark + query).encode()


def _forwardable_headers(fields: Fields) -> Fields:
    return [(name, value) for name, value in fields if name.lower() not in _UNFORWARDED_HEADERS]


def _has_body(fields: Fields) -> bool:
    names = {name.lower(): value for name, value in fields}
    return b"transfer-encoding" in names or names.get(b"content-length", b"0") != b"0"
