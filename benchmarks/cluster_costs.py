"""`./scripts/bench cluster`: what a mesh costs, by its size and on limited lines.

`--rows` selects sizes (`cluster_sizes`), lines (`cluster_lines`) and routes
(`cluster_overtaking`). `--tools` selects from `nodes`, which is this version, `syncthing`, and the
name of each `--baseline`.
"""

import os
import sys
from pathlib import Path

from benchmarks.cluster_lines import LINE_CASES, THIS_VERSION, bench_lines
from benchmarks.cluster_overtaking import ROUTES, bench_overtaking
from benchmarks.cluster_sizes import USUAL_SIZES, bench_sizes
from benchmarks.idle_sync import CURRENT_VERSION, install_versions
from benchmarks.measuring import Figures, WrongError


def bench_cluster(folder: Path, figures: Figures) -> None:
    """Measure meshes of several sizes, six nodes on limited lines, and overtaking changes."""
    rows = figures.wanted.rows or (*map(str, USUAL_SIZES), *LINE_CASES, *ROUTES)
    sizes = [int(row) for row in rows if row.isdecimal() and int(row) >= 3]
    case_names = [row for row in rows if row in LINE_CASES]
    routes = [row for row in rows if row in ROUTES]
    if len(sizes) + len(case_names) + len(routes) < len(rows):
        names = [*LINE_CASES, *ROUTES]
        raise WrongError(f"each row must be a size of 3 or more, or one of {names}")
    if (sizes or case_names) and os.geteuid() != 0:
        print("  sizes and lines are skipped: network namespaces require root", file=sys.stderr)
        sizes, case_names = [], []

    packages = {}
    for version, package in install_versions(folder / "cluster-packages", figures).items():
        tool = THIS_VERSION if version == CURRENT_VERSION else version
        if figures.wanted.includes(tool):
            packages[tool] = package
    if sizes:
        bench_sizes(folder, packages, sizes, figures)
    if case_names:
        bench_lines(folder, packages, case_names, figures)
    if routes:
        bench_overtaking(folder, packages, routes, figures)


CLUSTER_COST_WORKS = {"cluster": bench_cluster}
