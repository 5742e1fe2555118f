"""Records when a version's state arrived at its path, if the version does not show that.

    kind of version                               its state arrived
    ---------------                               -----------------
    ordinary write                                at its stamp
    repeats a state with a different date or mode with the previous version
    rewritten with its old stamp                  when it was rewritten
    deletion                                      with the version that it deleted
    restore                                       at its stamp; the record's author restored it

The records are `storage.commit.range_records` of the kind ``arrived``.

Most versions need no record, because `default_arrival` is correct for them.
"""

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Final, NamedTuple

from aeorsync.core.dots import NO_AUTHOR
from aeorsync.core.paths import MAX_PATH
from aeorsync.core.times import NS_PER_MS
from aeorsync.core.versions import Dot, Version
from aeorsync.node.storage.commit import range_records
from aeorsync.node.storage.commit.path_state import PathState
from aeorsync.node.storage.commit.range_records import directory_of
from aeorsync.node.storage.tree.views import View

_KIND: Final = b"arrived"


class ArrivalTime(NamedTuple):
    """The time at which a state arrived at a path, in milliseconds since the Unix epoch."""

    when_ms: int
    is_first: bool = False  # the path had no history then
    recorded_by: int = NO_AUTHOR  # the author of the stored record, see `core.dots`

    def is_restore_of(self, version: Version) -> bool:
        """Whether this recorded arrival of a live version exists only to name who restored it.

        Any other record of a live version has a different time than its stamp, or marks the first
        version of a path. A restore cannot set `is_first`, because a reader would conclude that
        the file did not exist earlier.
        """
        return self.when_ms == version.updated and not self.is_first


type NewVersion = tuple[bytes, Dot, ArrivalTime | None]
"""The tree key and dot of a version, and the arrival to record; None if it needs no record."""


def default_arrival(version: Version, *, is_deletion: bool) -> int:
    """Return the arrival time of a version that has no record.

    For a deletion, return the arrival time of the deleted version. Older nodes wrote no records,
    so the result is an estimate for their deletions.
    """
    if not is_deletion:
        return version.updated
    changed = version.mtime // NS_PER_MS
    if changed > version.updated:  # set by an incorrect clock
        changed = 0
    return min(version.updated, max(version.created, changed))


class ArrivalReader:
    """Reads the arrival records of one view. Not thread-safe."""

    def __init__(self, view: View) -> None:
        self._tombstones = view.tombstone_finder()
        self._last: tuple[bytes, bytes, ArrivalTime] | None = None

    def find(self, key: bytes, dot: Dot) -> ArrivalTime | None:
        """Return the recorded arrival of a version of a path."""
        start = record_key(key, dot)
        if self._last is None or not self._last[0] <= start <= self._last[1]:
            ranges = range_records.next_ranges(self._tombstones, start)
            if not ranges:
                return None
            first_key, last_key, record = ranges[0]
            self._last = first_key, last_key, arrival_from_record(record)
        first, _, arrival = self._last
        return arrival if first <= start else None


def arrival_from_record(record: Version) -> ArrivalTime:
    """Return the arrival that a record holds."""
    return ArrivalTime(record.mtime // NS_PER_MS, record.executable, record.author)


def record_key(key: bytes, last: Dot) -> bytes:
    """Return the key of the record whose range ends with a version of a path."""
    return range_records.record_key(_KIND, directory_of(key), last)


def is_record(key: bytes) -> bool:
    """Whether a key is that of an arrival record."""
    return range_records.is_record(_KIND, key)


def build_arrival_records(versions: Iterable[NewVersion]) -> Iterator[tuple[bytes, PathState]]:
    """Yield the keys and states of the records for all versions that one operation has written."""
    ordered = sorted((directory_of(key), dot, key, arrival) for key, dot, arrival in versions)
    for (_, _, arrival), run in groupby(ordered, lambda one: (one[0], one[1][0], one[3])):
        rows = list(run)
        (_, first, _, _), (_, last, key, _) = rows[0], rows[-1]
        tombstone_key = record_key(key, last)
        if arrival is not None and len(tombstone_key) < MAX_PATH:
            yield tombstone_key, _record_state(first, arrival)


def _record_state(first: Dot, arrival: ArrivalTime) -> PathState:
    mtime = arrival.when_ms * NS_PER_MS
    return range_records.record_state(first, executable=arrival.is_first, mtime=mtime)
