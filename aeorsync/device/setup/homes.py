"""Keeps a home and a plain folder from being taken for each other."""

import os
from pathlib import Path

from aeorsync.config.folders import SyncFolder
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.home import SHARED_NAME
from aeorsync.core.paths import TreePath
from aeorsync.device.service.user_records import user_registry
from aeorsync.runtime.command_lines import command_line


def looks_like_home(local: Path) -> bool:
    """Whether a folder has the directory in which a home shows other people's files."""
    return os.path.isdir(local / SHARED_NAME)  # noqa: PTH112  # does not raise


def require_no_former_home(local: Path) -> None:
    """Refuse to set up a plain folder that may be a home from another computer."""
    if looks_like_home(local):
        raise CommandError(
            f'{local} contains "{SHARED_NAME}", so other people\'s files could be uploaded as '
            "your own. Nothing was sent. To connect it as your home, run: "
            f"{command_line('add', local, '--home')}",
            Exit.USAGE,
        )


def require_can_become_home(known: SyncFolder | None, local: Path, path: TreePath) -> None:
    """Refuse a plain synced folder that has the name which a home reserves for shares."""
    if _is_synced_as_plain(known, local, path) and os.path.lexists(local / SHARED_NAME):
        raise CommandError(
            f'{local} contains "{SHARED_NAME}", whose files would go to other people. Nothing '
            "was sent. Rename it if they are your own. Otherwise move it out of this folder. "
            "Then run: aeorsync add FOLDER --home",
            Exit.USAGE,
        )


def _is_synced_as_plain(known: SyncFolder | None, local: Path, path: TreePath) -> bool:
    """Whether this computer syncs a folder, but not as a home."""
    if known is not None:
        return not known.home
    records = user_registry().records_for(local, path)
    return any(record.has_ledger and not status.scope.is_home for record, status in records)
