"""The synced folder, opened so that nothing outside it is ever accessed.

The folder is held open. Every path is resolved from there one component at a time, using open
directories and never following a symlink or junction. No path is remembered as safe, because
a program may replace a directory with a symlink at any time. The result is a
`directory.Directory`.

    with root.folder("a/b") as folder:
        folder.fingerprint("c.txt")

The folder may be *gone*. `require_present` compares the directory at its path with the open one,
and `identity` compares it with that of an earlier run. An unmounted disk is an error, not an empty
folder. So is a backup that was copied over the open folder and has a different ID.

A file whose timestamps, size and inode stay the same is assumed to be unchanged. That needs two
conditions. Linux file systems meet both, and other disks are probed with a temporary file:

    every change sets a     No program can set the ctime. FAT, exFAT and sshfs report the mtime
    new ctime               instead, so an edit that restores the old mtime leaves no trace. On
                            those disks a file is read whenever a watcher reports it.
    the clock is known      A file that just changed may change again with the same timestamp
                            (`local.is_recent_timestamp`). A file server uses its own clock,
                            which may be behind or ahead of the local one (`DiskClock`).
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import cached_property
from pathlib import Path
from typing import Final, Self

from msgspec.structs import replace

from aeorsync.core.chunks.chunking import PLAIN, Chunking
from aeorsync.core.versions import Kind
from aeorsync.device.folder.disk import identity, names
from aeorsync.device.folder.disk.directory import Directory, RootSettings
from aeorsync.device.folder.disk.identity import RootId
from aeorsync.device.folder.model import local
from aeorsync.device.folder.model.permissions import UNRESTRICTED
from aeorsync.errors import AeorError, BadRequestError, StaleError, UnavailableError
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.command_lines import forget_command
from aeorsync.runtime.disk_reserve import fits_beside_reserve, no_space_error
from aeorsync.system import files, volumes
from aeorsync.system.interface.files import (
    FileDescriptor,
    FileInUseError,
    ImpossibleNameError,
    ModesUnsupportedError,
)

_BAD_NAME_ERRNOS: Final = {errno.ENAMETOOLONG, errno.EILSEQ, errno.EINVAL}
_PARENT_GONE_ERRNOS: Final = {errno.ENOENT, errno.ENOTDIR, errno.ELOOP}
_PROBE_MTIME_NS: Final = 1_000_000_000 * 1_000_000_000
_CLOCK_OFFSET_TTL_NS: Final = 600 * 1_000_000_000
"""How long a measured clock offset stays valid, since either clock may be adjusted."""


class RootGoneError(UnavailableError):
    """The folder does not exist, or is another one than before: a disk may not be mounted."""


class ParentGoneError(StaleError):
    """A parent directory is missing or is no longer a directory. Nothing was changed."""


class DiskError(UnavailableError):
    """The file system reported an error. Existing data is unchanged."""


class InUseError(DiskError, StaleError):
    """Another program does not share a file now. Like a changing file, it is tried again."""


class BadNameError(BadRequestError):
    """The file system cannot store this name."""


class _SharedDescriptor(int):
    """A descriptor that stays open until the last thread has finished its call with it."""

    def __del__(self) -> None:
        os.close(self)


class SafeRoot:
    """The user's folder, held open. Safe from any thread; blocking."""

    def __init__(
        self, path: Path, tag: str, known: RootId | None = None, chunking: Chunking = PLAIN
    ) -> None:
        """Open the folder, or a symlink to one.

        ``tag`` is eight hex digits in the names of temporary files, which tell whose they are.
        ``known`` is the identity of the folder in an earlier run.

        Raises:
            RootGoneError: The folder does not exist, or is not the known one.
        """
        self.path = path
        self.tag = tag
        try:
            self._handle = files.open_directory(path)
        except OSError as error:
            text = f"the folder {path} cannot be opened ({error.strerror}); nothing was changed"
            if error.errno == errno.ENOENT:
                text += (
                    ". If it was renamed, sync it under its new name: syncing continues there. "
                    "For another disk, see docs/guide/folders.md"
                )
            raise RootGoneError(text) from error
        found = files.fstat(self._handle)
        self._device_and_inode = found.st_dev, found.st_ino
        self._mount = volumes.mount_id(self._handle)
        self.volume = volumes.capabilities(self._handle)
        self._previous_id = known
        self._is_id_ensured = False
        self.id = RootId.from_descriptor(self._handle)
        self.settings = RootSettings(
            tag,
            found.st_dev,
            0o777 & ~files.umask(),
            self._path_resolves_to,
            self.volume,
            chunking,
        )
        self.chunking = chunking
        if known is not None and not known.matches_folder(self._handle, self.id):
            self.close()
            raise _replaced_error(path, known, "Nothing was changed")

    def close(self) -> None:
        """Close the folder."""
        self.release()
        self._handle = -1

    def may_be_ejected(self, state: Path) -> bool:
        """Whether `release` is of use: the folder is on a local disk, but not that of ``state``.

        Where locks are mandatory, the change notifications hold the disk anyway.
        """
        is_held = self.volume.is_network or self.volume.has_mandatory_locks
        return not is_held and files.stat(state).st_dev != self.settings.device

    def release(self) -> None:
        """Let go of the disk until the folder is used again.

        No other thread may be using the folder during the first call.
        """
        handle = vars(self).pop("_handle", -1)
        if handle >= 0 and not isinstance(handle, _SharedDescriptor):
            os.close(handle)

    @cached_property
    def _handle(self) -> int:
        """The folder, opened again after `release`. Raises `RootGoneError` for another one."""
        with suppress(OSError):
            handle = _SharedDescriptor(files.open_directory(self.path))
            status = files.fstat(handle)
            # A new directory may have got the inode number while the folder was not open.
            has_id = self.id.folder_id in {"", identity.read_folder_id(handle)}
            if has_id and (status.st_dev, status.st_ino) == self._device_and_inode:
                return handle
        raise self._gone_error()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    @property
    def is_network_share(self) -> bool:
        """Whether other machines may change it without this kernel noticing."""
        return self.volume.is_network

    @cached_property
    def remembers_modes(self) -> bool:
        """Whether the system has no permission bits, so that the ledger keeps the server's."""
        if not self.volume.ignores_modes:
            return False
        try:
            files.set_mode(self._handle, stat.S_IMODE(files.fstat(self._handle).st_mode))
        except OSError as error:
            return isinstance(error, ModesUnsupportedError)
        return False

    @property
    def can_restrict_access(self) -> bool:
        """Whether a file can be closed to other users, by its mode or by an access list."""
        return self.has_modes or self.remembers_modes

    @property
    def may_conflate_names(self) -> bool:
        """Whether an entry may also be found under another spelling of its name."""
        return bool(self.volume.ignores_case) or not self.volume.preserves_names

    @cached_property
    def has_modes(self) -> bool:
        """Whether the disk keeps permissions; others show every file as executable."""
        if self.remembers_modes:
            return False
        with self.open_directory() as top:
            found = top.fingerprint(identity.ID_FILE)
            if found and found.kind is Kind.FILE and (found.executable or _supports_chmod(top)):
                return not found.executable  # this file was created without that bit
        return self.volume.has_modes

    @property
    def has_reliable_sync(self) -> bool:
        """Whether `sync` makes everything durable and reports errors; if not, use fsync."""
        return self.volume.has_reliable_sync

    @property
    def preserves_names(self) -> bool:
        """Whether the disk lists names as they were given; others may list é in two parts."""
        return self.volume.preserves_names

    @cached_property
    def has_reliable_timestamps(self) -> bool:
        """Whether an unchanged fingerprint proves that a file is unchanged."""
        if self.volume.has_change_time is not None:
            return self.volume.has_change_time
        with (
            self.open_directory() as top,
            suppress(OSError),
            closing(top.create_staged_file()) as staged,
        ):
            files.set_times(staged.handle, _PROBE_MTIME_NS)
            seen = files.stat(staged.name, top.handle)
            return seen.st_ctime_ns != seen.st_mtime_ns
        return False  # it cannot be found out

    def ensure_id(self) -> RootId:
        """Make sure that the folder has an id by which it is recognised; return its identity."""
        if not self._is_id_ensured:
            self._is_id_ensured = True
            if not self.id.folder_id:
                before = "" if self._previous_id is None else self._previous_id.folder_id
                with self.open_directory() as top:
                    # Another client of this folder may have given it an id since it was opened.
                    mark = "" if before else identity.read_folder_id(top.handle)
                    self.id = replace(self.id, folder_id=mark or identity.assign_id(top, before))
        return self.id

    def require_present(self) -> None:
        """Raise `RootGoneError` unless the folder is still at its path, and has its id."""
        with suppress(OSError):
            found = files.stat(self.path, follow_symlinks=True)
            if (found.st_dev, found.st_ino) == self._device_and_inode:
                # On Windows, a share or a stick comes back with the same numbers after it was
                # disconnected, but old handles stay invalid. The folder must be opened again.
                with suppress(PermissionError):
                    files.stat(".", self._handle)
                if identity.is_replaced(self._handle, self.id.folder_id):
                    raise _replaced_error(self.path, self.id, "Nothing more was changed")
                return
        raise self._gone_error()

    def _gone_error(self) -> RootGoneError:
        return RootGoneError(
            f"{self.path} is gone, or another folder is there now: is its disk mounted? Nothing"
            " more was changed. If it was renamed or moved, sync it under its new name"
        )

    @contextmanager
    def open_directory(self, path: str = "") -> Iterator[Directory]:
        """Hold a directory open during the block.

        Raises:
            ParentGoneError: It does not exist, or one of its ancestors is not a directory.
            DiskError: The file system reported an error.
        """
        with translate_disk_errors(path):
            handle = self.open_descriptor(path)
        with handle:
            yield Directory(self.settings, handle, path)

    def borrow_top(self) -> Directory:
        """Return the folder itself without a descriptor of its own. It must not be listed."""
        return Directory(self.settings, self._handle, "")

    @contextmanager
    def open_parent(self, path: str) -> Iterator[tuple[Directory, str]]:
        """Hold a path's parent directory open, and yield it with the path's name.

        Errors are converted by `translate_disk_errors`.
        """
        with self.open_directory(local.parent(path)) as folder, translate_disk_errors(path):
            yield folder, local.name(path)

    def open_descriptor(self, path: str) -> FileDescriptor:
        """Open a folder; the caller closes it. An alias or an impossible name opens nothing."""
        handle = os.dup(self._handle)
        for component in path.split("/") if path else ():
            try:
                if "~" in component and names.find_long_name(handle, component):
                    raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), component)
                below = files.open_subdirectory(component, handle)
            except ImpossibleNameError as error:
                raise FileNotFoundError(errno.ENOENT, error.strerror, component) from error
            finally:
                os.close(handle)
            handle = below
        return FileDescriptor(handle)

    def has_free_space(self, size: int) -> bool:
        """Whether so many bytes fit beside the reserve, or the disk does not report its size."""
        return fits_beside_reserve(self._handle, size)

    def require_free_space(self, path: str, size: int) -> None:
        """Raise `DiskError` for a file that does not fit, before anything is fetched."""
        with translate_disk_errors(path):
            if not self.has_free_space(size):
                raise no_space_error(self._handle)

    def sync(self) -> None:
        """Make everything durable that was done on the folder's disk; see `has_reliable_sync`."""
        with translate_disk_errors(""):
            volumes.sync(self._handle)

    def finish_batch(self) -> None:
        """Make the files and directories durable that were synced as a batch."""
        with translate_disk_errors(""):
            files.finish_batch(self._handle)

    def _path_resolves_to(self, path: str, folder: os.stat_result) -> bool:
        """Whether a path leads to an open folder, through no other mount than that of the root."""
        # This runs for each installed file, so let the kernel resolve the path if it can.
        quick = files.open_beneath(path, self._handle)
        try:
            handle = self.open_descriptor(path) if quick is None else quick
        except OSError:
            return False
        try:
            is_it = os.path.samestat(files.fstat(handle), folder)
            return is_it and (quick is not None or volumes.mount_id(handle) == self._mount)
        finally:
            os.close(handle)

    def mount_points(self) -> frozenset[str]:
        """Return the paths inside the folder at which something is mounted now."""
        return volumes.mount_points(self._handle)

    def is_on_other_device(self, path: str) -> bool:
        """Whether a folder is on another file system than the root."""
        with suppress(OSError), self.open_descriptor(path) as handle:
            return files.fstat(handle).st_dev != self.settings.device
        return False

    def exists(self, path: str) -> bool:
        """Whether anything is at a path."""
        return self._stat(path) is not None

    def file_size(self, path: str) -> int | None:
        """Return the size of a file; None for anything else, and for nothing."""
        found = self._stat(path)
        return found.st_size if found and stat.S_ISREG(found.st_mode) else None

    def is_cloud_placeholder(self, path: str) -> bool:
        """Whether the content of a file is only in another program's cloud."""
        found = self._stat(path) if self.volume.has_placeholders else None
        return found is not None and stat.S_ISREG(found.st_mode) and files.is_placeholder(found)

    def confirm_permissions(self, path: str, synced: local.SyncedState) -> local.SyncedState:
        """Return a synced state with the permissions to record for the local entry."""
        permissions, allowed = synced.permissions, self.settings.mode
        if permissions is None or synced.fingerprint.is_online:
            return synced
        if self.has_modes and permissions.local is None and not permissions.expected_bits(allowed):
            return replace(synced, permissions=UNRESTRICTED)  # there is no restriction to confirm
        found = self._stat(path) if self.has_modes else None
        if found is None:
            return replace(synced, permissions=None)
        confirmed = permissions.confirmed_on_disk(found.st_mode, allowed)
        # A chmod that is yet to be uploaded has to be found again by the next scan.
        is_pending = permissions.local is not None and confirmed.is_changed(found.st_mode)
        is_racy = synced.is_racy or (is_pending and synced.is_file)
        return replace(synced, permissions=confirmed, is_racy=is_racy)

    def is_replaced(self, path: str, was: local.Fingerprint, now: local.Fingerprint) -> bool:
        """Whether another file has taken the place of one, even under its inode number."""
        return (
            now.inode != was.inode or (files.birth_time_ns(path, self._handle) or 0) > was.ctime_ns
        )

    def _stat(self, path: str) -> os.stat_result | None:
        with suppress(OSError):
            return files.stat(path, self._handle)
        return None

    def points_outside(self, path: str) -> bool:
        """Whether a symlink points outside the folder, even if its target does not exist."""
        top = os.path.realpath(self.path)
        return not Path(os.path.realpath(f"{top}/{path}")).is_relative_to(top)

    def fingerprint(self, path: str) -> local.Fingerprint | None:
        """Return the fingerprint of an entry, or None if it is missing or a special file."""
        with suppress(ParentGoneError), self.open_directory(local.parent(path)) as folder:
            try:
                return folder.fingerprint(local.name(path)) if path else local.FOLDER_FINGERPRINT
            except FileInUseError:
                return local.UNKNOWN_FINGERPRINT  # it exists, and matches no synced state
        return None


