"""The response of ``GET /versions/timeline/{path}``; the library returns the same types."""

import msgspec

from aeorsync.wire.conflicts import Author


class TimelineEntry(msgspec.Struct, frozen=True, kw_only=True):
    """Changes in a directory that belong together. Times are milliseconds since the Unix epoch.

    The counts are of files and symlinks. A file that was both changed and renamed counts in both.

    Attributes:
        began_at: The time of the first change.
        ended_at: The time of the last change.
        restore_at: The time to restore to, to undo this entry and all later ones. Null for the
            first upload, before which nothing is known.
        authors: The keys that made the changes, the most active first; only the known ones.
        added: New files.
        changed: Files that got other content.
        renamed: Files that were renamed or moved, also to another directory.
        deleted: Files that were deleted.
        restored: Files that a restore brought back.
        damage: Null, or why this looks like damage. Many files were ``overwritten``, ``deleted``,
            ``backdated`` (overwritten by files with older dates), ``renamed`` (with new content
            or an added extension) or ``duplicated`` (with new content and an added extension).
        examples: The paths of the first few files; for a rename, the old path.
    """

    began_at: int
    ended_at: int
    restore_at: int | None
    authors: list[Author]
    added: int
    changed: int
    renamed: int
    deleted: int
    restored: int
    damage: str | None
    examples: list[str]


class Timeline(msgspec.Struct, frozen=True, kw_only=True):
    """One page of what happened in a directory and below it.

    Attributes:
        path: The directory.
        entries: Newest first. In a large directory there may be fewer than the limit.
        next: The value of ``before`` for the next page; null on the last page.
    """

    path: str
    entries: list[TimelineEntry]
    next: int | None
