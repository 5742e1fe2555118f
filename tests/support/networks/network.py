"""Hosts on a private network whose links can be cut, limited and metered. Requires root."""

import itertools
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple

from tests.support.networks.namespaces import in_namespace, ip

_UNUSED_MAC: Final = "02:00:00:00:ff:ff"
_PACKET_HEADER_BYTES: Final = 66
"""Ethernet, IPv4, and TCP with timestamps."""


class Traffic(NamedTuple):
    """The bytes that passed a host's link, with all headers. Loopback is not counted."""

    sent: int
    received: int


class Network:
    """Hosts with the numbers 0, 1, 2 and so on, as network namespaces of this machine."""

    def __init__(self, size: int) -> None:
        self.size = size
        self._hub = f"aeorsync-{os.getpid()}-hub"
        self._hosts = [f"aeorsync-{os.getpid()}-{number}" for number in range(size)]

    def make(self) -> None:
        """Create the hosts. Raise OSError if that is not permitted."""
        ip("netns", "add", self._hub)
        ip("-n", self._hub, "link", "add", "hub", "type", "bridge")
        ip("-n", self._hub, "link", "set", "hub", "up")
        for number, host in enumerate(self._hosts):
            ip("netns", "add", host)
            ip("-n", host, "link", "set", "lo", "up")
            there = "peer", "name", f"to{number}", "netns", self._hub
            ip("-n", host, "link", "add", "wire", "address", _mac(number), "type", "veth", *there)
            ip("-n", self._hub, "link", "set", f"to{number}", "master", "hub", "up")
            ip("-n", host, "address", "add", f"{address(number)}/24", "dev", "wire")
            ip("-n", host, "link", "set", "wire", "up")
        self.heal()

    def cut(self, *ways: tuple[int, int]) -> None:
        """Silently drop the packets from each sender to its receiver."""
        for sender, receiver in ways:
            self._set_neighbor_mac(sender, receiver, _UNUSED_MAC)

    def partition(self, *group: int) -> None:
        """Drop all packets between a group of hosts and the other hosts."""
        others = [number for number in range(len(self._hosts)) if number not in group]
        self.cut(*itertools.product(group, others), *itertools.product(others, group))

    def heal(self) -> None:
        """Deliver all packets again."""
        for sender, receiver in itertools.permutations(range(len(self._hosts)), 2):
            self._set_neighbor_mac(sender, receiver, _mac(receiver))

    def limit(self, number: int, uplink: int | None, downlink: int | None) -> None:
        """Limit a host's link, in bytes per second. None removes a limit."""
        _limit_sending(self._hosts[number], "wire", uplink)
        _limit_sending(self._hub, f"to{number}", downlink)

    def traffic(self, number: int) -> Traffic:
        """Return the kernel's counters for a host's link."""
        counters = self._read_counters(number)
        return Traffic(sent=int(counters[8]), received=int(counters[0]))

    def payload_sent(self, number: int) -> int:
        """Return the bytes that a host has sent, without the headers of its TCP packets."""
        sent_bytes, sent_packets = map(int, self._read_counters(number)[8:10])
        return sent_bytes - sent_packets * _PACKET_HEADER_BYTES

    def _read_counters(self, number: int) -> list[str]:
        with self.at(number):
            interfaces = Path("/proc/thread-self/net/dev").read_text()
        return interfaces.partition("wire:")[2].split()

    def remove(self) -> None:
        """Remove the hosts."""
        for host in (*self._hosts, self._hub):
            with suppress(OSError):
                ip("netns", "delete", host)

    @contextmanager
    def at(self, number: int) -> Iterator[None]:
        """Create the block's processes and sockets on a host."""
        with in_namespace(self._hosts[number]):
            yield

    def _set_neighbor_mac(self, sender: int, receiver: int, to: str) -> None:
        place = address(receiver), "lladdr", to, "dev", "wire", "nud", "permanent"
        ip("-n", self._hosts[sender], "neighbour", "replace", *place)


@contextmanager
def on_a_network(size: int) -> Iterator[Network]:
    """Yield a network of hosts. Raise OSError if that is not permitted."""
    network = Network(size)
    try:
        network.make()
        yield network
    finally:
        network.remove()


def address(number: int) -> str:
    """The address of a host."""
    return f"10.98.0.{number + 1}"


def _limit_sending(namespace: str, interface: str, bytes_per_s: int | None) -> None:
    if bytes_per_s is None:
        queue = ["pfifo", "limit", "1000"]
    else:
        queue = ["tbf", "rate", f"{bytes_per_s}bps", "burst", "96kb", "latency", "50ms"]
    command = ["tc", "-n", namespace, "qdisc", "replace", "dev", interface, "root", *queue]
    subprocess.run(command, check=True)


def _mac(number: int) -> str:
    return f"02:00:00:00:00:{number + 1:02x}"
