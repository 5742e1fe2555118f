"""The bodies of ``/sync/conflicts``, shared by both ends of a connection.

They are AeorDB's, with fields of our own. Times are milliseconds since the Unix epoch unless said
otherwise; hashes are hex. Fields that an older server does not send have defaults.
"""

from typing import Literal

import msgspec


class Side(msgspec.Struct, frozen=True):
    """One side of a conflict, as AeorDB tells it; a deletion and a folder have no hash.

    Attributes:
        hash: Identity, hex.
        virtual_time: When the version was accepted, in milliseconds since the Unix epoch.
        node_id: Node that accepted it.
        size: Bytes.
        content_type: Media type of a file, if known.
    """

    hash: str = ""
    virtual_time: int = 0
    node_id: int = 0
    size: int = 0
    content_type: str | None = None


class Author(msgspec.Struct, frozen=True, kw_only=True):
    """Who wrote a version.

    Attributes:
        username: The user whose key it was; None if the user or the key was deleted.
        label: What the key is called.
        key_id: Id of the key; only its first 8 digits if the key is not known any more.
    """

    username: str | None = None
    label: str | None = None
    key_id: str


class ConflictVersion(msgspec.Struct, frozen=True, kw_only=True):
    """One version of a path in conflict, as the client library hands it out.

    Attributes:
        id: What to send as ``pick``.
        kind: ``file``, ``directory`` or ``symlink``.
        deleted: Whether picking it deletes the path.
        size: Bytes.
        content_hash: BLAKE3 of the whole content, hex; empty for a folder.
        content_type: Media type of a file, if known.
        target: Where a symlink points.
        node_id: Node that accepted it.
        updated_at: When, in milliseconds since the Unix epoch.
        mtime: When its content changed, as its writer stated, in milliseconds.
        is_winner: Whether it is what readers see.
        href: Where its bytes can be read; None when it has none.
        node_name: What that node calls itself; None when unknown.
        author: Who wrote it; None when unknown.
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
    """One version that may be picked.

    Attributes:
        etag: Covers just this version: the ``base`` of who edits it.
        mtime_ns: The same as ``mtime``, exactly.
        executable: The one mode bit that matters.
    """

    etag: str = ""
    mtime_ns: int = 0
    executable: bool = False


class Ancestor(msgspec.Struct, frozen=True):
    """What all versions of a conflict were made from, for who compares three ways.

    Attributes:
        content_hash: BLAKE3 of the whole content, hex.
        href: Where its bytes can be read; None where they cannot any more, and in lists, where
            nobody looks for them.
    """

    content_hash: str
    href: str | None = None


class Meta(msgspec.Struct, frozen=True, kw_only=True):
    """A conflict.

    Attributes:
        path: Where.
        conflict_type: ``ConcurrentCreate``, ``ConcurrentModify``, ``ModifyDelete``, or
            ``FileDirectory``: two nodes made a file and a folder of one name. Renaming or
            deleting one of them settles the last.
        auto_winner: Always ``winner``: what readers see until somebody decides.
        created_at: When it arose, in milliseconds since the Unix epoch.
        winner: What readers see.
        loser: The best of the others; of a ``FileDirectory`` the folder.
        versions: All that may be picked, the winner first.
        etag: For If-Match, to decide only about what was shown.
        base: What they were made from; None where that is not known.
    """

    path: str
    conflict_type: str
    auto_winner: str
    created_at: int
    winner: Side
    loser: Side
    versions: list[VersionMeta]
    etag: str
    base: Ancestor | None = None


class Kept(msgspec.Struct, frozen=True, kw_only=True):
    """A version that was replaced, deleted or given up, and is kept on all nodes.

    Attributes:
        version: Its id, for ``?version=`` and for `POST /versions/restore/{path}`.
        kind: ``file`` or ``symlink``.
        size: Bytes.
        content_hash: BLAKE3 of the whole content, hex.
        mtime: When its content changed, as its writer stated, in milliseconds.
        written_at: When it was written, in milliseconds since the Unix epoch; an estimate if it
            was ``given up``, or deleted on a node up to version 0.1.1907.
        given_up_at: When it ceased to be seen, likewise.
        end: What became of it: ``replaced``, ``deleted`` or ``given up``. A history also lists
            the other sides of an open conflict, as ``in conflict``.
        restore: The command that brings it back.
        author: Who wrote it; None when unknown, and where it was only just given up.
        content_missing: In a history: true if this node lacks the content, as after an eviction;
            else absent. Another node may still have it.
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
    content_missing: bool | msgspec.UnsetType = msgspec.UNSET


