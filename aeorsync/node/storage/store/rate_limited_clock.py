"""A clock for irreversible decisions, such as permanently removing old files.

The wall clock may be temporarily wrong: years behind until the machine gets the time from the
network, or far ahead after a typing mistake. Removing data by such a clock would lose it. *Proven*
time therefore follows the wall clock, but advances at most `MAX_SPEEDUP` times as fast as this
process's monotonic clock. While the wall clock is correct, the two are equal. If the wall clock
jumps ahead by a day, proven time takes an hour to catch up, and does so only if the wall clock
stays ahead for that hour.

An idle node stores the time once a day. After a restart, an older time only delays removals.
"""

import threading
from typing import Final

from aeorsync.core.hlc import EARLIEST_MS, wall_ms
from aeorsync.core.schedule import maintenance_day
from aeorsync.node.storage.store.base import MAINTENANCE_NOTES, Store
from aeorsync.node.storage.store.local_records import DECIMAL, LocalRecord
from aeorsync.runtime.clock import WallClock

MAX_SPEEDUP: Final = 24
_STORED_TIME: Final = LocalRecord(MAINTENANCE_NOTES, "proven", DECIMAL)
_WRITTEN_MS: Final = 60_000


class RateLimitedClock:
    """A clock that follows the wall clock, but cannot jump ahead. Blocking; thread-safe.

    The manual calls the time of this clock *proven time*.
    """

    def __init__(self, store: Store, wall: WallClock) -> None:
        """Start from the last stored time; if there is none, from the last commit's stamp."""
        self._store = store
        self._wall = wall
        self._lock = threading.Lock()
        self._since = wall.monotonic()
        self._written = _STORED_TIME.read(store) or 0
        self._written_state: tuple[int, int] | None = None
        now = wall.now_ms()
        self._time_ms = self._written or max(
            min(wall_ms(store.head().stamp) or now, now), EARLIEST_MS
        )

    def now_ms(self) -> int:
        """Return milliseconds since the Unix epoch, never later than the wall clock."""
        with self._lock:
            now, since = self._wall.now_ms(), self._wall.monotonic()
            reach = self._time_ms + int((since - self._since) * 1000 * MAX_SPEEDUP)
            self._since = since
            self._time_ms = max(self._time_ms, min(now, reach))
            if self._time_ms - self._written >= _WRITTEN_MS:
                state = self._store.head().stamp, maintenance_day(self._time_ms)
                # Also while catching up, or a node that only runs briefly would stay behind.
                if state != self._written_state or reach < now:
                    _STORED_TIME.write(self._store, self._time_ms)
                    self._written, self._written_state = self._time_ms, state
            return min(now, self._time_ms)
