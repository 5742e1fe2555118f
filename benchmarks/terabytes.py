"""Models terabytes on a small disk. ``--terabytes`` sets the sizes.

`./scripts/bench upkeep`: a node's first start after an upgrade, a later start, its totals, a
garbage collection, a purge and `verify`, with the data of `benchmarks.modelled_store`. Each
has a process of its own, so its figures include the start of that process.

`./scripts/bench first-download`: the first 20 seconds of a download of films of 64 MiB. All are
copies of one film, so the node stores it once. The client is limited to 1 MB/s.
"""

import os
import random
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

from benchmarks import measuring
from benchmarks.cluster import ask
from benchmarks.deltas import put
from benchmarks.folder import client
from benchmarks.measuring import Figures, NodeProcess, WrongError
from benchmarks.modelled_store import make_modelled_store
from benchmarks.other_tools import wait_until

_NODE_MIB: Final = 300
_CLIENT_MIB: Final = 250
_FILM_BYTES: Final = 64 << 20
_FILMS_PER_FOLDER: Final = 32
_DOWNLOAD_S: Final = 20
_MAX_WAIT_S: Final = 7200


def bench_upkeep(folder: Path, figures: Figures) -> None:
    for terabytes in _sizes(figures, usual=(0.4, 4)):
        data, label = folder / "upkeep-node", f"{terabytes:g} TB (modelled)"
        make_modelled_store(data, terabytes)
        with NodeProcess(data) as node:
            figures.add_cost(f"{label}, first start", _cost_of(node), _NODE_MIB)
            for name, work in _NODE_ROWS.items():
                if figures.wanted.includes_row(name):
                    node.stop()
                    node.start()
                    work(node)
                    figures.add_cost(f"{label}, {name}", _cost_of(node), _NODE_MIB)
            _measure_totals(node, label, figures)
        if figures.wanted.includes_row("verify"):
            figures.add_cost(f"{label}, verify without content", _verify(data), _NODE_MIB)
        shutil.rmtree(data)


def _sizes(figures: Figures, usual: tuple[float, ...]) -> list[float]:
    """Return the terabytes to measure, which ``--scale`` shrinks."""
    wanted = figures.wanted.terabytes or usual
    return [measuring.scaled(round(terabytes * 1e6)) / 1e6 for terabytes in wanted]


def _cost_of(node: NodeProcess) -> measuring.ProcessCost:
    return measuring.running_cost(node.process.pid)


def _collect_garbage(node: NodeProcess) -> None:
    with node.client() as http:
        result = http.post("/system/gc", timeout=_MAX_WAIT_S).raise_for_status().json()
    if result.get("held_back"):
        raise WrongError(f"the collection was held back: {result['held_back']}")


def _purge_film(node: NodeProcess) -> None:
    def is_done() -> bool:
        time.sleep(1)  # asking takes the node's time
        (purge,) = ask(node, "GET", "/system/purges")["items"]
        return all(member["done"] for member in purge["nodes"])

    ask(node, "POST", "/system/purges", {"path": "/films/0.mkv"})
    wait_until(is_done, _MAX_WAIT_S)


_NODE_ROWS: Final[dict[str, Callable[[NodeProcess], None]]] = {
    "start": lambda _: None,
    "collection": _collect_garbage,
    "purge": _purge_film,
}


def _measure_totals(node: NodeProcess, label: str, figures: Figures) -> None:
    node.stop()
    node.start()  # so that no totals are cached
    ask(node, "GET", "/system/health")
    began = time.perf_counter()
    ask(node, "GET", "/system/stats")
    took_ms = (time.perf_counter() - began) * 1000
    figures.add(f"{label}, first /system/stats", took_ms, "ms", "", met=True)


def _verify(data: Path) -> measuring.ProcessCost:
    command = [sys.executable, "-m", "benchmarks.modelled_store", data]
    with subprocess.Popen(command, cwd=NodeProcess.source) as process:
        peak_mib = measuring.peak_mib_until_exit(process.pid)
        seconds = measuring.process_seconds(process.pid)
    if process.returncode:
        raise WrongError("verify found problems")
    return measuring.ProcessCost(peak_mib, seconds)


def bench_first_download(folder: Path, figures: Figures) -> None:
    for terabytes in _sizes(figures, usual=(0.1, 1)):
        work, label = folder / "first-download", f"{terabytes:g} TB (modelled)"
        work.mkdir()
        with NodeProcess(work / "node") as node:
            _add_copies_of_film(node, terabytes)
            node.stop()
            node.start()  # so that its figures exclude the copying
            cost = _start_download(work, node)
            figures.add_cost(f"{label}, start of a download, client", cost, _CLIENT_MIB)
            figures.add_cost(f"{label}, start of a download, node", _cost_of(node), _NODE_MIB)
        shutil.rmtree(work)


def _add_copies_of_film(node: NodeProcess, terabytes: float) -> None:
    def copy(source: str, target: str) -> None:
        ask(node, "POST", "/files/copy", {"paths": [source], "destination": target, "exact": True})

    put(node, "/film.mkv", random.Random(7).randbytes(_FILM_BYTES))
    for number in range(_FILMS_PER_FOLDER):
        copy("/film.mkv", f"/folder/{number}.mkv")
    for number in range(max(1, round(terabytes * 1e12 / (_FILMS_PER_FOLDER * _FILM_BYTES)))):
        copy("/folder", f"/films/{number}")


def _start_download(work: Path, node: NodeProcess) -> measuring.ProcessCost:
    desktop = client(work, "desktop", node, "/films")
    command = desktop.command("--watch", "--quiet", "--bandwidth-limit", "1000")
    with subprocess.Popen(command, env=desktop.environment) as process:

        def has_begun() -> bool:
            if process.poll() is not None:
                raise WrongError(f"aeorsync sync ended with {process.returncode}")
            return any(names for _, _, names in os.walk(desktop.root))

        try:
            wait_until(has_begun)
            time.sleep(_DOWNLOAD_S)
            has_begun()  # raises if the client has ended
            return measuring.running_cost(process.pid)
        finally:
            process.kill()


TERABYTE_WORKS = {"upkeep": bench_upkeep, "first-download": bench_first_download}
