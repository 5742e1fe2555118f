"""Answers where a file or directory was, for its history, the trash, restores and timelines.

The answers come from the move records (`storage.tree.move_records`, `storage.tree.items`). A past
state is visible only to a caller who could read it at the path where it was (rule *history follows
the reader*).
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator
from functools import cached_property, lru_cache, partial
from itertools import takewhile
from typing import Final

from aeorsync.core.auth.access import Access
from aeorsync.core.auth.former_paths import access_at
from aeorsync.core.hlc import MAX_STAMP
from aeorsync.core.paths import ROOT, TreePath, from_key, parent, to_key
from aeorsync.core.versions import Entry, Version
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.directory_moves import DirectoryMoves
from aeorsync.node.storage.tree.items import Reference
from aeorsync.node.storage.tree.move_records import Move
from aeorsync.node.storage.tree.snapshot_records import RESOLVED
from aeorsync.node.storage.tree.views import View

_MAX_MOVES: Final = 32


class Whereabouts:
    """The moves in one view, as one caller may know them. Blocking and not thread-safe."""

    def __init__(self, view: View, access: Access) -> None:
        self.view = view
        self.access = access
        self._tombstones = view.tombstone_finder()
        self._cached_entry = lru_cache(256)(view.entry)
        self._has_departure = lru_cache(256)(partial(move_records.has_departure, view))
        # The caller's shares stay in place between two of these times, so one access serves for
        # each such period.
        self._share_changes = _share_change_times(access)
        self._access_by_period: dict[int, Access] = {}

    @cached_property
    def directories(self) -> DirectoryMoves:
        """The moves of all directories, readable or not."""
        return DirectoryMoves(self.view)

    def entry(self, key: bytes) -> Entry | None:
        """Return the entry at a key. Cached, because siblings need the same ancestors' records."""
        return self._cached_entry(key)

    def access_at(self, when_ms: int) -> Access:
        """Return the caller's access to the states that ended at a time."""
        period = bisect_left(self._share_changes, when_ms)
        if period not in self._access_by_period:
            self._access_by_period[period] = access_at(self.access, when_ms)
        return self._access_by_period[period]

    def could_read(self, path: TreePath, until_ms: int, created: int | None) -> bool:
        """Whether the caller may see a state of an item that was at a path until a time."""
        return any(
            access.may_read(path) and access.history_includes(path, until_ms, created)
            for access in (self.access, self.access_at(until_ms))
        )

    def departure(self, path: TreePath, created: int) -> Move | None:
        """Return the last move of an item away from a path, readable or not."""
        key = items.forwarding_key(Reference(path, created))
        if key is None:
            return None
        data = self._tombstones.get(key)
        return None if data is None else move_records.parse_forwarding(key, data)

    def move_of(self, path: TreePath, tombstone: Version) -> Move | None:
        """Return the move that left a tombstone, readable or not; None for a deletion."""
        move = self.departure(path, tombstone.created)
        if move is not None and move.stamp > tombstone.stamp:
            return move
        # Older nodes wrote no forwarding records, and a save records its move as a copy. The move
        # record of the path, or of a directory above it, may still show the move.
        if not self._may_have_move_record(path):
            return None
        move = move_records.moved_to(self, path)
        return move if move is not None and move.source_created == tombstone.created else None

    def _may_have_move_record(self, path: TreePath) -> bool:
        """Whether a path or any ancestor has the record of a move away. A cheap first check."""
        key = move_records.record_key(path, move_records.TO)
        if key is not None and self._tombstones.get(key):
            return True
        return self._has_departure(parent(path))

    def may_follow(self, move: Move) -> bool:
        """Whether the caller may know the target of a move."""
        if self.access.may_read(move.target):
            return True
        return self.could_read(move.target, move.when_ms, created=None)

    def earlier_moves(self, path: TreePath, created: int) -> Iterator[Move]:
        """Yield the moves that brought an item to a path, newest first, readable or not."""
        before = MAX_STAMP
        for _ in range(_MAX_MOVES):
            move = self._arrival(path, created, before)
            if move is None:
                return
            yield move
            path = move.source
            created = move.source_created
            before = move.stamp

    def readable(self, moves: Iterable[Move]) -> list[Move]:
        """Return the moves, newest first, up to a source that the caller could not read."""

        def could_read_source(move: Move) -> bool:
            return self.could_read(move.source, self.left_ms(move), move.source_created)

        return list(takewhile(could_read_source, moves))

    def left_ms(self, move: Move) -> int:
        """Return when an item left the source of a move. It may have been deleted before it."""
        last = move_records.winning_version(self, to_key(move.source))
        if last is not None and last.deleted and last.created == move.source_created:
            return min(move.when_ms, last.updated)
        return move.when_ms

    def _arrival(self, path: TreePath, created: int, before: int) -> Move | None:
        """Return the move that brought an item to a path before a stamp, if there was one."""
        move = move_records.moved_from(self, path, created, before)
        if move is not None:
            return move
        if not move_records.has_arrival_since(self, path, before):
            return None
        # A later arrival has overwritten the path's record, as when logs are rotated.
        move = self._search_forwarding_records(Reference(path, created))
        return move if move is not None and move.stamp < before else None

    def _search_forwarding_records(self, target: Reference) -> Move | None:
        """Return a move that ended at a reference. The records are ordered only by source."""
        encoded_path = target.path.encode()
        for folder in (parent(target.path), ROOT):  # the source is usually in the same folder
            records = from_key((RESOLVED + to_key(folder)).rstrip(b"\0"))
            for key, data in self.view.tombstones(records, system=True):
                if encoded_path not in data:
                    continue  # much cheaper than decoding the record
                move = move_records.parse_forwarding(key, data)
                if move is not None and Reference(move.target, move.target_created) == target:
                    return move
        return None


def _share_change_times(access: Access) -> list[int]:
    """Return the sorted times at which a caller's shares came to or left their former paths."""
    times = []
    for alternative in access.alternatives:
        for _, former_paths in alternative.former_shares:
            for _, start_ms, end_ms in former_paths:
                times += [start_ms, end_ms]
    return sorted(times)
