"""The bodies of ``/sync/conflicts``, shared by both ends of a connection.

They have AeorDB's fields and some extensions. Times are milliseconds since the Unix epoch unless
stated otherwise. Hashes are hex. Fields that AeorDB does not send have defaults.
"""

from typing import Literal

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.bodies import RequestBody


class ConflictSide(msgspec.Struct, frozen=True):
    """One side of a conflict, in AeorDB's format. Deletions and folders have no hash.

    Attributes:
        hash: The identity hash, in hex.
        virtual_time: When the version was accepted, in milliseconds since the Unix epoch.
        node_id: The node that accepted the version.
        size: The size in bytes.
        content_type: The media type of a file, if known.
    """

    hash: str = ""
    virtual_time: int = 0
    node_id: int = 0
    size: int = 0
    content_type: str | None = None


class Author(msgspec.Struct, frozen=True, kw_only=True):
    """The author of a version.

    Attributes:
        username: The owner of the API key; None if the user or the key was deleted.
        label: The label of the API key.
        key_id: The id of the API key; only its first 8 digits if the key is no longer known.
        is_link: True if the key is a public link, so a visitor wrote the version and not the key's
            owner. Absent otherwise.
    """

    username: str | None = None
    label: str | None = None
    key_id: str
    is_link: bool | UnsetType = UNSET


class ConflictVersion(msgspec.Struct, frozen=True, kw_only=True):
    """One version of a path in conflict, as the client library returns it.

    Attributes:
        id: The value to send as ``pick``.
        kind: ``file``, ``directory`` or ``symlink``.
        deleted: Whether picking this version deletes the path.
        size: The size in bytes.
        content_hash: The hex BLAKE3 hash of the whole content; empty for a folder.
        content_type: The media type of a file, if known.
        target: The target of a symlink.
        node_id: The node that accepted the version.
        updated_at: When the version was accepted, in milliseconds since the Unix epoch.
        mtime: The modification time that the writer supplied, in milliseconds.
        is_winner: Whether this is the version that readers see.
        href: The URL of the content; None if the version has no content.
        node_name: The name of the node that accepted the version; None if unknown.
        author: The author of the version; None if unknown.
    """

    id: str
    kind: str = "file"
    deleted: bool = False
    size: int = 0
    content_hash: str = ""
    content_type: str | None = None
    target: str | None = None
    node_id: int = 0
    updated_at: int = 0
    mtime: int = 0
    is_winner: bool = False
    href: str | None = None
    node_name: str | None = None
    author: Author | None = None


class VersionMeta(ConflictVersion, frozen=True, kw_only=True):
    """One version that can be picked to resolve a conflict.

    Attributes:
        etag: The ETag of only this version. Use it as the ``base`` of an edit.
        mtime_ns: ``mtime`` in nanoseconds.
        executable: Whether the file is executable.
    """

    etag: str = ""
    mtime_ns: int = 0
    executable: bool = False


class Ancestor(msgspec.Struct, frozen=True):
    """The common ancestor of the versions of a conflict, for a three-way merge.

    Attributes:
        content_hash: The hex BLAKE3 hash of the whole content.
        href: The URL of the content; None if it is no longer available, and in lists, where it is
            not looked up.
    """

    content_hash: str
    href: str | None = None


class MergeCheck(msgspec.Struct, frozen=True):
    """Whether a request to merge a conflict would succeed.

    Attributes:
        possible: Whether the versions can be merged.
        reason: Why they cannot, as in the error ``NOT_MERGEABLE``.
    """

    possible: bool
    reason: str | None = None


class ConflictDetails(msgspec.Struct, frozen=True, kw_only=True):
    """A conflict at one path.

    Attributes:
        path: The path in conflict.
        conflict_type: ``ConcurrentCreate``, ``ConcurrentModify``, ``ModifyDelete`` or
            ``FileDirectory``. The last means that two nodes created a file and a folder with the
            same name, and is resolved by renaming or deleting one of them.
        auto_winner: Always ``winner``, the side that readers see until the conflict is resolved.
        created_at: When the conflict arose, in milliseconds since the Unix epoch.
        winner: The version that readers see.
        loser: The highest ranked of the other versions; for ``FileDirectory``, the folder.
        versions: All versions that can be picked, the winner first.
        etag: The value for If-Match, to resolve the conflict only if it is unchanged.
        base: The common ancestor of the versions; None if unknown.
        merge: Whether the versions can be merged. Present only with ``check_merge``.
    """

    path: str
    conflict_type: str
    auto_winner: str
    created_at: int
    winner: ConflictSide
    loser: ConflictSide
    versions: list[VersionMeta]
    etag: str
    base: Ancestor | None = None
    merge: MergeCheck | UnsetType = UNSET


class RetainedVersion(msgspec.Struct, frozen=True, kw_only=True):
    """A replaced, deleted or discarded version, which is retained on all nodes.

    Attributes:
        version: The version id, for ``?version=`` and for `POST /versions/restore/{path}`.
        kind: ``file`` or ``symlink``.
        size: The size in bytes.
        content_hash: The hex BLAKE3 hash of the whole content.
        mtime: The modification time that the writer supplied, in milliseconds.
        written_at: When the version was written, in milliseconds since the Unix epoch. It is an
            estimate if the version was ``given up``, or deleted on a node before 0.2.0.
        given_up_at: When the version stopped being visible, in the same form.
        end: How the version ended: ``replaced``, ``deleted`` or ``given up`` (discarded in a
            conflict). A version history also lists the other sides of an open conflict, as ``in
            conflict``.
        restore: The command that restores the version.
        author: The author of the version; None if unknown, or if the version was just discarded.
        content_missing: In a version history, true if this node lacks the content, for example
            after an eviction; otherwise absent. Another node may still have it.
        merged: True if the version was ``given up`` for a merge that contains its edits; otherwise
            absent.
    """

    version: str
    kind: str = "file"
    size: int = 0
    content_hash: str = ""
    mtime: int = 0
    written_at: int = 0
    given_up_at: int = 0
    end: str = "given up"
    restore: str = ""
    author: Author | None = None
    content_missing: bool | UnsetType = UNSET
    merged: bool | UnsetType = UNSET


