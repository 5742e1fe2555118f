"""What all links of a node share.

A node has one `LinkContext`. What changes while the node runs, like the sync interval, changes in
it, so everybody who was given it knows.
"""

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field

from aeorsync.cluster.members.absence import Absence
from aeorsync.cluster.members.roster import Roster, ShutOut
from aeorsync.cluster.peers.records import LinkDefaults, LinkRecord
from aeorsync.cluster.peers.scope import WRITES_ALL, WriteRights
from aeorsync.cluster.peers.sync_stats import SyncStats
from aeorsync.cluster.pull.cycle import Report
from aeorsync.remote.peer import Remote
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.storage.commit.writer import Committed
from aeorsync.storage.repository import Repository
from aeorsync.wire.peers import Taken


@dataclass(slots=True)
class LinkContext:
    """Dependencies shared by all links of a node; there is one, and no copy."""

    repository: Repository
    node_id: int
    wall: WallClock
    dial: Callable[[str], Remote]  # makes a `Remote` for an address, without connecting
    sync_interval_s: float  # seconds between two pulls from a peer that reports no news
    jitter: Callable[[], float]  # returns a random number from 0 to 1
    stats: SyncStats = field(default_factory=SyncStats)
    # Publishes local commits; None to push at intervals only.
    commits: Bus[Committed] | None = None
    roster: Roster | None = None  # None to record no members
    absence: Absence | None = None  # None to skip the check
    shut_out: ShutOut | None = None
    # Seconds after which a peer is asked again for its knowledge vector.
    knowledge_s: float = 3600.0
    defaults: LinkDefaults = field(default_factory=LinkDefaults)
    rights: WriteRights = WRITES_ALL
    # Returns what to tell a peer after a cycle with it; None to acknowledge nothing. `Guarantees`
    # sets this and the next one, since they need the links themselves.
    acknowledge: Callable[[LinkRecord, Report], Awaitable[Taken]] | None = None
    # Takes in how far a peer has taken what was pushed to it.
    hear: Callable[[int, Taken], Awaitable[None]] | None = None
    # Returns the nodes whose changes all come straight from them; `LinkRegistry` sets it.
    heard: Callable[[], set[int]] = set
