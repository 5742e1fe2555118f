"""Clusters for `./scripts/bench cluster`, with each node on a host of its own. Requires root.

The hosts are network namespaces with no route out. The benchmark talks to each node over its
host's loopback, which is neither limited nor counted.
"""

import os
import time
from collections.abc import Iterable
from contextlib import ExitStack, closing
from pathlib import Path

from benchmarks.idle_sync import version_environment
from benchmarks.measuring import WrongError, connect, headers_of, scaled
from benchmarks.other_tools import Peer, SyncthingDaemon
from tests.support.loopback.ports import free_port
from tests.support.networks.network import Network, Traffic, address
from tests.support.nodes.processes import NodeProcess, is_active, wait_until

WRITER = 0
"""The number of the host that writes every file."""
LARGE_BYTES = 24_000_000
TIMEOUT_S = 900
_QUIET_BYTES_PER_HOST = 30_000
"""A host that sends less in a second is not transferring a file."""


class Cluster:
    """Programs that sync with each other, one on each of the first hosts of a network."""

    def __init__(self, network: Network) -> None:
        self.network = network

    def write(self, name: str, content: bytes) -> None:
        """Store a new file on the writer."""
        raise NotImplementedError

    def has(self, number: int, name: str) -> bool:
        """Return whether a host has the complete file."""
        raise NotImplementedError

    def read(self, number: int, name: str) -> bytes | None:
        """Return a host's copy of a file."""
        raise NotImplementedError

    def await_mesh(self) -> None:
        """Wait until every host is connected to all others."""
        raise NotImplementedError

    def await_file(self, numbers: Iterable[int], name: str, poll_s: float = 0.05) -> None:
        """Wait until each of these hosts has a file. Only one host is polled at a time."""
        deadline = time.monotonic() + TIMEOUT_S
        for number in numbers:
            while not self.has(number, name):
                if time.monotonic() > deadline:
                    raise WrongError(f"{name} did not reach host {number}")
                time.sleep(poll_s)

    def check(self, numbers: Iterable[int], name: str, content: bytes) -> None:
        """Raise `WrongError` unless each of these hosts has the right bytes."""
        for number in numbers:
            if self.read(number, name) != content:
                raise WrongError(f"host {number} has wrong bytes for {name}")


class NodeCluster(Cluster):
    """A mesh of aeorsync nodes that run the version in ``package``. ``stack`` ends them."""

    def __init__(self, network: Network, folder: Path, package: Path, stack: ExitStack) -> None:
        super().__init__(network)
        self.nodes: list[NodeProcess] = []
        self._folder = folder
        self._environment = version_environment(package)
        self._stack = stack
        folder.mkdir()

    @property
    def numbers(self) -> range:
        return range(len(self.nodes))

    def start_last_node(self) -> None:
        """Start the last node again, after it was stopped."""
        with self.network.at(self.numbers[-1]):
            self.nodes[-1].start()

    def add_node(self) -> None:
        """Start a node on the next host. Each node but the first joins the writer."""
        number = len(self.nodes)
        port = free_port()
        flags = ["--name", f"node{number}", "--host", "0.0.0.0"]  # noqa: S104
        flags += ["--advertise-url", f"http://{address(number)}:{port}"]
        if self.nodes:
            writer = self.nodes[WRITER]
            flags += ["--join", f"http://{address(WRITER)}:{writer.port}"]
            flags += ["--join-token", writer.key or ""]
        with self.network.at(number):
            node = NodeProcess(self._folder / str(number), *flags, port=port, **self._environment)
        self.nodes.append(self._stack.enter_context(node))
        node.key = self.nodes[WRITER].key

    def write(self, name: str, content: bytes) -> None:
        with self.network.at(WRITER):
            self.nodes[WRITER].put(f"/{name}", content)

    def has(self, number: int, name: str) -> bool:
        node = self.nodes[number]
        with self.network.at(number), closing(connect(node)) as connection:
            try:
                connection.request("HEAD", f"/files/{name}", headers=headers_of(node))
                return connection.getresponse().status == 200
            except ConnectionError:
                return False  # a node restarts after joining

    def read(self, number: int, name: str) -> bytes | None:
        with self.network.at(number):
            return self.nodes[number].read(f"/{name}")

    def await_mesh(self) -> None:
        for number, node in enumerate(self.nodes):
            with self.network.at(number):
                wait_until(lambda node=node: self._is_meshed(node), TIMEOUT_S)

    def _is_meshed(self, node: NodeProcess) -> bool:
        return is_active(node) and len(node.peers()) == len(self.nodes) - 1


class SyncthingCluster(Cluster):
    """Syncthing devices that all share one folder with each other. ``stack`` ends them."""

    def __init__(
        self, program: str, network: Network, folder: Path, size: int, stack: ExitStack
    ) -> None:
        super().__init__(network)
        self._roots = [folder / f"files{number}" for number in range(size)]
        self._daemons: list[SyncthingDaemon] = []
        owner = stack.enter_context(Peer(folder, self._roots[WRITER], self._roots[-1]))
        for number, root in enumerate(self._roots):
            root.mkdir(parents=True)
            with network.at(number):
                home = folder / f"home{number}"
                self._daemons.append(SyncthingDaemon(program, owner, home, root, address(number)))
        for number, daemon in enumerate(self._daemons):
            with network.at(number):
                daemon.meet(*(other for other in self._daemons if other is not daemon))

    def write(self, name: str, content: bytes) -> None:
        (self._roots[WRITER] / name).write_bytes(content)
        with self.network.at(WRITER):
            self._daemons[WRITER].ask("POST", f"/rest/db/scan?folder=work&sub={name}")

    def has(self, number: int, name: str) -> bool:
        return (self._roots[number] / name).exists()

    def read(self, number: int, name: str) -> bytes | None:
        return (self._roots[number] / name).read_bytes()

    def await_mesh(self) -> None:
        peer_count = len(self._daemons) - 1
        for number, daemon in enumerate(self._daemons):
            with self.network.at(number):
                wait_until(
                    lambda daemon=daemon: daemon.count_connections() == peer_count, TIMEOUT_S
                )


class Meter:
    """Counts the traffic of the first ``size`` hosts, from its creation on."""

    def __init__(self, network: Network, size: int) -> None:
        self._network = network
        self._at_start = [network.traffic(number) for number in range(size)]

    def read(self) -> list[Traffic]:
        """Return the traffic of each host so far."""
        traffic = []
        for number, start in enumerate(self._at_start):
            now = self._network.traffic(number)
            traffic.append(Traffic(now.sent - start.sent, now.received - start.received))
        return traffic

    def read_when_quiet(self) -> list[Traffic]:
        """Like `read`, but first wait for transfers that are still running, such as duplicates."""
        later = self.read()
        while True:
            earlier = later
            time.sleep(1)
            later = self.read()
            if total_sent(later) - total_sent(earlier) < _QUIET_BYTES_PER_HOST * len(later):
                return later


def total_sent(traffic: Iterable[Traffic]) -> int:
    """Return the bytes that these hosts sent together."""
    return sum(host.sent for host in traffic)


def large_content() -> bytes:
    """Return a large file that cannot be compressed, and shares no chunk with another."""
    return os.urandom(scaled(LARGE_BYTES))
