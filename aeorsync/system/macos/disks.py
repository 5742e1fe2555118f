"""Finds the physical disks below a volume, with ``diskutil info``.

An APFS volume is in a container, which macOS numbers like a disk of its own. The container is
stored in partitions of the real disks, its *physical stores*.
"""

import plistlib
import re
import subprocess
from typing import Any, Final
from xml.parsers.expat import ExpatError

from aeorsync.system.interface.volumes import UNKNOWN_DISK

_DISKUTIL: Final = "/usr/sbin/diskutil"
_TIMEOUT_S: Final = 30
"""A disk may have to spin up."""
_PARTITION_SUFFIX: Final = re.compile(r"(?:s\d+)+$")


def find_disks(mount_point: str) -> set[str]:
    """Return names such as ``disk0``, and `UNKNOWN_DISK` if they may not be all."""
    try:
        volume = _describe(mount_point)
        stores = [store["APFSPhysicalStore"] for store in volume.get("APFSPhysicalStores", ())]
        disks = {_PARTITION_SUFFIX.sub("", one) for one in stores or [volume["ParentWholeDisk"]]}
        # A disk image or a RAID set is itself stored on other disks.
        is_virtual = any(_describe(one).get("VirtualOrPhysical") == "Virtual" for one in disks)
    except OSError, subprocess.SubprocessError, ValueError, ExpatError, KeyError, TypeError:
        return {UNKNOWN_DISK}
    return disks | {UNKNOWN_DISK} if is_virtual else disks


def _describe(target: str) -> dict[str, Any]:
    done = subprocess.run(  # noqa: S603 - a system program, with an absolute path or a disk's name
        [_DISKUTIL, "info", "-plist", target],
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=_TIMEOUT_S,
        check=True,
    )
    return dict(plistlib.loads(done.stdout))
