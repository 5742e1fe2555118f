"""Every error the package raises on purpose.

The class says what the reader should do; ``code`` is the word on the wire, ``status`` the HTTP
status that carries it. Errors that never travel have no status of their own.
"""

from typing import Final

UNREADABLE: Final = (ValueError, OverflowError, RecursionError)
"""What a decoder raises for bytes from elsewhere that are not what they should be: the errors of
msgspec and of text that is no UTF-8 are ValueErrors, and what is nested too deeply is neither."""


class AeorError(Exception):
    """Base of all errors raised on purpose."""

    code = "INTERNAL_ERROR"  # stable upper-case word for programs
    status = 500
    retry = False  # whether the same call may work later without a change by the caller
    is_passing = False  # whether it may work in a moment: who has patience sends it again
    # Whether the same request was sent before, and nobody knows what became of it.
    is_doubtful = False
    retry_after: int | None = None  # seconds until it may work, where somebody said so
    told: str = ""  # the reason that the other end of a connection gave, if any

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message  # for a person: what happened, what was kept, what to do
        self.details: dict[str, object] = {}  # what else is told, by the names that programs read

    @property
    def path(self) -> str | None:
        """Which one of many paths it is about, where there is one to name."""
        path = self.details.get("path")
        return path if isinstance(path, str) else None

    @path.setter
    def path(self, path: str) -> None:
        self.details["path"] = path


class BadRequestError(AeorError):
    """The caller sent something that can never be accepted."""

    code = "INVALID_INPUT"
    status = 400


class InvalidFieldError(BadRequestError):
    """The body is well-formed JSON, but a field is missing or has the wrong type."""

    code = "INVALID_FIELD"
    status = 422


class ReusedIdError(BadRequestError):
    """The id of this write was that of another one; nothing was changed."""

    code = "ID_REUSED"
    status = 422


class TooDeepError(BadRequestError):
    """A path in a private folder is longer than nodes allow, once it is encrypted."""

    code = "TOO_DEEP"


class TooLargeError(BadRequestError):
    """The body, or what it asks for, is over a limit."""

    code = "PAYLOAD_TOO_LARGE"
    status = 413


class BadRangeError(BadRequestError):
    """The requested byte range is malformed or lies outside the file."""

    code = "BAD_RANGE"
    status = 416

    def __init__(self, message: str, size: int) -> None:
        super().__init__(message)
        self.size = size  # of the whole file


class UnauthorizedError(AeorError):
    """No token, or one that is forged, expired or of another cluster."""

    code = "AUTH_REQUIRED"
    status = 401


class DeniedError(AeorError):
    """The caller is known and may not do this."""

    code = "FORBIDDEN"
    status = 403


class RemovedError(DeniedError):
    """A node that was removed from the cluster; it has to begin anew, with no data."""

    code = "REMOVED"


class RevokedError(DeniedError):
    """A node whose certificate was revoked; it needs a new key for another."""

    code = "REVOKED"


class ReadOnlyError(DeniedError):
    """The node takes no changes of files from clients, whoever asks; others may."""

    code = "READ_ONLY"


class TwinError(DeniedError):
    """A second process under the id of a node: its data folder is a copy."""

    code = "TWIN"


class NotFoundError(AeorError):
    """No such path, version or object, or none this caller may know of."""

    code = "NOT_FOUND"
    status = 404


class EndedError(AeorError):
    """A public link was revoked, or its time, its downloads or its maker's rights are over."""

    code = "ENDED"
    status = 410


class ConflictError(AeorError):
    """The change does not fit what is there: a taken name, a file where a folder is."""

    code = "ALREADY_EXISTS"
    status = 409


class WouldMergeError(ConflictError):
    """Joining would make one cluster of two, for good; nothing was changed."""

    code = "WOULD_MERGE"


class PreconditionError(AeorError):
    """``If-Match`` or ``If-None-Match`` did not hold; nothing was changed."""

    code = "PRECONDITION_FAILED"
    status = 412


class LockedError(AeorError):
    """A WebDAV client has locked it, and the request does not show that lock."""

    code = "LOCKED"
    status = 423


class RateLimitedError(AeorError):
    """Too many attempts."""

    code = "RATE_LIMITED"
    status = 429
    retry = is_passing = True
    retry_after: int

    def __init__(self, message: str, retry_after: int) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class OverloadedError(AeorError):
    """More is being taken in at once than memory is set aside for; the same call works later."""

    code = "OVERLOADED"
    status = 429
    retry = is_passing = True

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.details["retryable"] = True


class StaleError(AeorError):
    """The head moved between reading and committing, or has yet to; read again and retry."""

    code = "STALE"
    status = 409
    retry = is_passing = True


class BusyError(AeorError):
    """What may be done only once at a time is being done already."""

    code = "BUSY"
    status = 409
    retry = True


class CorruptError(AeorError):
    """Stored or received bytes do not match the hash they go by."""

    code = "CORRUPT"
    status = 500


class ForgedError(AeorError):
    """Something in a private folder was written, moved or put back without its key."""

    code = "FORGED"


class PassphraseError(AeorError):
    """No slot of a private folder opens with this passphrase."""

    code = "WRONG_PASSPHRASE"


class OtherFolderError(AeorError):
    """Where a private folder was, the node has none, or one with another key."""

    code = "OTHER_FOLDER"


class UnavailableError(AeorError):
    """A peer, a disk or this node cannot serve now; the same call may work later."""

    code = "SERVICE_UNAVAILABLE"
    status = 503
    retry = is_passing = True


class AwayError(UnavailableError):
    """A node that was away for long exchanges nothing before it knows what was deleted since."""

    code = "AWAY"


class FullError(UnavailableError):
    """There is no room on a disk, here or there; the same call works when there is."""

    code = "DISK_FULL"
    status = 507
    is_passing = False


class QuorumError(UnavailableError):
    """Too few nodes can be reached for the consistency that was asked; nothing was changed."""

    code = "QUORUM_UNAVAILABLE"


class SilentError(UnavailableError):
    """A peer did not answer for as long as it was waited for, nor did it on another connection."""


class FailedError(UnavailableError):
    """A peer answered what means nothing to us: a redirect, an error of its own."""

    is_passing = False


class PlainError(UnavailableError):
    """A server closed a connection by ``http://`` as one does that expects HTTPS."""


class UntrustedError(UnavailableError):
    """A peer by ``https://`` did not prove who it is; nothing was sent to it."""

    is_passing = False
    is_unknown = False  # whether nobody here knows the authority that signed its certificate


class UnconfirmedError(AeorError):
    """The change is made and stays, but too few nodes have said in time that they hold it."""

    code = "NOT_ACKNOWLEDGED"
    status = 504
    retry = True


class StartupError(AeorError):
    """The node cannot start; each ``exit_code`` is listed in ``docs/troubles.md``."""

    code = "STARTUP_FAILED"

    def __init__(self, message: str, exit_code: int) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class NotYetError(StartupError):
    """What the start needs may come by itself: the node to join, a volume, room on the disk."""
