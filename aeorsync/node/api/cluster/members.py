"""``/sync/members``: lists the nodes of the cluster, and removes a node permanently.

The other endpoints under ``/sync`` use `register_calling_node`, `scope_of_caller` and
`require_may_sync`.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

import msgspec

from aeorsync.core.paths import from_key, is_system
from aeorsync.core.replication.failure_detector import Presence
from aeorsync.core.replication.knowledge import Ack
from aeorsync.errors import (
    ConflictError,
    LongOfflineError,
    NotFoundError,
    TooOldError,
)
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import caller_node_id, parse_id
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Json, Routes, json_response
from aeorsync.node.cluster.acknowledgements.guarantees import PeerLag
from aeorsync.node.cluster.peers.scope import ALL_PATHS, PeerScope
from aeorsync.node.storage.records.members import Members, Membership
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.node.storage.records.roles import DEFAULT_ROLE, Role
from aeorsync.runtime import blocking
from aeorsync.wire.headers import COMPARE_ONLY_HEADER
from aeorsync.wire.members import MembersReply, MemberState
from aeorsync.wire.peer_states import PeerState

routes = Routes()


@routes.add("GET", "/sync/members", parameters=PAGING_PARAMETERS)
async def list_members(call: Call) -> Json[MembersReply]:
    """List the members of the cluster."""
    node = call.node
    known = await node.member.roster.members()
    peer_states = _peer_states_by_id(node)
    reports = await blocking.run(_collect_reports, node, peer_states)
    reply = MembersReply(
        [_member_state(node, member, peer_states, reports) for member in known.values()]
    )
    return list_response(call, reply, lambda one: one.node_id)


@routes.add(
    "DELETE",
    "/sync/members/{node_id}",
    errors=(ConflictError, NotFoundError),
    parameters=(IDEMPOTENCY_KEY,),
    limits_access=True,
)
async def remove_member(call: Call) -> Json[MemberState]:
    """Remove a node from the cluster permanently.

    A node that has left requests its own removal from another node.
    """
    node_id = parse_id(call.request.path_params["node_id"])
    if not (call.caller.is_peer and caller_node_id(call.request.scope) == node_id):
        permissions.reject_peer(call, "cannot remove a node")
    node = call.node
    if node_id == node.member.node_id:
        response = await node.member.departure.request_removal()
        return json_response(msgspec.json.decode(response, type=MemberState))
    member = await node.member.remove_member(node_id, call.intent)
    peer_states = _peer_states_by_id(node)
    return json_response(
        _member_state(
            node, member, peer_states, await blocking.run(_collect_reports, node, peer_states)
        )
    )


async def register_calling_node(call: Call) -> None:
    """Record the calling node as a member, before it gets any data."""
    node_id = caller_node_id(call.request.scope)
    if call.caller.is_peer and node_id is not None:
        await call.node.member.roster.admit(node_id)


def record_caller_pull(call: Call) -> None:
    """Record that the calling node pulls from this one, so that nothing has to be pushed to it."""
    node_id = caller_node_id(call.request.scope)
    if (
        call.caller.is_peer
        and node_id is not None
        and COMPARE_ONLY_HEADER not in call.request.headers
    ):
        call.node.member.connections.record_peer_pull(node_id)


def scope_of_caller(call: Call) -> PeerScope:
    """Return the paths that the calling node receives. Other callers receive all paths."""
    if not (call.caller.is_peer and call.is_from_node):
        return ALL_PATHS
    return call.node.member.connections.scope_for(caller_node_id(call.request.scope))


async def require_may_sync(call: Call) -> None:
    """Reject a peer that is too old, and all syncing while this node may have missed deletions.

    Requests from a node that only compares trees are still served.
    """
    if COMPARE_ONLY_HEADER in call.request.headers:
        return
    member = call.node.member
    node_id = caller_node_id(call.request.scope) if call.caller.is_peer else None
    connection = None if node_id is None else member.connections.by_node_id(node_id)
    if connection is not None and connection.too_old_reason:
        member.wake_peer_connection(connection.record.peer_id)  # it may have been upgraded since
        raise TooOldError(connection.too_old_reason)
    try:
        await member.absence.require_may_sync(for_node=node_id is not None)
    except LongOfflineError:
        if node_id is not None and member.absence.may_sync:
            member.wake_peer_connection(node_id)  # query that node while it waits
        raise


class _MemberReports(NamedTuple):
    """The acknowledgments, metadata, roles and progress of all members, by node id."""

    acks: Mapping[int, Ack]
    metadata: Mapping[int, NodeMetadata]
    names: Mapping[int, str]
    roles: Mapping[int, Role]
    progress: Mapping[int, PeerLag | None]


def _collect_reports(node: Node, peer_states: Iterable[int]) -> _MemberReports:
    """Collect the reports of all members. Blocking."""
    metadata = node.member.roster.facts
    with node.repository.view() as view:
        acks = Members(node.repository).acks(view)
    progress = {at: node.member.guarantees.peer_lag(at) for at in peer_states}
    return _MemberReports(
        acks, metadata.all(), metadata.names(), node.member.roles.all(), progress
    )


def _peer_states_by_id(node: Node) -> dict[int, PeerState]:
    return {peer.node_id: peer for peer in node.member.peers()}


def _member_state(
    node: Node, member: Membership, peer_states: Mapping[int, PeerState], reports: _MemberReports
) -> MemberState:
    peer, ack = peer_states.get(member.node_id), reports.acks.get(member.node_id)
    metadata = reports.metadata.get(member.node_id)
    role = reports.roles.get(member.node_id, DEFAULT_ROLE)
    progress = reports.progress.get(member.node_id)
    return MemberState(
        node_id=member.node_id,
        is_self=member.node_id == node.member.node_id,
        address=None if peer is None else peer.address,
        label=None if peer is None else peer.label,
        joined_at=member.joined_at,
        removed_at=member.removed_at,
        acknowledged_at=None if ack is None else ack.at,
        name=reports.names.get(member.node_id),
        addresses=() if metadata is None else metadata.addresses,
        version=None if metadata is None else metadata.version,
        zone=None if metadata is None else metadata.zone,
        topology=None if metadata is None else metadata.topology,
        is_linked=peer is not None,
        presence=_presence(node, member, peer),
        phi=None if peer is None else peer.phi,
        replica_only=role.replica_only,
        reject_local_writes=role.reject_local_writes,
        leaving=role.leaving,
        queue_size=None if progress is None else progress.queue_size,
        lag_ms=None if progress is None else progress.lag_ms,
        waiting_paths=_waiting_paths(node, member.node_id),
    )


def _waiting_paths(node: Node, node_id: int) -> tuple[str, ...]:
    paths = map(from_key, node.member.guarantees.positions.waiting_keys(node_id))
    return tuple(sorted(path for path in paths if not is_system(path)))


def _presence(node: Node, member: Membership, peer: PeerState | None) -> Presence | None:
    if member.is_removed:
        return Presence.REMOVED
    if member.node_id == node.member.node_id:
        return Presence.ACTIVE
    return None if peer is None else peer.presence
