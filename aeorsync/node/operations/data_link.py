"""Puts the data of the user's own node on another disk.

The default data folder becomes a link, so services still find the data.
"""

import os
from pathlib import Path

from aeorsync.config.folders import parse_local
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError, RawValue
from aeorsync.config.xdg import app_directory
from aeorsync.runtime import durable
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
