"""The value types that the client library returns. Field names match the HTTP API.

Times are milliseconds since the Unix epoch unless the name says otherwise. Hashes are hexadecimal,
sizes are in bytes, and paths look like ``/a/b``. An *etag* includes its quotes and identifies the
state of a path that a reader has seen. Pass it back as ``if_match`` or ``base``. `to_json`
converts any of these types to JSON.

Types that match a response exactly are defined in `wire`. The types here differ from the responses
they are decoded from: they use None for missing fields, omit fields, or combine several responses.
"""

from typing import Any, Final, Literal

import msgspec

from aeorsync.wire.conflicts import Ancestor as Ancestor  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import Author as Author  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import ConflictVersion as ConflictVersion  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import RetainedVersion as RetainedVersion  # noqa: PLC0414  # public here
from aeorsync.wire.conflicts import SavedConflictCopy as SavedConflictCopy  # noqa: PLC0414  # public here
from aeorsync.wire.responses import CopyResult as CopyResult  # noqa: PLC0414  # public here
from aeorsync.wire.responses import Difference as Difference  # noqa: PLC0414  # public here
from aeorsync.wire.responses import PointInTimeChange as PointInTimeChange  # noqa: PLC0414  # public here
from aeorsync.wire.responses import PromoteResult as PromoteResult  # noqa: PLC0414  # public here
from aeorsync.wire.responses import TrashEntry as TrashEntry  # noqa: PLC0414  # public here
from aeorsync.wire.responses import UndeleteResult as UndeleteResult  # noqa: PLC0414  # public here
from aeorsync.wire.responses import UnsearchedNode as UnsearchedNode  # noqa: PLC0414  # public here

Kind = Literal["file", "directory", "symlink"]

FILE: Final = 2
DIRECTORY: Final = 3
SYMLINK: Final = 8
_KINDS: Final[dict[int, Kind]] = {FILE: "file", DIRECTORY: "directory", SYMLINK: "symlink"}


class Entry(msgspec.Struct, frozen=True, kw_only=True):
    """The metadata of a file, folder or symbolic link.

    Attributes:
        path: Full path.
        name: Last component of the path.
        entry_type: 2 for a file, 3 for a folder, 8 for a symbolic link. See `kind`.
        size: File size in bytes, or 0 for a folder.
        created_at: Creation time of the path. It is 0 for an implicit folder, which exists only
            because it has contents.
        updated_at: The time a server accepted this version, or 0 for an implicit folder.
        mtime: Modification time as reported by the writer, or 0 if the server omits it.
        content_type: Media type of a file.
        content_hash: BLAKE3 hash of a file's content.
        hash: Identity hash of the path, media type and chunks. Empty if the server omits it.
        etag: The ETag, or None for an implicit folder.
        executable: Whether a file is executable.
        conflict: Whether the path has an unresolved conflict.
        target: The target of a symbolic link, exactly as written.
        version: Version ID. Only `stat` sets it.
        mtime_ns: ``mtime`` in nanoseconds. Only `stat` sets it.
        mode: Permission bits for a local copy, as three octal digits. They keep users who cannot
            read the original from reading the copy. None for links and implicit folders.
    """

    path: str
    name: str = ""
    entry_type: int = FILE
    size: int = 0
    created_at: int = 0
    updated_at: int = 0
    mtime: int = 0
    content_type: str | None = None
    content_hash: str | None = None
    hash: str = ""
    etag: str | None = None
    executable: bool = False
    conflict: bool = False
    target: str | None = None
    version: str | None = None
    mtime_ns: int | None = None
    mode: str | None = None

    @property
    def kind(self) -> Kind:
        """The entry type: ``file``, ``directory`` or ``symlink``."""
        return _KINDS.get(self.entry_type, "file")

    @property
    def is_folder(self) -> bool:
        """Whether the entry is a folder."""
        return self.entry_type == DIRECTORY


class Page(msgspec.Struct, frozen=True):
    """One page of a listing.

    Attributes:
        items: The entries on this page.
        next: The name after which the next page starts, or None on the last page.
    """

    items: list[Entry]
    next: str | None


class WriteResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of writing a file or link.

    Attributes:
        path: The path that was written.
        size: Size in bytes.
        etag: The state that the writer has now seen. Use it as the base of the next edit.
        content_hash: BLAKE3 hash of the content. Empty for a link.
        conflict: Whether a concurrent version is stored alongside this version.
    """

    path: str
    size: int = 0
    etag: str = ""
    content_hash: str = ""
    conflict: bool = False


class DeleteResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a deletion.

    Attributes:
        conflict: Whether a version that the caller had not seen remains at the path, in conflict.
    """

    conflict: bool = False


class Conflict(msgspec.Struct, frozen=True, kw_only=True):
    """An unresolved conflict at a path.

    Attributes:
        path: The path in conflict.
        conflict_type: ``ConcurrentModify``, ``ConcurrentCreate``, ``ModifyDelete`` or
            ``FileDirectory``.
        created_at: The time the conflict arose.
        versions: The versions to choose from, with the winner first.
        etag: Pass this to `resolve` to make sure that the conflict has not changed since.
        base: The common ancestor of all versions, or None if it is unknown.
    """

    path: str
    conflict_type: str
    created_at: int = 0
    versions: list[ConflictVersion] = []
    etag: str = ""
    base: Ancestor | None = None


class ResolveResult(msgspec.Struct, frozen=True):
    """The result of resolving a conflict.

    Attributes:
        path: The path of the conflict.
        version: ID of the version that readers now see. `undo_resolve` accepts it.
        kept: The discarded versions, which ``restore(path, version=...)`` can restore.
        copies: The copies that `keep_both` saved next to the path.
    """

    path: str
    version: str
    kept: list[RetainedVersion] = []
    copies: list[SavedConflictCopy] = []


class Event(msgspec.Struct, frozen=True):
    """An event reported by the server.

    Attributes:
        id: Pass this as ``last_id`` to resume after the event. It is valid only on the same node.
        kind: The event type, such as ``entries_created``, ``entries_deleted``,
            ``conflicts_created``, ``syncs_completed`` or ``reset``. See the protocol reference.
        timestamp: The time of the event.
        payload: Details, whose structure depends on ``kind``.
    """

    id: str
    kind: str
    timestamp: int
    payload: dict[str, Any]


class Change(msgspec.Struct, frozen=True):
    """A change in the results of a watched query.

    Attributes:
        id: Pass this as ``last_id`` to resume after the change.
        kind: ``enter``, ``update`` or ``leave`` for an entry. ``ready`` follows the initial
            results. ``reset`` means that the caller must discard all results, which are then sent
            again.
        entry: The current state of the entry. For ``leave``, only its path and kind are set. None
            for ``ready`` and ``reset``.
        match: The score and snippet, for ``enter`` and ``update`` of a watched search.
    """

    id: str
    kind: Literal["enter", "update", "leave", "ready", "reset"]
    entry: Entry | None = None
    match: Match | None = None


class Key(msgspec.Struct, frozen=True, kw_only=True):
    """An API key.

    Attributes:
        key_id: The key's ID.
        label: A human-readable label.
        user_id: The user that the key authenticates as.
        created_at: Creation time.
        expires_at: Expiry time.
        is_revoked: Whether the key has been revoked.
        rules: The access rules in order, as the server reports them. Empty means unrestricted.
        key: The secret, set only on a newly created key. It is omitted from the ``repr``.
        warnings: For a newly created key, warnings about rules that may not grant the intended
            access.
        is_device: Whether this is the key of a device.
    """

    key_id: str
    label: str | None = None
    user_id: str = ""
    created_at: int = 0
    expires_at: int = 0
    is_revoked: bool = False
    rules: list[Any] = []
    key: str | None = None
    warnings: list[str] = []
    is_device: bool = False

    def __repr__(self) -> str:
        return f"Key(key_id={self.key_id!r}, label={self.label!r})"


