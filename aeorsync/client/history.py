"""Merges the two lists in a history response into one list of versions.

    `history`   a row for each state first captured by a snapshot, and for the current state
    `kept`      retained versions that were replaced, deleted or discarded

    a version in                    is listed
    ------------                    ---------
    both                            once, with its snapshot
    `history` only, in row 1        as the current version
    `history` only, in a later row  as a version that only a snapshot retains

A deletion retains the deleted version under its own ID. A snapshot's copy of that version is
treated as the same version.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec.structs import replace

from aeorsync.client.model import DIRECTORY, FILE, HistoryRow, RetainedVersion, Version

_KINDS: Final = {FILE: "file", DIRECTORY: "directory"}


def merge_versions(rows: Sequence[HistoryRow], kept: Sequence[RetainedVersion]) -> list[Version]:
    """Return all versions of a path: the current version, then the others, newest first."""
    old_versions = {one.version: _version_from_retained(one) for one in kept}
    current: list[Version] = []
    for newer, row in zip((None, *rows), rows, strict=False):
        if row.version is None:
            continue
        version = _version_from_row(row)
        if newer is None:
            current = [version]
            old_versions.pop(version.id, None)
            continue
        same = old_versions.get(version.id) or _find_deletion(version, old_versions.values())
        if same is None:
            end = "deleted" if newer.change_type == "deleted" else "replaced"
            same = replace(version, end=end)
        old_versions[same.id] = replace(
            same, written_at=version.written_at, snapshot=version.snapshot
        )
    return current + sorted(
        old_versions.values(), key=lambda one: (-one.written_at, -one.ended_at)
    )


def _find_deletion(version: Version, old_versions: Iterable[Version]) -> Version | None:
    """Return the retained deletion that corresponds to a snapshot's version, if any."""
    for one in old_versions:
        is_later = one.end == "deleted" and one.ended_at >= version.written_at
        if is_later and one.snapshot is None and one.content_hash == version.content_hash:
            return one
    return None


def _version_from_row(row: HistoryRow) -> Version:
    return Version(
        id=row.version or "",
        written_at=row.updated_at,
        kind=_KINDS.get(row.entry_type, "symlink"),
        size=row.size,
        content_hash=row.content_hash,
        author=row.author,
        snapshot=None if row.snapshot == "HEAD" else row.snapshot,
        conflict=row.conflict,
        is_merge=row.is_merge,
    )


def _version_from_retained(one: RetainedVersion) -> Version:
    return Version(
        id=one.version,
        written_at=one.written_at,
        end=one.end,
        ended_at=one.given_up_at,
        kind=one.kind,
        size=one.size,
        content_hash=one.content_hash,
        author=one.author,
        content_missing=one.content_missing is True,
        merged=one.merged is True,
    )
