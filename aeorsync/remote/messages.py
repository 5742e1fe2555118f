"""Defines requests and responses, and converts error responses into this package's errors.

Each status maps to an error that carries the node's own message. The error's `is_transient` says
whether the request should be retried soon. Clients and nodes follow the same rule:

    a broken or timed-out connection           yes
    408, 429, 502, 503, 504                    yes, after their ``Retry-After``
    409 with the code ``STALE``                yes, because nothing was done
    any other status                           no
"""

import re
from collections.abc import AsyncIterator, Callable, Mapping
from http import HTTPStatus
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.regexes import lazy_regex
from aeorsync.errors import (
    DECODE_ERRORS,
    AeorError,
    BadRequestError,
    BusyError,
    ConflictError,
    DeniedError,
    DiskFullError,
    DuplicateNodeError,
    InvalidFieldError,
    ItemMovedError,
    NotFoundError,
    NotMergeableError,
    PreconditionError,
    QuorumError,
    RateLimitedError,
    ReadOnlyError,
    RemovedError,
    RevokedError,
    StaleError,
    TooLargeError,
    UnauthorizedError,
    UnavailableError,
    UnconfirmedError,
    UnexpectedResponseError,
    WouldMergeError,
)
from aeorsync.runtime import randomness
from aeorsync.runtime.redact import redact
from aeorsync.wire.headers import REQUEST_ID_HEADER, RETRY_HEADER

CONNECT_TIMEOUT_S: Final = 10.0
IDLE_TIMEOUT_S: Final = 30.0
"""Idle timeout in seconds while receiving a response."""
CALL_TIMEOUT_S: Final = 30.0
"""Timeout in seconds for a call with a small response."""
DEFAULT_HEADERS: Final = {"Accept-Encoding": "identity", "User-Agent": "aeorsync"}
"""The default headers of every request."""
_MAX_ERROR_LENGTH: Final = 500
_MAX_ERROR_LINES: Final = 20
_ORIGIN_PATTERN: Final = lazy_regex(r"https?://[^\s/?#]{1,255}", re.IGNORECASE)
NOT_A_NODE_HINT: Final = (
    "the response came from a proxy in front of the node, or from a server that is not a node"
)
_KNOWN_STATUSES: Final = frozenset(HTTPStatus)

_ERRORS_BY_STATUS: Final[dict[int, type[AeorError]]] = {
    HTTPStatus.BAD_REQUEST: BadRequestError,
    HTTPStatus.UNAUTHORIZED: UnauthorizedError,
    HTTPStatus.FORBIDDEN: DeniedError,
    HTTPStatus.NOT_FOUND: NotFoundError,
    HTTPStatus.CONFLICT: ConflictError,
    HTTPStatus.PRECONDITION_FAILED: PreconditionError,
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE: TooLargeError,
    HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE: BadRequestError,
    HTTPStatus.UNPROCESSABLE_ENTITY: InvalidFieldError,
    HTTPStatus.INSUFFICIENT_STORAGE: DiskFullError,
}
_TRANSIENT_STATUSES: Final = {
    # The server waited for the rest of a request, and closed the connection.
    HTTPStatus.REQUEST_TIMEOUT,
    HTTPStatus.BAD_GATEWAY,
    HTTPStatus.SERVICE_UNAVAILABLE,
    HTTPStatus.GATEWAY_TIMEOUT,
}
_ERRORS_BY_CODE: Final[dict[tuple[int, str], type[AeorError]]] = {
    (HTTPStatus.FORBIDDEN, RemovedError.code): RemovedError,
    (HTTPStatus.FORBIDDEN, RevokedError.code): RevokedError,
    (HTTPStatus.FORBIDDEN, DuplicateNodeError.code): DuplicateNodeError,
    (HTTPStatus.FORBIDDEN, ReadOnlyError.code): ReadOnlyError,
    (HTTPStatus.CONFLICT, StaleError.code): StaleError,
    (HTTPStatus.CONFLICT, BusyError.code): BusyError,
    (HTTPStatus.CONFLICT, WouldMergeError.code): WouldMergeError,
    (HTTPStatus.CONFLICT, ItemMovedError.code): ItemMovedError,
    (HTTPStatus.CONFLICT, NotMergeableError.code): NotMergeableError,
    (HTTPStatus.SERVICE_UNAVAILABLE, QuorumError.code): QuorumError,
    (HTTPStatus.GATEWAY_TIMEOUT, UnconfirmedError.code): UnconfirmedError,
}

Stream = Callable[[], AsyncIterator[bytes | memoryview]]
"""Returns the pieces of a body. It is called again if the request is retried."""


class Request(msgspec.Struct, frozen=True):
    """A request to a node."""

    method: str
    path: str  # with the query, percent-encoded
    body: bytes | Stream = b""
    # With ``Accept-Encoding: gzip``, the response is decompressed automatically.
    headers: Mapping[str, str] = {}
    # Whether to send the request once more if the connection broke and it is unknown whether the
    # node received it.
    may_repeat: bool = True
    idle_s: float = IDLE_TIMEOUT_S  # idle timeout during the exchange
    # Whether the response is long-lived, like an event stream. It then does not block other calls.
    is_stream: bool = False
    # The nodes that a roaming client has sent this write to. Retries share the set.
    receivers: set[int] = msgspec.field(default_factory=set)

    @property
    def is_write(self) -> bool:
        """Whether repeating the request on another node could apply a change twice."""
        is_query = self.method == "POST" and self.may_repeat
        return not (is_query or self.method in {"GET", "HEAD"})


