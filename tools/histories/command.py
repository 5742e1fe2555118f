"""Run random histories of a few files in three folders and two servers, and check each result.

usage: try histories [--runs N] [--minutes N] [--seed S] [--files N] [--back] [--large]

tools/histories/histories.py defines a history and its expected result. Unless --files is
given, half of the runs use one file and half use five. With --back, servers are occasionally
restored from backups. Deleted or replaced versions may then reappear, but no version may be lost.
With --large, every file is transferred outside the sync passes, as large files are.

A failing history is shrunk and printed, and the exit code is 1. Add it to tests/promises/histories
to make it a regression test.
"""

import argparse
import json
import random
import sys
import tempfile
import time
from pathlib import Path

from aeorsync.device.folder import transfers
from tools.histories.histories import judge
from tools.histories.steps import History, make, shorten

MEMORY = Path("/dev/shm")  # noqa: S108 - where the disk is slow; a folder of our own is made there
TOLD_EVERY_S = 15.0


def say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)


def kinds(wrong: list[str]) -> set[str]:
    """What kinds of violations these are."""
    return {line.split(":")[0].split(" ")[0] for line in wrong}


def shortest(base: Path, history: History, wrong: list[str]) -> History:
    """The shortest history that fails in the same way."""
    wanted = kinds(wrong[:1])
    return shorten(history, lambda some: wanted <= kinds(judge(base / "short", some).wrong))


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try histories",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--runs", type=int, default=200, help="number of runs (default: 200)")
    parser.add_argument("--minutes", type=float, default=60.0, help="time limit (default: 60)")
    parser.add_argument("--seed", type=int, help="first of consecutive seeds (default: random)")
    parser.add_argument("--files", type=int, help="number of files (default: 1 and 5 alternately)")
    parser.add_argument("--length", type=int, default=24, help="steps per history (default: 24)")
    parser.add_argument("--back", action="store_true", help="restore servers from backups")
    parser.add_argument("--large", action="store_true", help="transfer all files as large files")
    parser.add_argument("--json", action="store_true", help="print the result as JSON")
    options = parser.parse_args()
    if options.large:
        transfers.INITIAL_REQUEST_BYTES = transfers.MIN_REQUEST_BYTES = (
            transfers.MAX_REQUEST_BYTES
        ) = 1  # type: ignore[misc]
    first = options.seed if options.seed is not None else random.randrange(10**6)
    began = time.monotonic()
    place = MEMORY if MEMORY.is_dir() else None
    with tempfile.TemporaryDirectory(prefix="aeorsync-histories-", dir=place) as folder:
        runs, bad = play(Path(folder), first, options)
    seconds = round(time.monotonic() - began, 1)
    if options.json:
        result = {"runs": runs, "first_seed": first, "seconds": seconds, "not_explained": bad}
        print(json.dumps(result))
    else:
        print(f"{runs} histories from seed {first} in {seconds} s: {len(bad)} not explained")
    return 1 if bad else 0


def play(
    base: Path, first: int, options: argparse.Namespace
) -> tuple[int, list[dict[str, object]]]:
    """Play as many as were asked for; how many these were, and those that are not explained."""
    began = told = time.monotonic()
    bad: list[dict[str, object]] = []
    runs = 0
    for seed in range(first, first + options.runs):
        now = time.monotonic()
        if now - began > options.minutes * 60:
            break
        if now - told > TOLD_EVERY_S:
            say(f"{runs} of {options.runs} runs, {len(bad)} not explained")
            told = now
        files = options.files or (1, 5)[seed % 2]
        history = make(seed, files, options.length, goes_back=options.back)
        verdict = judge(base / "run", history)
        runs += 1
        if verdict.wrong:
            say(f"seed {seed}: {verdict.wrong}")
            short = shortest(base, history, verdict.wrong)
            again = judge(base / "short", short)
            say("\n".join([*again.log, json.dumps(short)]))
            bad.append({"seed": seed, "wrong": verdict.wrong, "history": short})
    return runs, bad


if __name__ == "__main__":
    sys.exit(main())
