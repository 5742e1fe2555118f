"""Request and response bodies of `/files`, `/links`, `/auth/token` and `/system/health`.

Times are milliseconds since the Unix epoch unless stated otherwise. Hashes are 64 hex digits.
``entry_type`` is a `core.versions.Kind`. The names and shapes follow AeorDB, with these additional
fields: ``content_hash``, ``etag``, ``mtime``, ``executable``, ``mode``, ``conflict``.
"""

from typing import Literal

import msgspec
from msgspec import UNSET, UnsetType

from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.conflicts import RetainedVersion
from aeorsync.wire.responses import CopyResult, UndeleteResult


class Problem(msgspec.Struct, frozen=True):
    """An error response.

    Attributes:
        error: Human-readable message.
        code: Stable, machine-readable error code in upper case.
    """

    error: str
    code: str


# Requests


class TokenRequest(RequestBody):
    """A request to exchange an API key for a token.

    Attributes:
        api_key: The full API key.
        include_refresh: Whether to also issue a refresh token.
    """

    api_key: str
    include_refresh: bool = False


class RefreshRequest(RequestBody):
    """A request to exchange a refresh token for a new token and refresh token.

    Attributes:
        refresh_token: ``aeor_r_`` followed by 64 hex digits.
    """

    refresh_token: str


class RenameRequest(RequestBody):
    """A request to move a file, symlink or folder.

    Attributes:
        to: The new path. Missing parent folders are created.
        replace: Whether to replace an existing entry at the new path.
    """

    to: str = ""
    replace: bool = False


class PathRequest(RequestBody):
    """A request to create a folder.

    Attributes:
        path: Path of the folder.
    """

    path: str


class RestoreRequest(RequestBody):
    """A request to restore a deleted entry from the trash.

    Attributes:
        path: Path of the deleted entry.
        recursive: For a folder, also restore the entries that were deleted with it, meaning
            without a gap of a minute between two deletions. Entries created since then are kept.
    """

    path: str
    recursive: bool = False


class CopyRequest(RequestBody):
    """A request to copy entries into a folder.

    Attributes:
        paths: The files, symlinks and folders to copy.
        destination: The folder to copy into. Each entry keeps its name. The folder is created if
            it is missing.
        exact: Whether ``destination`` is the full path of the copy. Requires a single source.
        replace: With ``exact``, whether the copy replaces an existing entry.
    """

    paths: list[str]
    destination: str
    exact: bool = False
    replace: bool = False


class LinkRequest(RequestBody):
    """A request to create or change a symlink.

    Attributes:
        target: The target, relative to the symlink's folder or absolute in the tree. It is stored
            verbatim and need not exist.
    """

    target: str = ""


# Responses


class TokenReply(msgspec.Struct, frozen=True):
    """An access token.

    Attributes:
        token: The value to send as the bearer token.
        expires_in: Lifetime of the token in seconds.
        refresh_token: Single-use token for obtaining the next token. Absent unless requested.
    """

    token: str
    expires_in: int
    refresh_token: str | UnsetType = UNSET


class FileReply(msgspec.Struct, frozen=True):
    """Metadata of a stored file.

    Attributes:
        path: Path of the file.
        content_type: Media type, as declared or detected.
        size: Size in bytes.
        created_at: When the path was first created.
        updated_at: When this version was accepted.
        hash: Identity hash of the path, media type and chunks.
        content_hash: BLAKE3-256 of the content.
        etag: Value of the ETag header, including quotes. It covers only the versions that the
            writer has seen, never someone else's version, so it can be the base of the next write.
        version: Id of this version, for ``?version=`` and, with ``etag``, for ``/sync/seen``.
        conflict: Whether someone else's version is kept alongside this one.
        kept: The versions that this write superseded in resolving a conflict, and how to restore
            each. Absent if there are none.
    """

    path: str
    content_type: str
    size: int
    created_at: int
    updated_at: int
    hash: str
    content_hash: str
    etag: str
    version: str
    conflict: bool = False
    kept: list[RetainedVersion] | UnsetType = UNSET


class LinkReply(msgspec.Struct, frozen=True):
    """Metadata of a symlink, not of its target.

    Attributes:
        hash: Identity hash of the path, type and target.
        conflict: True if the path has an unresolved conflict. Otherwise absent.
    """

    path: str
    target: str
    entry_type: int
    created_at: int
    updated_at: int
    hash: str
    etag: str
    conflict: bool | UnsetType = UNSET


class DeletedReply(msgspec.Struct, frozen=True):
    """The result of a deletion.

    Attributes:
        path: The deleted path, without the leading slash.
        entry_type: Absent for a file.
        kept: Conflicting versions of the file that are retained. Absent if there are none.
        conflict: True if the path has a conflict after the deletion. Otherwise absent.
        remains: True if a file or symlink is still at the path, such as a version that the base
            did not cover. Otherwise absent.
    """

    deleted: bool
    path: str
    entry_type: Literal["symlink", "directory"] | UnsetType = UNSET
    kept: list[RetainedVersion] | UnsetType = UNSET
    conflict: bool | UnsetType = UNSET
    remains: bool | UnsetType = UNSET


class RenamedReply(msgspec.Struct, frozen=True):
    """The result of a move.

    Attributes:
        public_links: Number of public links that expose the entry at its new path. Absent if there
            are none.
        conflict: True if the new path itself has an unresolved conflict. Otherwise absent.
        kept: Conflicting versions at the new path that the move replaced, and how to restore each.
            Absent if there are none.
    """

    source: str = msgspec.field(name="from")
    to: str
    entry_type: Literal["file", "symlink", "directory"]
    public_links: int | UnsetType = UNSET
    conflict: bool | UnsetType = UNSET
    kept: list[RetainedVersion] | UnsetType = UNSET


class MadeReply(msgspec.Struct, frozen=True):
    """The result of creating a folder.

    Attributes:
        entry_type: Always 3.
        created: False if the folder already existed.
    """

    path: str
    entry_type: int
    created: bool


class CopiedReply(CopyResult, frozen=True, omit_defaults=True):
    """The result of a copy.

    Attributes:
        copied: Paths that were created.
        errors: One message for each source that was not copied. Absent if all were copied.
        kept: With ``exact``, conflicting versions at the destination that the copy replaced, and
            how to restore each. Absent if there are none.
    """

    kept: list[RetainedVersion] | UnsetType = UNSET


class RestoredReply(UndeleteResult, frozen=True, omit_defaults=True):
    """The result of restoring a deleted entry.

    Attributes:
        restored: Always true.
    """

    restored: bool  # is sent first: the inherited fields are keyword-only


class HealthReply(msgspec.Struct, frozen=True):
    """The health of the node."""

    status: Literal["healthy", "degraded", "unhealthy"]
    version: str


class ReadyReply(msgspec.Struct, frozen=True):
    """Confirmation that the node is ready to accept requests."""

    ready: Literal[True] = True


class StartingReply(msgspec.Struct, frozen=True):
    """The status of a node that is not ready yet. Timestamps are in RFC 3339 format.

    Attributes:
        phase: Machine-readable name of the current phase.
        message: Human-readable description of the current phase.
        version: Software version.
        started_at: When the process started.
        updated_at: When the phase or its progress last changed.
        progress: Progress from 0 to 1.
        eta: Always None, because the node makes no estimate.
        elapsed_ms: Milliseconds since ``started_at``.
        error: Error message. Present only with status 503.
        code: Error code. Present only with status 503.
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
