"""Finds symlinks that look like synced directories, although only the link is stored. Blocking."""

import os
from pathlib import Path

from aeorsync.runtime.command_lines import command_line


def find_linked_folder(root: Path, path: str) -> Path | None:
    """Return the directory that a symlink leads to, if that lies apart from the synced folder."""
    link = root / path
    if not (os.path.islink(link) and os.path.isdir(link)):  # noqa: PTH112, PTH114  # do not raise
        return None
    target = Path(os.path.realpath(link))
    real_root = Path(os.path.realpath(root))
    if target.is_relative_to(real_root) or real_root.is_relative_to(target):
        return None
    return target


def describe_linked_folder(target: Path) -> str:
    """Return what is synced of a symlink to a directory, and how to sync its files."""
    return (
        f"only the link is synced, not the files in {target}. To sync those, run "
        f"`{command_line('add', target)}`"
    )
