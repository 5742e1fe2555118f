"""The functions of the ``files`` part that are the same on all Unix systems."""

import errno
import operator
import os
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from stat import S_IMODE, S_ISDIR
from typing import BinaryIO, Final

from aeorsync.system.interface.files import (
    MISSING_STAT,
    UNREAD_OFFSET_NS,
    DirectoryEntry,
    LocalMetadata,
    StatFields,
    StrPath,
)

UNSUPPORTED_ERRNOS: Final = frozenset(
    {errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP}
)
"""Errors that mean the file system lacks an operation. A real failure is EIO."""
_NO_HARD_LINK_ERRNOS: Final = UNSUPPORTED_ERRNOS | {
    errno.EPERM,
    errno.EMLINK,
    errno.EACCES,
    errno.EIO,
}
"""Android and some SMB servers refuse hard links with EACCES, and rclone with EIO."""
_READ: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY
_LIST: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_SUBDIRECTORY: Final = _LIST | os.O_NOFOLLOW
_CREATE: Final = os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
_UPDATE: Final = os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC
_APPEND: Final = os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC
_NO_ATIME: Final = getattr(os, "O_NOATIME", 0)
_OWNER_BITS: Final = 0o700
_GROUP_AND_OTHER_BITS: Final = 0o077
_ZEROS_SIZE: Final = 1 << 20
_stat_fields: Final = operator.attrgetter(
    "st_mode", "st_size", "st_mtime_ns", "st_ctime_ns", "st_ino"
)


def open_directory(path: StrPath) -> int:
    return os.open(path, _LIST)


def open_subdirectory(name: str, directory: int) -> int:
    return os.open(name, _SUBDIRECTORY, dir_fd=directory)


def open_to_read(path: StrPath, directory: int | None = None) -> int:
    try:
        return os.open(path, _READ | _NO_ATIME, dir_fd=directory)
    except PermissionError:
        # O_NOATIME requires owning the file. If the file is unreadable, this call fails too.
        return os.open(path, _READ, dir_fd=directory)


def open_reader(path: StrPath) -> BinaryIO:
    return Path(path).open("rb")


def create(
    path: StrPath, directory: int | None = None, *, mode: int = 0o666, private: bool = False
) -> int:
    return os.open(path, _CREATE, mode & _OWNER_BITS if private else mode, dir_fd=directory)


def open_to_update(
    path: StrPath,
    directory: int | None = None,
    *,
    create: bool = False,
    mode: int = 0o666,
    private: bool = False,
    follow_symlinks: bool = False,
) -> int:
    flags = _UPDATE | (os.O_CREAT if create else 0) | (0 if follow_symlinks else os.O_NOFOLLOW)
    return os.open(path, flags, mode & _OWNER_BITS if private else mode, dir_fd=directory)


def open_to_append(path: StrPath, *, private: bool = False) -> int:
    return os.open(path, _APPEND, 0o600 if private else 0o666)


def list_entries(
    directory: int,
    *,
    with_system_links: bool = False,  # Unix has none
) -> Iterator[DirectoryEntry]:
    # Some file systems list an open directory only once. On sshfs, the second listing is empty.
    reopened = os.open(".", _LIST, dir_fd=directory)
    try:
        with os.scandir(reopened) as found:
            yield from found
    finally:
        os.close(reopened)


def stat(
    path: StrPath, directory: int | None = None, *, follow_symlinks: bool = False
) -> os.stat_result:
    return os.stat(path, dir_fd=directory, follow_symlinks=follow_symlinks)


def fstat(descriptor: int) -> os.stat_result:
    return os.fstat(descriptor)


def stat_entries(names: Sequence[str], directory: int) -> list[StatFields]:
    try:
        return [
            _stat_fields(os.stat(name, dir_fd=directory, follow_symlinks=False)) for name in names
        ]
    except FileNotFoundError:
        return [_stat_or_missing(name, directory) for name in names]


def _stat_or_missing(name: str, directory: int) -> StatFields:
    try:
        return _stat_fields(os.stat(name, dir_fd=directory, follow_symlinks=False))
    except FileNotFoundError:
        return MISSING_STAT


def real_name(name: str, directory: int) -> str:
    return name


def is_readable(name: str, directory: int) -> bool:
    return os.access(name, os.R_OK, dir_fd=directory, effective_ids=True)


def read_at(descriptor: int, size: int, offset: int) -> bytes:
    return os.pread(descriptor, size, offset)


def write_at(descriptor: int, buffers: Sequence[bytes | memoryview], offset: int) -> int:
    return os.pwritev(descriptor, buffers, offset)


def preallocate_by_writing(descriptor: int, offset: int, size: int) -> None:
    """Implement `preallocate` for a system without a call for it."""
    end = offset + size
    while offset < end:
        offset += os.pwrite(descriptor, bytes(min(_ZEROS_SIZE, end - offset)), offset)


