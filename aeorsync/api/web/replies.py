"""The request and answer bodies of `/files`, `/links`, `/auth/token` and `/system/health`.

Times are milliseconds since the Unix epoch unless said otherwise; hashes are 64 hex digits.
``entry_type`` is a `core.versions.Kind`. Names and shapes are AeorDB's, with fields of our own
added: ``content_hash``, ``etag``, ``mtime``, ``executable``, ``mode``, ``conflict``.
"""

from typing import Literal

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.answers import Copied, Trashed, Undeleted
from aeorsync.wire.conflicts import Kept


class Problem(msgspec.Struct, frozen=True):
    """Why a request was refused.

    Attributes:
        error: One sentence for a person.
        code: Stable upper-case word for programs.
    """

    error: str
    code: str


# Requests


class TokenRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An API key to be traded for a token.

    Attributes:
        api_key: The whole text of the key.
        include_refresh: Whether to give a refresh token, too.
    """

    api_key: str
    include_refresh: bool = False


class RefreshRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A refresh token to be traded for a token and the next refresh token.

    Attributes:
        refresh_token: ``aeor_r_`` and 64 hex digits.
    """

    refresh_token: str


class RenameRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Where to move a file, a symlink or a folder.

    Attributes:
        to: Its new path; folders above it are made.
        replace: Whether it takes the place of what is there.
    """

    to: str = ""
    replace: bool = False


class PathRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The folder to make.

    Attributes:
        path: Its path.
    """

    path: str


class RestoreRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What to bring back.

    Attributes:
        path: Where it was deleted.
        recursive: Of a folder also what was deleted in it together with it: without a pause of a
            minute between two deletions. What was made there since stays.
    """

    path: str
    recursive: bool = False


class CopyRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What to copy, and the folder to copy it into.

    Attributes:
        paths: Files, symlinks and folders.
        destination: The folder that they are copied into, each under its own name; made if it is
            missing.
        exact: Whether ``destination`` is the new path itself, of the only one.
        replace: With ``exact``: whether the copy takes the place of what is there.
    """

    paths: list[str]
    destination: str
    exact: bool = False
    replace: bool = False


class LinkRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Where a symlink points.

    Attributes:
        target: Kept verbatim: relative to the folder of the symlink, or absolute in the tree. It
            need not exist.
    """

    target: str = ""


# Replies


class ListReply(msgspec.Struct, frozen=True, kw_only=True):
    """What all answers have whose ``items`` come whole, or by name a page at a time.

    Attributes:
        next: In a page what to go on after, None at the end; else absent.
    """

    next: str | UnsetType | None = UNSET


class TokenReply(msgspec.Struct, frozen=True):
    """A token.

    Attributes:
        token: Send it as the bearer.
        expires_in: Seconds that it lives.
        refresh_token: Gives the next token, once; absent if it was not asked for.
    """

    token: str
    expires_in: int
    refresh_token: str | msgspec.UnsetType = msgspec.UNSET


class FileReply(msgspec.Struct, frozen=True):
    """A file that was stored.

    Attributes:
        path: Its path.
        content_type: Media type, as stated or as guessed.
        size: Bytes.
        created_at: When the path first came to be.
        updated_at: When this version was accepted.
        hash: Identity: path, media type and chunks.
        content_hash: BLAKE3-256 of the bytes.
        etag: Value of the ETag field, quotes included: what the writer has seen by now, so it is
            a base for the next write and never covers somebody else's version.
        conflict: Whether somebody else's version is kept beside this one.
        kept: What this settled a conflict against, and how each comes back; absent if nothing.
    """

    path: str
    content_type: str
    size: int
    created_at: int
    updated_at: int
    hash: str
    content_hash: str
    etag: str
    conflict: bool = False
    kept: list[Kept] | UnsetType = UNSET


class LinkReply(msgspec.Struct, frozen=True):
    """A symlink itself, not what it points at.

    Attributes:
        hash: Identity: path, type and target.
    """

    path: str
    target: str
    entry_type: int
    created_at: int
    updated_at: int
    hash: str
    etag: str


class Item(msgspec.Struct, frozen=True):
    """One row of a listing.

    Attributes:
        path: Full path.
        name: Last component.
        entry_type: 2 file, 3 folder, 8 symlink.
        hash: Identity; empty for a folder.
        size: Bytes; 0 for a folder.
        created_at: 0 for a folder that exists only through what is in it.
        updated_at: 0 for a folder that exists only through what is in it.
        content_type: None for anything but a file.
        content_hash: BLAKE3-256 of a file's bytes; None for anything else.
        etag: Value of the ETag field; None for a folder that is not an entry of its own.
        mtime: When the content changed, as its writer stated.
        executable: Whether a file may be executed.
        conflict: Whether other versions wait to be resolved.
        target: Where a symlink points; absent otherwise.
        mode: Permission bits for a copy, three octal digits, as ``GET`` tells them; absent for a
            symlink, and for a folder that is not an entry of its own.
        effective_permissions: The eight flags of the caller at this path; absent for a caller
            without rules.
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
    """Part of what is in a folder.

    Attributes:
        items: The rows asked for.
        total: How many there are, whatever was asked for; absent in a page by name, since it
            would cost a look at all.
        limit: As asked, or the most there is; None for no limit.
        offset: As asked; absent in a page by name.
        next: In a page by name what to go on after, None at the end; else absent.
    """

    items: list[Item]
    total: int | UnsetType = UNSET
    limit: int | None
    offset: int | UnsetType = UNSET
    next: str | UnsetType | None = UNSET


