"""Describes mounted volumes with ``fstatfs`` and ``getfsstat`` of ``<sys/mount.h>``."""

import ctypes
import os
from contextlib import suppress
from ctypes import c_char, c_char_p, c_int, c_int32, c_uint32, c_uint64, c_void_p
from typing import Final, NamedTuple

from aeorsync.system.interface.files import FileDescriptor, StrPath
from aeorsync.system.interface.volumes import Space
from aeorsync.system.macos.native.feature import (
    NativeFeature,
    bind,
    check_result,
    encode_path,
    require,
)

NATIVE_FILE_SYSTEMS: Final = frozenset(("apfs", "hfs"))
_MNT_RDONLY: Final = 0x1
_MNT_LOCAL: Final = 0x1000
_MNT_NOWAIT: Final = 2
"""Return cached data, so that an unreachable file server does not block the call."""
_SPARE_ENTRIES: Final = 8
"""Room for volumes that are mounted between counting and listing."""


class Mount(NamedTuple):
    """A mounted volume.

    Attributes:
        file_system: The type as ``mount`` shows it, such as ``apfs`` or ``smbfs``.
        is_local: Whether it is stored on this machine.
        path: Its mount point.
    """

    file_system: str
    is_local: bool
    path: str
    space: Space


class _StatFs(ctypes.Structure):
    """``struct statfs`` with 64-bit inode numbers: 2168 bytes on arm64 and on x86_64."""

    _fields_ = (
        ("f_bsize", c_uint32),
        ("f_iosize", c_int32),
        ("f_blocks", c_uint64),
        ("f_bfree", c_uint64),
        ("f_bavail", c_uint64),
        ("f_files", c_uint64),
        ("f_ffree", c_uint64),
        ("f_fsid", c_int32 * 2),
        ("f_owner", c_uint32),
        ("f_type", c_uint32),
        ("f_flags", c_uint32),
        ("f_fssubtype", c_uint32),
        ("f_fstypename", c_char * 16),
        ("f_mntonname", c_char * 1024),
        ("f_mntfromname", c_char * 1024),
        ("f_flags_ext", c_uint32),
        ("f_reserved", c_uint32 * 7),
    )

    def to_mount(self) -> Mount:
        usable = self.f_bavail if os.geteuid() else self.f_bfree
        sizes = (self.f_bsize * blocks for blocks in (self.f_blocks, self.f_bavail, usable))
        total, free, usable = sizes
        return Mount(
            file_system=os.fsdecode(self.f_fstypename),
            is_local=bool(self.f_flags & _MNT_LOCAL),
            path=os.fsdecode(self.f_mntonname),
            space=Space(total, free, usable, is_read_only=bool(self.f_flags & _MNT_RDONLY)),
        )


class MountCalls:
    """The bound functions."""

    def __init__(self) -> None:
        """Bind the functions that fill the 64-bit structure."""
        # On x86_64 the plain names fill an older structure. arm64 has only the plain names.
        suffix = "$INODE64" if os.uname().machine == "x86_64" else ""
        self._fstatfs = bind(f"fstatfs{suffix}", c_int, c_int, c_void_p)
        self._statfs = bind(f"statfs{suffix}", c_int, c_char_p, c_void_p)
        self._getfsstat = bind(f"getfsstat{suffix}", c_int, c_void_p, c_int, c_int)

    def mount_of(self, target: StrPath | int) -> Mount:
        """Return the volume that holds a path or an open file."""
        found = _StatFs()
        if isinstance(target, int):
            check_result(self._fstatfs(target, ctypes.byref(found)))
        else:
            check_result(self._statfs(encode_path(target), ctypes.byref(found)))
        return found.to_mount()

    def list_mounts(self) -> list[Mount]:
        """Return all mounted volumes."""
        capacity = check_result(self._getfsstat(None, 0, _MNT_NOWAIT)) + _SPARE_ENTRIES
        found = (_StatFs * capacity)()
        count = check_result(self._getfsstat(found, ctypes.sizeof(found), _MNT_NOWAIT))
        return [entry.to_mount() for entry in found[:count]]


def _load_and_check() -> MountCalls:
    calls = MountCalls()
    with FileDescriptor(os.open("/", os.O_RDONLY | os.O_DIRECTORY)) as root:
        roots = calls.mount_of(root), calls.mount_of("/")
    for mount in roots:
        is_plausible = mount.path == "/" and mount.file_system.isalnum() and mount.space.total
        require(is_plausible, "it misdescribed the startup volume")
    paths = [mount.path for mount in calls.list_mounts()]
    require("/" in paths and all(paths), "getfsstat returned an invalid list")
    return calls


FEATURE: Final = NativeFeature("fstatfs", _load_and_check)


def find_mount(target: StrPath | int) -> Mount | None:
    """Return the volume that holds a path or an open file, or None if that is unknown."""
    calls = FEATURE.load()
    with suppress(OSError):
        return calls.mount_of(target) if calls else None
    return None
