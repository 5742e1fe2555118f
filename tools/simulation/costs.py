"""Measures the traffic and the disk writes of a healthy cluster of complete nodes.

    start         the nodes already know each other, and only open their peer connections
    idle          nothing happens for a minute
    small write   one node writes 1 kB; all that follows within 30 s is compared with idle nodes
    large write   the same node writes a large file
    return        a node is down while another large file is written, and then starts again

Each phase ends with equal trees on all nodes, and the oracle checks the final state. In a star,
the first node is the hub. The writer and the returning node are never the hub.
"""

import asyncio
import gc
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from random import Random
from typing import Final

from aeorsync.core.hashing import content_hash
from aeorsync.core.paths import parse
from aeorsync.core.replication.topology import Topology
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.random_ids import new_node_id
from aeorsync.node.storage.records.node_metadata import NodeMetadataStore
from tests.support.timing.virtual_loop import Loop
from tools.simulation.acts import commit
from tools.simulation.checking import check
from tools.simulation.history import require
from tools.simulation.live import NodeSettings, address, metadata
from tools.simulation.net import Weather
from tools.simulation.nodes import Clock, Node
from tools.simulation.running import run_complete_nodes
from tools.simulation.small import Schedule, Small, inline_workers
from tools.simulation.whole import Whole

SMALL_BYTES: Final = 1000
LINE_BYTES_PER_S: Final = 12_500_000
_RETENTION_S: Final = 30 * 86_400
_WINDOW_S: Final = 30
"""Half of the idle minute. What idle nodes do repeats every minute."""
_SETTLING_S: Final = 35
"""More than a sync interval: only then has each node told its peers about all its connections."""
_AFTERMATH_S: Final = 3
_TIMEOUT_S: Final = 600
_COLLECTION_INTERVAL_S: Final = 5
_REPORTS_PER_S: Final = 50
"""In a large mesh, the first simulated second takes minutes."""


@dataclass(frozen=True, slots=True)
class Scenario:
    """The cluster to measure. Its other settings are the product's defaults."""

    nodes: int
    topology: Topology = Topology.MESH
    heartbeat_s: int = 1
    large_bytes: int = 24_000_000
    seed: int = 0
    upload_limit: int = 0  # of the writer, in kB/s
    line_bytes_per_s: int = LINE_BYTES_PER_S


@dataclass(frozen=True, slots=True)
class Costs:
    """The figures. Those that end in ``copies`` are multiples of the large file's size."""

    idle_bytes_per_node: int  # sent in a minute, on average
    idle_bytes_of_busiest_node: int
    idle_bytes_per_peer: int  # sent in a minute by one node to one peer, on average
    idle_disk_writes: int  # of all nodes in a minute
    small_bytes_per_receiver: int
    small_bytes_by_path: dict[str, int]  # the same figure, divided by the path of the request
    small_disk_writes: int
    writer_sent_copies: float
    most_sent_copies: float
    most_received_copies: float
    spread_s: int  # until all nodes have the large file
    return_received_copies: float
    return_sources: int  # the peers that sent at least a twentieth of the file
    return_s: int


@dataclass(frozen=True, slots=True)
class _Usage:
    """The traffic (see `Lines.traffic`) and the number of disk writes in some period."""

    traffic: Counter[tuple[int, int, str]]
    disk_writes: int

    def since(self, earlier: _Usage) -> _Usage:
        return _Usage(self.traffic - earlier.traffic, self.disk_writes - earlier.disk_writes)

    def by_sender(self, *, to: int | None = None) -> Counter[int]:
        totals: Counter[int] = Counter()
        for (sender, receiver, _), size in self.traffic.items():
            if to in {None, receiver}:
                totals[sender] += size
        return totals

    def by_receiver(self) -> Counter[int]:
        totals: Counter[int] = Counter()
        for (_, receiver, _), size in self.traffic.items():
            totals[receiver] += size
        return totals

    def by_path(self) -> Counter[str]:
        totals: Counter[str] = Counter()
        for (_, _, path), size in self.traffic.items():
            totals[path] += size
        return totals


class _Founding(Small):
    """Prepares the disks of nodes that have all joined through the first one.

    Real joins would take most of the run: each new member is a change that all others pull.
    """

    def add(self) -> Node:
        # Ids of the real length, because many messages list them.
        node = Node(new_node_id(), Clock(self.world), self.history)
        self.nodes.append(node)
        return node

    async def join_all(self, topology: Topology) -> None:
        first, *others = self.nodes
        first.members.add_missing([node.id for node in self.nodes])
        for node in others:
            await self.cycle(node, first)
        for node in self.nodes:
            linked = others if node is first else [first]
            meshed = others if node is not first and topology is Topology.MESH else []
            _store_connections(node, linked, is_meshed=False)
            _store_connections(node, meshed, is_meshed=True)
            linked_ids = tuple(sorted(peer.id for peer in linked))
            NodeMetadataStore(node.repository, metadata(node.id, topology, linked_ids)).publish()
        await self.gather()


