"""Builds clusters whose members join and leave."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from itertools import permutations
from typing import Any

from aeorsync.core.paths import from_key
from aeorsync.runtime.concurrency import threads
from tests.support.timing.crews import InlineCrew
from tools.simulation.cluster import RETENTION_S, Cluster, Sim

AGE_MS = RETENTION_S * 1000 + 1000


@contextmanager
def opened(size: int) -> Iterator[Cluster]:
    """Open a cluster whose nodes use no threads, which halves the run time."""
    with threads.use_worker_pool(InlineCrew()), closing(Cluster(size)) as made:
        yield made


def nodes(cluster: Cluster, count: int) -> list[Sim]:
    """Add ``count`` nodes that have not synced yet."""
    return [cluster.add() for _ in range(count)]


async def rounds(cluster: Cluster, count: int, *some: Sim) -> None:
    """Sync the given nodes (default: all remaining) and run tombstone maintenance."""
    for _ in range(count):
        for asker, server in permutations(some or cluster.staying(), 2):
            await cluster.cycle(asker, server)
        for node in some or cluster.staying():
            cluster.tend(node)


def tombstones(node: Sim) -> set[str]:
    return {from_key(key) for key in node.entries().keys() - node.live().keys()}


async def perform(cluster: Cluster, step: tuple[Any, ...]) -> None:  # one table
    """Perform one step. A step that does not apply is ignored."""
    name, *arguments = step

    def node(at: int) -> Sim:
        return cluster.nodes[at % len(cluster.nodes)]

    match name, *arguments:
        case "write", at, path, number:
            cluster.write(node(at), path, number)
        case "delete", at, path:
            cluster.delete(node(at), path)
        case "cycle", at, other:
            await cluster.cycle(node(at), node(other))
        case "part", at, other, path:
            await cluster.part(node(at), node(other), path)
        case "wait", ms:
            cluster.clock.now += ms
        case ("grow old",):
            # Simulate a week of normal operation.
            cluster.clock.now += AGE_MS
            await rounds(cluster, 3)
        case "tend", at:
            cluster.tend(node(at))
        case "restart", at:
            cluster.restart(node(at))
        case "join", at if len(cluster.nodes) < 5:
            await cluster.join(node(at), cluster.add())
        case "remove", at, other:
            cluster.remove(node(at), node(other))
