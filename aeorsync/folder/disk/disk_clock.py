"""Tells the time as the disk of a folder has it: a file server has a clock of its own."""

from contextlib import suppress
from typing import Final

from aeorsync.errors import AeorError
from aeorsync.folder.disk import dates
from aeorsync.folder.disk.root import SafeRoot
from aeorsync.runtime.clock import WallClock

_LASTS_NS: Final = 600 * 1_000_000_000
"""So long the clock of a disk counts as known, for both clocks may be set."""


class DiskClock:
    """A clock that tells the time at which the disk of a folder dates a change of now."""

    def __init__(self, root: SafeRoot, clock: WallClock) -> None:
        self._root = root
        self._clock = clock
        self._ahead = 0
        self._asked: int | None = None

    def now_ms(self) -> int:
        """Return milliseconds since the Unix epoch, as this machine has it."""
        return self._clock.now_ms()

    def monotonic(self) -> float:
        """Return seconds since some moment; never goes back."""
        return self._clock.monotonic()

    def now_ns(self) -> int:
        """Return nanoseconds since the Unix epoch, as the disk has it. Blocking.

        Rather too few than too many, so that no change seems older than it is.
        """
        now = self._clock.now_ns()
        if self._root.is_shared and (self._asked is None or abs(now - self._asked) > _LASTS_NS):
            with suppress(AeorError, OSError), self._root.folder() as top:
                self._ahead = dates.now_ns(top) - self._clock.now_ns()
            # A disk that cannot be written to is asked again later, too.
            self._asked = now
        return now + self._ahead
