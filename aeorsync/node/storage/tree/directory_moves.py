"""Indexes the moves of directories, which take the past of their contents with them.

Deletions and past versions stay under the path at which they were written. The forwarding records
(`storage.tree.items`) of the directories above that path tell where they belong now. A tree node
never changes, so the records below it are cached by its id.
"""

from bisect import bisect_left
from collections.abc import Iterator
from functools import cache, partial
from operator import attrgetter
from typing import Final

from msgspec.structs import replace

from aeorsync.core.dicts import group_pairs
from aeorsync.core.paths import TreePath, ancestors, is_inside, name, parent, to_key
from aeorsync.core.tree.nodes import child_id
from aeorsync.core.versions import Version
from aeorsync.node.storage.tree.move_records import Move, parse_forwarding, winning_version
from aeorsync.node.storage.tree.snapshot_records import RESOLVED
from aeorsync.node.storage.tree.views import View

_RECORDS_END: Final = RESOLVED[:-1] + b"\1"  # follows all keys that start with `RESOLVED`
_stamp_of: Final = attrgetter("stamp")


def rebase(path: TreePath, old: TreePath, new: TreePath) -> TreePath:
    """Return the path that an entry at or below ``old`` has at or below ``new``."""
    return TreePath(new + path[len(old) :])


class DirectoryMoves:
    """The recorded directory moves of one view. Blocking."""

    def __init__(self, view: View) -> None:
        self._last_identity_at = cache(partial(_last_identity, view))
        self._moves = sorted(_moves_below(view, view.head.tombstone_root), key=_stamp_of)
        self._by_source = group_pairs((move.source, move) for move in self._moves)

    def carry(self, path: TreePath, version: Version) -> Iterator[Move]:
        """Yield the moves that a past version has made with its directories, oldest first."""
        stamp = version.stamp
        when_ms = version.updated
        while True:
            move = self._next_move_above(path, stamp, when_ms)
            if move is None:
                return
            target = rebase(path, move.source, move.target)
            yield replace(
                move,
                source=path,
                target=target,
                source_created=version.created,
                target_created=version.created,
            )
            path = target
            stamp = move.stamp
            when_ms = max(move.when_ms, move.target_created)

    def _next_move_above(self, path: TreePath, stamp: int, when_ms: int) -> Move | None:
        """Return the first move after a stamp of a directory that contained a path at a time."""
        if not self._moves or self._moves[-1].stamp <= stamp:
            return None  # no directory at all has moved since
        later_moves = (
            move
            for directory in ancestors(path)
            for move in self._by_source.get(directory, ())
            if move.stamp > stamp and self._was_at_source(move, when_ms)
        )
        return min(later_moves, key=_stamp_of, default=None)

    def _was_at_source(self, move: Move, when_ms: int) -> bool:
        """Whether the moved directory, and not another one, had the move's source at a time."""
        # An identity is the time at which its directory was created.
        existed_then = move.source_created <= when_ms
        # A restore records the move of a deleted directory, whose name may have been reused.
        last_created = self._last_identity_at(move.source)
        has_successor = last_created > move.source_created
        had_successor_then = has_successor and last_created < when_ms
        return existed_then and not had_successor_then

    def sources(self, path: TreePath, *, inside: bool = True) -> set[TreePath]:
        """Return the paths from which moves may have carried anything to a path.

        With ``inside``, also those from which anything may have been carried to a path below it.
        """
        sources: set[TreePath] = set()
        enclosing = set(ancestors(path))  # the directories above `path` or above any source
        # Going back in time, each source that is found may itself be the target of an older move.
        for move in reversed(self._moves):
            if inside and _is_inside_path_or_sources(move.target, path, sources):
                new_sources = [move.source]
            elif move.target in enclosing:
                carried = (known for known in (path, *sources) if is_inside(known, move.target))
                new_sources = [rebase(known, move.target, move.source) for known in carried]
            else:
                continue
            for source in new_sources:
                sources.add(source)
                enclosing.update(ancestors(source))
        return sources


def _is_inside_path_or_sources(target: TreePath, path: TreePath, sources: set[TreePath]) -> bool:
    return is_inside(target, path) or not sources.isdisjoint((target, *ancestors(target)))


def _last_identity(view: View, path: TreePath) -> int:
    """Return the identity of the live or deleted item at a path, or 0 if it has no entry."""
    last = winning_version(view, to_key(path))
    return 0 if last is None else last.created


def _moves_below(view: View, node_id: bytes) -> tuple[Move, ...]:
    """Return the directory moves that are recorded below a node of the tombstone tree."""
    cached = view.cache.directory_moves
    if (known := cached.get(node_id)) is not None:
        return known
    node = view.cache.read_uncached(node_id)
    first = bisect_left(node.keys, RESOLVED)
    last = bisect_left(node.keys, _RECORDS_END)
    if node.level:
        children = map(child_id, node.values[first : last + 1])
        moves = [move for child in children for move in _moves_below(view, child)]
    else:
        records = map(
            parse_forwarding, node.keys[first:last], node.values[first:last], strict=False
        )
        moves = [move for move in records if move is not None and not move.is_file]
    outermost = tuple(_without_carried(moves))
    cached[node_id] = outermost
    return outermost


def _without_carried(moves: list[Move]) -> Iterator[Move]:
    """Omit the directories that only moved along with one above them."""
    recorded = {(move.source, move.target, move.when_ms) for move in moves}

    def has_moved_with_ancestor(move: Move) -> bool:
        source = move.source
        target = move.target
        # A directory that is carried keeps its name, and so do those between it and the moved one.
        while source != target and name(source) == name(target):
            source = parent(source)
            target = parent(target)
            if (source, target, move.when_ms) in recorded:
                return True
        return False

    return (move for move in moves if not has_moved_with_ancestor(move))
