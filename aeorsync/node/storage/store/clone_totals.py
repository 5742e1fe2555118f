"""Counts, for each pack, the bytes in its clone records and the bytes that clones have replaced.

The counts are local records. They change in the transactions that change the index.
"""

import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Final

import msgspec
from msgspec.structs import replace

from aeorsync.node.storage.store.database import Database
from aeorsync.node.storage.store.local_records import LocalRecordStore, msgpack_encoding
from aeorsync.node.storage.store.packs import AppendedClone, Packs
from aeorsync.node.storage.store.tables import write_local_record

_SPACE: Final = "packs"
_PREFIX: Final = "clones "


class PackTotals(msgspec.Struct, frozen=True, array_like=True):
    """The counts of one pack, in bytes."""

    cloned: int = 0  # the chunks in its clone records, whether in use or not
    padding: int = 0  # see `AppendedClone`; this is not garbage
    end: int = 0  # the offset at which its last clone record ends
    replaced: int = 0  # its chunks that clones replaced since compaction last considered it


_ENCODING: Final = msgpack_encoding(PackTotals)


class CloneTotals:
    """The counts of all packs of a store. Thread-safe; reading them never blocks."""

    def __init__(self, store: LocalRecordStore, database: Database, packs: Packs) -> None:
        self._store = store
        self._database = database
        # Replaced as a whole, so that readers need no lock.
        self._by_pack = {
            int(name.removeprefix(_PREFIX)): _ENCODING.decode(value)
            for name, value in store.list_records(_SPACE).items()
            if name.startswith(_PREFIX)
        }
        end = self.of_pack(packs.newest).end
        if end and packs.sizes().get(packs.newest, 0) < end:
            packs.seal(packs.newest)  # appending would hide that it was truncated

    def of_pack(self, number: int) -> PackTotals:
        """Return the counts of one pack."""
        return self._by_pack.get(number) or PackTotals()

    def cloned_bytes(self) -> int:
        """Return the size of the chunks in all clone records."""
        return sum(totals.cloned for totals in self._by_pack.values())

    def replaced_bytes(self) -> dict[int, int]:
        """Return `PackTotals.replaced` for the packs that have any."""
        return {number: one.replaced for number, one in self._by_pack.items() if one.replaced}

    @contextmanager
    def transaction(
        self, clones: Iterable[AppendedClone], replaced: Mapping[int, int] | None = None
    ) -> Iterator[sqlite3.Connection]:
        """Open a transaction that also counts new records, and adds to `PackTotals.replaced`."""
        with self._database.write_lock:
            changed: dict[int, PackTotals] = {}
            for number, size in (replaced or {}).items():
                old = self.of_pack(number)
                if old.replaced + size >= 0:  # otherwise the pack has been removed
                    changed[number] = replace(old, replaced=old.replaced + size)
            for clone in clones:
                first, last = clone.chunks[0][1], clone.chunks[-1][1]
                old, end = changed.get(last.pack) or self.of_pack(last.pack), last.at + last.stored
                changed[last.pack] = replace(
                    old,
                    cloned=old.cloned + end - first.at,
                    padding=old.padding + clone.padding,
                    end=max(old.end, end),
                )
            with self._database.transaction() as db:
                for number, totals in changed.items():
                    write_local_record(db, _SPACE, f"{_PREFIX}{number}", _ENCODING.encode(totals))
                yield db
            self._by_pack = self._by_pack | changed

    def remove(self, number: int) -> None:
        """Remove the counts of a pack that is about to be removed. Durable on return."""
        with self._database.write_lock:
            if number in self._by_pack:
                self._store.set_record(_SPACE, f"{_PREFIX}{number}", None)
                self._by_pack = {n: totals for n, totals in self._by_pack.items() if n != number}
