"""Gives each file and folder a number that it keeps when it is renamed or moved.

The number is a keyed hash of the item's first reference (`storage.tree.items`), found by following
its moves backward. The tree forgets a move after some time, so this node keeps a local record of
each move that a listing has used. Losing those records changes only the ids of moved items.
"""

from typing import Final

import msgspec
from blake3 import blake3

from aeorsync.core.paths import TreePath, ancestors
from aeorsync.core.times import NS_PER_MS
from aeorsync.node.api.state.node import Node
from aeorsync.node.storage.store.local_records import (
    LocalRecordMap,
    LocalRecordStore,
    msgpack_encoding,
)
from aeorsync.node.storage.tree import items, move_records
from aeorsync.node.storage.tree.items import Fate, Reference
from aeorsync.node.storage.tree.views import View

_ID_BITS: Final = 52
"""JavaScript and some of the apps hold an id in a floating-point number."""
_MAX_MOVES: Final = 32
_KEY_CONTEXT: Final = "aeorsync 2026 file ids v1"


class _Arrival(msgspec.Struct, frozen=True, array_like=True):
    """The move of an item to a path."""

    stamp: int
    when_ms: int
    source: str
    source_created: int
    created: int


ARRIVALS: Final = LocalRecordMap("file id moves", msgpack_encoding(tuple[_Arrival, ...]))


def forget_moves(store: LocalRecordStore) -> None:
    """Remove the records of moves, which name paths. Blocking."""
    for path in store.list_records(ARRIVALS.space):
        ARRIVALS.at(path).remove(store)


def format_id(file_id: int) -> str:
    """Return the long form of an id, ``oc:id``."""
    return f"{file_id:08d}ocaeorsync"


class FileIds:
    """The ids in one view of the tree. Blocking."""

    def __init__(self, node: Node, view: View) -> None:
        self._store, self.view = node.repository, view
        self._key = blake3(node.app_secret, derive_key_context=_KEY_CONTEXT).digest()
        # The moves to each path that the ids so far have depended on.
        self.arrivals: dict[TreePath, tuple[_Arrival, ...]] = {}

    def of(self, path: TreePath, created: int) -> int:
        """Return the id of the item that has an identity at a path."""
        own = Reference(path, created)
        first = self._first_reference(own)
        if items.moved_path(self.view, own) != path:
            first = Reference(path, -created)  # an edit that stayed behind; the id has moved on
        elif first != own:
            location = items.locate(self.view, first)
            if location.fate is Fate.LIVE and location.reference != own:
                first = own  # there are two items now, as after a restore
        digest = blake3(f"{first.created:x}{first.path}".encode(), key=self._key).digest(8)
        return int.from_bytes(digest) >> (64 - _ID_BITS) or 1

    def _first_reference(self, reference: Reference) -> Reference:
        (path, created), before = reference, 1 << 64
        for _ in range(_MAX_MOVES):
            candidates = [
                (arrival, at)
                for at in (path, *ancestors(path))
                for arrival in self._arrivals_at(at)
                if arrival.stamp < before
                if (arrival.created == created if at == path else created <= arrival.when_ms)
            ]
            if not candidates:
                break
            # An entry that got a new identity in the move of its folder has a record of its own.
            own = [pair for pair in candidates if pair[1] == path]
            arrival, at = max(candidates, key=lambda pair: pair[0].stamp)
            if own and own[-1][0].when_ms >= arrival.when_ms:
                arrival, at = own[-1]
            created = arrival.source_created if at == path else created
            path, before = TreePath(arrival.source + path[len(at) :]), arrival.stamp
        return Reference(path, created)

    def _arrivals_at(self, path: TreePath) -> tuple[_Arrival, ...]:
        """Return the known moves to a path, oldest first, and remember the one in the tree."""
        if path in self.arrivals:
            return self.arrivals[path]
        known = ARRIVALS.at(path).read(self._store) or ()
        key = move_records.record_key(path, move_records.FROM)
        record = move_records.winning_version(self.view, key)
        if record is not None and record.target.startswith("/"):
            created = record.mtime // NS_PER_MS
            arrival = _Arrival(
                record.stamp, record.updated, record.target, record.created, created
            )
            if arrival not in known:
                known = (*known[-_MAX_MOVES:], arrival)
                ARRIVALS.at(path).write(self._store, known)
        self.arrivals[path] = known
        return known
