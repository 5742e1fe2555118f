"""``/api/console/cluster/``: the cluster API that ActiveDebianSync consoles expect.

The routes expose the same peer connections, history and cycles as ``/sync/``, in a different
format. Error responses have the fields that those consoles read, in addition to the standard
fields.
"""

import asyncio
from collections.abc import Mapping
from datetime import datetime
from functools import wraps
from typing import Final
from urllib.parse import urlsplit

import msgspec
from starlette.responses import Response

from aeorsync.core.addresses import DEFAULT_PORT, SCHEME_PORTS, expand_address
from aeorsync.core.times import optional_datetime, utc_datetime
from aeorsync.errors import AeorError, BadRequestError, ConflictError, NotFoundError
from aeorsync.node.api.cluster.peers import peer_states
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    Call,
    Handler,
    Json,
    Routes,
    choice_parameter,
    integer_parameter,
    json_response,
    text_parameter,
)
from aeorsync.node.storage.records.sync_history import (
    DIRECTIONS,
    MAX_LIMIT,
    STATUSES,
    CycleRow,
    CycleTotals,
)
from aeorsync.runtime import blocking
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.peer_states import PeerState, TriggerReport
from aeorsync.wire.peers import PeerPatch, PeerSettings

_DEFAULT_HISTORY_ROWS: Final = 50
_NO_SUMS: Final = CycleTotals()
_background_cycles: Final[set[asyncio.Task[TriggerReport]]] = set()
"""Cycles that were triggered in the background."""


_ROUTE_PREFIX: Final = "/api/console/cluster"
_MAX_BODY: Final = 64 * 1024
routes = Routes()


class Replication(msgspec.Struct, frozen=True, kw_only=True):
    """The replication in progress. If there is none, all fields but ``running`` are empty.

    Attributes:
        running: Whether files are being transferred.
        current_peer: The name of the peer.
        direction: ``pull`` or ``push``.
        progress: The percentage of bytes transferred.
        current_file: The file being transferred.
        start_time: The time at which the replication started.
        estimated_end: The estimated completion time at the average rate so far.
    """

    running: bool = False
    current_peer: str = ""
    direction: str = ""
    progress: float = 0.0
    current_file: str = ""
    files_total: int = 0
    files_done: int = 0
    bytes_total: int = 0
    bytes_done: int = 0
    start_time: datetime | None = None
    estimated_end: datetime | None = None


class ClusterStatus(msgspec.Struct, frozen=True, kw_only=True):
    """The status of this node and of the replication in progress.

    Attributes:
        enabled: Always true.
        node_name: The name of this node.
        port: The port that served the request.
        auth_mode: Always ``token``: nodes present tokens signed with the cluster key.
        auth_token_set: Always true. The key itself is never returned.
        auto_replicate: Whether any peer connection syncs automatically.
        compression: The compression of all peer connections, or ``mixed`` if they differ.
        bandwidth_limit: The highest limit of a peer connection in KB/s, or 0 if any is unlimited.
        peers_count: The number of peer connections.
        oauth_enabled: Always false.
        replication: The replication in progress.
    """

    enabled: bool = True
    node_name: str
    port: int
    auth_mode: str = "token"
    auth_token_set: bool = True
    auto_replicate: bool
    compression: str
    bandwidth_limit: int
    peers_count: int
    oauth_enabled: bool = False
    replication: Replication


class ClusterStats(msgspec.Struct, frozen=True, kw_only=True):
    """Totals for the replications of the last 30 days, excluding failed ones.

    Attributes:
        total_nodes: The number of peer connections.
        online_nodes: The number of working peer connections.
        last_replication: The start time of the latest replication.
        active_replications: The number of peer connections that are transferring files.
        average_bandwidth: Bytes per second while files were being transferred.
        average_bandwidth_str: The average bandwidth in human-readable form.
    """

    total_nodes: int
    online_nodes: int
    total_replications: int
    total_bytes_synced: int
    total_files_synced: int
    last_replication: datetime | None
    active_replications: int
    average_bandwidth: float
    average_bandwidth_str: str


