"""Determines a synced folder's current status without scanning it or contacting a server.

The status file records what a client knew when it wrote the file. The record's locks and heartbeat
show whether that client is still running, and the status is corrected accordingly.
"""

import os
from datetime import UTC, datetime
from enum import Enum
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from aeorsync.config.values import Exit
from aeorsync.device.folder.ledger import heartbeat, pause
from aeorsync.device.folder.ledger.heartbeat import Liveness
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderState, StatusRecord
from aeorsync.device.folder.ledger.user_pauses import Pause, PauseReason, Pauses
from aeorsync.device.folder.model.events import Cause, Paused, ProblemReason
from aeorsync.device.folder.model.options import USUAL_RESCAN_S
from aeorsync.runtime.clock import SystemClock
from aeorsync.runtime.command_lines import find_mount, forget_command
from aeorsync.system import processes, volumes


class ClientState(Enum):
    """The state of a folder's client. Values appear in JSON output."""

    NONE = "none"
    RUNNING = "running"  # a single run
    STARTING = "starting"
    WATCHING = "watching"  # it has completed a pass since it opened the folder
    WAITING = "waiting"
    PAUSED = "paused"
    NOT_RESPONDING = "not-responding"


_EXIT_CODES_BY_STATE: Final = {
    FolderState.NEW: Exit.OK,
    FolderState.SYNCED: Exit.OK,
    FolderState.WAITING: Exit.PROBLEMS,
    FolderState.CONFLICTS: Exit.CONFLICTS,
    FolderState.PROBLEMS: Exit.PROBLEMS,
    FolderState.OFFLINE: Exit.NODE_UNREACHABLE,
    FolderState.STOPPED: Exit.FAILED,
    FolderState.PAUSED: Exit.PAUSED,
}


class _CauseMeaning(NamedTuple):
    """The exit code and the advice for one cause for which a watching client waits."""

    exit_code: Exit
    resumes_when: str  # completes "Syncing resumes automatically when ..."


_WHEN_RESOLVED: Final = "that is resolved"
_CAUSE_MEANINGS: Final[dict[str, _CauseMeaning]] = {
    Cause.SERVER.value: _CauseMeaning(Exit.NODE_UNREACHABLE, "the server responds again"),
    Cause.UNTRUSTED.value: _CauseMeaning(
        Exit.NODE_UNREACHABLE,
        "the right server responds. If this network has a login page, sign in there",
    ),
    Cause.REFUSED.value: _CauseMeaning(
        Exit.NODE_REFUSED, "the key works again, or you log in with another"
    ),
    Cause.OTHER_CLUSTER.value: _CauseMeaning(Exit.FOLDER_GONE, "the right cluster responds again"),
    Cause.FOLDER.value: _CauseMeaning(Exit.FOLDER_GONE, "the folder is back"),
    Cause.MOVED.value: _CauseMeaning(Exit.FOLDER_GONE, _WHEN_RESOLVED),
    Cause.PRIVATE.value: _CauseMeaning(Exit.FOLDER_GONE, _WHEN_RESOLVED),
    Cause.BUSY.value: _CauseMeaning(Exit.DATA_LOCKED, "the other process has finished"),
    Cause.DISK.value: _CauseMeaning(Exit.PROBLEMS, "the disk or the system allows it again"),
    Cause.DAMAGED.value: _CauseMeaning(Exit.DAMAGED, _WHEN_RESOLVED),
    Cause.ERROR.value: _CauseMeaning(
        Exit.FAILED, "a retry succeeds. This is a bug; please report it"
    ),
}


class FolderStatus(msgspec.Struct, frozen=True):
    """The current status of a folder.

    Attributes:
        status_record: The status record, with the state that applies now.
        advice: What the user can do or expect; empty if there is nothing to say.
        pause: The pause that was requested. It has taken effect if the state is ``paused``.
    """

    status_record: StatusRecord
    client: ClientState
    advice: str = ""
    pause: Pause | None = None

    @property
    def exit_code(self) -> int:
        """The exit code of ``sync status`` for this folder."""
        stored = self.status_record
        if stored.cause in _CAUSE_MEANINGS:
            return _CAUSE_MEANINGS[stored.cause].exit_code
        is_held = any(problem.why == ProblemReason.HELD.value for problem in stored.problems)
        if is_held and stored.state is FolderState.PROBLEMS:
            return Exit.MASS_DELETION
        return stored.exit_code or _EXIT_CODES_BY_STATE[stored.state]


