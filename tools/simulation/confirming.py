"""Simulated clients that request a quorum, and the checks of their guarantees.

- When a write is acknowledged, a majority has durably stored it or a version that replaced it.
- A later read on any node returns that write or a version that replaced it.
"""

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from random import Random
from typing import Any

from aeorsync.core.paths import parse, to_key
from aeorsync.core.versions import Version, covers
from aeorsync.errors import AeorError
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.commit.intent import Intent
from tools.simulation.acts import acknowledged, commit, step, store
from tools.simulation.disk import CrashedError
from tools.simulation.history import BrokenError, require
from tools.simulation.live import Live
from tools.simulation.making_whole import WholeMaker
from tools.simulation.nodes import Node
from tools.simulation.small import Schedule, Step
from tools.simulation.whole import WHOLE, Whole

_PATIENCE_S = 5.0
_PATHS = ("/a", "/d/b")
_WEIGHTS = {
    "confirm": 30,
    "read": 16,
    "put": 6,
    "pass": 30,
    "weather": 4,
    "cut": 10,
    "stand still": 5,
    "go on": 10,
    "mend": 8,
    "crash": 5,
    "fuse": 5,
    "start": 12,
    "clock": 3,
    "save": 8,
    "put back": 8,
}


def _holds(node: Node, key: bytes, version: Version) -> bool:
    entry = node.entry(key)
    return entry is not None and covers(entry.context, version.dot)


async def _write(run: Whole, node: Node, live: Live, path: str, number: int) -> None:
    assert live.member is not None
    writers, key = live.member.guarantees.writers, to_key(parse(path))
    writer = await writers.begin("quorum", parse(path))
    try:
        file, by = FileState(store(run, node, number), "text/plain"), Intent(observer=writer)
        version = commit(node, lambda draft: put_file(draft, parse(path), file), by=by)
        acknowledged(run, node, path, version)
        told = await writers.wait(writer, _PATIENCE_S)
    finally:
        writers.end(writer)
    holders = {one.id for one in run.nodes if _holds(one, key, version)}
    require(told <= holders, f"{told - holders} do not hold {version.id}, as they were said to")
    require(2 * len(holders) > len(run.nodes), f"only {holders} hold {version.id}")
    run.answered.append((key, version))


async def _read(run: Whole, node: Node, live: Live, path: str) -> None:
    assert live.member is not None
    key = to_key(parse(path))
    before = [version for at, version in run.answered if at == key]
    guarantees = live.member.guarantees
    await guarantees.pull_from_majority(parse(path), _PATIENCE_S)
    for version in before:
        require(_holds(node, key, version), f"node {node.id} does not show {version.id}")
    entry = node.entry(key)
    await guarantees.wait_for_majority(parse(path), _PATIENCE_S)
    run.answered += [(key, version) for version in entry.versions] if entry else []


async def _carefully(run: Whole, work: Coroutine[Any, Any, None]) -> None:
    """Do something to its end; what was broken is heard by the whole run."""
    try:
        with suppress(AeorError, CrashedError):
            await work
    except BrokenError as error:
        run.history.broken = run.history.broken or error


async def _begin(
    run: Whole, at: int, work: Callable[[Node, Live], Coroutine[Any, Any, None]]
) -> None:
    node = run.node(at)
    live = run.live(node)
    if live is not None and live.member is not None:
        run.as_node(live.place, _carefully(run, work(node, live)))
        await asyncio.sleep(0)


@step("confirm", WHOLE)
async def _confirm(run: Whole, at: int, path: str, number: int) -> None:
    """Somebody writes, and waits until a majority holds it, while other things happen."""
    await _begin(run, at, lambda node, live: _write(run, node, live, path, number))


@step("read", WHOLE)
async def _read_there(run: Whole, at: int, path: str) -> None:
    """Somebody wants to read what a majority has."""
    await _begin(run, at, lambda node, live: _read(run, node, live, path))


def make_confirming(seed: int) -> Schedule:
    """A mesh of which all nodes have met, and clients that ask for a quorum."""
    chance = Random(f"confirming {seed}")
    nodes = chance.choice((2, 3, 3, 4))
    maker = WholeMaker(chance, nodes, _PATHS)
    steps: list[Step] = [*maker.ties("mesh"), ("pass", 5)]
    # Only one is ever put back: what a majority has forgotten is gone.
    forgetful, is_put_back = chance.randrange(nodes), False
    for name in chance.choices(list(_WEIGHTS), list(_WEIGHTS.values()), k=chance.randint(20, 50)):
        at = chance.randrange(nodes)
        match name:
            case "confirm":
                steps.append((name, at, chance.choice(_PATHS), chance.randrange(9)))
            case "read":
                steps.append((name, at, chance.choice(_PATHS)))
            case "save":
                steps.append((name, forgetful))
            case "put back":
                if not is_put_back and ("save", forgetful) in steps:
                    steps.append((name, forgetful))
                    is_put_back = True
            case "stand still":
                steps.append((name, at))
            case "go on":
                steps.append((name,))
            case _:
                steps.append(maker.step(name))
    return Schedule(seed, nodes, tuple(steps), size="whole")
