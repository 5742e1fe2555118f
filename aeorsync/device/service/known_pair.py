"""Ensures that a watching client resumes only with the same folder and the same cluster.

Normally the ledger recognizes both. But the ledger may be deleted while the client runs.
Without it, an empty mount point would look like a new folder, and any server like the right one.
The client therefore remembers both, and creates a new ledger automatically only for the same pair.
For any other pair, it waits until the user has synced that pair once.

The checks take no lock and scan nothing, so they are cheap enough for every retry.
"""

import os
from contextlib import suppress

from aeorsync.client.folder_client import FolderClient
from aeorsync.config.folders import SyncFolder
from aeorsync.device.folder.disk import identity
from aeorsync.device.folder.disk.identity import RootId
from aeorsync.device.folder.disk.root import RootGoneError, SafeRoot
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.ledger.registry import FolderRecord, StatusRecord
from aeorsync.device.folder.observe.changes import OtherClusterError
from aeorsync.device.service.failures import sync_command
from aeorsync.errors import AeorError
from aeorsync.runtime.command_lines import start_over_command
from aeorsync.system import files


class KnownFolderAndCluster:
    """The identity of a watched folder, and the name of its cluster.

    Attributes:
        has_lost_ledger: Whether the folder was synced before, and no ledger records that.
    """

    def __init__(self, folder: SyncFolder) -> None:
        self.has_lost_ledger = False
        self._folder = folder
        self._root: RootId | None = None
        self._cluster = ""
        self._was_synced = False
        self._ledger_stamp: tuple[int, int] | None = None

    @property
    def knows_folder(self) -> bool:
        """Whether the folder's identity has been read from a ledger."""
        return self._root is not None

    def update_from_record(self, record: FolderRecord, stored: StatusRecord) -> None:
        """Read the folder's identity and cluster from its record, if present. Blocking."""
        self._was_synced |= bool(stored.last_pass)
        self._cluster = self._cluster or stored.cluster
        try:
            found = files.stat(record.ledger, follow_symlinks=True)
        except FileNotFoundError:
            self._ledger_stamp, self.has_lost_ledger = None, self._was_synced
            return
        stamp = found.st_ino, found.st_mtime_ns
        if stamp == self._ledger_stamp:
            return
        self.has_lost_ledger = False
        # Whatever is wrong with the ledger is reported when the folder is opened.
        with suppress(AeorError), Ledger(record.ledger, read_only=True) as ledger:
            if root := identity.stored_id(ledger):
                self._root, self._ledger_stamp, self._was_synced = root, stamp, True
                self._cluster = ledger.journal.cluster or stored.cluster
            else:
                self.has_lost_ledger = self._root is not None

    def require_folder(self) -> None:
        """Raise `RootGoneError` unless the known folder is at its path. Blocking."""
        local = self._folder.local
        if not self.has_lost_ledger:
            if self._root is not None:
                SafeRoot(local, "0" * 8, self._root).close()
            return
        with suppress(RootGoneError), SafeRoot(local, "0" * 8, self._root) as root:
            if self._root or root.id.folder_id or os.listdir(local):  # noqa: PTH208
                return
        raise RootGoneError(
            f"{local} is missing or may not be the folder that was synced, and its sync records"
            " are gone. Is its disk mounted? Nothing was changed. To sync whatever is at that"
            f" path now, run `{sync_command(self._folder)}`."
        )

    async def require_cluster(self, client: FolderClient) -> None:
        """Raise unless the server responds, accepts the key and belongs to the known cluster."""
        server = await client.blob_config()
        if not self._cluster or self._cluster in {server.cluster, *server.formerly}:
            return
        advice = f"run `{sync_command(self._folder)}`."
        if not self.has_lost_ledger:
            advice = f"first run `{start_over_command(self._folder.local)}`. Then {advice}"
        raise OtherClusterError(
            f"{self._folder.remote.url} is not the cluster that this folder was synced with."
            f" Nothing was changed. To sync with the new one, {advice}"
        )
