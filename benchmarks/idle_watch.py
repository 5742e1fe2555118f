"""The cost of a node and a watching client while nothing happens. Requires root.

    idle-watch  processor time and packets in ten real minutes, with 20,000 files
    idle-large  the share of a core, for the last two `--sizes`, with enough and with too few
                inotify watches
    idle-disk   disk writes in an hour, with 100 files and clocks that libfaketime speeds up

`idle-large` measures this version once, from the end of the second full scan to the end of the
third. With a million files, it takes about an hour.

Otherwise, all rounds of this version and of each `--baseline` run at the same time, each in its
own network namespace. Each round ends with a save, which shows that the client was still watching.
The simulated hour includes the daily maintenance if it overlaps with 03:00 to 04:00 UTC.
"""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from benchmarks import measuring
from benchmarks.folder import client, make_tiny, run
from benchmarks.idle_sync import (
    Results,
    add_comparison,
    client_of_version,
    install_versions,
    version_environment,
)
from benchmarks.measuring import Figures, NodeProcess, WrongError
from benchmarks.our_tools import Line, until
from tests.support.networks.namespaces import isolate_thread
from tools.folders.clients import FolderProcess

_SETTLE_S: Final = 30
_SPEED: Final = 20
_WARM_UP_S: Final = 3900
"""The simulated time until the hourly cleanup after the last change is over."""
_WITH_ONE_WATCH: Final = (
    *("unshare", "--user", "--map-root-user", "sh", "-c"),
    *('echo 1 > /proc/sys/user/max_inotify_watches && exec "$@"', "-"),
)
"""Runs a command in a user namespace, whose limit does not affect other processes."""
_MAX_IDLE_PERCENT: Final = 2


def bench_idle_watch(folder: Path, figures: Figures) -> None:
    """Measure processor time and packets."""
    _run_rounds(folder / "idle-watch", figures, "ten idle minutes", _ten_minutes)


def bench_idle_large(folder: Path, figures: Figures) -> None:
    """Measure the share of a core that a client takes to watch a large folder."""
    for size in map(measuring.scaled, figures.wanted.sizes[-2:]):
        work = folder / f"idle-large-{size}"
        work.mkdir()
        with NodeProcess(work / "node") as node:
            watcher = client(work, "idle", node, "/idle")
            make_tiny(watcher.root, size)
            run(watcher)
            run(watcher)  # stores the digests of the listings
            for watches, wrapper in (("too few", _WITH_ONE_WATCH), ("enough", ())):
                seconds, used_s = _measure_scan_period(watcher, wrapper)
                title = f"idle with {size:,} files and {watches} watches"
                percent, target = 100 * used_s / seconds, f"< {_MAX_IDLE_PERCENT}"
                is_met = percent < _MAX_IDLE_PERCENT
                figures.add(f"{title}, share of a core", percent, "%", target, met=is_met)
                figures.add(f"{title}, time between scans", seconds, "s", "", met=True)
        shutil.rmtree(work)


def _measure_scan_period(watcher: FolderProcess, wrapper: Sequence[str]) -> tuple[float, float]:
    """Return the elapsed and the processor seconds of one wait and the scan that follows it."""
    with watcher, watcher.log_file.open("wb") as log:
        command = [*wrapper, *watcher.command("--watch", "--json")]
        watcher.process = subprocess.Popen(command, stdout=log, env=watcher.environment)
        pid = watcher.process.pid
        _await_passes(watcher, 2)  # the second one confirms the cost of the first
        began, used_before = time.monotonic(), measuring.process_seconds(pid)
        _await_passes(watcher, 3)
        return time.monotonic() - began, measuring.process_seconds(pid) - used_before


def _await_passes(watcher: FolderProcess, count: int) -> None:
    """Wait until a client has ended a number of full passes."""
    while True:
        is_full, ended = False, 0
        for event in watcher.events():
            if event["event"] == "pass-started":
                is_full = event["is_full"]
            elif event["event"] == "pass-ended" and is_full:
                ended += 1
        if ended >= count:
            return
        if not watcher.is_running:
            raise WrongError("the watching client has exited")
        time.sleep(0.5)


def bench_idle_disk(folder: Path, figures: Figures) -> None:
    """Measure disk writes."""
    if _faketime_library() is None:
        print("  left out: libfaketime is not installed", file=sys.stderr)
        return
    _run_rounds(folder / "idle-disk", figures, "an idle hour", _hour)


