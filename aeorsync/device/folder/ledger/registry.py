"""The per-machine records of synced folders, stored outside the folders themselves.

    $XDG_STATE_HOME/aeorsync/folders/     else ~/.local/state/aeorsync/folders/
        <id>/                             one folder and one path on one cluster
            ledger.sqlite3                the synced state (`folder.ledger`)
            note.json                     the last status, for ``aeorsync sync status``
            *.arrival                     items that came from another folder (`siblings.handover`)
            *.departure                   items that went to another folder
            running                       locked while a process syncs the folder
            heartbeat                     locked by a watching client (`heartbeat`)
            pause                         locked while a command needs the folder (`pause`)

The process that syncs a folder holds its ledger and writes the status file. ``sync status`` needs
only that file, and accesses neither the folder nor the server. The status file holds no secret.
Losing it loses only a report. Losing a ledger makes the next pass compare everything by content.

The ledger belongs to a cluster, so all addresses of its nodes and proxies lead to the same record.
A record without the cluster's name (an older one, or one whose server never responded) is
identified by its address alone.

On a volume that ignores case, a folder has many spellings. There its record is found by the
folder's volume and file ID.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from enum import Enum
from pathlib import Path
from typing import ClassVar, Final

import blake3
import msgspec
from msgspec.structs import replace

from aeorsync.device.folder.ledger import heartbeat
from aeorsync.device.folder.ledger.lock import PairLock, is_locked, lock_path, try_lock_briefly
from aeorsync.device.folder.model.events import Conflicted
from aeorsync.device.folder.model.options import Options
from aeorsync.device.folder.model.remote import RemoteScope
from aeorsync.errors import BusyError
from aeorsync.runtime import durable, presence, state_files
from aeorsync.runtime.state_files import StateFileError
from aeorsync.system import files, locks, volumes
from aeorsync.system.interface.files import FileDescriptor

MAX_LISTED: Final = 1000
ARRIVAL_SUFFIX: Final = ".arrival"
DEPARTURE_SUFFIX: Final = ".departure"
_STATUS_FILE: Final = "note.json"
_DIRECTORY_MODE: Final = 0o700
_MAX_ADDRESSES: Final = 20
_DISK_FULL_ERRNOS: Final = {errno.ENOSPC, errno.EDQUOT}
_TEMPORARY_ERRNOS: Final = {errno.EMFILE, errno.ENFILE, errno.EBUSY}
"""Errors after which a record must not pass for a missing one."""
_STAT_BLOCK_SIZE: Final = 512
"""Bytes that `stat` counts as one block."""


class FolderState(Enum):
    """The sync state of a folder. The value appears in JSON output."""

    NEW = "new"
    SYNCED = "in-sync"
    WAITING = "waiting"
    CONFLICTS = "conflicts"
    PROBLEMS = "problems"
    OFFLINE = "offline"
    STOPPED = "stopped"
    PAUSED = "paused"  # never stored; it follows from `user_pauses`


class StoredProblem(msgspec.Struct, frozen=True):
    """A path that could not be synced, with the reason."""

    path: str
    why: str
    message: str


class DelayedPath(msgspec.Struct, frozen=True):
    """A path that is being transferred, or that a program is writing. See `events.Late`."""

    path: str
    why: str
    done: int = 0
    size: int = 0


class StoredOptions(msgspec.Struct, frozen=True):
    """The options that decide which files and deletions a sync covers; see `Options`."""

    include: tuple[str, ...] = ()
    exclude: tuple[str, ...] = ()
    delete_local: bool = True
    delete_remote: bool = True
    keep_path: bool = False
    home: bool = False

    @classmethod
    def from_options(cls, options: Options) -> StoredOptions:
        """Return the part of a sync's options that is recorded."""
        return cls(
            options.include,
            options.exclude,
            options.delete_local,
            options.delete_remote,
            options.keep_path,
            options.home,
        )


class StatusRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The last state of one folder. Times are milliseconds since the Unix epoch, 0 for never.

    Attributes:
        url: The address by which the server was reached last.
        cluster: Name of its cluster; empty while that is not known.
        addresses: All other addresses by which the cluster was reached.
        login_id: Names the login of the last sync (`service.attention`).
        options: Those of the last sync, which ``aeorsync restore`` uses too. None if a version
            before 0.2.0 made it.
        reason: Why it is ``offline`` or ``stopped``, for the user.
        exit_code: Exit code of the process that stopped; 0 while it runs, or if it ended well.
        cause: The `events.Cause` that a watching client waits for; empty for none. The state is
            ``offline`` or ``stopped`` then.
        since: When that cause began.
        started_at: When the watching client started, or resumed from a pause; 0 if the last run
            was a single one, or ended with an error or by Ctrl-C.
        pid: The process of the watching client.
        command: The command that syncs the watched folder once.
        is_starting: Whether the client has yet to complete a pass since it opened the folder.
        can_pause: True once a client has run; 0.6.0 reads it.
        settings_problem: Why the client cannot apply the current ``aeorsync.toml``; else empty.
        last_pass: When a pass ended that reached the server.
        offline_since: Since when the server cannot be reached; 0 while it can.
        waiting: Paths that are not equal on both sides yet, as far as known.
        bytes_left: Bytes left of large files on their way.
        late: Some of the paths that wait, and why.
        conflict_count: All paths in conflict; ``conflicts`` lists at most `MAX_LISTED`.
        problem_count: All problems; ``problems`` lists at most `MAX_LISTED`.
        moved_to: The server's path of the folder, if it was moved away from ``path``.
        former_paths: Its earlier paths. A command line may still name any of them.
        deselected: The current paths of moved deselected directories, each with its pattern.
        other_tool_data: Trash and state of other sync tools that the server still has.
    """

    local: str
    url: str
    path: str
    cluster: str = ""
    addresses: list[str] = []
    profile: str | None = None
    login_id: str = ""
    direction: str = "both"
    options: StoredOptions | None = None
    is_private: bool = False
    state: FolderState = FolderState.NEW
    reason: str = ""
    exit_code: int = 0
    cause: str = ""
    since: int = 0
    started_at: int = 0
    pid: int = 0
    command: str = ""
    is_starting: bool = False
    can_pause: bool = False
    settings_problem: str = ""
    last_pass: int = 0
    offline_since: int = 0
    waiting: int = 0
    bytes_left: int = 0
    late: list[DelayedPath] = []
    conflict_count: int = 0
    conflicts: list[Conflicted] = []
    problem_count: int = 0
    problems: list[StoredProblem] = []
    moved_to: str | None = None
    former_paths: list[str] = []
    deselected: dict[str, str] = {}
    other_tool_data: list[str] = []

    @property
    def current_path(self) -> str:
        """The folder's path on the server now. ``path`` is the one that identifies its record."""
        return self.moved_to or self.path

    @property
    def scope(self) -> RemoteScope:
        """The translation between the folder's paths and the server's."""
        return RemoteScope.from_path(
            self.current_path, is_home=bool(self.options and self.options.home)
        )

    def has_path(self, path: str) -> bool:
        """Whether the folder has this path on the server, or had it before a move."""
        return path in {self.path, self.moved_to, *self.former_paths}

    def moved(self, path: str) -> StatusRecord:
        """Return the status with another current path."""
        return replace(
            self,
            moved_to=None if path == self.path else path,
            former_paths=sorted({*self.former_paths, self.current_path} - {path}),
        )

    def has_address(self, url: str) -> bool:
        """Whether the server was reached by this address."""
        return url == self.url or url in self.addresses

    def without_failure(self) -> StatusRecord:
        """Return the status without its reason for being offline or stopped."""
        return replace(self, reason="", exit_code=0, offline_since=0, cause="", since=0)

    def with_address(self, url: str, cluster: str) -> StatusRecord:
        """Return the status with the address at which the server is reached now."""
        others = [one for one in (self.url, *self.addresses) if one != url][:_MAX_ADDRESSES]
        name = cluster or self.cluster
        return replace(self, url=url, addresses=others if name else [], cluster=name)


