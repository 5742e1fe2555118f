"""Implements ``backup init`` and ``backup run``."""

import os
from contextlib import closing, suppress
from copy import copy
from pathlib import Path
from typing import NamedTuple

from aeorsync.cli.output.text import print_json
from aeorsync.cli.printing import print_text, print_warning
from aeorsync.cli.start import warn_if_in_synced_folder
from aeorsync.config.settings import Exit
from aeorsync.errors import CorruptError, StartupError
from aeorsync.node.cluster.peers.records import load_connections
from aeorsync.node.operations.maintenance import find_data_folder, show_progress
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
    describe_lacking,
    read_state,
    write_state,
)
from aeorsync.runtime.command_lines import command_line


class _Choices(NamedTuple):
    """The flags of ``backup init``, which are stored in the node's `BackupState`."""

    is_automatic: bool
    allows_any_disk: bool
    allows_partial: bool


def init(  # one parameter per flag
    data: str | None,
    destination: Path,
    *,
    same_disk: bool,
    manual: bool,
    as_json: bool,
    is_partial: bool = False,
) -> None:
    """Make the first backup, and record its destination."""
    folder = find_data_folder(data)
    folder.check_initialized()
    with explain_errors(destination):
        if any(warn_if_in_synced_folder(destination)):
            raise refusal(f"{destination} is inside a synced folder", "Choose another folder")
        if not same_disk and (risk := find_disk_risk(folder.path, destination)):
            advice = "Mount the other disk, or add --same-disk"
            raise refusal(f"{destination} {risk}", advice)
        is_private = mark_backup(folder.path, destination)
        if not is_private:
            print_warning(f"other users can read your files and signing key in {destination}")
        if not folder.has_key:
            print_warning("the backup lacks the node's identity file; keep a copy of that file")
        with (
            name_damaged_database(folder.path, "Stop the node and run aeorsync verify"),
            closing(FolderReader(folder.path)) as reader,
        ):
            connections = load_connections(reader)
        if any(peer.is_filtered or not peer.pulls for peer in connections):
            print_warning("the backup lacks any files that peers do not sync to this node")
        choices = _Choices(
            is_automatic=not manual, allows_any_disk=same_disk, allows_partial=is_partial
        )
        _back_up(folder.path, destination, choices=choices, as_json=as_json)
    if not (manual or as_json):
        print_text("The running node updates it daily, and soon after access changes.")


def run(data: str | None, destination: Path | None, *, force: bool, as_json: bool) -> None:
    """Update a backup, by default the one that the node has recorded."""
    folder = find_data_folder(data)
    if destination is None:
        folder.check_initialized()
        destination = _recorded_destination(folder.path)
    elif not is_backup(destination) and not os.path.lexists(folder.path / STATE_FILE):
        command = command_line("backup", "init", destination, "-D", folder.path)
        print_warning(f"This node has not recorded a backup. To make a first one, run: {command}")
    with explain_errors(destination):
        _back_up(folder.path, destination, force=force, as_json=as_json)
        if risk := find_disk_risk(folder.path, destination):  # a backup there is better than none
            print_warning(f"{destination} {risk}")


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
    *,
    as_json: bool,
    force: bool = False,
    choices: _Choices | None = None,
) -> None:
    """Copy the node, and record the result in its `BackupState`.

    ``backup run`` passes no ``choices``, and the stored ones are unchanged.
    """
    try:
        with show_progress(as_json=as_json) as progress:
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
        _save_state(data, state, recorded)
    if choices is None and recorded is None:
        command = command_line("backup", "init", destination, "-D", data)
        reason = "" if state_problem is None else f", because {state_problem}"
        print_warning(f"Automatic backups are off{reason}. To turn them on, run: {command}")
    if state.error:
        raise StartupError(state.error, Exit.DAMAGED)
    _report(state, as_json=as_json)


def _try_read_state(data: Path) -> tuple[BackupState | None, str | None]:
    """Return the recorded state, or else why it is unreadable. That never prevents a backup."""
    try:
        return read_state(data), None
    except CorruptError as error:
        return None, error.message


def _report(state: BackupState, *, as_json: bool) -> None:
    if as_json:
        print_json(
            {
                "destination": state.destination,
                "good_ms": state.good_ms,
                "lacking_files": state.lacking_files,
                "was_receiving": state.was_receiving,
            }
        )
    elif state.lacking_files:
        lacking = describe_lacking(state.lacking_files)
        print_text(
            f"The backup in {state.destination} was updated, but lacks {lacking}.", "yellow"
        )
    elif state.was_receiving:
        print_text(
            f"The backup in {state.destination} was updated, but may lack files that this node "
            "was still receiving. Update it again when they have arrived.",
            "yellow",
        )
    else:
        print_text(f"The backup in {state.destination} is up to date.")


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


def _save_state(data: Path, state: BackupState, recorded: BackupState | None) -> None:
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
        print_warning(f"The backup in {recorded.destination} is no longer updated.")


def _is_backup_of(data: Path, destination: Path) -> bool:
    with suppress(StartupError):
        return read_origin(destination).database == startable_database(data)
    return False


def _has_destination(state: BackupState, destination: Path) -> bool:
    return Path(state.destination).resolve() == destination.resolve()
