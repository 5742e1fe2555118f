"""Keeps commands from sending the names and contents of a local private folder unencrypted.

Every command that takes a path uses this module, so it loads the folder client only on a machine
that syncs a private folder. See `folder.local_checks.private_folders` for how one is recognized.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from aeorsync.config.settings import Exit
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.runtime import command_lines, presence, private_marker
from aeorsync.runtime.redact import escape_unprintable


def make_private_folder_predicate() -> Callable[[Path], bool]:
    """Return a function that says whether a directory itself is a private folder."""
    with suppress(StartupError):  # a service has no home directory
        state = app_directory("XDG_STATE_HOME")
        if any(presence.glob(state, "folders/*/private.key")):
            from aeorsync.device.folder.local_checks.private_folders import PrivateFolders  # noqa: PLC0415

            return PrivateFolders(state).is_private
    return private_marker.is_marked


def enclosing_private_folder(path: Path) -> Path | None:
    """Return the private folder that a local path is, or is in; None if there is none."""
    with suppress(FileNotFoundError):  # the working directory was deleted
        return private_marker.find_private_folder(path, make_private_folder_predicate())
    return None


def private_folder_of(source: Path, is_private: Callable[[Path], bool]) -> Path | None:
    """Return the private folder that holds a path's content, or else a symlink's name."""
    private = private_marker.find_private_folder(source, is_private)
    if private is None and os.path.islink(source):  # noqa: PTH114  # does not raise
        return private_marker.find_private_folder(source.parent, is_private)
    return private


def require_not_private(path: Path, reason: str) -> None:
    """Refuse a local path in a private folder; ``reason`` says why it would not be encrypted."""
    private = private_folder_of(path, make_private_folder_predicate())
    if private is None:
        return
    is_itself = Path(os.path.realpath(path)) == private
    what = "is a private folder" if is_itself else f"is inside the private folder {private}"
    if os.path.isdir(path):  # noqa: PTH112  # does not raise
        advice = "To allow unencrypted uploads: " + command_lines.join(
            ["aeorsync", "private", "unmark", str(path)]
        )
    else:
        advice = "To upload it unencrypted, copy it out of that folder first"
    text = f"{path} {what}, and {reason}. Nothing was sent. {advice}"
    raise StartupError(escape_unprintable(text), Exit.USAGE)
