"""The per-machine state of mounts, kept apart from the records of synced folders. Blocking.

    $XDG_STATE_HOME/aeorsync/mounts/
        <id>/                 one mount point
            lock              locked by the process that mounts anything there
            past/             temporary files of a read-only mount
            <id>/             one path on one server, mounted there
                mount.json    `MountSettings`
                lock          locked by the process that mounts it
                files/        the backing folder
                cache/        blocks of online-only files
                record/       the ledger and status of the backing folder (`FolderRecord`)

Nothing here accesses a mount point. The directories have mode 0700, because they hold the
plaintext of private folders.
"""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final
from urllib.parse import quote

import msgspec
from blake3 import blake3
from msgspec.structs import replace

from aeorsync.config.values import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.ledger.lock import is_locked, try_lock_briefly
from aeorsync.device.folder.ledger.registry import (
    FolderRecord,
    FolderRegistry,
    StatusRecord,
    exclude_from_syncing,
)
from aeorsync.device.service.folder_status import FolderStatus
from aeorsync.errors import BusyError, StartupError
from aeorsync.runtime import command_lines, durable, presence, state_files
from aeorsync.runtime.command_lines import MountNames
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import locks
from aeorsync.system.interface.files import FileDescriptor

_MOUNTS: Final = "mounts"
_SETTINGS_FILE: Final = "mount.json"
_LOCK_FILE: Final = "lock"
_DIRECTORY_MODE: Final = 0o700


class MountSettings(msgspec.Struct, frozen=True, kw_only=True):
    """What was mounted where, and how.

    Attributes:
        url: The address of the server that was used last.
        options: The command-line options of the last mount, without a key.
        mounted_at: When it was last mounted, in milliseconds since the Unix epoch.
        cache_bytes: The size of the cache, as last reported by the mount.
        is_detached: Whether ``forget --keep-files`` has left its files to the next server.
    """

    directory: str
    url: str
    path: str
    profile: str | None = None
    options: tuple[str, ...] = ()
    mounted_at: int = 0
    cache_bytes: int = 0
    is_detached: bool = False


class MountRecord(FolderRecord):
    """The record of a backing folder."""

    is_mount = True

    @property
    def state_directory(self) -> Path:
        """The state directory of aeorsync that the record is in."""
        return self.folder.parents[3]  # the record is mounts/<id>/<id>/record


class MountState:
    """The state directory of one path on one server, mounted at one directory."""

    def __init__(self, folder: Path, settings: MountSettings) -> None:
        """Register the mount, so that messages name its mount point and not its backing folder.

        Nothing is written to disk.
        """
        self.folder = folder
        self.settings = settings
        self.directory = Path(settings.directory)
        self.backing = folder / "files"
        self.cache = folder / "cache"
        self.record = MountRecord(folder / "record")
        url = settings.url + quote(settings.path)
        login = () if settings.profile is None else ("--profile", settings.profile)
        command = command_lines.command_line(
            "mount", url, self.directory, *settings.options, *login
        )
        self.names = MountNames(self.backing, self.directory, url, login, command)
        command_lines.register_mount(self.names)

    def create(self) -> None:
        """Create the directories, and store the settings."""
        for directory in (self.folder, self.backing, self.cache):
            durable.make_folders(directory, mode=_DIRECTORY_MODE)
        self.save(self.settings)

    def save(self, settings: MountSettings) -> None:
        """Replace the stored settings."""
        durable.write_atomically(self.folder / _SETTINGS_FILE, msgspec.json.encode(settings))
        self.settings = settings

    @contextmanager
    def mark_running(self) -> Iterator[None]:
        """Signal during the block that this process mounts it."""
        with _locked(self.folder / _LOCK_FILE):
            yield

    @property
    def is_running(self) -> bool:
        """Whether a process mounts it now."""
        return is_locked(self.folder / _LOCK_FILE)

    def hide_backing(self, status: FolderStatus) -> FolderStatus:
        """Return a status with the mount point in place of the backing folder."""
        hide, stored = self.names.hide_backing, status.status_record
        shown = replace(
            stored,
            local=str(self.directory),
            reason=hide(stored.reason),
            problems=[replace(one, message=hide(one.message)) for one in stored.problems],
        )
        return replace(status, status_record=shown)

    def remove(self) -> None:
        """Delete the state, with any changes that were not uploaded."""
        # The ledger goes first: with it, an interrupted removal could pass for a complete mount.
        for directory in (self.record.folder, self.backing, self.cache, self.folder):
            remove_tree(directory)


class MountRegistry(FolderRegistry):
    """The registry for syncing a backing folder, which has one record for all servers."""

    def __init__(self, state: MountState) -> None:
        super().__init__(state.folder)
        self._record = state.record

    def new_record(self, local: Path, name: str, path: str) -> FolderRecord:  # noqa: ARG002  # an override
        """Return the mount's record."""
        return self._record

    def all(self) -> list[tuple[FolderRecord, StatusRecord]]:
        """Return the mount's record, if it has a status file."""
        status = self._record.read()
        return [] if status is None else [(self._record, status)]


