"""`./scripts/bench backup`: what backing up a running node with 1 GB in 20,000 files costs.

The files are random, so they do not compress. A client saves a small file twenty times a second
throughout. Processor time includes the start of the command. Bytes are those passed to ``write``.

`./scripts/bench backup-runs` measures later runs, with 10,000 and 100,000 files of 1 KiB.
"""

import asyncio
import os
import resource
import shutil
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path
from statistics import median
from typing import Final, NamedTuple

from benchmarks import measuring
from benchmarks.deltas import put
from benchmarks.growth import seed
from benchmarks.measuring import Figures, NodeProcess, WrongError

_FILE_BYTES: Final = 50_000
_SAVE_INTERVAL_S: Final = 0.05
_AEORSYNC: Final = (sys.executable, "-m", "aeorsync")
_RSYNC_FILE_VANISHED: Final = 24


class Cost(NamedTuple):
    """The cost of one command. Only the processor time includes its children."""

    processor_s: float
    elapsed_s: float
    peak_mib: float
    written_mb: float
    slowest_save_s: float


def bench_backup(folder: Path, figures: Figures) -> None:
    """Back up a tenth of the files, all of them, and then a hundredth more."""

    def back_up_afresh() -> Cost:
        shutil.rmtree(backup, ignore_errors=True)
        return _measure(node, *_AEORSYNC, "backup", "init", *paths, "--same-disk", "--manual")

    def report(name: str, value: float, unit: str, limit: float | None = None) -> None:
        target = "" if limit is None else f"<= {limit:.3g}"
        figures.add(name, value, unit, target, met=limit is None or value <= limit)

    folder /= "backup"
    folder.mkdir()
    backup, tenth = folder / "backup", measuring.scaled(2000)
    with NodeProcess(folder / "node") as node:
        paths = (backup, "-D", node.data)
        _add_files(node, "0", tenth)
        small = back_up_afresh()
        for number in range(1, 10):
            _add_files(node, str(number), tenth)
        mirrors, firsts, idles = [], [], []
        for _ in range(figures.wanted.rounds):
            mirrors.append(_measure(node, "rsync", "-a", node.data, folder / "mirror"))
            shutil.rmtree(folder / "mirror")
            firsts.append(back_up_afresh())
            idles.append(_measure(node, "sleep", str(firsts[-1].elapsed_s)))
        changed_mb = _add_files(node, "later", measuring.scaled(200))
        later = _measure(node, *_AEORSYNC, "backup", "run", *paths)
        _measure(node, *_AEORSYNC, "verify", "-D", backup)
    shutil.rmtree(folder)
    mirror, first, idle = (
        Cost(*map(median, zip(*costs, strict=True))) for costs in (mirrors, firsts, idles)
    )
    report("rsync -a: processor time", mirror.processor_s, "s")
    report("first backup: processor time", first.processor_s, "s", 2 * mirror.processor_s)
    report("later backup: written", later.written_mb, "MB", 2 * changed_mb + 10)
    report("memory, a tenth of the files", small.peak_mib, "MiB")
    report("memory, all files", first.peak_mib, "MiB", 1.1 * small.peak_mib)
    report("slowest save without a backup", idle.slowest_save_s, "s")
    report("slowest save during a backup", first.slowest_save_s, "s", idle.slowest_save_s + 0.2)


def bench_backup_runs(folder: Path, figures: Figures) -> None:
    """Measure the checks of a later run, whose cost depends on the number of files."""
    data, backup = folder / "backed-up", folder / "backup-runs"
    paths = (backup, "-D", data)
    for count in (measuring.scaled(10_000), measuring.scaled(100_000)):
        seed(data, "wide", count)
        with NodeProcess(data) as node:
            first_s = _processor_s("backup", "init", *paths, "--same-disk", "--manual")
            unchanged_s, changed_s = [], []
            for number in range(figures.wanted.rounds):
                unchanged_s.append(_processor_s("backup", "run", *paths))
                put(node, "/other/saved", str(number).encode())
                changed_s.append(_processor_s("backup", "run", *paths))
        shutil.rmtree(data)
        shutil.rmtree(backup)
        figures.add(f"{count} files: first backup, CPU", first_s, "s", "", met=True)
        figures.add(f"{count} files: no change, CPU", median(unchanged_s), "s", "", met=True)
        figures.add(f"{count} files: one change, CPU", median(changed_s), "s", "", met=True)


def _processor_s(*words: str | Path) -> float:
    """Run an aeorsync command, and return its processor time."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([*_AEORSYNC, *words], capture_output=True, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def _add_files(node: NodeProcess, directory: str, count: int) -> float:
    """Upload new files, and return their size in MB."""
    bodies = {f"/files/{directory}/{n}.bin": os.urandom(_FILE_BYTES) for n in range(count)}
    asyncio.run(measuring.put_many(node, bodies, measuring.CLIENTS))
    return count * _FILE_BYTES / 1e6


def _measure(node: NodeProcess, *command: str | Path) -> Cost:
    """Run a command while a client saves files."""
    began, slowest_save_s = time.perf_counter(), 0.0
    with (
        subprocess.Popen(command, stdout=subprocess.DEVNULL) as process,
        ThreadPoolExecutor(1) as pool,
    ):
        peak_mib = pool.submit(measuring.peak_mib_until_exit, process.pid)
        while not wait([peak_mib], _SAVE_INTERVAL_S).done:
            save_began = time.perf_counter()
            put(node, "/other/saved", str(save_began).encode())
            slowest_save_s = max(slowest_save_s, time.perf_counter() - save_began)
        written = Path(f"/proc/{process.pid}/io").read_text().partition("wchar:")[2].split()[0]
        _, status, usage = os.wait4(process.pid, 0)
    if os.waitstatus_to_exitcode(status) not in {0, _RSYNC_FILE_VANISHED}:
        raise WrongError(f"{command} failed")
    return Cost(
        usage.ru_utime + usage.ru_stime,
        time.perf_counter() - began,
        peak_mib.result(),
        int(written) / 1e6,
        slowest_save_s,
    )


BACKUP_WORKS = {"backup": bench_backup, "backup-runs": bench_backup_runs}
