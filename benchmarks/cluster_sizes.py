"""The first part of `./scripts/bench cluster`: what a mesh of a given size costs.

The kernel counts the bytes on each host's link, and the bytes that each process writes to disk.
Each size is measured once, on lines without limits.
"""

import os
import re
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from benchmarks import recording
from benchmarks.cluster_hosts import WRITER, Meter, NodeCluster, large_content, total_sent
from benchmarks.measuring import Figures, cpu_seconds, scaled
from tests.support.networks.network import on_a_network
from tests.support.nodes.processes import NodeProcess

USUAL_SIZES = (3, 6, 12, 25)
_HALF_MINUTE_S = 30
_STREAM_LIFETIME_S = 150
_IDLE_PERIOD_S = 300
"""Clock probes repeat every 60 s, and event streams are renewed every 150 s."""
_SMALL_BYTES = 1000
_TIMED_WRITES = 21
_SOURCE_SHARE = 0.02
"""A peer counts as a source of a file if it sent this share of it."""

Result = tuple[str, float, str]
"""A name, a value and its unit."""


class Cost(NamedTuple):
    """What all nodes used together during some time."""

    sent_bytes: int
    payload_bytes: int
    disk_bytes: int
    cpu_s: float


def _process_counter(node: NodeProcess, file: str, counter: str) -> int:
    text = Path(f"/proc/{node.process.pid}/{file}").read_text()
    (value,) = re.findall(rf"^{counter}:\s+(\d+)", text, re.MULTILINE)
    return int(value)


def _count_connections(node: NodeProcess) -> int:
    """Count the established TCP connections between a node's host and other hosts."""
    established, loopback = "01", "0100007F:"
    table = Path(f"/proc/{node.process.pid}/net/tcp").read_text()
    sockets = [line.split()[2:4] for line in table.splitlines()[1:]]
    return sum(state == established and not peer.startswith(loopback) for peer, state in sockets)


def _cost_so_far(cluster: NodeCluster) -> Cost:
    return Cost(
        total_sent(map(cluster.network.traffic, cluster.numbers)),
        sum(map(cluster.network.payload_sent, cluster.numbers)),
        sum(_process_counter(node, "io", "write_bytes") for node in cluster.nodes),
        sum(map(cpu_seconds, cluster.nodes)),
    )


def _cost_of_half_minute(cluster: NodeCluster, small_file: bytes | None = None) -> Cost:
    end = time.monotonic() + min(_HALF_MINUTE_S, scaled(_HALF_MINUTE_S))
    before = _cost_so_far(cluster)
    if small_file is not None:
        cluster.write("small", small_file)
    time.sleep(max(0, end - time.monotonic()))
    after = _cost_so_far(cluster)
    return Cost(*(later - earlier for earlier, later in zip(before, after, strict=True)))


def _idle_and_small_write(cluster: NodeCluster) -> Iterator[Result]:
    size = len(cluster.nodes)
    # After a change, each connection sends an acknowledgement when it next renews its stream.
    time.sleep(min(_STREAM_LIFETIME_S, scaled(_STREAM_LIFETIME_S)))
    first_half, second_half = _cost_of_half_minute(cluster), _cost_of_half_minute(cluster)
    idle = Cost(*map(sum, zip(first_half, second_half, strict=True)))
    memory_kib = [_process_counter(node, "status", "VmRSS") for node in cluster.nodes]
    connections = map(_count_connections, cluster.nodes)
    yield "idle minute: sent per node and peer", idle.sent_bytes / size / (size - 1) / 1e3, "kB"
    yield "idle minute: written to disk per node", idle.disk_bytes / size / 1e3, "kB"
    yield "idle: share of a core per node", idle.cpu_s / size / (2 * _HALF_MINUTE_S) * 100, "%"
    yield "idle: memory per node", statistics.mean(memory_kib) / 1024, "MiB"
    yield "idle: TCP connections per node", statistics.mean(connections), "connections"

    # The write is compared with the same half minute of the next period of idle work. Only the
    # payload is compared, because the number of empty TCP packets of idle nodes drifts by a third.
    period_ends_at = time.monotonic() + min(_IDLE_PERIOD_S, scaled(_IDLE_PERIOD_S))
    content = os.urandom(_SMALL_BYTES)
    busy = _cost_of_half_minute(cluster, content)
    cluster.check(cluster.numbers, "small", content)
    time.sleep(max(0, period_ends_at - time.monotonic()))
    extra_bytes = busy.payload_bytes - _cost_of_half_minute(cluster).payload_bytes
    yield (
        "1 kB write and 30 s: payload per receiver, above idle",
        extra_bytes / (size - 1) / 1e3,
        "kB",
    )


