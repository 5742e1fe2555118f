"""Endpoints for monitoring: metrics for Prometheus, past sync cycles, and health of the sync."""

import re
from collections.abc import Sequence
from typing import Final

import msgspec
from starlette.responses import Response

from aeorsync.errors import BadRequestError
from aeorsync.node.api.attention.listing import list_for_root
from aeorsync.node.api.cluster.safety import describe_safety
from aeorsync.node.api.request import permissions
from aeorsync.node.api.state.counters import MEDIA_TYPE, ScrapeValues
from aeorsync.node.api.state.node import Node
from aeorsync.node.api.web.endpoint import (
    Audience,
    Call,
    Json,
    Routes,
    choice_parameter,
    flag_parameter,
    integer_parameter,
    json_response,
)
from aeorsync.node.api.web.query import Query
from aeorsync.node.cluster.acknowledgements.guarantees import PeerLag
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.lag import SyncHealth, sync_health
from aeorsync.node.cluster.peers.records import is_valid_id
from aeorsync.node.storage.records.sync_history import DIRECTIONS, MAX_LIMIT, STATUSES, CycleRow
from aeorsync.runtime import blocking
from aeorsync.wire.peer_states import PeerState

DEFAULT_LIMIT: Final = 100
_NUMBER: Final = re.compile(r"[0-9]{1,19}\Z", re.ASCII)

routes = Routes()


class CyclesReply(msgspec.Struct, frozen=True):
    """A page of sync cycles, newest first.

    Attributes:
        items: The cycles.
        more: Whether there are older cycles. Pass the last id as ``before`` to get them.
    """

    items: list[CycleRow]
    more: bool


class SyncHealthReply(msgspec.Struct, frozen=True, rename="camel"):
    """Whether the node is in sync with its peers.

    Attributes:
        healthy: Whether data is arriving from every peer that is not paused.
        unhealthy_nodes: Ids of the peers from which no data is arriving.
        laggy_nodes: Ids of the peers from which data is arriving too slowly.
        avg_lag_ms: Average lag of this node behind its peers.
    """

    healthy: bool
    unhealthy_nodes: tuple[int, ...]
    laggy_nodes: tuple[int, ...]
    avg_lag_ms: int


@routes.add(
    "GET",
    "/system/metrics",
    access=Audience.USER,
    media=("text/plain",),
    ignores_unknown_parameters=True,
)
@routes.add(
    "GET", "/metrics", access=Audience.USER, media=("text/plain",), ignores_unknown_parameters=True
)
async def show_metrics(call: Call) -> Response:
    """Get all metrics in the Prometheus text format."""
    permissions.require_node_access(call)
    node = call.node
    peers = node.member.peers()
    is_leader = node.leader.address is None
    values = ScrapeValues(
        node_id=node.member.node_id,
        now_ms=node.wall.now_ms(),
        peers=peers,
        names=await blocking.run(node.member.node_names),
        waiting_clients=len(node.member.guarantees.writers.waiting),
        progress=await blocking.run(_peer_progress, node.member, peers),
        cycle_totals=dict(node.sync_stats.sums),
        sync_health=_node_sync_health(node),
        queued_writes=node.repository.queued_operations,
        streams=node.bus.listener_count,
        backup=await node.backup_status(),
        moves=node.member.rebalancer.moves,
        search=None if node.search is None else await blocking.run(node.search.state),
        attention=await list_for_root(node) if is_leader else None,
        safety=await describe_safety(node) if is_leader else None,
    )
    text = await blocking.run(_render_metrics_text, node, values)
    return Response(text, headers={"Cache-Control": "no-store", "Content-Type": MEDIA_TYPE})


def _peer_progress(member: Member, peers: list[PeerState]) -> dict[int, PeerLag]:
    """Return the replication progress of each peer that reports it. Blocking."""
    reported = ((peer.node_id, member.guarantees.peer_lag(peer.node_id)) for peer in peers)
    return {node_id: progress for node_id, progress in reported if progress is not None}


def _render_metrics_text(node: Node, values: ScrapeValues) -> bytes:
    from aeorsync.node.api.operations.prometheus import render_metrics  # noqa: PLC0415 - see there

    return render_metrics(node.counters, values, node.repository, node.wall)


@routes.add("GET", "/sync/health")
async def show_sync_health(call: Call) -> Json[SyncHealthReply]:
    """Check whether this node is in sync with its peers."""
    health = _node_sync_health(call.node)
    return json_response(
        SyncHealthReply(health.is_healthy, health.unhealthy, health.laggy, health.mean_lag_ms)
    )


def _node_sync_health(node: Node) -> SyncHealth:
    return sync_health(node.member.peers(), node.wall.now_ms(), node.started_ms)


@routes.add(
    "GET",
    "/sync/history",
    parameters=(
        integer_parameter("peer", "List only cycles with this node.", minimum=1),
        choice_parameter("direction", DIRECTIONS, "List only cycles in this direction."),
        choice_parameter("status", STATUSES, "List only cycles with this status."),
        flag_parameter("changed", "List only cycles that changed files."),
        integer_parameter(
            "limit",
            "Maximum number of cycles to return.",
            minimum=1,
            maximum=MAX_LIMIT,
            default=DEFAULT_LIMIT,
        ),
        integer_parameter("before", "List only cycles with a smaller id.", minimum=1),
    ),
)
async def list_sync_cycles(call: Call) -> Json[CyclesReply]:
    """List past sync cycles with each peer, newest first."""
    query = call.query
    limit = query.integer("limit", 1) or DEFAULT_LIMIT
    if limit > MAX_LIMIT:
        raise BadRequestError(f"limit must be a whole number from 1 to {MAX_LIMIT}")
    # One row more than the limit shows whether there are older ones.
    rows = await blocking.run(
        call.node.sync_stats.history.rows,
        peer=_optional_id(query, "peer"),
        direction=_optional_choice(query, "direction", DIRECTIONS),
        status=_optional_choice(query, "status", STATUSES),
        changed=query.flag("changed"),
        limit=limit + 1,
        before=_optional_id(query, "before"),
    )
    return json_response(CyclesReply(rows[:limit], len(rows) > limit))


def _optional_choice(query: Query, name: str, words: Sequence[str]) -> str | None:
    return query.choice(name, words, "") if query.text(name) else None


def _optional_id(query: Query, name: str) -> int | None:
    text = query.text(name)
    if not text:
        return None
    if not _NUMBER.match(text) or not is_valid_id(int(text)):
        raise BadRequestError(f"{name} must be a whole number of at least 1")
    return int(text)
