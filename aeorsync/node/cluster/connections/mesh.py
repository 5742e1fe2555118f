"""Keeps peer connections consistent with the membership: mesh nodes connect automatically.

    a member was removed                      its connection is removed
    its certificate was revoked               it is disconnected until it has a newer certificate
    a member is in this node's group          it is connected once it responds with its own node id
    (`core.replication.topology`)             at an address that this node or a peer knows
    it left that group, or either node        its connection is removed, if the mesh created it
    has an explicit topology
    this node has an explicit topology,       it connects to the remaining node of its group with
    and all of its peers are leaving          the lowest id, so that the rest of a star reconnects

Nodes of the first release publish no metadata, so they keep their existing peer connections.

A peer connection that a user removed is not recreated until a user adds it again on either node. A
peer notifies this node when it removes its peer connection, and when it has one again. A node that
joins a cluster first syncs with one peer. The other nodes connect to it afterwards, when little is
left to compare. If that sync has much to download, they connect as soon as the node has the
cluster's records, and send a part of the files.
"""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from aeorsync.core.auth.serials import Serial
from aeorsync.core.replication.topology import Topology
from aeorsync.errors import AeorError
from aeorsync.node.cluster.connections.context import PeerConnectionContext
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.connections.registry import PeerConnectionRegistry
from aeorsync.node.cluster.members.roster import Roster
from aeorsync.node.cluster.peers.records import RemovalSide
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency.backoff import backoff
from aeorsync.runtime.concurrency.task_group import loop_time, time_limit
from aeorsync.runtime.log import get_logger

RECONCILE_PAUSE_S: Final = 1.0
"""Pause between checks of the peer connections; membership changes are handled immediately."""
IDLE_PAUSE_S: Final = 30.0
"""Pause between checks while there is nothing to do."""
BACK_OFF_S: Final = 0.5
BACK_OFF_CAP_S: Final = 60.0
FIRST_PEER_TIMEOUT_S: Final = 5.0
"""Time that a joining node waits for its first peer connection."""
STAGGER_PER_MEMBER_S: Final = 0.1
"""Seconds per member over which the nodes stagger their first requests to a new member."""
_MAX_CONCURRENT: Final = 4
_log = get_logger(__name__)


@dataclass(slots=True)
class _MemberSearch:
    """The search for a member without a peer connection."""

    due_at: float  # in seconds of the event loop
    failures: int = 0


