"""Runs the whole-product test for many seeds, or for one script.

Prints the pairs of route and feature that were covered, and the number of questions that users
had to answer. The first failure of each kind is shrunk to a short script, and the exit code is 1.
Save such a script in tests/promises/product, and the test suite runs it from then on.
"""

import argparse
import itertools
import os
import random
import sys
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from aeorsync.system import fuse
from aeorsync.system.interface.fuse import MountError
from tests.support.processes import forking
from tools.crashes.stories import scratch
from tools.product.items import running as items
from tools.product.running import LENGTH, RunResult, coverage_table, run_script, run_seed
from tools.product.scripts import (
    APPS_SEED_OFFSET,
    BACKUP_SEED_OFFSET,
    FEATURES,
    FIRST_DESKTOP_SEED,
    FIRST_HOUSEHOLD_SEED,
    FIRST_MOUNT_SEED,
    HOME_SEED_OFFSET,
    RELAYS_SEED_OFFSET,
    ROTATION_SEED_OFFSET,
    SETUP,
    STORED_ONCE,
    Script,
    shrink,
)
from tools.product.world import HOLD, SUSPENDED, WITHHELD


def _say(text: str) -> None:
    print(text, flush=True)


def _report(title: str, result: RunResult) -> None:
    _say(
        "\n".join([f"\n== {title}", *result.log, result.failure, "-- script", str(result.script)])
    )


def _shrunk(base: Path, failed: RunResult) -> RunResult:
    shortest, numbers = failed, itertools.count()

    def fails(script: Script) -> bool:
        nonlocal shortest
        result = run_script(base / str(next(numbers)), script)
        if result.kind == failed.kind:
            shortest = result
        return result.kind == failed.kind

    shrink(failed.script, fails)
    return shortest


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/try product", description=__doc__)
    parser.add_argument("--runs", type=int, default=300, help="number of runs (default: 300)")
    parser.add_argument("--seed", type=int, help="first of consecutive seeds (default: random)")
    parser.add_argument(
        "--length", type=int, default=LENGTH, help=f"steps per run (default: {LENGTH})"
    )
    parser.add_argument(
        "--jobs", type=int, default=2 * (os.cpu_count() or 1), help="parallel runs"
    )
    parser.add_argument(
        "--features",
        nargs="+",
        default=(),
        choices=(*FEATURES, *SETUP),
        metavar="NAME",
        help=f"enable only these: {', '.join((*FEATURES, *SETUP))} (default: random)",
    )
    parser.add_argument(
        "--directory",
        type=Path,
        metavar="DIR",
        help=f"work in DIR instead of in memory; {STORED_ONCE} needs btrfs or XFS",
    )
    parser.add_argument("--script", type=Path, help="run this script instead of seeds")
    parser.add_argument(
        "--items",
        action="store_true",
        help="run the model of renames, shares and restores instead",
    )
    parser.add_argument("--no-shrink", action="store_true", help="do not shrink failing scripts")
    return parser.parse_args()


def _random_seed() -> int:
    """Return a seed of a household, or one with the apps, and a mount if this user can mount."""
    if random.random() < 1 / 6:
        return FIRST_HOUSEHOLD_SEED + random.randrange(10**6)
    offset = random.choice(
        (
            APPS_SEED_OFFSET,
            HOME_SEED_OFFSET,
            BACKUP_SEED_OFFSET,
            RELAYS_SEED_OFFSET,
            ROTATION_SEED_OFFSET,
        )
    )
    offset += random.randrange(10**6)
    try:
        fuse.require_support()
    except MountError as error:
        _say(f"The runs have no mount: {error}")
        return FIRST_DESKTOP_SEED + offset
    return FIRST_MOUNT_SEED + offset


def _run_item_seeds(base: Path, pool: ThreadPoolExecutor, seeds: range) -> int:
    def run(seed: int) -> items.ItemsResult:
        return items.run_items(base / str(seed), seed)

    pairs, shares, failed = set[tuple[str, str]](), Counter[str](), 0
    questions = Counter[str]()
    for seed, result in zip(seeds, pool.map(run, seeds), strict=True):
        pairs |= result.pairs
        shares += result.shares
        questions += result.questions
        failed += bool(result.kind)
        _say(f"seed {seed}: {result.kind or 'ok'}")
        if result.kind:
            _say("\n".join([f"\n== seed {seed}", *result.log, result.failure, ""]))
    missing = set(itertools.combinations(sorted(items.FEATURES), 2)) - pairs
    _say(f"{len(pairs)} pairs of features were covered, but not: {sorted(missing)}")
    _say(f"shares: {dict(sorted(shares.items()))}")
    _say(f"questions about {SUSPENDED}: {dict(sorted(questions.items()))}")
    _say(f"{len(seeds)} runs: {failed} failed")
    return 1 if failed else 0


def main() -> int:
    options, began = _options(), time.monotonic()
    first = _random_seed() if options.seed is None else options.seed
    for name in ("http_proxy", "https_proxy", "all_proxy", "HTTPS_PROXY", "ALL_PROXY"):
        os.environ.pop(name, None)  # all nodes are on this machine
    os.environ["PYTHONFAULTHANDLER"] = "1"  # a process that crashes logs its stack
    with (
        forking.using_fork_server(),
        scratch(options.directory) as base,
        ThreadPoolExecutor(options.jobs) as pool,
    ):
        if options.items:
            return _run_item_seeds(base, pool, range(first, first + options.runs))

        def run(seed: int) -> RunResult:
            if options.script:
                return run_script(base / "script", Script.parse(options.script.read_text()))
            return run_seed(base / str(seed), seed, options.length, frozenset(options.features))

        seeds = range(first, first + (1 if options.script else options.runs))
        covered: set[tuple[str, str]] = set()
        failures: list[RunResult] = []
        questions = Counter[str]()
        for seed, result in zip(seeds, pool.map(run, seeds), strict=True):
            covered |= result.covered
            questions += result.questions
            name = options.script or f"seed {seed}"
            _say(f"{name}: {result.kind or 'ok'}")
            if result.kind:
                _report(str(name), result)
                failures.append(result)
        if not options.no_shrink:
            firsts = {result.kind: result for result in reversed(failures)}
            for result in pool.map(lambda one: _shrunk(base / str(id(one)), one), firsts.values()):
                _report(f"shrunk: {result.kind}", result)
    if covered:
        _say(f"\n{coverage_table(covered)}")
    counts = (f"{questions[kind]} about {kind}" for kind in (HOLD, WITHHELD, SUSPENDED))
    _say(f"questions: {', '.join(counts)}")
    _say(f"{len(seeds)} runs in {time.monotonic() - began:.0f} s: {len(failures)} failed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
