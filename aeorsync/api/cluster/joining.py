"""``POST /sync/joining``: makes this running node join another cluster."""

from aeorsync.api.request import permissions
from aeorsync.api.state.node import ClusterJoiner
from aeorsync.api.web.endpoint import Call, Json, Routes, json_response
from aeorsync.errors import (
    ConflictError,
    UnavailableError,
)
from aeorsync.wire.peers import JoiningReply, JoiningRequest

routes = Routes()


@routes.add("POST", "/sync/joining", request=JoiningRequest, errors=(ConflictError,))
async def join_other_cluster(call: Call) -> Json[JoiningReply]:
    """Join the cluster of another node, keeping all files and keys."""
    request = await call.body(JoiningRequest)
    return json_response(await require_joiner(call).join(request))


def require_joiner(call: Call) -> ClusterJoiner:
    """Return the service that joins clusters, after checking that the caller is no peer."""
    permissions.reject_peer(call, "cannot make a node join")
    permissions.reject_administrator(call, "make a node join")
    if call.node.joiner is None:
        raise UnavailableError("this node cannot join another cluster while it runs")
    return call.node.joiner
