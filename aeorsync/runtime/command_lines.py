"""Builds the command lines that messages about a synced folder recommend."""

import shlex
from pathlib import Path


def command_line(*words: str | Path) -> str:
    """Return an ``aeorsync`` command, quoted for a shell."""
    return shlex.join(["aeorsync", *map(str, words)])


def forget_command(folder: str | Path) -> str:
    """Return the command that deletes the sync records of a local folder."""
    return command_line("sync", "forget", folder)
