"""Decides which replaced versions of a path stay, the fewer the longer ago they were replaced.

    replaced           stays
    --------           -----
    in the last hour   each
    in the last day    the last one written in each 10 minutes
    in the last week   the last one written in each hour
    before that        the last one written on each day (UTC)

The last one that was deleted in an interval stays, too: else a path where something was written
again would seem to be new. So there are at most some 300 beside those of the last hour, however
often a file is saved. What somebody remembers of a file gets coarser in the same way: minutes
today, days a week ago. Each interval is made of whole ones of the line above, so a version that
stays today was not removed yesterday, and nodes that thin at different times keep the same ones.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

KEEP_VERSIONS_S: Final = 30 * 24 * 3600
"""How long replaced versions stay where nobody says anything else."""
MAX_KEEP_S: Final = 3650 * 24 * 3600
_MINUTE_MS: Final = 60_000
HOUR_MS: Final = 60 * _MINUTE_MS
DAY_MS: Final = 24 * HOUR_MS
_INTERVALS: Final = ((DAY_MS, 10 * _MINUTE_MS), (7 * DAY_MS, HOUR_MS))
"""Up to which age one version stays of each interval of which length."""


class Span(NamedTuple):
    """When a version was written, and when it was replaced; milliseconds since the Unix epoch."""

    written: int
    replaced: int
    is_deleted: bool = False  # whether it was deleted, and not replaced at once


def surplus(spans: Iterable[Span], now_ms: int, keep_ms: int) -> set[Span]:
    """Return those of a path's replaced versions that need not stay.

    ``spans`` are all of them. The last one goes, too, ``keep_ms`` after its replacement.
    """
    gone: set[Span] = set()
    last: dict[tuple[int, int, bool], Span] = {}
    for span in sorted(spans):
        age = now_ms - span.replaced
        if age >= keep_ms:
            gone.add(span)
        elif age >= HOUR_MS:
            length = next((length for upto, length in _INTERVALS if age < upto), DAY_MS)
            interval = length, span.written // length, span.is_deleted
            if interval in last:
                gone.add(last[interval])
            last[interval] = span
    return gone
