"""Simulate entire clusters in one thread, each from a seed, and check their invariants.

usage: simulate [--runs N] [--seed S] [--size SIZE] [--jobs J] [--minutes M] [--json]
                [--keep-going]
       simulate --replay FILE
       simulate --costs [--nodes N] [--topology mesh|explicit] [--heartbeat S]
                        [--upload-limit KB/S] [--json]

Run i uses seed S + i. If a run fails, the script shrinks it, prints it as a schedule that can be
saved and replayed, and exits with code 1. The same code and seed produce the same run on every
machine. With --keep-going, the script plays all seeds instead, and lists those that fail.

With --costs, the script measures the traffic and the disk writes of one healthy cluster instead.
"""

import argparse
import gc
import json
import logging
import multiprocessing
import os
import sys
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import asdict
from pathlib import Path

from aeorsync.core.replication.topology import Topology
from aeorsync.runtime import log
from tools.simulation.costs import Scenario, describe, measure_costs
from tools.simulation.mechanisms import MECHANISMS, OVERTAKING
from tools.simulation.running import Ended, decode, encode, make, play
from tools.simulation.shrinking import shrink

BATCH = {
    "small": 250,
    "whole": 10,
    "quorum": 10,
    "mesh": 10,
    "rotation": 10,
    "overtaking": 10,
    "safety": 5,
    "placed": 50,
}
REPORT_S = 10.0

Batch = tuple[str, int, int, bool]
"""The size, the first seed, the number of seeds, and whether to continue after a failure."""
Failures = dict[int, str]
"""The kind of failure, by seed."""


def say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def run_batch(batch: Batch) -> tuple[int, Failures, Counter[str]]:
    """Play some seeds; return their number, the failures, and the mechanisms' counts."""
    size, first, count, keeps_going = batch
    gc.disable()
    failures: Failures = {}
    mechanisms: Counter[str] = Counter()
    for seed in range(first, first + count):
        ended = play(make(size, seed))
        mechanisms.update(ended.mechanisms)
        mechanisms.update(ended.overtook)
        if ended.failure is not None:
            failures[seed] = ended.kind
            if not keeps_going:
                return seed - first + 1, failures, mechanisms
    gc.collect()
    return count, failures, mechanisms


def batches(arguments: argparse.Namespace) -> Iterator[Batch]:
    last = arguments.seed + arguments.runs
    step = BATCH[arguments.size]
    for first in range(arguments.seed, last, step):
        yield arguments.size, first, min(step, last - first), arguments.keep_going


def search(arguments: argparse.Namespace) -> tuple[int, float, Failures, Counter[str]]:
    """Play until all seeds are played, the time is over, or one fails.

    Returns:
        The number of runs, the seconds, the failures, and the mechanisms' counts.
    """
    began = told = time.monotonic()
    deadline = began + arguments.minutes * 60 if arguments.minutes else float("inf")
    done = 0
    failures: Failures = {}
    mechanisms: Counter[str] = Counter()
    with multiprocessing.get_context("fork").Pool(arguments.jobs) as pool:
        for count, failed, occurred in pool.imap_unordered(run_batch, batches(arguments)):
            done += count
            failures |= failed
            mechanisms += occurred
            now = time.monotonic()
            if now - told >= REPORT_S:
                told = now
                say(f"{done} of {arguments.runs} runs, {done / (now - began):.0f} a second")
            if (failed and not arguments.keep_going) or now > deadline:
                break
        pool.terminate()
    return done, time.monotonic() - began, failures, mechanisms


def explain(ended: Ended) -> Ended:
    """Print a failing schedule in its smallest form."""
    say(f"seed {ended.schedule.seed} fails: {ended.failure}")
    say("making it smaller ...")
    least = play(shrink(ended.schedule, lambda other: play(other).kind == ended.kind))
    print(encode(least.schedule), end="")
    print(least.where, end="")
    return least


def print_costs(arguments: argparse.Namespace) -> None:
    """Measure one cluster, and print its figures."""
    topology = Topology(arguments.topology)
    scenario = Scenario(
        arguments.nodes,
        topology,
        arguments.heartbeat,
        seed=arguments.seed,
        upload_limit=arguments.upload_limit,
    )
    due_at = 0.0

    def report(progress: str) -> None:
        nonlocal due_at
        if time.monotonic() >= due_at:
            due_at = time.monotonic() + REPORT_S
            say(f"{progress} ({time.process_time():.0f} s of CPU time)")

    costs = measure_costs(scenario, report)
    say(f"done ({time.process_time():.0f} s of CPU time)")
    print(json.dumps(asdict(costs)) if arguments.json else describe(scenario, costs))


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/simulate",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--runs", type=int, default=2000, help="number of runs (default: 2000)")
    parser.add_argument("--seed", type=int, default=0, help="seed of the first run (default: 0)")
    parser.add_argument("--size", choices=sorted(BATCH), default="small")
    parser.add_argument("--jobs", type=int, default=min(2, os.cpu_count() or 1))
    parser.add_argument("--minutes", type=float, default=0.0, help="time limit; 0 means no limit")
    parser.add_argument("--json", action="store_true", help="print a summary as JSON")
    parser.add_argument(
        "--replay", type=Path, metavar="FILE", help="replay the schedule in this file"
    )
    parser.add_argument(
        "--keep", type=Path, metavar="FILE", help="write the shrunk schedule to this file"
    )
    parser.add_argument(
        "--keep-going", action="store_true", help="list all seeds that fail, and shrink none"
    )
    costs = parser.add_argument_group("measuring costs")
    costs.add_argument("--costs", action="store_true", help="measure one healthy cluster")
    costs.add_argument("--nodes", type=int, default=6, help="at least 3 (default: 6)")
    costs.add_argument(
        "--topology",
        choices=("mesh", "explicit"),
        default="mesh",
        help="explicit makes a star (default: mesh)",
    )
    costs.add_argument(
        "--heartbeat", type=int, default=1, metavar="S", help="heartbeat interval (default: 1)"
    )
    costs.add_argument(
        "--upload-limit", type=int, default=0, metavar="KB/S", help="the writer's upload limit"
    )
    arguments = parser.parse_args()
    if arguments.nodes < 3:
        parser.error("--nodes must be at least 3")
    log.set_up("json", level=logging.CRITICAL)
    if arguments.costs:
        print_costs(arguments)
        return 0
    if arguments.replay is not None:
        ended = play(decode(arguments.replay.read_bytes()))
        print(ended.where or f"holds; trace {ended.trace}")
        return int(ended.failure is not None)
    done, seconds, failures, mechanisms = search(arguments)
    failed = min(failures, default=None)
    summary = {
        "size": arguments.size,
        "first_seed": arguments.seed,
        "runs": done,
        "seconds": round(seconds, 1),
        "runs_a_second": round(done / seconds, 1),
        "failed_seed": failed,
    }
    if mechanisms:
        summary["runs_with"] = {name: mechanisms[name] for name in MECHANISMS}
        summary["overtook"] = {name: mechanisms[name] for name in OVERTAKING}
    if arguments.keep_going:
        summary["failed_seeds"] = {
            kind: sorted(seed for seed in failures if failures[seed] == kind)
            for kind in sorted(set(failures.values()))
        }
    elif failed is not None:
        least = explain(play(make(arguments.size, failed)))
        summary["failure"] = least.failure
        if arguments.keep is not None:
            arguments.keep.write_text(encode(least.schedule))
    print(json.dumps(summary) if arguments.json else f"{summary}")
    return int(failed is not None)


if __name__ == "__main__":
    sys.exit(main())
