"""Checks the disk of the data folder for health reports. Blocking."""

import shutil
from pathlib import Path
from typing import Literal

from aeorsync.system import volumes

DEGRADED_USAGE = 0.90
UNHEALTHY_USAGE = 0.98

Status = Literal["healthy", "degraded", "unhealthy"]


def disk_status(used: float) -> Status:
    """Return the status of a disk, given its used fraction from 0 to 1."""
    if used > UNHEALTHY_USAGE:
        return "unhealthy"
    return "degraded" if used > DEGRADED_USAGE else "healthy"


def is_accessible(folder: Path) -> bool:
    """Whether a folder still exists and its disk responds."""
    try:
        folder.stat()
    except OSError:
        return False
    return True


def disk_used_fraction(folder: Path | None) -> float:
    """Return the used fraction of a folder's disk, as unprivileged users see it.

    A read-only disk counts as full, because Linux remounts a failing disk read-only.
    """
    if folder is None:
        return 0.0
    if not is_accessible(folder) or volumes.space(folder).is_read_only:
        return 1.0
    usage = shutil.disk_usage(folder)
    return usage.used / max(1, usage.used + usage.free)


def describe_full_disk(used: float) -> str | None:
    """Return how full a disk is, or None if it is healthy."""
    if disk_status(used) == "healthy":
        return None
    return "full, read-only or gone" if used == 1 else f"{int(used * 100)} % full"
