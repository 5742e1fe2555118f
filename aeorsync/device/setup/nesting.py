"""Keeps each path of a server in only one of this computer's listed folders.

A folder is *listed* if it has a table in ``aeorsync.toml``. If one folder's server path lies in
another's, the outer folder deselects it (`service.selection`). A *home*, which shows a person's
own folder and their shares, is the outer folder of every path. One-way outer folders are left
alone, because they are deliberate copies.
"""

import asyncio
import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import permutations
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import replace

from aeorsync.config import folders, settings_file
from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError, Exit
from aeorsync.core.paths import TreePath, is_inside
from aeorsync.core.reconcile import Direction
from aeorsync.device.folder.disk.identity import is_same_folder_at_new_path
from aeorsync.device.folder.download.free_space import FreedSpace
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.service.free_space import create_client, free_space
from aeorsync.device.service.moved_paths import read_origin
from aeorsync.device.service.selection import exclusion_pattern, select_subfolder
from aeorsync.device.service.user_records import find_folder_record
from aeorsync.device.setup.logins import is_on_server, server_of
from aeorsync.errors import AeorError
from aeorsync.runtime import clock, presence

_RELOAD_WAIT_S: Final = 15


class Subfolder(NamedTuple):
    """A directory in a listed folder."""

    outer: SyncFolder
    relative: str

    @property
    def local(self) -> Path:
        """Its path on this computer."""
        return self.outer.local / self.relative

    def select(self, *, is_synced: bool) -> None:
        """Start or stop syncing it, and wait until a running client has noticed."""
        record = find_folder_record(self.outer)
        status = record.read()
        moved = status.deselected if status else {}
        select_subfolder(self.outer, moved, self.relative, is_synced=is_synced)
        exclude = require_listed(self.outer.local).exclude

        def is_applied() -> bool:
            if not record.is_running:
                return True
            current = record.read()
            if current is None or current.options is None:  # there is nothing to compare with
                return True
            return current.options.exclude == exclude

        wait_for_client(is_applied)

    def free_space(self) -> FreedSpace:
        """Remove its files that the server has, once it is deselected."""
        only_this = replace(self.outer, exclude=(exclusion_pattern(self.relative),))
        return asyncio.run(free_space(only_this))


def wait_for_client(is_done: Callable[[], bool]) -> None:
    """Give a running client some time to apply a changed ``aeorsync.toml``."""
    for _ in range(_RELOAD_WAIT_S):
        if is_done():
            return
        clock.sleep(1)


def listed_folders() -> tuple[SyncFolder, ...]:
    """Return the folders that the service syncs."""
    return folders.load_if_exists(folders.find_config_file())


def find_listed(local: Path) -> SyncFolder | None:
    """Return the innermost listed folder that is or contains a local path."""
    around = (folder for folder in listed_folders() if local.is_relative_to(folder.local))
    return max(around, key=lambda folder: folder.local, default=None)


def relist_if_renamed(local: Path) -> SyncFolder | None:
    """If a path is the new name of a listed folder, list it by that name. Return the old entry."""
    for folder in listed_folders():
        ledger = find_folder_record(folder).ledger
        is_missing = presence.exists(ledger) and not os.path.lexists(folder.local)
        if is_missing and is_same_folder_at_new_path(ledger, folder.local, local):
            folders.require_no_overlap(folders.find_config_file(), local)
            settings_file.update(None, folder.local, local=str(local))
            _wait_until_unwatched(folder)
            return folder
    return None


def _wait_until_unwatched(folder: SyncFolder) -> None:
    """Wait for the client of an unlisted folder, or it would record the old name again."""

    def is_unwatched() -> bool:
        status = find_folder_record(folder).read()
        return status is None or not status.pid

    wait_for_client(is_unwatched)


def require_listed(local: Path) -> SyncFolder:
    """Like `find_listed`, but raise `CommandError` if no listed folder contains the path."""
    if folder := find_listed(local):
        return folder
    text = f"{local} is in no folder that was added here; see aeorsync sync status"
    raise CommandError(text, Exit.USAGE)


def folders_on(node: TargetNode) -> list[SyncFolder]:
    """Return the listed folders that hold a whole path of a server, at their current paths."""
    return [
        folder.at_path(asyncio.run(_current_path(folder)))
        for folder in listed_folders()
        if is_on_server(folder, node) and _holds_whole_path(folder)
    ]


def _holds_whole_path(folder: SyncFolder) -> bool:
    """Whether a folder downloads, is not private, and has no ``include`` patterns."""
    return not (folder.private or folder.include or folder.direction is Direction.PUSH)


async def _current_path(folder: SyncFolder) -> str:
    """Return a folder's server path, even if it was renamed after the last pass."""
    record = find_folder_record(folder)
    if folder.keep_path:
        return folder.remote.path
    status = record.read()
    if status is None:
        return folder.remote.path
    with suppress(AeorError):  # the folder's own sync reports that
        async with create_client(folder) as client:
            location = await read_origin(record, status).locate(client)
            return location.path or status.current_path
    return status.current_path


def find_duplicate(
    node: TargetNode, path: TreePath, local: Path | None = None, *, is_home: bool
) -> SyncFolder | None:
    """Return a listed folder, other than ``local``, with the same files as a folder for ``path``.

    Two folders have the same files if they have the same server path, or if one is a home and the
    other contains that home's server path. No deselection could keep such folders apart.
    """
    for other in folders_on(node):
        if other.local == local:
            continue
        has_same_path = other.remote.path == path
        contains_new_home = is_home and is_inside(path, other.remote.path)
        is_contained_home = other.home and is_inside(other.remote.path, path)
        if has_same_path or contains_new_home or is_contained_home:
            return other
    return None


def find_nested(folder: SyncFolder) -> Iterator[tuple[SyncFolder, Subfolder]]:
    """Yield the pairs of nested folders in which ``folder`` is the inner or the outer one.

    Each pair is the inner folder, and the subfolder of the outer one that has its server path.
    """
    for inner, outer in permutations(folders_on(server_of(folder)), 2):
        scope = RemoteScope.from_path(outer.remote.path, is_home=outer.home)
        relative = scope.relative(inner.remote.path)
        is_separable = outer.direction is Direction.BOTH and not (inner.home and outer.home)
        if relative and is_separable and folder.local in {inner.local, outer.local}:
            yield inner, Subfolder(require_listed(outer.local), relative)
