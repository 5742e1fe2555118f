"""Opens the user's files and folders for reading."""

import os
from collections.abc import Iterator
from typing import Final

_READ: Final = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC | os.O_NOCTTY
_LIST: Final = os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC
_NO_ATIME: Final = getattr(os, "O_NOATIME", 0)


def open_to_read(name: str, folder: int) -> int:
    """Open a file or folder, without changing its access time if the system lets us.

    ``name`` is a single component in the open ``folder``. A symlink is refused with an `OSError`.
    """
    try:
        return os.open(name, _READ | _NO_ATIME, dir_fd=folder)
    except PermissionError:
        # O_NOATIME requires owning the file. If the file is unreadable, this call fails too.
        return os.open(name, _READ, dir_fd=folder)


def list_entries(folder: int) -> Iterator[os.DirEntry[str]]:
    """List the entries of an open folder.

    The folder is reopened, because some file systems list an open folder only once. On sshfs, the
    second listing is empty.
    """
    handle = os.open(".", _LIST, dir_fd=folder)
    try:
        with os.scandir(handle) as found:
            yield from found
    finally:
        os.close(handle)
