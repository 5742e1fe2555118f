"""Parses and formats durations in settings: ``30d``, ``12h``, ``90m``, ``10s``, ``0``."""

import re
from typing import Final

from aeorsync.core.regexes import lazy_regex

_SECONDS_PER_UNIT: Final = {"s": 1, "m": 60, "h": 3600, "d": 86400}
_DURATION_PATTERN: Final = lazy_regex(r"([0-9]{1,9})([smhd])", re.ASCII)


def parse_duration(text: str) -> int | None:
    """Return a duration in seconds, or None unless it is 0 or an integer with s, m, h or d."""
    text = text.strip().lower()
    match = _DURATION_PATTERN.fullmatch("0s" if text == "0" else text)
    return int(match[1]) * _SECONDS_PER_UNIT[match[2]] if match else None


def duration_text(seconds: int) -> str:
    """Format a duration in the largest unit that divides it evenly."""
    if not seconds:
        return "0"
    unit = next(
        unit for unit in reversed(_SECONDS_PER_UNIT) if not seconds % _SECONDS_PER_UNIT[unit]
    )
    return f"{seconds // _SECONDS_PER_UNIT[unit]}{unit}"
