"""Marks, recognizes and opens the folder of a backup, and defines the backup's own records."""

import errno
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.errors import AeorError, CorruptError, StartupError
from aeorsync.runtime.durable import write_atomically
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.runtime.system import files
from aeorsync.runtime.system.interface.files import FileDescriptor
from aeorsync.storage.backup.reader import FolderReader, is_corruption
from aeorsync.storage.data_folder import (
    BACKUP_MARKER,
    DATA_LOCKED,
    DATA_UNUSABLE,
    DataFolder,
)
from aeorsync.storage.random_ids import first_head, new_node_id
from aeorsync.storage.store.embedded import EmbeddedStore
from aeorsync.storage.store.local_records import RAW, LocalRecord, LocalRecordMap, as_json
from aeorsync.storage.store.lock import LockedError

_FORMAT: Final = b"aeorsync backup 1\n"
START_OF_PACKS: Final = (0, 0)
"""The pack number and offset that no chunk precedes."""


class CheckRound(msgspec.Struct, frozen=True):
    """The progress of reading a backup's old chunks, which is spread over many runs."""

    finished_ms: int | None = None  # every chunk has been read since this time
    began_ms: int | None = None  # when the unfinished round began
    position: tuple[int, int] = START_OF_PACKS  # the pack and offset at which it continues


class Origin(msgspec.Struct):
    """The source of a backup, and the state of the copy. Committed with the backup's head."""

    database: int | None  # the source's database id
    epoch: int  # with `seq`, the position of the snapshot in the source's feed
    seq: int
    at_ms: int  # when the snapshot was taken
    host: str
    path: str
    is_damaged: bool = False  # whether the source lacked content
    # The chunks before this pack and offset were read back after they were written.
    checked: tuple[int, int] = START_OF_PACKS
    must_erase: bool = False  # whether the packs may still hold purged content
    # Chunks that the node has lost. The backup may have their only copy, so it retains them even
    # after the node has forgotten the loss.
    spared: set[bytes] = set()
    unreadable_chunks: int = 0  # how many of the source's chunks this copy could not read
    check_round: CheckRound = CheckRound()
    # How many current files the copy lacks because only other nodes store them. None if an older
    # version made the copy.
    lacking_files: int | None = None


ORIGIN: Final = LocalRecord("backup", "origin", as_json(Origin))
SECRET_FILES: Final = LocalRecordMap("backup files", RAW)
"""The content of the node's key files, by name."""


def refusal(reason: str, advice: str) -> StartupError:
    """Return the error for a copy that was refused."""
    return StartupError(f"{reason}; nothing was changed. {advice}", DATA_UNUSABLE)


@contextmanager
def explain_errors(destination: Path) -> Iterator[None]:
    """Convert errors of a copy to a `StartupError` that names its destination."""
    try:
        yield
    except StartupError:
        raise
    except (AeorError, OSError, sqlite3.Error) as error:
        reason = _describe_failure(error)
        raise StartupError(
            f"the copy to {destination} failed: {reason}. Earlier data was kept. Fix the "
            "cause, and run the command again",
            DATA_LOCKED if isinstance(error, LockedError) else DATA_UNUSABLE,
        ) from error


def _describe_failure(error: Exception) -> str:
    """Return why a copy failed, as a clause of the message in `explain_errors`."""
    cause = error.__cause__ or error
    if getattr(cause, "sqlite_errorname", "") == "SQLITE_IOERR_SHMMAP":
        return (
            "the file system does not support shared memory maps (mmap), which the database "
            "needs. Mount mergerfs with cache.files=partial, or choose a folder directly on "
            "a disk"
        )
    # The store's wording, and its advice after the semicolon, assume a node's own folder.
    reason = str(error).partition("; ")[0].replace("on the disk of this node", "there")
    if getattr(error, "errno", None) == errno.EROFS:
        reason += " (a systemd unit must list the folder in ReadWritePaths=)"
    return reason


@contextmanager
def name_damaged_database(folder: Path, advice: str) -> Iterator[None]:
    """Convert damage that SQLite finds to a `StartupError` that says whose database it is."""
    try:
        yield
    except (CorruptError, sqlite3.DatabaseError) as error:
        cause = error.__cause__ if isinstance(error, CorruptError) else error
        if not (isinstance(cause, sqlite3.Error) and is_corruption(cause)):
            raise
        text = f"the database in {folder} is damaged. {advice}"
        raise StartupError(text, DATA_UNUSABLE) from error


def mark_backup(source: Path, destination: Path, *, owned_like: Path | None = None) -> bool:
    """Prepare a new or empty folder for a copy, and return whether only its owner can read it.

    If root runs this, the folder goes to the owner of ``owned_like``, or else of ``source``.
    """
    folder = DataFolder(destination)
    if destination.resolve().is_relative_to(source.resolve()):
        raise refusal(f"{destination} is inside {source}", "Choose another folder")
    if not folder.is_backup:
        folder.create()
        # An interrupted attempt may have left the marker's temporary file.
        ignored_prefixes = ("lost+found", ".backup.")
        if any(not entry.name.startswith(ignored_prefixes) for entry in destination.iterdir()):
            raise refusal(f"{destination} contains other files", "Choose a new or empty folder")
        write_atomically(destination / BACKUP_MARKER, _FORMAT)
        if owned_like:
            files.restore_ownership(owned_like, [destination])
        files.restore_ownership(source, [destination])
    with FileDescriptor(files.open_directory(destination)) as directory:
        with suppress(OSError):  # some volumes have no access control
            files.make_private(directory)
        return files.is_private(directory)


def require_backup(folder: Path) -> None:
    """Raise `StartupError` unless a folder is a backup in a format that this version reads."""
    if not DataFolder(folder).is_backup:
        advice = "Mount its disk, or make a first backup with aeorsync backup init"
        raise refusal(f"{folder} has no backup", advice)
    if (folder / BACKUP_MARKER).read_bytes() != _FORMAT:
        raise refusal(f"{folder} was written by a newer aeorsync", "Upgrade this one")


def open_backup(folder: Path, progress: Progress = ignore_progress) -> EmbeddedStore:
    """Lock a marked folder and open its store for writing."""
    require_backup(folder)
    if DataFolder(folder).is_new and any(folder.glob("packs/*")):
        raise refusal(f"the database of {folder} is gone", "Make a backup in a new folder")
    with name_damaged_database(folder, "Make a backup in a new folder"):
        return EmbeddedStore(folder, first_head(new_node_id()), progress=progress)


def read_origin(folder: Path, salvaged: sqlite3.Connection | None = None) -> Origin:
    """Return the origin of a complete backup. Needs no write access."""
    require_backup(folder)
    with (
        name_damaged_database(folder, "Make a backup in a new folder"),
        closing(FolderReader(folder, salvaged)) as reader,
    ):
        if origin := ORIGIN.read(reader):
            return origin
    raise refusal(f"the first backup to {folder} was not finished", "Use another backup")
