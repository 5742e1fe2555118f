"""The ``fuse`` part for systems on which aeorsync cannot mount."""

# The signatures are those of the protocol, which documents them.
# ruff: noqa: ARG001, D103

from pathlib import Path
from typing import NoReturn

from aeorsync.system import user
from aeorsync.system.interface.fuse import ALTERNATIVES, FileSystem, MountError


def require_support() -> NoReturn:
    raise MountError(f"mounting works only on Linux, not on {user.system_name()}. {ALTERNATIVES}")


async def mount(
    directory: Path,
    file_system: FileSystem,
    *,
    is_read_only: bool = False,
    admits_others: bool = False,
) -> NoReturn:
    require_support()


def find_group(name: str) -> NoReturn:
    require_support()


def clear_stale_mount(directory: Path) -> bool:
    return False


def program_name(pid: int) -> str:
    return ""


def program_age_s(pid: int) -> float | None:
    return None


def job_of(pid: int) -> int:
    return 0


def has_job_ended(job: int) -> bool:
    return False
