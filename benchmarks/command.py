"""Benchmark aeorsync on this machine. See docs/internals/performance.md.

Prints each result next to its target, with the change since the last recorded run
(docs/internals/benchmarks/record.json).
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

from benchmarks import chart, machine_info, recording
from benchmarks.apps import APP_WORKS
from benchmarks.backup import BACKUP_WORKS
from benchmarks.client_time import CLIENT_WORKS
from benchmarks.cluster import CLUSTER_WORKS
from benchmarks.cluster_costs import CLUSTER_COST_WORKS
from benchmarks.cluster_lines import LINE_CASES
from benchmarks.cluster_overtaking import ROUTES
from benchmarks.comparison import CONTEST_WORKS
from benchmarks.deltas import DELTA_WORKS
from benchmarks.first_sync import FIRST_SYNC_WORKS
from benchmarks.folder import FOLDER_WORKS
from benchmarks.growth import GROWTH_WORKS
from benchmarks.history import HISTORY_WORKS
from benchmarks.huge_file import HUGE_FILE_WORKS
from benchmarks.idle_sync import IDLE_WORKS
from benchmarks.idle_watch import IDLE_WATCH_WORKS
from benchmarks.large_tree import LARGE_WORKS
from benchmarks.listing import LISTING_WORKS
from benchmarks.load import LOAD_WORKS
from benchmarks.machine_limits import LIMITS_WORKS
from benchmarks.measuring import Figures, Wanted, set_scale
from benchmarks.members import MEMBER_WORKS
from benchmarks.mount import MOUNT_WORKS
from benchmarks.node import NODE_WORKS
from benchmarks.photo_lines import PHOTO_WORKS
from benchmarks.placement import PLACEMENT_WORKS
from benchmarks.private_folders import PRIVATE_WORKS
from benchmarks.renames import RENAME_WORKS
from benchmarks.search import SEARCH_WORKS
from benchmarks.shared_store import SHARED_WORKS
from benchmarks.shared_store_growth import SHARED_GROWTH_WORKS
from benchmarks.slow_line import SLOW_LINE_WORKS
from benchmarks.small_requests import SMALL_REQUEST_WORKS
from benchmarks.stages import STAGES_WORKS
from benchmarks.terabytes import TERABYTE_WORKS
from benchmarks.timeline import TIMELINE_WORKS
from benchmarks.transfers import TRANSFER_WORKS
from tests.support.nodes.processes import NodeProcess

WORKS: dict[str, Callable[[Path, Figures], None]] = {
    **NODE_WORKS,
    **CLUSTER_WORKS,
    **CLUSTER_COST_WORKS,
    **LARGE_WORKS,
    **FOLDER_WORKS,
    **IDLE_WORKS,
    **IDLE_WATCH_WORKS,
    **CLIENT_WORKS,
    **TRANSFER_WORKS,
    **CONTEST_WORKS,
    **GROWTH_WORKS,
    **HISTORY_WORKS,
    **TIMELINE_WORKS,
    **DELTA_WORKS,
    **RENAME_WORKS,
    **SLOW_LINE_WORKS,
    **PHOTO_WORKS,
    **LISTING_WORKS,
    **LOAD_WORKS,
    **SMALL_REQUEST_WORKS,
    **LIMITS_WORKS,
    **STAGES_WORKS,
    **SHARED_WORKS,
    **SHARED_GROWTH_WORKS,
    **PLACEMENT_WORKS,
    **SEARCH_WORKS,
    **PRIVATE_WORKS,
    **MOUNT_WORKS,
    **APP_WORKS,
    **MEMBER_WORKS,
    **BACKUP_WORKS,
    **HUGE_FILE_WORKS,
    **FIRST_SYNC_WORKS,
    **TERABYTE_WORKS,
}


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench", description=__doc__)
    usual = Wanted()
    parser.add_argument(
        "work", nargs="*", choices=[*WORKS, []], help="benchmarks to run (default: all)"
    )
    parser.add_argument("--json", type=Path, help="also write the results to this file")
    parser.add_argument(
        "--record",
        action="store_true",
        help="record the results and update docs/internals/performance.md",
    )
    parser.add_argument("--markdown", action="store_true", help="print the tables as Markdown")
    parser.add_argument(
        "--rounds",
        type=int,
        default=usual.rounds,
        help=f"rounds per comparison (default: {usual.rounds})",
    )
    parser.add_argument(
        "--minutes",
        type=float,
        default=usual.minutes,
        help=f"start no new round after this many minutes (default: {usual.minutes:.0f})",
    )
    parser.add_argument(
        "--sizes",
        type=lambda text: tuple(int(size) for size in text.split(",")),
        default=usual.sizes,
        help="tree sizes for `growth`; `idle-large` takes the last two "
        "(default: 10000,100000,1000000)",
    )
    parser.add_argument(
        "--gib",
        type=float,
        default=usual.gib,
        help="for `huge-file`: use a real file of this many GiB instead of the model",
    )
    parser.add_argument(
        "--files",
        type=lambda text: tuple(int(count) for count in text.split(",")),
        default=usual.files,
        help="numbers of files for `first-sync` (default: 100000,1000000)",
    )
    parser.add_argument(
        "--terabytes",
        type=lambda text: tuple(float(size) for size in text.split(",")),
        default=usual.terabytes,
        help="modelled sizes for `upkeep` (default: 0.4,4), which needs 3 GB of disk for each "
        "terabyte, and for `first-download` (default: 0.1,1)",
    )
    words = {"type": lambda text: tuple(text.split(",")), "default": ()}
    parser.add_argument(
        "--rows",
        **words,
        help="workloads for `peers` (big,small,photos,write,tiny), `transfers` "
        "(big,big-tls,photos,big-chain,small-chain) or `slow-line` "
        "(saved,large,edited,photos,small,random); for `photos`, lines in Mbit/s (300,1000); "
        "for `upkeep`, its rows (start,collection,purge,verify); "
        "for `cluster`, numbers of nodes (3,6,12,25), "
        f"lines ({','.join(LINE_CASES)}) and routes ({','.join(ROUTES)}); default: all",
    )
    parser.add_argument(
        "--tools",
        **words,
        help="tools for `peers` (nodes,rsync,...), `first-sync` (nodes,syncthing) or `cluster` "
        "(nodes, syncthing, or the name of a baseline's directory); default: all",
    )
    parser.add_argument(
        "--baseline",
        type=Path,
        action="append",
        default=[],
        help="for `transfers`, `client`, `idle`, `idle-watch`, `idle-disk`, `mount-first` and "
        "`cluster`: a checkout to compare with; repeatable",
    )
    parser.add_argument(
        "--scale", type=float, default=1.0, help="data size factor; use 0.01 for a smoke test"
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
    wanted = Wanted(
        options.rounds,
        options.minutes,
        options.sizes,
        options.rows,
        options.tools,
        tuple(options.baseline),
        gib=options.gib,
        files=options.files,
        terabytes=options.terabytes,
    )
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
            if figures.notes:
                tables.append("\n".join(f"- {note}" for note in figures.notes))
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
        chart.CHART.write_text(chart.draw(recording.read()))


if __name__ == "__main__":
    NodeProcess.module = "aeorsync"  # the probe would add to startup time and memory
    main()
