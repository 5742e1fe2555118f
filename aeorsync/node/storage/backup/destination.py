"""Marks, recognizes and opens the folder of a backup, and defines the backup's own records."""

import errno
import re
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.errors import AeorError, CorruptError, StartupError
from aeorsync.node.storage.backup.reader import connect_immutable, is_corruption
from aeorsync.node.storage.data_folder import (
    BACKUP_MARKER,
    DATA_LOCKED,
    DATA_UNUSABLE,
    DataFolder,
)
from aeorsync.node.storage.random_ids import first_head, new_node_id
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.node.storage.store.local_records import RAW, LocalRecord, LocalRecordMap, as_json
from aeorsync.node.storage.store.lock import LockedError
from aeorsync.node.storage.store.movable import BACKUP_GUARD, MOVED_TO
from aeorsync.runtime import command_lines, presence
from aeorsync.runtime.durable import write_atomically
from aeorsync.runtime.progress import Progress, ignore_progress
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor

_FORMAT: Final = b"aeorsync backup 1\n"
_NEWER_FORMAT: Final = re.compile(rb"aeorsync backup ([2-9]|[1-9][0-9]+)\n")
_MAX_MARKER_BYTES: Final = 64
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
    unreadable_ids: set[bytes] = set()  # the ids of the first ones
    check_round: CheckRound = CheckRound()
    # How many current files the copy lacks because only other nodes store them. None if an older
    # version made the copy.
    lacking_files: int | None = None
    has_peer_states: bool = False  # whether the source had a `foreign.sqlite3`
    was_receiving: bool = False  # whether the source had `UNFINISHED_SENDERS`


UNFINISHED_SENDERS: Final = LocalRecord("backup", "unfinished senders", as_json(frozenset[int]))
"""The peers whose files the node has begun to receive. It exists only while there are any."""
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
    if destination.resolve().is_relative_to(source.resolve()):
        raise refusal(f"{destination} is inside {source}", "Choose another folder")
    if not is_backup(destination):
        with _advise_on_permissions(destination):
            _create_backup_folder(destination)
        if owned_like:
            files.restore_ownership(owned_like, [destination])
        files.restore_ownership(source, [destination])
    with FileDescriptor(files.open_directory(destination)) as directory:
        with suppress(OSError):  # some volumes have no access control
            files.make_private(directory)
        return files.is_private(directory)


def _create_backup_folder(destination: Path) -> None:
    DataFolder(destination).create()
    # An interrupted attempt may have left the marker's temporary file.
    ignored_prefixes = ("lost+found", ".backup.")
    if any(not entry.name.startswith(ignored_prefixes) for entry in destination.iterdir()):
        raise refusal(f"{destination} contains other files", "Choose a new or empty folder")
    write_atomically(destination / BACKUP_MARKER, _FORMAT)


@contextmanager
def _advise_on_permissions(destination: Path) -> Iterator[None]:
    """Say how to get a folder on a disk that belongs to another user, as a new disk does."""
    try:
        yield
    except (PermissionError, StartupError) as error:
        if not isinstance(error.__cause__ or error, PermissionError):
            raise
        advice = (
            "Have an administrator create that folder and make you its owner. On Linux and macOS: "
            f'sudo install -d -o "$USER" {command_lines.quote(str(destination))}'
        )
        raise refusal(f"you have no permission to write to {destination}", advice) from error


def is_backup(folder: Path) -> bool:
    """Whether a folder is a backup or an unfinished copy, even if its marker is lost."""
    with suppress(OSError):
        if DataFolder(folder).is_backup:
            return True
    with (
        suppress(sqlite3.Error, UnicodeDecodeError),
        closing(connect_immutable(folder / "meta.sqlite3")) as database,
    ):
        query = "SELECT 1 FROM notes WHERE space = ? AND name = ? AND value = ?"
        return bool(database.execute(query, MOVED_TO.row(BACKUP_GUARD)).fetchall())
    return False


def has_intact_marker(folder: Path) -> bool:
    """Whether a backup's marker is readable, and names the format that this version writes."""
    return _read_marker(folder) == _FORMAT


def repair_marker(folder: Path) -> None:
    """Write a damaged marker again. Raises `StartupError` like `require_backup`."""
    require_backup(folder)
    if not has_intact_marker(folder):
        write_atomically(folder / BACKUP_MARKER, _FORMAT)
        files.restore_ownership(folder, [folder / BACKUP_MARKER])


def _read_marker(folder: Path) -> bytes:
    with suppress(OSError), files.open_reader(folder / BACKUP_MARKER) as file:
        return file.read(_MAX_MARKER_BYTES)
    return b""


def require_backup(folder: Path) -> None:
    """Raise `StartupError` unless a folder is a backup in a format that this version reads."""
    if not is_backup(folder):
        raise _no_backup_error(folder)
    if _NEWER_FORMAT.match(_read_marker(folder)):
        advice = (
            f"Upgrade this one. If there is no newer one, the file {folder / BACKUP_MARKER} is "
            "damaged, and you can delete it"
        )
        raise refusal(f"{folder} was written by a newer aeorsync", advice)


def _no_backup_error(folder: Path) -> StartupError:
    """Say what is at a path. A disk that is not mounted leaves no folder, or an empty one."""
    mount_advice = "The backup's disk may be unplugged. Mount its disk, or check the path"
    try:
        is_empty = not any(folder.iterdir())
    except FileNotFoundError:
        return refusal(f"{folder} does not exist", mount_advice)
    except OSError as error:
        advice = "Check the path, its permissions and its disk"
        return refusal(f"{folder} cannot be read: {error.strerror}", advice)
    if is_empty:
        return refusal(f"{folder} is empty", mount_advice)
    return refusal(f"{folder} is not a backup", "Name the folder that backup init was given")


def open_backup(folder: Path, progress: Progress = ignore_progress) -> EmbeddedStore:
    """Lock a marked folder and open its store for writing."""
    repair_marker(folder)
    if DataFolder(folder).is_new and any(presence.glob(folder, "packs/*")):
        raise refusal(f"the database of {folder} is gone", "Make a backup in a new folder")
    with name_damaged_database(folder, "Make a backup in a new folder"):
        return EmbeddedStore(folder, first_head(new_node_id()), progress=progress)
