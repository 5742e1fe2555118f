"""The whole-product test: real nodes and clients, ordinary actions, four invariants.

convergence   A client that reports "in sync" has the server's files on its disk.
              With the policy ``merge``, edits of different lines end as one version with both.
              A mount lists these files too, and each read returns their bytes.
secrecy       Ignored, private, denied, unshared and purged content stays where it belongs.
              A device reaches only its grants, and what it made ends with them.
no loss       Acknowledged content is current, in a conflict, or replaced by someone who read it.
              Until it is purged, it can be read from the history, also after nodes have left.
truth         Every change that is reported as done has happened, and nothing else has changed.
              Nothing moves in a paused folder or in a deselected subfolder.

`drawing` generates the steps. `syncing` and the `*_steps` modules perform them and update the
`model`. After every step, `world` compares the model with the nodes, the disks and the links.

A script with the feature ``household`` has two people who tidy their homes, move things between
synced folders, and lose their state directories. It checks a fifth invariant:

no needless question   An action that loses nothing and exposes nothing syncs without a decision.
"""

import itertools
import random
import shlex
import shutil
import traceback
from collections import Counter
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from tests.support.commands.command_runner import CommandRunner
from tests.support.nodes.processes import wait_until
from tools.folders.trees import Seen
from tools.product import (
    address_steps,
    afresh_steps,
    device_steps,
    history_steps,
    home_steps,
    laptop_steps,
    mount_steps,
    pause_steps,
    recovery_steps,
    server_steps,
    stale_steps,
    stored_once,
    subfolder_steps,
    suspensions,
    syncing,
)
from tools.product.checks import check_app_listing, renamed_denials
from tools.product.drawing import StepGenerator, draw_features
from tools.product.frozen import check_frozen_paths
from tools.product.household import steps as household_steps
from tools.product.household.drawing import HouseholdGenerator
from tools.product.household.house import House
from tools.product.laptop_steps import release_left_behind
from tools.product.merges import await_merges
from tools.product.model import InvariantError, versions_in
from tools.product.mounted_laptop import MountedLaptop
from tools.product.scripts import FEATURES, HOUSEHOLD, MOUNTED, ROUTES, Script, Step
from tools.product.world import SUSPENDED, World, changed_paths

LENGTH: Final = 45
_HOUSEHOLD_STEP_COST: Final = 3
"""A step of a household counts as this many, because three computers sync after it."""
_FINAL_ROUNDS: Final = 4
_SITE_STEPS: Final = server_steps.SITE_STEPS | history_steps.SITE_STEPS | mount_steps.SITE_STEPS
_CLIENT_STEPS: Final = (
    syncing.STEPS
    | afresh_steps.STEPS
    | recovery_steps.STEPS
    | device_steps.STEPS
    | address_steps.STEPS
    | home_steps.STEPS
    | pause_steps.STEPS
    | subfolder_steps.STEPS
)
_ROUTE_STEPS: Final = server_steps.ROUTE_STEPS | history_steps.ROUTE_STEPS


@dataclass(frozen=True)
class RunResult:
    """The outcome of a run.

    Attributes:
        script: The steps that were performed, up to the one that failed.
        kind: The invariant and rule that failed; empty if all held.
        failure: The same with details.
        covered: The pairs of route and feature that were exercised.
        questions: How often a user had to decide, by the kind of question.
    """

    script: Script
    kind: str
    failure: str
    log: list[str]
    covered: set[tuple[str, str]]
    questions: Counter[str]


