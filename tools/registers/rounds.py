"""Freezes, kills and partitions three real nodes while clients use a few files.

The clients read and write at the `quorum` level, on a different node each time. Their results must
be consistent with a single copy of each file (`tools.registers.history`).
"""

import itertools
import random
import signal
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from tests.support.networks.network import Network
from tools.registers.clients import Client, Notes, read_everywhere, working
from tools.registers.cluster import SIZE, Cluster

CLIENTS: Final = 5
PATHS: Final = ("/registers/a", "/registers/b")
_CALM_S: Final = 3.0
Say = Callable[[str], None]


def run(work: Path, seed: int, faults: int, say: Say, network: Network | None = None) -> Notes:
    """Disturb the nodes so many times, heal everything, and return what the clients saw.

    Args:
        work: An empty folder.
        seed: Of all choices; timing adds its own.
        faults: How many.
        say: Takes lines about what goes on.
        network: Its wires are cut, too; None for nodes on this host.
    """
    chance, notes = random.Random(seed), Notes()
    with ExitStack() as stack:
        cluster = Cluster(work, stack, network)
        clients = [
            Client(cluster.nodes, PATHS, notes, f"{seed}.{number}", cluster.inside)
            for number in range(CLIENTS)
        ]
        with working(clients):
            for _ in range(faults):
                time.sleep(chance.uniform(0.2, 1.5))
                if network is not None and chance.random() < 0.6:
                    _cut(network, chance, say)
                else:
                    _disturb(cluster, chance, say)
            time.sleep(_CALM_S)
        cluster.settle()
        last = Client(cluster.nodes, PATHS, notes, f"{seed}.last", cluster.inside)
        read_everywhere(last, PATHS)
    return notes


def _cut(network: Network, chance: random.Random, say: Say) -> None:
    ways = list(itertools.permutations(range(SIZE), 2))
    cuts = chance.sample(ways, chance.choice([1, 2, 3, 4]))
    pause = chance.choice([0.5, 2.0, 8.0])
    say(f"nothing arrives on the ways {cuts} for {pause} s")
    network.cut(*cuts)
    time.sleep(pause)
    network.heal()


def _disturb(cluster: Cluster, chance: random.Random, say: Say) -> None:
    # Mostly one of three, and sometimes so many that nobody is left to agree.
    hit = chance.sample(cluster.nodes, chance.choice([1, 1, 1, 2]))
    names = [cluster.nodes.index(node) for node in hit]
    pause = chance.choice([0.1, 0.5, 2.0, 4.0])
    if chance.random() < 0.5:
        say(f"{names} frozen for {pause} s")
        for node in hit:
            node.process.send_signal(signal.SIGSTOP)
        time.sleep(pause)
        for node in hit:
            node.process.send_signal(signal.SIGCONT)
    else:
        say(f"{names} killed, and started after {pause} s")
        for node in hit:
            node.kill()
        time.sleep(pause)
        for node in hit:
            with cluster.inside(node):
                node.start()