class PublicLink(msgspec.Struct, frozen=True, kw_only=True):
    """A public link, which gives access without an API key.

    Attributes:
        url: URL of the link's page. The URL grants access, so it is omitted from the ``repr``.
        key_id: The link's ID. Pass it to `revoke_key` to revoke the link.
        path: The shared path, or the destination folder of an upload link.
        title: The title of the link's page.
        hand_in: Whether this is an upload link, which accepts files and shows none.
        expires_at: Expiry time.
    """

    url: str
    key_id: str
    path: str
    title: str = ""
    hand_in: bool = False
    expires_at: int = 0

    @property
    def download_url(self) -> str:
        """The URL that downloads the file under its name, or the folder as a ZIP archive."""
        return f"{self.url}?download=1"

    def __repr__(self) -> str:
        return f"PublicLink(key_id={self.key_id!r}, path={self.path!r})"


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """A saved state of the whole tree."""

    id: str
    name: str
    root_hash: str = ""
    created_at: int = 0
    metadata: dict[str, str] = {}
    node_id: int = 0
    available: bool = True
    duplicate: bool = False


class Fork(msgspec.Struct, frozen=True, kw_only=True):
    """A separate, writable state of the tree for trying out changes."""

    name: str
    id: str = ""
    root_hash: str = ""
    created_at: int = 0
    base: str | None = None
    node_id: int = 0
    available: bool = True


class RestoreResult(msgspec.Struct, frozen=True, kw_only=True):
    """The result of a restore, or the preview from a dry run.

    Attributes:
        changed: Number of changed paths.
        auto_snapshot: Name of the automatic snapshot of the replaced state, if one was created.
        path: The restored path, or None for the whole tree.
        name: Name of the snapshot that the whole tree was restored from.
        kept: The versions that were replaced by restoring a single version.
        changes: The paths changed by a point-in-time restore. Together with ``unknown``, at most
            1000 (or ``limit``) are listed.
        unknown: Paths that changed after the requested time but are left unchanged, because no
            earlier version is retained or no reachable node has its content. After the restore of
            a snapshot in a private folder, the conflicts of which the node is too old to provide
            more than the visible version.
        stays: Total number of such paths, including any that ``unknown`` does not list.
        next: Cursor for the remaining paths, or None if there are none. Pass it as ``after`` to a
            dry run.
        before: The time just before the restore. Pass it to ``restore(path, at=...)`` to undo the
            restore.
        private: Private folders that were different at that time and are left unchanged.
        content_checked: After a dry run, whether the node has checked that the content of
            ``changes`` still exists.
        earliest: After a dry run, the earliest useful time. It is set if the path had never
            contained a file by the requested time, so that all its files would be deleted.
        unversioned: After a dry run, the folders at or below the path that retain replaced
            versions for less than an hour.
        blocked: The paths in ``unknown`` that are left unchanged because they are now directories
            with contents that must remain.
        disconnected_peers: After a dry run, the names of the nodes whose latest changes the server
            may lack. Nodes before 0.3 do not report them.
        may_omit_deleted: After a dry run, whether the time is so long ago that later deletions in
            the folder may no longer be on record. Nodes before 0.4 do not report it.
        omits_temporary: After a dry run, whether the history of temporary files, such as
            ``NAME~``, is hidden from the key, so that deleted ones are not restored.
        temporary: After a dry run, the first 1000 of those files whose names the key may know.
        damaged: The ids of up to 1000 damaged versions that a point-in-time restore replaces, by
            path. A device must send them before their restore can be undone.
    """

    changed: int
    auto_snapshot: str | None = None
    path: str | None = None
    name: str | None = None
    kept: list[RetainedVersion] = []
    changes: list[PointInTimeChange] = []
    unknown: list[str] = []
    before: int | None = None
    stays: int = 0
    next: str | None = None
    private: list[str] = []
    content_checked: bool = False
    earliest: int | None = None
    unversioned: list[str] = []
    blocked: list[str] = []
    disconnected_peers: list[str] = []
    may_omit_deleted: bool = False
    omits_temporary: bool = False
    temporary: list[str] = []
    damaged: dict[str, str] = {}

    @property
    def is_complete(self) -> bool:
        """Whether every path could be restored. See ``unknown`` and ``private``."""
        return not (self.stays or self.unknown or self.private)


