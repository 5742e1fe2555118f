"""Identifies the file system of an open file, and the capabilities of its type."""

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.system.interface.volumes import MEMORY

_LINUX: Final = frozenset(
    (
        "ext2",
        "ext3",
        "ext4",
        "xfs",
        "btrfs",
        "f2fs",
        "zfs",
        "bcachefs",
        "jfs",
        "nilfs2",
        "reiserfs",
    )
)
_ID_FROM_DEVICE: Final = frozenset(("xfs", "f2fs", "nilfs2"))
_MEMORY: Final = frozenset(("tmpfs", "ramfs", "overlay"))
_OTHER_DISKS: Final = frozenset(
    ("vfat", "msdos", "exfat", "ntfs", "ntfs3", "hfs", "hfsplus", "udf", "iso9660", "fuseblk")
)

_SMB: Final = frozenset(("cifs", "smb3", "smbfs"))
_MOUNTINFO: Final = Path("/proc/self/mountinfo")
_ESCAPED: Final = re.compile(rb"\\([0-7]{3})")


def file_system_type(handle: int) -> str:
    """Return the type of the file system as ``mount`` shows it, like ``ext4`` or ``fuse.sshfs``.

    It is empty where the system does not provide it.
    """
    mount = mount_id(handle)
    with suppress(OSError, IndexError):
        for row in _read_mountinfo() if mount else ():
            if os.fsdecode(row[0]) == mount:
                return os.fsdecode(row[row.index(b"-", 6) + 1])
    return ""


def mount_id(handle: int) -> str:
    """Return the mount ID of an open file, or an empty string if it is unavailable.

    A bind mount has a different ID from the rest of its file system.
    """
    # This runs on every write, so it uses low-level calls.
    with suppress(OSError, IndexError):
        fdinfo = os.open(f"/proc/self/fdinfo/{handle}", os.O_RDONLY | os.O_CLOEXEC)
        try:
            found = os.read(fdinfo, 256).split(b"mnt_id:", 1)[1]
        finally:
            os.close(fdinfo)
        return found.split(None, 1)[0].decode()
    return ""


def physical_location(folder: str) -> tuple[str, str] | None:
    """Return a folder's device and its path on that device, or None if it does not exist.

    The result is the same whichever symlinks and bind mounts lead to the folder.
    """
    try:
        handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        path, mount = os.path.realpath(folder), mount_id(handle)
    finally:
        os.close(handle)
    with suppress(OSError, IndexError):
        for row in _read_mountinfo() if mount else ():
            if os.fsdecode(row[0]) == mount:
                root, point = (_decode_path(part) for part in row[3:5])
                return os.fsdecode(row[2]), os.path.normpath(f"{root}/{path[len(point) :]}")
    return "", path


def disk_ids(directory: int) -> frozenset[str]:
    """Return the device number of a directory, and the names of the disks below its mount."""
    ids, mount = {str(os.fstat(directory).st_dev)}, mount_id(directory)
    with suppress(OSError, IndexError, ValueError):
        for row in _read_mountinfo() if mount else ():
            if os.fsdecode(row[0]) == mount:
                kind, source = map(_decode_path, row[row.index(b"-", 6) + 1 :][:2])
                ids |= _find_disks(Path("/sys/dev/block", os.fsdecode(row[2])))
                if kind in {"tmpfs", "ramfs"}:
                    ids.add(MEMORY)
                elif kind == "zfs":
                    ids.add(f"pool {source.partition('/')[0]}")
                elif source.startswith("/dev/"):  # btrfs reports a virtual device number
                    ids.add(source)
                    ids |= _find_disks(Path("/sys/class/block", Path(source).resolve().name))
    return frozenset(ids)


def _find_disks(device: Path) -> set[str]:
    """Return the names of the whole disks that store a block device of sysfs."""
    device = device.resolve()
    if (device / "partition").exists():
        device = device.parent
    if lower_devices := list(device.glob("slaves/*")):
        return {disk for lower_device in lower_devices for disk in _find_disks(lower_device)}
    return {device.name} if device.exists() else set()


def find_mounts_below(folder: str) -> frozenset[str]:
    """Return the paths below a folder at which something is mounted, relative to the folder.

    The folder is given by its absolute path, without symlinks.
    """
    head = os.path.join(folder, "")  # noqa: PTH118 - the root has its slash already
    with suppress(OSError, IndexError):
        points = (_decode_path(row[4]) for row in _read_mountinfo())
        return frozenset(path[len(head) :] for path in points if path.startswith(head)) - {""}
    return frozenset()


def find_mount_point(mount: str, kind: str) -> str | None:
    """Return where the mount with an ID is, or None if it is gone or has another type."""
    with suppress(OSError, IndexError):
        for row in _read_mountinfo():
            if os.fsdecode(row[0]) == mount and os.fsdecode(row[row.index(b"-", 6) + 1]) == kind:
                return _decode_path(row[4])
    return None


def _read_mountinfo() -> list[list[bytes]]:
    """Return the fields of each mount: ID, parent ID, device, root, mount point and so on."""
    # The kernel does not escape a carriage return, at which `splitlines` would also split.
    return [line.split(b" ") for line in _MOUNTINFO.read_bytes().split(b"\n") if line]


def _decode_path(field: bytes) -> str:
    """Decode a path in which the kernel wrote some bytes as octal escapes."""
    return os.fsdecode(_ESCAPED.sub(lambda escape: bytes([int(escape[1], 8)]), field))


def is_linux_native(kind: str) -> bool:
    """Whether the type is Linux-native, with extended attributes and stable inode numbers."""
    return kind in _LINUX or kind in _MEMORY


def has_stable_id(kind: str) -> bool:
    """Whether the file system ID is stable. Some types report the device number instead."""
    return kind in _LINUX and kind not in _ID_FROM_DEVICE


def honors_syncfs(kind: str) -> bool:
    """Whether `syncfs` is known to make everything durable there.

    On FUSE it succeeds without reaching the program behind the mount, which sees only `fsync`.
    """
    return is_linux_native(kind)


def is_from_other_os(kind: str) -> bool:
    """Whether the type comes from another operating system. Most do not store permissions."""
    return kind in _OTHER_DISKS or kind in _SMB


def is_network_file_system(kind: str) -> bool:
    """Whether other machines can change files without this kernel noticing.

    This is true of NFS, SMB and most FUSE file systems.
    """
    return bool(kind) and not is_linux_native(kind) and kind not in _OTHER_DISKS


def leases_depend_on_server(kind: str) -> bool:
    """Whether a refused lease may only mean that the file server grants none to this machine."""
    return kind.startswith("nfs") or kind in _SMB