class ClusterNode(msgspec.Struct, frozen=True, kw_only=True):
    """A peer connection.

    Attributes:
        id: The node ID of the peer.
        name: The connection's label, or else the node's name, or else its ID.
        address: The peer's host.
        port: The peer's port.
        enabled: False while a user has paused the connection.
        last_seen: The last time this node had all of the peer's changes.
        status: ``unknown`` (never responded), ``online``, ``offline``, ``syncing`` or ``error``.
        last_error: The current error, if any.
        created_at: The time at which the connection was added.
        updated_at: The last time the connection went up or down.
    """

    id: int
    name: str
    address: str
    port: int
    enabled: bool
    last_seen: datetime | None
    status: str
    last_error: str | None
    total_pushes: int
    total_pulls: int
    bytes_pushed: int
    bytes_pulled: int
    created_at: datetime
    updated_at: datetime


class ClusterNodes(msgspec.Struct, frozen=True):
    """The peer connections, sorted by name."""

    nodes: list[ClusterNode]


class ClusterEvent(msgspec.Struct, frozen=True, kw_only=True):
    """A past replication. See ``GET /sync/history``.

    Attributes:
        bandwidth: Bytes per second.
    """

    id: int
    node_id: int
    node_name: str
    direction: str
    start_time: datetime
    end_time: datetime | None
    duration_ms: int | None
    bytes_transferred: int
    files_transferred: int
    files_skipped: int
    status: str
    error_message: str | None
    bandwidth: float


class ClusterEvents(msgspec.Struct, frozen=True):
    """Past replications, newest first."""

    events: list[ClusterEvent]


class NodeRequest(RequestBody):
    """A peer connection to add, or to update if the name already exists.

    Attributes:
        name: The connection's label.
        address: Host and port. The default port is 6830. Use a URL to select ``https``.
        enabled: False pauses the connection.
    """

    name: str = ""
    address: str = ""
    enabled: bool = True


class NodeNameRequest(RequestBody):
    """The peer connection to remove."""

    name: str = ""


class ReplicateRequest(RequestBody):
    """A request to replicate now.

    Attributes:
        peer: The name of the peer, or empty for all peers.
        direction: ``push`` or ``pull``.
    """

    peer: str = ""
    direction: str = "push"


class Outcome(msgspec.Struct, frozen=True):
    """The result of a request.

    Attributes:
        status: ``success`` or ``error``. A stop request returns ``stopping`` or ``not_running``.
        message: A one-sentence description.
    """

    status: str
    message: str


def _with_console_errors(handler: Handler) -> Handler:
    """Wrap a handler so that its errors include the fields these consoles read."""

    @wraps(handler)
    async def answering(call: Call) -> Response:
        try:
            return await handler(call)
        except AeorError as error:
            error.details |= {"status": "error", "message": error.message}
            raise

    return answering


# Status


@routes.add("GET", f"{_ROUTE_PREFIX}/status")
async def show_status(call: Call) -> Json[ClusterStatus]:
    """Return the status of this node and of the replication in progress."""
    node, peers = call.node, await peer_states(call.node)
    names = await blocking.run(node.member.node_names)
    kinds = {peer.compression.value for peer in peers} or {"zstd"}
    limits = [peer.bandwidth_limit for peer in peers]
    reply = ClusterStatus(
        node_name=names.get(node.member.node_id) or str(node.member.node_id),
        port=(call.request.scope.get("server") or ("", 0))[1] or 0,
        auto_replicate=any(peer.enabled and peer.auto_sync for peer in peers),
        compression=kinds.pop() if len(kinds) == 1 else "mixed",
        bandwidth_limit=max(limits) if limits and all(limits) else 0,
        peers_count=len(peers),
        replication=_current_replication(node, peers),
    )
    return json_response(reply)


def _current_replication(node: Node, peers: list[PeerState]) -> Replication:
    running = next((peer for peer in peers if peer.progress is not None), None)
    if running is None or running.progress is None:
        return Replication()
    now, it = node.wall.now_ms(), running.progress
    end = None
    if it.bytes_done:
        end = it.started_at + (now - it.started_at) * it.bytes_total // it.bytes_done
    return Replication(
        running=True,
        current_peer=running.display_name,
        direction=it.direction,
        progress=round(100 * it.bytes_done / max(1, it.bytes_total), 1),
        current_file=it.path or "",
        files_total=it.files_total,
        files_done=it.files_done,
        bytes_total=it.bytes_total,
        bytes_done=it.bytes_done,
        start_time=optional_datetime(it.started_at),
        estimated_end=optional_datetime(end),
    )


