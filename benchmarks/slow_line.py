"""`./scripts/bench slow-line`: syncs over a line with 100 ms of latency and 50 Mbit/s.

aeorsync and `rsync --fsync` use the same kind of relay (`slow_relay`) and take turns to go first.
Each transfer is timed from the start of the process to its end, and its output is compared with
its input. `--rows` selects from saved, large, edited, photos, small and random.
"""

import random
import shutil
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from benchmarks import arithmetic, recording
from benchmarks.folder import MIB, insert_at_head, make_small, run, same, settled
from benchmarks.measuring import Figures, NodeProcess, WrongError, scaled, wait_until
from benchmarks.other_tools import Rsync
from benchmarks.our_tools import until
from benchmarks.slow_relay import SlowRelay
from tools.folders.clients import FolderProcess

ROUND_TRIP_S = 0.1
BYTES_PER_S = 50e6 / 8
MAX_RATIO = 1.15
MAX_ROUND_TRIPS = 2.5
SAVES = 15
REMOTE_PATH = "/home/files"

Transfers = tuple[Callable[[], object], Callable[[], object]]
"""A tool's upload from the folder `source`, and its download to the folder `copy`."""


def _make_large(root: Path, size: int = 32 * MIB) -> None:
    (root / "large.bin").write_bytes(random.Random(7).randbytes(scaled(size)))


