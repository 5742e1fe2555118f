"""`GET /system/health` and others: report the state of the node to load balancers and people."""

import os
import shutil
from pathlib import Path
from typing import Literal

from aeorsync import __version__
from aeorsync.api.web.endpoint import Access, Call, Json, Routes, answer
from aeorsync.api.web.replies import HealthReply, ReadyReply
from aeorsync.errors import UnavailableError
from aeorsync.runtime import bridge

DEGRADED = 0.90
UNHEALTHY = 0.98

routes = Routes()

Status = Literal["healthy", "degraded", "unhealthy"]


def disk_status(used: float) -> Status:
    """Return the status for a disk of which this share, 0 to 1, is in use."""
    if used > UNHEALTHY:
        return "unhealthy"
    return "degraded" if used > DEGRADED else "healthy"


def _is_there(folder: Path) -> bool:
    """Whether a folder has not been moved away, and its disk answers."""
    try:
        folder.stat()
    except OSError:
        return False
    return True


def disk_use(folder: Path | None) -> float:
    """Return the share of a folder's disk that is in use, as ordinary users see it.

    All is in use where nothing can be written: Linux mounts a disk that fails so.
    """
    if folder is None:
        return 0.0
    if not _is_there(folder) or os.statvfs(folder).f_flag & os.ST_RDONLY:
        return 1.0
    usage = shutil.disk_usage(folder)
    return usage.used / max(1, usage.used + usage.free)


@routes.add("HEAD", "/system/health", access=Access.OPEN, needs_ready=False, is_watched=True)
@routes.add("GET", "/system/health", access=Access.OPEN, needs_ready=False, is_watched=True)
async def health(call: Call) -> Json[HealthReply]:
    """How the node is: by its disk, by exposed keys, and whether its cluster accepts it."""
    if call.node.member.shut_out.reason is not None:
        return answer(HealthReply("unhealthy", __version__))
    status = disk_status(await bridge.run(disk_use, call.node.folder))
    if status == "healthy" and any(key.is_valid for key in call.node.files.exposed.found):
        status = "degraded"  # why, and where, only root learns: GET /sync/status
    return answer(HealthReply(status, __version__))


@routes.add("HEAD", "/system/ready", access=Access.OPEN)
@routes.add("GET", "/system/ready", access=Access.OPEN)
async def ready(call: Call) -> Json[ReadyReply]:
    """Whether the node is ready: 503 while it starts, stops, lacks data, or is shut out.

    While it starts and stops, `api.web.startup_gate` answers.

    Balancers had better ask another node then.
    """
    if reason := call.node.member.shut_out.reason:
        raise UnavailableError(f"not ready: {reason}")
    folder = None if call.node.repository.store.is_shared else call.node.folder
    if folder is not None and not await bridge.run(_is_there, folder):
        raise UnavailableError("not ready: its data folder is gone, or the disk fails")
    if call.node.repository.placement.has_lost:
        raise UnavailableError(f"not ready: {call.node.member.keeper.moves.told}")
    return answer(ReadyReply())