class translate_disk_errors:  # noqa: N801 - used like a function, several times a file
    """Converts an `OSError` in the block into an error of this module, about the given path.

    Raises:
        ParentGoneError: An ancestor is missing or is no longer a directory.
        InUseError: Another program does not share the file.
        DiskError: The file system reported an error.
        BadNameError: The file system cannot store the name.
    """

    __slots__ = ("_path",)

    def __init__(self, path: str) -> None:
        self._path = path

    def __enter__(self) -> None:
        pass

    def __exit__(self, _kind: object, error: BaseException | None, _trace: object) -> None:
        if not isinstance(error, OSError) or isinstance(error, AeorError):
            return
        shown = local.printable(self._path) or "the folder"
        reason = error.strerror or str(error)
        if isinstance(error, FileInUseError):
            text = f"{shown} is in use by another program; it will be checked again"
            raise InUseError(text) from error
        if error.errno in _PARENT_GONE_ERRNOS:
            text = f"{shown} changed during the sync ({reason}); it will be checked again"
            raise ParentGoneError(text) from error
        if error.errno in _BAD_NAME_ERRNOS:
            raise BadNameError(f"this disk cannot hold the name {shown} ({reason})") from error
        failure = "no permission for" if isinstance(error, PermissionError) else "disk error at"
        raise DiskError(f"{failure} {shown}: {reason}; the existing content is kept") from error


