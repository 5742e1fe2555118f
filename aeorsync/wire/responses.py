"""Responses of `/files`, `/versions` and `/search` that the client library returns as is.

The defaults apply when reading, because AeorDB omits fields. If the protocol has
another name for a type, or adds a leading field such as ``restored``, the API defines a subclass.
Times are milliseconds since the Unix epoch.
"""

from typing import Final

import msgspec

_FILE: Final = 2


class CopyResult(msgspec.Struct, frozen=True):
    """The paths that were copied, and an error for each source that was not."""

    copied: list[str]
    errors: list[str] = []


class TrashEntry(msgspec.Struct, frozen=True, kw_only=True):
    """A deleted entry in the trash, which can be restored.

    Attributes:
        reason: ``deleted``, or ``moved`` if the entry is only the old name of a moved entry.
        size: The size in bytes; 0 for a folder.
        moved_to: The new path; None if the entry was deleted.
    """

    path: str
    name: str = ""
    deleted_at: int = 0
    reason: str = ""
    entry_type: int = _FILE
    size: int = 0
    moved_to: str | None = None


class UndeleteResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of restoring from the trash.

    Attributes:
        path: The restored path.
        changed: The number of restored paths.
        paths: For a folder, the first 10 000 restored paths, each folder before its contents.
        missing: The paths whose contents are not on any reachable node.
        taken: The paths that were not restored because a newer entry is in their place.
        private: The existing private folders, in which nothing was restored.
        omits_temporary: Whether the history of temporary files, such as ``NAME~``, is hidden from
            the key, so that deleted ones in the folder are not restored.
        temporary: The first 10 000 of those files whose names the key may know.
    """

    path: str
    changed: int = 1
    paths: list[str] = []
    missing: list[str] = []
    taken: list[str] = []
    private: list[str] = []
    omits_temporary: bool = False
    temporary: list[str] = []


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """A path that differs between two states.

    Attributes:
        path: The changed path.
        change_type: ``added``, ``modified`` or ``deleted``.
        entry_type: The type of the current or deleted entry: 2 file, 3 folder, 8 symlink.
        content_type: The media type of a file, if known.
        size: The size in bytes.
    """

    path: str
    change_type: str
    entry_type: int = _FILE
    content_type: str | None = None
    size: int = 0


class PromoteResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of applying a fork.

    Attributes:
        name: The name of the fork.
        changed: The number of paths that the fork had changed.
        conflicts: The number of those paths that had also changed in the main tree. Both states
            are kept.
        auto_snapshot: The name of the snapshot taken beforehand; None if the fork had no changes.
        private: The private folders that the fork had changed. They are not modified, and the fork
            keeps these changes until it is abandoned.
    """

    name: str
    changed: int
    conflicts: int
    auto_snapshot: str | None = None
    private: list[str] = []


class PointInTimeChange(msgspec.Struct, frozen=True, kw_only=True):
    """A path that was different at a given point in time.

    Attributes:
        path: The changed path.
        change: ``back`` if the path existed then and does not now, ``older`` if it had another
            version, or ``gone`` if it was created later.
        version: The id of the version at that time; None for ``gone``.
        size: The size of that version in bytes.
        written_at: When that version was written, in milliseconds since the Unix epoch.
        kind: ``file``, ``symlink`` or ``directory``; None for ``gone``.
        was_at: The former path, if the entry has been moved since. The version is read from that
            path.
        others: The ids of the versions that were in conflict with it, highest ranked first.
    """

    path: str
    change: str
    version: str | None = None
    size: int = 0
    written_at: int | None = None
    kind: str | None = None
    was_at: str | None = None
    others: list[str] = []


class UnsearchedNode(msgspec.Struct, frozen=True):
    """A node that did not take part in a search.

    Attributes:
        node_id: The node's id.
        name: The node's name; None if unknown.
        reason: A sentence that gives the reason.
    """

    node_id: int
    name: str | None
    reason: str
