"""Sends JSON requests to a server and retries them when the connection fails.

The client retries with exponential backoff while the server is unreachable or reports that it is
temporarily unavailable. It retries only if the server has responded before. Such a server is
probably restarting, whereas a wrong address should fail immediately. Every write is safe to retry,
because the server deduplicates them (`wire.headers.REQUEST_ID_HEADER`).

    error                            retried
    -----                            -------
    UnavailableError                 if the server has responded before
    ResponseTimeoutError             like UnavailableError, but the time without a response counts
                                     toward the retry timeout
    StaleError, RateLimitedError     always, because nothing was done
    UnexpectedResponseError,         never (see `remote.messages` for the rule)
    UntrustedError, DiskFullError,
    all others

If the server sends a retry delay, the client waits that long, up to `RETRY_TIMEOUT_S`.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final, Self
from urllib.parse import quote, urlencode

import msgspec
from msgspec.structs import replace

from aeorsync.client.readings import current_reading
from aeorsync.core.replication.consistency import parse_level
from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    BusyError,
    RateLimitedError,
    ResponseTimeoutError,
    StaleError,
    TooLargeError,
    UnavailableError,
)
from aeorsync.remote.address_cache import Roaming
from aeorsync.remote.authority_file import load_client_trust
from aeorsync.remote.bandwidth import BandwidthLimit, LimitedConnection
from aeorsync.remote.connection import Connection
from aeorsync.remote.messages import (
    CALL_TIMEOUT_S,
    Request,
    mark_as_retry,
    request_id_header,
    undecodable_response_error,
)
from aeorsync.runtime import randomness
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.wire.headers import CONSISTENCY_HEADER, READ_CONSISTENCY_HEADER, READING_HEADER
from aeorsync.wire.limits import MIB

LONG_TIMEOUT_S: Final = 600.0
"""Timeout in seconds for a request that processes a whole tree."""
MAX_RESPONSE_SIZE: Final = 128 * MIB
"""Maximum size of a JSON response. A diff page may list all chunks of a huge file."""
FIRST_PAUSE_S: Final = 0.15
MAX_PAUSE_S: Final = 7.5
_READ_METHODS: Final = frozenset({"GET", "HEAD"})
IDEMPOTENT_METHODS: Final = frozenset({"GET", "HEAD", "PUT", "DELETE"})

Query = Mapping[str, str | int | bool | None]
Consistency = str | int
"""The number of nodes that must store a change before a call returns.