def _small_write_delay(cluster: NodeCluster) -> Iterator[Result]:
    receivers = cluster.numbers[1:]
    delays_ms = []
    for turn in range(scaled(_TIMED_WRITES)):
        name, content = f"timed-{turn}", os.urandom(_SMALL_BYTES)
        cluster.write(name, content)
        acknowledged = time.perf_counter()
        cluster.await_file([receivers[turn % len(receivers)]], name, poll_s=0.001)
        delays_ms.append((time.perf_counter() - acknowledged) * 1000)
        cluster.await_file(receivers, name)
        cluster.check(receivers, name, content)
        time.sleep(0.5)
    yield "1 kB write: readable on a peer, median", statistics.median(delays_ms), "ms"


def _large_write(cluster: NodeCluster) -> Iterator[Result]:
    content = large_content()
    meter = Meter(cluster.network, len(cluster.nodes))
    began = time.perf_counter()
    cluster.write("large", content)
    cluster.await_file(cluster.numbers, "large")
    yield "large write: on all nodes", time.perf_counter() - began, "s"

    traffic = meter.read_when_quiet()
    cluster.check(cluster.numbers, "large", content)
    most_sent = max(host.sent for host in traffic)
    most_received = max(host.received for host in traffic)
    yield "large write: sent by the writer", traffic[WRITER].sent / len(content), "times"
    yield "large write: most sent by any node", most_sent / len(content), "times"
    yield "large write: most received by any node", most_received / len(content), "times"


def _catch_up(
    cluster: NodeCluster, title: str, start_last_node: Callable[[], None]
) -> Iterator[Result]:
    """Write a large file while the last node is not running, and measure how it gets the file."""
    name, content = title.replace(" ", "-"), large_content()
    last = cluster.network.size - 1
    cluster.write(name, content)
    cluster.await_file(range(last), name)
    Meter(cluster.network, last).read_when_quiet()

    meter = Meter(cluster.network, last + 1)
    began = time.perf_counter()
    start_last_node()
    cluster.await_file([last], name)
    yield f"{title}: from its start until it has the file", time.perf_counter() - began, "s"

    cluster.await_mesh()
    *peers, newcomer = meter.read_when_quiet()
    cluster.check(cluster.numbers, name, content)
    source_count = sum(peer.sent >= _SOURCE_SHARE * len(content) for peer in peers)
    yield f"{title}: received", newcomer.received / len(content), "times"
    yield f"{title}: sources", source_count, "nodes"


def _measure(folder: Path, package: Path, size: int) -> Iterator[Result]:
    with on_a_network(size) as network, ExitStack() as stack:
        cluster = NodeCluster(network, folder, package, stack)
        for _ in range(size - 1):
            cluster.add_node()
        cluster.await_mesh()
        yield from _catch_up(cluster, "first join", cluster.add_node)
        yield from _idle_and_small_write(cluster)
        yield from _small_write_delay(cluster)
        yield from _large_write(cluster)
        cluster.nodes[-1].stop()
        yield from _catch_up(cluster, "return", cluster.start_last_node)


def bench_sizes(
    folder: Path, packages: Mapping[str, Path], sizes: Sequence[int], figures: Figures
) -> None:
    for version, package in packages.items():
        cells: dict[str, list[str]] = defaultdict(list)
        for size in sizes:
            for name, value, unit in _measure(folder / f"{version}-{size}", package, size):
                figures.add(f"{version} ({size}), {name}", value, unit, "", met=True)
                cells[f"{name}, {unit}"].append(f"{value:,.2f}")
        rows = [[name, *values] for name, values in cells.items()]
        figures.tables.append(recording.markdown([version, *map(str, sizes)], rows))
