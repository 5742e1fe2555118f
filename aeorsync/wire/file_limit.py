"""The limit on new files, which nodes and clients check with the same code.

Each node announces the largest file that it accepts. The limit of a cluster is the lowest one
among its members, so that a file that one node accepts reaches all of them.

No limit is below `limits.UNANNOUNCED_MAX_FILE`, so the limit is looked up only for larger files.
"""

from typing import Final, NamedTuple

from aeorsync.errors import TooLargeError
from aeorsync.wire import limits

_PADDING_DIVISOR: Final = 25
"""Encryption adds less than 4% to a large file."""


class FileLimit(NamedTuple):
    """The largest file that a cluster accepts.

    Attributes:
        size: The size in bytes, or 0 if none was announced.
        node: The name of the older member that lowers the limit. Empty if there is none.
    """

    size: int
    node: str = ""

    @property
    def max_bytes(self) -> int:
        """The limit that applies."""
        return max(self.size, limits.UNANNOUNCED_MAX_FILE)

    def check(self, path: str | None, size: int, *, is_encrypted: bool = False) -> None:
        """Raise `TooLargeError` if a new file exceeds the limit.

        The padding of an encrypted file does not count, except for nodes that announce no limit.
        """
        allowed = self.max_bytes
        if is_encrypted and self.size:
            allowed += allowed // _PADDING_DIVISOR
        if size <= allowed:
            return
        text = f"the file is larger than the limit of {format_limit(self.max_bytes)}"
        if self.node:
            text += f". To raise the limit, upgrade the node {self.node}"
        elif not self.size:
            text += ". To raise the limit, upgrade the server"
        raise _refusal(path, text)


def may_exceed_limit(size: int) -> bool:
    """Whether a file is so large that the cluster's limit has to be looked up."""
    return size > limits.UNANNOUNCED_MAX_FILE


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
