"""Deletes some versions of a conflict, and protects the rest from concurrent deletions.

Two users may clean up the same conflict concurrently, each keeping a different version. If each
only deleted the version that the other kept, nothing would remain. Deleting a version therefore
also rewrites the highest-ranked remaining version. No one else has seen the new version, and a
deletion removes only versions that its author had seen. When the two changes merge, both new
versions exist, in conflict.

    the deleting client saw   result
    -----------------------   ------
    all versions              the path is deleted
    some versions             the best of the others is rewritten and replaces those seen
    none of the versions      the versions remain, in conflict with the deletion (no conflict
                              if they were rewritten when the deleted version was removed)

A client deletes several versions one by one, using the ids that it knows, and the first deletion
changes the id of one of the others. A tombstone therefore records the former id of the new version
(`storage.commit.resolved_conflicts`). Any client may use that id to edit the version. Only the
author of the rewrite may use it to delete the version, because the version is new to everyone
else.
"""

from collections.abc import Sequence
from functools import reduce

from aeorsync.core.merge import VisibleVersions, is_same_state, visible_versions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.replication.knowledge import is_subset, merge_vectors
from aeorsync.core.versions import Entry, Vector, Version, covers
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.commit.resolved_conflicts import (
    former_dots,
    former_id_record,
    was_rewritten,
)


def extend_base(
    draft: Draft, path: TreePath, base: Vector | None, *, deletes: bool = False
) -> Vector | None:
    """Return ``base`` extended by the versions that the client knows under a former id.

    ``base`` covers the versions that the client had seen, and None means all. If ``deletes`` is
    set, only rewrites by the same author count.
    """
    key = to_key(path)
    entry = draft.entry(key) if base else None
    if not base or entry is None or base == entry.context:
        return base
    author = draft.author if deletes else None
    again = [
        version
        for version in entry.versions
        if not version.deleted
        and not covers(base, version.dot)
        and any(covers(base, dot) for dot in former_dots(draft.entry, key, version, author))
    ]
    return reduce(merge_vectors, (version.context for version in again), base)


def is_already_deleted(draft: Draft, path: TreePath, entry: Entry, base: Vector | None) -> bool:
    """Whether all versions that a client had seen were already deleted, by any author."""
    if base is None or any(covers(base, v.dot) for v in entry.versions if not v.deleted):
        return False
    known = dict(base)
    return any(
        version.vector == base
        if version.deleted
        else is_subset(known, dict(version.vector))
        and was_rewritten(draft.entry, to_key(path), version)
        for version in entry.versions
    )


def delete_seen_versions(draft: Draft, path: TreePath, entry: Entry, base: Vector | None) -> bool:
    """Delete the versions that a client had seen. Return False if that is all or none."""
    if base is None:
        return False
    visible = visible_versions(entry)
    unseen = [version for version in entry.versions if not covers(base, version.dot)]
    sides = visible.sides
    rest = [next((v for v in unseen if is_same_state(v, side)), None) for side in sides]
    remaining = [version for version in rest if version is not None]
    had_seen = any(not v.deleted and covers(base, v.dot) for v in entry.versions)
    if not had_seen or not remaining or remaining[0].deleted:
        return False
    kept = keep_only_versions(draft, path, entry, remaining, base)
    draft.write_tombstones([former_id_record(to_key(path), kept, remaining[0])])
    return True


def clashing_files(visible: VisibleVersions | None) -> list[Version]:
    """Return the files and symlinks that a folder hides, because they are in conflict with it."""
    losers = visible.losers if visible and visible.winner.is_folder else ()
    return [version for version in losers if not (version.deleted or version.is_folder)]


def keep_only_versions(
    draft: Draft,
    path: TreePath,
    entry: Entry,
    remaining: Sequence[Version],
    deleted_vector: Vector = (),
) -> Version:
    """Replace all versions of a path except ``remaining``, by rewriting the first of those.

    Versions that ``deleted_vector`` covers are removed, even if a remaining version has the same
    state or if they have not arrived here yet.

    The rewritten version keeps its stamp, so a concurrent edit of it on another node replaces it
    without a conflict (`core.merge`).
    """
    best, *others = remaining
    beside = [
        version
        for version in entry.versions
        if not covers(deleted_vector, version.dot)
        and any(is_same_state(version, other) for other in others)
    ]
    known = merge_vectors(
        Entry(tuple(v for v in entry.versions if v not in beside)).context, deleted_vector
    )
    if not any(covers(known, version.dot) for version in beside):
        return draft.write(path, state_of(best), known, best)
    # No vector covers the removed versions without the others, so rewrite all of them.
    known = merge_vectors(entry.context, deleted_vector)
    new = [draft.write(path, state_of(one), known, one) for one in reversed(remaining)]
    return new[-1]
