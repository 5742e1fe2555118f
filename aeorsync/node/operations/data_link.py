"""Puts the data of the user's own node on another disk.

The *default location* is the data folder that the user's service runs from. If the data is
elsewhere, the default location is a link to it.
"""

import os
from contextlib import suppress
from pathlib import Path

from aeorsync.config.folders import parse_local
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError, RawValue
from aeorsync.config.xdg import app_directory
from aeorsync.errors import StartupError
from aeorsync.node.operations.reporter import Reporter
from aeorsync.node.storage.data_folder import DataFolder
from aeorsync.runtime import durable, presence
from aeorsync.runtime.clock import SystemClock
from aeorsync.system import user


def reject_whole_disk(target: Path) -> None:
    """Refuse a mount point as a data folder."""
    if os.path.ismount(target):  # without its disk, it would pass for a new, empty node
        text = f"{target} is a whole disk; name a folder on it, such as {target / 'aeorsync'}"
        raise CommandError(text, Exit.USAGE)


def other_data_folder(text: str | None) -> Path | None:
    """Return the folder that a user has named, unless the default location leads there."""
    if not text:
        return None
    folder = parse_local(RawValue(text, "the data folder"))
    return None if folder.resolve() == app_directory("XDG_DATA_HOME").resolve() else folder


def switch_data_link(target: Path) -> None:
    """Make the default data folder, which must be a link, empty or missing, lead to another."""
    link = app_directory("XDG_DATA_HOME")
    try:
        user.redirect_directory(link, target)
        durable.sync_folder(link.parent)
    except OSError as error:
        text = f"{link} cannot be made a link to {target}: {error.strerror}"
        raise CommandError(text, Exit.DATA_UNUSABLE) from error


def find_service_data() -> Path | None:
    """Return the data folder of the node that ``aeorsync invite`` has set up, if there is one."""
    with suppress(StartupError, OSError):  # a system user may have no home directory
        if not DataFolder(path := app_directory("XDG_DATA_HOME")).is_new:
            return path
    return None


def make_default(new: Path, reporter: Reporter) -> None:
    """Make the default location lead to a folder."""
    link = app_directory("XDG_DATA_HOME")
    if link.resolve() == new:
        return
    is_real_folder = presence.exists(link) and link.resolve() == _resolve_parents(link)
    if is_real_folder:
        set_aside(link, reporter)
    switch_data_link(new)


def set_aside(folder: Path, reporter: Reporter) -> None:
    """Rename a folder that is in the way."""
    kept = folder.rename(f"{folder}.old-{SystemClock().now_ms()}")
    reporter.warn(f"The old folder is now {kept}")


def resolve_default_target(target: Path) -> Path:
    """Return the real path to which the default node moves.

    The default location stays a link, because replacing a link with a folder is not atomic. If it
    is the target, the data goes beside it.
    """
    link = app_directory("XDG_DATA_HOME")
    location = _resolve_parents(link)
    if _resolve_parents(target) == location and link.resolve() != location:
        return Path(f"{location}.data")
    return target.resolve()


def _resolve_parents(path: Path) -> Path:
    """Return the real path of a directory entry, without following the entry if it is a link."""
    return path.parent.resolve() / path.name
