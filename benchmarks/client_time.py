"""`./scripts/bench client`: the folder client's processor time and memory for 10,000 small files.

    up          one `aeorsync sync` uploads them
    down        one `aeorsync sync` downloads them into an empty folder
    watching    their directories are moved into a watched folder. The start is not counted

Each `--baseline` is a directory with another version of the package. The versions take turns with
the same files. Each upload goes to a new node of this version, which has none of the chunks.
"""

import shutil
import subprocess
import time
from collections import defaultdict
from pathlib import Path
from typing import Final

from benchmarks import measuring
from benchmarks.folder import make_small, run, same, settled
from benchmarks.idle_sync import add_comparison, client_of_version, install_versions
from benchmarks.measuring import Figures, NodeProcess, WrongError
from benchmarks.our_tools import count_entries, until
from tools.folders.clients import FolderProcess

_SETTLE_S: Final = 3.5
"""After this time, new files are not recent, and a client has read the report of its pass."""
_POLL_S: Final = 0.5


def bench_client(folder: Path, figures: Figures) -> None:
    """Upload, download and watch many small files with each version."""
    packages = install_versions(folder / "client-packages", figures)
    data, work = folder / "client-data", folder / "client-work"
    make_small(data, measuring.scaled(10_000))
    seconds: dict[str, dict[str, dict[int, float]]] = defaultdict(lambda: defaultdict(dict))
    peaks: dict[str, dict[str, dict[int, float]]] = defaultdict(lambda: defaultdict(dict))
    for turn in range(figures.wanted.rounds):
        for version in sorted(packages, reverse=turn % 2 == 1):
            work.mkdir()
            results = _up_and_down(work, data, packages[version])
            results["watching"] = _watch(work, data, packages[version])
            shutil.rmtree(work)
            for name, (used, peak) in results.items():
                seconds[name][version][turn], peaks[name][version][turn] = used, peak
    for name, versions in seconds.items():
        add_comparison(figures, f"10 000 files {name}, processor time", "s", versions)
        add_comparison(figures, f"10 000 files {name}, peak memory", "MiB", peaks[name])


def _up_and_down(work: Path, data: Path, package: Path) -> dict[str, tuple[float, float]]:
    """Return the processor seconds and the peak memory of both directions."""
    with NodeProcess(work / "node") as node:
        source, target = (
            client_of_version(work / side, "small", node, package) for side in ("up", "down")
        )
        _copy(data, source.root)
        runs = {"up": run(source), "down": run(target)}
    if not same(data, target.root):
        raise WrongError("the downloaded files differ from the uploaded ones")
    return {name: (done.cpu_seconds, done.peak_mib) for name, done in runs.items()}


def _watch(work: Path, data: Path, package: Path) -> tuple[float, float]:
    """Return the processor seconds for the arriving files, and the peak memory."""
    stage, entries = work / "stage", count_entries(data)
    with (
        NodeProcess(work / "watched-node") as node,
        client_of_version(work, "watched", node, package) as watcher,
    ):
        # `FolderProcess.start` adds a probe, which only fits this version.
        with watcher.log_file.open("wb") as log:
            command = watcher.command("--watch", "--json")
            process = subprocess.Popen(command, stdout=log, env=watcher.environment)
        watcher.process = process
        until(lambda: bool(_uploads_by_pass(watcher)), _POLL_S)
        _copy(data, stage)
        before = measuring.process_seconds(process.pid)
        for directory in sorted(stage.iterdir()):
            directory.rename(watcher.root / directory.name)
        until(lambda: sum(_uploads_by_pass(watcher)) >= entries, _POLL_S)
        time.sleep(_SETTLE_S)
        used = measuring.process_seconds(process.pid) - before
        return used, measuring.process_peak_mib(process.pid)


def _copy(data: Path, target: Path) -> None:
    shutil.copytree(data, target, dirs_exist_ok=True)
    settled()
    time.sleep(_SETTLE_S)


def _uploads_by_pass(watcher: FolderProcess) -> list[int]:
    if not watcher.is_running:
        raise WrongError("the watching client has exited")
    ended = (event for event in watcher.events() if event["event"] == "pass-ended")
    return [event["outcome"]["uploaded"] for event in ended]


CLIENT_WORKS = {"client": bench_client}
