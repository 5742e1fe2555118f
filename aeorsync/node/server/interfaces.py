"""Lists the IP addresses at which other machines may reach this node.

Loopback, link-local and container addresses are left out, and so are interfaces that are down and
addresses on which the node does not listen.
"""

import re
import socket
from contextlib import suppress
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, NamedTuple

import ifaddr

from aeorsync.system import network

IPAddress = IPv4Address | IPv6Address

_CONTAINER_INTERFACE: Final = re.compile(
    r"docker|br-[0-9a-f]{12}\Z|veth|virbr|vmnet|vboxnet|cni|flannel|podman|lxc|lxdbr|incusbr"
)
"""Matches the names of host-only interfaces for containers and virtual machines."""
_VPN_INTERFACE: Final = re.compile(r"u?tun|tap|wg|tailscale|zt|ppp|ipsec|nebula|ham")
"""Matches the usual names of VPN interfaces. The system may identify others as tunnels."""


class InterfaceAddress(NamedTuple):
    """An address of a network interface."""

    ip: IPAddress
    is_vpn: bool
    interface_index: int | None  # changes if the interface is created again


def resolve_listen_host(host: str) -> frozenset[IPAddress]:
    """Return the IP addresses that ``--host`` stands for, which may be wildcards. Blocking."""
    with suppress(OSError, ValueError):
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        return frozenset(ip_address(one[4][0]) for one in found)
    return frozenset()


def list_interface_addresses(listening: frozenset[IPAddress]) -> tuple[InterfaceAddress, ...]:
    """Return the addresses of a node that listens on ``listening``, best first. Blocking.

    Local networks come before VPNs, and IPv4 before IPv6. If the interfaces cannot be listed, only
    explicit listening addresses are returned.
    """
    found = {ip: InterfaceAddress(ip, is_vpn=False, interface_index=None) for ip in listening}
    with suppress(OSError):  # `server.addresses` logs the reason
        for adapter in ifaddr.get_adapters():
            status = network.interface_status(adapter.name, adapter.index)
            is_vpn = status.is_tunnel or bool(_VPN_INTERFACE.match(adapter.name))
            is_host_only = status.is_host_only or _CONTAINER_INTERFACE.match(adapter.name)
            is_usable = status.is_running and not is_host_only
            for one in adapter.ips:
                ip = ip_address(one.ip if isinstance(one.ip, str) else one.ip[0])
                if ip in listening or (is_usable and _matches_wildcard(ip, listening)):
                    found[ip] = InterfaceAddress(ip, is_vpn, adapter.index)
    usable = (
        one
        for one in found.values()
        if not (one.ip.is_loopback or one.ip.is_link_local or one.ip.is_unspecified)
    )
    return tuple(sorted(usable, key=lambda one: (one.is_vpn, one.ip.version)))


def _matches_wildcard(ip: IPAddress, listening: frozenset[IPAddress]) -> bool:
    """Whether a wildcard covers an address. A socket on ``::`` also accepts IPv4."""
    return any(one.is_unspecified and one.version >= ip.version for one in listening)
