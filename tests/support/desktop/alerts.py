"""Folder states for the desktop app's alerts."""

from pathlib import Path
from typing import Any

from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.core.paths import TreePath
from aeorsync.device.desktop.alerts import DAY_MS
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderState, StatusRecord
from aeorsync.device.folder.ledger.user_pauses import Pause, PauseReason
from aeorsync.device.service.folder_list import HeldDeletions, ListedFolder
from aeorsync.device.service.folder_status import ClientState, FolderStatus

NOW = 1000 * DAY_MS

PAUSED = Pause(PauseReason.USER, NOW)


def folder(
    state: FolderState = FolderState.SYNCED,
    client: ClientState = ClientState.WATCHING,
    *,
    name: str = "notes",
    url: str = "http://nas",
    pause: Pause | None = None,
    held: tuple[HeldDeletions, ...] = (),
    is_configured: bool = True,
    **fields: Any,
) -> ListedFolder:
    local = Path("/home", name)
    stored = StatusRecord(local=str(local), url=url, path="/notes", state=state, **fields)
    settings = SyncFolder(local, RemoteLocation(url, TreePath("/notes")))
    return ListedFolder(
        local=local,
        settings=settings if is_configured else None,
        record=FolderRecord(local),
        status=FolderStatus(stored, client, pause=pause),
        held=held,
    )
