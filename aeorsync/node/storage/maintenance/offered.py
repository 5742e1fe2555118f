"""Stores which versions each peer has offered, if a folder limits its copies.

A cycle with a filter passes on no knowledge (`core.replication.knowledge`). A node therefore also
*offers* a version vector that is complete only for the folders with limited copies: the node has
every change to them that the vector covers. That suffices to free content
(`storage.maintenance.awaited_history`), not to drop tombstones.

After a complete cycle, the receiver has each offered version unless a filter hid it. It passes the
offer on only if no filter could hide any part of those folders.
"""

from functools import reduce
from typing import Final

import msgspec

from aeorsync.core.replication.knowledge import Knowledge, merge_knowledge, to_vector
from aeorsync.core.start_times import start_time_from_excludes
from aeorsync.core.versions import Vector
from aeorsync.core.write_permissions import Filters, passes_whole_folder
from aeorsync.node.storage.records.placement import EVERYWHERE
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.local_records import LocalRecordMap, msgpack_encoding


class PeerOffer(msgspec.Struct, frozen=True):
    """The versions that one peer has offered, and the filters that applied to them."""

    versions: dict[int, int]
    filters: tuple[Filters, ...]

    def covers_folder(self, folder: str) -> bool:
        """Whether the filters certainly hid nothing in a folder."""
        return all(
            passes_whole_folder((paths, excludes), folder)
            and start_time_from_excludes(excludes or ()) is None
            for paths, excludes in self.filters
        )


_OFFERS: Final = LocalRecordMap("offers", msgpack_encoding(PeerOffer))
"""The last offer of each peer, by its node id."""


def record_offer(repository: Repository, node_id: int, offered: Vector, *filters: Filters) -> None:
    """Record a peer's `offered_vector` after a complete cycle; durable on return."""
    record, offer = _OFFERS.at(str(node_id)), PeerOffer(dict(offered), filters)
    if offer != record.read(repository):
        record.write(repository, offer)


def read_offers(repository: Repository) -> dict[int, PeerOffer]:
    """Return the last offer of each peer, by its node id. Blocking."""
    return {int(name): offer for name, offer in _OFFERS.all(repository).items()}


def read_limited_knowledge(repository: Repository) -> Knowledge:
    """Return this node's knowledge for the folders with limited copies. Blocking.

    Call it before opening a view, so that the view contains all that it covers.
    """
    folders = [one for one, rule in repository.placement.rules().items() if rule != EVERYWHERE]
    complete = (
        offer.versions
        for offer in read_offers(repository).values()
        if all(map(offer.covers_folder, folders))
    )
    return reduce(merge_knowledge, complete, repository.known_versions())


def offered_vector(repository: Repository) -> Vector | None:
    """Return `read_limited_knowledge` for a peer, or None if no limit needs it. Blocking."""
    if not repository.placement.was_ever_limited:
        return None
    return to_vector(read_limited_knowledge(repository))
