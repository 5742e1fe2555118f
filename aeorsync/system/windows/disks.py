"""Finds the physical disks below a volume, with ``IOCTL_VOLUME_GET_VOLUME_DISK_EXTENTS``."""

import ctypes
import struct
import sys
from ctypes import wintypes
from typing import Final

from aeorsync.system.interface.volumes import UNKNOWN_DISK
from aeorsync.system.windows import handles, native

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_VOLUME_NAME_GUID: Final = 0x1
_OPEN_EXISTING: Final = 3
_GET_VOLUME_DISK_EXTENTS: Final = 0x560000
_HEADER: Final = struct.Struct("<I4x")
"""The number of extents."""
_EXTENT: Final = struct.Struct("<I20x")
"""The number of an extent's disk."""
_MAX_EXTENTS: Final = 128

_POINTER, _DWORD = wintypes.LPVOID, wintypes.DWORD
_create_file: Final = native.declare(
    "kernel32",
    "CreateFileW",
    wintypes.HANDLE,
    *(wintypes.LPCWSTR, _DWORD, _DWORD, _POINTER, _DWORD, _DWORD, wintypes.HANDLE),
)
_control_device: Final = native.declare(
    "kernel32",
    "DeviceIoControl",
    wintypes.BOOL,
    *(wintypes.HANDLE, _DWORD, _POINTER, _DWORD, _POINTER, _DWORD, _POINTER, _POINTER),
)


def find_disks(handle: int) -> set[str]:
    """Return names such as ``disk 0`` for an open entry, or else `UNKNOWN_DISK`."""
    try:
        extents = _read_extents(handle)
    except OSError:  # as for an encrypted container, or another virtual drive
        return {UNKNOWN_DISK}
    [count] = _HEADER.unpack_from(extents)
    listed = extents[_HEADER.size :][: count * _EXTENT.size]
    return {f"disk {number}" for [number] in _EXTENT.iter_unpack(listed)} or {UNKNOWN_DISK}


def _read_extents(handle: int) -> bytes:
    # Without what follows the GUID, this path names the volume instead of its root directory.
    name = handles.final_path(handle, _VOLUME_NAME_GUID).partition("}")[0] + "}"
    # Opening a volume without any access right needs no administrator.
    opened = _create_file(name, 0, handles.SHARE_ALL, None, _OPEN_EXISTING, 0, None)
    native.check(opened, name)
    buffer = ctypes.create_string_buffer(_HEADER.size + _MAX_EXTENTS * _EXTENT.size)
    size = ctypes.byref(_DWORD())
    with handles.Handle(opened) as volume:
        request = (volume, _GET_VOLUME_DISK_EXTENTS, None, 0)
        native.check(_control_device(*request, buffer, len(buffer), size, None), name)
    return buffer.raw
