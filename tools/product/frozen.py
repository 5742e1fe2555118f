"""Checks that nothing moves in a paused folder or in a deselected subfolder."""

from collections.abc import Iterator
from contextlib import contextmanager

from tools.folders.trees import Seen
from tools.product.checks import require_versions
from tools.product.laptop import Laptop
from tools.product.model import Placed, versions_in
from tools.product.world import World


def frozen_versions(laptop: Laptop, seen: Seen) -> set[Placed]:
    return {one for path in laptop.frozen_paths for one in versions_in(seen, path)}


@contextmanager
def changing_disk(world: World, laptop: Laptop) -> Iterator[None]:
    """Let the owner change the disk, or the paths that are frozen."""
    _require_same_disk(world, laptop)
    yield
    laptop.frozen = frozen_versions(laptop, laptop.tree())
    laptop.only_here = {one for one in laptop.frozen if not world.model.paths_of[one[0]]}


def check_frozen_paths(world: World) -> None:
    """No client has changed its frozen paths on the disk, or uploaded new content from there."""
    for laptop in world.laptops.values():
        _require_same_disk(world, laptop)
        leaked = {one for one in laptop.only_here if world.model.paths_of[one[0]]}
        require_versions(world, "a paused or deselected file was uploaded", leaked, set())


def _require_same_disk(world: World, laptop: Laptop) -> None:
    if laptop.frozen_paths:
        found = frozen_versions(laptop, laptop.tree())
        require_versions(world, "a paused or deselected folder has changed", found, laptop.frozen)
