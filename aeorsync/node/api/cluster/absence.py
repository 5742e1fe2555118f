"""``POST /sync/absence``: decides what to do with files deleted while this node was away."""

from typing import Literal

from aeorsync.errors import ConflictError
from aeorsync.node.api.request import permissions
from aeorsync.node.api.web.endpoint import IDEMPOTENCY_KEY, Call, Json, Routes, json_response
from aeorsync.wire.bodies import RequestBody
from aeorsync.wire.members import AbsenceReply

routes = Routes()


class AbsenceRequest(RequestBody):
    """The decision about files that other nodes deleted while this node was offline.

    Attributes:
        files: ``delete`` deletes them on this node too. ``keep`` restores them on all nodes.
    """

    files: Literal["delete", "keep"]


@routes.add(
    "POST",
    "/sync/absence",
    request=AbsenceRequest,
    errors=(ConflictError,),
    parameters=(IDEMPOTENCY_KEY,),
    is_local=True,
)
async def resolve_absence(call: Call) -> Json[AbsenceReply]:
    """Delete or keep the files that other nodes deleted while this node was offline."""
    permissions.reject_peer(
        call, "cannot decide about files that were deleted while this node was offline"
    )
    request = await call.body(AbsenceRequest)
    member = call.node.member
    deletes = request.files == "delete"
    deleted = await member.absence.apply_user_decision(
        deletes=deletes, author=call.caller.author_mark
    )
    for peer in member.peers():
        member.wake_peer_connection(peer.node_id)
    return json_response(AbsenceReply(deleted))
