"""Builds the consistency guarantees of a standalone node."""

from collections.abc import Mapping

from aeorsync.node.cluster.acknowledgements.guarantees import (
    EVENTUAL,
    ConsistencyGuarantees,
    ConsistencySettings,
)
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.peers.scope import WriteRights
from aeorsync.node.storage.records.roles import Roles
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime.clock import WallClock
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
