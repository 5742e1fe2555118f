"""``/sync/peers`` and related endpoints: peer connections, wakeups and clocks."""

import re
from collections.abc import Iterable
from ipaddress import ip_address
from urllib.parse import urlsplit

from msgspec import UNSET
from msgspec.structs import replace

from aeorsync import __version__
from aeorsync.core.addresses import parse_address, replace_host
from aeorsync.errors import (
    BadRequestError,
    ConflictError,
    NotFoundError,
)
from aeorsync.node.api.cluster.peer_filters import with_stored_paths
from aeorsync.node.api.request import permissions
from aeorsync.node.api.request.credentials import base_url
from aeorsync.node.api.request.paging import PAGING_PARAMETERS, list_response
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    IDEMPOTENCY_KEY,
    Call,
    Json,
    Routes,
    json_response,
)
from aeorsync.node.cluster.peers.records import PeerConnectionRemoval
from aeorsync.runtime import blocking
from aeorsync.wire.headers import CALLER_URL_HEADER
from aeorsync.wire.peer_states import PeersReply, PeerState, RemovedReply
from aeorsync.wire.peers import (
    ClockReply,
    ClockRequest,
    LeaveReply,
    LeaveRequest,
    PeerPatch,
    PeerRequest,
    WakeReply,
    WakeRequest,
)
from aeorsync.wire.protocol import PROTOCOL

_NODE_ID = re.compile(r"[0-9]{1,20}\Z")

routes = Routes()


@routes.add("GET", "/sync/peers", parameters=PAGING_PARAMETERS)
async def list_peers(call: Call) -> Json[PeersReply]:
    """List the peer connections."""
    return list_response(call, PeersReply(await peer_states(call.node)), lambda one: one.node_id)


async def peer_states(node: Node) -> list[PeerState]:
    """Return the peer connections of a node, oldest first, as all consoles show them."""
    return await describe_peers(node, node.member.peers())


async def describe_peers(node: Node, peers: Iterable[PeerState]) -> list[PeerState]:
    """Add the peers' names, and the effects of a key rotation, to the states of connections."""
    names = await blocking.run(node.member.node_names)
    unconfirmed_ids = node.rotations.unconfirmed_ids() if node.rotations else []
    return [
        replace(
            peer,
            name=names.get(peer.node_id),
            may_have_old_key=peer.node_id in unconfirmed_ids,
            may_be_lost=not peer.enabled and await node.member.is_lost_address(peer.address),
        )
        for peer in peers
    ]


@routes.add(
    "POST",
    "/sync/peers",
    request=PeerRequest,
    status=201,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def add_peer(call: Call) -> Json[PeerState]:
    """Add a peer connection. Adding an existing connection has no further effect."""
    permissions.reject_administrator(call, "add a node")
    request = await call.body(PeerRequest)
    if not request.address:
        raise BadRequestError("a peer needs an address")
    request = await blocking.run(with_stored_paths, call.node.repository, request)
    peer = await call.node.member.add_peer(request.address, request, request.node_id)
    return json_response((await describe_peers(call.node, [peer]))[0], 201)


@routes.add(
    "PATCH",
    "/sync/peers/{node_id}",
    request=PeerPatch,
    errors=(NotFoundError, ConflictError),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def update_peer(call: Call) -> Json[PeerState]:
    """Update the settings of a peer connection. An administrator cannot change its address."""
    node_id, settings = _peer_id(call), await call.body(PeerPatch)
    if call.caller.login:
        settings = await _limit_to_administrator(call, node_id, settings)
    settings = await blocking.run(with_stored_paths, call.node.repository, settings)
    peer = await call.node.member.change_peer(node_id, settings)
    return json_response((await describe_peers(call.node, [peer]))[0])


async def _limit_to_administrator(call: Call, node_id: int, settings: PeerPatch) -> PeerPatch:
    """Reject changes that would send a peer token to an address that root has not approved."""
    member = call.node.member
    address = member.connections.require(node_id).record.address
    if settings.address is not UNSET and parse_address(settings.address) != address:
        permissions.reject_administrator(call, "change the address of a peer")
    if settings.enabled is True and await member.is_lost_address(address):
        permissions.reject_administrator(call, "resume a peer that a key rotation did not keep")
    # The peer may move before the change is stored, and must not be moved back.
    return replace(settings, address=UNSET)


@routes.add(
    "DELETE",
    "/sync/peers/{node_id}",
    errors=(NotFoundError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def remove_peer(call: Call) -> Json[RemovedReply]:
    """Remove a peer connection, on both ends if the peer is reachable."""
    removal: PeerConnectionRemoval = await call.node.member.remove_peer(_peer_id(call))
    return json_response(
        RemovedReply(
            removed=True,
            node_id=removal.node_id,
            peer_told=removal.peer_told,
            reason=removal.reason,
        )
    )


@routes.add("POST", "/sync/clock", request=ClockRequest)
async def compare_clocks(call: Call) -> Json[ClockReply]:
    """Respond to a clock probe."""
    node = call.node
    received = node.wall.now_ms()
    request = await call.body(ClockRequest)
    if call.caller.is_peer:
        node.member.roster.facts.record_reachable_address(base_url(call.request.scope))
    reply = ClockReply(
        t0=request.t0,
        t1=received,
        t2=node.wall.now_ms(),
        node_id=node.member.node_id,
        database=node.repository.database_id,
        version=__version__,
        protocol=PROTOCOL,
    )
    return json_response(reply)


@routes.add("POST", "/sync/leave", request=LeaveRequest)
async def handle_peer_disconnect(call: Call) -> Json[LeaveReply]:
    """Report that a peer removed its connection, so that this node removes its own."""
    permissions.reject_administrator(call, "act as a node")
    request = await call.body(LeaveRequest)
    member = call.node.member
    is_for_this_node = request.told in {None, member.node_id}
    record = await member.forget_peer(request.node_id) if is_for_this_node else None
    return json_response(LeaveReply(removed=record is not None))


@routes.add("POST", "/sync/wake", request=WakeRequest, status=202)
async def handle_wakeup(call: Call) -> Json[WakeReply]:
    """Report that a peer has new changes, so that this node pulls from it."""
    permissions.reject_administrator(call, "act as a node")
    request = await call.body(WakeRequest)
    address = _caller_address(call) if call.caller.is_peer else None
    call.node.member.wake_peer_connection(request.node_id, repair=request.repair, address=address)
    is_connected = call.node.member.push_policy(request.node_id).pulls_from_peer
    return json_response(WakeReply(accepted=True, linked=is_connected), 202)


def _caller_address(call: Call) -> str | None:
    """Return the base URL at which the calling node can be reached; None if it is not known."""
    advertised, client = call.request.headers.get(CALLER_URL_HEADER), call.request.client
    if not advertised:
        return None
    try:
        # A URL without a host means the address that the request came from.
        is_whole = urlsplit(advertised).hostname is not None
        seen = ip_address("::" if client is None else client.host)
        host = getattr(seen, "ipv4_mapped", None) or seen
        if not is_whole and (host.is_unspecified or host.is_link_local):
            return None
        return parse_address(advertised if is_whole else replace_host(advertised, str(host)))
    except ValueError, BadRequestError:
        return None


def _peer_id(call: Call) -> int:
    return parse_node_id(call.request.path_params["node_id"])


def parse_node_id(text: str) -> int:
    """Return the node id that a request names."""
    if not _NODE_ID.match(text):
        raise BadRequestError("a node id must be a number")
    return int(text)
