"""Opening, reading, renaming and syncing files and directories.

Open files and directories are integer descriptors, which the caller closes with `os.close`. They
are binary, are not inherited by child processes, and never keep another program from reading,
writing, renaming or deleting the file.

Most functions take a ``path`` and an optional open ``directory``. With a directory, the path is
the name of one of its entries. A symlink in the last component is not followed, unless the
function says so. Windows junctions count as symlinks.

Errors are `OSError` with POSIX error numbers. *Durable* means that a result survives a power cut.
All functions block, and are safe from any thread.
"""

import os
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple, Protocol

type StrPath = str | Path
type StatFields = tuple[int, int, int, int, int]
"""The `stat` fields that a scan compares: mode, size, mtime and ctime in nanoseconds, inode."""

MISSING_STAT: Final[StatFields] = (0, 0, 0, 0, 0)
"""The stat fields of an entry that does not exist."""
UNREAD_OFFSET_NS: Final = 1
"""See `Files.set_times`."""


class FileInUseError(OSError):
    """Another program has the file open and does not share it (EBUSY). Nothing was changed."""


class ImpossibleNameError(OSError):
    """The system cannot hold the name (EINVAL); ``strerror`` says why. Nothing was changed."""


class ExchangeUnsupportedError(OSError):
    """The file system cannot swap two names (EOPNOTSUPP). Nothing was changed."""


class ModesUnsupportedError(PermissionError):
    """The system has no permission bits (EPERM). Nothing was changed."""


class FileDescriptor(int):
    """A descriptor, which a ``with`` block closes at its end."""

    __slots__ = ()

    def __enter__(self) -> int:
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self)


def posix_error(number: int) -> OSError:
    """Return the exception for a POSIX error number, with the system's message."""
    return OSError(number, os.strerror(number))


class DirectoryEntry(Protocol):
    """An entry of a listing. `os.DirEntry` is one."""

    @property
    def name(self) -> str:
        """The name as the volume stores it."""

    def is_dir(self, *, follow_symlinks: bool) -> bool:
        """Whether it is a directory. Callers pass ``follow_symlinks=False``."""

    def is_file(self, *, follow_symlinks: bool) -> bool:
        """Whether it is a regular file. Callers pass ``follow_symlinks=False``."""

    def is_symlink(self) -> bool:
        """Whether it is a symlink."""


class LocalMetadata(NamedTuple):
    """The local metadata of a file, which the file that replaces it inherits.

    Attributes:
        mode: The permission bits.
        acl: The access control list as the system stores it, or empty for none.
        attributes: Names and values of the user's extended attributes, such as tags. On Windows,
            those of the alternate data streams.
        flags: The system's own flags, such as hidden and read-only.
    """

    mode: int
    user: int
    group: int
    acl: bytes = b""
    attributes: tuple[tuple[str, bytes], ...] = ()
    flags: int = 0


