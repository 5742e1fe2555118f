"""Finds this user's records of synced folders, without asking a server. Blocking."""

from aeorsync.config.folders import SyncFolder
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger.registry import FolderRecord, FolderRegistry


def user_registry() -> FolderRegistry:
    """Return the registry in this user's state directory."""
    return FolderRegistry(app_directory("XDG_STATE_HOME"))


def record_of(registry: FolderRegistry, folder: SyncFolder) -> FolderRecord:
    """Return the record of a configured folder, or a new one if it has none."""
    return registry.find_or_new(folder.local, folder.remote.url, folder.remote.path)


def find_folder_record(folder: SyncFolder) -> FolderRecord:
    """Return the record of a configured folder in this user's registry."""
    return record_of(user_registry(), folder)
