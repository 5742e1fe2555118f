"""`GET /system/health` and others: report the state of the node to load balancers and people."""

from aeorsync import __version__
from aeorsync.errors import UnavailableError
from aeorsync.node.api.state.data_disk import disk_status, disk_used_fraction, is_accessible
from aeorsync.node.api.web.endpoint import Audience, Call, Json, Routes, json_response
from aeorsync.node.api.web.replies import HealthReply, ReadyReply
from aeorsync.runtime import blocking

routes = Routes()


@routes.add(
    "HEAD",
    "/system/health",
    access=Audience.OPEN,
    needs_ready=False,
    ignores_unknown_parameters=True,
)
@routes.add(
    "GET",
    "/system/health",
    access=Audience.OPEN,
    needs_ready=False,
    ignores_unknown_parameters=True,
)
async def health(call: Call) -> Json[HealthReply]:
    """Get the node's health, based on its disk, exposed keys and cluster membership."""
    if call.node.member.rejection.reason is not None:
        return json_response(HealthReply("unhealthy", __version__))
    status = disk_status(await blocking.run(disk_used_fraction, call.node.folder))
    if status == "healthy" and any(key.is_valid for key in call.node.files.exposed_keys.found):
        status = "degraded"  # only root sees the details, in GET /sync/status
    return json_response(HealthReply(status, __version__))


@routes.add("HEAD", "/system/ready", access=Audience.OPEN)
@routes.add("GET", "/system/ready", access=Audience.OPEN)
async def check_readiness(call: Call) -> Json[ReadyReply]:
    """Check readiness: 503 while the node starts, stops, lacks data or is excluded.

    During startup and shutdown, `api.web.startup_gate` responds. After a 503, load balancers
    should use another node.
    """
    if reason := call.node.member.rejection.reason:
        raise UnavailableError(f"not ready: {reason}")
    folder = None if call.node.repository.store.is_shared else call.node.folder
    if folder is not None and not await blocking.run(is_accessible, folder):
        raise UnavailableError("not ready: the data folder is gone, or its disk is failing")
    if call.node.repository.placement.has_lost_packs:
        raise UnavailableError(f"not ready: {call.node.member.rebalancer.moves.recovery_message}")
    return json_response(ReadyReply())
