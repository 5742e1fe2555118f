"""Remembers the paths that a user selected, until the browser requests their archive.

A browser streams a download to disk only if it comes from a URL, and a URL cannot hold many paths.
"""

from collections.abc import Sequence
from typing import Final

from aeorsync.errors import OverloadedError
from aeorsync.runtime import randomness
from aeorsync.wire.limits import MIB

LIFETIME_S: Final = 5 * 60
MAX_BYTES_PER_CALLER: Final = 16 * MIB
"""Maximum size of one caller's selections in bytes. A new selection evicts the oldest ones."""
MAX_TOTAL_BYTES: Final = 64 * MIB
_SELECTION_OVERHEAD: Final = 4096  # overhead of a selection, in bytes
_NAME_BYTES: Final = 16  # random bytes


class DownloadSelections:
    """The download selections of this process, held in memory and used on one event loop."""

    def __init__(self) -> None:
        # The joined paths and the expiry time, by owner and name, oldest first.
        self._selections: dict[tuple[bytes, str], tuple[bytes, float]] = {}

    def add(self, owner: bytes, paths: Sequence[str], now: float) -> str:
        """Store a selection of paths and return its name. ``now`` is in monotonic seconds."""
        joined = "\0".join(paths).encode()
        self._selections = {key: one for key, one in self._selections.items() if now < one[1]}
        sizes = {key: len(one[0]) + _SELECTION_OVERHEAD for key, one in self._selections.items()}
        free_bytes = MAX_BYTES_PER_CALLER - len(joined) - _SELECTION_OVERHEAD
        for key in reversed([key for key in sizes if key[0] == owner]):
            free_bytes -= sizes[key]
            if free_bytes < 0:
                del self._selections[key], sizes[key]
        if sum(sizes.values()) + len(joined) > MAX_TOTAL_BYTES:
            raise OverloadedError(
                "too many large downloads are starting right now; try again in a moment"
            )
        name = randomness.token_hex(_NAME_BYTES)
        self._selections[owner, name] = joined, now + LIFETIME_S
        return name

    def find(self, owner: bytes, name: str, now: float) -> list[str] | None:
        """Return the paths of a selection, or None if it expired or has another owner."""
        joined, until = self._selections.get((owner, name), (b"", now))
        return joined.decode().split("\0") if now < until else None
