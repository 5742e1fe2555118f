"""`./scripts/bench transfers`: first transfers, with nodes and clients of the same version.

    big, big-tls, photos    one `aeorsync sync` uploads to a new node
    big-chain, small-chain  up, node to node and down, as in `./scripts/bench peers`

This version and each `--baseline` take turns with the same files. The client's start is counted,
and the node's is not.
"""

import shutil
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

from benchmarks import measuring
from benchmarks.comparison_workloads import GROUPS, Group, steps
from benchmarks.folder import TLS, run, settled
from benchmarks.idle_sync import (
    Results,
    add_comparison,
    client_of_version,
    install_versions,
    version_environment,
)
from benchmarks.measuring import Figures, NodeProcess, WrongError
from benchmarks.our_tools import Chain

_RECENT_S: Final = 3
"""A client treats younger files differently, which would affect only the first turn."""


def bench_transfers(folder: Path, figures: Figures) -> None:
    """Measure each requested row with each version."""
    packages = install_versions(folder / "transfer-packages", figures)
    work = folder / "transfer-work"
    for row in figures.wanted.rows or _ROWS:
        title, group, measure = _ROWS[row]
        data = folder / f"data-{group.name}"
        if not data.exists():
            group.make(data)
            time.sleep(_RECENT_S)
        samples: dict[tuple[str, str], dict[str, dict[int, float]]] = defaultdict(
            lambda: defaultdict(dict)
        )
        for turn in range(figures.wanted.rounds):
            for version in sorted(packages, reverse=turn % 2 == 1):
                for figure, value in measure(work, group, data, packages[version]).items():
                    samples[figure][version][turn] = value
                shutil.rmtree(work)
        for (name, unit), versions in samples.items():
            add_comparison(figures, f"{title}, {name}", unit, versions)


def _upload(
    work: Path, group: Group, data: Path, package: Path, flags: tuple[str, ...] = ()
) -> Results:
    work.mkdir()
    with NodeProcess(work / "node", *flags, **version_environment(package)) as node:
        source = client_of_version(work, "up", node, package)
        source.root = data
        settled(group.room)
        before = measuring.cpu_seconds(node)
        upload = run(source)
        node_seconds = measuring.cpu_seconds(node) - before
        # After many turns, the folder has no room for attributes, and gets hidden marker files.
        expected = {f"/up/{path.name}" for path in data.glob("[!.]*")}
        if node.paths() != expected:
            log = source.log_file.with_suffix(".run").read_text()[-2000:]
            raise WrongError(f"the node of {package} lists {node.paths()}, not {expected}\n{log}")
        return {
            ("elapsed", "s"): upload.seconds,
            ("processor time of both", "s"): upload.cpu_seconds + node_seconds,
            ("processor time of the node", "s"): node_seconds,
            ("peak memory of the client", "MiB"): upload.peak_mib,
            ("peak memory of the node", "MiB"): measuring.peak_mib(node),
        }


def _chain(work: Path, group: Group, data: Path, package: Path) -> Results:
    with Chain(work, **version_environment(package)) as chain:
        seconds = chain.step(steps(group, data)[0])
    return {(tool, "s"): elapsed for tool, elapsed in seconds.items()}


_ROWS: Final[dict[str, tuple[str, Group, Callable[[Path, Group, Path, Path], Results]]]] = {
    "big": ("1 GiB up", GROUPS["big"], _upload),
    "big-tls": ("1 GiB up with TLS", GROUPS["big"], partial(_upload, flags=TLS)),
    "photos": ("200 photos up", GROUPS["photos"], _upload),
    "big-chain": ("1 GiB", GROUPS["big"], _chain),
    "small-chain": ("10 000 files", GROUPS["small"], _chain),
}
TRANSFER_WORKS = {"transfers": bench_transfers}
