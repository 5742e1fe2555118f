"""Finds and describes the changes of a mount that exist only on this disk."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.core.plurals import join_first
from aeorsync.device.folder.disk.names import is_utf8
from aeorsync.device.folder.disk.temp_names import is_temp
from aeorsync.device.folder.ledger.ledger import Ledger
from aeorsync.device.folder.model import local
from aeorsync.device.folder.on_demand.status import find_unsent
from aeorsync.device.service.mounts import MountState
from aeorsync.errors import AeorError

_MAX_PATHS_SHOWN: Final = 10


def find_unsent_changes(state: MountState) -> list[str]:
    """Return the paths whose changes were not uploaded. No sync may be running. Blocking.

    Without a readable ledger, every file in the backing folder may be such a change.
    """
    if state.record.has_ledger:
        with suppress(AeorError):
            return find_unsent(state.backing, state.record.ledger)
    return find_backing_files(state)


def find_unsynced_files(state: MountState) -> list[str]:
    """Return the files that the server has no version of, such as ignored ones. Blocking."""
    paths = find_backing_files(state)
    if paths and state.record.has_ledger:
        with suppress(AeorError), Ledger(state.record.ledger, read_only=True) as ledger:
            copies = ledger.conflict_copies()
            return [
                path
                for path in paths
                if not is_utf8(path) or not (path in copies or ledger.synced_state(path))
            ]
    return paths


def find_backing_files(state: MountState) -> list[str]:
    """Return the files that are completely on this disk, outside the cache. Blocking."""
    return sorted(
        Path(parent, name).relative_to(state.backing).as_posix()
        for parent, _, names in os.walk(state.backing)
        for name in names
        if not is_temp(name)
    )


def list_some(paths: Sequence[str]) -> str:
    """Return the first few paths for a message, and the number of the others."""
    return local.printable(join_first(paths, _MAX_PATHS_SHOWN))


def describe_unsent(state: MountState, paths: Sequence[str]) -> str:
    """Return the advice for an unmounted directory with unsent changes."""
    if len(paths) == 1:
        summary = f"1 change is not uploaded yet: {list_some(paths)}. It is kept on this disk."
        summary += " To upload it"
    else:
        summary = f"{len(paths):,} changes are not uploaded yet: {list_some(paths)}. They are"
        summary += " kept on this disk. To upload them"
    return f"{summary}, run `{state.names.command}`."
