"""Finds the path of an open file, and compares paths as macOS does."""

import errno
import fcntl
import os
import unicodedata
from contextlib import suppress
from typing import Final

from aeorsync.system import fallbacks
from aeorsync.system.interface.files import posix_error
from aeorsync.system.posix import files

_F_GETPATH: Final = 50
_MAXPATHLEN: Final = 1024
_DATA_VOLUME: Final = "/System/Volumes/Data/"
"""Its directories, such as ``Users``, also appear in ``/``. The system reports either path."""


def real_path(descriptor: int) -> str:
    found = os.fstat(descriptor)
    with suppress(OSError):
        result = fcntl.fcntl(descriptor, _F_GETPATH, bytes(_MAXPATHLEN))
        path = os.fsdecode(result.partition(b"\0")[0])
        if path.startswith("/") and os.path.samestat(os.lstat(path), found):
            return path
    path = _walk_to_root(descriptor)
    fallbacks.record("F_GETPATH", "it did not return the path of a directory")
    return path


def _walk_to_root(directory: int) -> str:
    """Find the path of a directory by searching each parent for it. A file raises ENOTDIR."""
    path, current = "", os.dup(directory)
    try:
        while True:
            child, parent = os.fstat(current), files.open_subdirectory("..", current)
            os.close(current)
            current = parent
            if os.path.samestat(child, os.fstat(parent)):
                return path or "/"
            path = f"/{_find_name(child, parent)}{path}"
    finally:
        os.close(current)


def _find_name(child: os.stat_result, parent: int) -> str:
    for entry in files.list_entries(parent):
        with suppress(OSError):
            is_directory = entry.is_dir(follow_symlinks=False)
            if is_directory and os.path.samestat(files.stat(entry.name, parent), child):
                return entry.name
    raise posix_error(errno.ENOENT)


def relative_path(path: str, top: str) -> str | None:
    """Return a path relative to a directory, or None if it is outside. Both are absolute.

    The names that lead to the directory may differ in case and Unicode form.
    """
    names, top_names = _split(path), _split(top)
    depth = len(top_names)
    if [*map(_fold, names[:depth])] != [*map(_fold, top_names)]:
        return None
    return "/".join(names[depth:])


def _split(path: str) -> list[str]:
    return [name for name in path.removeprefix(_DATA_VOLUME).split("/") if name]


def _fold(name: str) -> str:
    return unicodedata.normalize("NFD", name).casefold()
