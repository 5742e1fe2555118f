"""Answers of `/files`, `/versions` and `/search` that the client library hands out as they come.

The defaults are for reading: older nodes and AeorDB leave fields out. Where the protocol has
another name for a shape, or puts a field such as ``restored`` before it, the API has a subclass.
Times are milliseconds since the Unix epoch.
"""

from typing import Final

import msgspec

_FILE: Final = 2


class Copied(msgspec.Struct, frozen=True):
    """What was copied, and for each source that was not, why."""

    copied: list[str]
    errors: list[str] = []


class Trashed(msgspec.Struct, frozen=True, kw_only=True):
    """Something that was deleted and may be restored.

    Attributes:
        reason: ``deleted``, or ``moved`` if it is only the old name of something.
        size: Bytes; 0 for a folder.
        moved_to: Where it was moved; None if it was deleted.
    """

    path: str
    name: str = ""
    deleted_at: int = 0
    reason: str = ""
    entry_type: int = _FILE
    size: int = 0
    moved_to: str | None = None


class Undeleted(msgspec.Struct, frozen=True, kw_only=True):
    """What is back. An older server names no ``paths``.

    Attributes:
        path: Where.
        changed: How many paths are back.
        paths: Of a folder, the first 10 000 of them, each folder before what is in it.
        missing: Paths whose bytes are on no node that can be reached.
        taken: Paths that did not come back, as something made since is in their place.
        private: Private folders that are there, so that nothing came back in them.
    """

    path: str
    changed: int = 1
    paths: list[str] = []
    missing: list[str] = []
    taken: list[str] = []
    private: list[str] = []


class Difference(msgspec.Struct, frozen=True, kw_only=True):
    """A path that is not what it was.

    Attributes:
        path: Where.
        change_type: ``added``, ``modified`` or ``deleted``.
        entry_type: 2 file, 3 folder, 8 symlink: what is there now, or what was deleted.
        content_type: Media type of a file, if known.
        size: Bytes.
    """

    path: str
    change_type: str
    entry_type: int = _FILE
    content_type: str | None = None
    size: int = 0


class Promoted(msgspec.Struct, frozen=True, kw_only=True):
    """What a fork brought when it was applied.

    Attributes:
        name: Of the fork.
        changed: Paths it had changed.
        conflicts: Those of them that the tree had changed too; both states are kept.
        auto_snapshot: Name of the snapshot made before; None when the fork had changed nothing.
        private: Private folders that it had changed. They stay as they are, and the fork stays
            with these changes until it is abandoned.
    """

    name: str
    changed: int
    conflicts: int
    auto_snapshot: str | None = None
    private: list[str] = []


class MomentChange(msgspec.Struct, frozen=True, kw_only=True):
    """A path that was different at a moment.

    Attributes:
        path: Which.
        change: ``back``: it was there, and is not. ``older``: it was another version. ``gone``: it
            came later.
        version: Id of the version it was; None when ``gone``.
        size: Bytes of that version.
        written_at: When that was written, in milliseconds since the Unix epoch.
        kind: What it was: ``file``, ``symlink`` or ``directory``; None when ``gone``.
        was_at: Where it was, if it has been moved since: the version is read there.
        others: Ids of the versions that were in conflict with it, best first.
    """

    path: str
    change: str
    version: str | None = None
    size: int = 0
    written_at: int | None = None
    kind: str | None = None
    was_at: str | None = None
    others: list[str] = []


class Unanswered(msgspec.Struct, frozen=True):
    """A node that did not take part in a search.

    Attributes:
        node_id: Which.
        name: What it calls itself; None when unknown.
        reason: Why, in a sentence.
    """

    node_id: int
    name: str | None
    reason: str
