"""Finds out whether paths exist, without taking a failure for absence. Blocking.

`Path.exists`, `Path.is_dir`, `Path.glob` and the like report nothing after any error, such as a
failing disk or a lack of file descriptors. These functions raise the `OSError` instead. Use them
wherever an absent path leads to replacing, removing or forgetting something, or to a success.
"""

import errno
import stat
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path
from typing import Final

_ABSENT_ERRNOS: Final = frozenset({errno.ENOENT, errno.ENOTDIR, errno.ELOOP})
# A drive without a medium, a name that no file can have, and a loop of symlinks.
_ABSENT_WINDOWS_ERRORS: Final = frozenset({21, 123, 1921})


def exists(path: Path) -> bool:
    """Whether a path leads to anything. Symlinks are followed."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    """Whether a path leads to a directory. Symlinks are followed."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Whether a path leads to a regular file. Symlinks are followed."""
    return stat.S_ISREG(_mode(path) or 0)


def is_symlink(path: Path) -> bool:
    """Whether a path is a symlink."""
    return stat.S_ISLNK(_mode(path, follow_symlinks=False) or 0)


def glob(folder: Path, pattern: str) -> list[Path]:
    """Return the paths in a folder that match a pattern without ``**``, in no particular order.

    A directory that exists but is closed to this user has no matches.
    """
    first, _, rest = pattern.partition("/")
    matches = []
    for path in _matching_entries(folder, first):
        with suppress(PermissionError):
            matches += glob(path, rest) if rest else [path]
    return matches


def _matching_entries(folder: Path, pattern: str) -> list[Path]:
    try:
        if any(wildcard in pattern for wildcard in "*?["):
            return [path for path in folder.iterdir() if fnmatch(path.name, pattern)]
        return [folder / pattern] if exists(folder / pattern) else []
    except (OSError, ValueError) as error:
        # Where a parent is closed, `is_dir` raises too.
        if not is_dir(folder) or isinstance(error, FileNotFoundError | PermissionError):
            return []
        raise


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return path.stat(follow_symlinks=follow_symlinks).st_mode
    except ValueError:  # the system cannot represent the name
        return None
    except OSError as error:
        if (
            error.errno in _ABSENT_ERRNOS
            or getattr(error, "winerror", 0) in _ABSENT_WINDOWS_ERRORS
        ):
            return None
        raise
