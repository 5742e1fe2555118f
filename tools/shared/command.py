"""Inject faults into a three-process node: into its processes, PostgreSQL and S3.

usage: try shared [--minutes M] [--seed S] [--keep FOLDER]

Writers, readers and event streams send requests to any of the processes and check the results. See
`tools/shared/rounds.py`. If a check fails, the script keeps the logs and exits with code 1.
The same seed produces the same random choices, but timing depends on the machine.
"""

import argparse
import random
import signal
import sys
import time
from pathlib import Path

from tools.seeded_runs import worlds
from tools.shared.rounds import USUAL, Shared

FAULTS = 20
"""In each world, before a failover."""


def say(line: str) -> None:
    print(f"{time.strftime('%T')} {line}", file=sys.stderr, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try shared",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "--minutes", type=float, default=10.0, help="approximate duration (default: 10)"
    )
    parser.add_argument("--seed", type=int, help="seed of the first run (default: random)")
    parser.add_argument("--keep", type=Path, help="working folder (default: a temporary one)")
    options = parser.parse_args()
    # Whoever ends the script ends its processes with it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    until = time.monotonic() + options.minutes * 60
    for seed, work in worlds("shared", options, lambda: time.monotonic() < until):
        say(f"seed {seed}, in {work}")
        chance = random.Random(seed)
        faults = ["caretaker", "absence", *chance.choices(USUAL, k=FAULTS)]
        chance.shuffle(faults)
        world = Shared(work, seed, say)
        try:
            record = world.run([*faults, "failover"], until)
        finally:
            world.close()
        for name, value in record.summary().items():
            print(f"  {name}: {value}", flush=True)
        if record.wrong:
            print(*record.wrong[:20], sep="\n", flush=True)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