class Mesh:
    """Adds and removes the mesh connections of one node. Belongs to its event loop."""

    def __init__(
        self,
        context: PeerConnectionContext,
        connections: PeerConnectionRegistry,
        roster: Roster,
        leaving: Callable[[], frozenset[int]] = frozenset,
    ) -> None:
        """``leaving`` returns the nodes that are leaving the cluster."""
        self._context = context
        self._connections = connections
        self._roster = roster
        self._leaving = leaving
        self._searches: dict[int, _MemberSearch] = {}
        self._recent_callers: set[int] = set()
        self._revoked: set[int] = set()
        self._alone_since: float | None = None

    async def run(self) -> None:
        """Keep the peer connections consistent with the membership; runs until cancelled."""
        while True:
            self._disconnect_revoked()
            connected_ids = (
                connection.record.node_id for connection in self._connections.all.values()
            )
            await self._roster.restore_former_members(
                [node for node in connected_ids if node is not None]
            )
            await self._replace_leaving_peers()
            for node_id in await self._roster.removed_ids():
                while await self._connections.remove_by_node_id(node_id) is not None:
                    pass
            pause = await self._reconcile() if self._roster.facts.own else None
            async with time_limit(pause):
                await self._roster.wait_for_change()

    def record_incoming_connection(self, node_id: int) -> None:
        """Record that a node has a peer connection to this node, and so is probably reachable."""
        if self._connections.by_node_id(node_id) is None:
            self._recent_callers.add(node_id)
            self._roster.notify_changed()

    def _disconnect_revoked(self) -> None:
        """Wake the connections to nodes with revoked certificates, so that they disconnect."""
        revoked = set(self._roster.revocations.all())
        for serial in revoked - self._revoked:
            if connection := self._connections.by_node_id(Serial.from_int(serial).node_id):
                connection.wake()
        self._revoked = revoked

    async def _replace_leaving_peers(self) -> None:
        """Connect to a remaining node if the topology is explicit and all peers are leaving."""
        own, present = self._roster.facts.own, await self._roster.current_ids()
        if own is None or own.topology is not Topology.EXPLICIT or not self._connections.all:
            return
        staying = present - await blocking.run(self._leaving)
        connected_ids = {
            connection.record.node_id for connection in self._connections.all.values()
        }
        if None in connected_ids or connected_ids & staying:
            return
        others = await self._roster.auto_connectable_ids(
            staying & await self._roster.unfiltered_group()
        )
        successor = min(others | {self._context.node_id})
        if successor == self._context.node_id:
            return
        with suppress(AeorError):
            # The leaving nodes know its address, as long as they still respond.
            if address := await self._connections.discovery.find_member_address(successor):
                await self._connections.add(address, {"meshed": False}, successor)
                _log.info(
                    "connected to a remaining node, because all peers are leaving",
                    node=successor,
                    peer=address,
                )

    # Reconciling the peer connections

    async def _reconcile(self) -> float:
        """Add and remove connections where possible; return the seconds until the next check."""
        members = await self._roster.members()
        own, me = self._roster.facts.own, members.get(self._context.node_id)
        if own is None or me is None or me.is_removed:
            return IDLE_PAUSE_S
        await self._publish_topology(own, members)
        facts = await blocking.run(self._roster.facts.all)
        own = facts[self._context.node_id]
        part = (
            set() if own.topology is Topology.EXPLICIT else await self._roster.unfiltered_group()
        )
        await self._remove_mesh_connections(
            node for node in facts if node not in part or facts[node].topology is Topology.EXPLICIT
        )
        if own.topology is not Topology.MESH:
            return RECONCILE_PAUSE_S if own.topology is Topology.JOINING else IDLE_PAUSE_S
        callers, self._recent_callers = self._recent_callers, set()
        if callers:
            await self._allow_reconnecting(callers)
        wanted = await self._roster.auto_connectable_ids(
            node_id
            for node_id in members.keys() & facts.keys()
            if facts[node_id].topology is Topology.MESH
            and self._connections.by_node_id(node_id) is None
        )
        return await self._connect_due_members(wanted, callers, len(members))

    async def _publish_topology(self, own: NodeMetadata, members: Iterable[int]) -> None:
        """Publish this node's manually added connections, and whether its first sync is done."""
        # Removing a peer connection does not lift its limit: the other end may still name the
        # connection as plain.
        connected_ids, limited = set(own.linked), set(own.limited)
        for connection in self._connections.all.values():
            node_id = connection.record.node_id
            if node_id is None or node_id not in members:
                continue
            if connection.record.replicates_partially:
                limited.add(node_id)
                continue
            limited.discard(node_id)
            if not connection.record.meshed:
                connected_ids.add(node_id)
        topology = own.topology
        if topology is Topology.JOINING and self._may_join_mesh():
            topology = Topology.MESH
        self._roster.facts.update_own(
            linked=tuple(sorted(connected_ids)), limited=tuple(sorted(limited)), topology=topology
        )
        if not self._roster.facts.is_published:
            await blocking.run(self._roster.facts.publish)

    def _may_join_mesh(self) -> bool:
        """Whether a joining node may now connect to the other members."""
        if self._context.defaults.auto_sync and self._context.downloads.has_cluster_records:
            return True
        return not self._is_in_first_sync()

    def _is_in_first_sync(self) -> bool:
        """Whether this node's first complete sync is still pending and may finish soon."""
        connections = [
            connection
            for connection in self._connections.all.values()
            if connection.record.enabled
        ]
        if not self._context.defaults.auto_sync or any(map(_has_synced, connections)):
            return False
        now = loop_time()
        if connections:
            return any(
                connection.record.pulls and not connection.failures for connection in connections
            )
        # The first peer connection is added after the members are recorded. If none is added, the
        # other nodes connect to this one.
        self._alone_since = self._alone_since or now
        return now < self._alone_since + FIRST_PEER_TIMEOUT_S

    async def _remove_mesh_connections(self, node_ids: Iterable[int]) -> None:
        """Remove the peer connections to some nodes, if the mesh made them."""
        for node_id in node_ids:
            connection, facts = self._connections.by_node_id(node_id), self._roster.facts
            if connection is not None and connection.record.meshed and facts.own is not None:
                _log.info("node is no longer in this mesh", node=node_id)
                # Any limit came from the other end, which publishes it for as long as it applies.
                facts.update_own(limited=tuple(one for one in facts.own.limited if one != node_id))
                await self._connections.remove_by_node_id(node_id)

    async def _allow_reconnecting(self, callers: set[int]) -> None:
        """Allow peer connections again to the nodes that had removed theirs, and now have one."""
        parted = await blocking.run(self._roster.disconnected_nodes.all)
        for node_id in callers:
            if parted.get(node_id) is RemovalSide.THERE:
                await blocking.run(self._roster.disconnected_nodes.remove, node_id)

    # Members without a peer connection

    async def _connect_due_members(
        self, wanted: set[int], callers: set[int], members: int
    ) -> float:
        """Try to connect to the members that are due; return the seconds until the next is due."""
        now = loop_time()
        spread = STAGGER_PER_MEMBER_S * members * self._context.jitter()
        for node_id in callers:
            self._searches.pop(node_id, None)
        self._searches = {
            node_id: self._searches.get(node_id)
            or _MemberSearch(now if node_id in callers else now + spread)
            for node_id in wanted
        }
        due = sorted(wanted, key=lambda node_id: self._searches[node_id].due_at)
        due = [node_id for node_id in due if self._searches[node_id].due_at <= now][
            :_MAX_CONCURRENT
        ]
        await asyncio.gather(*map(self._try_connect, due))
        ahead = [search.due_at for search in self._searches.values()]
        return min(IDLE_PAUSE_S, max(0.0, min(ahead, default=now + IDLE_PAUSE_S) - now))

    async def _try_connect(self, node_id: int) -> None:
        """Connect to a member if it responds at any known address."""
        search = self._searches[node_id]
        with suppress(AeorError):
            address = await self._connections.discovery.find_member_address(node_id)
            if address is not None:
                await self._connections.add_mesh_connection(address, node_id)
                _log.info("mesh connection added", node=node_id, peer=address)
                del self._searches[node_id]
                return
        search.failures += 1
        pause = backoff(search.failures, BACK_OFF_S, BACK_OFF_CAP_S, self._context.jitter())
        search.due_at = loop_time() + pause


def _has_synced(connection: PeerConnection) -> bool:
    return connection.status.synced_at is not None or connection.status.offered_at is not None
