"""Finds the moves that left no record, by the rule `core.timeline.changes.likely_sources`.

Older nodes and clients stored a move only as a deletion and a new file. These functions are
blocking and read all tombstones.
"""

from collections.abc import Iterator, Mapping
from itertools import islice
from typing import Final

from aeorsync.core import dots
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import ROOT, TreePath, from_key, to_key
from aeorsync.core.timeline.changes import FileChange, likely_sources
from aeorsync.core.versions import Version
from aeorsync.node.storage.commit.resolved_conflicts import PastVersion
from aeorsync.node.storage.snapshots.path_changes import arrival_change, deletion_change
from aeorsync.node.storage.tree.views import View

_SAMPLE: Final = 100
"""Number of a folder's files that are used to find its previous path."""
_MAX_DELETIONS: Final = 1000
"""Maximum number of deletions that are tracked for the same content."""


def likely_source(
    view: View, path: TreePath, first_versions: Mapping[bytes, PastVersion]
) -> TreePath | None:
    """Return the previous path of a file or folder, given the first version of its files."""
    sample = dict(islice(first_versions.items(), _SAMPLE))
    for key, source in likely_moves(view, sample):
        # A file that moved with the folder has the same relative path at both ends.
        relative_key = key[len(to_key(path)) :]
        if source.endswith(relative_key):
            return from_key(source.removesuffix(relative_key))
    return None


def likely_moves(
    view: View, first_versions: Mapping[bytes, PastVersion]
) -> Iterator[tuple[bytes, bytes]]:
    """Yield pairs of a file's key and a key that it may have had, the most likely first.

    ``first_versions`` has the first version of each file at its present key.
    """
    if not first_versions:
        return
    deletions = _find_deletions(
        view, {first.version.content.hash for first in first_versions.values()}
    )
    for key, first in first_versions.items():
        arrival = arrival_change(key, first.version, first.arrived_ms, "added")
        for source in likely_sources(arrival, first.until, deletions[first.version.content.hash]):
            yield key, source


def _find_deletions(view: View, content_hashes: set[bytes]) -> dict[bytes, list[FileChange]]:
    """Return the deletions of files with any of the given content hashes, by hash."""
    deletions: dict[bytes, list[FileChange]] = {digest: [] for digest in content_hashes}
    for key, data in view.tombstones(ROOT):
        tombstone = decode_winner(data)
        same_content = deletions.get(tombstone.content.hash)
        if not tombstone.is_file or same_content is None or len(same_content) >= _MAX_DELETIONS:
            continue
        deletion = deletion_change(key, tombstone, since=0)
        if deletion is not None:
            same_content.append(deletion)
    return deletions


def infer_move_times(view: View, deleted: Mapping[bytes, Version]) -> dict[bytes, int]:
    """Return the times at which the server moved deleted files to their last paths.

    ``deleted`` maps each file's key to its last version, which is a deletion. Times are in
    milliseconds since the Unix epoch. Files that the server did not move are omitted. This
    function reads all file tombstones and is needed only for moves by older nodes.
    """
    # A move writes the version at the target, and directly afterward the tombstone at the source.
    # The vector of a file's deletion names the first of these writes, which identifies the second.
    key_by_next_write: dict[tuple[int, int], bytes] = {}
    for key, deletion in deleted.items():
        for incarnation, n in deletion.vector:
            key_by_next_write[incarnation, dots.write_count(n) + 1] = key
    if not key_by_next_write:
        return {}
    move_times: dict[bytes, int] = {}
    for source, data in view.tombstones(ROOT):
        tombstone = decode_winner(data)
        target = key_by_next_write.get((tombstone.incarnation, dots.write_count(tombstone.n)))
        if target is None or target == source:
            continue
        if _is_same_file(tombstone, deleted[target]):
            move_times[target] = tombstone.updated
    return move_times


def _is_same_file(one: Version, other: Version) -> bool:
    return (one.content, one.created, one.mtime) == (other.content, other.created, other.mtime)
