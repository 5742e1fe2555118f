"""Lists the deleted entries of a folder. The trash moves with its folder.

A tombstone stays where it was written, and is listed at the path that its directory has now. The
caller must be able to read both paths. If a new folder has reused the old path, the deletion is
among the replaced versions there.

A deletion is *carried* if a directory above it was moved later. A tombstone that a move of the
entry itself has left is not carried: it stays at its path, and has `Deletion.moved_to`.
"""

import heapq
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator
from itertools import chain, groupby, zip_longest
from posixpath import commonpath
from typing import NamedTuple

from msgspec.structs import replace

from aeorsync.core import paths
from aeorsync.core.auth.access import Access, Op
from aeorsync.core.auth.former_paths import may_read_subtree
from aeorsync.core.deletion_series import series_start
from aeorsync.core.merge import decode_winner
from aeorsync.core.paths import (
    TreePath,
    ancestors,
    fold_case,
    from_key,
    is_inside,
    parent,
    parent_key,
    to_key,
)
from aeorsync.core.private.layout import SEALED_TYPE
from aeorsync.core.tree.nodes import child_id
from aeorsync.core.versions import Version
from aeorsync.errors import ConflictError, NotFoundError
from aeorsync.node.storage.changes import file_identity, operations
from aeorsync.node.storage.changes.permissions import is_path_occupied
from aeorsync.node.storage.commit import replaced_versions
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.commit.path_state import state_of
from aeorsync.node.storage.commit.resolved_conflicts import find_resolved_conflict
from aeorsync.node.storage.snapshots.whereabouts import Whereabouts
from aeorsync.node.storage.tree.move_records import Move, winning_version
from aeorsync.node.storage.tree.snapshot_records import REPLACED
from aeorsync.node.storage.tree.views import View, key_ranges_in_folder


class Deletion(NamedTuple):
    """An entry of the trash."""

    path: TreePath  # where it is listed and restored
    version: Version
    source: TreePath  # where it was deleted
    moved_to: TreePath | None = None  # its new path, if it was only moved
    moves: tuple[Move, ...] = ()  # the moves from `source` to `path`


