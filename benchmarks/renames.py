"""`./scripts/bench rename`: what renaming a directory of 40,000 files costs the node.

    on the server    one request, while no folder is syncing
    one-time sync    the directory is renamed on the disk, and then `aeorsync sync` runs
    watching         the directory is renamed in a watched folder

Another client saves a file four times a second throughout. A longer run has more of these saves,
so they are repeated afterwards, and their processor time is subtracted. Each rename has a new
node, because it leaves tombstones and past versions that would add to the cost of the next.
"""

import shutil
import time
from collections import defaultdict
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from benchmarks import measuring
from benchmarks.cluster import ask
from benchmarks.deltas import put
from benchmarks.folder import make_tiny, run
from benchmarks.measuring import Figures, NodeProcess, cpu_seconds, wait_until
from tests.support.loopback.relay import Relay
from tools.folders.clients import FolderProcess

_MAX_RATIO: Final = 1.5
_MAX_SAVE_S: Final = 2.0
_SAVE_INTERVAL_S: Final = 0.25
_IDLE_S: Final = 2.0
_CLOCK_TICK_S: Final = 0.01
_TIMEOUT_S: Final = 600
_BASELINE: Final = "on the server"
_ONE_TIME: Final = "one-time sync"
_WATCHING: Final = "watching"


class Cost(NamedTuple):
    """The cost of one rename. The bytes are those of the synced folder."""

    node_seconds: float
    slowest_save_s: float
    bytes_sent: int
    bytes_received: int


def bench_rename(folder: Path, figures: Figures) -> None:
    """Rename a large directory in each of the three ways."""
    costs: dict[str, list[Cost]] = defaultdict(list)
    for _ in range(figures.wanted.rounds):
        for way in (_BASELINE, _ONE_TIME, _WATCHING):
            (folder / "rename").mkdir()
            costs[way].append(_rename_on_new_node(folder / "rename", way))
            shutil.rmtree(folder / "rename")
    for way, rounds in costs.items():
        name = f"40 000 files renamed, {way}"
        seconds = median(cost.node_seconds for cost in rounds)
        figures.add(f"{name}: node's processor time", seconds, "s", "", met=True)
        save = max(cost.slowest_save_s for cost in rounds)
        target = f"<= {_MAX_SAVE_S}"
        figures.add(f"{name}: slowest save", save, "s", target, met=save <= _MAX_SAVE_S)
        if way != _BASELINE:
            ratio = seconds / median(cost.node_seconds for cost in costs[_BASELINE])
            figures.add(name, ratio, "x server", f"<= {_MAX_RATIO}", met=ratio <= _MAX_RATIO)
            sent = median(cost.bytes_sent for cost in rounds)
            received = median(cost.bytes_received for cost in rounds)
            figures.add(f"{name}: sent", sent / 1000, "kB", "", met=True)
            figures.add(f"{name}: received", received / 1000, "kB", "", met=True)


def _rename_on_new_node(folder: Path, way: str) -> Cost:
    def rename() -> None:
        if way == _BASELINE:
            ask(node, "PATCH", "/files/docs/before", {"to": "/docs/after"})
            return
        (client.root / "before").rename(client.root / "after")
        if way == _ONE_TIME:
            run(client)
        else:
            wait_until(lambda: any(_moves_by_pass(client)), _TIMEOUT_S)

    with (
        NodeProcess(folder / "node") as node,
        Relay(node.port) as relay,
        FolderProcess(folder, "renamer", f"{relay.url}/docs", node.key or "") as client,
    ):
        make_tiny(client.root / "before", measuring.scaled(40_000))
        run(client)
        if way == _WATCHING:
            client.start()
            wait_until(lambda: bool(_moves_by_pass(client)), _TIMEOUT_S)
        return _measure(node, relay, rename)


def _measure(node: NodeProcess, relay: Relay, rename: Callable[[], None]) -> Cost:
    seconds = _seconds_when_idle(node)
    sent = relay.bytes_forwarded
    received = relay.bytes_returned
    save_times_s = []
    with ThreadPoolExecutor(1) as pool:
        renaming = pool.submit(rename)
        while not renaming.done():
            began = time.perf_counter()
            put(node, "/other/saved", str(began).encode())
            save_times_s.append(time.perf_counter() - began)
            wait([renaming], _SAVE_INTERVAL_S)
        renaming.result()
    ended = _seconds_when_idle(node)
    for number in range(len(save_times_s)):
        put(node, "/other/saved", f"{ended} {number}".encode())
    for_saves = cpu_seconds(node) - ended
    return Cost(
        max(ended - seconds - for_saves, _CLOCK_TICK_S),
        max(save_times_s, default=0.0),
        relay.bytes_forwarded - sent,
        relay.bytes_returned - received,
    )


def _seconds_when_idle(node: NodeProcess) -> float:
    """Return the node's processor time once its background work has ended."""
    while True:
        before = cpu_seconds(node)
        time.sleep(_IDLE_S)
        if cpu_seconds(node) - before < 3 * _CLOCK_TICK_S:
            return cpu_seconds(node)


def _moves_by_pass(client: FolderProcess) -> list[int]:
    ended = (event for event in client.events() if event["event"] == "pass-ended")
    return [event["outcome"]["moved"] for event in ended]


RENAME_WORKS = {"rename": bench_rename}
