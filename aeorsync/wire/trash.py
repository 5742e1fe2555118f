"""The bodies of ``POST /sync/trash`` and ``GET /files/deleted``, which look up deleted paths."""

from typing import Final

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.responses import TrashEntry

MAX_PATHS: Final = 2_000
"""Maximum number of paths in one request, counting both fields."""


class TrashRequest(RequestBody, omit_defaults=True):
    """A lookup of paths that exist on the caller but are not listed by the server.

    Attributes:
        paths: The paths to look up.
        versions: The ids of the versions that the caller wants to rely on, by their ``kept_at``
            paths.
    """

    paths: list[str] = []
    versions: dict[str, str] = {}


class DeletedVersion(msgspec.Struct, frozen=True, omit_defaults=True):
    """A file or symlink that a deleted path once had.

    Attributes:
        version: Its id.
        content_hash: BLAKE3 of a file; empty for a symlink.
        target: The target of a symlink.
        seal: In a private folder, the encrypted first chunk of the file.
    """

    version: str
    content_hash: str = ""
    target: str = ""
    seal: bytes = b""


class DeletedPath(msgspec.Struct, frozen=True, omit_defaults=True):
    """A path that was deleted, renamed or purged.

    Attributes:
        path: The path from the request.
        kept_at: The path under which its versions are stored. It differs if a parent directory was
            renamed since.
        is_directory: Whether the last entry at the path was a directory.
        is_purged: Whether the path or its history was purged, so that versions are missing. An
            existing path is listed only in that case.
        versions: The latest 100 retained versions, the latest first.
        private_root: If it was purged, the present or former private folder that the path is in.
        deleted_at: The latest time at which it can have been deleted, in milliseconds since the
            Unix epoch. None if a deleted file has no version to compare a local one with.
    """

    path: str
    kept_at: str
    is_directory: bool = False
    is_purged: bool = False
    versions: list[DeletedVersion] = []
    private_root: str | None = None
    deleted_at: int | None = None


class TrashReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """The retained versions of deleted paths. Unknown and hidden paths are omitted.

    Attributes:
        items: The requested ``paths`` that are deleted.
        restorable: The paths of the requested ``versions`` whose contents this node has. It keeps
            them for at least a day.
        remaining: The requested ``paths`` that did not fit into this response. Send them again.
        moved: The ``restorable`` paths whose file was moved, and still exists.
        is_joining: Whether this node is in its first sync, so that it may not know a deletion.
        is_lagging: Whether this node may lack deletions that another node has.
        forgotten_before: The time before which deletions may have expired, in milliseconds since
            the Unix epoch.
    """

    items: list[DeletedPath]
    restorable: list[str] = []
    remaining: list[str] = []
    moved: list[str] = []
    is_joining: bool = False
    is_lagging: bool = False
    forgotten_before: int = 0


class DeletedItem(TrashEntry, frozen=True):
    """A deleted entry that can be restored.

    Attributes:
        files: With ``grouped``, the number of files and symlinks that a restore brings back.
        marker: With ``grouped``, the deleted marker file of a private folder's store, or null.
        may_restore: With ``grouped``, whether the caller has permission to restore the entry.
    """

    files: int | UnsetType = UNSET
    marker: str | UnsetType | None = UNSET
    may_restore: bool | UnsetType = UNSET


class DeletedListing(msgspec.Struct, frozen=True, kw_only=True):
    """A listing of deleted entries.

    Attributes:
        total: Total number of entries, regardless of the limit. Absent when paginating.
        next: Cursor for the next page, or None on the last page. Absent unless paginating.
        stored_size: If requested, the total bytes of the deleted files that this node stores.
    """

    items: list[DeletedItem]
    total: int | UnsetType = UNSET
    next: str | UnsetType | None = UNSET
    stored_size: int | UnsetType = UNSET