class Trash:
    """The deletions in one caller's history. Blocking and not thread-safe.

    Only `readable` checks that the caller may read their paths, since a restore needs less.
    """

    def __init__(
        self, whereabouts: Whereabouts, name: str = "", check: Callable[[], object] = lambda: None
    ) -> None:
        """Include only the entries whose folded names contain ``name``.

        ``check`` is called periodically and may raise an exception to cancel the work.
        """
        self._check_cancelled = check
        self._whereabouts = whereabouts
        self._view = whereabouts.view
        self._access = whereabouts.access
        self._name = name

    def readable(
        self, path: TreePath, after: bytes = b"", *, with_moves: bool
    ) -> Iterator[Deletion]:
        """Yield the readable deletions at and below a path, in tree order, after a key.

        ``with_moves`` includes the tombstones of entries that were only moved away.
        """
        deletions = self._list(path, after, with_moves=with_moves)
        return (deletion for deletion in deletions if self._access.may_read(deletion.path))

    def at(self, path: TreePath) -> Deletion | None:
        """Return the deletion that is listed at a path."""
        candidates = list(self._at_current_paths(self._tombstone_at(path)))
        for source in self._whereabouts.directories.sources(path, inside=False):
            candidates += self._only_carried(self._tombstone_at(source))
            replaced = replaced_versions.list_replaced_versions(self._view, source)
            candidates += self._only_carried(
                self._deletion(source, version) for version, _ in replaced if version.deleted
            )
        here = (deletion for deletion in candidates if deletion.path == path)
        return max(here, key=_recency, default=None)

    def restorable_at(self, path: TreePath) -> Deletion | None:
        """Like `at`, but also accept the old path of a file whose old directory is vacant.

        Raises `NotFoundError`, with the path at which it is listed, for any other old path, and
        `ConflictError` for an entry that has moved with a folder whose name was then reused.
        """
        deletion = self.at(path)
        if deletion is None:  # the path's tombstone may be listed at another path
            deletion = next(self._at_current_paths(self._tombstone_at(path)), None)
        if deletion is None:
            return None
        is_reused = self._is_folder_name_reused(deletion)
        if deletion.moved_to and is_reused:
            raise ConflictError(f"{path} was moved to {deletion.moved_to}; nothing was changed")
        if deletion.path == path:
            return deletion
        is_directory = deletion.version.is_folder
        if is_directory or is_reused or self._view.is_folder(parent(path)):
            raise NotFoundError(
                f"{path} was deleted before its folder was moved; nothing was changed. "
                f"Restore {deletion.path} instead"
            )
        return Deletion(path, deletion.version, path)

    def moves_to(self, path: TreePath) -> list[Move]:
        """Return the moves of the live or deleted item at a path, newest first."""
        last = winning_version(self._view, to_key(path))
        is_live = last is not None and not last.deleted
        deletion = None if is_live else self.at(path)
        if deletion is not None:
            earlier = self._whereabouts.earlier_moves(deletion.source, deletion.version.created)
            return [*reversed(deletion.moves), *earlier]
        if last is None or last.is_purge:
            return []
        return list(self._whereabouts.earlier_moves(path, last.created))

    def deleted_together(self, path: TreePath) -> list[Deletion]:
        """Return the latest series of deletions at and below a path (`core.deletion_series`).

        For an existing folder, these are the entries that were deleted with its predecessor. A
        restored folder has none, because it keeps its original creation time. Moved entries count
        only if the folder itself was moved.
        """
        visible = self._view.visible_at(path)
        deletions = list(self._list(path, with_moves=visible is None))
        if visible is not None:
            deletions = [
                deletion
                for deletion in deletions
                if deletion.version.updated < visible.winner.created and not deletion.moves
            ]
        if not deletions:
            return []
        # Moved entries count for the length of the series, even if they are not returned.
        times = [deletion.version.updated for deletion in deletions]
        top = deletions[0]  # in tree order, the path's own deletion comes first
        if top.path == path:
            end_ms = top.version.updated
            if not top.moved_to:
                deletions = [deletion for deletion in deletions if not deletion.moved_to]
        else:
            end_ms = max(times)
        start_ms = series_start(end_ms, times)
        return [one for one in deletions if start_ms <= one.version.updated <= end_ms]

    def carried_into(self, path: TreePath) -> Iterator[Deletion]:
        """Yield the deletions that moves of directories have brought to or below a path."""
        sources = self._whereabouts.directories.sources(path)
        for source in sources:
            if not sources.isdisjoint(ancestors(source)):
                continue  # the scan of another source includes this one
            for key in (to_key(source), REPLACED + to_key(source)):
                after_subtree = key + b"\1"  # the keys below it continue with a zero byte
                tombstones = self._scan(key, after_subtree, with_moves=False)
                for deletion in self._only_carried(tombstones):
                    if is_inside(deletion.path, path):
                        yield deletion

    def _is_folder_name_reused(self, deletion: Deletion) -> bool:
        """Whether an entry's folder was moved, and a newer folder contains its old path."""
        above = filter(None, map(self._view.visible_at, ancestors(deletion.source)))
        if not any(folder.winner.created >= deletion.version.updated for folder in above):
            return False
        moves = self._whereabouts.directories.carry(deletion.source, deletion.version)
        return next(moves, None) is not None

    def _list(self, path: TreePath, after: bytes = b"", *, with_moves: bool) -> Iterator[Deletion]:
        """Like `readable`, but include the paths that the caller may not read."""
        ranges = key_ranges_in_folder(path, after, system=False)
        if to_key(path) > after:
            ranges.insert(0, _range_of_only(path))
        written_here = chain.from_iterable(
            self._scan(start, stop, with_moves=with_moves) for start, stop in ranges
        )
        still_here = (one for one in self._at_current_paths(written_here) if not one.moves)
        carried_here = (one for one in self.carried_into(path) if _key(one) > after)
        in_tree_order = heapq.merge(still_here, sorted(carried_here, key=_key), key=_key)
        for _, same_path in groupby(in_tree_order, _key):
            deletion = max(same_path, key=_recency)
            if with_moves or deletion.moved_to is None:
                yield deletion

    def _only_carried(self, deletions: Iterable[Deletion]) -> Iterator[Deletion]:
        """Yield only the carried deletions, at the paths where they belong now."""
        unmoved = (deletion for deletion in deletions if deletion.moved_to is None)
        return (deletion for deletion in self._at_current_paths(unmoved) if deletion.moves)

    def _at_current_paths(self, deletions: Iterable[Deletion]) -> Iterator[Deletion]:
        """Yield the deletions in the caller's history, at the paths where they belong now."""
        for deletion in deletions:
            source = deletion.source
            version = deletion.version
            if version.is_purge:
                continue
            moves = [] if deletion.moved_to else self._readable_carries(source, version)
            if not moves:
                if self._access.history_includes(source, version.updated, version.created):
                    yield deletion
            elif not self._is_superseded_on_the_way(moves):
                yield Deletion(moves[-1].target, version, source, moves=tuple(moves))

    def _readable_carries(self, source: TreePath, version: Version) -> list[Move]:
        """Return the moves that carried a deletion, up to the last target that may be read."""
        moves = list(self._whereabouts.directories.carry(source, version))
        while moves and not self._access.may_read(moves[-1].target):
            moves.pop()
        if moves and self._whereabouts.could_read(source, version.updated, version.created):
            return moves
        return []

    def _is_superseded_on_the_way(self, moves: list[Move]) -> bool:
        """Whether another entry has taken any of the paths to which a deletion was carried."""
        pairs = zip_longest(moves, moves[1:])
        return any(self._is_superseded(move, following) for move, following in pairs)

    def _is_superseded(self, move: Move, following: Move | None) -> bool:
        """Whether another entry took a move's target after it, and before any ``following``."""
        other = winning_version(self._view, to_key(move.target))
        if other is None:
            return False
        if following is None:
            return not other.deleted or other.stamp > move.stamp
        return move.stamp < other.stamp < following.stamp

    def _tombstone_at(self, path: TreePath) -> Iterator[Deletion]:
        """Yield the deletion that was written at a path, if there is one."""
        start, stop = _range_of_only(path)
        return self._scan(start, stop, with_moves=True)

    def _deletion(self, path: TreePath, version: Version) -> Deletion:
        """Return a tombstone as a deletion, with the target of its move if that may be known."""
        move = self._whereabouts.move_of(path, version)
        if move is None or not self._whereabouts.may_follow(move):
            return Deletion(path, version, source=path)
        return Deletion(path, version, source=path, moved_to=move.target)

    def _scan(self, start: bytes, stop: bytes | None, *, with_moves: bool) -> Iterator[Deletion]:
        """Yield the tombstones in a key range, at the paths where they were written.

        Without ``with_moves``, subtrees that hold only moves are skipped to save time. Other moves
        are still yielded.
        """
        return self._scan_node(self._view.head.tombstone_root, start, stop, with_moves=with_moves)

    def _scan_node(
        self, node_id: bytes, start: bytes, stop: bytes | None, *, with_moves: bool
    ) -> Iterator[Deletion]:
        self._check_cancelled()
        node = self._view.cache.read(node_id)
        first = bisect_left(node.keys, start)
        last = len(node.keys) if stop is None else bisect_left(node.keys, stop)
        if node.level == 0:
            for key, data in zip(node.keys[first:last], node.values[first:last], strict=True):
                tombstone = _parse(key, data, self._name)
                if tombstone is not None and self._concerns_caller(*tombstone):
                    yield self._deletion(*tombstone)
            return
        for index, ref in enumerate(node.values[first : last + 1], first):
            child = child_id(ref)
            # The first and the last child may also have keys outside the range.
            is_wholly_in_range = first < index < last
            if not with_moves and is_wholly_in_range and self._has_only_readable_moves(child):
                continue
            yield from self._scan_node(child, start, stop, with_moves=with_moves)

    def _concerns_caller(self, path: TreePath, tombstone: Version) -> bool:
        """Whether the caller may read or recreate a path, or could read it when it was deleted."""
        if self._access.may_read(path) or self._access.may(path, Op.CREATE):
            return True
        return self._whereabouts.access_at(tombstone.updated).may_read(path)

    def _has_only_readable_moves(self, node_id: bytes) -> bool:
        """Whether all entries below a tree node were moved to where the caller can follow them."""
        destination = self._common_destination(node_id)
        if destination is None:
            return False
        folder, when_ms = destination
        return may_read_subtree(self._whereabouts.access_at(when_ms), folder)

    def _common_destination(self, node_id: bytes) -> tuple[TreePath, int] | None:
        """Return into which folder and by when all entries below a tree node were moved.

        Return None if any of them was not moved.
        """
        cache = self._view.cache.move_folders
        if (known := cache.get(node_id)) is not None:
            return known
        self._check_cancelled()
        node = self._view.cache.read(node_id)
        destinations = set()
        for key, value in node.pairs():
            if node.level:
                destination = self._common_destination(child_id(value))
            else:
                destination = self._destination_of_entry(key, value)
            if destination is None:
                return None
            destinations.add(destination)
        folders, times = zip(*destinations, strict=True)
        common = (TreePath(commonpath(folders)), max(times))
        cache[node_id] = common
        return common

    def _destination_of_entry(self, key: bytes, data: bytes) -> tuple[TreePath, int] | None:
        """Return into which folder and when an entry was moved, or None if it was not."""
        tombstone = _parse(key, data)
        if tombstone is None:
            return None
        move = self._whereabouts.move_of(*tombstone)
        return None if move is None else (parent(move.target), move.when_ms)


