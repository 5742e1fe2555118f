"""Reads and writes ``DATA/backup.json``: where a node is backed up, and with what result."""

from pathlib import Path
from typing import Final

import msgspec

from aeorsync.core.plurals import format_count
from aeorsync.runtime import state_files
from aeorsync.runtime.durable import write_atomically
from aeorsync.system import files

STATE_FILE: Final = "backup.json"


class BackupState(msgspec.Struct):
    """The content of `STATE_FILE`."""

    destination: str  # an absolute path
    is_automatic: bool = False
    good_ms: int | None = None  # when the last good run took its snapshot
    error: str | None = None  # why the last run failed
    checked_ms: int | None = None  # all content of the backup has been read since this time
    allows_any_disk: bool = False  # the owner gave `--same-disk`
    disk_risk: str | None = None  # why the last automatic backup is on an unsafe disk
    lacking_files: int = 0  # current files that the backup lacks, since only other nodes had them
    allows_partial: bool = False  # the owner gave `--partial`
    was_receiving: bool = False  # files were on their way to the node during the last good run
    # Hex ids of chunks that the last run found damaged on the node, which then quarantines them.
    damaged_chunks: list[str] = []


def describe_lacking(count: int) -> str:
    """Return what a backup lacks, as the object of a sentence."""
    return f"{format_count(count, 'file')} that only other nodes store"


def read_state(data: Path) -> BackupState | None:
    """Return a node's backup state, or None if no backup was set up.

    Raises `StateFileError` if the file is damaged or unreadable: there may be a backup then.
    """
    return state_files.read_json(data / STATE_FILE, BackupState)


def write_state(data: Path, state: BackupState) -> None:
    """Replace the state durably. The node can read it even if root wrote it."""
    write_atomically(data / STATE_FILE, msgspec.json.encode(state))
    files.restore_ownership(data, [data / STATE_FILE])
