"""The ``volumes`` part for macOS."""

import errno
import os
import stat
from contextlib import suppress
from typing import Final

from aeorsync.system.interface.files import StrPath
from aeorsync.system.interface.volumes import UNKNOWN_DISK, Capabilities, Space, WalIndex
from aeorsync.system.macos import paths, writing
from aeorsync.system.macos.native import attributes, mounts, open_files
from aeorsync.system.posix import volumes as posix
from aeorsync.system.posix.files import open_directory
from aeorsync.system.posix.volumes import name_error, volume_id

_FAT: Final = frozenset(("msdos", "exfat"))
_WITHOUT_MODES: Final = _FAT | {"ntfs", "smbfs", "webdav", "cd9660", "udf"}


def capabilities(descriptor: int) -> Capabilities:
    mount = mounts.find_mount(descriptor)
    kind = mount.file_system if mount else ""
    is_native = kind in mounts.NATIVE_FILE_SYSTEMS
    return Capabilities(
        file_system=kind,
        has_modes=kind not in _WITHOUT_MODES,
        has_symlinks=is_native or None,  # macOS emulates them on FAT and SMB
        has_symlink_times=is_native,
        # Other volumes store attributes in `._` files, which other systems do not read.
        has_attributes=is_native and attributes.FEATURE.load() is not None,
        has_stable_inodes=is_native,
        has_stable_id=False,  # it is the device number, which depends on the order of mounting
        # HFS+ has whole seconds, which only a probe takes into account.
        has_change_time=True if kind == "apfs" else False if kind in _FAT else None,
        has_reliable_sync=False,
        has_placeholders=True,
        has_mandatory_locks=False,
        # APFS stores the form that it is given, but Finder and most programs decompose a name
        # first, and FSEvents may report either form.
        preserves_names=False,
        ignores_case=True if kind in _FAT else None,  # APFS and HFS+ come in both kinds
        is_network=mount is not None and not mount.is_local,
        detects_writers=open_files.PROCESSES.load() is not None,
    )


def space(target: StrPath | int) -> Space:
    mount = mounts.find_mount(target)
    return mount.space if mount else posix.space(target)


def disk_ids(directory: int) -> frozenset[str]:
    mount, ids = mounts.find_mount(directory), {mount_id(directory)}
    if mount is None:
        ids.add(UNKNOWN_DISK)
    elif mount.is_local:
        from aeorsync.system.macos.disks import find_disks  # noqa: PLC0415 - slow to load

        ids |= find_disks(mount.path)
    return frozenset(ids)


def lacks_metadata_space(descriptor: int) -> bool:  # noqa: ARG001
    return False


def wal_index(database: StrPath) -> WalIndex | None:  # noqa: ARG001
    return None


def mount_id(target: StrPath | int) -> str:
    """Return the device number, which identifies a mount because there are no bind mounts."""
    found = os.stat(target)  # noqa: PTH116
    if not isinstance(target, int) and not stat.S_ISDIR(found.st_mode):
        raise NotADirectoryError(errno.ENOTDIR, os.strerror(errno.ENOTDIR), os.fspath(target))
    return str(found.st_dev)


def mount_points(directory: int) -> frozenset[str]:
    calls = mounts.FEATURE.load()
    with suppress(OSError):
        top = paths.real_path(directory)
        found = calls.list_mounts() if calls else ()
        return frozenset(filter(None, (paths.relative_path(one.path, top) for one in found)))
    return frozenset()


def physical_location(path: str) -> tuple[str, str] | None:
    try:
        directory = open_directory(path)
    except OSError:
        return None
    try:
        return "", paths.real_path(directory)
    except OSError:
        return "", os.path.realpath(path)
    finally:
        os.close(directory)


def sync(descriptor: int) -> None:
    os.sync()
    writing.finish_batch(descriptor)
