"""`./scripts/bench first-sync`: the memory and processor time of a first sync of tiny files.

A desktop uploads the files to one node, and a second computer downloads them from another node.
A laptop that already has the files then syncs with that node too. Syncthing scans the same files,
without a second device. ``--files`` sets the sizes, and ``--tools`` selects nodes or syncthing.
Of the two Syncthings, the one that takes less processor time is reported.
"""

import shutil
import time
from pathlib import Path
from typing import Final

from benchmarks import measuring, programs
from benchmarks.folder import Run, client, make_tiny, run, same
from benchmarks.measuring import Figures, NodeProcess, ProcessCost, WrongError, root_of
from benchmarks.other_tools import Peer, SyncthingDaemon, wait_until

_CLIENT_MIB: Final = 250
_NODE_MIB: Final = 300
_MAX_WAIT_S: Final = 7200


def bench_first_sync(folder: Path, figures: Figures) -> None:
    syncthings = programs.prepare_syncthings(figures)
    for count in map(measuring.scaled, figures.wanted.files):
        work, label = folder / "first-sync", f"{count:,} files"
        make_tiny(work / "desktop", count)
        if figures.wanted.includes("nodes"):
            _measure_aeorsync(work, count, label, figures)
        if syncthings:
            row = f"{label}, Syncthing's first scan"
            costs = {name: _scan_with_syncthing(name, work, count) for name in syncthings}
            faster = programs.faster_syncthing(
                row, costs, lambda cost: [cost.processor_s], figures
            )
            figures.add_cost(row, faster)
        shutil.rmtree(work)


def _measure_aeorsync(work: Path, count: int, label: str, figures: Figures) -> None:
    def report(name: str, result: Run) -> None:
        cost = ProcessCost(result.peak_mib, result.cpu_seconds)
        figures.add_cost(f"{label}, {name}", cost, _CLIENT_MIB)

    def are_nodes_equal() -> bool:
        time.sleep(0.5)  # asking takes their time
        return root_of(first) == root_of(second)

    with NodeProcess(work / "a") as first, measuring.joined(work, first, "b") as second:
        desktop = client(work, "desktop", first, "/tiny")
        report("upload", run(desktop))
        wait_until(are_nodes_equal, _MAX_WAIT_S)
        empty = client(work, "empty", second, "/tiny")
        report("download", run(empty))
        if not same(desktop.root, empty.root):
            raise WrongError("the downloaded files differ from the uploaded ones")
        shutil.rmtree(empty.root)
        make_tiny(work / "laptop", count)
        result = run(client(work, "laptop", second, "/tiny"))
        if result.sent or result.received:
            raise WrongError("the laptop transferred files that both sides had")
        report("laptop with a copy", result)
        for name, node in ("first node", first), ("second node", second):
            cost = measuring.running_cost(node.process.pid)
            figures.add_cost(f"{label}, {name}", cost, _NODE_MIB)


def _scan_with_syncthing(program: str, work: Path, count: int) -> ProcessCost:
    def has_scanned() -> bool:
        time.sleep(0.5)
        status = daemon.ask("GET", "/rest/db/status?folder=work")
        return status["state"] == "idle" and status["localFiles"] >= count

    root = work / "desktop"
    with Peer(work, root, root) as owner:
        daemon = SyncthingDaemon(program, owner, work / program, root)
        daemon.meet()
        wait_until(has_scanned, _MAX_WAIT_S)
        return measuring.running_cost(daemon.worker_pid())


FIRST_SYNC_WORKS = {"first-sync": bench_first_sync}
