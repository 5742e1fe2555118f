"""Reads a password or another secret from a prompt or from standard input, never from a flag."""

import sys
from typing import Final

import typer

from aeorsync.config.values import CommandError
from aeorsync.core.text import decode_text

_MAX_BYTES: Final = 2048


def read_secret_line(prompt: str, *, is_new: bool = False) -> str:
    """Return a secret that is typed without echo, twice if it is new, or the next input line."""
    if sys.stdin.isatty():
        return str(typer.prompt(prompt, hide_input=True, confirmation_prompt=is_new, err=True))
    line = decode_text(sys.stdin.buffer.readline(_MAX_BYTES)).rstrip("\r\n")
    if not line:
        raise CommandError(f"{prompt}: expected a line on standard input, but the input is empty")
    return line
