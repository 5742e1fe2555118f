"""Renames files without overwriting, using Linux's ``renameat2`` or a fallback.

    call                guarantee
    ----                ---------
    rename_no_replace   raises FileExistsError and changes nothing if the new name exists
    exchange            swaps two names atomically, so no file is ever without a name

Names are single components in open folders. A rename is visible immediately, and durable after
`durable.sync_open_folder` of the folders.

Some file systems lack ``renameat2`` (NFS, most FUSE file systems). There, `rename_no_replace`
creates a hard link and removes the old name, which is equally safe for files, and `exchange`
raises `ExchangeUnsupportedError`. Some also lack hard links (exFAT through FUSE, phones, some SMB
servers), and folders can never be linked. In these cases `rename_no_replace` checks that the name
is free and then renames. If another program creates a file with that name in the microseconds
between, that file is lost. These file systems offer no safer call.
"""

import ctypes
import errno
import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

_NOREPLACE: Final = 1
_EXCHANGE: Final = 2
_UNSUPPORTED_ERRNOS: Final = {errno.EINVAL, errno.ENOSYS, errno.EOPNOTSUPP}
_NO_LINKS: Final = {errno.EPERM, errno.EMLINK, *_UNSUPPORTED_ERRNOS}


class ExchangeUnsupportedError(OSError):
    """The file system cannot swap two names; nothing happened."""


_renameat2: Callable[..., int] | None = getattr(
    ctypes.CDLL(None, use_errno=True), "renameat2", None
)
"""Takes only ints and bytes, which ctypes passes correctly without ``argtypes``."""


def rename_no_replace(folder: int, name: str, to_folder: int, to_name: str) -> int:
    """Rename an entry to a name that must not exist.

    Returns the entry's new inode number if it changed, or 0. It changes on some FUSE file systems
    (sshfs), which number names instead of files.

    Raises `FileExistsError` if the name exists, and `OSError` for other failures. In both cases
    nothing was changed.
    """
    if _try_renameat2(folder, name, to_folder, to_name, _NOREPLACE):
        return 0
    before = os.stat(name, dir_fd=folder, follow_symlinks=False)
    try:
        os.link(name, to_name, src_dir_fd=folder, dst_dir_fd=to_folder, follow_symlinks=False)
    except OSError as error:
        if error.errno not in _NO_LINKS:
            raise
        _check_and_rename(folder, name, to_folder, to_name)
        return 0
    os.unlink(name, dir_fd=folder)
    with suppress(FileNotFoundError):
        after = os.stat(to_name, dir_fd=to_folder, follow_symlinks=False)
        if after.st_ino != before.st_ino and _stat_signature(after) == _stat_signature(before):
            return after.st_ino
    return 0


def exchange(folder: int, name: str, to_folder: int, to_name: str) -> None:
    """Atomically swap two files or folders.

    Raises `ExchangeUnsupportedError` if the file system does not support this, and `OSError` if a
    name does not exist or the call fails. In both cases nothing was changed.
    """
    if not _try_renameat2(folder, name, to_folder, to_name, _EXCHANGE):
        raise ExchangeUnsupportedError(errno.EOPNOTSUPP, "this file system cannot swap two names")


def replace(folder: int, name: str, to_folder: int, to_name: str) -> None:
    """Rename an entry, replacing any entry that has the new name."""
    os.rename(name, to_name, src_dir_fd=folder, dst_dir_fd=to_folder)


def _check_and_rename(folder: int, name: str, to_folder: int, to_name: str) -> None:
    """Check that the new name is free, and rename; for disks that cannot do both in one step."""
    with suppress(FileNotFoundError):
        os.stat(to_name, dir_fd=to_folder, follow_symlinks=False)
        raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), name, None, to_name)
    os.rename(name, to_name, src_dir_fd=folder, dst_dir_fd=to_folder)


def _stat_signature(found: os.stat_result) -> tuple[int, int, int]:
    return found.st_mode, found.st_size, found.st_mtime_ns


def _try_renameat2(folder: int, name: str, to_folder: int, to_name: str, flags: int) -> bool:
    """Call ``renameat2``; returns False where the system or the file system lacks it."""
    if _renameat2 is None:
        return False
    if not _renameat2(folder, os.fsencode(name), to_folder, os.fsencode(to_name), flags):
        return True
    code = ctypes.get_errno()
    if code in _UNSUPPORTED_ERRNOS:
        return False
    raise OSError(code, os.strerror(code), name, None, to_name)
