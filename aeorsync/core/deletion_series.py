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
    # No pause fits into a period of `MAX_GAP_MS`, so only its two outer times are kept in memory.
    periods: dict[int, tuple[int, int]] = {}
    for when in times:
        period = when // MAX_GAP_MS
        earliest, latest = periods.get(period, (when, when))
        periods[period] = min(earliest, when), max(latest, when)
    first = last
    for earliest, latest in sorted(periods.values(), reverse=True):
        if first - latest > MAX_GAP_MS:
            break
        first = min(first, earliest)
    return first
