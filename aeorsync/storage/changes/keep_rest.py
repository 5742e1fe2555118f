"""Deletes some versions of a path in conflict, so that no other deletion can take what stays.

Two people may tidy up one conflict at the same time, each for another version. If each only
deleted what the other kept, nothing would be left. So who deletes a version also writes the best
of those that stay anew. Nobody else has seen the new one, and a deletion removes only what its
author had seen: where both meet, both new versions are there, in conflict.

    seen by who deletes     then
    -------------------     ----
    all that is there       the path is deleted
    a part of it            the best of the others is written anew, and replaces that part
    nothing of it           what is there stays, in conflict with the deletion; or without one, if
                            it was written anew when what is deleted went

A client deletes several versions one by one, under the names by which it knows them, and the first
of these deletions renames one of the others. So a tombstone keeps the former name of the new
version (`storage.commit.given_up`). Whoever edits it may use that name. To delete it, only who
wrote it anew may: to anybody else it is new.
"""

from collections.abc import Sequence
from functools import reduce

from aeorsync.core.merge import is_same_state, visible_versions
from aeorsync.core.paths import TreePath, to_key
from aeorsync.core.replication.knowledge import is_within, joined_vector
from aeorsync.core.versions import Entry, Vector, Version, covers
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.commit.given_up import former_names, is_kept, tombstone_of_name
from aeorsync.storage.commit.path_state import state_of


def known_by_now(
    draft: Draft, path: TreePath, base: Vector | None, *, deletes: bool = False
) -> Vector | None:
    """Return a base with the versions that its client knows by a former name.

    ``base`` is what the client had seen; None for all. If it ``deletes`` them, only what the same
    author has written anew counts.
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
        and any(covers(base, dot) for dot in former_names(draft.entry, key, version, author))
    ]
    return reduce(joined_vector, (version.context for version in again), base)


def is_gone(draft: Draft, path: TreePath, entry: Entry, base: Vector | None) -> bool:
    """Whether all that a client had seen of a path was deleted before, also by somebody else."""
    if base is None or any(covers(base, v.dot) for v in entry.versions if not v.deleted):
        return False
    known = dict(base)
    return any(
        version.vector == base
        if version.deleted
        else is_within(known, dict(version.vector)) and is_kept(draft.entry, to_key(path), version)
        for version in entry.versions
    )


def delete_a_part(draft: Draft, path: TreePath, entry: Entry, base: Vector | None) -> bool:
    """Delete what a client had seen of a path; return False if that was all or nothing of it."""
    if base is None:
        return False
    sight = visible_versions(entry)
    unseen = [version for version in entry.versions if not covers(base, version.dot)]
    sides = (sight.winner, *sight.losers)
    rest = [next((v for v in unseen if is_same_state(v, side)), None) for side in sides]
    stays = [version for version in rest if version is not None]
    had_seen = any(not v.deleted and covers(base, v.dot) for v in entry.versions)
    if not had_seen or not stays or stays[0].deleted:
        return False
    kept = keep_rest(draft, path, entry, stays, base)
    draft.bury([tombstone_of_name(to_key(path), kept, stays[0])])
    return True


def keep_rest(
    draft: Draft, path: TreePath, entry: Entry, stays: Sequence[Version], gone: Vector = ()
) -> Version:
    """Replace all versions of a path but some, by writing the first of these anew.

    Versions that ``gone`` covers go, even if one that stays has the same state, or if they have
    not arrived here yet.

    It keeps its old stamp. So an edit of it that was made elsewhere at the same time replaces it
    without a conflict (`core.merge`).
    """
    best, *others = stays
    beside = [
        version
        for version in entry.versions
        if not covers(gone, version.dot) and any(is_same_state(version, other) for other in others)
    ]
    known = joined_vector(Entry(tuple(v for v in entry.versions if v not in beside)).context, gone)
    if not any(covers(known, version.dot) for version in beside):
        return draft.write(path, state_of(best), known, best)
    # A vector cannot cover the one without the others, so all are written anew.
    known = joined_vector(entry.context, gone)
    new = [draft.write(path, state_of(one), known, one) for one in reversed(stays)]
    return new[-1]
