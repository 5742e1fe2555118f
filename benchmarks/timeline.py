"""Measures the timeline request for a directory of 100,000 files with ten versions each.

The versions are written without HTTP, one day apart, and share ten distinct contents. Each
measured request is the first request to a newly started node.
"""

import json
import statistics
import time
from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Any

from aeorsync.core.paths import parse
from aeorsync.core.thinning import DAY_MS
from aeorsync.core.versions import Content
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.random_ids import first_head
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.store.embedded import EmbeddedStore
from aeorsync.runtime.clock import SystemClock
from benchmarks.arithmetic import ratio
from benchmarks.history import Past, path_of
from benchmarks.measuring import (
    Figures,
    NodeProcess,
    WrongError,
    cpu_seconds,
    peak_mib,
    scaled,
)
from benchmarks.our_tools import Line

FILES, VERSIONS = 100_000, 10
_QUIET_FILES = 20
_COMMIT_FILES = 5000
_TICK_S = 0.01
"""The resolution of processor times."""


def _write(draft: Draft, paths: list[str], content: Content) -> None:
    for path in paths:
        put_file(draft, parse(path), FileState(content, "text/plain"))


def seed(data: Path, files: int) -> None:
    """Write a small directory once, and then all files of a large one on each of ten days."""
    data.mkdir()
    clock = Past(SystemClock().now_ms() - (VERSIONS + 1) * DAY_MS)
    repository = Repository(EmbeddedStore(data, first_head(1), clock), clock)

    def commit(paths: list[str], text: str) -> None:
        clock.now += 1000
        content = repository.store_bytes(text.encode())
        repository.commit(partial(_write, paths=paths, content=content)).result()

    commit([f"/quiet/{number}" for number in range(_QUIET_FILES)], "quiet")
    for day in range(VERSIONS):
        clock.now += DAY_MS
        for start in range(0, files, _COMMIT_FILES):
            numbers = range(start, min(start + _COMMIT_FILES, files))
            commit([path_of(number) for number in numbers], f"day {day}")
    repository.close()


def _request(node: NodeProcess, url: str) -> tuple[Any, float, float]:
    """Return the entries of a page, the seconds that it took, and the node's processor time."""
    node.restart()
    began, used = time.perf_counter(), cpu_seconds(node)
    status, body = Line(node).ask("GET", f"/versions/timeline{url}")
    took, used = time.perf_counter() - began, cpu_seconds(node) - used
    if status != 200:
        raise WrongError(f"the timeline was answered {status}: {body[:200]!r}")
    return json.loads(body)["entries"], took, max(used, _TICK_S)


def measure(data: Path, figures: Figures, files: int) -> None:
    """Request pages from a data folder that `seed` has made."""
    first, quiet = f"{files:,} files: first page", "a quiet directory beside them"
    recent, old = "a page one day back", "a page nine days back"
    elapsed: defaultdict[str, dict[int, float]] = defaultdict(dict)
    used: defaultdict[str, dict[int, float]] = defaultdict(dict)
    # A node that has received these files one by one is not busy indexing all of them.
    with NodeProcess(data, "--gc-interval", "0", "--search", "off") as node:

        def request(turn: int, name: str, url: str) -> Any:
            entries, elapsed[name][turn], used[name][turn] = _request(node, url)
            return entries

        for turn in range(figures.wanted.rounds):
            newest = request(turn, first, "/x")[0]
            if (newest["changed"], newest["damage"]) != (files, "overwritten"):
                raise WrongError(f"the newest entry is wrong: {newest}")
            request(turn, quiet, "/quiet")
            previous = request(turn, recent, f"/x?before={newest['began_at']}")[0]
            if previous["changed"] != files:
                raise WrongError(f"the second entry is wrong: {previous}")
            oldest = request(turn, old, f"/x?before={newest['began_at'] - 17 * DAY_MS // 2}")
            if [entry["added"] for entry in oldest] != [files]:
                raise WrongError(f"the oldest entry is wrong: {oldest}")
        peak = peak_mib(node)
    for name, samples in used.items():
        took, is_first = statistics.median(elapsed[name].values()), name in {first, quiet}
        figures.add(name, took, "s", "< 1" if is_first else "", met=took < 1 or not is_first)
        seconds = statistics.median(samples.values())
        figures.add(f"{name}, processor of the node", seconds, "s", "", met=True)
    figures.add("peak memory of the node for that", peak, "MiB", "", met=True)
    times = ratio(used[old], used[first])
    name, spread = f"{old} / first page, processor", (times.low, times.high)
    figures.add(name, times.median, "", "<= 2", met=times.median <= 2, spread=spread)


def bench_timeline(folder: Path, figures: Figures) -> None:
    """The first page after a change to all files, a small directory, and older pages."""
    data, files = folder / "timeline", scaled(FILES)
    seed(data, files)
    measure(data, figures, files)


TIMELINE_WORKS = {"timeline": bench_timeline}
