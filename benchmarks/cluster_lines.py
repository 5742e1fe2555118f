"""The second part of `./scripts/bench cluster`: one file spreads to six nodes on limited lines.

Each version keeps one cluster for all cases, and the versions take turns. Times count from the
start of the write. `--scale` changes the size of the file. Of the two Syncthings, the one whose
last node has the file sooner is reported.
"""

import itertools
import signal
import statistics
import sys
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from benchmarks import programs, recording
from benchmarks.cluster_hosts import (
    WRITER,
    Cluster,
    Meter,
    NodeCluster,
    SyncthingCluster,
    large_content,
)
from benchmarks.measuring import Figures, WrongError
from tests.support.networks.network import on_a_network

SIZE = 6
THIS_VERSION = "nodes"
SYNCTHING_CASE = "home"
_MAX_RATIO = 1.25
_HOME_RATE = 4_000_000
_SLOW_RATE = 1_000_000


class Line(NamedTuple):
    """The limits of a host in bytes per second, or None for no limit."""

    uplink: int | None = None
    downlink: int | None = None


class Case(NamedTuple):
    """The lines of the writer and of the five receivers.

    Attributes:
        writer: The line of the writer.
        healthy: The line of each receiver that is not impaired.
        impaired: The lines of the remaining receivers.
        freezes: Whether the last receiver is stopped as soon as the file starts to reach it. It
            continues when the healthy receivers have the file.
    """

    writer: Line = Line()
    healthy: Line = Line()
    impaired: tuple[Line, ...] = ()
    freezes: bool = False

    @property
    def healthy_receivers(self) -> range:
        return range(1, SIZE - len(self.impaired))

    @property
    def lines(self) -> list[Line]:
        return [self.writer, *[self.healthy] * len(self.healthy_receivers), *self.impaired]


