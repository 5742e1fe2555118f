"""Spreads the scrub of a node over a month, by reading one portion of its chunks each day.

A portion is assigned at 03:00 UTC, when garbage collection wakes the disk anyway, or when the node
next runs. It grows with the time since the previous one. The position and the unread rest of the
portion are stored, so a node that is often switched off continues where it stopped.
"""

from collections.abc import Iterator
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.core.schedule import maintenance_day
from aeorsync.core.times import DAY_MS
from aeorsync.node.storage.store.base import BEFORE_ALL, MAINTENANCE_NOTES, ChunkPosition, Store
from aeorsync.node.storage.store.checking import check_in_order, count_portion, quarantine_indexed
from aeorsync.node.storage.store.local_records import LocalRecord, LocalRecordStore, as_json
from aeorsync.runtime.clock import WallClock

_SAVE_INTERVAL_S: Final = 5.0


class _Progress(msgspec.Struct, frozen=True):
    """The state of the round. Times are in milliseconds since the Unix epoch."""

    finished_ms: int | None = None  # all data has been read since this time
    began_ms: int = 0  # when the unfinished round began
    position: ChunkPosition = BEFORE_ALL  # the last chunk that it has read
    assigned_ms: int | None = None  # when the last portion was assigned
    unread: int = 0  # the number of chunks that are left of that portion


_PROGRESS: Final = LocalRecord(MAINTENANCE_NOTES, "scrub", as_json(_Progress))


def last_read_ms(store: LocalRecordStore) -> int | None:
    """Return the time since which all data has been read; None before the first round ends."""
    return _read_progress(store).finished_ms


def record_complete_read(store: LocalRecordStore, began_ms: int) -> None:
    """Record that a verification has read all data at once."""
    _PROGRESS.write(store, replace(_read_progress(store), finished_ms=began_ms))


def _read_progress(store: LocalRecordStore) -> _Progress:
    return _PROGRESS.read(store) or _Progress()


class ScrubRound:
    """Reads the portions of one store. Blocking, except for the properties.

    Attributes:
        is_at_end: Whether all chunks have been read. The caller then calls `finish`.
    """

    def __init__(self, store: Store, wall: WallClock, round_ms: int) -> None:
        self._store = store
        self._wall = wall
        self._round_ms = round_ms
        self._progress = _read_progress(store)
        self.is_at_end = False

    @property
    def is_due(self) -> bool:
        """Whether a portion is unfinished, or the day has none yet."""
        return self._progress.unread > 0 or self._is_new_day

    @property
    def _is_new_day(self) -> bool:
        assigned_ms, today = self._progress.assigned_ms, maintenance_day(self._wall.now_ms())
        return assigned_ms is None or maintenance_day(assigned_ms) != today

    def read_portion(self) -> Iterator[set[bytes]]:
        """Read what is due. After each small step, yield the chunks that it has quarantined."""
        if self._is_new_day:
            self._assign_portion()
        if self._progress.position == BEFORE_ALL:
            self._progress = replace(self._progress, began_ms=self._wall.now_ms())
        saved_s = self._wall.monotonic()
        for batch in check_in_order(self._store, self._progress.position, self._progress.unread):
            lost = quarantine_indexed(self._store, batch.damaged)
            unread = self._progress.unread - batch.chunks
            self._progress = replace(self._progress, position=batch.last, unread=unread)
            if self._wall.monotonic() - saved_s >= _SAVE_INTERVAL_S:
                self._save()
                saved_s = self._wall.monotonic()
            yield lost
        # If part of the portion is still unread, the store had no more chunks to give.
        self.is_at_end = self._progress.unread > 0
        if not self.is_at_end:
            self._save()

    def _assign_portion(self) -> None:
        progress, now_ms, sizes = self._progress, self._wall.now_ms(), self._store.sizes()
        elapsed_ms = DAY_MS if progress.assigned_ms is None else now_ms - progress.assigned_ms
        portion = count_portion(sizes, max(elapsed_ms, 0), self._round_ms)
        # The rests of earlier portions need not add up to more than all chunks.
        unread = max(portion, min(progress.unread + portion, sizes.chunks))
        self._progress = replace(progress, assigned_ms=now_ms, unread=unread)

    def finish(self) -> None:
        """End the round. If it began before this portion, the rest of that begins the next one."""
        progress = self._progress
        unread = progress.unread if progress.began_ms < (progress.assigned_ms or 0) else 0
        self._progress = replace(progress, position=BEFORE_ALL, unread=unread)
        self.is_at_end = False
        self._save(finished_ms=progress.began_ms)

    def _save(self, finished_ms: int | None = None) -> None:
        """Store the progress, and keep a later time that a verification has recorded."""
        recorded_ms = last_read_ms(self._store)
        is_later = finished_ms is None or finished_ms < (recorded_ms or 0) <= self._wall.now_ms()
        latest_ms = recorded_ms if is_later else finished_ms
        _PROGRESS.write(self._store, replace(self._progress, finished_ms=latest_ms))
