"""Defines requests and answers between nodes, and turns refusals into errors of this package.

Each status has its error, which carries the node's own text. The error's `is_passing` says whether
the request is worth repeating soon. Clients and nodes follow the same rule:

    a connection that broke, or was silent     yes
    408, 429, 502, 503, 504                    yes, after their ``Retry-After``
    409 with the code ``STALE``                yes: it says that nothing was done
    any other status                           no
"""

import re
from collections.abc import AsyncIterator, Callable, Mapping
from http import HTTPStatus
from typing import Final

import msgspec

from aeorsync.errors import (
    UNREADABLE,
    AeorError,
    BadRequestError,
    BusyError,
    ConflictError,
    DeniedError,
    FailedError,
    FullError,
    InvalidFieldError,
    NotFoundError,
    PreconditionError,
    QuorumError,
    RateLimitedError,
    ReadOnlyError,
    RemovedError,
    RevokedError,
    StaleError,
    TooLargeError,
    TwinError,
    UnauthorizedError,
    UnavailableError,
    UnconfirmedError,
    WouldMergeError,
)
from aeorsync.runtime import randomness
from aeorsync.runtime.redact import redact
from aeorsync.wire.headers import ID_HEADER, REPEAT_HEADER

CONNECT_S: Final = 10.0
IDLE_S: Final = 30.0
"""Longest silence of a peer in the middle of an answer."""
CALL_S: Final = 30.0
"""Longest time for a call whose answer is small."""
FIELDS: Final = {"Accept-Encoding": "identity", "User-Agent": "aeorsync"}
"""Header fields of every request that does not set them itself."""
_ERROR_TEXT: Final = 500
_LINES: Final = 20
_PLACE: Final = re.compile(r"https?://[^\s/?#]{1,255}", re.IGNORECASE)
STRANGER: Final = "that is a proxy before the node, or no node at all"
_KNOWN: Final = frozenset(HTTPStatus)

_REFUSALS: Final[dict[int, type[AeorError]]] = {
    HTTPStatus.BAD_REQUEST: BadRequestError,
    HTTPStatus.UNAUTHORIZED: UnauthorizedError,
    HTTPStatus.FORBIDDEN: DeniedError,
    HTTPStatus.NOT_FOUND: NotFoundError,
    HTTPStatus.CONFLICT: ConflictError,
    HTTPStatus.PRECONDITION_FAILED: PreconditionError,
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE: TooLargeError,
    HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE: BadRequestError,
    HTTPStatus.UNPROCESSABLE_ENTITY: InvalidFieldError,
    HTTPStatus.INSUFFICIENT_STORAGE: FullError,
}
_PASSING: Final = {
    # The server waited for the rest of a request, and closed the connection.
    HTTPStatus.REQUEST_TIMEOUT,
    HTTPStatus.BAD_GATEWAY,
    HTTPStatus.SERVICE_UNAVAILABLE,
    HTTPStatus.GATEWAY_TIMEOUT,
}
_TOLD: Final[dict[tuple[int, str], type[AeorError]]] = {
    (HTTPStatus.FORBIDDEN, RemovedError.code): RemovedError,
    (HTTPStatus.FORBIDDEN, RevokedError.code): RevokedError,
    (HTTPStatus.FORBIDDEN, TwinError.code): TwinError,
    (HTTPStatus.FORBIDDEN, ReadOnlyError.code): ReadOnlyError,
    (HTTPStatus.CONFLICT, StaleError.code): StaleError,
    (HTTPStatus.CONFLICT, BusyError.code): BusyError,
    (HTTPStatus.CONFLICT, WouldMergeError.code): WouldMergeError,
    (HTTPStatus.SERVICE_UNAVAILABLE, QuorumError.code): QuorumError,
    (HTTPStatus.GATEWAY_TIMEOUT, UnconfirmedError.code): UnconfirmedError,
}

Stream = Callable[[], AsyncIterator[bytes | memoryview]]
"""Returns the pieces of a body; called again if the request is repeated."""


class Request(msgspec.Struct, frozen=True):
    """A request to a node."""

    method: str
    path: str  # with the query, percent-encoded
    body: bytes | Stream = b""
    # With ``Accept-Encoding: gzip``, the answer is decompressed here.
    headers: Mapping[str, str] = {}
    # Whether to send the request once more if the connection broke and it is unknown whether the
    # node received it.
    may_repeat: bool = True
    idle_s: float = IDLE_S  # longest silence in the middle of the exchange
    # Whether the answer may be read for any length of time, like an event stream. It then does not
    # keep other calls waiting.
    is_stream: bool = False


