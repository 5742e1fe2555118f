"""The ``volumes`` part for Linux."""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.system.interface.files import FileDescriptor, StrPath
from aeorsync.system.interface.volumes import Capabilities, WalIndex
from aeorsync.system.linux import mounts, syncing
from aeorsync.system.linux.btrfs import lacks_metadata_space
from aeorsync.system.linux.files import real_path
from aeorsync.system.linux.mounts import disk_ids, physical_location
from aeorsync.system.linux.syncing import sync
from aeorsync.system.posix.volumes import name_error, space, volume_id

_FAT: Final = frozenset(("vfat", "msdos", "exfat"))
"""Some kernels show a ctime for these, which is lost once the disk is unmounted."""
_COPY_ON_WRITE: Final = frozenset(("btrfs", "xfs"))
_LOCATE: Final = getattr(os, "O_PATH", os.O_RDONLY) | os.O_DIRECTORY | os.O_CLOEXEC
"""Opens a directory even without permission to read it."""


def capabilities(descriptor: int) -> Capabilities:
    kind = mounts.file_system_type(descriptor)
    is_native = mounts.is_linux_native(kind)
    is_unix_like = is_native if is_native or kind in _FAT else None
    return Capabilities(
        file_system=kind,
        has_modes=not mounts.is_from_other_os(kind),
        has_symlinks=is_unix_like,
        has_symlink_times=is_native,
        has_attributes=is_native,
        has_stable_inodes=is_native,
        has_stable_id=mounts.has_stable_id(kind),
        has_change_time=is_unix_like,
        has_reliable_sync=syncing.syncfs_reports_errors() and mounts.honors_syncfs(kind),
        has_placeholders=False,
        has_mandatory_locks=False,
        preserves_names=is_native,
        ignores_case=True if kind in _FAT else None,  # ext4 and others can fold per directory
        is_network=mounts.is_network_file_system(kind),
    )


def wal_index(database: StrPath) -> WalIndex | None:
    try:
        path = Path(os.path.realpath(database))  # SQLite follows symlinks too
        with FileDescriptor(os.open(path.parent, _LOCATE)) as directory:
            kind = mounts.file_system_type(directory)
    except OSError:
        return None  # SQLite reports the problem
    if kind not in _COPY_ON_WRITE:
        return None
    from aeorsync.system.linux.wal_index import MappedIndex  # noqa: PLC0415  # loads ctypes

    return MappedIndex(path, is_btrfs=kind == "btrfs")


def mount_id(target: StrPath | int) -> str:
    if isinstance(target, int):
        return mounts.mount_id(target)
    with FileDescriptor(os.open(target, _LOCATE)) as descriptor:
        return mounts.mount_id(descriptor)


def mount_points(directory: int) -> frozenset[str]:
    with suppress(OSError):
        return mounts.find_mounts_below(real_path(directory))
    return frozenset()
