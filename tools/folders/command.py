"""Change several synced folders concurrently for a long time, and check the result.

usage: try folders [--minutes N] [--seed S] [--folders N] [--servers N] [--acts N] [--keep FOLDER]

The test uses real servers and real `aeorsync sync --watch` processes. The workload includes
editors, git checkout, tar x, renames, deletions, symlinks, conflicts, and kill -9 of clients and
servers. A model records every content that was written. After each round, it reports lost,
resurrected and unknown content.

If a check fails, the script prints a report, keeps all data on disk and exits with code 1. The
same seed produces the same random choices, but timing depends on the machine.
"""

import argparse
import sys
import time
from pathlib import Path

from tools.folders.rounds import Size, World, WrongError
from tools.seeded_runs import worlds

ROUNDS_A_WORLD = 12


def say(line: str) -> None:
    print(line, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try folders",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--minutes", type=float, default=5.0, help="duration (default: 5)")
    parser.add_argument("--seed", type=int, help="seed of the first run (default: random)")
    parser.add_argument("--folders", type=int, default=3, choices=(2, 3, 4))
    parser.add_argument("--servers", type=int, default=2, choices=(1, 2, 3))
    parser.add_argument(
        "--acts", type=int, default=150, help="editor actions per round (default: 150)"
    )
    parser.add_argument("--keep", type=Path, help="working folder (default: a temporary one)")
    options = parser.parse_args()
    size = Size(folders=options.folders, servers=options.servers, acts=options.acts)
    end = time.monotonic() + options.minutes * 60
    rounds = 0
    for seed, work in worlds("folders", options, lambda: time.monotonic() < end):
        say(f"seed {seed}: {size.folders} folders, {size.servers} servers, in {work}")
        world = World(work, seed, size, say)
        try:
            for _ in range(ROUNDS_A_WORLD):
                world.run_round()
                rounds += 1
                if time.monotonic() > end:
                    break
        except WrongError as error:
            say(str(error))
            return 1
        finally:
            world.close()
    say(f"{rounds} rounds: nothing lost, nothing resurrected, nothing foreign")
    return 0


if __name__ == "__main__":
    sys.exit(main())
