"""Decides whether a destination is on a safe other disk, for backups and for moves."""

from enum import StrEnum
from pathlib import Path

from aeorsync.system import files, volumes
from aeorsync.system.interface.files import FileDescriptor
from aeorsync.system.interface.volumes import MEMORY, UNKNOWN_DISK


class DiskRisk(StrEnum):
    """Why a destination is unsafe. The value follows its path in a message."""

    SAME_DISK = "is on the node's own disk"
    IN_MEMORY = "is in memory, which a restart erases"


def find_disk_risk(source: Path, destination: Path) -> DiskRisk | None:
    """Return why a destination, which need not exist yet, is no safe place for a copy."""
    disks = _disk_ids(destination)
    if (disks & _disk_ids(source)) - {UNKNOWN_DISK}:
        return DiskRisk.SAME_DISK
    return DiskRisk.IN_MEMORY if MEMORY in disks else None


def is_disk_unknown(source: Path, destination: Path) -> bool:
    """Whether two folders may be on one disk, although `find_disk_risk` finds no risk."""
    return UNKNOWN_DISK in _disk_ids(source) | _disk_ids(destination)


def _disk_ids(folder: Path) -> frozenset[str]:
    folder = folder.resolve()
    for path in (folder, *folder.parents):
        try:
            with FileDescriptor(files.open_directory(path)) as directory:
                return volumes.disk_ids(directory)
        except FileNotFoundError, NotADirectoryError:
            continue
        except OSError:  # the copy reports this, if it matters
            break
    return frozenset()
