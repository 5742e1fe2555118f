"""Measures aeorsync on this machine; see docs/performance.md.

Prints each figure beside its target and what changed since the last recorded run
(docs/benchmarks/record.json).
"""

import argparse
import compileall
import json
import os
import shutil
import signal
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from tests.benchmarks import machine_info, recording
from tests.benchmarks.cluster import CLUSTER_WORKS
from tests.benchmarks.comparison import CONTEST_WORKS
from tests.benchmarks.deltas import DELTA_WORKS
from tests.benchmarks.folder import FOLDER_WORKS
from tests.benchmarks.growth import GROWTH_WORKS
from tests.benchmarks.history import HISTORY_WORKS
from tests.benchmarks.large_tree import LARGE_WORKS
from tests.benchmarks.listing import LISTING_WORKS
from tests.benchmarks.load import LOAD_WORKS
from tests.benchmarks.machine_limits import LIMITS_WORKS
from tests.benchmarks.measuring import Figures, Wanted, set_scale
from tests.benchmarks.node import NODE_WORKS
from tests.benchmarks.placement import PLACEMENT_WORKS
from tests.benchmarks.private_folders import PRIVATE_WORKS
from tests.benchmarks.search import SEARCH_WORKS
from tests.benchmarks.shared_store import SHARED_WORKS
from tests.benchmarks.shared_store_growth import SHARED_GROWTH_WORKS
from tests.benchmarks.stages import STAGES_WORKS
from tests.benchmarks.timeline import TIMELINE_WORKS

WORKS: dict[str, Callable[[Path, Figures], None]] = {
    **NODE_WORKS,
    **CLUSTER_WORKS,
    **LARGE_WORKS,
    **FOLDER_WORKS,
    **CONTEST_WORKS,
    **GROWTH_WORKS,
    **HISTORY_WORKS,
    **TIMELINE_WORKS,
    **DELTA_WORKS,
    **LISTING_WORKS,
    **LOAD_WORKS,
    **LIMITS_WORKS,
    **STAGES_WORKS,
    **SHARED_WORKS,
    **SHARED_GROWTH_WORKS,
    **PLACEMENT_WORKS,
    **SEARCH_WORKS,
    **PRIVATE_WORKS,
}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench", description=__doc__)
    usual = Wanted()
    parser.add_argument("work", nargs="*", choices=[*WORKS, []], help="what to measure (all)")
    parser.add_argument("--json", type=Path, help="write the figures here too")
    parser.add_argument(
        "--record", action="store_true", help="record them and fill in docs/performance.md"
    )
    parser.add_argument("--markdown", action="store_true", help="print the tables as markdown")
    parser.add_argument(
        "--rounds", type=int, default=usual.rounds, help=f"of what is compared ({usual.rounds})"
    )
    parser.add_argument(
        "--minutes",
        type=float,
        default=usual.minutes,
        help=f"begin no further round after so many ({usual.minutes:.0f})",
    )
    parser.add_argument(
        "--sizes",
        type=lambda text: tuple(int(size) for size in text.split(",")),
        default=usual.sizes,
        help="of growing trees (10000,100000,1000000)",
    )
    words = {"type": lambda text: tuple(text.split(",")), "default": ()}
    parser.add_argument("--rows", **words, help="of peers: big,small,write,tiny (all)")
    parser.add_argument("--tools", **words, help="of peers: nodes,rsync,... (all)")
    parser.add_argument(
        "--scale", type=float, default=1.0, help="of data: 0.01 only tries the bench out"
    )
    options = parser.parse_args()
    if options.record and options.scale != 1:
        parser.error("what --scale shrinks says nothing: it is not recorded")
    return options


def as_installed() -> None:
    """Let processes start as those of any user do: with modules that were compiled before."""
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    compileall.compile_dir(recording.ROOT / "aeorsync", quiet=2)


def main() -> None:
    options = parse()
    as_installed()
    # Whoever ends a bench ends what it started, too.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    set_scale(options.scale)
    wanted = Wanted(options.rounds, options.minutes, options.sizes, options.rows, options.tools)
    machine = machine_info.facts()
    works: recording.Works = {}
    folder = Path(tempfile.mkdtemp(prefix="aeorsync-bench-"))
    try:
        for work in options.work or WORKS:
            print(f"{work} ...", file=sys.stderr, flush=True)
            figures = Figures(wanted)
            before = machine_info.calibrate(folder)
            WORKS[work](folder, figures)
            after = machine_info.calibrate(folder)
            tables = figures.tables or [recording.figures_table(figures.rows)]
            about = recording.entry(machine, before, after)
            works[work] = {**about, "rows": figures.rows, "tables": tables}
            figures.show()
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        finish(works, options)


def finish(works: recording.Works, options: argparse.Namespace) -> None:
    """Compare, print and keep what was measured."""
    recording.show(recording.compare(works, recording.read()))
    if options.markdown:
        for work in works.values():
            print("\n\n".join([recording.told(work), *work["tables"]]))
    if options.json:
        options.json.write_text(json.dumps({"works": works}, indent=1) + "\n")
    if options.record:
        recording.write(works)
        page = recording.PAGE
        page.write_text(recording.fill(page.read_text(), recording.read()))


if __name__ == "__main__":
    main()