class Version(msgspec.Struct, frozen=True, kw_only=True):
    """A past or current version of a path.

    Attributes:
        id: Pass this as ``version`` to `read`, `get` or `restore`.
        written_at: The time the version was written to the path. It is an estimate for deleted and
            discarded versions.
        end: Why the version is not current: ``replaced``, ``deleted``, ``given up`` (discarded),
            or ``in conflict`` with the current version. None for the current version.
        ended_at: The time the version stopped being current, or 0 if unknown.
        kind: ``file``, ``directory`` or ``symlink``.
        size: Size in bytes.
        content_hash: BLAKE3 hash of a file's content.
        author: The writer of the version, or None if unknown.
        snapshot: Name of the first snapshot that contains the version.
        conflict: Whether the path has an unresolved conflict.
        path: The path to read the version from, if the file has since been moved.
        content_missing: Whether this node lacks the content. Another node may still have it.
        merged: Whether the version was ``given up`` for a merge that contains its edits.
        is_merge: Whether the version is the merge of a conflict. Known only for the current
            version and those in snapshots.
    """

    id: str
    written_at: int = 0
    end: str | None = None
    ended_at: int = 0
    kind: str = "file"
    size: int = 0
    content_hash: str | None = None
    author: Author | None = None
    snapshot: str | None = None
    conflict: bool = False
    path: str | None = None
    content_missing: bool = False
    merged: bool = False
    is_merge: bool = False


class HistoryRow(msgspec.Struct, frozen=True, kw_only=True):
    """The state of a path in one snapshot, or its current state (``HEAD``)."""

    id: str
    snapshot: str
    timestamp: int
    change_type: str
    entry_type: int = FILE
    conflict: bool = False
    version: str | None = None
    updated_at: int = 0
    size: int = 0
    content_hash: str | None = None
    content_type: str | None = None
    node_id: int = 0
    node_name: str | None = None
    author: Author | None = None
    is_merge: bool = False


class History(msgspec.Struct, frozen=True):
    """The version history of a path.

    Attributes:
        path: The path, without its leading slash.
        history: The path's current state and its state in each snapshot, newest first.
        unavailable: Names of snapshots that could not be read.
        kept: Retained versions that were replaced, deleted or discarded, newest first.
        next: Cursor for older rows of ``history``.
        versions: The versions from both lists without duplicates, newest first.
    """

    path: str
    history: list[HistoryRow]
    unavailable: list[str] = []
    kept: list[RetainedVersion] = []
    next: str | None = None
    versions: list[Version] = []


class Snippet(msgspec.Struct, frozen=True):
    """A short excerpt from a text.

    Attributes:
        text: The excerpt, on one line.
        places: The offset and length of each match in the excerpt, in characters.
    """

    text: str
    places: list[tuple[int, int]] = []


class Match(msgspec.Struct, frozen=True):
    """One result of `search_texts`.

    Attributes:
        entry: The matching file, folder or link.
        score: Relevance. Scores are comparable only within one response.
        found_in: Whether the words were found in the name or in the content.
        snippet: An excerpt that shows the match.
    """

    entry: Entry
    score: float
    found_in: Literal["name", "content"]
    snippet: Snippet


class SearchResults(msgspec.Struct, frozen=True):
    """One page of results from `search_texts`.

    Attributes:
        items: The matches, most relevant first.
        next: Pass this as ``after`` to get the next page. None on the last page.
        indexed: The fraction of files indexed so far, from 0 to 1.
        unanswered: The nodes that did not respond, if all nodes were searched.
    """

    items: list[Match]
    next: str | None = None
    indexed: float = 1.0
    unanswered: list[UnsearchedNode] = []


def to_json(value: object) -> Any:  # noqa: ANN401  # any JSON
    """Convert a value from this module, or a container of them, to plain JSON types."""
    return msgspec.to_builtins(value)