def _store_connections(node: Node, peers: list[Node], *, is_meshed: bool) -> None:
    store = PeerConnectionStore(node.repository)
    for peer in peers:
        if peer is not node:
            record = PeerConnectionRecord(
                id=peer.id, address=address(peer.id), node_id=peer.id, meshed=is_meshed
            )
            store.save(record)


class _Measurement(Whole):
    """One run through all phases."""

    def __init__(
        self,
        scenario: Scenario,
        founding: _Founding,
        loop: Loop,
        chance: Random,
        report: Callable[[str], None],
    ) -> None:
        super().__init__(Schedule(scenario.seed, 0, (), "whole", is_founded=False), loop, chance)
        self._begin_like(founding)
        # Those wakeups send nothing to peers, and their number is cubic when a mesh starts.
        self.settings = NodeSettings(
            _RETENTION_S,
            scenario.heartbeat_s,
            scenario.topology,
            wakes_streams=False,
            upload_limits={self.nodes[1].id: scenario.upload_limit},
        )
        self.network.weather = Weather(late_s=0.002)
        self._scenario = scenario
        self._report = report
        self._phase = "start"
        self._seconds = 0
        self._writer, self._returning = self.nodes[1], self.nodes[-1]
        peers = scenario.nodes - 1
        is_mesh = scenario.topology is Topology.MESH
        self._connection_count = scenario.nodes * peers if is_mesh else 2 * peers

    async def measure(self) -> Costs:
        await self._start_all()
        self._phase = "idle"
        start = self._usage()
        await self._wait(_WINDOW_S)
        idle_half = self._usage().since(start)
        await self._wait(_WINDOW_S)
        idle = self._usage().since(start)
        small = await self._write_small()
        large, spread_s = await self._write_large()
        returned, return_s = await self._miss_and_return()
        self._report("checking all nodes")
        if self.history.broken is not None:
            raise self.history.broken
        check(self)

        receivers, size = len(self.nodes) - 1, self._scenario.large_bytes
        above_idle = small.by_path()
        above_idle.subtract(idle_half.by_path())
        sources = returned.by_sender(to=self._returning.id)
        return Costs(
            idle_bytes_per_node=idle.traffic.total() // len(self.nodes),
            idle_bytes_of_busiest_node=max(idle.by_sender().values()),
            idle_bytes_per_peer=idle.traffic.total() // self._connection_count,
            idle_disk_writes=idle.disk_writes,
            small_bytes_per_receiver=above_idle.total() // receivers,
            small_bytes_by_path={path: sent // receivers for path, sent in above_idle.items()},
            small_disk_writes=small.disk_writes - idle_half.disk_writes,
            writer_sent_copies=large.by_sender()[self._writer.id] / size,
            most_sent_copies=max(large.by_sender().values()) / size,
            most_received_copies=max(large.by_receiver().values()) / size,
            spread_s=spread_s,
            return_received_copies=sources.total() / size,
            return_sources=sum(sent >= size / 20 for sent in sources.values()),
            return_s=return_s,
        )

    # The phases

    async def _start_all(self) -> None:
        for node in self.nodes:
            self.network.lines.limit(node.id, self._scenario.line_bytes_per_s)
            self.restart(node)
        starting = asyncio.gather(*map(self.begin, self.nodes))
        await self._wait_until(starting.done, "the nodes do not start")
        await starting
        await self._wait_until(self._are_connected, "the nodes do not connect")
        await self._wait_for_equal_trees(self.nodes)
        await self._wait(_SETTLING_S)

    async def _write_small(self) -> _Usage:
        self._phase = "small write"
        before = self._usage()
        self._write("/small", SMALL_BYTES)
        await self._wait(_WINDOW_S)
        require(_have_equal_trees(self.nodes), "a small write does not reach all nodes")
        return self._usage().since(before)

    async def _write_large(self) -> tuple[_Usage, int]:
        self._phase = "large write"
        before = self._usage()
        self._write("/large", self._scenario.large_bytes)
        seconds = await self._wait_for_equal_trees(self.nodes)
        await self._wait(_AFTERMATH_S)
        return self._usage().since(before), seconds

    async def _miss_and_return(self) -> tuple[_Usage, int]:
        self._phase = "return"
        self.kill(self._returning)
        self._write("/missed", self._scenario.large_bytes)
        await self._wait_for_equal_trees(self.nodes[:-1])
        before = self._usage()
        await self.revive(self._returning)
        seconds = await self._wait_for_equal_trees(self.nodes)
        await self._wait(_AFTERMATH_S)
        return self._usage().since(before), seconds

    def _write(self, path: str, size: int) -> None:
        data = Random(path).randbytes(size)
        self.history.contents[content_hash(data)] = data
        file = FileState(self.take_in(self._writer, data), "application/octet-stream")
        commit(self._writer, lambda draft: put_file(draft, parse(path), file))

    # Observing

    def _usage(self) -> _Usage:
        store_writes = sum(node.disk.operations for node in self.nodes)
        history_writes = sum(live.history_writes for live in self.lives.values() if live)
        return _Usage(self.network.lines.traffic.copy(), store_writes + history_writes)

    def _are_connected(self) -> bool:
        members = [live.member for live in self.lives.values() if live and live.member]
        active = sum(len(member.connections.active()) for member in members)
        return active == self._connection_count

    async def _wait_for_equal_trees(self, nodes: list[Node]) -> int:
        return await self._wait_until(lambda: _have_equal_trees(nodes), "the trees still differ")

    async def _wait_until(self, condition: Callable[[], bool], failure: str) -> int:
        """Return the seconds until a condition holds, rounded up."""
        seconds = 0
        while not condition():
            require(seconds < _TIMEOUT_S, f"{self._phase}: {failure} after {seconds} s")
            await self._wait(1)
            seconds += 1
        return seconds

    async def _wait(self, seconds: int) -> None:
        for _ in range(seconds):
            self._seconds += 1
            for _ in range(_REPORTS_PER_S):
                await asyncio.sleep(1 / _REPORTS_PER_S)
                requests = self.network.requests
                self._report(f"{self._phase}: second {self._seconds}, {requests} requests")
            if self._seconds % _COLLECTION_INTERVAL_S == 0:
                # Automatic collection is off in every run, and this one is large.
                self.forget_finished_tasks()
                gc.collect(0)


def _have_equal_trees(nodes: list[Node]) -> bool:
    return len({node.disk.head().root for node in nodes}) == 1


def measure_costs(scenario: Scenario, report: Callable[[str], None] = lambda _: None) -> Costs:
    """Run all phases, and pass the progress to ``report``. BrokenError if a check fails."""
    report(f"preparing {scenario.nodes} nodes")
    with inline_workers(f"costs {scenario.seed}") as loop:
        founding = _Founding(Schedule(scenario.seed, scenario.nodes, (), is_founded=False))
        loop.run_until_complete(founding.join_all(scenario.topology))
    return run_complete_nodes(
        scenario.seed,
        lambda loop, chance: _Measurement(scenario, founding, loop, chance, report),
        _Measurement.measure,
    )


def describe(scenario: Scenario, costs: Costs) -> str:
    """Return the figures as a table."""
    shape = "mesh" if scenario.topology is Topology.MESH else "star"
    large = f"{scenario.large_bytes / 1e6:g} MB"
    rows = {
        "idle minute: sent per node": _kilobytes(costs.idle_bytes_per_node),
        "idle minute: sent by the busiest node": _kilobytes(costs.idle_bytes_of_busiest_node),
        "idle minute: sent per node and peer": _kilobytes(costs.idle_bytes_per_peer),
        "idle minute: disk writes of all nodes": str(costs.idle_disk_writes),
        "1 kB write: sent per receiver": _kilobytes(costs.small_bytes_per_receiver),
        **{f"  {path}": _kilobytes(size) for path, size in costs.small_bytes_by_path.items()},
        "1 kB write: disk writes of all nodes": str(costs.small_disk_writes),
        f"{large} write: sent by the writer": f"{costs.writer_sent_copies:.2f} times",
        f"{large} write: most sent by a node": f"{costs.most_sent_copies:.2f} times",
        f"{large} write: most received by a node": f"{costs.most_received_copies:.2f} times",
        f"{large} write: on all nodes within": f"{costs.spread_s} s",
        f"return after {large}: received": f"{costs.return_received_copies:.2f} times",
        f"return after {large}: sources": str(costs.return_sources),
        f"return after {large}: complete within": f"{costs.return_s} s",
    }
    title = f"A {shape} of {scenario.nodes} nodes, with a heartbeat every {scenario.heartbeat_s} s"
    lines = [f"{label:<44}{value:>14}" for label, value in rows.items()]
    return "\n".join([title, *lines, "All nodes have converged."])


def _kilobytes(size: int) -> str:
    return f"{size / 1000:,.1f} kB"