The value is ``eventual``, ``quorum``, ``strong`` or a number of other nodes. With any value except
``eventual``, reads return the state of a majority of the nodes."""

RETRY_TIMEOUT_S: Final = 20.0
"""Retry timeout in seconds for a server that has responded before."""
_MAX_CONNECTIONS: Final = 16


class Call(msgspec.Struct, frozen=True):
    """One API call.

    Attributes:
        method: HTTP method.
        path: Percent-encoded path (see `url_path`), without a query string.
        query: Query parameters. None values are omitted.
        body: Request body, sent as JSON, or None for no body.
        headers: Additional request headers.
        may_repeat: Whether the call is safe to retry. None means only if the HTTP method is
            idempotent.
        deadline_s: Timeout in seconds for receiving the whole response.
    """

    method: str
    path: str
    query: Query | None = None
    body: object = None
    headers: Mapping[str, str] | None = None
    may_repeat: bool | None = None
    deadline_s: float = CALL_TIMEOUT_S

    @property
    def is_repeatable(self) -> bool:
        """Whether the call is safe to retry."""
        return self.method in IDEMPOTENT_METHODS if self.may_repeat is None else self.may_repeat

    def request(self, consistency: Consistency | None = None) -> Request:
        """Return the HTTP request of this call."""
        body = b"" if self.body is None else msgspec.json.encode(self.body)
        extra_headers = {} if self.method in _READ_METHODS else request_id_header()
        extra_headers |= call_consistency_headers(consistency)
        fields = {"Accept": "application/json", **extra_headers, **(self.headers or {})}
        if body:
            fields.setdefault("Content-Type", "application/json")
        return Request(
            method=self.method,
            path=self.path + format_query(self.query or {}),
            body=body,
            headers=fields,
            may_repeat=self.is_repeatable,
            idle_s=max(CALL_TIMEOUT_S, self.deadline_s),
        )


def consistency_headers(consistency: str | int | None, read: str | None = None) -> dict[str, str]:
    """Return the consistency headers for the given `AsyncClient` arguments.

    Raises:
        BadRequestError: The consistency level is invalid.
    """
    fields = (
        {} if consistency is None else {CONSISTENCY_HEADER: str(parse_level(str(consistency)))}
    )
    return fields if read is None else {**fields, READ_CONSISTENCY_HEADER: read}


def call_consistency_headers(consistency: Consistency | None) -> dict[str, str]:
    """Return the headers that override read and write consistency for one call.

    Raises:
        BadRequestError: The consistency level is invalid.
    """
    if consistency is None:
        return {}
    fields = consistency_headers(consistency)
    return {
        **fields,
        READ_CONSISTENCY_HEADER: "local" if fields[CONSISTENCY_HEADER] == "eventual" else "quorum",
    }


def connect(
    url: str,
    key: str | None,
    authorities: Path | None,
    roaming: Roaming | None = None,
    limit: BandwidthLimit | None = None,
) -> Connection:
    """Return an unopened connection for the given `AsyncClient` arguments.

    Raises:
        BadRequestError: ``url`` is invalid.
        StartupError: ``authorities`` cannot be loaded.
    """
    if not url.lower().startswith(("http://", "https://")):
        raise BadRequestError(f"{url!r} is not a server URL: start it with http:// or https://")
    trust = None if authorities is None else load_client_trust(Path(authorities))
    # A key that was read from a file ends with a line break.
    secret = None if key is None else key.strip()
    if secret is not None and not (secret.isascii() and secret.isprintable()):
        raise BadRequestError(
            "the key contains characters that are not valid in an API key or token"
        )
    get_token = None if secret is None else lambda: secret
    connection = (Connection if limit is None else LimitedConnection)(
        url.rstrip("/"), get_token, trust=trust, size=_MAX_CONNECTIONS, roaming=roaming
    )
    if limit is not None and isinstance(connection, LimitedConnection):
        connection.limit = limit
    connection.require_supported_node()
    return connection


class BaseCalls:
    """Base class of all groups of API calls, which sends requests to one server.

    Args:
        connection: The connection to the server. `close` closes it.
        patience_s: Retry timeout in seconds for a server that has responded before.
    """

    def __init__(self, connection: Connection, patience_s: float) -> None:
        self._connection = connection
        self._retry_timeout_s = patience_s
        self._has_responded = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @property
    def address(self) -> str:
        """Base URL of the server."""
        return self._connection.address

    def with_same_connection[C: BaseCalls](self, kind: type[C]) -> C:
        """Return another group of calls that shares this connection. Close only one of them."""
        other = kind(self._connection, self._retry_timeout_s)
        other._has_responded = self._has_responded  # noqa: SLF001  # an object of the same base class
        return other

    async def close(self) -> None:
        """Close all connections."""
        await self._connection.close()

    async def call(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        query: Query | None = None,
        headers: Mapping[str, str] | None = None,
        deadline_s: float = CALL_TIMEOUT_S,
    ) -> Any:  # noqa: ANN401  # any JSON
        """Send an arbitrary API request and return the decoded JSON response.

        Args:
            method: HTTP method.
            path: Percent-encoded URL path of the endpoint.
            body: Request body, sent as JSON, or None for no body.
            query: Query parameters.
            headers: Additional request headers, such as a different ``Content-Type``.
            deadline_s: Timeout in seconds for receiving the whole response.
        """
        call = Call(method, path, query=query, body=body, headers=headers, deadline_s=deadline_s)
        return await self._request_json(call, Any)

    async def _request_json[T](
        self, call: Call, response_type: type[T], consistency: Consistency | None = None
    ) -> T:
        """Make a call and decode its response as the given type."""
        return self._response_as(await self._request_bytes(call, consistency), response_type)

    async def _request_after_reading[T](
        self, call: Call, response_type: type[T], consistency: Consistency | None = None
    ) -> T:
        """Make a call for which the node first reads content, however long that takes."""
        reading, progress = current_reading(), None
        call = replace(call, headers={**(call.headers or {}), READING_HEADER: reading.id})
        with ExitStack() as stack:
            while True:
                try:
                    return await self._request_json(call, response_type, consistency)
                except BusyError as error:
                    match error.details:
                        case {"read_bytes": int(done), "total_bytes": int(total)}:
                            progress = progress or stack.enter_context(reading.display())
                            progress(done, total)
                        case _:
                            raise
                await asyncio.sleep(FIRST_PAUSE_S)

    async def _request_all_items[T](
        self, call: Call, page_type: type[ItemsPage[T]], consistency: Consistency | None
    ) -> list[T]:
        """Return the items of a call's page, and of all pages after it."""
        items: list[T] = []
        while True:
            page = await self._request_json(call, page_type, consistency)
            items += page.items
            if page.next is None:
                return items
            call = replace(call, query={**(call.query or {}), "after": page.next})

    def _response_as[T](self, response: bytes, response_type: type[T]) -> T:
        try:
            return msgspec.json.decode(response, type=response_type)
        except DECODE_ERRORS as error:
            raise undecodable_response_error(self.address, response, error) from error

    async def _request_bytes(self, call: Call, consistency: Consistency | None = None) -> bytes:
        return await self._send(call.request(consistency), call.deadline_s)

    async def _send(self, request: Request, deadline_s: float) -> bytes:
        """Send a request, retry it if there is no response, and return the response body."""
        is_sent = False

        async def attempt() -> bytes:
            nonlocal is_sent
            call = mark_as_retry(request) if is_sent else request
            is_sent = True
            return await self._read_body(call, deadline_s)

        return await self._with_retries(attempt)

    async def _read_body(self, request: Request, deadline_s: float) -> bytes:
        body = bytearray()
        async with (
            self._connection.deadline(deadline_s),
            self._connection.exchange(request) as response,
        ):
            async for piece in response.pieces:
                body += piece
                if len(body) > MAX_RESPONSE_SIZE:
                    raise TooLargeError(
                        f"the response from {self.address} exceeds {MAX_RESPONSE_SIZE} bytes"
                    )
        return bytes(body)

    async def _request_headers(
        self, call: Call, consistency: Consistency | None = None
    ) -> Mapping[str, str]:
        """Make a call and return the response headers."""
        request = call.request(consistency)

        async def once() -> Mapping[str, str]:
            async with (
                self._connection.deadline(call.deadline_s),
                self._connection.exchange(request) as response,
            ):
                return dict(response.headers)

        return await self._with_retries(once)

    async def _with_retries[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Retry an attempt according to the rules in the module docstring."""
        clock = asyncio.get_running_loop().time
        began, end = clock(), 0.0
        pauses = Backoff()
        while True:
            try:
                result = await attempt()
            except (UnavailableError, StaleError, RateLimitedError) as error:
                pause = pauses.next(error)
                waits_since = began if isinstance(error, ResponseTimeoutError) else clock()
                end = end or waits_since + self._retry_timeout_s
                if clock() + pause > end or not self._should_retry(error):
                    raise
                await asyncio.sleep(pause)
            else:
                self._has_responded = True
                return result

    async def sleep_backoff(self, pauses: Backoff) -> None:
        """Sleep for the next backoff delay before resuming an interrupted operation."""
        await asyncio.sleep(pauses.next())

    def _should_retry(self, error: AeorError) -> bool:
        if isinstance(error, UnavailableError):
            return error.is_transient and self._has_responded
        return error.is_transient


class ItemsPage[T](msgspec.Struct, frozen=True):
    """A list or one page of a list. ``next`` is the cursor for the following page."""

    items: list[T]
    next: str | None = None


class Backoff:
    """The retry delays of one operation."""

    def __init__(self) -> None:
        self._failures = 0

    def next(self, error: AeorError | None = None) -> float:
        """Return the server's retry delay if it is nonzero, or else the next backoff delay."""
        if error is not None and error.retry_after:
            return float(error.retry_after)
        self._failures += 1
        return backoff(self._failures, FIRST_PAUSE_S, MAX_PAUSE_S, randomness.fraction())


def url_path(prefix: str, path: str) -> str:
    """Return the URL path for a path of the tree: ``/files/a%20b`` for ``/files`` and ``/a b``."""
    inner = path.strip("/")
    return f"{prefix}/{quote(inner)}" if inner else prefix


def format_query(query: Query) -> str:
    """Return the query string including ``?``, or an empty string without parameters."""
    given = {name: _format_value(value) for name, value in query.items() if value is not None}
    return f"?{urlencode(given)}" if given else ""


def _format_value(value: str | int | bool) -> str:  # noqa: FBT001
    return str(value).lower() if isinstance(value, bool) else str(value)
