"""What a store offers to `storage.transfer.moving`, which takes all that is in it to another one.

Of the two stores, no node may use the wrong one. So local records say what became of them:

    ("move", "from")      the data of a node is being moved here, and is not complete yet
    ("move", "to")        the data was moved away; for a data folder, see `DataFolder.give_up`
    ("move", "arrived")   the head with which the data came here
"""

from typing import Final, Protocol

import msgspec

from aeorsync.errors import CorruptError
from aeorsync.storage.store.base import Head, Store
from aeorsync.storage.store.notes import TEXT, Note, packed

MOVE: Final = "move"
ARRIVING: Final = Note(MOVE, "from", TEXT)
GONE: Final = Note(MOVE, "to", TEXT)
ARRIVED: Final = Note(MOVE, "arrived", packed(Head))


class Metadata(msgspec.Struct, frozen=True):
    """All that a store holds beside chunks, tree nodes, feed and former roots."""

    head: Head
    epochs: list[tuple[int, int]]  # see `Store.epochs`
    kept: int  # dropped tree nodes that were born until then stay; -1 for none
    conflicts: list[bytes]
    # Local records by space and name, without those that are about the store itself.
    notes: dict[tuple[str, str], bytes]
    answers: dict[bytes, bytes]  # kept answers by name, oldest first


class Movable(Store, Protocol):
    """A store whose data can be moved; every implementation is one."""

    def others(self) -> list[str]:
        """Return the URLs of the other processes that use it now."""

    def nodes(self, after: bytes, limit: int) -> dict[bytes, bytes]:
        """Return held tree nodes by ascending id, greater than ``after``; unchecked."""

    def metadata(self) -> Metadata:
        """Return all but chunks, tree nodes, feed and former roots."""

    def take_over(self, metadata: Metadata) -> None:
        """Replace the head and everything that belongs to it; all or nothing, durable on return.

        The feed is empty afterwards, and goes on behind the head. The caller has put the chunks
        and tree nodes.
        """


def refuse_moved(store: Store) -> None:
    """Refuse a store that no node may use, because its data was moved or is not all there."""
    place = GONE.read(store)
    if place is not None:
        raise CorruptError(f"the data of this node was moved to {place}; start it there")
    place = ARRIVING.read(store)
    if place is not None:
        raise CorruptError(
            f"not all data of this node has arrived here from {place}: run the same"
            " aeorsync move again, which finishes that"
        )
