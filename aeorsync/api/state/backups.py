"""Tracks whether a node's backup is current. It never reads the backup's disk, which may hang."""

from collections import deque
from pathlib import Path

import msgspec

from aeorsync.core.times import HOUR_MS
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.storage.backup.state import read_state


class BackupStatus(msgspec.Struct, frozen=True):
    """The status of a node's backup.

    Attributes:
        last_success_at: When the last good backup began, in milliseconds since the Unix epoch.
            Null if there is none.
        warning: Why the backup needs attention. Null if it does not.
        last_checked_at: All content of the backup has been read and checked since this time, in
            milliseconds since the Unix epoch. Null if the first check is unfinished.
    """

    last_success_at: int | None = None
    warning: str | None = None
    last_checked_at: int | None = None


class BackupMonitor:
    """Compares the recorded backup with the clock, and with the access changes since the start."""

    def __init__(self, data: Path, wall: WallClock) -> None:
        self.data = data
        self.wall = wall
        self.is_due = True  # access may have changed just before the last stop
        self._changes_ms: deque[int] = deque(maxlen=1000)

    def record_change(self, _: object) -> None:
        """Note that access has changed or a purge has progressed. Thread-safe."""
        self.is_due = True
        self._changes_ms.append(self.wall.now_ms())

    def status(self, *, has_peers: bool) -> BackupStatus:
        """Return the current status. Blocking."""
        try:
            state = read_state(self.data)
        except OSError as error:
            return BackupStatus(warning=f"The backup's status cannot be read: {error}")
        if state is None:
            advice = "To back up to another disk, run on the server: aeorsync backup init DEST"
            return BackupStatus(warning=None if has_peers else advice)
        now_ms, good_ms = self.wall.now_ms(), state.good_ms or 0
        if state.error:
            warning = f"The last attempt failed: {state.error}"
            return BackupStatus(state.good_ms, warning, state.checked_ms)
        if abs(now_ms - good_ms) > 48 * HOUR_MS:  # the clock may have been far ahead
            problem = "is over two days old"
        elif any(good_ms < change_ms < now_ms - HOUR_MS for change_ms in self._changes_ms.copy()):
            problem = "lacks an access change or a purge"
        else:
            return BackupStatus(good_ms, None, state.checked_ms)
        command = command_line("backup", "run", state.destination, "-D", self.data)
        warning = f"The backup {problem}. Check its disk, and run: {command}"
        return BackupStatus(state.good_ms, warning, state.checked_ms)