def _replaced_error(path: Path, known: RootId, outcome: str) -> RootGoneError:
    forget = forget_command(path)
    if known.folder_id and _lacks_id_file(path):
        return RootGoneError(
            f"{path} is not the folder that was synced, or its hidden file {identity.ID_FILE} was "
            f"deleted. {outcome}. If it is the right folder, run `{forget}`. Then sync it again"
        )
    return RootGoneError(
        f"{path} is not the folder that was synced: is its disk mounted? {outcome}. If it was "
        f"replaced on purpose, also by a copy or a backup of itself, run `{forget}`. Then sync "
        "it again"
    )


def _lacks_id_file(path: Path) -> bool:
    """Whether a folder has files, but not the one that holds its id on this kind of disk."""
    with suppress(OSError), FileDescriptor(files.open_directory(path)) as handle:
        if not volumes.capabilities(handle).has_attributes:
            return not identity.read_folder_id(handle) and any(path.iterdir())
    return False


def _supports_chmod(top: Directory) -> bool:
    """Whether a disk lets us set permissions; True where that cannot be tried."""
    with suppress(OSError), closing(top.create_staged_file()) as staged:
        try:
            files.set_mode(staged.handle, 0o644)
        except OSError:
            return False
    return True


class DiskClock:
    """A clock that returns the timestamp that the folder's disk would give a change now."""

    def __init__(self, root: SafeRoot, clock: WallClock) -> None:
        self._root = root
        self._clock = clock
        self._offset_ns = 0
        self._measured_at_ns: int | None = None

    def now_ms(self) -> int:
        """Return milliseconds since the Unix epoch, as this machine has it."""
        return self._clock.now_ms()

    def monotonic(self) -> float:
        """Return seconds since some moment; never goes back."""
        return self._clock.monotonic()

    def now_ns(self) -> int:
        """Return the disk's time in nanoseconds since the Unix epoch. Blocking.

        The result errs on the early side, so that no change seems older than it is.
        """
        now = self._clock.now_ns()
        if self._root.is_network_share and (
            self._measured_at_ns is None or abs(now - self._measured_at_ns) > _CLOCK_OFFSET_TTL_NS
        ):
            with suppress(AeorError, OSError), self._root.open_directory() as top:
                with closing(top.create_staged_file()) as staged:
                    dated = files.stat(staged.name, top.handle).st_mtime_ns
                self._offset_ns = dated - self._clock.now_ns()
            # A disk that cannot be written to is asked again later, too.
            self._measured_at_ns = now
        return now + self._offset_ns
