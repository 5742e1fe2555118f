"""All exceptions that the package raises deliberately.

The class tells the caller how to react. ``code`` is the error code in API responses, and
``status`` is the HTTP status. Errors that are never sent in a response do not define their own
status.
"""

from typing import Final

DECODE_ERRORS: Final = (ValueError, OverflowError, RecursionError)
"""The exceptions that a decoder raises for malformed external input.

Errors from msgspec and from invalid UTF-8 are ValueErrors, but excessive nesting is not."""


class AeorError(Exception):
    """Base class of all errors that aeorsync raises deliberately."""

    code = "INTERNAL_ERROR"  # stable upper-case error code
    status = 500
    retry = False  # whether the unchanged call may succeed later
    is_transient = False  # whether the error is transient, so clients retry automatically
    # Whether the same request was sent before, with an unknown outcome.
    may_have_been_applied = False
    retry_after: int | None = None  # seconds to wait before retrying, if known
    remote_message: str = ""  # the error message from the remote side, if any

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message  # for users: what happened, what was kept, what to do
        self.details: dict[str, object] = {}  # additional machine-readable fields

    @property
    def path(self) -> str | None:
        """The path that the error concerns, if any."""
        path = self.details.get("path")
        return path if isinstance(path, str) else None

    @path.setter
    def path(self, path: str) -> None:
        self.details["path"] = path


class BadRequestError(AeorError):
    """The request is invalid, and retrying it will not help."""

    code = "INVALID_INPUT"
    status = 400


class InvalidFieldError(BadRequestError):
    """The body is well-formed JSON, but a field is missing or has the wrong type."""

    code = "INVALID_FIELD"
    status = 422


class ReusedIdError(BadRequestError):
    """The request ID was already used for a different write. Nothing was changed."""

    code = "ID_REUSED"
    status = 422


class PathTooLongError(BadRequestError):
    """A path in a private folder exceeds the maximum path length once it is encrypted."""

    code = "TOO_DEEP"


class TooLargeError(BadRequestError):
    """The request body or the requested data exceeds a limit."""

    code = "PAYLOAD_TOO_LARGE"
    status = 413


class BadRangeError(BadRequestError):
    """The requested byte range is malformed or lies outside the file."""

    code = "BAD_RANGE"
    status = 416

    def __init__(self, message: str, size: int) -> None:
        super().__init__(message)
        self.size = size  # size of the whole file


UNKNOWN_KEY_MESSAGE = "The API key is unknown to this node"
"""How a node refuses a key of which it has no record. Clients recognize this text."""


class UnauthorizedError(AeorError):
    """The token is missing, forged, expired or from another cluster."""

    code = "AUTH_REQUIRED"
    status = 401


class DeniedError(AeorError):
    """The caller is authenticated but lacks permission."""

    code = "FORBIDDEN"
    status = 403


class RemovedError(DeniedError):
    """The node was removed from the cluster and must start again with no data."""

    code = "REMOVED"


class RevokedError(DeniedError):
    """The node's certificate was revoked. It needs a new key to get another certificate."""

    code = "REVOKED"


class ReadOnlyError(DeniedError):
    """The node rejects file changes from all clients. Other nodes may accept them."""

    code = "READ_ONLY"


class DuplicateNodeError(DeniedError):
    """A second process uses a node's ID, because its data folder is a copy."""

    code = "TWIN"


class NotFoundError(AeorError):
    """The path, version or object does not exist or is hidden from the caller."""

    code = "NOT_FOUND"
    status = 404


class LinkExpiredError(AeorError):
    """A public link is no longer valid.

    It was revoked, has expired, has reached its download limit, or its creator has lost access.
    """

    code = "ENDED"
    status = 410


class ConflictError(AeorError):
    """The change conflicts with an existing entry, such as a name that is in use."""

    code = "ALREADY_EXISTS"
    status = 409


class WouldMergeError(ConflictError):
    """Joining would permanently merge two clusters. Nothing was changed."""

    code = "WOULD_MERGE"


