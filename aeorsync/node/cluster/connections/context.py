"""The dependencies and settings that all peer connections of a node share.

A node has one `PeerConnectionContext`. Settings that change at run time, such as the sync
interval, are updated in place, so every holder of the context sees the new value.
"""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field

from aeorsync.node.cluster.connections.recent_trees import RecentTrees
from aeorsync.node.cluster.connections.turns import FirstPullTurns
from aeorsync.node.cluster.device_reports import DeviceReports
from aeorsync.node.cluster.members.absence import MissedDeletionGuard
from aeorsync.node.cluster.members.roster import RejectionState, Roster
from aeorsync.node.cluster.peers.records import PeerConnectionDefaults, PeerConnectionRecord
from aeorsync.node.cluster.peers.scope import UNRESTRICTED_WRITE_RIGHTS, WriteRights
from aeorsync.node.cluster.peers.sync_stats import SyncStats
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.safety.table import ReportTable
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.concurrency.upload_limit import UploadLimit
from aeorsync.wire.peers import SyncAcknowledgement


@dataclass(slots=True)
class PeerConnectionContext:
    """The dependencies that all peer connections of a node share. It is never copied."""

    repository: Repository
    node_id: int
    wall: WallClock
    dial: Callable[[str], PeerClient]  # makes a `PeerClient` for an address, without connecting
    sync_interval_s: float  # seconds between pulls from a peer that reports no changes
    jitter: Callable[[], float]  # returns a random number from 0 to 1
    stats: SyncStats = field(default_factory=SyncStats)
    # Publishes local commits; None to push at intervals only.
    commits: Bus[Committed] | None = None
    roster: Roster | None = None  # None to record no members
    absence: MissedDeletionGuard | None = None  # None to skip the check
    rejection: RejectionState | None = None
    # Seconds after which a peer is asked again for its knowledge vector.
    knowledge_interval_s: float = 3600.0
    defaults: PeerConnectionDefaults = field(default_factory=PeerConnectionDefaults)
    rights: WriteRights = UNRESTRICTED_WRITE_RIGHTS
    downloads: Downloads = field(default_factory=Downloads)
    # Returns the acknowledgement to send after a cycle; None to send none.
    # `ConsistencyGuarantees` sets this callback and the next one, which need the peer connections.
    acknowledge: (
        Callable[[PeerConnectionRecord, CycleReport], Awaitable[SyncAcknowledgement]] | None
    ) = None
    # Records a peer's acknowledgement of pushed changes.
    record_acknowledgement: Callable[[int, SyncAcknowledgement], Awaitable[None]] | None = None
    # Returns the nodes that this node pulls all changes from directly; set by
    # `PeerConnectionRegistry`.
    direct_sources: Callable[[], set[int]] = set
    # Returns whether filters hide any path from a node; set by the registry, too.
    hides_paths_from: Callable[[int], bool] = lambda _: True
    # Returns the records of all peer connections; set by the registry, too.
    records: Callable[[], Sequence[PeerConnectionRecord]] = tuple
    # Called after a change that may have removed a direct source; set by the registry, too.
    on_connection_change: Callable[[], None] = lambda: None
    # Called when a peer may have another signing key; None if this node cannot follow rotations.
    on_key_mismatch: Callable[[PeerConnectionRecord], Awaitable[None]] | None = None
    turns: FirstPullTurns = field(default_factory=FirstPullTurns)
    device_reports: DeviceReports = field(default_factory=DeviceReports)
    recent_trees: RecentTrees = field(init=False)
    reports: ReportTable = field(init=False)
    upload_limit: UploadLimit | None = field(init=False)  # None for no limit

    def __post_init__(self) -> None:
        self.recent_trees = RecentTrees(self.repository)
        self.reports = ReportTable(self.node_id, self.wall)
        rate = self.defaults.upload_limit * 1000
        self.upload_limit = UploadLimit(rate) if rate else None
