"""Runs this node's part in the cluster; the API and the server use only `Member`.

A *peer connection* is this node's configured connection to one peer.
`Member` creates, starts and stops the replication components, and exposes the operations that
users and peers request:

    connections/        keeps peer connections open, and schedules pulls, pushes and repairs
    feed.py             reads this node's changes, page by page, for the peers that pull them
    pull/               downloads and merges the changes that this node lacks
    push.py             sends changes to a peer that cannot reach this node
    repair.py           compares Merkle trees; snapshot_trees.py fetches those of snapshots
    members/            tracks cluster membership, and decides when tombstones may be dropped
    peers/              stores the settings and statistics of connections
    placement/          moves content to the nodes that should store it
    safety/             counts the copies of each file, from what the nodes report
    acknowledgements/   tracks which peers have each write, and the clients that wait for them
    content_fetcher.py  fetches missing content from the nearest node that has it
"""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import AsyncExitStack
from functools import partial
from typing import Final

from aeorsync.core.addresses import parse_address
from aeorsync.core.paths import TreePath
from aeorsync.core.policies import has_writer
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.replication.topology import Topology
from aeorsync.core.write_permissions import EVERYTHING
from aeorsync.errors import AeorError, ConflictError, NotFoundError
from aeorsync.node.cluster.acknowledgements.guarantees import (
    EVENTUAL,
    ConsistencyGuarantees,
    ConsistencySettings,
)
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.mesh import Mesh
from aeorsync.node.cluster.connections.peer_connection import (
    PeerConnection,
)
from aeorsync.node.cluster.connections.registry import (
    PeerConnectionRegistry,
    PresenceWatch,
    fetch_node_id,
    notify_removal,
    set_remote_direction,
)
from aeorsync.node.cluster.connections.versionless import VersionlessPeers
from aeorsync.node.cluster.content_fetcher import ContentFetcher
from aeorsync.node.cluster.members.absence import MissedDeletionGuard
from aeorsync.node.cluster.members.join import Dial, dial
from aeorsync.node.cluster.members.roster import RejectionState, Roster
from aeorsync.node.cluster.members.tombstones import MAX_INTERVAL_S, TombstoneCollector
from aeorsync.node.cluster.members.version_cleanup import thin_versions_periodically
from aeorsync.node.cluster.on_demand import RepairSummary, repair_all, run_cycles
from aeorsync.node.cluster.overtaking.offers import OvertakingReceiver
from aeorsync.node.cluster.peers.records import (
    LOST_ADDRESSES,
    PeerConnectionDefaults,
    PeerConnectionRecord,
    PeerConnectionRemoval,
    RemovalSide,
    parse_peer_settings,
)
from aeorsync.node.cluster.peers.scope import WriteRights
from aeorsync.node.cluster.peers.sync_stats import CycleStopped, SyncStats
from aeorsync.node.cluster.placement.confirmations import StorageConfirmations
from aeorsync.node.cluster.placement.departure import Departure
from aeorsync.node.cluster.placement.history_fetcher import HistoryFetcher
from aeorsync.node.cluster.placement.rebalancer import Rebalancer
from aeorsync.node.cluster.pull.downloads import Downloads
from aeorsync.node.cluster.pull.referrals import Referrals
from aeorsync.node.cluster.push_receiver import PushPolicy, PushReceiver
from aeorsync.node.cluster.rotation.follower import RotationFollower
from aeorsync.node.cluster.snapshot_trees import SnapshotTreeFetcher
from aeorsync.node.storage.commit.intent import Intent
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.records.members import Membership
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.node.storage.records.roles import NO_ROLE_SETTINGS, RoleSettings
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.connection import TokenFactory
from aeorsync.remote.peer import PeerClient
from aeorsync.runtime import blocking, randomness
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.runtime.concurrency.supervisor import Supervisor
from aeorsync.runtime.log import get_logger
from aeorsync.wire.peer_states import PeerState, TriggerReport
from aeorsync.wire.peers import PeerSettings

NO_PEER_SETTINGS: Final = PeerSettings()
DEFAULTS: Final = PeerConnectionDefaults()
_log = get_logger(__name__)


