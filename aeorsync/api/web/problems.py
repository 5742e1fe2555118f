"""Turns exceptions into answers: every refusal is JSON with ``error`` and ``code``.

An `AeorError` tells the client what went wrong. Of any other exception the client learns only that
it happened; the log has the details.
"""

import errno
from collections.abc import Iterable

from starlette.responses import Response

from aeorsync.api.web.endpoint import answer
from aeorsync.api.web.replies import Problem
from aeorsync.errors import (
    AeorError,
    BadRangeError,
    BadRequestError,
    CorruptError,
    FullError,
    NotFoundError,
    OverloadedError,
    TooLargeError,
    UnavailableError,
)
from aeorsync.wire.headers import print_no_range

SILENT = "is_silent"
"""Is true in the scope of a request whose body the server has given up waiting for."""
_NO_FILES = {errno.EMFILE, errno.ENFILE}
_INTERNAL = Problem("Something went wrong on this node; its log says what.", AeorError.code)


class MethodError(BadRequestError):
    """The path is known, the method is not."""

    code = "METHOD_NOT_ALLOWED"
    status = 405

    def __init__(self, method: str, allowed: Iterable[str]) -> None:
        self.allowed = ", ".join(sorted(allowed))
        super().__init__(f"{method:.20} is not allowed here; allowed are {self.allowed}")


class MediaTypeError(BadRequestError):
    """The body is of a type this endpoint does not read."""

    code = "UNSUPPORTED_MEDIA_TYPE"
    status = 415


class SilenceError(BadRequestError):
    """The rest of the request did not arrive in time."""

    code = "REQUEST_TIMEOUT"
    status = 408


class RouteError(NotFoundError):
    """There is no such endpoint."""


def understood(error: Exception, *, lacks_packs: bool = False) -> Exception:
    """Return the error to answer: `UnavailableError` when the process may open no more files.

    Any code may meet that limit, also an import that opens a module for the first time. While the
    node lacks packs, what cannot be read is only missing for now.
    """
    if isinstance(error, CorruptError) and lacks_packs:
        return UnavailableError(
            "this node was started without some of its packs, and has to fetch this first; put the"
            " packs back, or let it reach another node"
        )
    if isinstance(error, OSError) and error.errno in _NO_FILES:
        return UnavailableError(f"this node cannot do that now: {error.strerror}; try later")
    return error


def is_expected(error: Exception) -> bool:
    """Whether an error is a refusal that the client caused or can handle; others are logged."""
    return isinstance(error, AeorError) and error.status != AeorError.status


def let_go(error: BaseException | None) -> None:
    """Free what the functions that an error ended still hold, as parts of a body.

    The error is among that itself, so it would all stay until the next search for such cycles.
    """
    while error is not None:
        error.__traceback__ = None
        error = error.__cause__ or error.__context__


def refusal(error: Exception) -> Response:
    """Return the answer that tells the client of an error."""
    if not isinstance(error, AeorError):
        return answer(_INTERNAL, AeorError.status)
    problem: Problem | dict[str, object] = Problem(error.message, error.code)
    if error.details:
        problem = {**error.details, "error": error.message, "code": error.code}
    return answer(problem, error.status, dict(_headers(error)))


def _headers(error: AeorError) -> Iterable[tuple[str, str]]:
    if isinstance(error, MethodError):
        yield "Allow", error.allowed
    elif isinstance(error, BadRangeError):
        yield "Content-Range", print_no_range(error.size)
    elif error.retry_after is not None:
        yield "Retry-After", str(error.retry_after)
    elif isinstance(error, OverloadedError):
        yield "Retry-After", "1"
    elif isinstance(error, (TooLargeError, FullError)):
        # Otherwise the server would have to read the rest of the body and drop it.
        yield "Connection", "close"
