"""The limits on new files, which nodes and clients check with the same code."""

from typing import Final

from aeorsync.errors import TooLargeError
from aeorsync.wire import limits

_PADDING_DIVISOR: Final = 25
"""Encryption adds less than 4% to a large file."""


def check_file_size(path: str | None, size: int, *, is_encrypted: bool = False) -> None:
    """Raise `TooLargeError` if a new file exceeds the limit. Encryption's padding is free."""
    padding = limits.MAX_FILE // _PADDING_DIVISOR if is_encrypted else 0
    if size > limits.MAX_FILE + padding:
        limit = format_limit(limits.MAX_FILE)
        raise _refusal(path, f"the file is larger than the limit of {limit}")


def check_chunk_count(path: str | None, count: int) -> None:
    """Raise `TooLargeError` if a file has more chunks than a commit can list."""
    if count > limits.MAX_FILE_CHUNKS:
        raise _refusal(path, f"a file may have at most {limits.MAX_FILE_CHUNKS} chunks")


def check_body_size(size: int) -> None:
    """Raise `TooLargeError` if a file is too large to be sent in one request."""
    if size > limits.MAX_BODY:
        raise TooLargeError(
            f"a file that is sent in one request may have at most {format_limit(limits.MAX_BODY)}"
            "; nothing was stored. Larger files need a synced folder, the console or aeorsync "
            "put, and cannot be written to a fork"
        )


def format_limit(size: int) -> str:
    """Return a limit as the manual states it."""
    return f"{size / limits.GIB:.3g} GiB"


def _refusal(path: str | None, text: str) -> TooLargeError:
    if path is None:
        return TooLargeError(f"{text}; nothing was changed")
    error = TooLargeError(f"{path}: {text}; nothing was changed")
    error.path = path
    return error
