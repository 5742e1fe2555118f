"""The start time of a link: files that were written last before it do not come over the link.

A file comes once it is written again, and so does every file that the node has at its path. Since
a new version always has a later stamp than those it replaces, a node never keeps an older version
than the one that was left out. Deletions and the records of the cluster always come.

A start time travels and is stored among the globs of what a link leaves out, as one that no path
matches. So whatever holds for links that leave something out holds for it, on nodes of all
versions: cursors end when it changes, and nobody takes a missing file for deleted or known.
"""

from collections.abc import Iterable
from datetime import UTC, datetime
from typing import Final

from aeorsync.core.hlc import wall_ms
from aeorsync.core.replication.knowledge import is_tombstone
from aeorsync.core.versions import Entry
from aeorsync.errors import BadRequestError

_GLOB: Final = "/.aeordb-system/written before "
_MEANT: Final = (
    "start_time must be a time of the past with its zone, such as 2026-12-20T09:30:00Z, or"
    " milliseconds since 1970; nothing was changed"
)


def parse_start(stated: str | int, now_ms: int) -> int:
    """Return a start time in milliseconds since the Unix epoch."""
    at_ms = stated if isinstance(stated, int) else _read(stated)
    if at_ms is None or not 0 <= at_ms <= now_ms:
        raise BadRequestError(_MEANT)
    return at_ms


def to_glob(at_ms: int) -> str:
    """Return the glob that stands for a start time."""
    text = datetime.fromtimestamp(at_ms / 1000, UTC).isoformat(timespec="milliseconds")
    return f"{_GLOB}{text}"


def start_of(excludes: Iterable[str]) -> int | None:
    """Return the start time among some globs; None if there is none."""
    found = [_read(one[len(_GLOB) :]) or 0 for one in excludes if one.startswith(_GLOB)]
    return max(found, default=None)


def is_older(entry: Entry, start_ms: int) -> bool:
    """Return whether an entry is a file that was written last at a start time, or before it."""
    last = max(wall_ms(version.stamp) for version in entry.versions)
    return last <= start_ms and not is_tombstone(entry)


def _read(text: str) -> int | None:
    """Return a time in milliseconds since the Unix epoch; None if it is none or has no zone."""
    try:
        at = datetime.fromisoformat(text)
        return None if at.tzinfo is None else round(at.timestamp() * 1000)
    except (ValueError, OverflowError):
        return None
