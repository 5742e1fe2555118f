"""Answers where a file or directory was, for its history, the trash, restores and timelines.

The answers come from the move records (`storage.tree.move_records`, `storage.tree.items`). A past
state is visible only to a caller who could read it at the path where it was.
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
from aeorsync.storage.tree import items, move_records
from aeorsync.storage.tree.directory_moves import DirectoryMoves
from aeorsync.storage.tree.items import Reference
from aeorsync.storage.tree.move_records import Move
from aeorsync.storage.tree.snapshot_records import RESOLVED
from aeorsync.storage.tree.views import View

_MAX_MOVES: Final = 32


class Whereabouts:
    """The moves in one view, as one caller may know them. Blocking and not thread-safe."""

    def __init__(self, view: View, access: Access) -> None:
        self.view = view
        self.access = access
        self._records = view.tombstone_finder()
        self._cached_entry = lru_cache(256)(view.entry)
        self._was_left = lru_cache(256)(partial(move_records.has_departure, view))
        shares = (share for part in access.alternatives for share in part.former_shares)
        stays = (stay for _, former in shares for stay in former)
        self._share_changes = sorted(time for _, *times in stays for time in times)
        self._access_by_period: dict[int, Access] = {}

    @cached_property
    def directories(self) -> DirectoryMoves:
        """The moves of all directories, readable or not."""
        return DirectoryMoves(self.view)

    def entry(self, key: bytes) -> Entry | None:
        """Return the entry at a key. Neighbors share the records of their ancestors."""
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
        data = None if key is None else self._records.get(key)
        if key is not None and data is not None:
            return move_records.parse_forwarding(key, data)
        return None

    def move_of(self, path: TreePath, tombstone: Version) -> Move | None:
        """Return the move that left a tombstone, readable or not; None for a deletion."""
        move = self.departure(path, tombstone.created)
        if move is not None and move.stamp > tombstone.stamp:
            return move
        # Older nodes write no forwarding records, and a save writes that of a copy.
        key = move_records.record_key(path, move_records.TO)
        if not ((key and self._records.get(key)) or self._was_left(parent(path))):
            return None
        move = move_records.moved_to(self, path)
        return move if move is not None and move.source_created == tombstone.created else None

    def may_follow(self, move: Move) -> bool:
        """Whether the caller may know the target of a move."""
        return self.access.may_read(move.target) or self.could_read(
            move.target, move.when_ms, None
        )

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
        move = move_records.moved_from(self, path, created, before)
        if move is not None or not move_records.has_arrival_since(self, path, before):
            return move
        # The record was overwritten, as when logs are rotated. Its source is usually nearby.
        for folder in (parent(path), ROOT):
            records = from_key((RESOLVED + to_key(folder)).rstrip(b"\0"))
            for key, data in self.view.tombstones(records, system=True):
                move = move_records.parse_forwarding(key, data) if path.encode() in data else None
                if move and (move.target, move.target_created) == (path, created):
                    return move if move.stamp < before else None
        return None
