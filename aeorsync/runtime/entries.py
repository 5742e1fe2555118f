"""Inspects directory entries that may be missing or unreadable. Blocking."""

from aeorsync.system import files


def entry_exists(name: str, directory: int) -> bool:
    """Whether a name leads to an entry. Any error counts as no entry."""
    try:
        files.stat(name, directory)
    except OSError:
        return False
    return True