class ConflictsReply(msgspec.Struct, frozen=True):
    """A page of conflicts, sorted by path.

    Attributes:
        more: Whether more conflicts follow ``next``.
        next: The path after which the next page starts; None on the last page.
    """

    items: list[ConflictDetails]
    more: bool = False
    next: str | None = None


class SavedConflictCopy(msgspec.Struct, frozen=True):
    """A conflict copy: a losing version that was saved as a file next to its path.

    Attributes:
        path: The path of the copy.
        version: The version id of the copy.
    """

    path: str
    version: str


class PickRequest(RequestBody):
    """A request to resolve a conflict. Without a body, ``winner`` is kept.

    Attributes:
        pick: The version to keep: ``winner``, ``loser`` (the highest ranked of the others), or a
            version id. ``merge`` combines the edits of all versions of a text file instead.
        give_up: The id of a losing version to discard; the others stay in conflict. Send it empty
            with ``keep_both`` or ``undo``, so that servers without these features reject the
            request.
        keep_both: Saves each losing version as a conflict copy. The first gets this name, and the
            others get it with a number. If empty, the server chooses the names.
        undo: The id of the version that resolved a conflict. Restores the conflict, and deletes
            its conflict copies if they are unchanged.
        by_policy: With ``merge``: merge only if the folder's policy would, but without waiting.
    """

    pick: str | None = None
    give_up: str | None = None
    keep_both: str | None = None
    undo: str | None = None
    by_policy: bool = False


class BulkResolveRequest(RequestBody, kw_only=True):
    """A request to resolve many conflicts (``pick``), or to reopen them (``undo``).

    Attributes:
        pick: ``winner``, ``loser``, ``both`` or ``merge``. ``both`` keeps the winner, and saves
            the other versions as conflict copies with generated names.
        paths: The paths of the conflicts.
        prefix: A folder, to select all conflicts in it and at its own path.
        undo: The conflicts to reopen: each path, with the id of the version that resolved it.
        by_policy: With ``merge``: merge only what the folder's policy would, but without waiting.
        after: With ``prefix``: select only the conflicts after this path. Refused merges remain
            conflicts, so send the last path of the previous response while ``more`` is true.
    """

    pick: Literal["winner", "loser", "both", "merge"] | None = None
    paths: list[str] | None = None
    prefix: str | None = None
    undo: dict[str, str] | None = None
    by_policy: bool = False
    after: str | None = None


class BulkResolveResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result for one path of a bulk resolution.

    Attributes:
        path: The path of the conflict.
        resolved: Whether the conflict is now resolved.
        version: The id of the version that readers now see; null after an error.
        etag: The ETag of only that version.
        error: Why nothing was changed.
        code: The code of that error.
        reason: With the code ``NOT_MERGEABLE``, why the versions were not merged.
        kept: The discarded versions, each with the command that restores it.
        copies: The conflict copies that were saved; after ``undo``, those that remain.
    """

    path: str
    resolved: bool
    version: str | None = None
    etag: str | None = None
    error: str | None = None
    code: str | None = None
    reason: str | None = None
    kept: list[RetainedVersion] = []
    copies: list[SavedConflictCopy] = []


class BulkResolveReply(msgspec.Struct, frozen=True):
    """The results of a bulk resolution, one per path.

    Attributes:
        more: Whether the folder has more conflicts, so that the request should be repeated.
    """

    items: list[BulkResolveResult]
    more: bool = False


class ResolveRequest(RequestBody):
    """A request to resolve a conflict.

    Attributes:
        pick: The version to keep: ``winner``, ``loser`` (the highest ranked of the others), or a
            version id.
    """

    pick: str


class ResolvedReply(msgspec.Struct, frozen=True, kw_only=True):
    """The result of resolving a conflict, discarding one version, or reopening a conflict.

    Attributes:
        resolved: Whether the path is no longer in conflict.
        path: The path of the conflict.
        pick: The ``pick`` of the request; None if it had none.
        given_up: The id of the discarded version.
        version: The id of the version that readers now see. Pass it as ``undo`` to reopen the
            conflict.
        etag: The ETag of only that version.
        kept: The discarded versions, each with the command that restores it.
        copies: The conflict copies that were saved; after ``undo``, those that remain.
    """

    resolved: bool
    path: str
    pick: str | None = None
    given_up: str | None = None
    version: str
    etag: str
    kept: list[RetainedVersion] = []
    copies: list[SavedConflictCopy] = []


class DismissedReply(msgspec.Struct, frozen=True):
    """The result of resolving a conflict in favor of the winner.

    Attributes:
        version: The id of the version that readers now see.
        kept: The discarded versions, each with the command that restores it.
    """

    dismissed: bool
    path: str
    version: str
    kept: list[RetainedVersion] = []
