"""What the desktops of Linux and macOS share: entries are files that contain a command."""

import sys
from collections.abc import Iterable
from pathlib import Path

from aeorsync.runtime import durable
from aeorsync.system.interface.desktop import EntrySettings
from aeorsync.system.posix.service_commands import env_command


def program_command() -> list[str]:
    return [sys.executable, "-P", "-m", "aeorsync"]


def entry_command(settings: EntrySettings, arguments: Iterable[str]) -> list[str]:
    """Return the command of an entry, with the variables that a login session may lack."""
    command = [*program_command(), *arguments]
    return env_command(settings.variables, command) if settings.variables else command


def write_entry(file: Path, data: bytes, mode: int = 0o644) -> None:
    """Create or replace the file of an entry, and create its directory."""
    durable.make_folders(file.parent)
    durable.write_atomically(file, data, mode=mode)