def read_status(record: FolderRecord) -> FolderStatus | None:
    """Return the current status of a folder; None if it has no status file."""
    # The client writes the status file before its first heartbeat, so that file is read last.
    liveness = heartbeat.read_liveness(record.folder)
    is_running = record.is_running
    stored = record.read()
    if stored is None:
        return None
    client = _derive_client_state(stored, liveness, is_running=is_running)
    if client is ClientState.NONE:
        stored = replace(stored, settings_problem="")
    if client is ClientState.WATCHING and stored.state is not FolderState.WAITING:
        # An idle client does not record its periodic passes, but it would record a late or failed
        # one. So it counts as having made one within the usual interval.
        earliest_ms = SystemClock().now_ms() - int(USUAL_RESCAN_S * 1000)
        stored = replace(stored, last_pass=max(stored.last_pass, earliest_ms))
    is_silent = client in {ClientState.NONE, ClientState.NOT_RESPONDING}
    if is_silent and not stored.exit_code and not _is_writable(record):
        reason = f"{record.folder} is read-only or full, so no client can record its work"
        stopped = replace(_mark_stopped(stored, reason), exit_code=Exit.PROBLEMS)
        return FolderStatus(stopped, client, "Make it writable, or free some space on its disk.")
    # There are two kinds of pause: the user's, and that of a command which needs the folder.
    user_pause = Pauses(record.state_directory).find(Path(stored.local))
    if client is not ClientState.NOT_RESPONDING and pause.is_requested(record.folder):
        return FolderStatus(_mark_waiting(stored), ClientState.PAUSED, pause=user_pause)
    status = _derive_folder_status(stored, client)
    if user_pause is None:
        return status
    return _apply_pause(status, user_pause, is_open=is_running)


def _apply_pause(status: FolderStatus, requested: Pause, *, is_open: bool) -> FolderStatus:
    """Add the user's pause to a status. The state becomes ``paused`` once the folder is closed."""
    stored, client = status.status_record, status.client
    has_client = client is not ClientState.NONE
    has_crashed = not has_client and stored.started_at
    if has_crashed or client is ClientState.NOT_RESPONDING:  # a pause must not hide that
        return replace(status, pause=requested)
    if is_open:
        return replace(status, pause=requested)
    paused = replace(stored.without_failure(), state=FolderState.PAUSED, late=[])
    client = ClientState.PAUSED if has_client else ClientState.NONE
    return FolderStatus(paused, client, pause=requested)


def _derive_client_state(
    stored: StatusRecord, liveness: Liveness, *, is_running: bool
) -> ClientState:
    """Combine the three sources that say whether a folder has a client.

    Args:
        stored: The status file. Only a watching client sets its ``started_at``.
        liveness: The heartbeat. Only a watching client has one.
        is_running: Whether any process has the folder open.
    """
    if liveness is Liveness.HUNG:
        return ClientState.NOT_RESPONDING
    is_from_watcher = bool(stored.started_at)
    if is_from_watcher and liveness is Liveness.ALIVE:
        return _derive_live_watcher_state(stored, is_running=is_running)
    if is_from_watcher and liveness is Liveness.STARTING:
        return ClientState.STARTING
    if is_running:
        return ClientState.RUNNING
    # A watching client may be present without having written the status file yet.
    return ClientState.NONE if liveness is Liveness.ABSENT else ClientState.STARTING


def _derive_live_watcher_state(stored: StatusRecord, *, is_running: bool) -> ClientState:
    if stored.cause:
        return ClientState.WAITING
    if is_running and not stored.is_starting:
        return ClientState.WATCHING
    return ClientState.STARTING


def _derive_folder_status(stored: StatusRecord, client: ClientState) -> FolderStatus:
    """Correct the stored status for the client's actual state, and add advice."""
    mount = find_mount(stored.local)
    command = f"{stored.command} --watch" if mount is None else mount.command
    restart = f"restart its service, or run `{command}`."
    if client is ClientState.WAITING:
        meaning = _CAUSE_MEANINGS.get(stored.cause)
        when = _WHEN_RESOLVED if meaning is None else meaning.resumes_when
        return FolderStatus(stored, client, f"Syncing resumes automatically when {when}.")
    if client is ClientState.STARTING:
        return FolderStatus(_mark_waiting(stored), client)
    if client is ClientState.NOT_RESPONDING:
        reason = "the watching client is suspended or hung, or the folder's disk is not responding"
        kill = processes.format_kill_command(stored.pid)
        advice = f"If this continues, end it with {kill}. Then {restart}"
        return FolderStatus(_mark_stopped(stored, reason), client, advice if stored.pid else "")
    if client is ClientState.NONE and stored.started_at:
        reason = "the watching client has exited"
        if stored.cause:
            reason += f". It was waiting: {stored.reason}"
        forget = forget_command(stored.local)
        advice = f"To continue, {restart} If you no longer sync this folder, run `{forget}`."
        return FolderStatus(_mark_stopped(stored, reason), client, advice)
    return FolderStatus(stored, client)


def _mark_stopped(stored: StatusRecord, reason: str) -> StatusRecord:
    return replace(_mark_waiting(stored), state=FolderState.STOPPED, reason=reason)


def _mark_waiting(stored: StatusRecord) -> StatusRecord:
    """Return a status record that claims neither a completed sync nor an earlier failure."""
    return replace(stored.without_failure(), state=FolderState.WAITING)


def _is_writable(record: FolderRecord) -> bool:
    try:
        space = volumes.space(record.folder)
    except OSError:
        return False
    is_full = space.total and not space.usable  # a total of 0 means that it is not reported
    return os.access(record.folder, os.W_OK) and not is_full


def describe_pause(pause: Pause | Paused) -> str:
    """Return a phrase such as "paused until 2026-05-04 16:30", in local time."""
    if pause.reason == PauseReason.METERED:
        return "paused on a metered network"
    if not pause.until:
        return "paused"
    until = datetime.fromtimestamp(pause.until / 1000, UTC).astimezone()
    return f"paused until {until:%Y-%m-%d %H:%M}"
