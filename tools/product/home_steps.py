"""Steps that cross the edge of a share, on a laptop that has `TOP` under "Shared with me"."""

from typing import Final

from tests.support.nodes.processes import wait_until
from tools.product import laptop_steps, syncing
from tools.product.checks import require_versions
from tools.product.laptop import Laptop
from tools.product.laptop_steps import OWN_FILE
from tools.product.model import versions_in
from tools.product.world import World


def _settle(world: World, laptop: Laptop) -> bool:
    """Sync a laptop that has the share. Return whether nothing is left to do."""
    if not laptop.prefix or laptop.frozen_paths or world.site.is_cut:
        return False
    return syncing.sync(world, laptop) is syncing.SyncOutcome.IN_SYNC


def move_in(world: World, laptop: Laptop, path: str) -> None:
    """Save a file among the person's own, sync it, and move it into the share."""
    if not _settle(world, laptop):
        return
    file, body = laptop.root / OWN_FILE, world.model.contents.new()
    observer, url = world.site.observer(laptop.node), f"/files/{laptop.name}/{OWN_FILE}"
    file.write_bytes(body)
    syncing.sync(world, laptop)
    wait_until(lambda: observer.get(url).content == body)
    laptop_steps.perform(world, laptop, "take-own-file", path)
    if _settle(world, laptop):
        wait_until(lambda: observer.get(url).is_success == file.exists())


def remove_share(world: World, laptop: Laptop, name: str) -> None:
    """Move the share, or with ``.`` all of "Shared with me", to the trash. It must return.

    A client cannot tell what was deleted just before from the first part of a slow removal. All
    steps of a run are that close, so the laptop's own deletions may be undone (synced-folders.md).
    """
    if not _settle(world, laptop) or not all(map(laptop.is_meant_to_sync, laptop.entries())):
        return
    before = versions_in(world.trees[laptop.node])
    (laptop.folder.parent / name).rename(laptop.account.home / f"trash-{world.step_number}")
    if laptop.watcher:
        wait_until(lambda: laptop.folder.exists() and not world.differences(laptop))
    else:
        world.log_command(laptop.sync_once())
    server = world.site.tree(laptop.node)
    undone = (versions_in(server) - before) & laptop.deleted
    require_versions(world, "removing a share changed it", versions_in(server), before | undone)
    returned, expected = versions_in(laptop.tree(server)), laptop.syncable(before) | undone
    require_versions(world, "a removed share did not return", returned, expected)


STEPS: Final = {"move-in": move_in, "remove-share": remove_share}
