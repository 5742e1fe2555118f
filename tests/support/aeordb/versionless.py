"""Builds the adapter for AeorDB peers, which report no versions."""

from aeorsync.adapters.aeordb.peers import AeordbPeers
from aeorsync.adapters.aeordb.state_store import AeordbStateStore
from aeorsync.runtime.clock import WallClock
from aeorsync.storage.repository import Repository
from tests.support.timing.clock import FakeClock


def versionless_peers(repository: Repository, wall: WallClock | None = None) -> AeordbPeers:
    """Return the adapter that `server` uses, with empty state."""
    return AeordbPeers(repository, AeordbStateStore(), bytes(32), wall or FakeClock())
