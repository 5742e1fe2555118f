"""Counts and describes the changes of a mount that exist only on this disk."""

import os
from contextlib import suppress
from pathlib import Path

from aeorsync.config.mounts import MountState
from aeorsync.errors import AeorError
from aeorsync.folder.disk.names import is_utf8
from aeorsync.folder.disk.temp_names import is_temp
from aeorsync.folder.ledger.ledger import Ledger
from aeorsync.folder.on_demand.status import count_unsent


def count_unsent_changes(state: MountState) -> int:
    """Return the number of changes that were not uploaded. No sync may be running. Blocking.

    Without a readable ledger, every file in the backing folder may be such a change.
    """
    if state.record.ledger.exists():
        with suppress(AeorError):
            return count_unsent(state.backing, state.record.ledger)
    return len(_backing_files(state))


def find_unsynced_files(state: MountState) -> list[str]:
    """Return the files that the server has no version of, such as ignored ones. Blocking."""
    paths = _backing_files(state)
    if paths and state.record.ledger.exists():
        with suppress(AeorError), Ledger(state.record.ledger, read_only=True) as ledger:
            copies = ledger.conflict_copies()
            return [
                path
                for path in paths
                if not is_utf8(path) or not (path in copies or ledger.synced_state(path))
            ]
    return paths


def _backing_files(state: MountState) -> list[str]:
    return sorted(
        Path(parent, name).relative_to(state.backing).as_posix()
        for parent, _, names in os.walk(state.backing)
        for name in names
        if not is_temp(name)
    )


def describe_unsent(state: MountState, count: int) -> str:
    """Return the advice for an unmounted directory with unsent changes."""
    if count == 1:
        summary = "1 change is not uploaded yet. It is kept on this disk. To upload it"
    else:
        summary = f"{count:,} changes are not uploaded yet. They are kept on this disk. To upload"
        summary += " them"
    return f"{summary}, run `{state.names.command}`."
