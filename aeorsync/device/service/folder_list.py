"""Lists this user's synced folders and mounts with their settings and status. Blocking.

Nothing here scans a folder or contacts a server, so it may be polled.
"""

from contextlib import suppress
from pathlib import Path

import msgspec
from msgspec.structs import replace

from aeorsync.config import folders
from aeorsync.config.folders import SyncFolder
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.guard import holds
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderState, StatusRecord
from aeorsync.device.folder.ledger.user_pauses import Pauses
from aeorsync.device.folder.model.events import ProblemReason, Side
from aeorsync.device.service.failures import sync_command
from aeorsync.device.service.folder_status import ClientState, FolderStatus, read_status
from aeorsync.device.service.mounts import MountState, mount_states
from aeorsync.device.service.user_records import record_of, user_registry
from aeorsync.errors import AeorError, StartupError
from aeorsync.runtime.command_lines import command_line


class HeldDeletions(msgspec.Struct, frozen=True, kw_only=True):
    """The deletions that the mass-deletion guard holds on one side of a folder.

    Attributes:
        side: Where the files are kept.
        summary: One sentence that says what is held.
        restore: The command that brings the files back.
        release: The command that deletes them; None if that is not advisable.
    """

    side: Side
    count: int
    summary: str
    restore: str
    release: str | None


class ListedFolder(msgspec.Struct, frozen=True, kw_only=True):
    """A synced folder, or a mount (`FolderRecord.is_mount`).

    Attributes:
        settings: Its table in ``aeorsync.toml``; None if it is only synced from the command line.
        record: Its state directory, which does not exist before the first sync.
    """

    local: Path
    settings: SyncFolder | None
    record: FolderRecord
    status: FolderStatus
    held: tuple[HeldDeletions, ...] = ()


class FolderList(msgspec.Struct, frozen=True):
    """The synced folders, and the error in ``aeorsync.toml`` if it cannot be loaded."""

    folders: tuple[ListedFolder, ...]
    settings_problem: str = ""


def user_pauses() -> Pauses:
    """Return the pauses of this user's folders."""
    return Pauses(app_directory("XDG_STATE_HOME"))


def list_folders() -> FolderList:
    """Return the folders of ``aeorsync.toml``, all others ever synced, and the running mounts."""
    registry = user_registry()
    try:
        configured = folders.load_if_exists(folders.find_config_file())
        problem = ""
    except StartupError as error:
        configured, problem = (), error.message
    listed = []
    for folder in configured:
        record = record_of(registry, folder)
        status = read_status(record) or _status_before_first_sync(folder)
        listed.append(_list_folder(folder, record, status))
    configured_records = {folder.record.folder for folder in listed}
    for record, _ in registry.all():
        if record.folder in configured_records:
            continue
        if unconfigured_status := read_status(record):
            listed.append(_list_folder(None, record, unconfigured_status))
    return FolderList((*listed, *list_running_mounts()), problem)


def _status_before_first_sync(folder: SyncFolder) -> FolderStatus:
    empty = StatusRecord(local=str(folder.local), url=folder.remote.url, path=folder.remote.path)
    return FolderStatus(empty, ClientState.NONE, pause=user_pauses().find(folder.local))


def list_unstarted_folders() -> list[tuple[FolderStatus, FolderRecord]]:
    """Return the folders of ``aeorsync.toml`` that have no status, as after ``sync forget``."""
    try:
        configured = folders.load_if_exists(folders.find_config_file())
    except StartupError:  # a running client reports that
        return []
    registry, found = user_registry(), []
    recorded = {Path(stored.local) for _, stored in registry.all()}
    for folder in configured:
        if registry.recorded_spelling(folder.local) in recorded:
            continue
        status = _status_before_first_sync(folder)
        stored = replace(
            status.status_record,
            direction=folder.direction.value,
            state=FolderState.WAITING,
            reason="It is listed in aeorsync.toml, but its sync has not started or was forgotten.",
        )
        advice = (
            f"To sync it, run `{sync_command(folder)}`. To take it off the list, run"
            f" `{command_line('remove', folder.local)}`."
        )
        status = replace(status, status_record=stored, advice=advice)
        found.append((status, record_of(registry, folder)))
    return found


def list_running_mounts() -> list[ListedFolder]:
    """Return the mounts that are running and have a status."""
    mounts = mount_states(app_directory("XDG_STATE_HOME"))
    listed = [list_mount(mount) for mount in mounts if mount.is_running]
    return [folder for folder in listed if folder is not None]


def list_mount(mount: MountState) -> ListedFolder | None:
    """Return a mount as the folder at its mount point; None before it has a status."""
    if (status := read_status(mount.record)) is None:
        return None
    backing = _list_folder(None, mount.record, status)
    return replace(backing, local=mount.directory, status=mount.hide_backing(status))


def _list_folder(
    settings: SyncFolder | None, record: FolderRecord, status: FolderStatus
) -> ListedFolder:
    stored = status.status_record
    # The ledger is opened only if the status suggests that deletions are held.
    may_hold = stored.exit_code or any(
        problem.why == ProblemReason.HELD.value for problem in stored.problems
    )
    return ListedFolder(
        local=Path(stored.local) if settings is None else settings.local,
        settings=settings,
        record=record,
        status=status,
        held=read_held_deletions(record, stored) if may_hold else (),
    )


def read_held_deletions(record: FolderRecord, stored: StatusRecord) -> tuple[HeldDeletions, ...]:
    """Return the deletions that are held in a folder, from its ledger."""
    root = Path(stored.local)
    with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
        return tuple(
            HeldDeletions(
                side=hold.side,
                count=hold.count,
                summary=holds.format_summary(hold),
                restore=holds.restore_command(root, hold),
                release=None if hold.is_restored else holds.release_command(root, hold.side),
            )
            for hold in holds.unreleased_holds(ledger)
        )
    return ()
