"""The start time of a peer connection. Files last written before it are not replicated.

A file is replicated once it is written again, and so is every file whose path the node already
has. A new version always has a later stamp than the versions it replaces, so a node never keeps a
version older than one that was skipped. Deletions and cluster records are always replicated.

The start time is transmitted and stored among the connection's exclude globs, as a glob that
matches no path. All rules for filtered connections therefore apply to it, on nodes of every
release: cursors become invalid when it changes, and a missing file is never treated as deleted or
known.
"""

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Final

from aeorsync.core.replication.knowledge import is_tombstone
from aeorsync.core.versions import Entry
from aeorsync.errors import BadRequestError

_GLOB: Final = "/.aeordb-system/written before "
_INVALID_START_MESSAGE: Final = (
    "start_time must be a past time with a time zone, such as 2026-12-20T09:30:00Z, or "
    "milliseconds since 1970; nothing was changed"
)


def parse_start(value: str | int, now_ms: int) -> int:
    """Return a start time in milliseconds since the Unix epoch."""
    at_ms = value if isinstance(value, int) else _iso_time_to_ms(value)
    if at_ms is None or not 0 <= at_ms <= now_ms:
        raise BadRequestError(_INVALID_START_MESSAGE)
    return at_ms


def to_glob(at_ms: int) -> str:
    """Return the glob that stands for a start time."""
    text = datetime.fromtimestamp(at_ms / 1000, UTC).isoformat(timespec="milliseconds")
    return f"{_GLOB}{text}"


def start_time_from_excludes(excludes: Iterable[str]) -> int | None:
    """Return the start time encoded in exclude globs, or None."""
    found = [_iso_time_to_ms(one[len(_GLOB) :]) or 0 for one in excludes if one.startswith(_GLOB)]
    return max(found, default=None)


def predates_start(entry: Entry, start_ms: int) -> bool:
    """Whether an entry is a file that was last written at or before a start time."""
    return entry.updated <= start_ms and not is_tombstone(entry)


def _iso_time_to_ms(text: str) -> int | None:
    """Parse a time to milliseconds since the Unix epoch. None if invalid or without a zone."""
    try:
        at = datetime.fromisoformat(text)
        return None if at.tzinfo is None else round(at.timestamp() * 1000)
    except ValueError, OverflowError:
        return None
