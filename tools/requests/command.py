"""Generate requests from the OpenAPI document for every kind of caller, and check the responses.

usage: try http [--minutes N] [--seed S] [--json]

The callers are root, peers, API keys with various rules, and unauthenticated callers. The node
runs in this process with its own data folder, and every round starts with a new node. A request
fails the check if it gets no response, or if the response:

- has status 500,
- is missing from the OpenAPI document or does not match it,
- reveals internal details or hidden paths, or
- goes to a caller who is not allowed to receive it.

If a check fails, the script prints the requests and exits with code 1. The same seed produces the
same requests, but their values depend on earlier responses.
"""

import argparse
import json
import logging
import random
import sys
import tempfile
import time
from pathlib import Path

import structlog

from tools.requests.walks import Outcome, Walk

CASES = 20
"""Drawn for each operation in a round."""


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try http",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--minutes", type=float, default=5.0, help="duration (default: 5)")
    parser.add_argument("--seed", type=int, help="seed of the first round (default: random)")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    options = parser.parse_args()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    seed = options.seed if options.seed is not None else random.randrange(10**6)
    began, total, rounds = time.monotonic(), Outcome(), 0
    while time.monotonic() < began + options.minutes * 60 and not total.wrong:
        for masters in (True, False):
            with tempfile.TemporaryDirectory(prefix="aeorsync-http-") as folder:
                walk = Walk(Path(folder), seed, masters=masters)
                try:
                    outcome = walk.go(CASES)
                finally:
                    walk.close()
            total.add(outcome)
            who = "root and peers" if masters else "keys with rules"
            told = f"{outcome.count} requests, {len(outcome.wrong)} wrong"
            # At once: whoever stops it has seen what was wrong.
            lines = [f"seed {seed}, {who}: {told}", *outcome.wrong[:20]]
            print(*lines, sep="\n", file=sys.stderr, flush=True)
        seed += 1
        rounds += 1
    summary = {
        "seconds": round(time.monotonic() - began),
        "rounds": rounds,
        "requests": total.count,
        "operations": len(total.asked),
        "operations that once did something": len(total.successes),
        "statuses": {str(status): count for status, count in sorted(total.statuses.items())},
        "wrong": total.wrong,
    }
    if options.json:
        print(json.dumps(summary))
    else:
        for name, value in summary.items():
            print(f"{name}: {value}" if name != "wrong" else f"wrong: {len(total.wrong)}")
    return 1 if total.wrong else 0


if __name__ == "__main__":
    sys.exit(main())
