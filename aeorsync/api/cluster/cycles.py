"""``/sync/trigger`` runs cycles with peers now, and ``/sync/stop`` stops those that run.

By ``/sync/cycles``, peers tell of those that they ran with this node, and how far they are.
"""

import msgspec

from aeorsync.api.request.credentials import caller_id, caller_run
from aeorsync.api.request.parameters import Query
from aeorsync.api.web.endpoint import Call, Json, Parameter, Routes, json_response
from aeorsync.cluster.on_demand import TriggerReport
from aeorsync.cluster.peers.sync_stats import CycleStopped
from aeorsync.errors import BadRequestError, NotFoundError
from aeorsync.runtime import bridge
from aeorsync.wire.headers import FROM_HEADER
from aeorsync.wire.peers import CyclesNoted, CyclesTold

_DIRECTIONS = ("pull", "push")

routes = Routes()


class StopReply(msgspec.Struct, frozen=True):
    """The cycles that were stopped; none if none ran."""

    stopped: list[CycleStopped]


@routes.add(
    "POST",
    "/sync/trigger",
    errors=(NotFoundError,),
    parameters=(
        Parameter("peer", {"type": "integer"}, "Node id of the only peer to ask."),
        Parameter(
            "direction",
            {"type": "string", "enum": list(_DIRECTIONS)},
            "`pull` (the default) what this node lacks, or `push` what the peer lacks.",
        ),
        Parameter(
            "force_activate",
            {"type": "boolean"},
            "Pull also from peers whose clocks have not settled.",
        ),
    ),
)
async def trigger(call: Call) -> Json[TriggerReport]:
    """Run a cycle with every peer, or one, now, and tell how it went."""
    query = Query.of(call)
    direction = query.text("direction") or "pull"
    if direction not in _DIRECTIONS:
        raise BadRequestError(f"direction must be {' or '.join(_DIRECTIONS)}; nothing was done")
    report = await call.node.member.trigger(
        force_activate=query.flag("force_activate"),
        node_id=query.integer("peer", 1),
        is_push=direction == "push",
    )
    return json_response(report)


@routes.add(
    "POST",
    "/sync/stop",
    errors=(NotFoundError,),
    parameters=(Parameter("peer", {"type": "integer"}, "Node id of the only peer to ask."),),
)
async def stop(call: Call) -> Json[StopReply]:
    """Stop the cycles that run with every peer, or one; what they have taken stays."""
    query = Query.of(call)
    return json_response(StopReply(call.node.member.stop_cycles(query.integer("peer", 1))))


@routes.add(
    "POST",
    "/sync/cycles",
    request=CyclesTold,
    parameters=(Parameter(FROM_HEADER, {"type": "integer"}, "Node id of the caller.", "header"),),
)
async def hear(call: Call) -> Json[CyclesNoted]:
    """Be told how cycles went that the caller ran with this node, for the history.

    The caller also says how far it has taken the changes here.
    """
    request, peer = await call.body(CyclesTold), caller_id(call.request.scope)
    if peer is None:
        raise BadRequestError(f"{FROM_HEADER} must name the node that ran the cycles")
    link = call.node.member.links.by_node_id(peer)
    address = "" if link is None else link.record.address
    if request.cycles:
        await bridge.run(call.node.sync_stats.record_peer_cycles, peer, address, request.cycles)
    if request.taken is not None and call.caller.is_peer:
        run = caller_run(call.request.scope) or 0
        await call.node.member.guarantees.acknowledged(peer, request.taken, run)
    return json_response(CyclesNoted(len(request.cycles)))
