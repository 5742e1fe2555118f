"""The response of ``GET /files/{path}`` for a folder."""

import msgspec
from msgspec import UNSET, UnsetType


class Item(msgspec.Struct, frozen=True):
    """An entry in a listing.

    Attributes:
        path: Full path.
        name: Last component of the path.
        entry_type: 2 for a file, 3 for a folder, 8 for a symlink.
        hash: Identity hash. Empty for a folder.
        size: Size in bytes. 0 for a folder.
        created_at: 0 for an implicit folder, which exists only because it contains entries.
        updated_at: 0 for an implicit folder.
        content_type: Media type of a file. None for other entries.
        content_hash: BLAKE3-256 of a file's content. None for other entries.
        etag: Value of the ETag header. None for an implicit folder.
        mtime: Modification time of the content, as reported by its writer.
        executable: Whether the file is executable.
        conflict: Whether the entry has an unresolved conflict.
        target: Target of a symlink. Absent for other entries.
        mode: Permission bits for a local copy, as three octal digits, the same as ``GET`` reports.
            Absent for a symlink and for an implicit folder.
        effective_permissions: The caller's eight permission flags at this path. Absent for a
            caller without rules.
    """

    path: str
    name: str
    entry_type: int
    hash: str
    size: int
    created_at: int
    updated_at: int
    content_type: str | None
    content_hash: str | None
    etag: str | None
    mtime: int
    executable: bool
    conflict: bool
    target: str | UnsetType = UNSET
    mode: str | UnsetType = UNSET
    effective_permissions: str | UnsetType = UNSET


class Listing(msgspec.Struct, frozen=True, kw_only=True):
    """A page of a folder listing.

    Attributes:
        items: The requested entries.
        total: Total number of entries, regardless of limit and offset. Absent when paginating by
            name, because counting would read every entry.
        limit: The requested limit, or the maximum. None if there is no limit.
        offset: The requested offset. Absent when paginating by name.
        next: Cursor for the next page, or None on the last page. Absent unless paginating by name.
    """

    items: list[Item]
    total: int | UnsetType = UNSET
    limit: int | None
    offset: int | UnsetType = UNSET
    next: str | UnsetType | None = UNSET
