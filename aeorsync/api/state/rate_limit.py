"""Limits attempts by name, in a sliding window and in bounded memory."""

from collections import deque

from aeorsync.errors import RateLimitedError

MAX_NAMES = 10_000


class RateLimit:
    """Counts attempts in this process; for one event loop, lost at a restart.

    A name may make ``limit`` attempts in any window. Beyond ``max_names``, the name that tried
    least lately is forgotten.
    """

    def __init__(self, limit: int, window_s: float, max_names: int = MAX_NAMES) -> None:
        self._limit = limit
        self._window_s = window_s
        self._max_names = max_names
        # The name that tried last comes last.
        self._times: dict[str, deque[float]] = {}

    def take(self, name: str, now: float) -> None:
        """Count one attempt; a refused one is not counted. ``now`` is in monotonic seconds.

        Raises:
            RateLimitedError: The window is full.
        """
        times = self._times.pop(name, None) or deque()
        while times and times[0] <= now - self._window_s:
            times.popleft()
        self._times[name] = times
        if len(self._times) > self._max_names:
            del self._times[next(iter(self._times))]
        if len(times) >= self._limit:
            wait = int(times[0] + self._window_s - now) + 1
            raise RateLimitedError(f"too many attempts; try again in {wait} seconds", wait)
        times.append(now)
