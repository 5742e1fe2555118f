"""Finds the paths that a file, or a directory and its contents, had before they were moved.

Versions stay under the path at which they were written, so a purge of the current path does not
remove them. Earlier paths are only listed, because another file may now use such a path.
"""

from collections.abc import Iterator

from aeorsync.core.merge import visible_versions
from aeorsync.core.paths import TreePath, ancestors, to_key
from aeorsync.storage.changes.purge import has_content, is_bookkeeping, related_entries_in_view
from aeorsync.storage.tree import move_records
from aeorsync.storage.tree.move_records import Move
from aeorsync.storage.tree.views import View


def earlier_paths(view: View, path: TreePath) -> list[TreePath]:
    """Return the earlier paths that still hold versions, sorted; none is inside another."""
    found = {move.source for move in _iter_moves_into(view, path)} - {path}
    covering = {path, *found}
    outermost = (one for one in found if covering.isdisjoint(ancestors(one)))
    return sorted(one for one in outermost if _has_versions(view, one))


def _iter_moves_into(view: View, path: TreePath) -> Iterator[Move]:
    """Yield the direct and indirect moves whose target is a path or lies below it."""
    waiting = list(move_records.moves_into(view, path))
    if (entry := view.entry(to_key(path))) is not None:
        created = visible_versions(entry).winner.created
        waiting += filter(None, [move_records.moved_from(view, path, created)])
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
