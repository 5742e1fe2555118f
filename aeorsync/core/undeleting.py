"""Decides which deletions in a folder count as one, and so are undone together.

Each path has a tombstone of its own, and a client may need several commits to delete a large
folder. Nothing records which belong together, so their times decide.
"""

from collections.abc import Iterable
from typing import Final

PAUSE_MS: Final = 60_000
"""Deletions without so long a pause between them count as one."""


def series_start(last: int, times: Iterable[int]) -> int:
    """Return when the series of deletions began that ended at ``last``; all in milliseconds."""
    first = last
    for when in sorted(times, reverse=True):
        if first - when > PAUSE_MS:
            break
        first = min(first, when)
    return first
