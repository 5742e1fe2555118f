"""``/sync/leaving``: lets this node leave the cluster (`cluster.placement.leaving`)."""

from aeorsync.api.request import permissions
from aeorsync.api.web.endpoint import ID, Call, Json, Routes, answer
from aeorsync.cluster.placement.leaving import LeavingState
from aeorsync.errors import ConflictError

routes = Routes()


@routes.add("GET", "/sync/leaving")
async def show_leaving(call: Call) -> Json[LeavingState]:
    """Show whether this node is leaving the cluster, and how far it is."""
    return answer(call.node.member.leaving.state)


@routes.add("PUT", "/sync/leaving", errors=(ConflictError,), parameters=(ID,))
async def leave(call: Call) -> Json[LeavingState]:
    """Let this node leave: others take over all that only it has."""
    permissions.require_person(call, "cannot make a node leave")
    await call.node.member.leaving.begin(call.intent)
    return answer(call.node.member.leaving.state)


@routes.add("DELETE", "/sync/leaving", parameters=(ID,))
async def stay(call: Call) -> Json[LeavingState]:
    """Let this node stay after all."""
    permissions.require_person(call, "cannot make a node stay")
    await call.node.member.leaving.stay(call.intent)
    return answer(call.node.member.leaving.state)
