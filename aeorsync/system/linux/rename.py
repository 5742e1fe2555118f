"""Renames without overwriting, and swaps names, using Linux's ``renameat2``.

NFS and most FUSE file systems lack that call.
"""

import ctypes
import errno
import os
from collections.abc import Callable
from typing import Final

from aeorsync.system import fallbacks
from aeorsync.system.interface.files import ExchangeUnsupportedError, StrPath
from aeorsync.system.posix.files import UNSUPPORTED_ERRNOS, rename_by_linking

_NOREPLACE: Final = 1
_EXCHANGE: Final = 2
_WORKING_DIRECTORY: Final = -100
"""AT_FDCWD."""

_renameat2: Callable[..., int] | None = getattr(
    ctypes.CDLL(None, use_errno=True), "renameat2", None
)
"""Takes only ints and bytes, which ctypes passes correctly without ``argtypes``."""


def rename_no_replace(
    path: StrPath, to_path: StrPath, directory: int | None = None, to_directory: int | None = None
) -> int:
    if _try_renameat2(path, to_path, directory, to_directory, _NOREPLACE):
        return 0
    return rename_by_linking(path, to_path, directory, to_directory)


def exchange(
    path: StrPath, to_path: StrPath, directory: int | None = None, to_directory: int | None = None
) -> None:
    if not _try_renameat2(path, to_path, directory, to_directory, _EXCHANGE):
        raise ExchangeUnsupportedError(errno.EOPNOTSUPP, "this file system cannot swap two names")


def _try_renameat2(
    path: StrPath, to_path: StrPath, directory: int | None, to_directory: int | None, flags: int
) -> bool:
    """Call ``renameat2``. Return False if the system or the file system lacks it."""
    if _renameat2 is None:
        fallbacks.record("renameat2", "the system lacks it")
        return False
    source, target = os.fsencode(path), os.fsencode(to_path)
    if b"\0" in source or b"\0" in target:  # C would cut the name there
        raise ValueError("embedded null byte")
    if not _renameat2(
        _WORKING_DIRECTORY if directory is None else directory,
        source,
        _WORKING_DIRECTORY if to_directory is None else to_directory,
        target,
        flags,
    ):
        return True
    code = ctypes.get_errno()
    if code in UNSUPPORTED_ERRNOS:
        fallbacks.record("renameat2", "the volume does not support it")
        return False
    raise OSError(code, os.strerror(code), os.fspath(path), None, os.fspath(to_path))
