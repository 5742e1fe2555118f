"""Purges a path, so that only its name remains.

Every other deletion or replacement leaves a file recoverable. A purge does not:

    data                                    effect of the purge
    ----                                    -------------------
    the path and its contents, live or      replaced by a deletion without content (`purge`),
    deleted, and changes to it in forks     which replicates like any other
    its version history                     removed by each node
    snapshots, and the bases of forks       rewritten without the path by one node
    its chunks                              garbage-collected immediately by each node

`storage.maintenance.purging` performs all steps but the first. The vector that `purge` returns
identifies what to remove: all versions seen at the path. A version written later, or on a node
that has not received the purge yet, is new and remains. A deletion made on such a node is not new,
however, and still holds the purged content (`find_late_deletions`).

A purge of *old versions* preserves live versions, all directories, and the records of moves and
arrivals. Besides the vector, it lists the dots of the preserved versions (`PreservedVersions`), so
that they are retained as usual when they are replaced later.
"""

import re
from collections.abc import Iterable, Iterator, Mapping
from collections.abc import Set as AbstractSet
from typing import Final

from msgspec.structs import replace

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, from_key, to_key
from aeorsync.core.replication.knowledge import Knowledge, is_subset
from aeorsync.core.tree import merkle
from aeorsync.core.tree.nodes import Reader
from aeorsync.core.versions import EMPTY_CONTENT_HASH, Dot, Entry, Version, decode_entry
from aeorsync.node.storage.changes.operations import new_folder_state
from aeorsync.node.storage.commit import arrivals, confirmations
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import PathState, state_of
from aeorsync.node.storage.tree import move_records
from aeorsync.node.storage.tree.snapshot_records import FORKS, HISTORY_PREFIXES, REPLACED
from aeorsync.node.storage.tree.views import View, key_range_inside

type KeyedEntry = tuple[bytes, Entry]
"""A tree key and its entry."""
type PreservedVersions = AbstractSet[Dot] | None
"""The versions that a purge of old versions preserves, or None for a full purge."""
_ID: Final = re.compile(rb"([0-9a-f]{1,16})-([0-9a-f]{1,16})")


def purge(draft: Draft, path: TreePath, seen: Knowledge) -> dict[int, int]:
    """Replace all current entries at and below a path with deletions without content.

    The draft needs its own commit (`PlainRepository.commit`). ``seen`` covers the versions seen in
    the history of the path. Returns the vector of all versions seen.
    """
    found = sorted(
        related_entries_in_view(draft.view, path),
        key=lambda keyed_entry: keyed_entry[0],
        reverse=True,
    )
    known = dict(seen)
    for key, entry in found:
        add_seen_versions(known, (key, entry))
        # Include previously deleted directories, or the trash would still list their names.
        if not key.startswith(HISTORY_PREFIXES) and not all(
            one.is_purge for one in entry.versions
        ):
            draft.write(from_key(key), _purged_state(draft, entry))
    return known


def purge_old_versions(
    draft: Draft, path: TreePath, seen: Knowledge, elsewhere: Mapping[Dot, bytes]
) -> tuple[dict[int, int], set[Dot]]:
    """Like `purge`, but only for deleted files and overruled versions.

    Also returns the preserved versions. ``elsewhere`` holds the content hashes of versions in
    snapshots.
    """
    found = sorted(
        related_entries_in_view(draft.view, path),
        key=lambda keyed_entry: keyed_entry[0],
        reverse=True,
    )
    contents = live_contents(found)
    current = {dot for dot, content in elsewhere.items() if content in contents}
    known = dict(seen)
    for key, entry in found:
        add_seen_versions(known, (key, entry))
        files = [one for one in entry.versions if is_user_file(key, one)]
        old = [one for one in files if one.content.hash not in contents]
        if old and not key.startswith(HISTORY_PREFIXES):
            visible = visible_versions(entry)
            if visible.is_live:  # rewriting it replaces the overruled versions
                draft.write(from_key(key), state_of(visible.winner), again=visible.winner)
            else:
                draft.write(from_key(key), _purged_state(draft, entry))
        current.update(dot_of(key, one) for one in files if one not in old)
    return known, current


def live_contents(found: Iterable[KeyedEntry]) -> set[bytes]:
    """Return the content hashes of visible live files and of all sides of open conflicts."""
    contents: set[bytes] = set()
    for key, entry in found:
        visible = visible_versions(entry)
        if visible.is_live:
            versions = entry.versions if visible.losers else (visible.winner,)
            contents.update(one.content.hash for one in versions if is_user_file(key, one))
    return contents


def is_user_file(key: bytes, version: Version) -> bool:
    """Whether a version of an entry is a file or symlink of the user, live or deleted."""
    return not version.is_folder and not is_bookkeeping(key)


def find_late_deletions(entry: Entry) -> list[Version]:
    """Return the deletions that still hold content replaced by a concurrent purge."""
    purges = [dict(one.vector) for one in entry.versions if one.is_purge]
    return [
        one for one in entry.versions if any(_is_covered_deletion(one, seen) for seen in purges)
    ]


