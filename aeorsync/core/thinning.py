"""Decides which replaced versions of a path to retain. Older history is kept more sparsely.

    replaced           retained
    --------           --------
    in the last hour   every version
    in the last day    the last version written in each 10 minutes
    in the last week   the last version written in each hour
    before that        the last version written on each day (UTC)

This applies only to expendable versions (`storage.maintenance.thinning`). At most about 300 of
them remain in addition to those of the last hour, however often a file is saved. This matches how
users remember a file: by the minute today, and by the day after a week. Each interval consists of
whole intervals of the row above. A version that is retained today was therefore not removed
yesterday, and nodes that thin at different times retain the same versions.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from aeorsync.core.times import DAY_MS, HOUR_MS, MINUTE_MS

KEEP_VERSIONS_S: Final = 30 * 24 * 3600
"""The default retention time of replaced versions."""
MAX_KEEP_S: Final = 3650 * 24 * 3600
_INTERVALS: Final = ((DAY_MS, 10 * MINUTE_MS), (7 * DAY_MS, HOUR_MS))
"""Pairs of a maximum age and the interval length for which one version is retained."""


class Span(NamedTuple):
    """When a version was written, and when it was replaced; milliseconds since the Unix epoch."""

    written: int
    replaced: int


def removable_versions(spans: Iterable[Span], now_ms: int, keep_ms: int) -> set[Span]:
    """Return the replaced versions of a path that can be removed.

    ``spans`` holds all its replaced versions. Even the last version expires ``keep_ms`` after it
    was replaced.
    """
    gone: set[Span] = set()
    last: dict[tuple[int, int], Span] = {}
    for span in sorted(spans):
        age = now_ms - span.replaced
        if age >= keep_ms:
            gone.add(span)
        elif age >= HOUR_MS:
            length = next((length for upto, length in _INTERVALS if age < upto), DAY_MS)
            interval = length, span.written // length
            if interval in last:
                gone.add(last[interval])
            last[interval] = span
    return gone
