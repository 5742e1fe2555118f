"""Groups the deletions in a folder into series that are undone together.

Each path has its own tombstone, and a client may need several commits to delete a large folder. No
record says which deletions belong together, so they are grouped by time.
"""

from collections.abc import Iterable
from typing import Final

MAX_GAP_MS: Final = 60_000
"""Deletions that are at most this far apart belong to the same series."""


def series_start(last: int, times: Iterable[int]) -> int:
    """Return the start of the series of deletions that ended at ``last``, in milliseconds."""
    first = last
    for when in sorted(times, reverse=True):
        if first - when > MAX_GAP_MS:
            break
        first = min(first, when)
    return first
