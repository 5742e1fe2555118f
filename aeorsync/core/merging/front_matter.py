"""Reads the front matter of a note, and reconciles the date fields that several sides changed.

Plug-ins update a line such as ``modified: 2026-05-04`` on every save, so any two edits of a note
would overlap there.
"""

import re
from collections import Counter
from collections.abc import Sequence
from datetime import datetime
from itertools import takewhile
from typing import Final, NamedTuple

_FORMATS: Final = {b"---": "yaml", b"+++": "toml"}
_FIELD: Final = re.compile(rb"((?:#\+)?[\w\x80-\xff][\w\x80-\xff -]*+)[:=](.*)", re.DOTALL)
_MAX_DATE_LENGTH: Final = 64
_NUMERIC_DATE: Final = re.compile(r"(\d{4})[-/.](\d\d)[-/.](\d\d)(?:[T ](\d\d:\d\d.*))?")
"""ISO 8601, also with other separators."""
_ORG_TIMESTAMP: Final = re.compile(r"[\[<]([\d-]{10})(?: [^\W\d]+\.?)?( \d\d:\d\d)?[\]>]")
_ENGLISH_DATE: Final = re.compile(
    r"(?:[a-z]+, )?([a-z]{3})[a-z]* (\d\d?)(?:st|nd|rd|th)?,? (\d{4})"
    r"(?:,? (\d\d?):(\d\d)(?::(\d\d))? ?([ap]m)?)?",
    re.ASCII,
)
_MONTHS: Final = "jan feb mar apr may jun jul aug sep oct nov dec".split()  # noqa: SIM905


class FrontMatter(NamedTuple):
    """The lines from ``start`` up to ``stop``, without the delimiters, and their format."""

    start: int
    stop: int
    extension: str


def find_front_matter(lines: Sequence[bytes]) -> FrontMatter | None:
    """Return the YAML or TOML at the top of a note, or the keyword lines of an Org file."""
    delimiter = lines[0].rstrip() if lines else b""
    if delimiter in _FORMATS:
        ends = (at for at, line in enumerate(lines) if at and line.rstrip() == delimiter)
        return next((FrontMatter(1, stop, _FORMATS[delimiter]) for stop in ends), None)
    keywords = list(takewhile(lambda line: line.startswith((b"#+", b":")), lines))
    return FrontMatter(0, len(keywords), "org") if keywords else None


def keep_later_dates(ancestor: list[bytes], sides: Sequence[list[bytes]]) -> None:
    """Where several sides changed a date field, put the latest date into all texts."""
    old_fields, side_fields = _fields(ancestor), [_fields(side) for side in sides]
    for key in set(side_fields[0]).intersection(*side_fields):
        places = [(side, fields[key]) for side, fields in zip(sides, side_fields, strict=True)]
        old_line = ancestor[old_fields[key]] if key in old_fields else None
        changed = [side[at] for side, at in places if side[at] != old_line]
        if len(changed) > 1 and (latest := _latest_line(changed)):
            for side, at in places:
                side[at] = latest
            if key in old_fields:
                ancestor[old_fields[key]] = latest


def _fields(lines: Sequence[bytes]) -> dict[bytes, int]:
    """Return the position of each top-level field whose name is unique."""
    start, stop, _ = find_front_matter(lines) or (0, 0, "")
    fields = [(m[1].strip(), at) for at in range(start, stop) if (m := _FIELD.match(lines[at]))]
    counts = Counter(key for key, _ in fields)
    return {key: at for key, at in fields if counts[key] == 1}


def _latest_line(lines: Sequence[bytes]) -> bytes | None:
    """Return the field with the latest date; None unless all have dates that can be compared."""
    try:
        return max((_date_of_field(line), line) for line in lines)[1]
    except ValueError, TypeError, OverflowError:  # `TypeError`: only some have a time zone
        return None


def _date_of_field(line: bytes) -> datetime:
    """Raises `ValueError` unless the value is a date in which day and month are unambiguous."""
    value = re.split(rb"[:=]", line, maxsplit=1)[1].strip().strip(b"\"'")
    text = value.decode() if len(value) <= _MAX_DATE_LENGTH else ""
    if timestamp := _ORG_TIMESTAMP.fullmatch(text):
        text = "".join(timestamp.groups(""))
    if numeric := _NUMERIC_DATE.fullmatch(text):
        *date, time = numeric.groups("00:00")
        return datetime.fromisoformat(f"{'-'.join(date)}T{time.replace(' ', '')}")
    if english := _ENGLISH_DATE.fullmatch(text.lower()):
        month, *numbers, half = english.groups("0")
        day, year, hour, minute, second = map(int, numbers)
        if half != "0":
            hour = hour % 12 + 12 * (half == "pm")
        return datetime(year, _MONTHS.index(month) + 1, day, hour, minute, second)  # noqa: DTZ001
    raise ValueError("not a date")