def set_times(descriptor: int, mtime_ns: int) -> None:
    os.utime(descriptor, ns=(mtime_ns - UNREAD_OFFSET_NS, mtime_ns))


def set_symlink_times(name: str, directory: int, mtime_ns: int) -> None:
    os.utime(name, ns=(mtime_ns, mtime_ns), dir_fd=directory, follow_symlinks=False)


def set_mode(descriptor: int, mode: int) -> None:
    os.fchmod(descriptor, mode)


def make_private(descriptor: int) -> None:
    mode = S_IMODE(os.fstat(descriptor).st_mode)
    if mode & _GROUP_AND_OTHER_BITS:
        os.fchmod(descriptor, mode & ~_GROUP_AND_OTHER_BITS)


def is_private(descriptor: int) -> bool:
    return not os.fstat(descriptor).st_mode & _GROUP_AND_OTHER_BITS


def is_own(target: StrPath | int, directory: int | None = None) -> bool:
    found = fstat(target) if isinstance(target, int) else stat(target, directory)
    return found.st_uid == os.geteuid()


def restore_ownership(directory: Path, entries: Iterable[Path]) -> None:
    if os.geteuid():
        return
    owner = directory.stat()
    for path in entries if owner.st_uid else ():
        with suppress(OSError):
            descriptor = os.open(path, _READ)
            try:
                found = os.fstat(descriptor)
                # A file with another hard link may belong to another folder.
                if not found.st_uid and (found.st_nlink == 1 or S_ISDIR(found.st_mode)):
                    os.fchown(descriptor, owner.st_uid, owner.st_gid)
            finally:
                os.close(descriptor)


def apply_owner(descriptor: int, metadata: LocalMetadata) -> None:
    """Apply the owner and the group, as far as possible.

    Only root may change the owner. Other users may choose among their own groups.
    """
    found = os.fstat(descriptor)
    if found.st_uid != metadata.user:
        with suppress(OSError):
            os.fchown(descriptor, metadata.user, metadata.group)
    if found.st_gid != metadata.group:
        with suppress(OSError):
            os.fchown(descriptor, -1, metadata.group)


def hide(path: StrPath, directory: int | None = None) -> None:
    """Do nothing: the dot hides the entry."""


def make_directory(
    path: StrPath, directory: int | None = None, *, mode: int = 0o777, private: bool = False
) -> None:
    os.mkdir(path, mode & _OWNER_BITS if private else mode, dir_fd=directory)


def make_symlink(target: str, name: str, directory: int) -> None:
    os.symlink(target, name, dir_fd=directory)


def read_symlink(name: str, directory: int) -> str:
    return os.readlink(name, dir_fd=directory)


def remove(path: StrPath, directory: int | None = None) -> None:
    os.unlink(path, dir_fd=directory)


def remove_directory(path: StrPath, directory: int | None = None) -> None:
    os.rmdir(path, dir_fd=directory)


def replace(
    path: StrPath, to_path: StrPath, directory: int | None = None, to_directory: int | None = None
) -> None:
    os.replace(path, to_path, src_dir_fd=directory, dst_dir_fd=to_directory)


def rename_by_linking(
    path: StrPath, to_path: StrPath, directory: int | None, to_directory: int | None
) -> int:
    """Implement `rename_no_replace` for a file system without a call for it (NFS, most FUSE).

    It creates a hard link and removes the old name, which is equally safe for files. Some file
    systems also lack hard links (exFAT through FUSE, phones, some SMB servers), and directories
    can never be linked. It then checks that the name is free, and renames. If another program
    creates a file with that name in the microseconds between, that file is lost. These file
    systems offer no safer call.
    """
    before = stat(path, directory)
    try:
        os.link(
            path, to_path, src_dir_fd=directory, dst_dir_fd=to_directory, follow_symlinks=False
        )
    except OSError as error:
        if error.errno not in _NO_HARD_LINK_ERRNOS:
            raise
        _require_free(path, to_path, to_directory)
        replace(path, to_path, directory, to_directory)
        return 0
    os.unlink(path, dir_fd=directory)
    with suppress(FileNotFoundError):
        after = stat(to_path, to_directory)
        if after.st_ino != before.st_ino and _stat_signature(after) == _stat_signature(before):
            return after.st_ino
    return 0


def _require_free(path: StrPath, to_path: StrPath, to_directory: int | None) -> None:
    with suppress(FileNotFoundError):
        stat(to_path, to_directory)
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), path, None, to_path)


def _stat_signature(found: os.stat_result) -> tuple[int, int, int]:
    return found.st_mode, found.st_size, found.st_mtime_ns


def sync_in_batch(descriptor: int) -> None:
    os.fsync(descriptor)


def fsync_directory(directory: int) -> None:
    """Call ``fsync`` on a directory, which VirtualBox shares and some network mounts refuse."""
    try:
        os.fsync(directory)
    except OSError as error:
        if error.errno not in UNSUPPORTED_ERRNOS:
            raise
