"""The responses about snapshots, restores and the version history of a path."""

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.bodies import ListReply
from aeorsync.wire.conflicts import Author, RetainedVersion


class SnapshotReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """A snapshot of the tree.

    Attributes:
        id: Permanent id of the snapshot.
        name: Name of the snapshot.
        root_hash: Root hash of its tree.
        created_at: When the snapshot was created.
        metadata: The supplied metadata, plus ``type``: ``manual`` or ``auto``.
        node_id: The node that created it.
        available: Whether it can be read on this node.
        duplicate: Whether the snapshot already existed and nothing has changed since.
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


class DeletedSnapshotReply(msgspec.Struct, frozen=True):
    """The result of deleting a snapshot."""

    deleted: bool
    id: str
    name: str


class RestoredTreeReply(msgspec.Struct, frozen=True):
    """The result of restoring the whole tree to a snapshot.

    Attributes:
        restored: Always true.
        id: Id of the snapshot.
        name: Name of the snapshot.
        auto_snapshot: Name of the snapshot of the replaced state. None if nothing was replaced.
        changed: Number of paths that changed.
        private: Private folders that differed and were left unchanged. Absent if there are none.
    """

    restored: bool
    id: str
    name: str
    auto_snapshot: str | None
    changed: int
    private: list[str] | UnsetType = UNSET


class RestoredPathReply(msgspec.Struct, frozen=True):
    """The result of restoring a path.

    Attributes:
        restored: Always true.
        path: The restored path.
        auto_snapshot: Name of the snapshot of the replaced state. None if there is none.
        size: Size of the file in bytes. 0 for a folder.
        changed: Number of paths that changed.
        from_snapshot: Name of the source snapshot.
        from_version: The ``version`` from the request.
        kept: Replaced versions that are retained without a snapshot, and how to restore each.
        private: Private folders that differed and were left unchanged. Absent if there are none.
    """

    restored: bool
    path: str
    auto_snapshot: str | None
    size: int
    changed: int
    from_snapshot: str | UnsetType = UNSET
    from_version: str | UnsetType = UNSET
    kept: list[RetainedVersion] = []
    private: list[str] | UnsetType = UNSET


class HistoryRow(msgspec.Struct, frozen=True):
    """One change in the history of a path.

    Attributes:
        id: Id of the first snapshot with this state. For the current state, the current root hash.
        snapshot: Name of that snapshot, or its id for a key that cannot read the root. ``HEAD``
            for the current state.
        timestamp: When that snapshot was taken. For the current state, when it was written.
        change_type: ``added``, ``modified`` or ``deleted``.
        entry_type: 2 for a file, 3 for a folder, 8 for a symlink.
        conflict: Whether the path had an unresolved conflict.
        size: Size of a file in bytes. Absent for a deletion and for a folder.
        content_hash: BLAKE3-256 of the file's content.
        content_type: Media type of the file.
        hash: Identity hash of the path, media type and chunks.
        version: Id of the version, for use with ``?version=``. Absent for a deletion.
        updated_at: When the version was accepted. Absent for a deletion.
        stamp: Hybrid logical clock timestamp of the version. Absent for a deletion.
        node_id: The node that accepted the version. Absent for a deletion.
        node_name: Name of that node. Null if unknown, absent for a deletion.
        author: Who wrote the version. Null if unknown, absent for a deletion.
        is_merge: True if the version is the merge of a conflict. Otherwise absent.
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
    is_merge: bool | UnsetType = UNSET


class EarlierPath(msgspec.Struct, frozen=True):
    """A former path of a file or folder.

    Attributes:
        path: The path, with its leading slash.
        moved_at: When the entry was moved from that path, in milliseconds since the Unix epoch.
    """

    path: str
    moved_at: int


class HistoryReply(msgspec.Struct, frozen=True):
    """The version history of a path, newest first.

    Attributes:
        path: The path, without its leading slash.
        history: The changes recorded in snapshots and in the current tree.
        unavailable: Names of snapshots that could not be checked, because this node has only part
            of them.
        kept: Replaced, deleted or discarded versions, newest first, and how to restore each. They
            include the versions of ``earlier_paths``.
        next: Cursor for older rows and versions. None if there are no more.
        earlier_paths: Former paths of the entry, newest first. Absent if it was never moved.
        moved_to: The new path, if the entry was moved away from this path. Otherwise absent.
    """

    path: str
    history: list[HistoryRow]
    unavailable: list[str]
    kept: list[RetainedVersion]
    next: str | None
    earlier_paths: list[EarlierPath] | UnsetType = UNSET
    moved_to: str | UnsetType = UNSET
