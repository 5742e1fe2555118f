"""Kill real nodes under load with `kill -9`, and check that no acknowledged write is lost.

usage: try kills [--times N] [--seed S] [--minutes M] [--nodes N] [--json] [--keep FOLDER]

The test runs one to three connected nodes, each with writers, readers and event streams. Nodes are
killed at random times, including during startup, garbage collection, snapshots and shutdown. An
oracle tracks every acknowledged write and every write with an unknown outcome. See
`tools/kills/rounds.py`.

If a check fails, the script keeps all data on disk and exits with code 1. The same seed produces
the same random choices, but timing depends on the machine.
"""

import argparse
import signal
import sys
import time
from pathlib import Path

from tools.kills.rounds import Kills, print_summary, summary
from tools.seeded_runs import worlds

KILLS_A_WORLD = 60


def say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try kills",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--times", type=int, default=60, help="number of kills (default: 60)")
    parser.add_argument("--seed", type=int, help="seed of the first run (default: random)")
    parser.add_argument("--minutes", type=float, default=60.0, help="time limit (default: 60)")
    parser.add_argument(
        "--nodes", type=int, choices=(1, 2, 3), help="number of nodes (default: 1, 2, 3 in turn)"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object per run")
    parser.add_argument("--keep", type=Path, help="working folder (default: a temporary one)")
    options = parser.parse_args()
    # Whoever ends the script ends its nodes with it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    end = time.monotonic() + options.minutes * 60
    left = options.times

    def goes_on() -> bool:
        return left > 0 and time.monotonic() < end

    for seed, work in worlds("kills", options, goes_on):
        nodes = options.nodes or (2, 3, 1)[seed % 3]
        say(f"seed {seed}: {nodes} nodes, in {work}")
        world = Kills(work, seed, nodes, say)
        try:
            record = world.run(min(left, KILLS_A_WORLD), end)
        finally:
            world.close()
        if options.json:
            print(print_summary(record), flush=True)
        else:
            for name, value in summary(record).items():
                print(f"  {name}: {value}", flush=True)
        if record.wrong:
            return 1
        left -= record.kills
    return 0


if __name__ == "__main__":
    sys.exit(main())