class MountPoint:
    """The state of everything that was mounted at one directory."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self.scratch = folder / "past"

    @classmethod
    def at(cls, home: Path, directory: Path) -> MountPoint:
        """Return the mount point for a path without symlinks. ``home`` is the state directory."""
        return cls(home / _MOUNTS / _derive_id(str(directory)))

    @contextmanager
    def claim(self) -> Iterator[None]:
        """Exclude other processes during the block, or raise `BusyError`."""
        mounts = self._folder.parent
        for directory in (mounts, self._folder):
            durable.make_folders(directory, mode=_DIRECTORY_MODE)
        exclude_from_syncing(mounts)
        with _locked(self._folder / _LOCK_FILE):
            yield

    @property
    def is_claimed(self) -> bool:
        """Whether a process is using the mount point."""
        return is_locked(self._folder / _LOCK_FILE)

    def states(self) -> list[MountState]:
        """Return what has been mounted here, the latest first."""
        found = []
        for file in presence.glob(self._folder, f"*/{_SETTINGS_FILE}"):
            try:
                if settings := state_files.read_json(file, MountSettings):
                    found.append(MountState(file.parent, settings))
            except StateFileError as error:
                error.warn(
                    "Its mount is left out. Any changes that were not uploaded are kept beside "
                    "the file. To replace it, mount the same URL at the same directory again"
                )
        return sorted(found, key=lambda one: -one.settings.mounted_at)

    def new_state(self, settings: MountSettings) -> MountState:
        """Return the state for a server and path. The same ones give the same directory."""
        return MountState(self._folder / _derive_id(settings.url, settings.path), settings)


def mount_points(home: Path) -> list[MountPoint]:
    """Return all mount points in a state directory."""
    return [MountPoint(lock.parent) for lock in presence.glob(home, f"{_MOUNTS}/*/{_LOCK_FILE}")]


def mount_states(home: Path) -> list[MountState]:
    """Return all mounts, running or not, ordered by mount point and then the latest first."""
    found = (state for point in mount_points(home) for state in point.states())
    return sorted(found, key=lambda state: state.directory)


def mount_records(home: Path) -> list[tuple[FolderRecord, StatusRecord]]:
    """Return the records of all backing folders."""
    records = []
    for state in mount_states(home):
        records += MountRegistry(state).all()
    return records


def folders_and_mounts(home: Path, path: Path) -> list[tuple[FolderRecord, StatusRecord]]:
    """Return all synced folders, and the mounts that count as synced folders for a path."""
    return [*FolderRegistry(home).all(), *mounts_around(home, path)]


def mounts_around(home: Path, path: Path) -> list[tuple[FolderRecord, StatusRecord]]:
    """Return the running mounts that contain a path, each with its mount point as the folder.

    Other mounts are left out, because any access to a suspended one would hang.
    """
    states = mount_states(home)
    if not states:
        return []
    # The parent counts too, because the path itself may be a symlink that leads out of a mount.
    locations = Path(os.path.realpath(path)), Path(os.path.realpath(path.parent))
    found: list[tuple[FolderRecord, StatusRecord]] = []
    for state in states:
        is_around = any(location.is_relative_to(state.directory) for location in locations)
        if not (is_around and state.is_running):
            continue
        if status := state.record.read():
            command_lines.register_mount(state.names, state.directory)
            found.append((state.record, replace(status, local=str(state.directory))))
    return found


def refuse_mount(path: Path, *words: str) -> None:
    """Refuse a path in a mount, and recommend ``aeorsync mount WORDS... PATH`` instead."""
    known = folders_and_mounts(app_directory("XDG_STATE_HOME"), path)
    records = {Path(status.local): record for record, status in known}
    enclosing = (records[folder] for folder in (path, *path.parents) if folder in records)
    innermost = next(enclosing, None)
    if innermost is not None and innermost.is_mount:
        command = command_lines.command_line("mount", *words, path)
        raise StartupError(f"{path} belongs to a mount. Run `{command}`", Exit.USAGE)


def remove_tree(directory: Path) -> None:
    """Delete a directory if it exists, including read-only directories in it."""
    import shutil  # noqa: PLC0415  # a sync loads this module, and never needs it

    for parent, names, _ in os.walk(directory):
        for inner in (Path(parent, name) for name in names):
            if not presence.is_symlink(inner):
                inner.chmod(_DIRECTORY_MODE)
    with suppress(FileNotFoundError):
        shutil.rmtree(directory)


@contextmanager
def _locked(file: Path) -> Iterator[None]:
    with FileDescriptor(locks.open_lock_file(file)) as handle:
        if not try_lock_briefly(handle):
            raise BusyError("another aeorsync process is using this mount point")
        yield


def _derive_id(*parts: str) -> str:
    return blake3(os.fsencode("\0".join(parts))).hexdigest(8)
