"""The functions of the ``volumes`` part that are the same on all Unix systems."""

import os

from aeorsync.system.interface.files import StrPath
from aeorsync.system.interface.volumes import Space


def space(target: StrPath | int) -> Space:
    found = os.fstatvfs(target) if isinstance(target, int) else os.statvfs(target)
    usable = found.f_bavail if os.geteuid() else found.f_bfree
    return Space(
        total=found.f_frsize * found.f_blocks,
        free=found.f_frsize * found.f_bavail,
        usable=found.f_frsize * usable,
        is_read_only=bool(found.f_flag & os.ST_RDONLY),
    )


def volume_id(descriptor: int) -> int:
    return os.fstatvfs(descriptor).f_fsid


def name_error(name: str) -> str | None:
    if name in {"", ".", ".."}:
        return "it is reserved" if name else "it is empty"
    if "/" in name:
        return "it contains a slash"
    return "it contains a null character" if "\0" in name else None
