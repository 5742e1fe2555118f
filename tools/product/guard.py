"""Checks when the mass-deletion guard holds deletions, and that its reports are correct."""

import re
from typing import Final

from tools.folders.trees import Seen
from tools.product.laptop import DEFAULT_LIMIT, Laptop
from tools.product.model import InvariantError, Placed, hashes_of, kind_at, versions_in
from tools.product.world import HOLD, World

HERE: Final = "locally"
THERE: Final = "on the server"
_COUNTED: Final = re.compile(
    r"(\d+) of \d+ files were deleted .*? so they are kept (locally|on the server)"
)


def vanished(before: Seen, after: Seen) -> set[Placed]:
    """Return the files in ``before`` whose path and content are both missing from ``after``."""
    contents = hashes_of(versions_in(after))
    files = versions_in(Seen(before.tree, {}, []))
    return {one for one in files if one[0] not in contents and one[1] not in after.tree}


def pending_deletions(world: World, laptop: Laptop) -> dict[str, set[Placed]]:
    """Return the files that a confirmed sync would delete on each side."""
    disk, server = laptop.tree(), world.site.tree(laptop.node)
    here = laptop.syncable(vanished(disk, server))
    return {HERE: here - laptop.unsent, THERE: vanished(server, disk) & laptop.removed}


def is_confirmed_elsewhere(world: World, laptop: Laptop) -> bool:
    """Whether the laptop must accept another one's confirmation of all its pending deletions."""
    return _are_confirmed(world, laptop, pending_deletions(world, laptop))


def _are_confirmed(world: World, laptop: Laptop, pending: dict[str, set[Placed]]) -> bool:
    is_trusting = laptop.max_delete == DEFAULT_LIMIT and not laptop.is_afresh
    is_only_here = bool(pending[HERE]) and not pending[THERE]
    return is_trusting and is_only_here and pending[HERE] <= world.model.confirmed


def record_hold(world: World, laptop: Laptop, *, is_released: bool = False) -> None:
    """Record held deletions. The guard must not hold deletions that were already confirmed.

    With ``is_released``, the status may still show a hold that was released a moment ago.
    """
    pending = pending_deletions(world, laptop)
    if _are_confirmed(world, laptop, pending) and not is_released:
        raise InvariantError("truth", "the guard asks again after a confirmation", laptop.name)
    world.questions[HOLD] += not laptop.was_held
    laptop.was_held = True
    if laptop.confirms:
        for hold in laptop.status()["held"]:
            world.model.confirmed |= pending[HERE if hold["side"] == "local" else THERE]
    world.cover(laptop.route, (), "guard")
    routes = [*world.deleted_through, *["peer"] * (len(world.site.nodes) > 1)]
    world.covered |= {(route, "guard") for route in routes}


def require_within_limit(world: World, laptop: Laptop, disk: Seen, server: Seen) -> None:
    """Require that an unconfirmed sync stayed within its deletion limit on both sides."""
    after = laptop.tree()
    here, there = vanished(disk, after), vanished(server, world.trees[laptop.node])
    if laptop.system:  # a file that takes another spelling of the name replaces the old one
        names = {*map(laptop.system.fold, after.tree)}
        here = {one for one in here if laptop.system.fold(one[1]) not in names}
    # A file that someone has both moved and edited arrives under its new path. Before the sync,
    # that path either did not exist, or held another file that someone has moved away.
    changed = {path for path, file in after.tree.items() if file != disk.tree.get(path)}
    not_moved = {path for path in disk.tree if world.model.later_paths(path) == {path}}
    arrived = changed - not_moved
    here = {file for file in here if arrived.isdisjoint(world.model.later_paths(file[1]))}
    limit = laptop.limit(len(disk.tree | server.tree))
    if laptop.max_delete == DEFAULT_LIMIT:
        here -= world.model.confirmed
        here -= _moved_intact(world, here, server)
    for side, deleted in ((HERE, here), (THERE, there)):
        if len(deleted) > limit:
            detail = f"{laptop.name}, {side}: {world.model.contents.describe(deleted)}"
            raise InvariantError("no loss", "the guard let a mass deletion pass", detail)


def _moved_intact(world: World, files: set[Placed], server: Seen) -> set[Placed]:
    """Return the files that someone has only moved, perhaps out of the laptop's sight."""
    on_server = versions_in(server)
    return {
        (content, path)
        for content, path in files
        if any((content, later) in on_server for later in world.model.later_paths(path) - {path})
    }


def _former_copies(seen: Seen) -> set[Placed]:
    """Return the conflict copies that became files when WebDAV deleted their originals."""
    return {(content, path) for content, path in versions_in(seen) if path not in seen.tree}


def require_kept(message: str, sides: dict[str, tuple[Seen, Seen]]) -> None:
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
        kept += [path for path, some in held.copies.items() if path in kept for _ in some]
        kept += [path for _, path in _former_copies(held) - _former_copies(without)]
        if len(kept) < int(count):
            detail = f"only {sorted(kept)}: {message}"
            raise InvariantError("truth", "the guard did not keep the files it counted", detail)
