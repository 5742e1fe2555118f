"""Generates and runs scenarios ("worlds") with a few users, a few files and two kinds of faults.

1. A list of steps is generated at random. The list can be printed, replayed and shrunk.
2. The steps run with the real client and real nodes. After each sync pass, the server must still
   have every version that no user ended.
3. All faults end. For example, the disk is mounted again and permissions are restored.
4. All users sync until nothing changes, and `truth` checks the result.

In these steps, P is the index of a user and F is the index of one of that user's files:

    sync P, write P, edit P F, delete P F, rename P F     a user action
    settle P F                                            resolves a conflict, between sync passes
    exchange                                              the servers sync with each other
    next KIND                                             that fault advances by one step
"""

import random
import shutil
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from tools.histories.steps import shorten
from tools.worlds.kinds import KINDS
from tools.worlds.people import TOP
from tools.worlds.servers import Addresses, Servers
from tools.worlds.truth import Place
from tools.worlds.world import NAMES, ViolationError, World

type Step = list[Any]
FILES: Final = (
    "plan.txt",
    "straße.txt",
    "films/summer.mp4",
    "films/naïve café.txt",
    "notes/€ 2026.txt",
)
_ROUNDS: Final = 8
_STEPS: Final = {
    "sync": 8,
    "write": 3,
    "edit": 4,
    "delete": 2,
    "rename": 2,
    "settle": 1,
    "exchange": 1,
}


@dataclass(frozen=True)
class Plan:
    """The complete input of a scenario.

    Attributes:
        kinds: The faults, and the user that each affects.
        files: The initial number of files.
        steps: The steps, in order.
    """

    kinds: tuple[tuple[str, int], ...]
    files: int
    steps: tuple[Step, ...]


def draw(seed: int, kinds: Sequence[str] = (), among: Sequence[str] = tuple(KINDS)) -> Plan:
    """Draw a world with two disturbances; the same arguments give the same one.

    Args:
        seed: Of all choices.
        kinds: Disturbances that it has to have.
        among: From these the others are drawn.
    """
    source = random.Random(seed)
    left = [one for one in among if one not in kinds]
    count = min(len(left), max(0, 2 - len(kinds)))
    chosen = [*kinds, *source.sample(left, count)]
    while count and sum(KINDS[name].is_another_disk for name in chosen) > 1:
        # Each of these stands in for the whole disk, and the one would hide the other.
        chosen = [*kinds, *source.sample(left, count)]
    steps: list[Step] = [_step(source) for _ in range(source.randint(3, 12))]
    for name in chosen:
        for _ in range(KINDS[name].phases):
            steps.insert(source.randint(0, len(steps)), ["next", name])
    whom = [source.randrange(len(NAMES)) for _ in chosen]
    files = source.randint(2, len(FILES))
    return Plan(tuple(zip(chosen, whom, strict=True)), files, tuple(steps))


def shorter(plan: Plan, fails: Callable[[Plan], bool]) -> Plan:
    """The least of a world that fails in the same way, if possible with one disturbance."""
    for kind in plan.kinds:
        less = replace(plan, kinds=tuple(one for one in plan.kinds if one != kind))
        if len(plan.kinds) > 1 and fails(less):
            plan = less
            break
    steps = shorten([*plan.steps], lambda some: fails(replace(plan, steps=tuple(some))))
    return replace(plan, steps=tuple(steps))


def _step(source: random.Random) -> Step:
    [kind] = source.choices(list(_STEPS), list(_STEPS.values()))
    if kind == "exchange":
        return [kind]
    who = source.randrange(len(NAMES))
    return [kind, who] if kind in {"sync", "write"} else [kind, who, source.randrange(10)]


def play(world: World, plan: Plan) -> None:
    """Play a world to its end, and judge it.

    Raises:
        ViolationError: Something is not as it has to be.
    """
    world.share(world.people[0], *FILES[: plan.files])
    with ExitStack() as stack:
        under_way = {
            name: stack.enter_context(closing(KINDS[name].happen(world, world.people[who])))
            for name, who in plan.kinds
        }
        for kind, *more in plan.steps:
            if kind == "next":
                next(under_way.get(more[0], iter(())), None)
            elif kind == "exchange":
                world.servers.exchange()
            else:
                _act(world, kind, *more)
        world.log.append("-- whatever disturbs comes to its end")
        for disturbance in under_way.values():
            for _ in disturbance:
                pass
        for act in world.last_acts:
            act()
        _quieten(world)
        world.judge()


def _act(world: World, kind: str, number: int, choice: int = 0) -> None:
    who = world.people[number]
    if kind == "sync":
        if not who.is_away:
            world.sync(who)
        return
    if kind == "write":
        text = world.text(who)
        who.write(f"new {text.strip()}.txt", text)
        return
    files = who.files
    if not files:
        return
    path = files[choice % len(files)]
    match kind:
        case "edit":
            who.write(path, world.text(who))
        case "delete" if not who.copies(path):
            who.delete(path)
        case "rename" if not who.copies(path):
            world.written += 1
            who.rename(path, f"{path.rpartition('/')[0]}/renamed {world.written}.txt".lstrip("/"))
        case "settle" if not who.is_away:
            world.sync(who)
            if path in who.files:
                who.settle(path, keeps_copy=choice % 2 == 1)
                world.sync(who)


def _quieten(world: World) -> None:
    """Let everybody sync until nothing changes any more."""
    before = None
    for _ in range(_ROUNDS):
        world.servers.exchange()
        before = before or _state(world)
        for who in world.people:
            world.sync(who)
        world.servers.exchange()
        now = _state(world)
        if now == before:
            return
        before = now
    raise ViolationError("in the end", "it never settles")


def _state(world: World) -> list[set[Place]]:
    return [world.servers.shown(TOP), *(who.shown() for who in world.people)]


@dataclass(frozen=True)
class Verdict:
    """The result of a scenario.

    Attributes:
        wrong: The failed checks. Empty if the scenario passed.
        log: The log of what each user did and saw.
    """

    wrong: tuple[str, ...]
    log: tuple[str, ...]


def judge(addresses: Addresses, base: Path, plan: Plan) -> Verdict:
    """Play a world in an empty folder, which is removed, and say what came of it."""
    base.mkdir(parents=True)
    servers = Servers(addresses, base)
    world = World(base, servers)
    wrong: tuple[str, ...] = ()
    try:
        play(world, plan)
    except ViolationError as error:
        wrong = error.args
    finally:
        world.stack.close()
        servers.close()
        shutil.rmtree(base, ignore_errors=True)
    return Verdict(wrong, tuple(world.log))
