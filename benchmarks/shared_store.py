"""Compares a multi-process node on a shared store with a node that uses a data folder.

The two are measured alternately. PostgreSQL and the S3 server run on the same machine and use some
of its resources.
"""

import asyncio
import random
import shutil
import statistics
import time
from contextlib import ExitStack
from pathlib import Path

from benchmarks import measuring
from benchmarks.measuring import (
    CLIENTS,
    GIB,
    Figures,
    NodeProcess,
    get_big,
    make_big,
    put_big,
    put_many,
)
from benchmarks.recording import markdown
from tools.shared.site import Site

PUTS = 1500
ROUNDS = 3


def bodies(name: str) -> dict[str, bytes]:
    """Small files that nobody has written before."""
    source = random.Random(name)
    return {f"/files/{name}/{at}": source.randbytes(1024) for at in range(measuring.scaled(PUTS))}


def rate(nodes: list[NodeProcess], name: str) -> float:
    """Small files a second, written by `CLIENTS` at once, through all these processes."""

    async def write() -> None:
        await asyncio.gather(
            *(
                put_many(node, bodies(f"{name}-{at}"), CLIENTS // len(nodes))
                for at, node in enumerate(nodes)
            )
        )

    began = time.perf_counter()
    asyncio.run(write())
    return len(nodes) * measuring.scaled(PUTS) / (time.perf_counter() - began)


def bench_shared(folder: Path, figures: Figures) -> None:
    """Small writes through one process and through three, a large file up and down."""
    source = folder / "big.bin"
    if not source.exists():
        make_big(source)
    seen: dict[str, dict[str, list[float]]] = {}

    def note(what: str, who: str, value: float) -> None:
        seen.setdefault(what, {}).setdefault(who, []).append(value)

    place = folder / "shared"
    place.mkdir()
    with ExitStack() as stack:
        alone = stack.enter_context(NodeProcess(place / "alone"))
        site = Site(place, stack)
        for turn in range(ROUNDS):
            for who, nodes in (("folder", [alone]), ("1 process", site.nodes[:1])):
                note("small files a second", who, rate(nodes, f"{turn}-{len(who)}"))
                note("MB/s up, 1 GiB", who, GIB / 1e6 / put_big(nodes[0], source))
                note("MB/s down, 1 GiB", who, GIB / 1e6 / get_big(nodes[0]))
            note("small files a second", "3 processes", rate(site.nodes, f"{turn}-all"))
    shutil.rmtree(place, ignore_errors=True)
    names = ("folder", "1 process", "3 processes")
    rows = []
    for what, sides in seen.items():
        values = {who: statistics.median(found) for who, found in sides.items()}
        rows.append([what, *(f"{values[who]:,.0f}" if who in values else "-" for who in names)])
        for who, value in values.items():
            figures.add(f"{what}, {who}", value, "", "", met=True)
    figures.tables.append(markdown(["on one machine", *names], rows))


SHARED_WORKS = {"shared": bench_shared}
