"""Run small sync scenarios ("worlds"), each with two faults of different kinds.

usage: try worlds [--runs N] [--seed S] [--kind NAME]... [--pairs] [--list] [--jobs N]

Three simulated users each sync a folder, using the real client and two real nodes. They write,
edit, rename and delete files and resolve conflicts while faults occur. For example, a disk is
unmounted, a directory listing is incomplete, or records are restored from a backup. `--list` names
all kinds of faults.

No file may be lost unless a user deleted it, and no file may be synced that does not belong to the
user. If a check fails, the script prints what each user did and saw, without the irrelevant steps,
and exits with code 1. The same seed and kinds produce the same scenario.

--pairs tests every pair of kinds.
"""

import argparse
import itertools
import json
import os
import random
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import cache
from pathlib import Path

import pytest

from tools.worlds.kinds import KINDS
from tools.worlds.servers import Addresses
from tools.worlds.worlds import Plan, Verdict, draw, judge, shorter

MEMORY = Path("/dev/shm")  # noqa: S108 - where the disk is slow; a folder of our own is made there
TOLD_EVERY_S = 15.0
_addresses = cache(Addresses)


def say(line: str) -> None:
    print(line, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try worlds",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--runs",
        type=int,
        default=100,
        help="number of runs, per pair with --pairs (default: 100)",
    )
    parser.add_argument("--seed", type=int, help="first of consecutive seeds (default: random)")
    parser.add_argument("--kind", action="append", default=[], choices=KINDS, metavar="NAME")
    parser.add_argument("--pairs", action="store_true", help="test every pair of fault kinds")
    parser.add_argument("--list", action="store_true", help="list the fault kinds and exit")
    parser.add_argument(
        "--jobs",
        type=int,
        default=os.cpu_count(),
        help="number of processes (default: one per core)",
    )
    parser.add_argument("--whole", action="store_true", help="do not shrink failing scenarios")
    options = parser.parse_args()
    if options.list:
        for one in KINDS.values():
            say(f"{one.name:28}{one.summary}")
        return 0
    began, runs, bad = time.monotonic(), 0, 0
    told = began
    with (
        tempfile.TemporaryDirectory(
            prefix="aeorsync-worlds-", dir=MEMORY if MEMORY.is_dir() else None
        ) as base,
        ProcessPoolExecutor(options.jobs) as pool,
    ):
        some = [(Path(base), seed, plan, options.whole) for seed, plan in plans(options)]
        for seed, plan, verdict in pool.map(play, some):
            runs += 1
            if time.monotonic() - told > TOLD_EVERY_S:
                told = time.monotonic()
                print(f"{runs} of {len(some)} worlds", file=sys.stderr, flush=True)
            if verdict.wrong:
                bad += 1
                tell(seed, plan, verdict)
    seconds = time.monotonic() - began
    say(f"{runs} worlds in {seconds:.1f} s: somebody lost something in {bad}")
    return 1 if bad else 0


def plans(options: argparse.Namespace) -> Iterator[tuple[int, Plan]]:
    """Seeds, and what happens in these worlds."""
    first = options.seed if options.seed is not None else random.randrange(10**6)
    if options.pairs:
        runs = options.runs if options.runs != 100 else 1
        pairs = [pair for pair in itertools.combinations(KINDS, 2) if {*options.kind} <= {*pair}]
        for seed in range(first, first + runs):
            yield from ((seed, draw(seed, pair)) for pair in pairs)
        return
    for seed in range(first, first + options.runs):
        yield seed, draw(seed, options.kind)


def play(world: tuple[Path, int, Plan, bool]) -> tuple[int, Plan, Verdict]:
    """Play a world in this process, and shorten it if somebody lost something."""
    base, seed, plan, is_whole = world
    place = base / str(os.getpid())
    try:
        verdict = judge(_addresses(), place, plan)
    except pytest.skip.Exception as error:
        return seed, plan, Verdict((), (f"not played: {error}",))
    if verdict.wrong and not is_whole:
        what = {line.split(":")[0] for line in verdict.wrong}
        plan = shorter(plan, lambda some: what <= _kinds(judge(_addresses(), place, some)))
        verdict = judge(_addresses(), place, plan)
    return seed, plan, verdict


def _kinds(verdict: Verdict) -> set[str]:
    return {line.split(":")[0] for line in verdict.wrong}


def tell(seed: int, plan: Plan, verdict: Verdict) -> None:
    """Print what everybody did and saw."""
    where, *wrong = verdict.wrong
    kinds = " and ".join(f"{name} ({who})" for name, who in plan.kinds)
    say("\n".join(["", f"seed {seed}: {kinds}", *verdict.log, f"{where}:", *wrong]))
    say(json.dumps(plan.steps))


if __name__ == "__main__":
    sys.exit(main())
