"""Makes and updates a node's backup, and records the result in its `BackupState`."""

import os
from contextlib import closing, suppress
from copy import copy
from pathlib import Path
from typing import NamedTuple

from aeorsync.config.settings import Exit
from aeorsync.errors import CorruptError, StartupError
from aeorsync.node.cluster.peers.records import load_connections
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.storage.backup.activation import startable_database
from aeorsync.node.storage.backup.copying import copy_folder
from aeorsync.node.storage.backup.destination import (
    Origin,
    explain_errors,
    is_backup,
    mark_backup,
    name_damaged_database,
    refusal,
)
from aeorsync.node.storage.backup.disks import find_disk_risk
from aeorsync.node.storage.backup.inspection import read_origin
from aeorsync.node.storage.backup.reader import FolderReader
from aeorsync.node.storage.backup.state import (
    STATE_FILE,
    BackupState,
    read_state,
    write_state,
)
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime.command_lines import command_line


class BackupChoices(NamedTuple):
    """The flags of ``backup init``, which are stored in the node's `BackupState`."""

    is_automatic: bool
    allows_any_disk: bool
    allows_partial: bool


def init_backup(
    folder: DataFolder, destination: Path, choices: BackupChoices, reporter: Reporter
) -> BackupState:
    """Make the first backup of an initialized folder, and record its destination."""
    with explain_errors(destination):
        if not choices.allows_any_disk and (risk := find_disk_risk(folder.path, destination)):
            advice = "Mount the other disk, or add --same-disk"
            raise refusal(f"{destination} {risk}", advice)
        is_private = mark_backup(folder.path, destination)
        if not is_private:
            reporter.warn(f"other users can read your files and signing key in {destination}")
        if not folder.has_key:
            reporter.warn("the backup lacks the node's identity file; keep a copy of that file")
        with (
            name_damaged_database(folder.path, "Stop the node and run aeorsync verify"),
            closing(FolderReader(folder.path)) as reader,
        ):
            connections = load_connections(reader)
        if any(peer.is_filtered or not peer.pulls for peer in connections):
            reporter.warn("the backup lacks any files that peers do not sync to this node")
        return _back_up(folder.path, destination, reporter, choices=choices)


def update_backup(
    folder: DataFolder, destination: Path | None, reporter: Reporter, *, force: bool
) -> BackupState:
    """Update a backup, by default the one that the node has recorded."""
    if destination is None:
        folder.check_initialized()
        destination = _recorded_destination(folder.path)
    elif not is_backup(destination) and not os.path.lexists(folder.path / STATE_FILE):
        command = command_line("backup", "init", destination, "-D", folder.path)
        reporter.warn(f"This node has not recorded a backup. To make a first one, run: {command}")
    with explain_errors(destination):
        state = _back_up(folder.path, destination, reporter, force=force)
        if risk := find_disk_risk(folder.path, destination):  # a backup there is better than none
            reporter.warn(f"{destination} {risk}")
    return state


def _recorded_destination(data: Path) -> Path:
    advice = f"To set one up, run: {command_line('backup', 'init', 'DEST', '-D', data)}"
    try:
        state = read_state(data)
    except CorruptError as error:
        raise refusal(f"{error.message}, so the node's backup is unknown", advice) from error
    if state is None:
        raise StartupError(f"this node has not recorded a backup. {advice}", Exit.USAGE)
    return Path(state.destination)


def _back_up(
    data: Path,
    destination: Path,
    reporter: Reporter,
    *,
    force: bool = False,
    choices: BackupChoices | None = None,
) -> BackupState:
    """Copy the node, and record the result in its `BackupState`.

    ``backup run`` passes no ``choices``, and the stored ones are unchanged.
    """
    try:
        with reporter.show_progress() as progress:
            origin = copy_folder(data, destination, progress, force=force)
    except StartupError as error:
        _record_failure(
            data, destination, error, is_automatic=bool(choices and choices.is_automatic)
        )
        raise
    recorded, state_problem = _try_read_state(data)
    state = _state_after_copy(recorded, destination, origin)
    if choices is not None:
        state.is_automatic = choices.is_automatic
        state.allows_any_disk = choices.allows_any_disk
        state.allows_partial = choices.allows_partial
    # The warning of an automatic run has no reader, so the node's attention list shows it.
    is_disk_checked = state.is_automatic and not state.allows_any_disk
    state.disk_risk = find_disk_risk(data, destination) if is_disk_checked else None
    # Only `backup init` replaces a damaged state, which needs attention until then.
    if choices is not None or state_problem is None:
        _save_state(data, state, recorded, reporter)
    if choices is None and recorded is None:
        command = command_line("backup", "init", destination, "-D", data)
        reason = "" if state_problem is None else f", because {state_problem}"
        reporter.warn(f"Automatic backups are off{reason}. To turn them on, run: {command}")
    if state.error:
        raise StartupError(state.error, Exit.DAMAGED)
    return state


def _try_read_state(data: Path) -> tuple[BackupState | None, str | None]:
    """Return the recorded state, or else why it is unreadable. That never prevents a backup."""
    try:
        return read_state(data), None
    except CorruptError as error:
        return None, error.message


def _record_failure(
    data: Path, destination: Path, error: StartupError, *, is_automatic: bool
) -> None:
    """Record why a copy failed, if its destination is the node's recorded backup.

    If ``backup init`` fails on an existing backup of this node while automatic backups are off,
    that destination first becomes the recorded, automatic backup.
    """
    if error.exit_code == Exit.DATA_LOCKED:  # another run is at work, and records its own result
        return
    state, _ = _try_read_state(data)
    was_automatic = state is not None and state.is_automatic
    is_resuming = is_automatic and not was_automatic and _is_backup_of(data, destination)
    if is_resuming:
        # The refusal may recommend `backup run --force`, which keeps this setting.
        state = BackupState(str(destination), is_automatic=True)
    if state and _has_destination(state, destination):
        state.error = error.message
        write_state(data, state)


def _state_after_copy(
    recorded: BackupState | None, destination: Path, origin: Origin
) -> BackupState:
    state = BackupState(str(destination))
    if recorded and _has_destination(recorded, destination):
        state = copy(recorded)
    state.damaged_chunks = sorted(name.hex() for name in origin.unreadable_ids)
    if origin.is_damaged:
        state.error = (
            f"the node is damaged. Its intact data was copied to {destination}, and no content "
            "was removed there. If an earlier run copied the damaged files, the backup may have "
            "good copies. To list those files, stop the node and run aeorsync verify"
        )
    else:
        state.error = None
        state.good_ms = origin.at_ms
        state.checked_ms = origin.check_round.finished_ms
        state.lacking_files = origin.lacking_files or 0
        state.was_receiving = origin.was_receiving
    return state


def _save_state(
    data: Path, state: BackupState, recorded: BackupState | None, reporter: Reporter
) -> None:
    """Save the state, unless it describes an extra, manual copy beside an automatic backup.

    Saving that one would end the automatic backups, and hide their failures.
    """
    if recorded is None or not recorded.is_automatic:
        write_state(data, state)
        return
    if recorded.destination == state.destination:
        write_state(data, state)
    elif state.is_automatic:  # the automatic backup has a new destination
        write_state(data, state)
        reporter.warn(f"The backup in {recorded.destination} is no longer updated.")


def _is_backup_of(data: Path, destination: Path) -> bool:
    with suppress(StartupError):
        return read_origin(destination).database == startable_database(data)
    return False


def _has_destination(state: BackupState, destination: Path) -> bool:
    return Path(state.destination).resolve() == destination.resolve()