class DeletedReply(msgspec.Struct, frozen=True):
    """Something was deleted.

    Attributes:
        path: Its path, without the leading slash.
        entry_type: Absent for a file.
        kept: Other versions of a file, which were in conflict and are kept; absent if there are
            none.
    """

    deleted: bool
    path: str
    entry_type: Literal["symlink", "directory"] | UnsetType = UNSET
    kept: list[Kept] | UnsetType = UNSET


class RenamedReply(msgspec.Struct, frozen=True):
    """Something was moved.

    Attributes:
        public_links: How many public links show it at its new place; absent if none.
    """

    source: str = msgspec.field(name="from")
    to: str
    entry_type: Literal["file", "symlink", "directory"]
    public_links: int | UnsetType = UNSET


class MadeReply(msgspec.Struct, frozen=True):
    """A folder exists.

    Attributes:
        entry_type: 3.
        created: Whether it did not exist before.
    """

    path: str
    entry_type: int
    created: bool


class CopiedReply(Copied, frozen=True, omit_defaults=True):
    """What was copied.

    Attributes:
        copied: Paths that were made.
        errors: Why a source was not copied, one sentence each; absent if all were.
    """


class DeletedItem(Trashed, frozen=True):
    """One deletion that can be taken back."""


class DeletedListing(msgspec.Struct, frozen=True, kw_only=True):
    """Deletions.

    Attributes:
        total: How many there are, those left out by the limit included; absent in a page by name.
        next: In a page by name what to go on after, None at the end; else absent.
    """

    items: list[DeletedItem]
    total: int | UnsetType = UNSET
    next: str | UnsetType | None = UNSET


class RestoredReply(Undeleted, frozen=True, omit_defaults=True):
    """A deletion was taken back.

    Attributes:
        restored: True.
    """

    restored: bool  # is sent first: the inherited fields are keyword-only


class HealthReply(msgspec.Struct, frozen=True):
    """How the node is."""

    status: Literal["healthy", "degraded", "unhealthy"]
    version: str


class ReadyReply(msgspec.Struct, frozen=True):
    """The node takes requests."""

    ready: Literal[True] = True


class StartingReply(msgspec.Struct, frozen=True):
    """A node that is not ready yet; the two ``_at`` are RFC 3339.

    Attributes:
        phase: Word for what it is doing.
        message: Sentence for a person.
        version: Of the software.
        started_at: When the process began.
        updated_at: When the phase or its progress last changed.
        progress: 0 to 1.
        eta: Always None: nobody knows.
        elapsed_ms: Milliseconds since ``started_at``.
        error: As in every refusal; only with status 503.
        code: The same.
    """

    status: Literal["starting"]
    phase: str
    message: str
    version: str
    started_at: str
    updated_at: str
    progress: float
    eta: None
    elapsed_ms: int
    error: str | UnsetType = UNSET
    code: str | UnsetType = UNSET
