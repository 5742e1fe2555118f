"""`./scripts/bench idle`: the processor time of `aeorsync sync` when there is nothing to do.

Each `--baseline` is a directory with another version of the package, such as a Git worktree. All
versions run in turn with the same Python and the same node, and each has its own folder.
"""

import compileall
import shutil
import statistics
from pathlib import Path
from typing import Final

from benchmarks import measuring, recording
from benchmarks.arithmetic import ratio
from benchmarks.folder import client, make_tiny, run
from benchmarks.measuring import Figures, NodeProcess
from tools.folders.clients import FolderProcess

RUNS_PER_ROUND: Final = 4
CURRENT_VERSION: Final = "this version"
Results = dict[tuple[str, str], float]
"""The values of one round, by name and unit."""


def bench_idle(folder: Path, figures: Figures) -> None:
    """Syncs with nothing to do, of one file and of many."""
    packages = install_versions(folder / "idle-packages", figures)
    with NodeProcess(folder / "idle-node") as node:
        for name, title, count in (
            ("one", "1 file", 1),
            ("many", "10 000 files", measuring.scaled(10_000)),
        ):
            clients = {
                version: _synced_folder(folder, f"idle-{name}-{at}", node, package, count)
                for at, (version, package) in enumerate(packages.items())
            }
            _measure(f"nothing to do, {title}", clients, figures)


def install_versions(folder: Path, figures: Figures) -> dict[str, Path]:
    """Install this version and each baseline, and return their directories by name."""
    packages = {CURRENT_VERSION: _install(recording.ROOT, folder / "current")}
    for number, source in enumerate(figures.wanted.baselines):
        packages[source.resolve().name] = _install(source, folder / str(number))
    return packages


def client_of_version(folder: Path, name: str, node: NodeProcess, package: Path) -> FolderProcess:
    """Return a client that runs an installed version, and syncs with the path ``/name``."""
    synced = client(folder, name, node, f"/{name}")
    synced.environment |= version_environment(package)
    return synced


def version_environment(package: Path) -> dict[str, str]:
    """Return the variables with which a node or a client runs an installed version."""
    # Without a safe path, Python would prefer the package in the working directory.
    return {"PYTHONPATH": str(package), "PYTHONSAFEPATH": "1"}


def _install(source: Path, target: Path) -> Path:
    """Copy and compile a version, as an installer does."""
    skipped = shutil.ignore_patterns("__pycache__")
    shutil.copytree(source / "aeorsync", target / "aeorsync", ignore=skipped)
    compileall.compile_dir(target, quiet=2)
    return target


def _synced_folder(
    folder: Path, name: str, node: NodeProcess, package: Path, count: int
) -> FolderProcess:
    synced = client_of_version(folder, name, node, package)
    make_tiny(synced.root, count)
    run(synced)
    return synced


def _measure(title: str, clients: dict[str, FolderProcess], figures: Figures) -> None:
    for synced in (*clients.values(), *clients.values()):
        run(synced)  # reads the server's reports of the uploads, and confirms recent files
    used: dict[str, dict[int, float]] = {version: {} for version in clients}
    for turn in range(figures.wanted.rounds * RUNS_PER_ROUND):
        for version, synced in clients.items():
            used[version][turn] = run(synced).cpu_seconds * 1000
    add_comparison(figures, f"{title}, processor time", "ms", used)


def add_comparison(
    figures: Figures, title: str, unit: str, versions: dict[str, dict[int, float]]
) -> None:
    """Add the median of each version's samples, and this version's ratio to each baseline."""
    for version, samples in versions.items():
        values = list(samples.values())
        name, spread = f"{title}: {version}", (min(values), max(values))
        figures.add(name, statistics.median(values), unit, "", met=True, spread=spread)
        if version != CURRENT_VERSION and all(values):
            relative = ratio(versions[CURRENT_VERSION], samples)
            name, spread = f"{title}: {CURRENT_VERSION} / {version}", (relative.low, relative.high)
            figures.add(name, relative.median, "", "", met=True, spread=spread)


IDLE_WORKS = {"idle": bench_idle}
