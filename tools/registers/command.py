"""Check that `quorum` reads and writes are linearizable while nodes freeze, crash and restart.

usage: try registers [--runs N] [--seed S] [--faults N] [--cuts]

Five clients use a cluster of three nodes. Their results must be consistent with a single copy of
each file. See `tools/registers/rounds.py`. If they are not, the script prints all requests
and exits with code 1. The same seed produces the same random choices, but timing depends on the
machine.
"""

import argparse
import random
import signal
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from tests.support.networks.network import on_a_network
from tools.registers.rounds import run


def say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try registers",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--runs", type=int, default=3, help="number of runs (default: 3)")
    parser.add_argument("--seed", type=int, help="seed of the first run (default: random)")
    parser.add_argument("--faults", type=int, default=15, help="faults per run (default: 15)")
    text = "also partition the network (uses network namespaces, which requires root)"
    parser.add_argument("--cuts", action="store_true", help=text)
    options = parser.parse_args()
    # Whoever ends the script ends its nodes with it.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(130))
    seed = options.seed if options.seed is not None else random.randrange(10**6)
    for number in range(seed, seed + options.runs):
        say(f"seed {number}")
        with ExitStack() as stack:
            work = stack.enter_context(tempfile.TemporaryDirectory(prefix="aeorsync-registers-"))
            network = stack.enter_context(on_a_network(3)) if options.cuts else None
            notes = run(Path(work), number, options.faults, say, network)
        print(dict(sorted(notes.counts.items())), flush=True)
        if wrong := notes.judge():
            print(*wrong, sep="\n", flush=True)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
