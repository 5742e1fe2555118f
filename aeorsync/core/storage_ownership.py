"""Decides whether stored data may be treated as lost or as garbage.

Missing data does not prove that it was removed. A proxy may respond in place of a bucket, a disk
may be unmounted, or a copy of the database may run elsewhere. The decision depends on who owns the
storage location:

    storage is             unreferenced data    data reported as missing or damaged
    ----------             -----------------    -----------------------------------
    ours alone             is garbage           is lost: it is removed from the index and may be
                                                received again
    shared with a copy     is retained          is lost
    foreign, or does       is retained          is unseen: nothing is changed
    not respond

Data written to foreign storage does not count as stored. A bucket server that was started without
its disk accepts every write, and shows none of them once the disk is back (`retains_writes`).

Only the storage itself can report data as missing. A missing response, or a response from an
intermediary, raises an error before this module is consulted (`storage.shared.bucket`,
`storage.store.packs`).

`is_garbage` is called by each garbage collection (`Store.removal_blocker`) and before a pack is
removed from a bucket. `is_lost` is called whenever a read, an upload, a check or a pack rewrite
finds data that does not match the index (in each store). One step needs neither,
because it is reversible: at startup, a node omits data that its packs do not contain
(`storage.store.startup_checks`).

A storage location is identified by its marks: names that only one history of one database has
written there (`determine_ownership`). A copy of a database has all marks that were written before
the copy was made, and none of the later marks.
"""

from collections.abc import Collection
from enum import Enum, auto


class StorageOwnership(Enum):
    """The ownership of a storage location."""

    OURS = auto()
    COPIED = auto()
    """Another copy of this database uses it as well."""
    FOREIGN = auto()
    UNKNOWN = auto()
    """The storage does not respond."""


def is_garbage(ownership: StorageOwnership) -> bool:
    """Whether data that this database does not reference may be removed."""
    return ownership is StorageOwnership.OURS


def is_lost(ownership: StorageOwnership) -> bool:
    """Whether data that the storage reports as missing or damaged counts as lost."""
    return ownership in {StorageOwnership.OURS, StorageOwnership.COPIED}


def retains_writes(ownership: StorageOwnership) -> bool:
    """Whether data that the storage has just accepted will be found there later."""
    return ownership in {StorageOwnership.OURS, StorageOwnership.COPIED}


def determine_ownership(
    marks: Collection[str], known: Collection[str], *, is_named: bool
) -> StorageOwnership:
    """Return the ownership of a storage location.

    ``marks`` are the marks found in the storage. ``known`` are the marks that this database has
    written. ``is_named`` is true if the storage names this node.
    """
    if not is_named:
        return StorageOwnership.FOREIGN
    return StorageOwnership.OURS if set(marks) <= set(known) else StorageOwnership.COPIED
