"""``GET /stats/dashboard/data``: the cluster as dashboards of dnsplane read it.

It only shows. What has no meaning here is empty or left out.
"""

from datetime import UTC, datetime

import msgspec

from aeorsync.api.cluster.peers import peer_states
from aeorsync.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.cluster.peers.records import PeerState
from aeorsync.cluster.srv_peers import SrvState
from aeorsync.core.paths import ROOT
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.runtime import bridge

routes = Routes()


class PeerShown(msgspec.Struct, frozen=True, kw_only=True):
    """A link. Times are texts such as ``2026-12-20T11:00:00Z``.

    Attributes:
        address: Base URL.
        last_outbound_ok: When a cycle last succeeded.
        last_outbound_error: Why the last one did not; empty when it did.
        last_inbound_ok: When this node last took all that the peer pushed.
        last_pull_ok: When this node last had everything of the peer's.
        last_probe_ok: When it last gave a sign of life.
        last_probe_rtt_ms: Shortest way there and back.
        last_probe_error: Why the link is not active; empty when it is.
        reachable: Whether it gives signs of life.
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
    """This node in its cluster.

    Attributes:
        enabled: Always true.
        node_id: This node.
        advertise_addr: Base URL at which others reach it; empty when it does not know.
        replica_only: Whether it only takes files, by its role or since all links pull.
        cluster_admin: Always false: nobody changes other nodes from here.
        local_seq: Number of the last change in its feed.
        sync_policy: What holds for ``/``: ``causal`` (edits at the same time are both kept),
            ``global_lww`` (the newer one is enough) or ``primary_writer`` (some nodes write).
        allowed_writer_node_ids: Those that may write; empty for all.
        cluster_discovery_srv: Name of the SRV records that name nodes; empty for none.
        discovery_last_refresh: When they were last read.
        discovery_last_error: Why the last look at them failed; empty when it did not.
        static_peer_count: How many links lead to addresses that no SRV record names.
        srv_peer_count: How many addresses the SRV records name.
        effective_peer_count: How many of the links are not paused.
        peers: The links, oldest first.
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
    """What a dashboard shows."""

    cluster: ClusterShown


@routes.add("GET", "/stats/dashboard/data")
async def show(call: Call) -> Json[DashboardData]:
    """This node and its links, for dashboards."""
    node, peers = call.node, await peer_states(call.node)
    role = await bridge.run(lambda: node.member.roles.own)
    policy = await bridge.run(node.repository.policies.at, ROOT)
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
        discovery_last_refresh=_time(srv.read_at),
        discovery_last_error=srv.error or "",
        static_peer_count=sum(peer.address not in srv.addresses for peer in peers),
        srv_peer_count=len(srv.addresses),
        effective_peer_count=sum(peer.enabled for peer in peers),
        peers=[_shown(peer) for peer in peers],
    )
    return json_response(DashboardData(cluster))


def _shown(peer: PeerState) -> PeerShown:
    return PeerShown(
        address=peer.address,
        last_outbound_ok=_time(peer.sync_status.last_success_at),
        last_outbound_error=peer.sync_status.last_error or "",
        last_inbound_ok=_time(peer.last_offer_at),
        last_pull_ok=_time(peer.last_sync_at),
        last_probe_ok=_time(peer.heard_at),
        last_probe_rtt_ms=peer.round_trip_ms,
        last_probe_error="" if peer.state == "active" else peer.reason or "",
        reachable=peer.presence is Presence.ACTIVE,
    )


def _time(at_ms: int | None) -> datetime | None:
    return datetime.fromtimestamp(at_ms / 1000, UTC) if at_ms else None
