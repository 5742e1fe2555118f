"""Tracks whether a node's backup is current. It never reads the backup's disk, which may hang."""

from collections import deque
from pathlib import Path

from aeorsync.core.times import HOUR_MS
from aeorsync.errors import CorruptError
from aeorsync.node.storage.backup.state import BackupState, describe_lacking, read_state
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.command_lines import command_line
from aeorsync.wire.attention import NO_BACKUP_ADVICE, UNKNOWN_BACKUP, AttentionItem
from aeorsync.wire.status import BackupStatus


class BackupMonitor:
    """Compares the recorded backup with the clock, and with the access changes since the start.

    Attributes:
        is_due: Whether the automatic backup should run, because a change may be missing from it.
        is_receiving: Whether a backup that began now would lack files that are on their way.
    """

    def __init__(self, data: Path, wall: WallClock) -> None:
        self.data = data
        self.wall = wall
        self.is_due = True  # access may have changed just before the last stop
        self.is_receiving = False
        self._changes_ms: deque[int] = deque(maxlen=1000)

    def record_change(self, _: object) -> None:
        """Note that access has changed or a purge has progressed. Thread-safe."""
        self.is_due = True
        self._changes_ms.append(self.wall.now_ms())

    def status(self, *, has_peers: bool) -> BackupStatus:
        """Return the current status. Blocking."""
        try:
            state = read_state(self.data)
        except CorruptError as error:
            return BackupStatus(warning=_as_warning(self._unreadable_state(error)))
        if state is None:
            return BackupStatus(warning=None if has_peers else NO_BACKUP_ADVICE)
        trouble = self._trouble_of(state)
        warning = None if trouble is None else _as_warning(trouble)
        return BackupStatus(
            state.good_ms, warning, state.checked_ms, state.lacking_files, state.was_receiving
        )

    def find_trouble(self) -> AttentionItem | None:
        """Return the backup's entry in the attention list. Blocking."""
        try:
            state = read_state(self.data)
        except CorruptError as error:
            return self._unreadable_state(error)
        return None if state is None else self._trouble_of(state)

    def _unreadable_state(self, error: CorruptError) -> AttentionItem:
        text = (
            f"{UNKNOWN_BACKUP}, so automatic backups have stopped: {error.message}. Check that "
            "file's owner and disk. To replace it, run on the server, with the backup's folder "
            "as DEST:"
        )
        command = command_line("backup", "init", "DEST", "-D", self.data)
        return AttentionItem(id="backup-unknown", kind="backup", text=text, command=command)

    def _trouble_of(self, state: BackupState) -> AttentionItem | None:
        run_command = command_line("backup", "run", state.destination, "-D", self.data)
        if state.error:
            return _failure(state.error, run_command)
        if problem := self._describe_age(state.good_ms or 0):
            text = f"The backup {problem}. Check its disk, and run on the server:"
            return AttentionItem(id="backup-old", kind="backup", text=text, command=run_command)
        if state.disk_risk:
            text = (
                f"The backup in {state.destination} {state.disk_risk}. Mount another disk there, "
                "name another folder, or add --same-disk to accept the risk. Run on the server:"
            )
            command = self._init_command(state, {"--partial": state.allows_partial})
            return AttentionItem(id="backup-unsafe", kind="backup", text=text, command=command)
        if state.lacking_files and not state.allows_partial:
            text = (
                f"The backup lacks {describe_lacking(state.lacking_files)}. To include them, let "
                "this node store all copies of their folders, and then run a backup again. If you "
                "back up the other nodes too, or accept the risk, run on the server:"
            )
            choices = {"--same-disk": state.allows_any_disk, "--manual": not state.is_automatic}
            command = self._init_command(state, choices | {"--partial": True})
            return AttentionItem(id="backup-partial", kind="backup", text=text, command=command)
        return None

    def _init_command(self, state: BackupState, choices: dict[str, bool]) -> str:
        """Return a ``backup init`` command with the chosen flags. It resets all others."""
        flags = [flag for flag, is_chosen in choices.items() if is_chosen]
        return command_line("backup", "init", state.destination, "-D", self.data, *flags)

    def _describe_age(self, good_ms: int) -> str | None:
        """Return why the last good backup, which began at ``good_ms``, is too old, if it is."""
        now_ms = self.wall.now_ms()
        if abs(now_ms - good_ms) > 48 * HOUR_MS:  # the clock may have been far ahead
            return "is over two days old"
        hour_ago_ms = now_ms - HOUR_MS
        if any(good_ms < change_ms < hour_ago_ms for change_ms in self._changes_ms.copy()):
            return "lacks an access change or a purge"
        return None


def _failure(error: str, run_command: str) -> AttentionItem:
    text = f"The last backup failed: {error}"
    if " -D " in error:  # it ends with a complete command of its own
        return AttentionItem(id="backup-failed", kind="backup", text=text)
    text = f"{text.removesuffix('.')}. When that is fixed, run on the server:"
    return AttentionItem(id="backup-failed", kind="backup", text=text, command=run_command)


def _as_warning(trouble: AttentionItem) -> str:
    return f"{trouble.text} {trouble.command}".rstrip()