def run_seed(
    base: Path,
    seed: int,
    length: int = LENGTH,
    features: frozenset[str] = frozenset(),
    *,
    runner: CommandRunner | None = None,
) -> RunResult:
    """Generate and run a script in a new directory. ``features`` defaults to a random set."""
    source = random.Random(seed)
    features = features or draw_features(source, seed)

    def draw_steps(world: World | House) -> Iterable[Step]:
        if isinstance(world, House):
            steps = HouseholdGenerator(world.model, source).steps()
            return itertools.islice(steps, length // _HOUSEHOLD_STEP_COST)
        return itertools.islice(StepGenerator(world, source).steps(), length)

    return _run(base, features, draw_steps, runner)


def run_script(base: Path, script: Script, *, runner: CommandRunner | None = None) -> RunResult:
    """Run a script in a new directory, which is removed afterwards.

    Without a runner, each command gets a new process.
    """
    return _run(base, script.features, lambda _: script.steps, runner)


def _run(
    base: Path,
    features: frozenset[str],
    steps_of: Callable[[World | House], Iterable[Step]],
    runner: CommandRunner | None,
) -> RunResult:
    performed: list[Step] = []
    kind = failure = ""
    with ExitStack() as stack:
        base.mkdir(parents=True)
        stack.callback(shutil.rmtree, base, ignore_errors=True)
        if HOUSEHOLD in features:
            world = House(base, features, stack, runner)
            perform, finish = household_steps.perform, household_steps.finish
        else:
            world = World(base, features, stack, runner)
            perform, finish = _perform, _finish
        try:
            for step in steps_of(world):
                performed.append(step)
                perform(world, step)
            finish(world)
        except InvariantError as error:
            kind, failure = error.kind, str(error)
        except Exception as error:  # noqa: BLE001 - reported with the script that caused it
            kind, failure = f"error: {type(error).__name__}", traceback.format_exc()
            for node in world.site.nodes:
                failure += f"\nnode with exit code {node.process.poll()}: {node.log[-4000:]}"
    script = Script(features, tuple(performed))
    return RunResult(script, kind, failure, world.log, world.covered, world.questions)


def _perform(world: World, step: Step) -> None:
    world.step_number += 1
    world.log.append(shlex.join(step))
    verb, *arguments = step
    if verb in _SITE_STEPS:
        _SITE_STEPS[verb](world, *arguments)
    elif verb in stale_steps.STEPS:
        stale_steps.STEPS[verb](world, world.laptops[arguments[0]], *arguments[1:])
    elif isinstance(laptop := world.laptops.get(arguments[0]), MountedLaptop):
        mount_steps.perform(world, laptop, verb, *arguments[1:])
    elif laptop and verb in _CLIENT_STEPS:
        _CLIENT_STEPS[verb](world, laptop, *arguments[1:])
    elif laptop:
        laptop_steps.perform(world, laptop, verb, *arguments[1:])
    elif route := world.routes.get(arguments[0]):
        _ROUTE_STEPS[verb](world, route, *arguments[1:])
    _observe(world)
    for laptop in world.laptops.values():
        laptop.renamed_denials = renamed_denials(world)
        if laptop.watcher and not laptop.is_asleep:
            syncing.catch_up(world, laptop)
            _observe(world)
    world.check_nothing_is_lost()
    world.check_secrets()
    check_frozen_paths(world)
    device_steps.check_devices(world)
    check_app_listing(world)


def _observe(world: World) -> None:
    world.site.await_replication()
    await_merges(world)
    if "key-rules" in world.features:
        _resume_denied_readers(world)
    for node, before in [*world.trees.items()]:
        changed = changed_paths(before, world.observe(node))
        if len(world.trees) > 1 and not world.site.is_cut:
            world.cover("peer", changed, *["private"] * bool(world.diary))


def _resume_denied_readers(world: World) -> None:
    """Resume the limited keys. The model in `items` checks the denial of the item's new path."""
    for node in world.site.nodes:
        request = world.site.observer(node).request
        for suspension in suspensions.list_lost_denials(request):
            world.log.append(f"  the owner resumes {suspension['label']}")
            world.questions[SUSPENDED] += 1
            suspensions.resume(request, suspension)
        world.site.await_replication()


def _finish(world: World) -> None:
    """Reconnect everything. Then all laptops must become equal to the server, and stay so."""
    _perform(world, ["heal"])
    if world.private_mount:
        _perform(world, ["private-mount", "finish"])
    for name, laptop in world.laptops.items():
        if laptop.is_locked_out:
            _perform(world, ["grant", name])
        for path in sorted(laptop.deselected):
            _perform(world, ["select", name, path])
        if laptop.is_paused:
            _perform(world, ["resume", name])
    for _ in range(_FINAL_ROUNDS):
        for name in world.laptops:
            _perform(world, ["sync", name])
            release_left_behind(world, world.laptops[name])
        differences = [
            f"{laptop.name}: {one}"
            for laptop in world.laptops.values()
            for one in world.differences(laptop).values()
        ]
        if not differences:
            if MOUNTED in world.laptops:
                _perform(world, ["read", MOUNTED])
            if world.lender:
                stored_once.require_shared_blocks(world.lender)
            _require_safe_answer(world)
            _check_the_past(world)
            return
    raise InvariantError("convergence", "the laptops never become equal", "; ".join(differences))


def _require_safe_answer(world: World) -> None:
    """In a healed cluster, every node says that the files have their copies."""
    nodes = world.site.nodes
    expected = {"safe" if len(nodes) > 1 else "single"}

    def ask() -> list[dict[str, Any]]:
        return [world.site.observer(node).get("/sync/safety").json() for node in nodes]

    try:
        wait_until(lambda: {reply["state"] for reply in ask()} == expected)
    except TimeoutError:
        raise InvariantError("truth", "the files are not reported as safe", str(ask())) from None


def _check_the_past(world: World) -> None:
    """Every acknowledged version is kept for an hour, even if the nodes that stored it leave."""
    _require_searchable(world, world.trees[world.site.nodes[0]])
    if "new-node" in world.features:
        history_steps.replace_nodes(world)
    model = world.model
    world.check_history(world.site.nodes[-1], model.acknowledged - model.purged)


def _require_searchable(world: World, tree: Seen) -> None:
    """Check the checker: a search of the nodes' disks must find the files that they store."""
    stored = world.model.contents.found_in(world.site.stored_bytes())
    hidden = {one for one in versions_in(tree) if one[0] not in stored and one[1].endswith(".txt")}
    assert not hidden, f"not found on the nodes' disks: {world.model.contents.describe(hidden)}"


def coverage_table(covered: set[tuple[str, str]]) -> str:
    """Return the pairs of route and feature as a table, with a dash for each one not covered."""
    lines = [" " * 13 + " ".join(ROUTES)]
    for feature in FEATURES:
        marks = (
            ("x" if (route, feature) in covered else "-").center(len(route)) for route in ROUTES
        )
        lines.append(f"{feature:13}{' '.join(marks)}".rstrip())
    count = len(covered & set(itertools.product(ROUTES, FEATURES)))
    return "\n".join([*lines, f"{count} of {len(ROUTES) * len(FEATURES)} pairs covered"])
