"""Measures the timeline request for a directory of 100,000 files with ten versions each.

The versions are written without HTTP, one day apart, and share ten distinct contents. Each
measured request is the first request to a newly started node.
"""

import json
import time
from functools import partial
from pathlib import Path
from typing import Any

from aeorsync.core.paths import parse
from aeorsync.core.thinning import DAY_MS
from aeorsync.core.versions import Content
from aeorsync.runtime.clock import SystemClock
from aeorsync.storage.changes.operations import FileState, put_file
from aeorsync.storage.commit.draft import Draft
from aeorsync.storage.random_ids import first_head
from aeorsync.storage.repository import Repository
from aeorsync.storage.store.embedded import EmbeddedStore
from tests.benchmarks.history import Past, path_of
from tests.benchmarks.measuring import (
    Figures,
    NodeProcess,
    WrongError,
    cpu_seconds,
    peak_mib,
    scaled,
)
from tests.benchmarks.our_tools import Line

FILES, VERSIONS = 100_000, 10
_QUIET_FILES = 20
_COMMIT_FILES = 5000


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


def _request(node: NodeProcess, figures: Figures, name: str, url: str, *, is_first: bool) -> Any:
    node.restart()
    began, used = time.perf_counter(), cpu_seconds(node)
    status, body = Line(node).ask("GET", f"/versions/timeline{url}")
    took, used = time.perf_counter() - began, cpu_seconds(node) - used
    if status != 200:
        raise WrongError(f"the timeline was answered {status}: {body[:200]!r}")
    figures.add(name, took, "s", "< 1" if is_first else "", met=took < 1 or not is_first)
    figures.add(f"{name}, processor of the node", used, "s", "", met=True)
    return json.loads(body)["entries"]


def measure(data: Path, figures: Figures, files: int) -> None:
    """Request pages from a data folder that `seed` has made."""
    # A node that has received these files one by one is not busy indexing all of them.
    with NodeProcess(data, "--gc-interval", "0", "--search", "off") as node:
        request = partial(_request, node, figures)
        newest = request(f"{files:,} files: first page", "/x", is_first=True)[0]
        if (newest["changed"], newest["damage"]) != (files, "overwritten"):
            raise WrongError(f"the newest entry is wrong: {newest}")
        request("a quiet directory beside them", "/quiet", is_first=True)
        before = newest["began_at"] - 17 * DAY_MS // 2
        oldest = request("a page nine days back", f"/x?before={before}", is_first=False)
        if [entry["added"] for entry in oldest] != [files]:
            raise WrongError(f"the oldest entry is wrong: {oldest}")
        figures.add("peak memory of the node for that", peak_mib(node), "MiB", "", met=True)


def bench_timeline(folder: Path, figures: Figures) -> None:
    """The first page after a change to all files, a small directory, and an old page."""
    data, files = folder / "timeline", scaled(FILES)
    seed(data, files)
    measure(data, figures, files)


TIMELINE_WORKS = {"timeline": bench_timeline}
