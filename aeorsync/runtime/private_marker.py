"""The marker that identifies the local directory of a private folder on disk.

The marker has two parts, and either one is enough:

    part                     survives
    ----                     --------
    the file `FILE`          ``cp -r``, archives, and disks without extended attributes
    an extended attribute    ``git clean``, and ``rm -r`` that deletes the file before the rest

It holds no key and names no server. It covers the directory and everything below it, except below
a directory with `EXEMPTION`, which the user has declared not private.

Clients of all versions ignore both file names because of their prefix (`folder.disk.temp_names`),
so a marker is never uploaded, and no server can create or delete one.

All functions are blocking. A directory is given as a path or as an open descriptor.
"""

import os
import stat
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.runtime import durable
from aeorsync.system import files
from aeorsync.system.interface.files import FileDescriptor

FILE: Final = ".aeorsync-tmp-private"
EXEMPTION: Final = ".aeorsync-tmp-not-private"
ATTRIBUTE: Final = "user.aeorsync.private"
_TEXT: Final = (
    b"This is a private folder: aeorsync uploads it only encrypted. Please keep this file.\n"
    b"To allow unencrypted uploads: aeorsync private unmark FOLDER\n"
)
_EXEMPTION_TEXT: Final = b"aeorsync may upload this folder unencrypted.\n"
_MODE: Final = 0o644


def is_marked(directory: Path | int) -> bool:
    """Whether a directory itself has the marker."""
    return _has_attribute(directory) or _has_file(directory, FILE)


def is_exempt(directory: Path | int) -> bool:
    """Whether the user has declared a directory not private."""
    return _has_file(directory, EXEMPTION)


def find_private_folder(path: Path, is_private: Callable[[Path], bool] = is_marked) -> Path | None:
    """Return the innermost private folder that a path is, or is in; None if there is none.

    Symlinks are resolved. The path need not exist.
    """
    real = Path(os.path.realpath(path))
    for directory in (real, *real.parents):
        if is_private(directory):
            return directory
        if is_exempt(directory):
            break
    return None


def mark(directory: Path) -> bool:
    """Write the missing parts of the marker, durably; return whether the directory has one now."""
    if not _has_file(directory, FILE):
        with suppress(OSError):
            _create(directory / FILE, _TEXT)
    if not _has_attribute(directory):
        with suppress(OSError):
            files.set_attribute(directory, ATTRIBUTE, b"1")
            durable.sync_folder(directory)
    if is_exempt(directory):
        with suppress(OSError):
            files.remove(directory / EXEMPTION)
    return is_marked(directory)


def unmark(directory: Path) -> None:
    """Remove the marker, durably.

    Raises:
        OSError: A part of it cannot be removed.
    """
    if _has_attribute(directory):
        files.remove_attribute(directory, ATTRIBUTE)
    with suppress(FileNotFoundError):
        files.remove(directory / FILE)
    durable.sync_folder(directory)


def exempt(directory: Path) -> None:
    """Declare a directory not private although it is inside a private folder.

    Raises:
        OSError: The directory is not writable.
    """
    _create(directory / EXEMPTION, _EXEMPTION_TEXT)


def _create(file: Path, text: bytes) -> None:
    # Only the name counts, so it is written in place: a temporary name could be uploaded.
    with (
        FileDescriptor(files.open_to_update(file, create=True, mode=_MODE)) as handle,
        suppress(OSError),
    ):  # on a full disk, an empty file is enough
        os.write(handle, text)
    files.hide(file)
    durable.sync_folder(file.parent)


def _has_attribute(directory: Path | int) -> bool:
    return files.get_attribute(directory, ATTRIBUTE) is not None


def _has_file(directory: Path | int, name: str) -> bool:
    entry = (name, directory) if isinstance(directory, int) else (directory / name, None)
    try:
        file = files.stat(*entry)
        if isinstance(directory, int):
            parent = files.fstat(directory)
        else:
            parent = files.stat(directory, follow_symlinks=True)
        # In a directory like /tmp, anyone could otherwise stop the syncs of all other users.
        is_shared = parent.st_mode & stat.S_ISVTX and parent.st_mode & stat.S_IWOTH
        return not is_shared or file.st_uid == parent.st_uid or files.is_own(*entry)
    except OSError:
        return False