def request_id_header() -> dict[str, str]:
    """Return a header with a new request ID, which makes a write safe to retry."""
    return {REQUEST_ID_HEADER: f'"{randomness.token_hex(16)}"'}


def mark_as_retry(request: Request) -> Request:
    """Return the request marked as a retry, if it has a request ID."""
    if REQUEST_ID_HEADER not in request.headers:
        return request
    headers = {**request.headers, RETRY_HEADER: "true"}
    return replace(request, headers=headers)


class Answer(msgspec.Struct, frozen=True):
    """A successful response whose body has not been read yet."""

    status: int  # 200 to 299
    headers: Mapping[str, str]  # names are case-insensitive
    pieces: AsyncIterator[bytes]


def error_from_response(
    address: str, status: int, wait: str, body: bytes, location: str = ""
) -> AeorError:
    """Return the exception for an error response.

    ``wait`` and ``location`` are the ``Retry-After`` and ``Location`` headers, or empty. ``body``
    may be truncated.
    """
    decoded = _read_error_body(body)
    reason = decoded.error or decoded.message or _fallback_error_reason(status, body, location)
    text = f"{address} responded with {status}: {reason}"
    pause = int(wait) if wait.isdecimal() and len(wait) < 6 else None  # noqa: PLR2004
    error: AeorError
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        error = RateLimitedError(text, (60 if wait else 1) if pause is None else pause)
    else:
        error = (_ERRORS_BY_CODE.get((status, decoded.code)) or _error_class(status))(text)
        error.retry_after = pause
    error.remote_message = decoded.error
    if decoded.path is not None:
        error.details["path"] = decoded.path
    if decoded.reason is not None and isinstance(error, NotMergeableError):
        error.details["reason"] = decoded.reason
    for name in ("missing", "lines", "fingerprint", "terms_url", "revoked_until"):
        if detail := getattr(decoded, name):
            error.details[name] = detail
    if decoded.tries_left is not None:
        error.details["tries_left"] = decoded.tries_left
    if decoded.total_bytes is not None:
        error.details |= {"read_bytes": decoded.read_bytes, "total_bytes": decoded.total_bytes}
    if isinstance(error, UnconfirmedError):
        error.details["acknowledged_by"] = decoded.acknowledged_by
        error.details["missing_nodes"] = decoded.missing_nodes
    return error


def _error_class(status: int) -> type[AeorError]:
    if status in _TRANSIENT_STATUSES:
        return UnavailableError
    is_ours = HTTPStatus.BAD_REQUEST <= status < HTTPStatus.INTERNAL_SERVER_ERROR
    return _ERRORS_BY_STATUS.get(status, BadRequestError if is_ours else UnexpectedResponseError)


def undecodable_response_error(address: str, body: bytes, error: Exception) -> AeorError:
    """Return the exception for a successful response whose body cannot be decoded."""
    if _is_html(body):
        return UnexpectedResponseError(f"{address} responded with a web page: {NOT_A_NODE_HINT}")
    return BadRequestError(f"{address} sent a malformed response: {error}")


class _ErrorBody(msgspec.Struct, frozen=True):
    """The body of an error response."""

    error: str = ""
    message: str = ""
    code: str = ""
    path: str | None = None
    reason: object = None  # why a conflict was not merged; a proxy may send anything
    missing: tuple[str, ...] = ()
    # Text that the user must agree to before the request can be carried out.
    lines: tuple[str, ...] = ()
    fingerprint: str = ""  # of a CA that the user must trust first
    terms_url: str = ""  # of a certificate authority
    revoked_until: int = 0  # caller's keys created until then are revoked; seconds
    tries_left: int | None = None  # remaining attempts for a code; 0 if expired
    read_bytes: int = 0  # see `wire.headers.READING_HEADER`
    total_bytes: int | None = None
    acknowledged_by: tuple[int, ...] = ()  # IDs of the nodes that stored a change
    missing_nodes: tuple[int, ...] = ()  # IDs of the nodes that did not acknowledge it


def _read_error_body(body: bytes) -> _ErrorBody:
    """Decode the body of an error response, and make its strings safe to display."""
    try:
        decoded = msgspec.json.decode(body, type=_ErrorBody)
    except DECODE_ERRORS:
        decoded = _ErrorBody(
            "" if _is_html(body) else body[:_MAX_ERROR_LENGTH].decode("utf-8", "replace")
        )
    error, message = (
        redact(text[:_MAX_ERROR_LENGTH]) for text in (decoded.error, decoded.message)
    )
    lines = tuple(redact(line[:_MAX_ERROR_LENGTH]) for line in decoded.lines[:_MAX_ERROR_LINES])
    found = redact(decoded.fingerprint[:_MAX_ERROR_LENGTH])
    return replace(decoded, error=error, message=message, lines=lines, fingerprint=found)


def _fallback_error_reason(status: int, body: bytes, location: str) -> str:
    """Return the reason to show for an error response that has none or is a web page."""
    origin = _ORIGIN_PATTERN.match(location)
    if origin:
        return f"it redirects to {redact(origin[0])}; use that address"
    if not _is_html(body):
        return "no reason given"
    phrase = HTTPStatus(status).phrase if status in _KNOWN_STATUSES else "no reason given"
    return f"{phrase} (a web page): {NOT_A_NODE_HINT}"


def _is_html(body: bytes) -> bool:
    return body.lstrip()[:1] == b"<"