def purge_late_deletions(draft: Draft, keys: Iterable[bytes]) -> None:
    """Replace the `find_late_deletions` at ``keys`` with deletions without content.

    Only a node that purged or deleted the path does this. A deletion written by any other node
    would conflict with a later file, permanently so on a node that sends no files.
    """
    for key in keys:
        entry = draft.entry(key) or Entry(())
        late = find_late_deletions(entry)
        if late and any(one.deleted and one.node == draft.node for one in entry.versions):
            draft.write(from_key(key), _purged_state(draft, entry), Entry(tuple(late)).context)


def _purged_state(draft: Draft, entry: Entry) -> PathState:
    # Another identity would suspend the item's shares, and hide the deletion from their folders.
    created = visible_versions(entry).winner.created
    return replace(new_folder_state(draft), deleted=True, created=created, base=EMPTY_CONTENT_HASH)


def add_seen_versions(seen: dict[int, int], keyed_entry: KeyedEntry) -> None:
    """Add the versions of an entry, and all that their authors had seen, to a vector.

    History records have their own dots. Those dots are ignored, because they may be later than an
    edit of the path that has not arrived here.
    """
    key, entry = keyed_entry
    seen_dots: list[Dot] = [dot_of(key, version) for version in entry.versions]
    if not key.startswith(HISTORY_PREFIXES):
        seen_dots += entry.context
    for incarnation, n in seen_dots:
        seen[incarnation] = max(n, seen.get(incarnation, 0))


def related_entries(root: bytes, read: Reader, path: TreePath) -> Iterator[KeyedEntry]:
    """Yield all entries of one tree that relate to a path.

        /a                                             the path and its contents
        /.aeordb-system/forks/<id>/a                   a fork's changes to the path
        /.aeordb-system/forks/given-up/a/<name>        its history records
        /.aeordb-system/forks/settled/a/<name>
        /.aeordb-system/forks/replaced/a/<name>

    The name of a history record ends with the id of the version that it stores.

    The tree may be the live tree or the tombstone tree.
    """
    own = to_key(path)
    for prefix in (
        own,
        *(folder + b"\0" + own for folder in _list_child_keys(root, read, to_key(FORKS))),
    ):
        for key, data in merkle.scan(root, read, prefix, prefix + b"\x01"):
            yield key, decode_entry(data)


def related_entries_in_view(view: View, path: TreePath) -> Iterator[KeyedEntry]:
    """Yield the entries that relate to a path from both trees of a view."""
    for root in (view.head.root, view.head.tombstone_root):
        yield from related_entries(root, view.cache.read, path)


def has_content(version: Version) -> bool:
    """Whether a version is anything other than the tombstone of a folder."""
    return not (version.deleted and version.is_folder)


def is_bookkeeping(key: bytes) -> bool:
    """Whether a key holds a move, arrival or confirmation record instead of a user's file."""
    return any(kind.is_record(key) for kind in (move_records, arrivals, confirmations))


def dot_of(key: bytes, version: Version) -> Dot:
    """Return the dot of the version whose state an entry holds."""
    named = _ID.findall(key.rpartition(b"\0")[2]) if key.startswith(HISTORY_PREFIXES) else []
    return (int(named[-1][0], 16), int(named[-1][1], 16)) if named else version.dot


def has_purged_version(
    keyed_entry: KeyedEntry, seen: Mapping[int, int], current: PreservedVersions = None
) -> bool:
    """Whether an entry holds content of a version that a vector covers."""
    key, entry = keyed_entry
    # A restore to an earlier time would bring back a replaced directory.
    found = (one for one in entry.versions if has_content(one) or key.startswith(REPLACED))
    return any(is_version_purged(key, one, seen, current) for one in found)


def is_version_purged(
    key: bytes, version: Version, seen: Mapping[int, int], current: PreservedVersions = None
) -> bool:
    """Whether a vector covers the version whose state an entry holds, and it is not current."""
    incarnation, n = dot_of(key, version)
    is_deletion = not key.startswith(HISTORY_PREFIXES) and _is_covered_deletion(version, seen)
    if current is not None:
        if (incarnation, n) in current or not is_user_file(key, version):
            return False
        is_deletion = is_deletion and current.isdisjoint(version.vector)
    return n <= seen.get(incarnation, 0) or is_deletion


def _is_covered_deletion(version: Version, seen: Mapping[int, int]) -> bool:
    """Whether a version is the deletion of a file or symlink that a vector covers."""
    is_deletion = version.deleted and has_content(version) and bool(version.vector)
    return is_deletion and is_subset(dict(version.vector), seen)


def _list_child_keys(root: bytes, read: Reader, folder: bytes) -> Iterator[bytes]:
    """Yield the keys of the direct children of a folder."""
    start, stop = key_range_inside(folder)
    while (found := next(merkle.scan(root, read, start, stop), None)) is not None:
        inside = folder + b"\0" + found[0][len(folder) + 1 :].partition(b"\0")[0]
        yield inside
        start = inside + b"\x01"