class Member:
    """This node as a member of its cluster. Belongs to one event loop."""

    def __init__(  # noqa: PLR0913  # takes all dependencies by keyword
        self,
        repository: Repository,
        mint: TokenFactory,
        wall: WallClock,
        *,
        sync_interval_s: float,
        versionless: VersionlessPeers,
        own_url: str | None = None,
        advertised_url: str | None = None,
        facts: NodeMetadata | None = None,
        tombstone_retention_s: float | None = None,
        commits: Bus[Committed] | None = None,
        dial: Dial = dial,
        jitter: Callable[[], float] = randomness.fraction,
        stats: SyncStats | None = None,
        defaults: PeerConnectionDefaults = DEFAULTS,
        role: RoleSettings = NO_ROLE_SETTINGS,
        terms: ConsistencySettings = EVENTUAL,
        rotations: RotationFollower | None = None,
    ) -> None:
        """Create all components; `start` runs them.

        ``advertised_url`` is the address that this node advertises to its peers
        (`CALLER_URL_HEADER`). Without ``facts``, the node publishes no metadata about itself.
        Without ``tombstone_retention_s``, tombstones never expire. Without ``commits``, the node
        pushes only at intervals. Without ``rotations``, it follows no new signing key.
        """
        self.node_id = repository.head.node
        self.roster = Roster(repository, facts)
        self.roles = repository.placement.roles
        self.roles.apply_settings(role)
        self.rights = WriteRights(self.node_id, lambda: repository.policies.table, self.roles.all)
        self.absence = MissedDeletionGuard(repository, wall, tombstone_retention_s)
        self.rejection = RejectionState(repository)
        self._own_url = own_url
        stats = stats or SyncStats(wall=wall)
        self._tombstones: TombstoneCollector | None = None
        knowledge_s = MAX_INTERVAL_S
        if tombstone_retention_s is not None:
            self._tombstones = TombstoneCollector(
                repository, wall, tombstone_retention_s, stats.is_idle
            )
            knowledge_s = self._tombstones.interval_s
        self.downloads = Downloads(self._has_several_sources, self._relays)
        self.referrals = Referrals()
        # Receives changes from peers that this node cannot connect to.
        self.push_receiver = PushReceiver(self.downloads)
        self.overtaking_receiver = OvertakingReceiver(self.push_receiver)
        self._context = PeerConnectionContext(
            repository,
            self.node_id,
            wall,
            lambda to: self.roster.add_identity_headers(dial(to, mint), advertised_url),
            sync_interval_s,
            jitter,
            stats,
            commits,
            self.roster,
            self.absence,
            self.rejection,
            knowledge_s,
            defaults,
            self.rights,
            self.downloads,
            on_key_mismatch=None if rotations is None else rotations.exchange_notices,
        )
        self.upload_limit = self._context.upload_limit
        self.reports = self._context.reports
        self.device_reports = self._context.device_reports

        def connections() -> Mapping[int, PeerConnection]:
            return self.connections.all

        self.guarantees = ConsistencyGuarantees(
            self._context, self.roster, connections, self.roles, terms
        )
        # Fetches chunks that a client reads and that are not stored locally.
        self.content_fetcher = ContentFetcher(repository, self.active_peer_clients, self.downloads)
        self.confirmations = StorageConfirmations(repository, connections, wall)
        pulled = ContentFetcher(repository, self._automatic_sources, self.downloads)
        self.rebalancer = Rebalancer(
            self.confirmations,
            self.content_fetcher,
            defaults.replace_after_s,
            lambda: {node: report.is_full for node, report in self.reports.current().items()},
            HistoryFetcher(repository, self.content_fetcher, pulled, stats.is_idle),
        )
        whole = ContentFetcher(
            repository, partial(self.active_peer_clients, is_whole=True), self.downloads
        )
        # Fetches missing trees of snapshots, and base trees of forks, from the peers.
        self.snapshot_trees = SnapshotTreeFetcher(repository, whole)
        self.departure = Departure(
            self._context, self.confirmations, self.guarantees, self.snapshot_trees
        )
        self.versionless = versionless
        self.connections = PeerConnectionRegistry(
            self._context, self.roster, self.dial_active_peers, versionless
        )
        self.mesh = Mesh(self._context, self.connections, self.roster, self.roles.leaving_nodes)
        self._watch = PresenceWatch(
            self.connections.all.values, wall, defaults.detector.heartbeat_s
        )
        self._stack = AsyncExitStack()

    async def start(self) -> None:
        """Run the stored connections, those that are added later, and the background tasks."""
        await self.rejection.load()
        await self.absence.load()
        supervisor = await self._stack.enter_async_context(Supervisor())
        await self.connections.start(supervisor)
        supervisor.start("vote", self.guarantees.vote.start_voting_if_ready)
        supervisor.start("role", partial(blocking.run, self.roles.publish_settings))
        supervisor.start("source", self.content_fetcher.run)
        supervisor.start("past trees", self.snapshot_trees.run)
        supervisor.start("presence", self._watch.run)
        supervisor.start("placement", self.rebalancer.run)
        supervisor.start("leaving", self.departure.run)
        supervisor.start("absence", self.absence.run)
        supervisor.start("mesh", self.mesh.run)
        if self._tombstones is not None:
            supervisor.start("tombstones", self._tombstones.run)
        supervisor.start("thinning", partial(thin_versions_periodically, self._context.repository))

    async def stop(self) -> None:
        """Stop all peer connections and background tasks, and wait until their writes are done."""
        self.connections.stop_starting_connections()
        await self._stack.aclose()

    async def remove_member(self, node_id: int, by: Intent) -> Membership:
        """Remove a node permanently, and stop waiting for it before this node may vote."""
        removed = await self.roster.remove(node_id, by)
        await self.guarantees.vote.start_voting_if_ready()
        return removed

    @property
    def is_joining(self) -> bool:
        """Whether this node has joined a cluster, and has yet to complete a sync with it."""
        if not self.guarantees.vote.may_lack_files:
            return False
        sources = [peer for peer in self.connections.all.values() if peer.record.pulls]
        synced = [peer.record.peer_id for peer in sources if peer.status.synced_at is not None]
        # A sync with a node that does not vote proves nothing: it may be as new as this one.
        positions = map(self.guarantees.positions.for_node, synced)
        return len(synced) < len(sources) and all(one and not one.votes for one in positions)

    async def write_rejection_reason(self) -> str | None:
        """Return why this node rejects client writes; None if it accepts them."""
        if not self.roles.is_fresh:
            await blocking.run(self.roles.all)
        await self.rejection.refresh_from_shared_store()
        return self.rejection.reason or self.roles.write_rejection_reason()

    def write_rejection_reason_at(self, path: TreePath) -> str | None:
        """Return why clients may not change a file now. Blocking; safe from any thread."""
        reason = self.rejection.reason or self.roles.write_rejection_reason()
        writers = () if reason else self._context.repository.policies.at(path).writers
        if not writers or has_writer(
            writers, self.roster.departed_ids() | self.roles.leaving_nodes()
        ):
            return reason
        return (
            "no node that is allowed to write to this folder is left in the cluster, and the "
            "other nodes would not accept changes from this one; nothing was changed. Choose "
            "another writer that has the files: aeorsync policies set FOLDER --writers NODE"
        )

    def node_names(self) -> Mapping[int, str]:
        """Return the names of all nodes that were ever known, by node id. Blocking."""
        return self.roster.facts.names()

    def peers(self) -> list[PeerState]:
        """Return the state of every peer connection, oldest first."""
        return [connection.peer_state() for connection in self.connections.all.values()]

    def set_sync_interval(self, seconds: float) -> None:
        """Change the interval between pulls from a peer that reports no changes."""
        self._context.sync_interval_s = seconds
        for connection in self.connections.all.values():
            connection.wake()

    async def add_peer(
        self, address: str, terms: PeerSettings = NO_PEER_SETTINGS, node_id: int | None = None
    ) -> PeerState:
        """Add a peer connection to the node at an address, or update its existing connection.

        For an existing peer connection, only the given ``terms`` change. Without ``node_id``, the
        id is requested from the node. Raises ConflictError if the address is this node's own, and
        RemovedError if the node was removed from the cluster.
        """
        address, changes = (
            parse_address(address),
            parse_peer_settings(terms, self._context.wall.now_ms()),
        )
        self._reject_own_address(address)
        if node_id is None:
            node_id = await fetch_node_id(self._context, address)
        if node_id == self.node_id:
            raise ConflictError(f"{address} leads to this node itself; nothing was changed")
        if node_id is not None:
            await self.roster.reject_if_removed(node_id)
            await blocking.run(self.roster.disconnected_nodes.remove, node_id)
        return await self.connections.add(address, {**changes, "meshed": False}, node_id)

    async def add_peers(self, addresses: Sequence[str]) -> None:
        """Add the peers from the configuration concurrently, so that none delays another."""

        async def add(address: str) -> None:
            try:
                if await self.is_lost_address(parse_address(address)):
                    raise ConflictError("a lost node had this address; remove it from --peers")
                await self.add_peer(address)
            except AeorError as error:
                _log.warning(
                    "configured peer could not be added", url=address, reason=error.message
                )

        await asyncio.gather(*map(add, addresses))

    async def is_lost_address(self, address: str) -> bool:
        """Return whether a rotation has cut off an address, and no user has added it again."""
        if any(peer.enabled and peer.address == address for peer in self.connections.records()):
            return False
        return address in (await blocking.run(LOST_ADDRESSES.read, self._context.repository) or ())

    async def change_peer(self, node_id: int, terms: PeerSettings) -> PeerState:
        """Change the settings of a peer connection atomically; durable on return.

        Settings that need no new connection take effect by the next cycle. Wider filters fetch the
        files that were skipped, and narrower filters delete nothing. Raises ConflictError if a
        different node responds at the new address.
        """
        changes = parse_peer_settings(terms, self._context.wall.now_ms())
        responder_id = None
        if isinstance(address := changes.get("address"), str):
            self._reject_own_address(address)
            responder_id = await fetch_node_id(self._context, address)
        return await self.connections.change(node_id, {**changes, "meshed": False}, responder_id)

    async def fetch_node_id_at(self, address: str) -> int | None:
        """Return the id of the cluster node at an address; None if no node responds."""
        return await fetch_node_id(self._context, address)

    async def change_peer_on_both_ends(self, node_id: int, terms: PeerSettings) -> PeerState:
        """Change the settings of a peer connection, and update its direction on the peer as well.

        If the peer does not respond, nothing is changed.
        """
        parse_peer_settings(terms, self._context.wall.now_ms())
        if isinstance(terms.direction, str):
            address = self.connections.require(node_id).record.address
            async with self._context.dial(address) as remote:
                await set_remote_direction(remote, self.node_id, terms.direction)
        return await self.change_peer(node_id, terms)

    async def admit_and_connect(
        self, address: str, terms: PeerSettings, node_id: int | None
    ) -> PeerState:
        """Connect to a node that joined through this node, or through which this node joined."""
        self._reject_own_address(parse_address(address))  # a refused node must not become a member
        if node_id is not None:
            await self.roster.admit(node_id)
        return await self.add_peer(address, terms, node_id)

    async def admit_joining_node(
        self, address: str, terms: PeerSettings, node_id: int | None
    ) -> PeerState:
        """Call `admit` for a node that is joining through this node."""
        members = await self.roster.current_ids()
        peer = await self.admit_and_connect(address, terms, node_id)
        if peer.node_id not in members:
            # Skip the check for missed deletions: the new node cannot respond until it has the
            # keys.
            await self.absence.record_peer_contact()
        return peer

    async def remove_peer(self, node_id: int) -> PeerConnectionRemoval:
        """Remove a peer connection, then notify the peer within `REMOVAL_NOTICE_TIMEOUT_S`.

        The mesh does not recreate the peer connection until a user adds it again.
        """
        peer = self.connections.require(node_id).record
        is_lost = await self.is_lost_address(peer.address)
        await blocking.run(self.roster.disconnected_nodes.add, peer.peer_id, RemovalSide.HERE)
        record = await self.connections.remove_by_node_id(node_id)
        if record is None:
            raise NotFoundError(f"there is no peer {node_id}")
        if is_lost:  # the notice would carry a peer token
            reason = "a key rotation did not keep it, so it was not called"
            return PeerConnectionRemoval(record.peer_id, peer_told=False, reason=reason)
        return await notify_removal(self._context, record)

    async def forget_peer(self, node_id: int) -> PeerConnectionRecord | None:
        """Durably remove the connection to a peer that has removed its connection to this node.

        Returns its record; None when there was no peer connection to that node.
        """
        await blocking.run(self.roster.disconnected_nodes.add, node_id, RemovalSide.THERE)
        return await self.connections.remove_by_node_id(node_id)

    async def trigger_sync(
        self,
        *,
        force_activate: bool = False,
        node_id: int | None = None,
        is_push: bool = False,
    ) -> TriggerReport:
        """Run a cycle on every active peer connection now, and wait up to 60 s for each.

        With ``node_id``, only the connection to that peer is used. ``force_activate`` first
        activates inactive peer connections, even if their clocks disagree.
        """
        connections = self.connections.select(node_id)
        return await run_cycles(connections, force_activate=force_activate, is_push=is_push)

    def stop_cycles(self, node_id: int | None = None) -> list[CycleStopped]:
        """Cancel the running cycles with one peer or all peers; applied changes are kept."""
        peers = [connection.record.peer_id for connection in self.connections.select(node_id)]
        return [
            CycleStopped(peer, way) for peer in peers for way in self._context.stats.stop(peer)
        ]

    def push_policy(self, node_id: int) -> PushPolicy:
        """Return whether this node accepts pushes from a peer, and with which filters."""
        connection = self.connections.by_node_id(node_id)
        if connection is None:
            paths, excludes = self.rights.writable_paths(node_id)
            return PushPolicy(sync_paths=paths, excludes=excludes)
        record = self.rights.for_incoming(connection.record)
        takes = record.enabled and record.pulls
        return PushPolicy(
            takes and connection.is_active, takes, record.sync_paths, record.effective_excludes
        )

    def wake_peer_connection(
        self, node_id: int, *, repair: bool = False, address: str | None = None
    ) -> None:
        """Pull from a peer that reported changes, without waiting for the next interval.

        Peer connections whose node id is not known yet are woken too, because they may lead to
        that peer. With ``repair``, the trees are also compared, because the peer's feed may not
        contain all changes. ``address`` is the peer's advertised address.
        """
        if address is not None:
            self.connections.discovery.remember_address(node_id, address)
        self.mesh.record_incoming_connection(node_id)
        for connection in self.connections.all.values():
            if connection.record.node_id in {None, node_id}:
                connection.wake()
                if repair:
                    connection.repairs.request_by_peer()

    async def repair(self, node_id: int | None = None) -> RepairSummary:
        """Compare trees with every active peer, or with one, now, and wait for the results."""
        return await repair_all(self.connections.select(node_id))

    def dial_restricted_peers(self) -> list[PeerClient]:
        """Return a new `PeerClient` for each active peer with restricted write access."""
        connections = self.connections.active()
        limited = [
            connection
            for connection in connections
            if self.rights.writable_paths(connection.record.peer_id) != EVERYTHING
        ]
        return [self._context.dial(connection.record.address) for connection in limited]

    def dial_active_peers(self) -> list[PeerClient]:
        """Return a new `PeerClient` for each active aeorsync peer; the caller closes them."""
        return [
            self._context.dial(connection.record.address)
            for connection in self.connections.active()
        ]

    def active_peer_clients(self, *, is_whole: bool = False) -> list[PeerClient]:
        """Return the existing connections to active aeorsync peers, nearest first.

        With ``is_whole``, peer connections that have a filter are excluded.
        """
        return [
            connection.remote
            for connection in sorted(self.connections.active(), key=_latency_sort_key)
            if connection.remote is not None
            and not (is_whole and self.rights.for_incoming(connection.record).is_filtered)
        ]

    def _automatic_sources(self) -> list[PeerClient]:
        """Return the connections to the peers whose whole past this node pulls by itself."""
        return [
            connection.remote
            for connection in sorted(self.connections.active(), key=_latency_sort_key)
            if connection.remote is not None
            and connection.record.pulls
            and connection.record.start_time is None
            and self._context.defaults.auto_sync
        ]

    def _has_several_sources(self) -> bool:
        """Return whether more than one peer may send files to this node, now or soon."""
        own = self.roster.facts.own
        is_joining_mesh = own is not None and own.topology is Topology.JOINING
        return is_joining_mesh or len(self.connections.all) > 1

    def _relays(self) -> dict[int, PeerClient]:
        """Return the peers that this node pulls from automatically and without limits, by id."""
        if not self._context.defaults.auto_sync:
            return {}
        sources = self.connections.direct_sources()
        return {
            connection.record.peer_id: connection.remote
            for connection in self.connections.active()
            if connection.remote is not None
            and connection.record.peer_id in sources
            and not connection.throttle.rate
        }

    def _reject_own_address(self, address: str) -> None:
        """Refuse an address that is this node's own."""
        if address == self._own_url:
            raise ConflictError(f"{address} is this node itself; nothing was changed")


def _latency_sort_key(connection: PeerConnection) -> tuple[bool, float]:
    """Return a sort key by round-trip time, with peers that may be offline last."""
    return connection.presence.state is not Presence.ACTIVE, connection.status.clock.round_trip_ms
