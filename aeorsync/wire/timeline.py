"""The response of ``GET /versions/timeline/{path}``; the library returns the same types."""

import msgspec

from aeorsync.wire.conflicts import Author


class TimelineFile(msgspec.Struct, frozen=True, kw_only=True):
    """A file that was changed.

    Attributes:
        path: Its path at that time; for a rename, the old path.
        renamed_to: For a rename, the new path. Otherwise null.
        current_path: Where the file is now. Null if it is gone or the caller may not read it.
    """

    path: str
    renamed_to: str | None
    current_path: str | None


class TimelineDetail(msgspec.Struct, frozen=True, kw_only=True):
    """The changes of one kind that one author made in one folder, within an entry.

    Attributes:
        action: ``added``, ``changed``, ``merged``, ``renamed``, ``deleted`` or ``restored``. The
            entry counts merged files as changed.
        author: The key that made the changes. Null if it is unknown, or if the entry has too many
            authors to list them separately.
        ended_at: The time of the last change.
        count: The number of files.
        folder: The innermost folder that contains all of them.
        renamed_to: For renames, the innermost folder that contains all new paths, if it is known.
        files: The last few files, newest first.
        is_damage: Whether these changes are part of the entry's ``damage``.
    """

    action: str
    author: Author | None
    ended_at: int
    count: int
    folder: str
    renamed_to: str | None
    files: list[TimelineFile]
    is_damage: bool = False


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
        details: Who did what and where, newest first. Empty unless details were requested.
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
    details: list[TimelineDetail] = []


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
