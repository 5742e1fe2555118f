"""Builds the consistency guarantees of a standalone node."""

from collections.abc import Mapping

from aeorsync.cluster.acknowledgements.guarantees import (
    EVENTUAL,
    ConsistencyGuarantees,
    ConsistencySettings,
)
from aeorsync.cluster.connections.context import PeerConnectionContext
from aeorsync.cluster.connections.peer_connection import PeerConnection
from aeorsync.cluster.members.roster import Roster
from aeorsync.cluster.peers.scope import WriteRights
from aeorsync.runtime.clock import WallClock
from aeorsync.storage.records.roles import Roles
from aeorsync.storage.repository import Repository
from tests.support.cluster.peer import FakePeer


def standalone_guarantees(
    repository: Repository,
    wall: WallClock,
    links: Mapping[int, PeerConnection] | None = None,
    terms: ConsistencySettings = EVENTUAL,
) -> ConsistencyGuarantees:
    """Return the guarantees of a node with the given peer connections, by default none."""
    own = repository.head.node
    roles = Roles(repository)
    rights = WriteRights(own, lambda: repository.policies.table, roles.all)
    dial = FakePeer(repository).remote
    site = PeerConnectionContext(repository, own, wall, dial, 60, lambda: 0.0, rights=rights)
    return ConsistencyGuarantees(site, Roster(repository), lambda: links or {}, roles, terms)
