"""The request and answer bodies of `/versions`. Times are milliseconds since the Unix epoch."""

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.api.web.replies import ListReply
from aeorsync.wire.answers import MomentChange, Promoted
from aeorsync.wire.conflicts import Author, Kept

# Requests


class SnapshotRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A snapshot to make.

    Attributes:
        name: Its name.
        metadata: Texts by name, 16 KiB in all.
    """

    name: str
    metadata: dict[str, str] = {}


class NameRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A new name."""

    name: str


class WhichRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A snapshot, by one of the two."""

    id: str | None = None
    name: str | None = None


class SourceRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What to bring back, by one of the first four.

    Attributes:
        id: Of a snapshot.
        snapshot: Name or id of a snapshot.
        version: Id of a version, or root of a snapshot's tree.
        at: A moment, in milliseconds since the Unix epoch; no snapshot is needed.
        dry_run: Only tell what would change; with ``at``.
        after: With ``dry_run``: only tell of what comes after this path.
    """

    id: str | None = None
    snapshot: str | None = None
    version: str | None = None
    at: int | None = None
    dry_run: bool = False
    after: str | None = None


class ForkRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A fork to begin.

    Attributes:
        name: Its name.
        base: Name or id of the snapshot that it begins with; None for the present.
    """

    name: str
    base: str | None = None


# Replies


class SnapshotReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """A tree of the past.

    Attributes:
        id: Names it for ever.
        name: For people.
        root_hash: Of its tree.
        created_at: When.
        metadata: As given, and ``type``: ``manual`` or ``auto``.
        node_id: Node that made it.
        available: Whether it can be read on this node.
        duplicate: It was there already, and nothing has changed since.
    """

    id: str
    name: str
    root_hash: str
    created_at: int
    metadata: dict[str, str]
    node_id: int
    available: bool
    duplicate: bool = False


class SnapshotsReply(ListReply, frozen=True):
    """All snapshots, oldest first."""

    items: list[SnapshotReply]


class RenamedSnapshotReply(msgspec.Struct, frozen=True):
    """A snapshot has another name."""

    renamed: bool
    source: str = msgspec.field(name="from")
    to: str
    id: str


class DeletedSnapshotReply(msgspec.Struct, frozen=True):
    """A snapshot is forgotten."""

    deleted: bool
    id: str
    name: str


class RestoredTreeReply(msgspec.Struct, frozen=True):
    """All files are what they were.

    Attributes:
        restored: True.
        id: Of the snapshot.
        name: Of the snapshot.
        auto_snapshot: Name of the snapshot of what was replaced; None when nothing was.
        changed: Paths that are different now.
        private: Private folders that were different, and stay as they are; absent without any.
    """

    restored: bool
    id: str
    name: str
    auto_snapshot: str | None
    changed: int
    private: list[str] | UnsetType = UNSET


class RestoredPathReply(msgspec.Struct, frozen=True):
    """A path is what it was.

    Attributes:
        restored: True.
        path: Which.
        auto_snapshot: Name of the snapshot of what was replaced; None when nothing was.
        size: Bytes of the file; 0 for a folder.
        changed: Paths that are different now.
        from_snapshot: Name of the snapshot it came from.
        from_version: What was asked for as ``version``.
        kept: What was replaced, where it is kept without a snapshot, and how each comes back.
        private: Private folders that were different, and stay as they are; absent without any.
    """

    restored: bool
    path: str
    auto_snapshot: str | None
    size: int
    changed: int
    from_snapshot: str | UnsetType = UNSET
    from_version: str | UnsetType = UNSET
    kept: list[Kept] = []
    private: list[str] | UnsetType = UNSET


class MomentReply(msgspec.Struct, frozen=True):
    """What a path, and all below it, was at a moment, where that is different.

    Attributes:
        restored: Whether it is that again; false after a dry run.
        path: Which.
        at: The moment.
        changed: How many paths are, or were, different.
        changes: The first of them; with ``unknown`` at most 1000.
        unknown: Paths that changed since, and of which no version from before is kept, or no node
            that can be reached has its bytes: they stay as they are.
        stays: How many these are in all.
        next: The path that the other ones of both lists come after, for ``after``; null without
            any.
        before: The moment right before it was restored: ``at`` to undo that. Null after a dry run.
        private: Private folders that were different, and stay as they are; absent without any.
            What is different in one is only told by a dry run of a path in it.
    """

    restored: bool
    path: str
    at: int
    changed: int
    changes: list[MomentChange]
    unknown: list[str]
    before: int | None = None
    stays: int = 0
    next: str | None = None
    private: list[str] | UnsetType = UNSET


class ForkReply(msgspec.Struct, frozen=True):
    """A fork.

    Attributes:
        name: For people.
        root_hash: Of the tree it began with.
        created_at: When.
        id: Names it for ever.
        base: Name of the snapshot it began with; None for the tree of then.
        node_id: Node that made it.
        available: Whether it can be read and written on this node.
    """

    name: str
    root_hash: str
    created_at: int
    id: str
    base: str | None
    node_id: int
    available: bool


class ForksReply(ListReply, frozen=True):
    """All forks, oldest first."""

    items: list[ForkReply]


class PromotedReply(Promoted, frozen=True):
    """What a fork changed is in the tree now, and the fork is gone.

    Attributes:
        promoted: True.
    """

    promoted: bool  # is sent first: the inherited fields are keyword-only


class AbandonedReply(msgspec.Struct, frozen=True):
    """A fork and what it changed are gone."""

    abandoned: bool
    name: str


class HistoryRow(msgspec.Struct, frozen=True):
    """A state that a path came to, or left.

    Attributes:
        id: Of the first snapshot that has it so; root of the present tree for the present.
        snapshot: Name of that snapshot, or its id for a key that may not read the root; ``HEAD``
            for the present.
        timestamp: When that snapshot was made; for the present, when the state was written.
        change_type: ``added``, ``modified`` or ``deleted``.
        entry_type: 2 file, 3 folder, 8 symlink.
        conflict: Whether other versions waited to be resolved.
        size: Bytes of a file; absent for a deletion and a folder.
        content_hash: BLAKE3-256 of its bytes.
        content_type: Its media type.
        hash: Its identity: path, media type and chunks.
        version: Id of the version; ``?version=`` reads it. Absent for a deletion.
        updated_at: When the version was accepted; absent for a deletion.
        stamp: Its hybrid logical clock; absent for a deletion.
        node_id: Node that accepted it; absent for a deletion.
        node_name: What that node calls itself; null when unknown, absent for a deletion.
        author: Who wrote the version; null when unknown, absent for a deletion.
    """

    id: str
    snapshot: str
    timestamp: int
    change_type: str
    entry_type: int
    conflict: bool
    size: int | UnsetType = UNSET
    content_hash: str | UnsetType = UNSET
    content_type: str | UnsetType = UNSET
    hash: str | UnsetType = UNSET
    version: str | UnsetType = UNSET
    updated_at: int | UnsetType = UNSET
    stamp: int | UnsetType = UNSET
    node_id: int | UnsetType = UNSET
    node_name: str | UnsetType | None = UNSET
    author: Author | UnsetType | None = UNSET


class HistoryReply(msgspec.Struct, frozen=True):
    """What a path was, newest first.

    Attributes:
        path: Without its leading slash.
        history: The rows.
        unavailable: Names of snapshots that are not all on this node, so that nobody knows.
        kept: Versions that were replaced, deleted or given up, the latest first, and how each
            comes back.
        next: What to go on after for older rows and versions; None when there are none.
    """

    path: str
    history: list[HistoryRow]
    unavailable: list[str]
    kept: list[Kept]
    next: str | None
