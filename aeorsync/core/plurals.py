"""Formats counts and sizes for messages."""

from collections.abc import Sequence
from typing import Final

_SIZE_UNITS: Final = ("bytes", "kB", "MB", "GB", "TB", "PB", "EB")


def format_count(number: int, noun: str, plural: str | None = None) -> str:
    """Return a number with its noun, like ``1 file`` or ``2 files``."""
    if number == 1:
        return f"{number:,} {noun}"
    return f"{number:,} {plural or noun + 's'}"


def format_size(size: int) -> str:
    """Return a number of bytes in a decimal unit, like ``999 bytes`` or ``4.1 GB``."""
    digits = len(str(abs(size)))
    power = min((digits - 1) // 3, len(_SIZE_UNITS) - 1)
    if power == 0:
        return format_count(size, "byte")
    return f"{size / 1000**power:,.1f} {_SIZE_UNITS[power]}"


def join_first(names: Sequence[str], limit: int, total: int | None = None) -> str:
    """Return up to ``limit`` names and the number of the others, like ``a, b and 3 more``.

    ``total`` is the number of all names, if ``names`` has only the first of them.
    """
    shown = ", ".join(names[:limit])
    omitted = (total or len(names)) - limit
    return f"{shown} and {omitted:,} more" if omitted > 0 else shown
