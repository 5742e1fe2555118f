"""Syncs a laptop, and checks convergence and the reports of the mass-deletion guard."""

import re
import time
from collections.abc import Collection
from enum import Enum, auto
from typing import Final

from tests.tools.folders.trees import Seen, original_of
from tests.tools.product.laptop import HELD, IN_SYNC, Laptop
from tests.tools.product.model import (
    InvariantError,
    Placed,
    hashes_of,
    kind_at,
    versions_in,
)
from tests.tools.product.scripts import DENIED, is_within, touches
from tests.tools.product.world import World, changed_paths

_WATCH_TIMEOUT_S: Final = 60
_PROBLEMS_LAST_S: Final = 3
"""A watching client that reports problems for this long has finished what it can do."""
_COUNTED: Final = re.compile(r"(\d+) of \d+ files would be deleted (here|on the server)")


class Outcome(Enum):
    IN_SYNC = auto()
    HELD = auto()
    INCOMPLETE = auto()


def sync(world: World, laptop: Laptop) -> Outcome:
    """Sync once, or wake the watching client and wait for it. Confirm any mass deletion."""
    laptop.confirms = True
    return catch_up(world, laptop)


def hold(world: World, laptop: Laptop) -> Outcome:
    """Sync, but confirm no mass deletion until the next `sync`."""
    laptop.confirms = False
    return catch_up(world, laptop)


def catch_up(world: World, laptop: Laptop) -> Outcome:
    """Let the client run, and tell the model what it has uploaded."""
    model = world.model
    new, server_before, disk_before = laptop.unsent, world.trees[laptop.node], laptop.tree()
    model.uploaded_again({one for one in new if laptop.is_meant_to_sync(one[1])})
    _expect_modes(world, laptop, disk_before)

    laptop.set_asleep(is_asleep=False)
    outcome = _await_watcher(world, laptop) if laptop.watcher else _run_once(world, laptop)

    is_held = outcome is Outcome.HELD
    changed = changed_paths(server_before, world.site.tree(laptop.node))
    _apply_to_links(world, laptop, disk_before, changed if is_held else None)
    server, disk = world.observe(laptop.node), laptop.tree()
    on_server, on_disk = versions_in(server), versions_in(disk)
    anywhere = hashes_of(on_server | on_disk)
    if lost := {
        one for one in new if one[0] not in anywhere and not world.is_overruled(laptop.node, one)
    }:
        detail = f"{laptop.name}: {model.contents.describe(lost)}"
        raise InvariantError("no loss", "a sync destroyed a local file", detail)
    waiting = laptop.removed & on_server if is_held else set[Placed]()
    model.replace(laptop.removed - waiting, new & on_server)
    laptop.removed, laptop.unsent = waiting, (new - on_server) & on_disk
    laptop.held = set(laptop.differences(server) if is_held else ())
    laptop.released = None
    if outcome is Outcome.IN_SYNC:
        laptop.synced_at = world.step_number
    world.cover(laptop.route, changed | changed_paths(disk_before, disk))
    return outcome


def _expect_modes(world: World, laptop: Laptop, disk: Seen) -> None:
    """Expect each chmod everywhere, unless another change of the file is concurrent with it."""
    model, server = world.model, world.trees[laptop.node]
    others = [path for change in laptop.pending for path in change if path]
    others += [path for _, path in laptop.unsent]
    for path in {*model.modes, *laptop.chmods}:
        is_alone = not any(touches(path, one) for one in others)
        if path in laptop.chmods or not is_alone:
            model.modes.pop(path, None)
        if path not in laptop.chmods:
            continue
        is_current = model.is_unchanged_since(path, laptop.synced_at) and not world.site.is_cut
        if is_alone and is_current and laptop.confirms and path not in server.copies:
            model.modes[path] = disk.tree[path].content, laptop.chmods[path]
            world.history.add(("modes", path))
            world.cover(laptop.route, [path])
        model.changed_at[path] = world.step_number
    laptop.chmods.clear()


def _apply_to_links(world: World, laptop: Laptop, disk: Seen, partly: set[str] | None) -> None:
    """Let the model's links follow the renames and deletions that a sync has uploaded.

    If the guard has held the sync, ``partly`` has the paths that it changed on the server.
    """
    pending = [
        change
        for change in laptop.pending
        if partly is None or any(touches(change[0], one) for one in partly)
    ]
    for link in world.model.links:
        is_current = not world.site.is_cut and all(
            world.model.is_unchanged_since(path, laptop.synced_at) for path in link.paths
        )
        for source, target in pending:
            hides = laptop.is_limited and is_within(DENIED, source)
            is_certain = is_current and not hides and partly is None
            if target is not None:
                link.must_work &= not any(is_within(path, source) for path in link.paths)
                link.renamed(source, target, is_certain=is_certain)
            else:
                link.deleted(source, laptop.name, is_certain=is_certain)
        for _, path in laptop.unsent:
            if kind_at(disk, path) == "file":
                link.saved(path, laptop.name)
    if partly is None:
        laptop.pending.clear()


