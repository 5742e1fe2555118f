"""Determines this node's reachable URL and host names, and normalizes proxy networks."""

import asyncio
import contextlib
import socket
from collections.abc import Iterable, Iterator
from ipaddress import ip_address, ip_network
from typing import Final
from urllib.parse import urlsplit

import ifaddr

from aeorsync import __version__
from aeorsync.config.settings import Settings
from aeorsync.core.addresses import DEFAULT_PORT, format_url, is_loopback
from aeorsync.core.replication.topology import Topology
from aeorsync.node.server.interfaces import list_interface_addresses, resolve_listen_host
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.runtime import blocking
from aeorsync.runtime.log import get_logger
from aeorsync.wire import limits

_RESOLVE_TIMEOUT_S: Final = 2.0
log = get_logger(__name__)
_WILDCARD_AND_LOOPBACK_HOSTS = ("0.0.0.0", "::", "127.0.0.1", "::1", "localhost")  # noqa: S104


def own_url(settings: Settings, port: int) -> str:
    """Return the best known URL at which other nodes and clients reach this node."""
    if settings.advertise_url:
        return settings.advertise_url
    host = settings.host
    if host in _WILDCARD_AND_LOOPBACK_HOSTS:
        host = _local_address_toward(settings.join)
    return format_url(settings.scheme, host, port)


def with_ipv4_mapped(networks: Iterable[str]) -> list[str]:
    """Return the networks together with their IPv4-mapped forms, for IPv6 sockets."""
    found = []
    for network in map(ip_network, networks):
        found.append(str(network))
        if network.version == 4:  # noqa: PLR2004
            found.append(f"::ffff:{network.network_address}/{96 + network.prefixlen}")
    return found


def own_host_names(settings: Settings, port: int) -> Iterator[str]:
    """Yield the names and addresses of this machine, the most commonly used first."""
    yield urlsplit(own_url(settings, port)).hostname or "localhost"
    if settings.host not in _WILDCARD_AND_LOOPBACK_HOSTS:
        yield settings.host
    host = socket.gethostname()
    yield from (host, "localhost")
    if "." not in host:
        yield f"{host}.local"  # multicast DNS, common in home networks
    for address in map(ip_address, _own_addresses(host)):
        if not address.is_link_local:
            yield str(address)


def _own_addresses(host: str) -> list[str]:
    """Return this machine's addresses, or those of its host name if listing them fails."""
    try:
        found = [one.ip for adapter in ifaddr.get_adapters() for one in adapter.ips]
    except OSError as error:
        log.warning(
            "this machine's addresses cannot be listed, so its certificate may lack some; a"
            " systemd unit needs AF_NETLINK in RestrictAddressFamilies=",
            reason=error.strerror,
        )
        with contextlib.suppress(OSError):
            return [str(one[4][0]) for one in socket.getaddrinfo(host, None)]
        return []
    return [ip if isinstance(ip, str) else ip[0] for ip in found]


async def lan_host(settings: Settings) -> str:
    """Return a name or address at which others in the local network reach this node.

    This is the machine's multicast DNS name if that resolves to a local network address on which
    the node listens, or else an IP address. A VPN address is the last resort. A node that listens
    only on loopback is not reachable from elsewhere.
    """
    if is_loopback(settings.host):
        return settings.host
    listening = await blocking.run(resolve_listen_host, settings.host)
    addresses = await blocking.run(list_interface_addresses, listening)
    local = {one.ip for one in addresses if not one.is_vpn}
    name = f"{socket.gethostname().partition('.')[0]}.local"
    with contextlib.suppress(OSError, TimeoutError, UnicodeError):
        async with asyncio.timeout(_RESOLVE_TIMEOUT_S):
            found = await asyncio.get_running_loop().getaddrinfo(name, None)
        if any(ip_address(one[4][0]) in local for one in found):
            return name
    return str(addresses[0].ip) if addresses else "localhost"


def known_external_url(settings: Settings, port: int) -> str | None:
    """Return the URL at which other machines reach this node; None if it can only guess."""
    url = own_url(settings, port)
    is_guess = not settings.advertise_url and urlsplit(url).hostname == "localhost"
    return None if is_guess else url


def own_metadata(settings: Settings, port: int) -> NodeMetadata:
    """Return the metadata that this node publishes to the other nodes.

    The default name is the host name. Nodes on one host would share that name, so a node on a
    non-default port includes the port in its name.
    """
    host, url = socket.gethostname(), known_external_url(settings, port)
    return NodeMetadata(
        name=settings.name or (host if port == DEFAULT_PORT else f"{host}:{port}"),
        addresses=() if url is None else (url,),
        version=__version__,
        zone=settings.zone or None,
        topology=Topology.JOINING if settings.topology is Topology.MESH else settings.topology,
        max_file_size=limits.MAX_FILE,
    )


def advertised_url(settings: Settings, port: int) -> str:
    """Return the URL to advertise to peers, without a host if only the peer can know it."""
    url = own_url(settings, port)
    if settings.advertise_url or settings.host not in _WILDCARD_AND_LOOPBACK_HOSTS:
        return url
    return f"{url.partition('://')[0]}://:{port}"


def _local_address_toward(join_url: str | None) -> str:
    """Return the local address that routes to ``join_url``; localhost if there is none."""
    if join_url is None:
        return "localhost"
    with contextlib.suppress(OSError, ValueError):
        url = urlsplit(join_url)
        info = socket.getaddrinfo(url.hostname, url.port or 80, type=socket.SOCK_DGRAM)[0]
        with socket.socket(info[0], socket.SOCK_DGRAM) as probe:
            # Connecting a datagram socket sends nothing; it only chooses our address.
            probe.connect(info[4])
            address: str = probe.getsockname()[0]
            return "localhost" if address in ("127.0.0.1", "::1") else address
    return "localhost"
