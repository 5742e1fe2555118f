"""Shows the links of this node as Harper shows its connections."""

from collections.abc import Mapping
from typing import Final

from aeorsync.adapters.harper.bodies import (
    ClusterConnection,
    ClusterConnections,
    DatabaseSocket,
    ShowCluster,
    Subscription,
)
from aeorsync.adapters.harper.subscriptions import of_link
from aeorsync.api.cluster.peers import links_of
from aeorsync.api.web.endpoint import Call
from aeorsync.cluster.peers.records import PeerState
from aeorsync.core.hlc import wall_ms
from aeorsync.core.replication.peer_state import LinkState
from aeorsync.runtime import bridge
from aeorsync.storage.records.sync_history import CycleSums
from aeorsync.storage.repository import Repository
from aeorsync.wire.dates import print_date

_LOOKED_AT: Final = 1000
"""Changes among which the last one of each node is searched."""


async def show(call: Call, _order: ShowCluster) -> ClusterConnections:
    """Show the links."""
    node, peers = call.node, await links_of(call.node)
    names = await bridge.run(node.member.names)
    sums = await bridge.run(node.tally.history.sums)
    written = await bridge.run(_last_written, node.repository)
    own = node.member.node_id
    return ClusterConnections(
        connections=[_connection(peer, sums, written) for peer in peers],
        node_name=names.get(own) or str(own),
        is_enabled=bool(peers),
    )


def _connection(
    peer: PeerState,
    sums: Mapping[tuple[int, str], CycleSums],
    written: Mapping[int, int],
) -> ClusterConnection:
    shown = of_link(peer.sync_paths, peer.direction)
    sent, received = (sums.get((peer.node_id, way), CycleSums()) for way in ("push", "pull"))
    return ClusterConnection(
        replicateByDefault=shown is None,
        replicates=peer.enabled,
        url=peer.address,
        name=peer.called,
        subscriptions=shown,
        database_sockets=[
            DatabaseSocket(
                database=database,
                connected=peer.state == LinkState.ACTIVE.value,
                latency=peer.round_trip_ms,
                nodes=[peer.called],
                lastCommitConfirmed=_time(max(sent.last_at, peer.last_push_at or 0)),
                lastReceivedRemoteTime=_time(written.get(peer.node_id, 0)),
                lastReceivedLocalTime=_time(received.last_at),
                lastSendTime=_time(sent.last_at),
            )
            for database in _databases(shown)
        ],
    )


def _databases(shown: list[Subscription] | None) -> list[str]:
    """Return the folders at the root that are exchanged, each once."""
    return [*dict.fromkeys(one.database or "*" for one in shown or (Subscription(),))]


def _last_written(repository: Repository) -> dict[int, int]:
    """Return when the last change that came from each node was written, by node id. Blocking."""
    found: dict[int, int] = {}
    with repository.view() as view:
        for change in repository.changes(max(0, view.head.seq - _LOOKED_AT), _LOOKED_AT):
            if change.via and (entry := view.entry(change.key)) is not None:
                found[change.via] = max(wall_ms(one.stamp) for one in entry.versions)
    return found


def _time(at_ms: int) -> str | None:
    return print_date(at_ms // 1000) if at_ms else None