def _run_once(world: World, laptop: Laptop) -> Outcome:
    done = laptop.sync_once()
    if done.returncode == HELD:
        message = " ".join((done.stdout + done.stderr).decode().split())
        world.log.append(f"  held: {message}")
        _cover_guard(world, laptop)
        disk, server = laptop.tree(), world.site.tree(laptop.node)
        _require_kept(message, {"here": (disk, server), "on the server": (server, disk)})
        if not laptop.confirms:
            return Outcome.HELD
        done = laptop.sync_once(is_confirmed=True)
        if done.returncode in IN_SYNC:
            after = laptop.tree(), world.site.tree(laptop.node)
            _require_kept(message, {"here": (disk, after[0]), "on the server": (server, after[1])})
    output = (done.stdout + done.stderr).decode()
    world.log.append(f"  exit code {done.returncode}: {' | '.join(output.splitlines())}")
    if done.returncode not in {*IN_SYNC, 31}:
        if not (world.site.is_placed and world.site.is_cut):
            raise InvariantError("convergence", "a sync stopped", output)
        return Outcome.INCOMPLETE
    problems = [] if done.returncode in IN_SYNC else laptop.status()["problems"]
    paths = [problem["path"].strip("/") for problem in problems]
    # A problem with a conflict copy is reported under the name of the copy.
    return _require_equal(world, laptop, [*paths, *map(original_of, paths)])


def _require_kept(message: str, sides: dict[str, tuple[Seen, Seen]]) -> None:
    """Require that a side still has as many files as the guard counted there.

    ``sides`` has each side's tree while the guard holds, and a tree that lacks the counted files:
    that of the other side, or that of the same side after the confirmation.
    """
    counted = _COUNTED.findall(message)
    if not counted:
        raise InvariantError("truth", "the guard does not say what it holds", message)
    for count, side in counted:
        held, without = sides[side]
        files = {path: leaf.kind for path, leaf in held.tree.items() if leaf.kind != "folder"}
        kept = [path for path, kind in files.items() if kind_at(without, path) != kind]
        if len(kept) < int(count):
            detail = f"only {sorted(kept)}: {message}"
            raise InvariantError("truth", "the guard did not keep the files it counted", detail)


def _await_watcher(world: World, laptop: Laptop) -> Outcome:
    began = calm_since = time.monotonic()
    while (now := time.monotonic()) - began < _WATCH_TIMEOUT_S and laptop.watcher.poll() is None:
        state, problems = laptop.peek_state()
        is_held = "held" in problems
        if is_held:
            _cover_guard(world, laptop)
        if is_held and laptop.confirms:
            laptop.account.run("sync", "release", laptop.folder)
        if state != "problems" or (is_held and laptop.confirms):
            calm_since = now
        if not world.differences(laptop) and state in {"in-sync", "conflicts", "problems"}:
            return Outcome.IN_SYNC
        if now - calm_since > _PROBLEMS_LAST_S:
            world.log.append(f"  {laptop.name} reports {laptop.status()['problems']}")
            return Outcome.HELD if is_held else Outcome.INCOMPLETE
        if world.site.is_placed and world.site.is_cut and now - began > _PROBLEMS_LAST_S:
            return Outcome.INCOMPLETE  # it waits for content whose only copy is on the other node
        time.sleep(min(0.05 + (now - began) / 4, 1))
    status = laptop.status()
    if status["state"] in {"in-sync", "conflicts"}:
        _require_equal(world, laptop)
    raise InvariantError("convergence", "a watching client never catches up", str(status))


def _cover_guard(world: World, laptop: Laptop) -> None:
    world.cover(laptop.route, (), "guard")
    routes = [*world.deleted_through, *["peer"] * (len(world.site.nodes) > 1)]
    world.covered |= {(route, "guard") for route in routes}


def _require_equal(world: World, laptop: Laptop, problems: Collection[str] = ()) -> Outcome:
    """Require equality except where the client reports problems."""
    differences = world.differences(laptop)
    unreported = [
        text
        for path, text in differences.items()
        if not any(touches(path, one) for one in problems)
    ]
    if unreported:
        detail = f"{laptop.name}: {'; '.join(unreported)}"
        raise InvariantError("convergence", '"in sync", but different', detail)
    return Outcome.INCOMPLETE if differences else Outcome.IN_SYNC
