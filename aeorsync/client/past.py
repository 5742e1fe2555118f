"""Makes one list of what a path was, of the two that a server tells.

    in `history`   a row for each state that a snapshot saw first, and for the present one
    in `kept`      versions that were replaced, deleted or given up

    a version in                    is listed
    ------------                    ---------
    both                            once, with its snapshot
    `history` alone, in row 1       as the present one
    `history` alone, further down   as one that only a snapshot still has

A deletion holds what it deleted under an id of its own. What a snapshot has of that is the same.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from aeorsync.client.model import DIRECTORY, FILE, HistoryRow, Kept, Version

_KINDS: Final = {FILE: "file", DIRECTORY: "directory"}


def versions_of(rows: Sequence[HistoryRow], kept: Sequence[Kept]) -> list[Version]:
    """Return all versions of a path: the present one, then the newest first."""
    past = {one.version: _kept(one) for one in kept}
    now: list[Version] = []
    for newer, row in zip((None, *rows), rows, strict=False):
        if row.version is None:
            continue
        seen = _seen(row)
        if newer is None:
            now = [seen]
            past.pop(seen.id, None)
            continue
        same = past.get(seen.id) or _deleted(seen, past.values())
        if same is None:
            end = "deleted" if newer.change_type == "deleted" else "replaced"
            same = replace(seen, end=end)
        past[same.id] = replace(same, written_at=seen.written_at, snapshot=seen.snapshot)
    return now + sorted(past.values(), key=lambda one: (-one.written_at, -one.ended_at))


def _deleted(seen: Version, past: Iterable[Version]) -> Version | None:
    """Return the past version that holds one of a snapshot, since it was deleted later."""
    for one in past:
        is_later = one.end == "deleted" and one.ended_at >= seen.written_at
        if is_later and one.snapshot is None and one.content_hash == seen.content_hash:
            return one
    return None


def _seen(row: HistoryRow) -> Version:
    return Version(
        id=row.version or "",
        written_at=row.updated_at,
        kind=_KINDS.get(row.entry_type, "symlink"),
        size=row.size,
        content_hash=row.content_hash,
        author=row.author,
        snapshot=None if row.snapshot == "HEAD" else row.snapshot,
        conflict=row.conflict,
    )


def _kept(one: Kept) -> Version:
    return Version(
        id=one.version,
        # Older servers do not tell when it was written.
        written_at=one.written_at or one.mtime or one.given_up_at,
        end=one.end,
        ended_at=one.given_up_at,
        kind=one.kind,
        size=one.size,
        content_hash=one.content_hash,
        author=one.author,
        content_missing=one.content_missing is True,
    )
