"""Breaks what a node of three processes stands on, again and again: processes, PostgreSQL, S3.

usage: try-shared [--minutes M] [--seed S] [--keep FOLDER]

Writers, readers and event streams ask any of the processes, and know what must be there; see
`tests/tools/shared/rounds.py`. Exit code 1 when anything is wrong; then the logs stay. The same
seed makes the same choices; timing is the machine's.
"""

import argparse
import random
import signal
import sys
import time
from pathlib import Path

from tests.tools.seeded_runs import worlds
from tests.tools.shared.rounds import USUAL, Shared

FAULTS = 20
"""In each world, before a failover."""


def say(line: str) -> None:
    print(f"{time.strftime('%T')} {line}", file=sys.stderr, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try-shared",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--minutes", type=float, default=10.0, help="about (10)")
    parser.add_argument("--seed", type=int, help="of the first world (random)")
    parser.add_argument("--keep", type=Path, help="where everything lies (a temporary folder)")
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
