"""``GET /stats/dashboard/data``: cluster status in the format of dnsplane dashboards.

The route is read-only. Fields that do not apply to aeorsync are empty or omitted.
"""

from datetime import datetime

import msgspec

from aeorsync.core.paths import ROOT
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.times import optional_datetime
from aeorsync.node.api.cluster.peers import peer_states
from aeorsync.node.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.runtime import blocking
from aeorsync.wire.peer_states import PeerState, SrvState

routes = Routes()


class PeerShown(msgspec.Struct, frozen=True, kw_only=True):
    """A peer connection. Times are strings such as ``2026-12-20T11:00:00Z``.

    Attributes:
        address: The peer's base URL.
        last_outbound_ok: The time of the last successful cycle.
        last_outbound_error: The error of the last cycle, or empty if it succeeded.
        last_inbound_ok: The last time this node accepted everything that the peer pushed.
        last_pull_ok: The last time this node had all of the peer's changes.
        last_probe_ok: The time of the peer's last heartbeat.
        last_probe_rtt_ms: The minimum round-trip time.
        last_probe_error: The reason why the connection is inactive, or empty if it is active.
        reachable: Whether heartbeats are arriving from the peer.
    """

    address: str
    last_outbound_ok: datetime | None
    last_outbound_error: str
    last_inbound_ok: datetime | None
    last_pull_ok: datetime | None
    last_probe_ok: datetime | None
    last_probe_rtt_ms: float | None
    last_probe_error: str
    reachable: bool


class ClusterShown(msgspec.Struct, frozen=True, kw_only=True):
    """The cluster status of this node.

    Attributes:
        enabled: Always true.
        node_id: The ID of this node.
        advertise_addr: The base URL at which other nodes reach this node, or empty if unknown.
        replica_only: Whether this node only receives files, by role or because all peers are
            pull-only.
        cluster_admin: Always false: this node does not administer other nodes.
        local_seq: The sequence number of the last change in this node's feed.
        sync_policy: The policy for ``/``: ``causal`` (concurrent edits are both kept),
            ``global_lww`` (the newer edit wins) or ``primary_writer`` (only some nodes write).
        allowed_writer_node_ids: The nodes that may write, or empty for all nodes.
        cluster_discovery_srv: The name of the SRV records used for discovery, or empty.
        discovery_last_refresh: The time at which the SRV records were last read.
        discovery_last_error: The error of the last SRV lookup, or empty if it succeeded.
        static_peer_count: The number of peer connections to addresses not in the SRV records.
        srv_peer_count: The number of addresses in the SRV records.
        effective_peer_count: The number of peer connections that are not paused.
        peers: The peer connections, oldest first.
    """

    enabled: bool = True
    node_id: str
    advertise_addr: str
    replica_only: bool
    cluster_admin: bool = False
    local_seq: int
    sync_policy: str
    allowed_writer_node_ids: list[str]
    cluster_discovery_srv: str
    discovery_last_refresh: datetime | None
    discovery_last_error: str
    static_peer_count: int
    srv_peer_count: int
    effective_peer_count: int
    peers: list[PeerShown]


class DashboardData(msgspec.Struct, frozen=True):
    """The data for a dashboard."""

    cluster: ClusterShown


@routes.add("GET", "/stats/dashboard/data")
async def show_dashboard(call: Call) -> Json[DashboardData]:
    """Return the status of this node and its peer connections, for dashboards."""
    node, peers = call.node, await peer_states(call.node)
    role = await blocking.run(lambda: node.member.roles.own_role)
    policy = await blocking.run(node.repository.policies.at, ROOT)
    conflicts = "global_lww" if policy.conflicts == "newest" else "causal"
    srv = (None if node.srv_peers is None else node.srv_peers.state) or SrvState("")
    pulls = bool(peers) and all(peer.direction.value == "pull" for peer in peers)
    cluster = ClusterShown(
        node_id=str(node.member.node_id),
        advertise_addr=node.address or "",
        replica_only=role.replica_only or pulls,
        sync_policy="primary_writer" if policy.writers else conflicts,
        allowed_writer_node_ids=[str(writer) for writer in policy.writers],
        local_seq=node.repository.head.seq,
        cluster_discovery_srv=srv.name,
        discovery_last_refresh=optional_datetime(srv.read_at),
        discovery_last_error=srv.error or "",
        static_peer_count=sum(peer.address not in srv.addresses for peer in peers),
        srv_peer_count=len(srv.addresses),
        effective_peer_count=sum(peer.enabled for peer in peers),
        peers=[_describe_peer(peer) for peer in peers],
    )
    return json_response(DashboardData(cluster))


def _describe_peer(peer: PeerState) -> PeerShown:
    return PeerShown(
        address=peer.address,
        last_outbound_ok=optional_datetime(peer.sync_status.last_success_at),
        last_outbound_error=peer.sync_status.last_error or "",
        last_inbound_ok=optional_datetime(peer.last_offer_at),
        last_pull_ok=optional_datetime(peer.last_sync_at),
        last_probe_ok=optional_datetime(peer.heard_at),
        last_probe_rtt_ms=peer.round_trip_ms,
        last_probe_error="" if peer.state == "active" else peer.reason or "",
        reachable=peer.presence is Presence.ACTIVE,
    )
