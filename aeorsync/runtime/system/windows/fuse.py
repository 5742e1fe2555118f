"""Mounted file systems are not supported on Windows."""

from pathlib import Path
from typing import NoReturn

from aeorsync.runtime.system.interface.fuse import ALTERNATIVES, FileSystem, MountError


def require_support() -> NoReturn:
    raise MountError(f"mounting works only on Linux, not on Windows. {ALTERNATIVES}")


async def mount(
    directory: Path,  # noqa: ARG001
    file_system: FileSystem,  # noqa: ARG001
    *,
    is_read_only: bool = False,  # noqa: ARG001
) -> NoReturn:
    require_support()


def clear_stale_mount(directory: Path) -> bool:  # noqa: ARG001
    return False


def program_name(pid: int) -> str:  # noqa: ARG001
    return ""


def program_age_s(pid: int) -> float | None:  # noqa: ARG001
    return None


def job_of(pid: int) -> int:  # noqa: ARG001
    return 0


def has_job_ended(job: int) -> bool:  # noqa: ARG001
    return False
