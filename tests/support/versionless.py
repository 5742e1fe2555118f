"""What speaks with peers that tell no versions, for nodes of tests."""

from aeorsync.adapters.aeordb.peers import AeordbPeers
from aeorsync.adapters.aeordb.state_store import AeordbStateStore
from aeorsync.runtime.clock import WallClock
from aeorsync.storage.repository import Repository
from tests.support.clock import FakeClock


def versionless_peers(repository: Repository, wall: WallClock | None = None) -> AeordbPeers:
    """The adapter that `server` takes, with nothing stored."""
    return AeordbPeers(repository, AeordbStateStore(), bytes(32), wall or FakeClock())