def is_current(draft: Draft, deletion: Deletion) -> bool:
    """Whether a deletion is still stored, and was not purged or superseded since it was listed."""
    key = to_key(deletion.source)
    if winning_version(draft, key) == deletion.version:
        return True
    # A carried deletion also counts if a new entry at its old path has made it a replaced version.
    record = winning_version(draft, replaced_versions.replaced_version_key(key, deletion.version))
    return bool(deletion.moves) and record is not None and not record.is_purge


def other_private_sides(view: View, deletion: Deletion) -> list[Version]:
    """Return the losing versions of a private file that was deleted while it was in conflict.

    They return with the file, because only the key's holder may discard a version there.
    """
    version = deletion.version
    if version.media_type != SEALED_TYPE:
        return []
    resolved = find_resolved_conflict(view, deletion.source, version.id)
    sides = [] if resolved is None else resolved.sides
    return [side for side in sides if side.is_live_file and side.content != version.content]


def restore_deletion(draft: Draft, deletion: Deletion, access: Access) -> Version:
    """Restore an entry at the path where the trash lists it."""
    path = deletion.path
    version = deletion.version
    if not deletion.moves:
        return operations.undelete(draft, path, access)
    if is_path_occupied(draft, path, access, version.kind):
        raise ConflictError(f"{path} exists; rename or delete it first")
    if not is_current(draft, deletion):
        raise operations.nothing_deleted_error(path)
    operations.make_folder(draft, parent(path))
    if path == deletion.source:  # its directory has returned
        return draft.write(path, state_of(version, deleted=False, base=b""))
    move = file_identity.plan_move(draft, deletion.source, version, path, may_save=False)
    state = state_of(version, deleted=False, base=b"", created=move.target_created)
    restored = draft.write(path, state)
    file_identity.record_moves(draft, [move])
    return restored


def _parse(key: bytes, data: bytes, name: str = "") -> tuple[TreePath, Version] | None:
    """Return the path and version of a tombstone or a replaced one, if its name matches."""
    is_replaced = key.startswith(REPLACED)
    if is_replaced and not key.endswith(replaced_versions.DELETED_MARK):
        return None
    path = from_key(parent_key(key[len(REPLACED) :]) if is_replaced else key)
    if name and name not in fold_case(paths.name(path)):
        return None
    if not is_replaced:
        return path, decode_winner(data)
    past = replaced_versions.parse(key, data)
    return None if past is None else (path, replace(past.version, deleted=True))


def _range_of_only(path: TreePath) -> tuple[bytes, bytes]:
    """Return the key range that includes a path, but nothing below it."""
    key = to_key(path)
    return key, key + b"\0"


def _key(deletion: Deletion) -> bytes:
    return to_key(deletion.path)


def _recency(deletion: Deletion) -> tuple[int, int]:
    """Rank the deletions at one path: the last to get there is listed."""
    deleted_stamp = deletion.version.stamp
    arrived_stamp = deletion.moves[-1].stamp if deletion.moves else deleted_stamp
    return arrived_stamp, deleted_stamp