def _run_rounds(
    folder: Path, figures: Figures, title: str, measure: Callable[[Path, Path], Results]
) -> None:
    if os.geteuid():
        print("  left out: network namespaces require root", file=sys.stderr)
        return
    packages, turns = install_versions(folder, figures), range(figures.wanted.rounds)

    def run_round(package: Path, turn: int) -> Results:
        isolate_thread()
        work = folder / f"{package.name}-{turn}"
        work.mkdir()
        return measure(work, package)

    with ThreadPoolExecutor(len(packages) * len(turns)) as pool:
        rounds = {
            (version, turn): pool.submit(run_round, package, turn)
            for turn in turns
            for version, package in packages.items()
        }
    for name, unit in next(iter(rounds.values())).result():
        versions = {
            version: {turn: rounds[version, turn].result()[name, unit] for turn in turns}
            for version in packages
        }
        add_comparison(figures, f"{title}, {name}", unit, versions)


def _ten_minutes(work: Path, package: Path) -> Results:
    with NodeProcess(work / "node", **version_environment(package)) as node:
        watcher = client_of_version(work, "idle", node, package)
        make_tiny(watcher.root, measuring.scaled(20_000))
        run(watcher)
        with _watching(watcher, node) as pid:
            time.sleep(measuring.scaled(_SETTLE_S))
            costs = _growth(
                measuring.scaled(600),
                lambda: {
                    ("processor time of the client", "s"): measuring.process_seconds(pid),
                    ("processor time of the node", "s"): measuring.cpu_seconds(node),
                    ("packets", ""): _packets(pid),
                },
            )
            return costs | {
                (name, "ms"): _save(watcher, node, name) * 1000
                for name in ("first-save", "second-save")
            }


def _hour(work: Path, package: Path) -> Results:
    began = time.monotonic()
    with NodeProcess(work / "node", **version_environment(package), **_fast_clock(began)) as node:
        watcher = client_of_version(work, "idle", node, package)
        make_tiny(watcher.root, 100)
        watcher.environment |= _fast_clock(began)
        with _watching(watcher, node) as pid:
            time.sleep(measuring.scaled(_WARM_UP_S) / _SPEED)
            os.sync()  # the kernel does not count a write to a page that is already dirty
            before = _modification_times(work)
            costs = _growth(
                measuring.scaled(3600) / _SPEED,
                lambda: {
                    ("written by the client", "KiB"): _written_kib(pid),
                    ("written by the node", "KiB"): _written_kib(node.process.pid),
                },
            )
            changed = sorted({path for path, _ in before ^ _modification_times(work)})
            print(f"  changed in {work.name}: {changed}", file=sys.stderr)
            _save(watcher, node, "first-save")
            return costs | {("changed files and directories", ""): len(changed)}


@contextmanager
def _watching(watcher: FolderProcess, node: NodeProcess) -> Iterator[int]:
    """Run the client without a probe, and yield its process ID once it has uploaded a save."""
    with watcher, watcher.log_file.open("wb") as log:
        watcher.process = subprocess.Popen(
            watcher.command("--watch"), stdout=log, stderr=log, env=watcher.environment
        )
        _save(watcher, node, "started")
        yield watcher.process.pid


def _save(watcher: FolderProcess, node: NodeProcess, name: str) -> float:
    """Return the seconds until a new file is readable on the node."""
    line, url = Line(node), f"/files/{watcher.name}/{name}"
    time.sleep(1)  # lets the pass for a previous save end
    (watcher.root / name).write_bytes(b"saved")
    return until(lambda: line.ask("GET", url)[1] == b"saved", seconds=180)


def _growth(seconds: float, read_counters: Callable[[], Results]) -> Results:
    print(f"  {time.strftime('%X')}: waiting for {seconds:.0f} s", file=sys.stderr)
    before = read_counters()
    time.sleep(seconds)
    return {figure: value - before[figure] for figure, value in read_counters().items()}


def _faketime_library() -> Path | None:
    return next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"), None)


def _fast_clock(began: float) -> dict[str, str]:
    """Return the environment for a process that starts now, on a clock fast since ``began``."""
    ahead = (time.monotonic() - began) * (_SPEED - 1)
    return {
        "LD_PRELOAD": str(_faketime_library()),
        "FAKETIME": f"+{ahead:.0f} x{_SPEED}",
        "NO_FAKE_STAT": "1",
    }


def _packets(pid: int) -> int:
    """Count the loopback packets of both directions in the namespace of a process."""
    return int(Path(f"/proc/{pid}/net/dev").read_text().partition(" lo:")[2].split()[1])


def _written_kib(pid: int) -> float:
    counters = dict(line.split(": ") for line in Path(f"/proc/{pid}/io").read_text().splitlines())
    return int(counters["write_bytes"]) / 1024


def _modification_times(root: Path) -> set[tuple[str, int]]:
    return {(str(path.relative_to(root)), path.stat().st_mtime_ns) for path in root.rglob("*")}


IDLE_WATCH_WORKS = {
    "idle-watch": bench_idle_watch,
    "idle-large": bench_idle_large,
    "idle-disk": bench_idle_disk,
}
