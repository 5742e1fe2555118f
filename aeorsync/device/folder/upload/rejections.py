"""Distinguishes the errors of a refused commit from those that leave its outcome unknown."""

from aeorsync.errors import (
    AeorError,
    DiskFullError,
    ReadOnlyError,
    UnauthorizedError,
    UnavailableError,
    UnconfirmedError,
)


def is_definite_rejection(error: AeorError) -> bool:
    """Whether an error proves that a commit was not applied."""
    if isinstance(error, DiskFullError):
        return True
    if isinstance(error, UnauthorizedError | UnavailableError | UnconfirmedError):
        return False
    return error.path is not None or isinstance(error, ReadOnlyError)
