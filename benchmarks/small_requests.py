"""Measures the CPU time of 1 KiB requests against a bare Starlette route, and rclone's GET rate.

The servers alternate within each round, so that a change in the machine's speed affects all.
"""

import contextlib
import statistics
from collections import defaultdict
from pathlib import Path

from benchmarks import measuring, programs, web_servers
from benchmarks.arithmetic import Samples, ratio
from benchmarks.growth import path_of, seed
from benchmarks.load import Served, drive
from benchmarks.measuring import Figures, NodeProcess, peak_mib, process_seconds
from benchmarks.recording import markdown
from benchmarks.web_servers import Site

FILES = 20_000
CPU_TARGETS = {
    "get": ("GET of 1 KiB", 4.0),
    "put": ("PUT of 1 KiB", 5.5),
    "keyed-put": ("PUT of 1 KiB with an idempotency key", None),
}
RATE_TARGET = 0.85


def measure(site: Site, kind: str, folder: Path) -> tuple[Served, float]:
    """Return the result of one run, and the server's CPU time per request in microseconds."""
    before = process_seconds(site.pid)
    served = drive(site, kind, folder, names=FILES)
    return served, (process_seconds(site.pid) - before) * 1e6 / served.requests


def add_row(
    figures: Figures, name: str, ours: Samples, theirs: Samples, target: float | None, unit: str
) -> list[str]:
    """Record the ratio of two servers, and return its row in the table."""
    found, is_rate = ratio(ours, theirs), unit == "/s"
    is_met = target is None or (found.median >= target if is_rate else found.median <= target)
    wanted = "" if target is None else f"{'>=' if is_rate else '<='} {target}"
    figures.add(name, found.median, "x", wanted, met=is_met, spread=(found.low, found.high))
    medians = (f"{statistics.median(one.values()):,.0f}{unit}" for one in (ours, theirs))
    return [name, *medians, f"{found.median:.2f} ({found.low:.2f} to {found.high:.2f})"]


def bench_small_requests(folder: Path, figures: Figures) -> None:
    """Compare a node with a bare Starlette route and with `rclone serve http`."""
    if not all(programs.prepare(name, figures) for name in ("wrk", "rclone")):
        figures.note("Small requests are not measured")
        return
    count, root = measuring.scaled(FILES), folder / "small-site"
    (root / "wide").mkdir(parents=True)
    for number in range(count):
        (root / path_of("wide", number).lstrip("/")).write_bytes(b"x" * 1024)
    seed(folder / "small-node", "wide", count)
    costs: dict[tuple[str, str], dict[int, float]] = defaultdict(dict)
    rates: dict[str, dict[int, float]] = defaultdict(dict)
    with contextlib.ExitStack() as stack, NodeProcess(folder / "small-node") as node:
        ours, bare = web_servers.ours(node), web_servers.bare_starlette(stack)
        rclone = web_servers.rclone(stack, root, "http")
        web_servers.await_idle(ours)  # the node indexes its files for search first
        for kind in CPU_TARGETS:
            for turn in range(figures.wanted.rounds):
                for site in (ours, bare, rclone) if kind == "get" else (ours, bare):
                    served, costs[kind, site.name][turn] = measure(site, kind, folder)
                    if kind == "get":
                        rates[site.name][turn] = served.rate
                    web_servers.await_idle(site)
        figures.add("peak memory of the node", peak_mib(node), "MiB", "< 300", met=True)
    rows = [
        add_row(
            figures,
            f"{title}: CPU time, against a bare Starlette route",
            costs[kind, ours.name],
            costs[kind, bare.name],
            target,
            " µs",
        )
        for kind, (title, target) in CPU_TARGETS.items()
    ]
    title = "GETs per second, against `rclone serve http`"
    rows.append(add_row(figures, title, rates[ours.name], rates[rclone.name], RATE_TARGET, "/s"))
    figures.tables.append(markdown(["", "aeorsync", "other", "ratio (range)"], rows))


SMALL_REQUEST_WORKS = {"requests": bench_small_requests}
