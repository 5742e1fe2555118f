"""Identifies the synced folders that the page's URLs and links refer to. Blocking."""

import os
from pathlib import Path

from blake3 import blake3

from aeorsync.config.folders import SyncFolder, find_config_file
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.local_checks.private_folders import PrivateFolders
from aeorsync.device.service.folder_list import ListedFolder, list_folders
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.runtime import private_marker


def folder_id(folder: ListedFolder) -> str:
    """Return an ID that does not change with the server's address or with the first sync."""
    if folder.settings is None and not folder.record.is_mount:
        return folder.record.folder.name
    return blake3(os.fsencode(folder.local)).hexdigest(8)


def find_folder(wanted_id: str) -> ListedFolder:
    """Return the folder with an ID, or raise `NotFoundError`."""
    for folder in list_folders().folders:
        if folder_id(folder) == wanted_id:
            return folder
    raise NotFoundError("this folder is no longer synced on this computer")


def require_settings(folder: ListedFolder) -> SyncFolder:
    """Return a folder's table in ``aeorsync.toml``, or raise `BadRequestError`."""
    if folder.settings is None:
        raise BadRequestError(
            f"{folder.local} is not listed in {find_config_file()}, or that file has an "
            "error; nothing was changed"
        )
    return folder.settings


def is_private(folder: ListedFolder, relative: str = "") -> bool:
    """Whether a path in a folder is private, so that its name must not be sent to a server."""
    if folder.status.status_record.is_private or (folder.settings and folder.settings.private):
        return True
    if folder.record.is_mount and not relative:  # any access to a suspended mount would hang
        return False
    known = PrivateFolders(app_directory("XDG_STATE_HOME"))
    return (
        private_marker.find_private_folder(folder.local / relative, known.is_private) is not None
    )


def server_path(folder: ListedFolder, relative: str = "") -> str:
    """Return the server's path for a path in a folder."""
    return folder.status.status_record.scope.absolute(relative)


def locate(path: Path) -> tuple[ListedFolder, str] | None:
    """Return the innermost folder that contains a local path, and the path relative to it.

    A symlink inside a folder means the link itself. Other symlinks are followed.
    """
    folders = list_folders().folders
    spellings = path, Path(os.path.realpath(path.parent), path.name), Path(os.path.realpath(path))
    for spelling in spellings:
        found = [
            (folder, "/".join(spelling.relative_to(root).parts))
            for folder in folders
            for root in (folder.local, _real_root(folder))
            if spelling.is_relative_to(root)
        ]
        if found:
            return min(found, key=lambda one: len(one[1]))
    return None


def _real_root(folder: ListedFolder) -> Path:
    return folder.local if folder.record.is_mount else Path(os.path.realpath(folder.local))
