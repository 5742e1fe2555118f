"""``POST /system/rotations``: tells nodes and devices that the signing key was replaced."""

from aeorsync.errors import RateLimitedError
from aeorsync.node.api.request.credentials import client_address
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.cluster.rotation.completion import SUCCESSIONS
from aeorsync.runtime import blocking
from aeorsync.wire.rotation import ROTATIONS_PATH, RotationsReply, RotationsRequest

routes = Routes()


@routes.add(
    "POST",
    ROTATIONS_PATH,
    access=Audience.OPEN,
    request=RotationsRequest,
    errors=(RateLimitedError,),
)
async def exchange_rotations(call: Call) -> Json[RotationsReply]:
    """Exchange the notices of replaced signing keys, and list the new certificate authorities.

    A notice that is not valid for this node is ignored.
    """
    node = call.node
    address = client_address(call.request.scope)
    node.limits.rotation_requests.count_attempt(address, node.wall.monotonic())
    request = await call.body(RotationsRequest)
    notice = None
    if node.rotations is not None:
        if request.notice is not None:
            await node.rotations.follow(request.notice)
        notice = await blocking.run(node.rotations.find_notice, request.cluster)
    successions = await blocking.run(SUCCESSIONS.read, node.repository) or []
    return json_response(RotationsReply(node.cluster, notice, tuple(successions)))
