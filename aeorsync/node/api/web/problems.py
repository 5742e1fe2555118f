"""Converts exceptions to error responses: JSON with ``error`` and ``code``.

The message of an `AeorError` is sent to the client. Any other exception produces a generic error,
and its details go to the log.
"""

import errno
from collections.abc import Iterable

from starlette.responses import Response

from aeorsync.errors import (
    AeorError,
    BadRangeError,
    BadRequestError,
    CorruptError,
    DiskFullError,
    NotFoundError,
    OverloadedError,
    TooLargeError,
    UnavailableError,
)
from aeorsync.node.api.web.endpoint import json_response
from aeorsync.node.api.web.replies import Problem
from aeorsync.wire.headers import format_unsatisfied_range

BODY_TIMED_OUT = "is_silent"
"""Key in the ASGI scope that is true if the server timed out waiting for the body."""
_TOO_MANY_OPEN_FILES = {errno.EMFILE, errno.ENFILE}
_INTERNAL_ERROR = Problem(
    "Something went wrong on this node; see its log for details.", AeorError.code
)


class MethodError(BadRequestError):
    """The endpoint does not support this method."""

    code = "METHOD_NOT_ALLOWED"
    status = 405

    def __init__(self, method: str, allowed: Iterable[str]) -> None:
        self.allowed = ", ".join(sorted(allowed))
        super().__init__(
            f"{method:.20} is not allowed here; the allowed methods are {self.allowed}"
        )


class MediaTypeError(BadRequestError):
    """The endpoint does not accept the media type of the body."""

    code = "UNSUPPORTED_MEDIA_TYPE"
    status = 415


class RequestTimeoutError(BadRequestError):
    """The rest of the request did not arrive in time."""

    code = "REQUEST_TIMEOUT"
    status = 408


class RouteError(NotFoundError):
    """There is no such endpoint."""


def translate_error(error: Exception, *, lacks_packs: bool = False) -> Exception:
    """Return the error to report, converting temporary failures to `UnavailableError`.

    Any code may reach the limit on open files, even the first import of a module. While the node
    is missing packs, unreadable data is only temporarily unavailable.
    """
    if isinstance(error, CorruptError) and lacks_packs:
        return UnavailableError(
            "this node was started without some of its packs, and must first fetch this "
            "content from another node; put the packs back, or let it reach another node"
        )
    if isinstance(error, OSError) and error.errno in _TOO_MANY_OPEN_FILES:
        return UnavailableError(
            f"this node is temporarily unable to handle the request: {error.strerror}; try later"
        )
    return error


def is_expected(error: Exception) -> bool:
    """Whether the client caused an error or can handle it. Other errors are logged."""
    return isinstance(error, AeorError) and error.status != AeorError.status


def clear_tracebacks(error: BaseException | None) -> None:
    """Clear an error's tracebacks to free what their frames hold, such as body data.

    The frames also refer to the error, so this memory would otherwise stay allocated until the
    next cyclic garbage collection.
    """
    while error is not None:
        error.__traceback__ = None
        error = error.__cause__ or error.__context__


def error_response(error: Exception) -> Response:
    """Return the HTTP response for an error."""
    if not isinstance(error, AeorError):
        return json_response(_INTERNAL_ERROR, AeorError.status)
    problem: Problem | dict[str, object] = Problem(error.message, error.code)
    if error.details:
        problem = {**error.details, "error": error.message, "code": error.code}
    return json_response(problem, error.status, dict(_error_headers(error)))


def _error_headers(error: AeorError) -> Iterable[tuple[str, str]]:
    if isinstance(error, MethodError):
        yield "Allow", error.allowed
    elif isinstance(error, BadRangeError):
        yield "Content-Range", format_unsatisfied_range(error.size)
    elif error.retry_after is not None:
        yield "Retry-After", str(error.retry_after)
    elif isinstance(error, OverloadedError):
        yield "Retry-After", "1"
    elif isinstance(error, (TooLargeError, DiskFullError)):
        # Otherwise the server would have to read and discard the rest of the body.
        yield "Connection", "close"
