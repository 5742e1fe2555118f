"""Renames without overwriting, and swaps names, on the volumes that support it."""

import errno
from pathlib import Path

from aeorsync.system import fallbacks
from aeorsync.system.interface.files import ExchangeUnsupportedError, StrPath
from aeorsync.system.macos.native import mounts, renames
from aeorsync.system.posix.files import rename_by_linking


def rename_no_replace(
    path: StrPath, to_path: StrPath, directory: int | None = None, to_directory: int | None = None
) -> int:
    if _try_rename(path, to_path, directory, to_directory, renames.RENAME_EXCL):
        return 0
    return rename_by_linking(path, to_path, directory, to_directory)


def exchange(
    path: StrPath, to_path: StrPath, directory: int | None = None, to_directory: int | None = None
) -> None:
    if not _try_rename(path, to_path, directory, to_directory, renames.RENAME_SWAP):
        raise ExchangeUnsupportedError(errno.EOPNOTSUPP, "this file system cannot swap two names")


def _try_rename(
    path: StrPath, to_path: StrPath, directory: int | None, to_directory: int | None, flags: int
) -> bool:
    """Call ``renameatx_np``. Return False if the system or the volume lacks it."""
    calls = renames.FEATURE.load()
    if calls is None:
        return False
    # The self-check proves nothing about other drivers. One that ignored the flags would
    # overwrite the user's file.
    mount = mounts.find_mount(Path(path).parent if directory is None else directory)
    is_trusted = mount is not None and mount.file_system in mounts.NATIVE_FILE_SYSTEMS
    if is_trusted and calls.try_rename(path, to_path, directory, to_directory, flags):
        return True
    fallbacks.record(renames.FEATURE.name, "the volume does not support it")
    return False