class Files(Protocol):
    """The ``files`` part.

    Functions that create an entry take ``mode`` and ``private``. ``mode`` is reduced by the umask,
    and ignored by a system without permission bits. ``private`` restricts the new entry to its
    owner on every system, from its first moment.
    """

    # Opening

    def open_directory(self, path: StrPath) -> int:
        """Open a directory by its path, following symlinks."""

    def open_subdirectory(self, name: str, directory: int) -> int:
        """Open a directory in an open one. Anything else raises ENOTDIR or ELOOP."""

    def open_beneath(self, path: str, directory: int) -> int | None:
        """Open a nested directory in one step, without crossing a symlink or a mount point.

        This is only a shortcut. After None, the caller opens one component at a time.
        """

    def open_to_read(self, path: StrPath, directory: int | None = None) -> int:
        """Open a file or directory for reading, if possible without changing its access time.

        A symlink raises ELOOP. A named pipe does not block. The descriptor can also be used to set
        times and access, and to sync.
        """

    def open_reader(self, path: StrPath) -> BinaryIO:
        """Open a file like ``open(path, "rb")``, but let others replace or delete it meanwhile."""

    def create(
        self,
        path: StrPath,
        directory: int | None = None,
        *,
        mode: int = 0o666,
        private: bool = False,
    ) -> int:
        """Create a file and open it for reading and writing. Raise EEXIST if the name is taken."""

    def open_to_update(
        self,
        path: StrPath,
        directory: int | None = None,
        *,
        create: bool = False,
        mode: int = 0o666,
        private: bool = False,
        follow_symlinks: bool = False,
    ) -> int:
        """Open a file for reading and writing. With ``create``, a missing file is created."""

    def open_to_append(self, path: StrPath, *, private: bool = False) -> int:
        """Open or create a file so that every write goes to its end."""

    # Inspecting

    def list_entries(
        self, directory: int, *, with_system_links: bool = False
    ) -> Iterator[DirectoryEntry]:
        """List a directory from its start, in any order, without ``.`` and ``..``.

        Hidden links that the system made for old programs are listed only on request.
        """

    def stat(
        self, path: StrPath, directory: int | None = None, *, follow_symlinks: bool = False
    ) -> os.stat_result:
        """Return the metadata of an entry. Below a directory, ``path`` may contain slashes.

        ``st_ctime_ns`` is the time of the last change, never the creation time. ``st_dev`` and
        ``st_ino`` identify the file. They are comparable only with other results of this part.
        """

    def fstat(self, descriptor: int) -> os.stat_result:
        """Return the metadata of an open file or directory, as `stat` does."""

    def stat_entries(self, names: Sequence[str], directory: int) -> list[StatFields]:
        """Return the stat fields of many entries, in order; `MISSING_STAT` for a missing one."""

    def birth_time_ns(self, path: str, directory: int) -> int | None:
        """Return when an entry was created, or None if unknown. ``path`` may contain slashes.

        It survives a rename, and distinguishes a new entry from an old one with the same inode.
        """

    def real_path(self, descriptor: int) -> str:
        """Return the current absolute path of an open file or directory, without symlinks."""

    def real_name(self, name: str, directory: int) -> str:
        """Return the name of the entry that a short alias such as ``REPORT~1`` opens.

        A system without aliases returns ``name`` without checking it. Only a listing reliably
        shows the case and the Unicode form of a name.
        """

    def is_readable(self, name: str, directory: int) -> bool:
        """Whether this process has permission to read an entry."""

    def is_placeholder(self, found: os.stat_result) -> bool:
        """Whether an entry's content is in a cloud, so that reading it would download it."""

    def is_encrypted_and_locked(self, directory: int) -> bool:
        """Whether a directory lists encrypted names because its key is not loaded."""

    def is_open_for_writing(self, descriptor: int) -> bool:
        """Whether a program has a file open or mapped for writing; False if that is unknown.

        The descriptor is from `open_to_read`. The check may briefly block other programs, so call
        it only just before replacing or deleting the file.
        """

    def is_open_elsewhere(self, descriptor: int) -> bool:
        """Like `is_open_for_writing`, but readers count too. Only Linux can tell."""

    def ensure_next_write_updates_times(self, descriptor: int) -> None:
        """Ensure that the next write to a file, even through a mapping, updates its timestamps.

        The descriptor is from `open_to_read`.
        """

    # Content

    def read_at(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read at an offset; fewer bytes only at the end. The file position is then undefined."""

    def write_at(self, descriptor: int, buffers: Sequence[bytes | memoryview], offset: int) -> int:
        """Write up to 1024 buffers at an offset, and return how many bytes were written.

        That may be fewer than given. The file position is then undefined.
        """

    def preallocate(self, descriptor: int, offset: int, size: int) -> None:
        """Grow a file that ends at ``offset`` by ``size`` zero bytes, which occupy disk space."""

    # Times, access and attributes

    def set_times(self, descriptor: int, mtime_ns: int) -> None:
        """Set the modification and access times. The volume may round them.

        On Unix, the access time is earlier by `UNREAD_OFFSET_NS`, which marks the file as unread.
        """

    def set_symlink_times(self, name: str, directory: int, mtime_ns: int) -> None:
        """Set the times of a symlink itself; see `Capabilities.has_symlink_times`."""

    def set_mode(self, descriptor: int, mode: int) -> None:
        """Set the permission bits.

        Raises:
            PermissionError: The file is another user's, or the volume has no permission bits.
            ModesUnsupportedError: The whole system has none.
        """

    def umask(self) -> int:
        """Return the permission bits that new files lack, without changing the mask."""

    def make_private(self, descriptor: int) -> None:
        """Restrict an open file or directory to its owner."""

    def is_private(self, descriptor: int) -> bool:
        """Whether only the owner and administrators have access to an open file or directory."""

    def is_own(self, target: StrPath | int, directory: int | None = None) -> bool:
        """Whether an entry, or an open file, belongs to the user of this process."""

    def restore_ownership(self, directory: Path, entries: Iterable[Path]) -> None:
        """In a process of root, transfer those entries that root owns to the directory's owner.

        Otherwise nothing happens, and ``entries`` is not iterated.
        """

    def read_metadata(self, descriptor: int) -> LocalMetadata:
        """Return what the replacement of an open file should inherit."""

    def apply_metadata(self, descriptor: int, metadata: LocalMetadata) -> None:
        """Apply everything but the mode to an open file, as far as this user may."""

    def hide(self, path: StrPath, directory: int | None = None) -> None:
        """Hide an entry whose name begins with a dot, if the dot is not enough. Never fails."""

    def get_attribute(self, target: StrPath | int, name: str) -> bytes | None:
        """Return an extended attribute, or None if it is missing or unreadable.

        All attribute functions take a path, whose symlinks are followed, or a descriptor.
        """

    def set_attribute(self, target: StrPath | int, name: str, value: bytes) -> None:
        """Set an extended attribute. Raise `OSError` if the volume has none."""

    def remove_attribute(self, target: StrPath | int, name: str) -> None:
        """Remove an extended attribute. Raise `OSError` if it is missing."""

    def list_attributes(self, target: StrPath | int) -> list[str]:
        """Return the names of the extended attributes; none if they cannot be listed."""

    # Names. A change is visible immediately, and durable after `sync_directory`.

    def make_directory(
        self,
        path: StrPath,
        directory: int | None = None,
        *,
        mode: int = 0o777,
        private: bool = False,
    ) -> None:
        """Create a directory. Raise EEXIST if the name is taken."""

    def make_symlink(self, target: str, name: str, directory: int) -> None:
        """Create a symlink. A volume without symlinks raises EPERM, ENOSYS or EOPNOTSUPP."""

    def read_symlink(self, name: str, directory: int) -> str:
        """Return the target of a symlink."""

    def remove(self, path: StrPath, directory: int | None = None) -> None:
        """Remove a file or symlink, even a read-only one."""

    def remove_directory(self, path: StrPath, directory: int | None = None) -> None:
        """Remove an empty directory. Otherwise raise ENOTEMPTY or EEXIST, or ENOTDIR."""

    def replace(
        self,
        path: StrPath,
        to_path: StrPath,
        directory: int | None = None,
        to_directory: int | None = None,
    ) -> None:
        """Rename an entry, atomically replacing any file that has the new name."""

    def rename_no_replace(
        self,
        path: StrPath,
        to_path: StrPath,
        directory: int | None = None,
        to_directory: int | None = None,
    ) -> int:
        """Rename an entry to a free name. If it is taken, raise EEXIST and change nothing.

        Returns the entry's new inode number if the rename changed it, as on sshfs, or else 0.
        """

    def exchange(
        self,
        path: StrPath,
        to_path: StrPath,
        directory: int | None = None,
        to_directory: int | None = None,
    ) -> None:
        """Atomically swap two entries, or raise `ExchangeUnsupportedError`."""

    # Durability

    def sync_file(self, descriptor: int) -> None:
        """Make the content and size of an open file durable, though not its name."""

    def sync_file_and_metadata(self, descriptor: int) -> None:
        """Make an open file durable with its times and its mode, though not its name."""

    def sync_directory(self, directory: int) -> None:
        """Make the names in a directory durable. Do nothing if the volume cannot."""

    def sync_in_batch(self, descriptor: int) -> None:
        """Send a file and its metadata to the drive. It is durable after `finish_batch`."""

    def finish_batch(self, descriptor: int) -> None:
        """Make everything durable that `sync_in_batch` sent to the volume of a descriptor.

        On macOS this flushes the drive's cache, which is too slow to do for each file.
        """

    def drop_cache(self, descriptor: int, offset: int = 0, size: int = 0) -> None:
        """Make the next reads of a synced file come from the disk, if the system can.

        A ``size`` of 0 means the rest of the file.
        """

    def start_writeback(self, descriptor: int, offset: int, size: int) -> None:
        """Ask the system to start writing a range, so that a later sync has less to wait for.

        This guarantees nothing, does not wait, and reports no error.
        """
