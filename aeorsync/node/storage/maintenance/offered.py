"""Stores which versions this node was offered, if a folder limits its copies.

A cycle with a filter passes on no knowledge (`core.replication.knowledge`). It does show that the
node was *offered* the versions that the peer was offered: it has received them, unless a filter
hides them. That cannot rule out a resurrection, but is enough to release old content
(`storage.maintenance.awaited_history`).
"""

from collections.abc import Collection
from functools import reduce
from typing import Final

from aeorsync.core.replication.knowledge import (
    Knowledge,
    common_knowledge,
    is_subset,
    merge_knowledge,
    to_vector,
)
from aeorsync.core.versions import Vector
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.base import MAINTENANCE_NOTES
from aeorsync.node.storage.store.local_records import (
    LocalRecord,
    LocalRecordMap,
    msgpack_encoding,
)

_OFFERS: Final = LocalRecordMap("offered", msgpack_encoding(dict[int, int]))
"""The versions that each peer has offered, by its node id."""
_OFFERED_BY_ALL: Final = LocalRecord(
    MAINTENANCE_NOTES, "offered", msgpack_encoding(dict[int, int])
)


def record_offer(repository: Repository, node_id: int, offered: Vector) -> None:
    """Record a peer's `offered_vector` after a complete cycle; durable on return."""
    record, theirs = _OFFERS.at(str(node_id)), dict(offered)
    before = record.read(repository) or {}
    if not is_subset(theirs, before):
        record.write(repository, merge_knowledge(before, theirs))


def offered_vector(repository: Repository) -> Vector | None:
    """Return the versions that any peer has offered, or None if no limit needs them. Blocking.

    Call it before opening the view from which the peer is served.
    """
    if not repository.placement.was_ever_limited:
        return None
    offers = _OFFERS.all(repository).values()
    return to_vector(reduce(merge_knowledge, offers, repository.known_versions()))


def list_offering_nodes(repository: Repository) -> set[int]:
    """Return the peers that have made an offer. Blocking."""
    return {int(name) for name in _OFFERS.all(repository)}


def update_offered_by_all(repository: Repository, sources: Collection[int]) -> None:
    """Record the versions that each of the peers in ``sources`` has offered. Blocking.

    One peer's offer is not enough, because its filter may hide a path that another peer passes.
    Without ``sources``, the node relies on those that push to it.
    """
    offers = _OFFERS.all(repository)
    if sources:
        offered = reduce(common_knowledge, (offers.get(str(node), {}) for node in sources))
    else:
        offered = reduce(merge_knowledge, offers.values(), {})
    before = _OFFERED_BY_ALL.read(repository) or {}
    if not is_subset(offered, merge_knowledge(before, repository.known_versions())):
        _OFFERED_BY_ALL.write(repository, merge_knowledge(before, offered))


def read_offered_by_all(repository: Repository, known: Knowledge) -> Knowledge:
    """Return the versions that this node knows, or that all its sources have offered. Blocking."""
    return merge_knowledge(_OFFERED_BY_ALL.read(repository) or {}, known)