def new_id() -> dict[str, str]:
    """Return the header field with a new id for a write, so that the write can be repeated."""
    return {ID_HEADER: f'"{randomness.token_hex(16)}"'}


def again(request: Request) -> Request:
    """Return a request marked as a repeat, if it has the id of a write."""
    if ID_HEADER not in request.headers:
        return request
    headers = {**request.headers, REPEAT_HEADER: "true"}
    return msgspec.structs.replace(request, headers=headers)


class Answer(msgspec.Struct, frozen=True):
    """A successful answer whose body has not been read yet."""

    status: int  # 200 to 299
    headers: Mapping[str, str]  # names are case-insensitive
    pieces: AsyncIterator[bytes]


def refusal(address: str, status: int, wait: str, body: bytes, location: str = "") -> AeorError:
    """Return the error for an answer with a status of failure.

    ``wait`` and ``location`` are its fields ``Retry-After`` and ``Location``, or empty; ``body``
    may be only the beginning.
    """
    told = _read_body(body)
    reason = told.error or told.message or _reason(status, body, location)
    text = f"{address} answered {status}: {reason}"
    pause = int(wait) if wait.isdecimal() and len(wait) < 6 else None  # noqa: PLR2004
    error: AeorError
    if status == HTTPStatus.TOO_MANY_REQUESTS:
        error = RateLimitedError(text, (60 if wait else 1) if pause is None else pause)
    else:
        error = (_TOLD.get((status, told.code)) or _kind(status))(text)
        error.retry_after = pause
    error.told = told.error
    if told.path is not None:
        error.details["path"] = told.path
    if told.missing:
        error.details["missing"] = told.missing
    if told.lines:
        error.details["lines"] = told.lines
    if told.fingerprint:
        error.details["fingerprint"] = told.fingerprint
    if told.tries_left is not None:
        error.details["tries_left"] = told.tries_left
    if told.revoked_until:
        error.details["revoked_until"] = told.revoked_until
    if isinstance(error, UnconfirmedError):
        error.details["acknowledged_by"] = told.acknowledged_by
        error.details["missing_nodes"] = told.missing_nodes
    return error


def _kind(status: int) -> type[AeorError]:
    if status in _PASSING:
        return UnavailableError
    is_ours = HTTPStatus.BAD_REQUEST <= status < HTTPStatus.INTERNAL_SERVER_ERROR
    return _REFUSALS.get(status, BadRequestError if is_ours else FailedError)


def broken(address: str, body: bytes, error: Exception) -> AeorError:
    """Return the error for a successful answer whose body cannot be decoded."""
    if _is_page(body):
        return FailedError(f"{address} answered with a web page: {STRANGER}")
    return BadRequestError(f"{address} sent a broken answer: {error}")


class _Told(msgspec.Struct, frozen=True):
    """The body of a refusal."""

    error: str = ""
    message: str = ""
    code: str = ""
    path: str | None = None
    missing: tuple[str, ...] = ()
    # What a person has to agree to before the request can be carried out.
    lines: tuple[str, ...] = ()
    fingerprint: str = ""  # that of an authority which a person has to trust before
    revoked_until: int = 0  # keys of the caller that were made until then are revoked; seconds
    tries_left: int | None = None  # how many more wrong codes end one; 0 if it has ended
    acknowledged_by: tuple[int, ...] = ()  # ids of the nodes that hold a change
    missing_nodes: tuple[int, ...] = ()  # ids of the nodes that should, and have not said so


def _read_body(body: bytes) -> _Told:
    """Decode the body of a refusal, and make its texts safe to show."""
    try:
        told = msgspec.json.decode(body, type=_Told)
    except UNREADABLE:
        told = _Told("" if _is_page(body) else body[:_ERROR_TEXT].decode("utf-8", "replace"))
    error, message = (redact(text[:_ERROR_TEXT]) for text in (told.error, told.message))
    lines = tuple(redact(line[:_ERROR_TEXT]) for line in told.lines[:_LINES])
    found = redact(told.fingerprint[:_ERROR_TEXT])
    return msgspec.structs.replace(
        told, error=error, message=message, lines=lines, fingerprint=found
    )


def _reason(status: int, body: bytes, location: str) -> str:
    """Return the reason to show for a refusal without one, or with a web page."""
    place = _PLACE.match(location)
    if place:
        return f"it sends its callers to {redact(place[0])}; ask there"
    if not _is_page(body):
        return "no reason given"
    phrase = HTTPStatus(status).phrase if status in _KNOWN else "no reason given"
    return f"{phrase}, says a web page: {STRANGER}"


def _is_page(body: bytes) -> bool:
    return body.lstrip()[:1] == b"<"
