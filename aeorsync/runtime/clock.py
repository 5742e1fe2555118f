"""Reads the clocks of this machine, which no other module does, and formats exact times."""

import time
from datetime import UTC, datetime, timedelta
from typing import Protocol


def exact_time(ms: int) -> str:
    """Return a local time to the millisecond, as ``--at`` reads it in any time zone."""
    moment = datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=ms)
    return moment.astimezone().isoformat(" ", "milliseconds")


class WallClock(Protocol):
    """Tells the time; tests use an implementation that stands still."""

    def now_ms(self) -> int:
        """Return milliseconds since the Unix epoch; may go back."""

    def now_ns(self) -> int:
        """Return nanoseconds since the Unix epoch; may go back."""

    def monotonic(self) -> float:
        """Return seconds since some moment; never goes back."""


class SystemClock:
    """The clock of this machine."""

    def now_ms(self) -> int:
        """Return milliseconds since the Unix epoch; may go back."""
        return time.time_ns() // 1_000_000

    def now_ns(self) -> int:
        """Return nanoseconds since the Unix epoch; may go back."""
        return time.time_ns()

    def monotonic(self) -> float:
        """Return seconds since some moment; never goes back."""
        return time.monotonic()
