"""Turns a finished copy into a node's data folder, and keeps the former folder from starting.

Retire the old folder first, so that a crash never leaves two folders that can start.
"""

import os
import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from aeorsync.errors import AeorError
from aeorsync.node.storage.backup.destination import (
    SECRET_FILES,
    is_backup,
    mark_backup,
    open_backup,
    refusal,
)
from aeorsync.node.storage.backup.peer_states import clear_checksum
from aeorsync.node.storage.backup.reader import FolderReader
from aeorsync.node.storage.data_folder import BACKUP_MARKER, DataFolder
from aeorsync.node.storage.random_ids import DATABASE_ID
from aeorsync.node.storage.store.base import LOST_CHUNKS, PACKS_MISSING_SINCE
from aeorsync.node.storage.store.local_records import TEXT, LocalRecord
from aeorsync.node.storage.store.movable import MOVED_TO
from aeorsync.runtime import presence, state_files
from aeorsync.runtime.durable import sync_folder, write_atomically
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files

SERVICE_URL: Final = LocalRecord("backup", "service url", TEXT)
"""The node's URL on localhost. Empty if it has settings that the user's service would lack."""
_UNFINISHED_MARKER: Final = "unfinished"
"""The empty file that distinguishes the target of a restore or move from a backup."""


def prepare_target(source: Path, target: Path, *, owned_like: Path | None = None) -> bool:
    """Mark the target of a restore or move, and return whether only its owner can read it.

    The target may hold an unfinished restore or move, which is then resumed. A backup is refused.
    """
    is_private = mark_backup(source, target, owned_like=owned_like)
    if DataFolder(target).is_new:
        write_atomically(target / _UNFINISHED_MARKER, b"")
    if not presence.exists(target / _UNFINISHED_MARKER):
        raise refusal(f"{target} is a backup", "Choose another folder")
    return is_private


def startable_database(folder: Path) -> int | None:
    """Return the database id of the node that could start from a folder, if any."""
    if not os.access(folder, os.W_OK) or is_backup(folder):
        return None
    with suppress(AeorError, OSError, sqlite3.Error), closing(FolderReader(folder)) as reader:
        return DATABASE_ID.read(reader)
    return None


def is_retired_for(old: Path, new: Path) -> bool:
    """Whether `retire` has run for these folders."""
    with suppress(OSError, StateFileError):  # `DataFolder.check_usable` reports a damaged marker
        return DataFolder(old).is_new and state_files.read(old / "moved", bytes.decode) == str(new)
    return False


def retire(old: Path, new: Path) -> None:
    """Prevent any node from starting in ``old``, whose lock the caller holds. Its data stays."""
    (old / "reserve").unlink(missing_ok=True)  # frees space, because the disk may be full
    DataFolder(old).mark_moved(str(new))
    # `mark_moved` has renamed the database. SQLite finds its log only under the matching name.
    with suppress(FileNotFoundError):
        files.replace(old / "meta.sqlite3-wal", old / "meta.sqlite3.moved-wal")


def forget_losses(folder: Path) -> None:
    """Remove the original node's records of lost content from a copy that was found complete.

    The restored node would otherwise ask its peers for that content, and its backups would report
    the original's missing packs as damage.
    """
    with closing(open_backup(folder)) as store:
        PACKS_MISSING_SINCE.remove(store)
        for name in LOST_CHUNKS.all(store):
            LOST_CHUNKS.at(name).remove(store)


def activate(folder: Path, *, is_restored: bool) -> None:
    """Let a node start from a copy. Only a restored node learns that it may have lost data."""
    with closing(open_backup(folder)) as store:
        for name in ("signing.key", "node.pem"):
            if content := SECRET_FILES.at(name).read(store):
                write_atomically(folder / name, content)
                SECRET_FILES.at(name).remove(store)
        clear_checksum(folder)
        MOVED_TO.remove(store)
    if is_restored:
        files.remove(folder / "opened")  # see `storage.store.startup_checks`
        sync_folder(folder)
    files.remove(folder / BACKUP_MARKER)
    sync_folder(folder)
    (folder / _UNFINISHED_MARKER).unlink(missing_ok=True)
