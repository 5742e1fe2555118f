"""Decides which deletions in a folder count as one, and so are undone together.

Each path has a tombstone of its own, and a client may need several commits to delete a large
folder. Nothing records which belong together, so their times decide.
"""

from collections.abc import Iterable
from typing import Final

PAUSE_MS: Final = 60_000
"""Deletions that are at most this far apart belong to the same series."""


def series_start(last: int, times: Iterable[int]) -> int:
    """Return the start of the series of deletions that ended at ``last``, in milliseconds."""
    first = last
    for when in sorted(times, reverse=True):
        if first - when > PAUSE_MS:
            break
        first = min(first, when)
    return first
