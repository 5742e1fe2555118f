"""Tracks the files that cycles have left out, so that all other writes can still be confirmed.

No cursor is recorded past a file that could not be fetched, as on a full disk. Later cycles resume
after it, and apply the other changes. The acknowledgement then has no cursor. Like that of a slow
cycle, it says how far the receiver has read, and which paths it lacks.
"""

from aeorsync.core.paths import from_key
from aeorsync.node.cluster.overtaking.groups import covering_keys
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.wire.peers import PositionAhead


class FailedPaths:
    """What the pulls or the pushes of one connection have left out since the recorded cursor.

    Attributes:
        position: What the receiver has after the last cycle; None if that is unknown.
    """

    def __init__(self) -> None:
        self.position: PositionAhead | None = None
        self._keys: set[bytes] = set()

    def record_cycle(self, report: CycleReport, ahead: str | None) -> None:
        """Record a cycle. ``ahead`` is the cursor of the partial cycle that it resumed, if any."""
        if ahead is None:
            self._keys = set()
        elif self.position is None or self.position.cursor != ahead:
            self.position = None  # it is unknown what was left out before this cycle
            return
        if report.final_cursor is None or len(report.failed_keys) != report.problem_count:
            self.position = None  # an entry was invalid, or too many files have failed
            return
        self._keys = covering_keys([*self._keys, *report.failed_keys])
        self.position = PositionAhead(report.final_cursor, sorted(map(from_key, self._keys)))
