"""Tells how the first sync of a folder has ended, and what keeps syncing it."""

from contextlib import suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.config.folders import SyncFolder
from aeorsync.config.service_definitions import sync_service
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.service.folder_status import ClientState, read_status
from aeorsync.device.service.user_records import find_folder_record, user_registry
from aeorsync.device.setup.nesting import listed_folders
from aeorsync.errors import AeorError
from aeorsync.system.interface.services import ServiceManager

WATCH_ALL_COMMAND: Final = "aeorsync sync --all --watch"


class SetupResult(msgspec.Struct, frozen=True):
    """The result of setting up a synced folder."""

    stays: ServiceManager | None  # the service manager that syncs it after a restart
    files: int  # synced files in it now
    problems: int = 0  # paths that could not be synced


def summarize_setup(folder: SyncFolder, manager: ServiceManager | None) -> SetupResult:
    """Count the synced files and the problems after the first pass."""
    record = find_folder_record(folder)
    status = record.read()
    file_count = 0  # a folder that awaits its first share has no ledger
    with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
        file_count = ledger.count_files()
    return SetupResult(manager, file_count, 0 if status is None else status.problem_count)


def has_running_client(folder: SyncFolder) -> bool:
    """Whether a process of this user is syncing a folder now."""
    records = user_registry().records_for(folder.local, folder.remote.path)
    return any(record.is_running for record, _ in records)


def is_actively_syncing(folder: SyncFolder) -> bool:
    """Whether a process has a folder open, and is neither blocked nor hung."""
    status = read_status(find_folder_record(folder))
    is_stuck = status is not None and status.client in {
        ClientState.WAITING,
        ClientState.NOT_RESPONDING,
    }
    return has_running_client(folder) and not is_stuck


def describe_missing_service(local: Path) -> str:
    """Describe what happens to a configured folder that has no service."""
    if any(one.local == local and is_actively_syncing(one) for one in listed_folders()):
        return f"No service was set up, but another aeorsync process is syncing {local}."
    return (
        f"No service was set up, so nothing keeps syncing {local}. To do "
        f"that, run: {WATCH_ALL_COMMAND}"
    )


def not_in_sync_error(
    folder: SyncFolder, manager: ServiceManager | None, code: int
) -> CommandError:
    """Return the error for a first pass that has ended with an exit code."""
    text = f"{folder.local} is set up, but not in sync yet."
    if manager is None:
        return CommandError(f"{text} {describe_missing_service(folder.local)}", code)
    if code in sync_service().final_exit_codes:
        advice = f"Resolve the error above, then run `{manager.restart_command(sync_service())}`."
        return CommandError(f"{text} The service cannot sync it either. {advice}", code)
    does = "continues" if code == Exit.INTERRUPTED else "retries"
    advice = f"The service {does} in the background. To check on it, run: aeorsync sync status"
    return CommandError(f"{text} {advice}", code)
