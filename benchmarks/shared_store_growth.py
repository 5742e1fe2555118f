"""Measures how the cost of a shared store grows with the number of files.

A data folder is filled without HTTP, as in `growth.py`. `aeorsync move` then moves its content to
the shared store.
"""

import json
import os
import random
import shutil
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import psycopg

from benchmarks.arithmetic import percentile
from benchmarks.growth import WRITES, Growth, path_of, seed
from benchmarks.measuring import (
    Figures,
    WrongError,
    cpu_seconds,
    peak_mib,
    peak_mib_until_exit,
    process_seconds,
    scaled,
)
from benchmarks.our_tools import Line
from benchmarks.shared_store import PUTS, rate
from tests.support.nodes.processes import NodeProcess
from tools.shared.site import KEYS, SIZE, Site

SHAPE = "wide"
ROUNDS = 3


def move(folder: Path, flags: Sequence[str], note: Note) -> str:
    """Bring a data folder into the shared store; returns the new root key."""
    command = [sys.executable, "-m", "aeorsync", "move", "-D", str(folder), "--to", "shared"]
    began = time.perf_counter()
    told = folder.with_name("told")
    with told.open("wb") as output:
        process = subprocess.Popen(
            [*command, "--json", *flags], stdout=output, env={**os.environ, **KEYS}
        )
    peak = peak_mib_until_exit(process.pid)
    if process.wait():
        raise WrongError(f"the move ended with {process.returncode}")
    note("move", time.perf_counter() - began, "s")
    note("move: peak memory", peak, "MiB", 300)
    return str(json.loads(told.read_bytes())["root_key"])


def stored(conninfo: str) -> int:
    """Bytes of all tables and their indexes."""
    query = (
        "SELECT sum(pg_total_relation_size(oid)) FROM pg_class"
        " WHERE relnamespace = current_schema::regnamespace AND relkind = 'r'"
    )
    with psycopg.connect(conninfo) as db:
        rows = db.execute(query).fetchall()
    return int(rows[0][0])


def read(node: NodeProcess, size: int, note: Note) -> None:
    """One file after the other, and the first pages of the folder that has them all."""
    line, source = Line(node), random.Random(size)
    for name, query in (
        ("a page by name", "limit=100&after="),
        ("by size", "limit=100&sort=size"),
    ):
        began = time.perf_counter()
        status, _ = line.ask("GET", f"/files/wide/?{query}")
        note(f"{name}, all in one folder", (time.perf_counter() - began) * 1000, "ms")
        if status != 200:
            raise WrongError(f"{query} was answered {status}")
    took = []
    for _ in range(WRITES):
        path = path_of(SHAPE, source.randrange(size))
        began = time.perf_counter()
        status, _ = line.ask("GET", f"/files{path}")
        took.append((time.perf_counter() - began) * 1000)
        if status != 200:
            raise WrongError(f"GET {path} was answered {status}")
    note("a read, median", statistics.median(took), "ms")
    note("a read, p99", percentile(took, 0.99), "ms")


def write(site: Site, note: Note) -> None:
    """Small files through one process and through more, in turns."""
    rates = defaultdict[int, list[float]](list)
    work = defaultdict[int, list[float]](list)
    for turn in range(ROUNDS):
        for count in range(1, SIZE + 1):
            before = _work(site)
            rates[count].append(rate(site.nodes[:count], f"{turn}-{count}"))
            written = count * scaled(PUTS)
            work[count].append((_work(site) - before) / written * 1e6)
    for count, found in rates.items():
        name = f"small files through {count}"
        note(f"{name}, a second", statistics.median(found), "")
        note(f"{name}, processor time of each", statistics.median(work[count]), "us")


def _work(site: Site) -> float:
    """Seconds of processor time that the processes and the database have taken."""
    return sum(map(cpu_seconds, site.nodes)) + sum(map(process_seconds, site.database.processes()))


class Note:
    """Records the results for one tree size."""

    def __init__(self, growth: Growth, size: int) -> None:
        self._growth, self._size = growth, size

    def __call__(self, name: str, value: float, unit: str, limit: float = 0) -> None:
        self._growth.note(name, self._size, value, unit, limit)


def measure(place: Path, size: int, note: Note) -> None:
    """One size."""
    place.mkdir()
    seed(place / "data", SHAPE, size)
    with NodeProcess(place / "data") as node:  # which makes its keys
        node.stop()
    with ExitStack() as stack:
        site = Site(place, stack, lambda flags: move(place / "data", flags, note))
        note("database, bytes a file", stored(site.database.conninfo) / size, "B")
        node = site.nodes[-1]
        node.stop()
        node.start()
        note("start of a process, its processor time", cpu_seconds(node), "s", 1)
        read(node, size, note)
        write(site, note)
        note("peak memory of a process", max(map(peak_mib, site.nodes)), "MiB", 300)
    shutil.rmtree(place)


def bench_shared_growth(folder: Path, figures: Figures) -> None:
    """Trees that grow."""
    growth = Growth(folder, figures)
    for size in figures.wanted.sizes:
        print(f" {size:,} files", file=sys.stderr, flush=True)
        measure(folder / f"shared-{size}", size, Note(growth, size))
    figures.tables.append(growth.table())


SHARED_GROWTH_WORKS = {"shared-growth": bench_shared_growth}
