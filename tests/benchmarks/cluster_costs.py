"""`./scripts/bench cluster`: what a mesh costs, by its size and on limited lines.

`--rows` selects sizes (`cluster_sizes`) and lines (`cluster_lines`). `--tools` selects from
`nodes`, which is this version, `syncthing`, and the name of each `--baseline`.
"""

import os
import sys
from pathlib import Path

from tests.benchmarks.cluster_lines import LINE_CASES, THIS_VERSION, bench_lines
from tests.benchmarks.cluster_sizes import USUAL_SIZES, bench_sizes
from tests.benchmarks.idle_sync import CURRENT_VERSION, install_versions
from tests.benchmarks.measuring import Figures, WrongError


def bench_cluster(folder: Path, figures: Figures) -> None:
    """Measure meshes of several sizes, and then one of six nodes on limited lines."""
    if os.geteuid() != 0:
        print("  skipped: network namespaces require root", file=sys.stderr)
        return
    rows = figures.wanted.rows or (*map(str, USUAL_SIZES), *LINE_CASES)
    sizes = [int(row) for row in rows if row.isdecimal() and int(row) >= 3]
    case_names = [row for row in rows if row in LINE_CASES]
    if len(sizes) + len(case_names) < len(rows):
        raise WrongError(f"each row must be a size of 3 or more, or one of {list(LINE_CASES)}")

    packages = {}
    for version, package in install_versions(folder / "cluster-packages", figures).items():
        tool = THIS_VERSION if version == CURRENT_VERSION else version
        if figures.wanted.includes(tool):
            packages[tool] = package
    if sizes:
        bench_sizes(folder, packages, sizes, figures)
    if case_names:
        bench_lines(folder, packages, case_names, figures)


CLUSTER_COST_WORKS = {"cluster": bench_cluster}
