"""Lays out the messages of the mass-deletion guard for a terminal."""

from typing import Final

from aeorsync.core.regexes import lazy_regex

_QUOTED_COMMAND_PATTERN: Final = lazy_regex(r" `(aeorsync .+?)`(?:\.? |\.?\Z)")


def put_commands_on_own_lines(message: str) -> str:
    """Return a message of the guard with each command on a line of its own, ready to copy."""
    return _QUOTED_COMMAND_PATTERN.sub(r":\n      \1\n  ", message).rstrip()