LINE_CASES = {
    "unlimited": Case(),
    "home": Case(writer=Line(_HOME_RATE), healthy=Line(_HOME_RATE)),
    "slow-writer": Case(writer=Line(_HOME_RATE)),
    "slow-relays": Case(impaired=(Line(_SLOW_RATE),) * 2),
    "slow-nodes": Case(impaired=(Line(_SLOW_RATE, _SLOW_RATE),) * 2),
    "slower-relays": Case(writer=Line(_HOME_RATE), impaired=(Line(_SLOW_RATE // 4),) * 2),
    "all-relays-slow": Case(writer=Line(3 * _HOME_RATE), healthy=Line(_SLOW_RATE)),
    "frozen": Case(impaired=(Line(),), freezes=True),
}


class Spread(NamedTuple):
    """The result of one write."""

    last_s: float
    healthy_s: float
    times_sent: float

    def __str__(self) -> str:
        return (
            f"last {self.last_s:.2f} s, healthy {self.healthy_s:.2f} s, "
            f"sent {self.times_sent:.2f} times"
        )


_COLUMNS = (("last node", "s"), ("healthy nodes", "s"), ("sent by the writer", "times"))
"""The name and unit of each field of `Spread`."""


def _limit(cluster: Cluster, case: Case) -> None:
    for number, line in enumerate(case.lines):
        cluster.network.limit(number, line.uplink, line.downlink)


def _freeze_last_node(cluster: NodeCluster, meter: Meter, file_bytes: int) -> None:
    """Stop the last node in the middle of its download, when others may already rely on it."""
    deadline = time.monotonic() + 60
    while meter.read()[-1].received < file_bytes / 20:
        if time.monotonic() > deadline:
            raise WrongError("the file did not start to reach the last node")
        time.sleep(0.002)
    cluster.nodes[-1].process.send_signal(signal.SIGSTOP)


def _spread(cluster: Cluster, case: Case, name: str) -> Spread:
    content = large_content()
    cluster.await_mesh()
    _limit(cluster, case)
    meter = Meter(cluster.network, SIZE)

    began = time.perf_counter()
    cluster.write(name, content)
    if case.freezes:
        assert isinstance(cluster, NodeCluster)
        _freeze_last_node(cluster, meter, len(content))
    cluster.await_file(case.healthy_receivers, name)
    healthy_s = time.perf_counter() - began
    if case.freezes:
        cluster.nodes[-1].process.send_signal(signal.SIGCONT)
    cluster.await_file(range(SIZE), name)
    last_s = time.perf_counter() - began

    _limit(cluster, Case())
    sent = meter.read_when_quiet()[WRITER].sent
    cluster.check(range(SIZE), name, content)
    return Spread(last_s, healthy_s, sent / len(content))


def _start_clusters(
    folder: Path, packages: Mapping[str, Path], syncthings: Sequence[str], stack: ExitStack
) -> dict[str, Cluster]:
    network = stack.enter_context(on_a_network(SIZE))
    clusters: dict[str, Cluster] = {}
    for version, package in packages.items():
        nodes = NodeCluster(network, folder / f"lines-{version}", package, stack)
        for _ in range(SIZE):
            nodes.add_node()
        clusters[version] = nodes
    for program in syncthings:
        clusters[program] = SyncthingCluster(program, network, folder / program, SIZE, stack)
    for cluster in clusters.values():
        _spread(cluster, Case(), "warm-up")
    return clusters


def _report(results: Mapping[tuple[str, str], Sequence[Spread]], figures: Figures) -> None:
    rows = []
    for (case_name, tool), spreads in results.items():
        cells = [f"{case_name}, {tool}"]
        for (column, unit), values in zip(_COLUMNS, zip(*spreads, strict=True), strict=True):
            median, spread = statistics.median(values), (min(values), max(values))
            name = f"{case_name}, {tool}: {column}"
            figures.add(name, median, unit, "", met=True, spread=spread)
            cells.append(f"{median:.2f}")
        rows.append(cells)
    heads = ["lines", *(f"{column}, {unit}" for column, unit in _COLUMNS)]
    figures.tables.append(recording.markdown(heads, rows))


def _compare(results: Mapping[tuple[str, str], Sequence[Spread]], figures: Figures) -> None:
    """Report this version's times relative to those of each other tool, round by round."""
    for (case_name, tool), other_spreads in results.items():
        if tool == THIS_VERSION or (case_name, THIS_VERSION) not in results:
            continue
        rounds = list(zip(results[case_name, THIS_VERSION], other_spreads, strict=True))
        for column, ratios in (
            ("last node", [ours.last_s / theirs.last_s for ours, theirs in rounds]),
            ("healthy nodes", [ours.healthy_s / theirs.healthy_s for ours, theirs in rounds]),
        ):
            name, ratio = f"{case_name}, against {tool}: {column}", statistics.median(ratios)
            figures.add(name, ratio, "times", f"<= {_MAX_RATIO}", met=ratio <= _MAX_RATIO)


def bench_lines(
    folder: Path, packages: Mapping[str, Path], case_names: Sequence[str], figures: Figures
) -> None:
    wanted = figures.wanted
    syncthings = programs.prepare_syncthings(figures) if SYNCTHING_CASE in case_names else []
    results: dict[tuple[str, str], list[Spread]] = defaultdict(list)
    with ExitStack() as stack:
        clusters = _start_clusters(folder, packages, syncthings, stack)
        deadline = time.monotonic() + wanted.minutes * 60
        for turn in range(wanted.rounds):
            for case_name, tool in itertools.product(case_names, clusters):
                if tool in syncthings and case_name != SYNCTHING_CASE:
                    continue
                spread = _spread(clusters[tool], LINE_CASES[case_name], f"{case_name}-{turn}")
                results[case_name, tool].append(spread)
                print(f"  round {turn + 1}, {case_name}, {tool}: {spread}", file=sys.stderr)
            if time.monotonic() > deadline:
                break
    if syncthings:
        results[SYNCTHING_CASE, "syncthing"] = programs.faster_syncthing(
            f"{SYNCTHING_CASE}, last node",
            {program: results.pop((SYNCTHING_CASE, program)) for program in syncthings},
            lambda spreads: [spread.last_s for spread in spreads],
            figures,
        )
    _report(results, figures)
    _compare(results, figures)
