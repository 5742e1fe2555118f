"""Builds the adapter for AeorDB peers, which report no versions."""

from aeorsync.node.adapters.aeordb.peers import AeordbPeers
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime.clock import WallClock
from tests.support.timing.clock import FakeClock


def versionless_peers(repository: Repository, wall: WallClock | None = None) -> AeordbPeers:
    """Return the adapter that `server` uses, with empty state."""
    return AeordbPeers(repository, AeordbStateStore(), bytes(32), wall or FakeClock())
