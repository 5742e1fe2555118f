"""``/sync/trigger`` starts sync cycles with peers, and ``/sync/stop`` stops them.

With ``/sync/cycles``, peers report the cycles that they ran with this node, and their progress.
"""

import msgspec

from aeorsync.errors import BadRequestError, NotFoundError, StaleError
from aeorsync.node.api.request.credentials import caller_node_id, caller_run_id
from aeorsync.node.api.web.endpoint import (
    Call,
    Json,
    Parameter,
    Routes,
    flag_parameter,
    integer_header,
    integer_parameter,
    json_response,
)
from aeorsync.node.cluster.acknowledgements.voters import lists_digest
from aeorsync.node.cluster.peers.sync_stats import CycleStopped
from aeorsync.runtime import blocking
from aeorsync.wire.headers import FROM_HEADER
from aeorsync.wire.peer_states import TriggerReport
from aeorsync.wire.peers import CycleReports, CycleReportsReply

_DIRECTIONS = ("pull", "push")

routes = Routes()


class StopReply(msgspec.Struct, frozen=True):
    """The sync cycles that were stopped. Empty if none were running."""

    stopped: list[CycleStopped]


@routes.add(
    "POST",
    "/sync/trigger",
    errors=(NotFoundError,),
    parameters=(
        integer_parameter("peer", "Node id of a single peer. Defaults to all peers."),
        Parameter(
            "direction",
            {"type": "string", "enum": list(_DIRECTIONS)},
            "`pull` (the default) fetches the changes that this node is missing. `push` "
            "sends the changes that the peer is missing.",
        ),
        flag_parameter(
            "force_activate", "Also pull from peers whose clock offset is not yet stable."
        ),
    ),
)
async def trigger_sync(call: Call) -> Json[TriggerReport]:
    """Run a sync cycle with one or all peers now, and report the result."""
    query = call.query
    direction = query.text("direction") or "pull"
    if direction not in _DIRECTIONS:
        raise BadRequestError(f"direction must be {' or '.join(_DIRECTIONS)}; nothing was done")
    report = await call.node.member.trigger_sync(
        force_activate=query.flag("force_activate"),
        node_id=query.integer("peer", 1),
        is_push=direction == "push",
    )
    return json_response(report)


@routes.add(
    "POST",
    "/sync/stop",
    errors=(NotFoundError,),
    parameters=(integer_parameter("peer", "Node id of a single peer. Defaults to all peers."),),
)
async def stop_sync(call: Call) -> Json[StopReply]:
    """Stop the running sync cycles with one or all peers. Data already received is kept."""
    return json_response(StopReply(call.node.member.stop_cycles(call.query.integer("peer", 1))))


@routes.add(
    "POST",
    "/sync/cycles",
    request=CycleReports,
    errors=(StaleError,),
    parameters=(integer_header(FROM_HEADER, "Node id of the caller."),),
)
async def record_cycles(call: Call) -> Json[CycleReportsReply]:
    """Report the sync cycles that the caller ran with this node, for the history.

    The caller also reports how far it has replicated this node's changes.
    """
    request, peer = await call.body(CycleReports), caller_node_id(call.request.scope)
    if peer is None:
        raise BadRequestError(f"{FROM_HEADER} must name the node that ran the cycles")
    connection = call.node.member.connections.by_node_id(peer)
    address = "" if connection is None else connection.record.address
    guarantees = call.node.member.guarantees
    taken = request.taken if call.caller.is_peer else None
    if taken is not None and request.lists:
        # Before the cycles are recorded, because the caller repeats them after a StaleError.
        taken = guarantees.positions.restore_lists(peer, taken, request.lists)
    if request.cycles:
        await blocking.run(call.node.sync_stats.record_peer_cycles, peer, address, request.cycles)
    if connection is not None and call.caller.is_peer:
        connection.rejections.record_peer_pulls(request.cycles, taken)
    if taken is None:
        return json_response(CycleReportsReply(len(request.cycles)))
    await guarantees.record_acknowledgement(peer, taken, caller_run_id(call.request.scope) or 0)
    lists = lists_digest(taken.standing.members, taken.hears)
    # 0.6.0 reads `ahead`.
    return json_response(CycleReportsReply(len(request.cycles), lists, ahead=True))
