"""Opens a nested directory with a single system call, Linux's ``openat2``."""

import ctypes
import os
import struct
import sys
from typing import Final

_OPENAT2: Final = ctypes.c_long(437)
_NO_MOUNTS, _NO_SYMLINKS, _BENEATH = 0x01, 0x04, 0x08
_HOW: Final = struct.pack(
    "QQQ", os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC, 0, _NO_MOUNTS | _NO_SYMLINKS | _BENEATH
)
_HOW_SIZE: Final = ctypes.c_size_t(len(_HOW))
_syscall: Final = ctypes.CDLL(None).syscall if sys.platform == "linux" else None


def open_subdirectory(top: int, path: str) -> int | None:
    """Open a directory without crossing symlinks or mount points. The caller closes it.

    None does not imply that the path is invalid: the system call may be unavailable or forbidden.
    """
    if _syscall is None or "\0" in path:
        return None
    handle: int = _syscall(_OPENAT2, top, os.fsencode(path or "."), _HOW, _HOW_SIZE)
    return None if handle < 0 else handle