class NotMergeableError(ConflictError):
    """The versions of a conflict cannot be merged. Nothing was changed.

    ``details["reason"]`` says why; see `core.text_merge.Refusal`.
    """

    code = "NOT_MERGEABLE"


class PreconditionError(AeorError):
    """An ``If-Match`` or ``If-None-Match`` condition failed. Nothing was changed."""

    code = "PRECONDITION_FAILED"
    status = 412


class LockedError(AeorError):
    """A WebDAV client has locked the path, and the request lacks the lock token."""

    code = "LOCKED"
    status = 423


class RateLimitedError(AeorError):
    """Too many attempts."""

    code = "RATE_LIMITED"
    status = 429
    retry = is_transient = True
    retry_after: int

    def __init__(self, message: str, retry_after: int) -> None:
        super().__init__(message)
        self.retry_after = retry_after


class OverloadedError(AeorError):
    """Concurrent requests exceed the server's memory budget. Retry later."""

    code = "OVERLOADED"
    status = 429
    retry = is_transient = True

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.details["retryable"] = True


class ItemMovedError(ConflictError):
    """A path no longer holds the file or folder that the client expects there."""

    code = "ITEM_MOVED"


class StaleError(AeorError):
    """The head changed between reading and committing, or is behind. Read again and retry."""

    code = "STALE"
    status = 409
    retry = is_transient = True


class BusyError(AeorError):
    """An operation that cannot run concurrently is already in progress."""

    code = "BUSY"
    status = 409
    retry = True


class CorruptError(AeorError):
    """Stored or received data does not match its hash."""

    code = "CORRUPT"
    status = 500


class ForgedError(AeorError):
    """An entry in a private folder was written, moved or replayed without the folder's key."""

    code = "FORGED"


class PassphraseError(AeorError):
    """The passphrase does not unlock the private folder."""

    code = "WRONG_PASSPHRASE"


class FolderMismatchError(AeorError):
    """The node has no private folder at the expected path, or has one with a different key."""

    code = "OTHER_FOLDER"


class UnavailableError(AeorError):
    """A peer, a disk or this node is temporarily unavailable. The call may succeed later."""

    code = "SERVICE_UNAVAILABLE"
    status = 503
    retry = is_transient = True


class LongOfflineError(UnavailableError):
    """A node was offline for a long time and cannot sync until it learns of deletions."""

    code = "AWAY"


class DiskFullError(UnavailableError):
    """A local or remote disk is full. The call can succeed once space is freed."""

    code = "DISK_FULL"
    status = 507
    is_transient = False


class QuorumError(UnavailableError):
    """Too few nodes are reachable for the requested consistency. Nothing was changed."""

    code = "QUORUM_UNAVAILABLE"


class ResponseTimeoutError(UnavailableError):
    """A peer did not respond before the timeout, even on another connection."""


class UnexpectedResponseError(UnavailableError):
    """A peer sent an unexpected response, such as a redirect or an internal error."""

    is_transient = False


class TooOldError(UnexpectedResponseError):
    """A node runs a version that is no longer supported. Nothing was changed."""


class HttpsExpectedError(UnavailableError):
    """A server closed an ``http://`` connection in a way that suggests it expects HTTPS."""


class UntrustedError(UnavailableError):
    """An ``https://`` peer failed certificate verification. Nothing was sent to it."""

    is_transient = False
    is_unknown_ca = False  # whether the certificate was signed by an unknown CA


class NodeChangedError(UnavailableError):
    """Work that must stay on one node cannot continue there, but another node is available."""

    is_transient = False


class OtherNodeError(AeorError):
    """The request was meant for another node. Nothing was done."""

    code = "OTHER_NODE"
    status = 421


class UnconfirmedError(AeorError):
    """The change is stored, but too few nodes acknowledged it before the timeout."""

    code = "NOT_ACKNOWLEDGED"
    status = 504
    retry = True


class StartupError(AeorError):
    """The node cannot start; each ``exit_code`` is listed in ``docs/reference/exit-codes.md``."""

    code = "STARTUP_FAILED"

    def __init__(self, message: str, exit_code: int) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class RetryableStartupError(StartupError):
    """The node cannot start yet, because a node to join, a volume or disk space is missing."""