class FolderRecord:
    """The state directory of one synced folder."""

    is_mount: ClassVar[bool] = False

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    @property
    def state_directory(self) -> Path:
        """The state directory of aeorsync that the record is in."""
        return self.folder.parent.parent

    @property
    def ledger(self) -> Path:
        """The file of the ledger."""
        return self.folder / "ledger.sqlite3"

    @property
    def has_ledger(self) -> bool:
        """Whether the file of the ledger exists."""
        return presence.exists(self.ledger)

    def handover_files(self, suffix: str) -> list[Path]:
        """Return the files that list the items which came from other folders, or left for them."""
        return sorted(presence.glob(self.folder, f"*{suffix}"))

    def others_of_login(self, login_id: str) -> list[tuple[FolderRecord, StatusRecord]]:
        """Return the records of the other unencrypted folders that a login has synced."""
        return [
            (record, status)
            for record, status in FolderRegistry(self.state_directory).all()
            if status.login_id == login_id
            and not status.is_private
            and record.folder != self.folder
        ]

    def create_directory(self) -> None:
        """Create the directory, for its owner only."""
        durable.make_folders(self.folder, mode=_DIRECTORY_MODE)

    def read(self) -> StatusRecord | None:
        """Return the stored status; None if it is missing, or after a warning if it is damaged."""
        try:
            return state_files.read_json(self.folder / _STATUS_FILE, StatusRecord)
        except StateFileError as error:
            if error.os_error and error.os_error.errno in _TEMPORARY_ERRNOS:
                raise error.os_error from None
            error.warn(
                "The files of its synced folder are unchanged. Sync that folder to replace it. "
                "Until then, the folder is not listed, and an item that you move out of it to "
                "another synced folder loses its shares and denials"
            )
            return None

    def write(self, status: StatusRecord) -> None:
        """Replace the stored status. On a full disk, its lists are cut to fit the old file."""
        try:
            durable.write_atomically(self.folder / _STATUS_FILE, msgspec.json.encode(status))
        except OSError as error:
            if error.errno not in _DISK_FULL_ERRNOS or not self._overwrite(status):
                raise

    def _overwrite(self, status: StatusRecord) -> bool:
        """Overwrite the status file in place. Return False if the status does not fit."""
        handle = files.open_to_update(self.folder / _STATUS_FILE)
        with os.fdopen(handle, "r+b", buffering=0) as file:
            last = files.fstat(handle)
            blocks = getattr(last, "st_blocks", None)  # not every system reports them
            capacity = last.st_size if blocks is None else blocks * _STAT_BLOCK_SIZE
            listed = MAX_LISTED
            while len(data := _encode_truncated_status(status, listed)) > capacity:
                if not listed:
                    return False
                listed //= 2
            # Spaces overwrite the rest of the old status, so that no reader sees a part of it.
            file.write(data.ljust(last.st_size))
        return True

    def forget(self, *, dismiss_watchers: bool = False) -> None:
        """Delete all that is known of the folder; the folder itself stays as it is.

        Raises `BusyError` while a process syncs it. A watching client that only waits for it
        starts afresh later, unless ``dismiss_watchers`` is set.
        """
        lock = PairLock(lock_path(self.ledger))
        try:
            if dismiss_watchers:
                heartbeat.dismiss_watchers(self.folder)
                # First: a dismissed client resumes when it finds a ledger.
                with suppress(FileNotFoundError):
                    files.remove(self.ledger)
            _remove_entries(self.folder)
        finally:
            lock.release()
        try:
            files.remove_directory(self.folder)
        except OSError as error:
            # Some volumes keep the name of a deleted file until a waiting client closes it. The
            # directory is then left behind, but without a status it is no record.
            if error.errno != errno.ENOTEMPTY or self.read() is not None:
                raise

    @contextmanager
    def mark_running(self) -> Iterator[None]:
        """Signal during the block that a process is syncing the folder. Blocking.

        This excludes no other process. The ledger's lock does that (`lock.PairLock`).
        """
        with FileDescriptor(locks.open_lock_file(self.folder / "running")) as handle:
            with suppress(OSError):
                # A caller of `is_running` or an exiting process may hold the lock briefly.
                try_lock_briefly(handle)
            yield

    @property
    def is_running(self) -> bool:
        """Whether a process syncs the folder now."""
        # On a disk that knows no locks, no process can sync the folder.
        return is_locked(self.folder / "running")


def exclude_from_syncing(directory: Path) -> None:
    """Give a directory the names of a ledger and its lock, so that no release uploads it."""
    ledger = FolderRecord(directory).ledger
    for marker in (ledger, lock_path(ledger)):
        os.close(locks.open_lock_file(marker))


