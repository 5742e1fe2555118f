"""The interface that `storage.transfer.moving` uses to move all data to another store.

No node may use the wrong one of the two stores, so local records track their state:

    ("move", "from")      a node's data is being moved here and is not complete yet
    ("move", "to")        the data was moved away; for a data folder, see `DataFolder.mark_moved`
    ("move", "arrived")   the head with which the data arrived
"""

from typing import Final, Protocol

import msgspec

from aeorsync.errors import CorruptError
from aeorsync.node.storage.store.base import Head, Store
from aeorsync.node.storage.store.local_records import (
    TEXT,
    LocalRecord,
    LocalRecordStore,
    msgpack_encoding,
)

MOVE: Final = "move"
MOVING_FROM: Final = LocalRecord(MOVE, "from", TEXT)
MOVED_TO: Final = LocalRecord(MOVE, "to", TEXT)
ARRIVED: Final = LocalRecord(MOVE, "arrived", msgpack_encoding(Head))
BACKUP_GUARD: Final = "the folder that aeorsync backup restore makes from this backup"
"""`MOVED_TO` of a backup. It identifies a backup whose marker file is lost."""


class MovableStoreState(msgspec.Struct, frozen=True):
    """The contents of a store other than chunks, tree nodes, the feed and former roots."""

    head: Head
    epochs: list[tuple[int, int]]  # see `Store.epochs`
    kept: int  # dropped tree nodes born up to this seq are retained; -1 for none
    conflicts: list[bytes]
    # Local records by space and name, without those that are about the store itself.
    notes: dict[tuple[str, str], bytes]
    responses: dict[bytes, bytes]  # stored responses by name, oldest first


class MovableStore(Store, Protocol):
    """A store whose data can be moved. Every store implements this protocol."""

    def other_process_urls(self) -> list[str]:
        """Return the URLs of the other processes that use it now."""

    def nodes(self, after: bytes, limit: int) -> dict[bytes, bytes]:
        """Return held tree nodes by ascending id, greater than ``after``; unchecked."""

    def metadata(self) -> MovableStoreState:
        """Return everything except chunks, tree nodes, the feed and former roots."""

    def replace_metadata(self, metadata: MovableStoreState) -> None:
        """Atomically replace the head and its related metadata. Durable on return.

        The feed is empty afterward and continues after the head. The caller must have stored the
        chunks and tree nodes.
        """


def reject_moved_store(store: LocalRecordStore) -> None:
    """Reject a store whose data was moved away or has not fully arrived."""
    location = MOVED_TO.read(store)
    if location not in {None, BACKUP_GUARD}:
        raise CorruptError(f"the data of this node was moved to {location}; start it there")
    location = MOVING_FROM.read(store)
    if location is not None:
        raise CorruptError(
            f"not all data of this node has arrived here from {location}: run the same aeorsync "
            "move again to finish the move, or the backup command that began it"
        )
