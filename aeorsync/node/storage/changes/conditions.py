"""Checks a client's preconditions against the current entry before a path is changed.

A client may set conditions and specify the *base* of its edit. The base is the context of the
edited version (`core.versions`), meaning all versions that the client had seen. None means that
the client has seen all current versions.
"""

from collections.abc import Callable
from typing import Literal

import msgspec

from aeorsync.core.merge import VisibleVersions, visible_versions
from aeorsync.core.paths import ROOT, TreePath
from aeorsync.core.versions import Entry, Vector, Version, covers
from aeorsync.errors import BadRequestError, PreconditionError
from aeorsync.node.storage.commit.draft import Draft

type EntityTags = tuple[Vector | None, ...] | Literal["*"] | None
"""ETags of an If-Match or If-None-Match header, as contexts; None in the tuple matches nothing."""


class Conditions(msgspec.Struct, frozen=True, gc=False):
    """The conditions of a client, and the versions it has seen."""

    if_match: EntityTags = None  # 412 unless the current entry matches ("*": any entry)
    if_none_match: EntityTags = None  # 412 if the current entry matches ("*": any entry)
    # The versions that the client had seen, or None for all current versions. An unseen version
    # remains as a conflict.
    base: Vector | None = None
    # Write a new version even if the current one has the same state already.
    force_new_version: bool = False
    # Respond with 412 if the path changed after this second (`Entry.last_modified_s`).
    unchanged_since: int | None = None


NO_CONDITIONS = Conditions()


def check_preconditions(draft: Draft, path: TreePath, conditions: Conditions) -> Entry | None:
    """Check the preconditions, and return the entry at a path.

    Raises `PreconditionError` if a precondition fails. The root cannot be changed.
    """
    if path == ROOT:
        raise BadRequestError("the root is not a file")
    entry = draft.entry_at(path)
    since = conditions.unchanged_since
    if conditions.if_match is None and conditions.if_none_match is None and since is None:
        return entry
    live = entry if draft.live(path) is not None else None
    current = None if live is None else live.context
    if conditions.if_match is not None and not _matches_etags(current, conditions.if_match):
        has_losers = live is not None and visible_versions(live).losers
        hint = ". It is in conflict, and only the conflict's ETag matches" if has_losers else ""
        raise PreconditionError(f"{path} does not match If-Match; nothing was changed{hint}")
    if conditions.if_none_match is not None and _matches_etags(current, conditions.if_none_match):
        raise PreconditionError(f"{path} exists and matches If-None-Match; nothing was changed")
    if (
        since is not None
        and live is not None
        and (live.last_modified_s is None or live.last_modified_s > since)
    ):
        raise PreconditionError(
            f"{path} was modified after the given time; nothing was changed, read it again"
        )
    return entry


def find_matching_version(
    entry: Entry | None,
    old: VisibleVersions | None,
    base: Vector | None,
    has_state: Callable[[Version], bool],
) -> Version | None:
    """Return the existing version with the state that a client writes, or None.

    A client that got no response retries its edit with the same base. By then, the first attempt
    has replaced the versions that the base covers, and its version already exists.

    ``has_state`` returns whether a version has the state that the client writes.
    """
    if entry is None or old is None:
        return None
    if base is None:
        return old.winner if not old.losers and has_state(old.winner) else None
    for version in entry.versions:
        others = (other for other in entry.versions if other is not version)
        if has_state(version) and not any(covers(base, other.dot) for other in others):
            return version
    return None


def edited_version(entry: Entry | None, base: Vector | None) -> Version | None:
    """Return the version whose context is exactly the base, if it is still there and live."""
    if entry is None or base is None:
        return None
    exact = (version for version in entry.versions if version.context == base)
    return next((version for version in exact if not version.deleted), None)


def edited_content_hash(entry: Entry | None, base: Vector | None, stated: bytes = b"") -> bytes:
    """Return the content hash of the version that a client edited; empty when it is uncertain.

    A client has ``stated`` it if it knows the version only from an earlier path of the file.
    """
    if entry is None:
        return b""
    if base is None:
        version = entry.versions[0]
        is_known = len(entry.versions) == 1 and not version.deleted
        return version.content.hash if is_known else b""
    version_edited = edited_version(entry, base)
    if version_edited is not None:
        known = version_edited.content.hash
    elif not base:
        known = stated
    else:
        # Another edit of the same version, which replaced it, recorded its content hash.
        siblings = (
            version
            for version in entry.versions
            if version.vector == base and not version.is_merge
        )
        known = next((version.base for version in siblings if version.base), b"")
    unseen = (v for v in entry.versions if not v.deleted and not covers(base, v.dot))
    # An unseen version with this content changed only metadata. With the hash, this edit would
    # replace it without a conflict (`core.merge`), and the change would be lost.
    return b"" if any(version.content.hash == known for version in unseen) else known


def _matches_etags(current: Vector | None, tags: EntityTags) -> bool:
    return current is not None and (tags == "*" or (tags is not None and current in tags))
