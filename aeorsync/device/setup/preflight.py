"""Checks a folder before anything irreversible happens, like using a code."""

import os
from contextlib import ExitStack, suppress
from itertools import takewhile
from pathlib import Path

from aeorsync.config import folders
from aeorsync.config.profiles import Profiles
from aeorsync.config.values import CommandError, Exit
from aeorsync.config.xdg import app_directory
from aeorsync.device.folder.disk.temp_names import PREFIX
from aeorsync.device.folder.scan.program_files import is_system_file
from aeorsync.runtime import presence, randomness
from aeorsync.system import files


def require_writable_directory(directory: Path, advice: str) -> None:
    """Raise `CommandError` unless a directory can be created and written to. Nothing is left.

    Permission bits do not show a read-only disk or a name that is too long, so this really tries.
    """
    missing = takewhile(lambda one: not os.path.lexists(one), (directory, *directory.parents))
    try:
        with ExitStack() as cleanup:
            for one in reversed(list(missing)):
                files.make_directory(one)
                cleanup.callback(_remove_if_empty, one)
            os.scandir(directory).close()
            probe = directory / f"{PREFIX}{randomness.token_hex(4)}"
            os.close(files.create(probe, private=True))
            files.remove(probe)
    except OSError as error:
        text = f"cannot write to {directory}: {error.strerror}. {advice}"
        raise CommandError(text, Exit.USAGE) from error


def require_writable_settings(advice: str) -> None:
    """Raise `CommandError` unless the login, the folder list and the sync state can be stored."""
    settings = (Profiles.for_current_user().file, folders.find_config_file())
    directories = [file.resolve().parent for file in settings if file is not None]
    for directory in dict.fromkeys((*directories, app_directory("XDG_STATE_HOME"))):
        require_writable_directory(directory, advice)


def has_user_files(local: Path) -> bool:
    """Whether a folder has more than what an operating system puts into an empty one."""

    def is_from_system(entry: Path) -> bool:
        if entry.name == "lost+found" and presence.is_dir(entry):
            return not any(presence.glob(entry, "*"))
        return is_system_file(entry.name) and presence.is_file(entry)

    return not all(map(is_from_system, presence.glob(local, "*")))


def _remove_if_empty(directory: Path) -> None:
    with suppress(OSError):
        files.remove_directory(directory)
