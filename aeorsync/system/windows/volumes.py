"""The ``volumes`` part for Windows. A volume that is mounted in a folder counts as a junction."""

import ctypes
import struct
import sys
from ctypes import wintypes
from typing import Final

from aeorsync.system.interface.files import StrPath
from aeorsync.system.interface.volumes import Capabilities, Space, WalIndex
from aeorsync.system.windows import disks, entries, handles, native
from aeorsync.system.windows.names import name_error

assert sys.platform == "win32"  # noqa: S101 - for the type checker


_NATIVE_TYPES: Final = frozenset({"NTFS", "ReFS"})
_FAT_TYPES: Final = frozenset({"FAT", "FAT32", "exFAT"})
_PERSISTENT_ACLS: Final = 0x8
_READ_ONLY_VOLUME: Final = 0x80000
_DEVICE_INFORMATION: Final = 4
_DEVICE: Final = struct.Struct("<4xI")
_REMOTE_DEVICE: Final = 0x10
_FULL_SIZE_INFORMATION: Final = 7
_FULL_SIZE: Final = struct.Struct("<qq8xII")
"""All clusters, those available to this user, sectors per cluster, and bytes per sector."""

_POINTER: Final = wintypes.LPVOID
_get_volume_information: Final = native.declare(
    "kernel32",
    "GetVolumeInformationByHandleW",
    wintypes.BOOL,
    *(wintypes.HANDLE, _POINTER, wintypes.DWORD, _POINTER, _POINTER, _POINTER),
    *(_POINTER, wintypes.DWORD),
)


def capabilities(descriptor: int) -> Capabilities:
    handle = handles.from_descriptor(descriptor)
    file_system, flags = _read_type_and_flags(handle)
    typical = capabilities_of_type(file_system, is_remote=is_on_file_server(handle))
    return typical._replace(has_access_lists=True) if flags & _PERSISTENT_ACLS else typical


def capabilities_of_type(file_system: str, *, is_remote: bool) -> Capabilities:
    """Return what a type of volume can do. Most file servers claim to be NTFS."""
    is_native = file_system in _NATIVE_TYPES and not is_remote
    is_fat = file_system in _FAT_TYPES and not is_remote
    return Capabilities(
        file_system=file_system,
        has_modes=False,
        has_symlinks=False,
        has_symlink_times=False,
        has_attributes=False,
        has_stable_inodes=is_native,
        has_unique_inodes=is_native,
        has_stable_id=is_native,
        has_change_time=is_native if is_native or is_fat else None,
        has_reliable_sync=False,
        has_placeholders=not is_fat,
        preserves_names=is_native or is_fat,
        ignores_case=True,
        has_mandatory_locks=True,
        is_network=is_remote,
        has_access_lists=is_native,
    )


def space(target: StrPath | int) -> Space:
    if not isinstance(target, int):
        with handles.open_raw(handles.locate(target), 0, handles.NO_RECALL) as handle:
            return _read_space(handle)
    return _read_space(handles.from_descriptor(target))


def volume_id(descriptor: int) -> int:
    return entries.stat_handle(handles.from_descriptor(descriptor)).st_dev


def disk_ids(directory: int) -> frozenset[str]:
    handle, ids = handles.from_descriptor(directory), {str(volume_id(directory))}
    if not is_on_file_server(handle):
        ids |= disks.find_disks(handle)
    return frozenset(ids)


def lacks_metadata_space(descriptor: int) -> bool:  # noqa: ARG001
    return False


def wal_index(database: StrPath) -> WalIndex | None:  # noqa: ARG001
    return None


def mount_id(target: StrPath | int) -> str:
    if not isinstance(target, int):
        native.close_handle(handles.open_raw(handles.locate(target), 0, handles.DIRECTORY))
    return ""


def mount_points(directory: int) -> frozenset[str]:  # noqa: ARG001
    return frozenset()


def physical_location(path: str) -> tuple[str, str] | None:
    try:
        with handles.open_raw(handles.locate(path), 0, handles.DIRECTORY) as handle:
            device = entries.stat_handle(handle).st_dev
            inner = handles.final_path(handle, handles.VOLUME_NAME_NONE)
    except OSError:
        return None
    return f"{device:08X}", inner.replace("\\", "/").rstrip("/") or "/"


def sync(descriptor: int) -> None:
    """Do nothing: only an administrator may flush a whole volume."""


def _read_space(handle: int) -> Space:
    total, free, sectors, size = handles.query_volume(handle, _FULL_SIZE_INFORMATION, _FULL_SIZE)
    is_read_only = bool(_read_type_and_flags(handle)[1] & _READ_ONLY_VOLUME)
    cluster = sectors * size
    return Space(total * cluster, free * cluster, free * cluster, is_read_only)


def _read_type_and_flags(handle: int) -> tuple[str, int]:
    """Return the name of the file system and its flags; empty if its driver does not tell."""
    name, flags = ctypes.create_unicode_buffer(wintypes.MAX_PATH + 1), wintypes.DWORD()
    _get_volume_information(handle, None, 0, None, None, ctypes.byref(flags), name, len(name))
    return name.value, flags.value


def is_on_file_server(handle: int) -> bool:
    """Whether an open entry is on a network share."""
    try:
        return bool(handles.query_volume(handle, _DEVICE_INFORMATION, _DEVICE)[0] & _REMOTE_DEVICE)
    except OSError:
        return True  # the cautious answer: such a volume is scanned instead of trusted
