"""Chooses the time between the periodic scans of a watched folder from what they cost.

The *cost* is the processor time in which a full pass scans and plans. It excludes transfers and
waiting, so neither a slow line nor a busy machine lengthens the interval.

    rule                                             reason
    ----                                             ------
    the interval is `_COST_RATIO` times the cost     The scans take under 1% of a core.
    the cheaper of the last two passes counts        One pass may have read or planned many files.
    the first pass counts up to `_MAX_FIRST_COST_S`, No second one confirms it yet.
    and not at all if it synced many files
    other folders of the process add their costs,    The folders of a service share that 1%, and a
    each up to the folder's own                      large one must not delay a small one.
    small differences are ignored                    The user is told about each new interval.
"""

from typing import ClassVar, Final
from weakref import WeakSet

_COST_RATIO: Final = 150
_MAX_FIRST_COST_S: Final = 2.0
"""The cost that leads to the usual interval of five minutes."""
_MIN_GROWTH: Final = 1.25
_MIN_SHRINKAGE: Final = 2.0
"""The factors by which the interval must grow or shrink before it is changed."""


class ScanInterval:
    """The shortest interval that one folder's scans can afford. Belongs to one event loop.

    Attributes:
        seconds: The interval, or 0 while no cost is known.
    """

    _watched: ClassVar[WeakSet[ScanInterval]] = WeakSet()
    """The intervals of all folders that this process watches."""

    def __init__(self) -> None:
        self.seconds = 0.0
        self._cost_s = 0.0
        self._last_pass_s: float | None = None

    @property
    def is_measured(self) -> bool:
        """Whether a full pass has been recorded."""
        return self._last_pass_s is not None

    def record_pass(self, processor_s: float, *, is_large: bool) -> None:
        """Adapt the interval to a full pass. One that ``is_large`` has synced many paths."""
        if self._last_pass_s is not None:
            self._cost_s = min(processor_s, self._last_pass_s)
        elif not is_large:
            self._cost_s = min(processor_s, _MAX_FIRST_COST_S)
        self._last_pass_s = processor_s
        self._watched.add(self)
        shared_cost_s = sum(min(one._cost_s, self._cost_s) for one in self._watched)  # noqa: SLF001
        needed = _COST_RATIO * shared_cost_s
        if needed > self.seconds * _MIN_GROWTH or needed < self.seconds / _MIN_SHRINKAGE:
            self.seconds = needed

    def close(self) -> None:
        """Stop counting this folder's cost toward the intervals of other folders."""
        self._watched.discard(self)