def _remove_entries(directory: Path) -> None:
    """Empty a directory. Unlike `shutil.rmtree`, this retries files that are briefly in use."""
    for entry in list(directory.iterdir()):
        with suppress(FileNotFoundError):
            if stat.S_ISDIR(files.stat(entry).st_mode):
                _remove_entries(entry)
                files.remove_directory(entry)
            else:
                files.remove(entry)


def is_same_folder(recorded: str, path: Path) -> bool:
    """Whether a path is a recorded one, or another spelling on a volume that ignores case."""
    if recorded == str(path):
        return True
    try:
        handle = files.open_directory(path)
    except OSError:
        return Path(recorded) == path  # this ignores case on Windows
    try:
        if not volumes.capabilities(handle).ignores_case:
            return False
        found = files.fstat(handle)
        # Some network file systems give every file the ID 0.
        return bool(found.st_ino) and os.path.samestat(
            found, files.stat(recorded, follow_symlinks=True)
        )
    except OSError:
        return False
    finally:
        os.close(handle)


def _encode_truncated_status(status: StatusRecord, listed: int) -> bytes:
    """Encode a status with at most ``listed`` entries in each of its lists."""
    lists = {name: getattr(status, name)[:listed] for name in ("late", "conflicts", "problems")}
    return msgspec.json.encode(replace(status, **lists))


class FolderRegistry:
    """The records of all folders that this user ever synced on this machine."""

    def __init__(self, home: Path) -> None:
        self._home = home / "folders"

    def find_or_new(self, local: Path, url: str, path: str) -> FolderRecord:
        """Return the record of a folder for a server address, or a new record."""
        found = (
            record for record, status in self.records_for(local, path) if status.has_address(url)
        )
        return next(found, self.new_record(local, url, path))

    def new_record(self, local: Path, name: str, path: str) -> FolderRecord:
        """Return a new record for a folder; the same arguments give the same one.

        But if the folder that was there has another path now, its record stays. ``name`` is that
        of the cluster, or the address of a server that has not responded yet.
        """
        key = "\0".join((str(local), name, path)).encode(errors="surrogateescape")
        while True:
            record = FolderRecord(self._home / blake3.blake3(key).hexdigest()[:24])
            status = record.read()
            if status is None or status.local == str(local):
                return record
            key += b"\0"

    def records_for(self, local: Path, path: str) -> list[tuple[FolderRecord, StatusRecord]]:
        """Return the records of a folder and a path on any server; the latest pass first."""
        found = [
            (record, status)
            for record, status in self.all()
            if status.has_path(path) and is_same_folder(status.local, local)
        ]
        return sorted(found, key=lambda pair: -pair[1].last_pass)

    def remove_obsolete(self, kept: FolderRecord, known: StatusRecord) -> None:
        """Delete obsolete records of a folder that is being synced.

        These are records of an address that never responded, and of another address that turned
        out to belong to the same cluster.
        """
        for record, status in self.all():
            if record.folder == kept.folder or status.local != known.local:
                continue
            is_same = (
                status.cluster == known.cluster
                if status.cluster
                else known.has_address(status.url)
            )
            if not record.has_ledger or (is_same and status.path == known.path):
                with suppress(BusyError, OSError):
                    record.forget()

    def all(self) -> list[tuple[FolderRecord, StatusRecord]]:
        """Return every record that has a status file, ordered by folder."""
        try:
            records = [FolderRecord(folder) for folder in self._home.iterdir()]
        except OSError as error:
            if error.errno in _TEMPORARY_ERRNOS:
                raise
            return []
        noted = [(record, status) for record in records if (status := record.read()) is not None]
        return sorted(noted, key=lambda pair: (pair[1].local, pair[1].url, pair[1].path))

    def recorded_spelling(self, path: Path) -> Path:
        """Return a path in a synced folder, with that folder spelled as in its record."""
        folders = [status.local for _, status in self.all()]
        for top in (path, *path.parents):
            if str(top) in folders:
                break
            if same := next((one for one in folders if is_same_folder(one, top)), None):
                return Path(same, path.relative_to(top))
        return path

    def containing(self, path: Path) -> list[tuple[FolderRecord, StatusRecord]]:
        """Return the records of the folders that contain a path, innermost first."""
        found = [
            (record, status) for record, status in self.all() if path.is_relative_to(status.local)
        ]
        return sorted(found, key=lambda pair: -len(Path(pair[1].local).parts))