@routes.add("GET", f"{_ROUTE_PREFIX}/stats")
async def show_stats(call: Call) -> Json[ClusterStats]:
    """Return replication totals."""
    peers = await peer_states(call.node)
    sums = (await blocking.run(call.node.sync_stats.history.totals)).values()
    size, took_ms = sum(one.bytes for one in sums), sum(one.busy_ms for one in sums)
    speed = size * 1000 / took_ms if took_ms else 0.0
    reply = ClusterStats(
        total_nodes=len(peers),
        online_nodes=sum(_peer_status_word(peer) in {"online", "syncing"} for peer in peers),
        total_replications=sum(one.cycles for one in sums),
        total_bytes_synced=size,
        total_files_synced=sum(one.files for one in sums),
        last_replication=optional_datetime(max((one.last_at for one in sums), default=None)),
        active_replications=sum(peer.progress is not None for peer in peers),
        average_bandwidth=speed,
        average_bandwidth_str=f"{speed / 1e6:.2f} MB/s",
    )
    return json_response(reply)


@routes.add("GET", f"{_ROUTE_PREFIX}/nodes")
async def list_nodes(call: Call) -> Json[ClusterNodes]:
    """List the peer connections, sorted by name."""
    sums = await blocking.run(call.node.sync_stats.history.totals)
    found = [_to_cluster_node(peer, sums) for peer in await peer_states(call.node)]
    return json_response(
        ClusterNodes(sorted(found, key=lambda one: (one.name.casefold(), one.id)))
    )


def _to_cluster_node(peer: PeerState, sums: Mapping[tuple[int, str], CycleTotals]) -> ClusterNode:
    url, status = urlsplit(peer.address), _peer_status_word(peer)
    problem = peer.sync_status.last_error if peer.state == "active" else peer.reason
    pushed = sums.get((peer.node_id, "push"), _NO_SUMS)
    pulled = sums.get((peer.node_id, "pull"), _NO_SUMS)
    return ClusterNode(
        id=peer.node_id,
        name=peer.display_name,
        address=url.hostname or "",
        port=url.port or SCHEME_PORTS.get(url.scheme, DEFAULT_PORT),
        enabled=peer.enabled,
        last_seen=optional_datetime(peer.last_sync_at),
        status=status,
        last_error=None if status in {"online", "syncing"} else problem,
        total_pushes=pushed.cycles,
        total_pulls=pulled.cycles,
        bytes_pushed=pushed.bytes,
        bytes_pulled=pulled.bytes,
        created_at=utc_datetime(peer.added_at),
        updated_at=utc_datetime(peer.since),
    )


def _peer_status_word(peer: PeerState) -> str:
    if peer.progress is not None:
        return "syncing"
    if peer.state == "active":
        return "error" if peer.sync_status.last_error else "online"
    if peer.state == "honeymoon":
        return "error"
    return "unknown" if peer.last_sync_at is None else "offline"


# Actions


@routes.add(
    "POST",
    f"{_ROUTE_PREFIX}/nodes/add",
    request=NodeRequest,
    errors=(NotFoundError, ConflictError),
)
@_with_console_errors
async def add_node(call: Call) -> Json[Outcome]:
    """Add a peer connection, or update the connection with that name."""
    permissions.reject_administrator(call, "add a node")
    request = await call.body(NodeRequest)
    if not (request.name and request.address):
        raise BadRequestError("Name and address are required")
    member, address = call.node.member, expand_address(request.address)
    known = await _find_peer_id(call.node, request.name)
    if known is None:
        await member.add_peer(address, PeerSettings(label=request.name, enabled=request.enabled))
    else:
        await member.change_peer(known, PeerPatch(address=address, enabled=request.enabled))
    return json_response(Outcome("success", "Peer added successfully"))


