"""Runs schedules and reports the outcome of each.

A run depends only on its schedule. Running a schedule twice therefore gives the same outcome and
the same *trace*, which is a hash of all commits of all nodes in order.
"""

import gc
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Coroutine
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from functools import partial
from random import Random
from typing import Any, Final
from unittest.mock import patch

import msgspec

from aeorsync.node.cluster import feed
from aeorsync.runtime import randomness
from aeorsync.runtime.concurrency import threads
from tests.support.timing.crews import DelayedCrew
from tests.support.timing.virtual_loop import Loop
from tools.crashes.stories import scratch
from tools.simulation.confirming import make_confirming
from tools.simulation.making import make_small
from tools.simulation.making_overtaking import make_overtaking
from tools.simulation.making_placed import make_placed
from tools.simulation.making_whole import make_meshed, make_whole
from tools.simulation.mechanisms import count_overtaking, record_mechanisms
from tools.simulation.overtaking import Overtaken
from tools.simulation.placed import Placed
from tools.simulation.rewrites import claim_rewrites
from tools.simulation.rotating import Rotating, make_rotating
from tools.simulation.safety import Watched, make_watched
from tools.simulation.small import Schedule, Small, inline_workers
from tools.simulation.steps import STEPS
from tools.simulation.thresholds import use_thresholds
from tools.simulation.varying import vary
from tools.simulation.whole import Whole


@dataclass(frozen=True, slots=True)
class Ended:
    """The outcome of a run.

    Attributes:
        schedule: The schedule that was run.
        trace: The hash of all commits.
        failure: A one-line description of the failure, or None.
        where: The stack trace of the failure.
        mechanisms: The `MECHANISMS` that occurred in a run that passed.
        overtook: How often changes overtook others in a run that passed, by route.
    """

    schedule: Schedule
    trace: str = ""
    failure: str | None = None
    where: str = ""
    mechanisms: frozenset[str] = frozenset()
    overtook: Counter[str] = field(default_factory=Counter)

    @property
    def kind(self) -> str:
        """The failure without the numbers in it, so that two of one kind can be told."""
        text = (self.failure or "")[:60]
        return "".join(letter for letter in text if not letter.isdigit()).partition("{")[0]


_MAKERS: Final = {
    "small": make_small,
    "whole": make_whole,
    "quorum": make_confirming,
    "mesh": make_meshed,
    "rotation": make_rotating,
    "placed": make_placed,
    "overtaking": make_overtaking,
    "safety": make_watched,
}

_DRIVEN: Final[dict[str, type[Small]]] = {"small": Small, "placed": Placed}
"""Kinds of runs that are driven step by step."""
_SPECIAL: Final[dict[str, type[Whole]]] = {"overtaking": Overtaken, "safety": Watched}
"""Kinds of runs of complete nodes that have checks of their own."""


def make(size: str, seed: int) -> Schedule:
    """The schedule of a seed."""
    schedule = _MAKERS[size](seed)
    return schedule if size in {*_DRIVEN, *_SPECIAL, "rotation"} else vary(schedule)


def play(schedule: Schedule) -> Ended:
    """Run a schedule to its end, whatever that is."""
    try:
        if schedule.size in _DRIVEN:
            return Ended(schedule, run_small(schedule).trace())
        with record_mechanisms() as occurred, count_overtaking() as overtook:
            trace = run_whole(schedule).trace()
        return Ended(schedule, trace, mechanisms=frozenset(occurred), overtook=overtook)
    except (Exception, SystemExit) as error:  # noqa: BLE001  # that is what is looked for
        text = f"{type(error).__name__}: {error}"
        return Ended(schedule, "", text, traceback.format_exc())


def _short_pages() -> AbstractContextManager[object]:
    """Have nodes tell each other little at a time, so that a cycle is of many pages."""
    return patch.object(feed, "PAGE_ITEMS", 3)


def run_small(schedule: Schedule) -> Small:
    """Play a little schedule to its end.

    Raises:
        Exception: What went wrong.
    """
    return act(schedule, _DRIVEN[schedule.size], lambda run: run.run(STEPS))


def act[Driven: Small](
    schedule: Schedule, kind: type[Driven], story: Callable[[Driven], Coroutine[Any, Any, None]]
) -> Driven:
    """Have the nodes of a little cluster do something, to its end."""
    with _short_pages(), kind.scaled(), inline_workers(schedule.seed) as loop:
        run = kind(schedule)
        loop.run_until_complete(story(run))
        return run


def run_whole(schedule: Schedule) -> Whole:
    """Play the schedule of a whole cluster to its end.

    Raises:
        Exception: What went wrong.
    """

    async def story(run: Whole) -> Whole:
        await run.run(STEPS)
        return run

    with _short_pages(), use_thresholds(schedule.thresholds):
        if schedule.size == "rotation":
            with scratch() as base:
                return run_complete_nodes(schedule.seed, partial(Rotating, base, schedule), story)
        kind = _SPECIAL.get(schedule.size, Whole)
        return run_complete_nodes(schedule.seed, partial(kind, schedule), story)


def run_complete_nodes[Complete: Whole, T](
    seed: int,
    create: Callable[[Loop, Random], Complete],
    story: Callable[[Complete], Coroutine[Any, Any, T]],
) -> T:
    """Create a cluster of complete nodes, run ``story`` on it, and return the story's result."""
    ways = Random(seed)
    loop = Loop(ways)
    loop.set_exception_handler(lambda _, __: None)
    source = Random(seed)
    was_collecting, hook = gc.isenabled(), sys.unraisablehook
    gc.disable()
    try:
        with (
            randomness.use_random_source(source),
            threads.use_worker_pool(DelayedCrew(loop, ways)),
        ):
            run = create(loop, ways)
            try:
                with claim_rewrites(run.history):
                    return loop.run_until_complete(story(run))
            finally:
                # What is left of the dead cannot end in good order, and need not.
                sys.unraisablehook = lambda _: None
                loop.run_until_complete(run.dispose())
    finally:
        loop.close()
        gc.collect(0)
        sys.unraisablehook = hook
        if was_collecting:
            gc.enable()


def encode(schedule: Schedule) -> str:
    """A schedule as JSON, a step a line."""
    steps = ",\n  ".join(msgspec.json.encode(step).decode() for step in schedule.steps)
    head = {"size": schedule.size, "seed": schedule.seed, "nodes": schedule.nodes}
    head["is_founded"] = schedule.is_founded
    if schedule.size not in _DRIVEN:
        head |= {"retention_s": schedule.retention_s, "thresholds": schedule.thresholds}
    return msgspec.json.encode(head).decode()[:-1] + ',"steps":[\n  ' + steps + "\n]}\n"


def decode(text: str | bytes) -> Schedule:
    """The inverse of `encode`."""
    return msgspec.json.decode(text, type=Schedule)