class ConflictsReply(msgspec.Struct, frozen=True):
    """Conflicts, by path.

    Attributes:
        more: Whether there are others, behind ``next``.
        next: The path to go on after; None at the end.
    """

    items: list[Meta]
    more: bool = False
    next: str | None = None


class BesideCopy(msgspec.Struct, frozen=True):
    """A version that did not stay at its path, and is now a file beside it.

    Attributes:
        path: Where.
        version: Id of the version there.
    """

    path: str
    version: str


class PickRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How to settle a conflict. Without a body: ``winner`` stays.

    Attributes:
        pick: The version that stays: ``winner``, ``loser`` (the best of the others), or its id.
        give_up: Id of a version that readers do not see, to give up; the others stay in conflict.
            Empty beside ``keep_both`` or ``undo``: servers that do not know these refuse it then.
        keep_both: Saves each version that does not stay beside the path: the first under this
            name, others under the same with a number. Empty to have names chosen.
        undo: Id of the version that settled a conflict: brings this back as it was, and deletes
            the copies that were saved then, if nobody changed them.
    """

    pick: str | None = None
    give_up: str | None = None
    keep_both: str | None = None
    undo: str | None = None


class SettleRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """What to do about many conflicts: ``pick`` or ``undo``.

    Attributes:
        pick: ``winner`` or ``loser``; or ``both``: the winner, and the others are saved beside it
            under names that are chosen.
        paths: The paths.
        prefix: A folder: all conflicts in it, and at it.
        undo: Brings conflicts back: each path, with the id of the version that settled it.
    """

    pick: Literal["winner", "loser", "both"] | None = None
    paths: list[str] | None = None
    prefix: str | None = None
    undo: dict[str, str] | None = None


class Settled(msgspec.Struct, frozen=True, kw_only=True):
    """What became of one path.

    Attributes:
        path: Where.
        resolved: Whether it is settled now.
        version: Id of the version that readers see from now on; null after an error.
        etag: Covers just that version.
        error: Why nothing was done.
        code: The code of that error.
        kept: What was given up, and how each comes back.
        copies: What was saved beside the path; after ``undo``, what stays there.
    """

    path: str
    resolved: bool
    version: str | None = None
    etag: str | None = None
    error: str | None = None
    code: str | None = None
    kept: list[Kept] = []
    copies: list[BesideCopy] = []


class SettledReply(msgspec.Struct, frozen=True):
    """What became of each path.

    Attributes:
        more: Whether the folder has other conflicts: ask again.
    """

    items: list[Settled]
    more: bool = False


class ResolveRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """How to settle a conflict.

    Attributes:
        pick: The version that stays: ``winner``, ``loser`` (the best of the others), or its id.
    """

    pick: str


class ResolvedReply(msgspec.Struct, frozen=True, kw_only=True):
    """A conflict was settled, one version given up, or a settled conflict brought back.

    Attributes:
        resolved: Whether nothing is in conflict any more.
        path: Where.
        pick: As it was sent; None where none was.
        given_up: Id of the version that was given up.
        version: Id of the version that readers see from now on; ``undo`` takes it.
        etag: Covers just that version.
        kept: What was given up, and how each comes back.
        copies: What was saved beside the path; after ``undo``, what stays there.
    """

    resolved: bool
    path: str
    pick: str | None = None
    given_up: str | None = None
    version: str
    etag: str
    kept: list[Kept] = []
    copies: list[BesideCopy] = []


class DismissedReply(msgspec.Struct, frozen=True):
    """The conflict is settled in favour of the winner.

    Attributes:
        version: Id of the version that readers see from now on.
        kept: What was given up, and how each comes back.
    """

    dismissed: bool
    path: str
    version: str
    kept: list[Kept] = []