@routes.add(
    "POST", f"{_ROUTE_PREFIX}/nodes/remove", request=NodeNameRequest, errors=(NotFoundError,)
)
@_with_console_errors
async def remove_node(call: Call) -> Json[Outcome]:
    """Remove a peer connection."""
    request = await call.body(NodeNameRequest)
    if not request.name:
        raise BadRequestError("Name is required")
    known = await _find_peer_id(call.node, request.name)
    if known is not None:
        await call.node.member.remove_peer(known)
    return json_response(Outcome("success", "Peer removed successfully"))


@routes.add(
    "POST",
    f"{_ROUTE_PREFIX}/replicate",
    request=ReplicateRequest,
    errors=(NotFoundError,),
    may_be_empty=True,
)
@_with_console_errors
async def replicate(call: Call) -> Json[Outcome]:
    """Start replication with one peer or all peers, without waiting for completion."""
    data = await call.bytes(_MAX_BODY)
    request = call.parse(data, ReplicateRequest) if data.strip() else ReplicateRequest()
    if request.direction not in DIRECTIONS:
        raise BadRequestError(f"direction must be {' or '.join(DIRECTIONS)}")
    known = await _requested_peer_id(call.node, request.peer)
    cycle = call.node.member.trigger_sync(node_id=known, is_push=request.direction == "push")
    task = asyncio.create_task(cycle)
    _background_cycles.add(task)
    task.add_done_callback(_background_cycles.discard)
    return json_response(Outcome("success", "Replication started"))


@routes.add("POST", f"{_ROUTE_PREFIX}/stop")
@_with_console_errors
async def stop(call: Call) -> Json[Outcome]:
    """Stop all replications in progress."""
    if call.node.member.stop_cycles():
        return json_response(Outcome("stopping", "Replication is stopping"))
    return json_response(Outcome("not_running", "No replication is running"))


# History


@routes.add(
    "GET",
    f"{_ROUTE_PREFIX}/history",
    errors=(NotFoundError,),
    parameters=(
        integer_parameter("limit", "The maximum number of rows. The default is 50.", minimum=1),
        text_parameter("node", "Filter by node name."),
        choice_parameter("direction", DIRECTIONS, "Filter by direction."),
        choice_parameter("status", STATUSES, "Filter by status."),
    ),
)
@_with_console_errors
async def show_history(call: Call) -> Json[ClusterEvents]:
    """List past replications, newest first."""
    query = call.query
    connections = {peer.node_id: peer.display_name for peer in await peer_states(call.node)}
    names = {**await blocking.run(call.node.member.node_names), **connections}
    rows = await blocking.run(
        call.node.sync_stats.history.rows,
        peer=await _requested_peer_id(call.node, query.text("node") or ""),
        direction=query.choice("direction", (*DIRECTIONS, ""), "") or None,
        status=query.choice("status", (*STATUSES, ""), "") or None,
        limit=min(query.integer("limit", 1) or _DEFAULT_HISTORY_ROWS, MAX_LIMIT),
    )
    return json_response(ClusterEvents([_to_cluster_event(row, names) for row in rows]))


def _to_cluster_event(row: CycleRow, names: Mapping[int, str]) -> ClusterEvent:
    took = row.duration_ms
    return ClusterEvent(
        id=row.id,
        node_id=row.peer,
        node_name=names.get(row.peer, str(row.peer)),
        direction=row.direction,
        start_time=utc_datetime(row.started_at),
        end_time=None if took is None else utc_datetime(row.started_at + took),
        duration_ms=took,
        bytes_transferred=row.bytes,
        files_transferred=row.files,
        files_skipped=row.skipped,
        status=row.status,
        error_message=row.error,
        bandwidth=row.bytes * 1000 / took if took else 0.0,
    )


# Names


async def _find_peer_id(node: Node, name: str) -> int | None:
    """Return the node id of the peer with a name; None if none has it."""
    return next((one.node_id for one in await peer_states(node) if one.display_name == name), None)


async def _requested_peer_id(node: Node, name: str) -> int | None:
    """Return the node id of the named peer, or None for all peers if the name is empty."""
    if not name:
        return None
    if (known := await _find_peer_id(node, name)) is None:
        raise NotFoundError(f"there is no peer {name:.80}")
    return known
