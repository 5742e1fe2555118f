"""Finds the paths that a file, or a directory and its contents, had before they were moved.

Versions stay under the path at which they were written, so a purge of the current path does not
remove them. Earlier paths are only listed, because another file may now use such a path.
Conversely, a purge of an earlier path removes the past of the items that were moved away.
"""

from collections.abc import Iterator

from aeorsync.core.auth.access import EVERYTHING
from aeorsync.core.paths import TreePath, ancestors, from_key, to_key
from aeorsync.node.storage.changes.purge import (
    has_content,
    is_bookkeeping,
    related_entries_in_view,
)
from aeorsync.node.storage.commit.replaced_versions import list_replaced_versions
from aeorsync.node.storage.snapshots.trash import Trash
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.directory_moves import DirectoryMoves
from aeorsync.node.storage.tree.move_records import Move
from aeorsync.node.storage.tree.snapshot_records import RESOLVED
from aeorsync.node.storage.tree.views import View


def earlier_paths(view: View, path: TreePath) -> list[TreePath]:
    """Return the earlier paths that still hold versions, sorted; none is inside another."""
    trash = Trash(Whereabouts(view, EVERYTHING))
    sources = {move.source for move in (*_iter_moves_into(view, path), *trash.moves_to(path))}
    sources.update(deletion.source for deletion in trash.carried_into(path))
    return [source for source in _outermost_others(sources, path) if _has_versions(view, source)]


def later_paths(view: View, path: TreePath) -> list[TreePath]:
    """Return the other paths whose history or trash is partly stored at or below a path."""
    targets = set()
    for key, data in view.tombstones(from_key(RESOLVED + to_key(path)), system=True):
        if move := move_records.parse_forwarding(key, data):
            location = items.locate(view, items.Reference(move.source, move.source_created))
            targets.add(location.reference.path)
    directories = DirectoryMoves(view)
    for version, _ in list_replaced_versions(view, path):
        if version.deleted and (moves := list(directories.carry(path, version))):
            targets.add(moves[-1].target)
    return _outermost_others(targets, path)


def _outermost_others(paths: set[TreePath], path: TreePath) -> list[TreePath]:
    covering = {path, *paths}
    return sorted(other for other in paths - {path} if covering.isdisjoint(ancestors(other)))


def _iter_moves_into(view: View, path: TreePath) -> Iterator[Move]:
    """Yield the direct and indirect moves whose target is a path or lies below it."""
    waiting = list(move_records.moves_into(view, path))
    if last := move_records.winning_version(view, to_key(path)):
        waiting += filter(None, [move_records.moved_from(view, path, last.created)])
    followed: set[tuple[TreePath, int]] = set()
    while waiting:
        move = waiting.pop()
        if (move.source, move.stamp) in followed:
            continue
        followed.add((move.source, move.stamp))
        yield move
        before = move_records.moved_from(view, move.source, move.source_created, move.stamp)
        waiting += filter(None, [before])
        inside = move_records.moves_into(view, move.source)
        waiting += (one for one in inside if one.target != move.source and one.stamp < move.stamp)


def _has_versions(view: View, path: TreePath) -> bool:
    return any(
        any(map(has_content, entry.versions)) and not is_bookkeeping(key)
        for key, entry in related_entries_in_view(view, path)
    )
