"""Wall clocks that tests control."""

from typing import Final

from aeorsync.runtime.clock import SystemClock

SKEW: Final = "TEST_SKEW_S"
"""The environment variable with the clock offset for `tests.support.timing.skewed_clock`."""


def skewed(seconds: int) -> dict[str, str]:
    """Return the environment that skews the clock of a `NodeProcess`."""
    return {SKEW: f"{seconds}"} if seconds else {}


class FakeClock:
    """See `runtime.clock.WallClock`; every reading is one millisecond later than the last."""

    def __init__(self, now_ms: int = 1_700_000_000_000) -> None:
        self.now = now_ms

    def now_ms(self) -> int:
        self.now += 1
        return self.now

    def now_ns(self) -> int:
        return self.now_ms() * 1_000_000

    def monotonic(self) -> float:
        return self.now_ms() / 1000


class AdjustableClock(FakeClock):
    """A fake clock whose wall time can be changed while a node runs."""

    ahead = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.ahead

    def monotonic(self) -> float:
        return (self.now_ms() - self.ahead) / 1000


class FastForwardClock(SystemClock):
    """The system clock, with a way to advance it without waiting.

    Nodes keep only versions that last for a second, or that another writer replaces.
    """

    ahead_ms = 0

    def advance_s(self, seconds: int) -> None:
        """Advance the clock."""
        self.ahead_ms += seconds * 1000

    def now_ms(self) -> int:
        return super().now_ms() + self.ahead_ms

    def now_ns(self) -> int:
        return super().now_ns() + self.ahead_ms * 1_000_000
