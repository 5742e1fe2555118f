"""The prompts, messages and service control of ``backup restore`` and ``move --to PATH``."""

import os
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Final

import typer

from aeorsync.cli.admin.data_folders import terminal_reporter
from aeorsync.cli.devices.local_node import start_service
from aeorsync.cli.devices.service_command import ServiceName, start_installed, stop_installed
from aeorsync.cli.output.confirm import confirm
from aeorsync.cli.output.text import format_time, print_json
from aeorsync.cli.printing import print_notice, print_warning
from aeorsync.config.settings import Exit, load
from aeorsync.config.values import CommandError
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.node.operations.access_recovery import recover_access
from aeorsync.node.operations.data_link import resolve_default_target
from aeorsync.node.operations.folder_move import begin_move, finish_move
from aeorsync.node.operations.restore import RestorePlan, restore_node
from aeorsync.node.operations.server_login import store_root_login
from aeorsync.node.storage.backup.destination import explain_errors
from aeorsync.node.storage.backup.state import describe_lacking
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import log
from aeorsync.runtime.command_lines import command_line
from aeorsync.system import user

_DAMAGE_QUESTION: Final = "The backup is damaged. Replace the original node anyway?"


def restore(
    backup: Path, data: str | None, *, yes: bool, has_service: bool, as_json: bool
) -> None:
    """Restore a node, sign its administrator in, and start its service."""
    new = _find_folder(data)
    with explain_errors(new):
        plan, restored, is_key_lost, is_database_damaged = restore_node(
            backup,
            new,
            terminal_reporter(as_json=False),
            has_service=has_service,
            confirm_plan=partial(_confirm_restore, assume_yes=yes),
            confirm_damage=partial(confirm, _DAMAGE_QUESTION, assume_yes=yes),
        )
        url = _recover_access(DataFolder(new), may_log_in=plan.is_default)
        _report_owner(new)
    _advise_next_backup(plan, is_database_damaged=is_database_damaged)
    if is_key_lost:
        text = (
            f"the data was restored to {new}, but the node cannot start without its signing key, "
            "which the backup has lost. Put a copy of signing.key there, or import the key"
        )
        raise StartupError(text, Exit.DAMAGED)
    is_started = False
    if url and plan.is_default and has_service:
        is_started = start_service(url)
    # A damaged restore prints no JSON result, because it ends with the error below.
    _report(backup, new, is_started=is_started, as_json=as_json and restored.is_intact)
    lacking = describe_lacking(restored.lacking_files)
    if not restored.is_intact:
        also = f", and lacks {lacking}" if restored.lacking_files else ""
        text = f"the node was restored, but the backup is damaged{also}. See the warnings above"
        raise StartupError(text, Exit.DAMAGED)
    if restored.lacking_files:
        print_warning(
            f"The backup lacks {lacking}. Connect those nodes to read them. If those nodes are "
            "lost, restore their backups too."
        )
        raise typer.Exit(Exit.DAMAGED)


def _recover_access(folder: DataFolder, *, may_log_in: bool) -> str | None:
    """List who has access, and return the node's URL. ``may_log_in`` stores a new key's login."""
    reporter = terminal_reporter(as_json=False)
    access = recover_access(folder, reporter, print_notice, may_log_in=may_log_in)
    if access.has_new_root_key:
        print_notice(f"A new root key is in {folder.root_key_path}")
        if may_log_in and access.url:
            store_root_login(access.url, folder)
    return access.url


def _confirm_restore(plan: RestorePlan, *, assume_yes: bool) -> None:
    print_warning(
        f"This backup is from {format_time(plan.made_ms)}. Former passwords, and any "
        "access that was withdrawn since then, will work again. The original node must "
        "never run again: if it is on another machine or disk, remove its service. Repeat "
        "later purges and conversions to private folders before other computers sync."
    )
    for path in plan.originals:
        print_warning(
            f"This replaces the node in {path}, which can then no longer start. Its newer "
            "changes are not copied. To only test the backup, run aeorsync verify with "
            "the backup as -D."
        )
    consequence = ", and disable the original node" if plan.originals else ""
    confirm(f"Restore it into {plan.new}{consequence}?", assume_yes=assume_yes)


def _advise_next_backup(plan: RestorePlan, *, is_database_damaged: bool) -> None:
    """Print the command that resumes backups, with the old backup only if that can be updated."""
    obstacle = None
    if plan.new == plan.backup:
        obstacle = "The backup has become the node"
    elif is_database_damaged:
        obstacle = f"The database in {plan.backup} is damaged"
    elif not os.access(plan.backup, os.W_OK):
        obstacle = f"{plan.backup} is read-only"
    if obstacle:
        print_warning(f"{obstacle}, so the next backup needs another folder as DEST.")
    data_option = () if plan.is_default else ("-D", plan.new)
    command = command_line("backup", "init", "DEST" if obstacle else plan.backup, *data_option)
    print_warning(f"To resume automatic backups, run: {command}")


def _report_owner(folder: Path) -> None:
    """Tell root whom the data belongs to, since a service may run as another user."""
    if user.current_id() != 0:
        return
    user_id = folder.stat().st_uid
    owner = user.name_of(user_id) or "a user without a name"
    print_notice(
        f"The data belongs to {owner} (ID {user_id}). If the node runs as another user, make "
        f"that user the owner of {folder} and everything in it."
    )


def move(data: str | None, target: Path, *, as_json: bool) -> None:
    """Move a node. Its service is stopped only while the last changes are copied."""
    old, reporter = _find_folder(data), terminal_reporter(as_json=False)
    is_default = old == app_directory("XDG_DATA_HOME").resolve()
    new = resolve_default_target(target) if is_default else target.resolve()
    with explain_errors(new), ExitStack() as on_failure:
        begin_move(old, new, reporter)
        is_service = False
        if is_default:
            is_service = stop_installed(ServiceName.NODE)
        if is_service:
            on_failure.callback(_restart_after_failure)
        finish_move(old, new, reporter, is_default=is_default)
        on_failure.pop_all()
    if is_service:
        print_notice(f"Starting the node in {new}")
        start_installed(ServiceName.NODE)
    print_notice("The old folder can no longer start. You can remove it.")
    _report(old, new, is_started=is_service, as_json=as_json)


def _find_folder(data: str | None) -> Path:
    """Return the real path of the folder that ``-D`` means."""
    log.set_up("pretty")  # else warnings of the store would go to standard output
    return load({"data": data}, default_data=app_directory("XDG_DATA_HOME")).data.resolve()


def _restart_after_failure() -> None:
    """Start the node where it was, without hiding why it was not moved."""
    try:
        start_installed(ServiceName.NODE)
    except CommandError as error:
        print_warning(str(error))


def _report(source: Path, new: Path, *, is_started: bool, as_json: bool) -> None:
    if as_json:
        print_json({"from": str(source), "to": str(new), "started": is_started})
    print_notice(f"The node's data is now in {new}")
    if is_started:
        print_notice("Its service was started. To check on it: aeorsync status")
    else:
        print_notice(
            "Start the node with its former settings, and that folder as -D. If invite set it "
            "up, those settings are --tls auto."
        )
