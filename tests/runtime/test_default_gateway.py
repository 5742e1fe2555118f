"""Finding the default gateway in what the system reports."""

import socket
from ipaddress import IPv4Address

from aeorsync.system.linux.network import gateway_in_linux_routes
from aeorsync.system.posix.network import gateway_in_bsd_route


def routes(*rows: tuple[str, str, int, int]) -> str:
    """Return a Linux routing table. Each row has the mask, gateway, flags and metric."""

    def encoded(address: str) -> str:
        return f"{socket.htonl(int(IPv4Address(address))):08X}"

    lines = [
        f"eth0\t00000000\t{encoded(gateway)}\t{flags:04X}\t0\t0\t{metric}\t{encoded(mask)}\t0\t0\t0"
        for mask, gateway, flags, metric in rows
    ]
    return "\n".join(["Iface\tDestination\tGateway", *lines, ""])


ZERO = str(IPv4Address(0))


def test_the_default_route_with_the_lowest_metric_wins() -> None:
    table = routes((ZERO, "10.0.0.1", 3, 600), (ZERO, "192.168.1.1", 3, 100))
    assert gateway_in_linux_routes(table) == IPv4Address("192.168.1.1")


def test_the_routes_of_a_vpn_are_not_taken_for_the_default_gateway() -> None:
    vpn = ("128.0.0.0", "10.8.0.1", 3, 0), (ZERO, ZERO, 1, 0)
    assert gateway_in_linux_routes(routes(*vpn)) is None
    table = routes(*vpn, (ZERO, "192.168.1.1", 3, 100))
    assert gateway_in_linux_routes(table) == IPv4Address("192.168.1.1")


def test_the_gateway_is_found_in_the_output_of_route_on_macos() -> None:
    output = "   route to: default\n    gateway: 192.168.1.1\n  interface: en0\n"
    assert gateway_in_bsd_route(output) == IPv4Address("192.168.1.1")
    assert gateway_in_bsd_route("route: writing to routing socket: not in table\n") is None
