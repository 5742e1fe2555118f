"""Finds out whether a node runs on this machine, and how much space its disk has."""

import socket
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import urlsplit

from aeorsync.config.requests import send_request
from aeorsync.config.settings import TargetNode
from aeorsync.config.values import CommandError
from aeorsync.core.addresses import is_loopback_url
from aeorsync.runtime.disk_reserve import disk_reserve
from aeorsync.system import volumes

if TYPE_CHECKING:
    from aeorsync.remote.admin import JsonOf
    from aeorsync.wire.stats import StatsReply

_SAME_DISK_TOLERANCE: Final = 64 << 20
"""How much the free space of one disk may change between the node's reading and ours."""


class NodeDisk(NamedTuple):
    """The disk of the node's data folder. Sizes are in bytes."""

    total: int
    free: int
    has_folder: bool

    def holds(self, size: int) -> bool:
        """Whether so many bytes fit, and leave the node room to work."""
        return size <= max(0, self.free - disk_reserve(self.total))


def find_node_disk(node: TargetNode, local: Path, *, can_clone: bool) -> NodeDisk | None:
    """Return the disk that stores the node's chunks; None if its free space is unknown."""
    here = volumes.space(next(path for path in (local, *local.parents) if path.exists()))
    if can_clone:
        return NodeDisk(here.total, here.free, has_folder=True)
    try:
        stats: JsonOf[StatsReply] = send_request(node, "GET", "/system/stats")
    except CommandError:  # only an administrator may ask
        return None
    total, free = stats["sizes"]["disk_total"], stats["sizes"]["disk_free"]
    if not total or stats["identity"]["store"] == "shared":
        return None
    is_same = total == here.total and abs(free - here.free) <= _SAME_DISK_TOLERANCE
    return NodeDisk(total, free, has_folder=is_same)


def is_own_address(url: str) -> bool:
    """Whether a URL names an address of this machine. The node is not asked."""
    if is_loopback_url(url):
        return True
    try:
        addresses = socket.getaddrinfo(urlsplit(url).hostname, 0, type=socket.SOCK_STREAM)
    except OSError, UnicodeError:
        return False
    for family, kind, _, _, address in addresses:
        with suppress(OSError), socket.socket(family, kind) as unused:
            unused.bind(address)  # fails for another machine's address
            return True
    return False
