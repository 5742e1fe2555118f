"""Reads network adapters and routes from the IP Helper API, for the ``network`` part."""

import ctypes
import re
import struct
import sys
from collections.abc import Callable
from ctypes import wintypes
from functools import cache
from ipaddress import IPv4Address
from typing import Final

from aeorsync.system.interface.network import InterfaceStatus
from aeorsync.system.windows import native

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_INTERFACE: Final = struct.Struct("<8xI16x514s514s72xI24xI192x")
"""``MIB_IF_ROW2``: InterfaceIndex, Alias, Description, Type and OperStatus."""
_STATUS_UP: Final = 1
_TUNNEL_TYPES: Final = (23, 53, 131)  # PPP, proprietary virtual (Wintun, TAP), tunnel
_HOST_ONLY: Final = re.compile(
    r"vEthernet \((WSL|Default Switch|nat\)|DockerNAT)|VirtualBox Host-Only|VMware Virtual Eth"
)
_ROUTE: Final = struct.Struct("<II4x4s20xI16x")
"""``MIB_IPFORWARDROW``: destination, mask, next hop and metric."""
_COUNT: Final = struct.Struct("<I")
_ERROR_INSUFFICIENT_BUFFER: Final = 122


@cache
def _ip_helper(name: str, *arguments: type) -> Callable[..., int]:
    """Return a function of ``iphlpapi``, which clients never need to load."""
    return native.declare("iphlpapi", name, wintypes.DWORD, *arguments)


def interface_status(name: str, index: int | None) -> InterfaceStatus:  # noqa: ARG001
    row = ctypes.create_string_buffer(_INTERFACE.pack(index or 0, b"", b"", 0, 0), _INTERFACE.size)
    if _ip_helper("GetIfEntry2", wintypes.LPVOID)(row):
        return InterfaceStatus()
    _, alias, description, kind, status = _INTERFACE.unpack(row.raw)
    names = (text.decode("utf-16-le", "replace") for text in (alias, description))
    is_host_only = any(map(_HOST_ONLY.match, names))
    return InterfaceStatus(status == _STATUS_UP, kind in _TUNNEL_TYPES, is_host_only)


def find_default_gateway() -> IPv4Address | None:
    read = _ip_helper("GetIpForwardTable", wintypes.LPVOID, wintypes.LPVOID, wintypes.BOOL)
    size = wintypes.ULONG(_COUNT.size)
    while True:
        table = ctypes.create_string_buffer(size.value)
        result = read(table, ctypes.byref(size), False)  # noqa: FBT003
        if result != _ERROR_INSUFFICIENT_BUFFER:
            return None if result else gateway_in_forward_table(table.raw)


def gateway_in_forward_table(table: bytes) -> IPv4Address | None:
    """Return the gateway of the best default route in a ``MIB_IPFORWARDTABLE``."""
    (count,) = _COUNT.unpack_from(table)
    routes = _ROUTE.iter_unpack(table[_COUNT.size : _COUNT.size + count * _ROUTE.size])
    defaults = [
        (metric, IPv4Address(next_hop))
        for destination, mask, next_hop, metric in routes
        if destination == mask == 0 and any(next_hop)
    ]
    return min(defaults)[1] if defaults else None