def _make_photos(root: Path) -> None:
    source = random.Random(8)
    for number in range(scaled(20)):
        size = source.randrange(MIB // 2, 5 * MIB // 2)
        (root / f"photo{number:03d}.jpg").write_bytes(source.randbytes(size))


def _make_random(root: Path) -> None:
    source = random.Random(9)
    for number in range(scaled(2000)):
        folder = root / f"d{number // 100:02d}"
        folder.mkdir(exist_ok=True)
        (folder / f"f{number:04d}.dat").write_bytes(source.randbytes(source.randint(1, 8000)))


WORKLOADS: dict[str, tuple[str, Callable[[Path], None]]] = {
    "large": ("one file of 32 MiB", _make_large),
    "edited": ("one file of 60 MB", lambda root: _make_large(root, 60_000_000)),
    "photos": ("20 photos of 1.5 MiB", _make_photos),
    "small": ("2,000 small files", lambda root: make_small(root, scaled(2000))),
    "random": ("2,000 incompressible files of up to 8 kB", _make_random),
}
EDITS = {"large": "one byte inserted into it", "edited": "one byte inserted into 60 MB"}


@contextmanager
def _distant_folders(work: Path) -> Iterator[tuple[FolderProcess, FolderProcess]]:
    """Yield the folders `source` and `copy`, which sync with a new node over the slow line."""
    with (
        NodeProcess(work / "node") as node,
        SlowRelay(node.port, ROUND_TRIP_S, BYTES_PER_S) as relay,
    ):
        url, key = f"http://127.0.0.1:{relay.port}{REMOTE_PATH}", node.key or ""
        with (
            FolderProcess(work, "source", url, key) as source,
            FolderProcess(work, "copy", url, key) as copy,
        ):
            yield source, copy


@contextmanager
def _aeorsync(work: Path) -> Iterator[Transfers]:
    with _distant_folders(work) as (source, copy):
        yield lambda: run(source), lambda: run(copy)


@contextmanager
def _rsync(work: Path) -> Iterator[Transfers]:
    (work / "server").mkdir()
    with (
        Rsync(work, work / "source", work / "server") as daemon,
        SlowRelay(daemon.port, ROUND_TRIP_S, BYTES_PER_S) as relay,
    ):
        url = f"rsync://127.0.0.1:{relay.port}/target/"

        def rsync(source: str, target: str) -> None:
            subprocess.run(["rsync", "-a", "--fsync", source, target], check=True)

        yield lambda: rsync(f"{work}/source/", url), lambda: rsync(url, f"{work}/copy/")


TOOLS = {"aeorsync": _aeorsync, "rsync": _rsync}


def _time_workload(work: Path, tool: str, workload: str) -> Iterator[tuple[str, float]]:
    """Yield the name and the seconds of each transfer of a workload."""
    title, make = WORKLOADS[workload]
    (work / "source").mkdir(parents=True)
    make(work / "source")
    with TOOLS[tool](work) as transfers:
        yield from _time_transfers(work, title, transfers)
        if workload in EDITS:
            insert_at_head(work / "source/large.bin")
            yield from _time_transfers(work, EDITS[workload], transfers)
    shutil.rmtree(work)


def _time_transfers(work: Path, title: str, transfers: Transfers) -> Iterator[tuple[str, float]]:
    for direction, transfer in zip(("up", "down"), transfers, strict=True):
        settled()
        began = time.perf_counter()
        transfer()
        yield f"{title}, {direction}", time.perf_counter() - began
    if not same(work / "source", work / "copy"):
        raise WrongError(f"{title}: the download differs from the upload")


def _time_saves(work: Path) -> list[float]:
    """Return the round trips from each save of a file until another watching client has it."""
    work.mkdir()
    round_trips = []
    with _distant_folders(work) as (source, copy):
        saved, received = source.root / "notes.txt", copy.root / "notes.txt"
        saved.write_bytes(b"first version")
        for folder in (source, copy):
            folder.start()
            wait_until(lambda one=folder: any(e["event"] == "pass-ended" for e in one.events()))
        for number in range(max(3, scaled(SAVES))):
            time.sleep(1)  # let both clients become idle
            text = b"version %d\n" % number * 100
            saved.write_bytes(text)
            seconds = until(lambda text=text: received.read_bytes() == text, 0.002, 30)
            round_trips.append(seconds / ROUND_TRIP_S)
    return round_trips


def _with_spread(values: list[float]) -> str:
    return f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"


def _measure_saves(folder: Path, figures: Figures) -> None:
    trips = _time_saves(folder / "slow-line-saves")
    name, median = "a saved file reaches another watching client", statistics.median(trips)
    target, spread = f"<= {MAX_ROUND_TRIPS}", (min(trips), max(trips))
    figures.add(name, median, "round trips", target, met=median <= MAX_ROUND_TRIPS, spread=spread)
    figures.tables.append(recording.markdown(["", "round trips"], [[name, _with_spread(trips)]]))


def _compare_transfers(folder: Path, figures: Figures, workloads: list[str]) -> None:
    samples: dict[str, dict[str, dict[int, float]]] = defaultdict(lambda: defaultdict(dict))
    for turn in range(figures.wanted.rounds):
        for workload in workloads:
            for tool in sorted(TOOLS, reverse=turn % 2 == 1):
                for name, seconds in _time_workload(folder / "slow-line", tool, workload):
                    samples[name][tool][turn] = seconds
                    print(f"   {name:32} {tool:10} {seconds:6.2f} s", file=sys.stderr, flush=True)
    rows = []
    for name, times in samples.items():
        ratio = arithmetic.ratio(times["aeorsync"], times["rsync"])
        is_met, spread = ratio.median <= MAX_RATIO, (ratio.low, ratio.high)
        figures.add(name, ratio.median, "x rsync", f"<= {MAX_RATIO}", met=is_met, spread=spread)
        cells = [_with_spread(list(times[tool].values())) for tool in TOOLS]
        rows.append([name, *cells, f"{ratio.median:.2f} ({ratio.low:.2f} to {ratio.high:.2f})"])
    heads = ["transfer", "aeorsync, s", "`rsync --fsync`, s", "ratio"]
    figures.tables.append(recording.markdown(heads, rows))


def bench_slow_line(folder: Path, figures: Figures) -> None:
    """Measure a saved file, first syncs and a small edit over a slow line."""
    rows = figures.wanted.rows or ("saved", *WORKLOADS)
    if "saved" in rows:
        _measure_saves(folder, figures)
    if shutil.which("rsync") is None:
        print("  rsync is not installed, so the transfers are skipped", file=sys.stderr)
    elif workloads := [row for row in rows if row in WORKLOADS]:
        _compare_transfers(folder, figures, workloads)


SLOW_LINE_WORKS = {"slow-line": bench_slow_line}
