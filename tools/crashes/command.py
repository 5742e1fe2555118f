"""Simulate a power failure or an I/O error at every disk operation, and check the result.

usage: try crashes [--seed S] [--rounds N] [--only NAME ...] [--no-refusals] [--json]

Each scenario ("story") in tools/crashes/ runs once on a recorded disk. For every operation,
the script then reconstructs the folder as a power failure would have left it. It does so for each
way in which a disk can lose unflushed data: everything, nothing, names without data, data without
names, zeroed data, torn writes, or any mix. The real code opens the folder, and the content is
compared with what had been acknowledged.

Each scenario then runs again for every operation, and that operation fails: once, for a while, or
because the disk is full.

If a check fails, the script prints a report and exits with code 1. The same seed produces the same
random choices.
"""

import argparse
import json
import sys
import time
from collections.abc import Sequence

import structlog

from tools.crashes import folder, rotation, start, store
from tools.crashes.backup import BackupStory
from tools.crashes.folder import FolderStory
from tools.crashes.refusals import Refusal, of_folder, of_store
from tools.crashes.rotation import RotationStory, of_rotation
from tools.crashes.store import SMALL, StoreStory
from tools.crashes.stories import Story, Tally, cut_everywhere, record, scratch
from tools.disk.model import Way

CUTS: Sequence[Story] = (
    *store.STORIES,
    *start.STORIES,
    *folder.STORIES,
    *rotation.STORIES,
    BackupStory(),
)
REFUSALS = (SMALL, *store.STORIES, *folder.STORIES, *rotation.STORIES)
SHOWN = 5


def every_way(rounds: int) -> Sequence[Way]:
    """Each way that leaves nothing to chance once, the others so many times."""
    return [*Way, *[Way.TORN, Way.ANY] * (rounds - 1)]


def cut(story: Story, seed: int, rounds: int) -> Tally:
    with scratch() as folder:
        recording = record(story, folder / "disk")
        return cut_everywhere(
            story, recording, folder / "disk", seed, lambda *_: every_way(rounds)
        )


def refuse(story: StoreStory | FolderStory | RotationStory, how: Refusal) -> Tally:
    tally = Tally()

    def every(at: int) -> bool:
        tally.operations = tally.states = at
        return True

    with scratch() as folder:
        if isinstance(story, StoreStory):
            tally.wrong = of_store(story, folder, how, every)
        elif isinstance(story, RotationStory):
            tally.wrong = of_rotation(story, folder, how, every)
        else:
            tally.wrong = of_folder(story, folder, how, every)
    return tally


class Teller:
    """Prints the progress and the final summary."""

    def __init__(self, *, as_json: bool) -> None:
        self.as_json = as_json
        self.found: list[dict[str, object]] = []
        self.began = time.monotonic()

    def tell(self, what: str, tally: Tally, began: float) -> None:
        seconds = round(time.monotonic() - began, 1)
        wrong = len(tally.wrong)
        told = {"what": what, "operations": tally.operations, "states": tally.states}
        self.found.append({**told, "wrong": wrong, "seconds": seconds})
        if not self.as_json:
            line = f"{what:<34} {tally.operations:>5} {tally.states:>6} {wrong:>5} {seconds:>8} s"
            print(line, flush=True)
        for text in tally.wrong[:SHOWN]:
            print(text, file=sys.stderr, flush=True)

    def end(self, seed: int) -> int:
        wrong = sum(int(str(one["wrong"])) for one in self.found)
        states = sum(int(str(one["states"])) for one in self.found)
        seconds = round(time.monotonic() - self.began, 1)
        if self.as_json:
            whole = {"seed": seed, "states": states, "wrong": wrong, "seconds": seconds}
            print(json.dumps({**whole, "stories": self.found}, indent=2))
        else:
            print(f"seed {seed}: {states} states, {wrong} wrong, {seconds} s")
        return 1 if wrong else 0


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="scripts/try crashes",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--seed", type=int, default=1, help="random seed (default: 1)")
    parser.add_argument(
        "--rounds", type=int, default=1, help="rounds of random cases (default: 1)"
    )
    parser.add_argument("--only", nargs="+", default=[], help="run only the named scenarios")
    parser.add_argument("--no-refusals", action="store_true", help="skip the I/O errors")
    parser.add_argument("--json", action="store_true", help="print a summary as JSON")
    options = parser.parse_args()
    # Each injected fault is logged, which would bury the results and spoil the JSON.
    structlog.configure(logger_factory=structlog.ReturnLoggerFactory())
    teller = Teller(as_json=options.json)
    if not options.json:
        print(f"{'story':<34} {'k':>5} {'states':>6} {'wrong':>5} {'time':>8}")
    for story in CUTS:
        if not options.only or story.name in options.only:
            began = time.monotonic()
            tally = cut(story, options.seed, options.rounds)
            teller.tell(f"{story.name}, power cut", tally, began)
    for other in () if options.no_refusals else REFUSALS:
        for how in Refusal:
            if not options.only or other.name in options.only:
                began = time.monotonic()
                teller.tell(f"{other.name}, disk {how.value}", refuse(other, how), began)
    return teller.end(options.seed)


if __name__ == "__main__":
    sys.exit(main())
