"""Finds the shares that the first sync of a new folder would download."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import has_forbidden_character
from aeorsync.core.paths import TreePath, is_inside, parse
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.device.service.user_records import user_registry
from aeorsync.device.setup.nesting import folders_on
from aeorsync.system import volumes


def find_new_shares(
    node: TargetNode, folder: SyncFolder, shares: Sequence[str]
) -> dict[TreePath, str]:
    """Return the outermost shares that are not on this computer, with their paths in a folder."""
    scope = RemoteScope.from_path(folder.remote.path, is_home=folder.home)
    covered = [other.remote.path for other in folders_on(node)]
    new_shares = {}
    for share in sorted(map(parse, shares)):
        relative = scope.relative(share)
        if not relative or has_forbidden_character(relative):  # no pattern could name it
            continue
        is_covered = any(is_inside(share, path) for path in covered)
        if not (is_covered or os.path.lexists(folder.local / relative)):
            new_shares[share] = relative
        covered.append(share)  # the shares are sorted, so those inside this one come later
    return new_shares


def create_share_directories(folder: SyncFolder, shares: list[str]) -> None:
    """Create the directories of shares. If one is missing, the pass explains how to add it."""
    records = user_registry().records_for(folder.local, folder.remote.path)
    if any(record.has_ledger for record, _ in records):
        return  # if the folder was synced before, a new directory could look like an emptied one
    for relative in shares:
        with suppress(OSError):
            directory = (folder.local / relative).resolve()
            # The server chose the name, so it must not be trusted to stay inside the folder.
            if directory.is_relative_to(folder.local.resolve()):
                directory.mkdir(parents=True)


def usable_space(local: Path) -> int:
    """Return the free bytes on the disk of a folder that may not exist yet."""
    existing = next(path for path in (local, *local.parents) if path.exists())
    return volumes.space(existing).usable
