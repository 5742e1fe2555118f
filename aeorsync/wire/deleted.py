"""The bodies of ``POST /sync/trash``, by which a client learns what is kept at deleted paths."""

from typing import Final

import msgspec

MAX_PATHS: Final = 2_000
"""Paths in one request, of both kinds together."""


class TrashRequest(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Paths at which the caller has something, and the server lists nothing.

    Attributes:
        paths: Paths to look up.
        versions: Ids of versions that the caller wants to rely on, by their ``kept_at`` paths.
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
        path: As in the request.
        kept_at: Where its versions are: another path if a directory above was renamed since.
        is_directory: Whether a directory was there last.
        is_purged: Whether it or its history was purged, so that versions are missing. A path that
            exists is listed only then.
        versions: The latest 100 versions that are kept, the latest first.
    """

    path: str
    kept_at: str
    is_directory: bool = False
    is_purged: bool = False
    versions: list[DeletedVersion] = []


class TrashReply(msgspec.Struct, frozen=True, omit_defaults=True):
    """What is kept at deleted paths. Unknown and hidden paths are left out.

    Attributes:
        items: The deleted ones among ``paths``.
        restorable: The paths of those ``versions`` whose bytes this node has. It keeps them for at
            least a day.
        remaining: Those of ``paths`` that did not fit into this response; send them again.
    """

    items: list[DeletedPath]
    restorable: list[str] = []
    remaining: list[str] = []
