"""A step in which a program saves a file without noticing that a sync has replaced it."""

from typing import Final

from tests.support.nodes.processes import wait_until
from tools.folders.trees import digest
from tools.product import server_steps, syncing
from tools.product.laptop import Laptop
from tools.product.model import versions_in
from tools.product.world import World


def save_unaware(world: World, laptop: Laptop, path: str, style: str = "in-place") -> None:
    """Read a file, let someone else's edit arrive, and save. Both edits are then required."""
    is_renamed = style != "in-place"
    is_detectable = laptop.system is None and (laptop.watcher is not None or not is_renamed)
    if not is_detectable or world.site.is_cut or world.is_in_newest_folder(path):
        return
    is_in_sync = syncing.catch_up(world, laptop) is syncing.SyncOutcome.IN_SYNC
    if not is_in_sync or len(versions_in(laptop.tree(), path)) != 1:
        return
    file = laptop.folder / path
    size = len(file.read_bytes())
    theirs = world.model.contents.new(b"x" * size)
    server_steps.save(world, world.routes["http"], path, body=theirs)
    world.site.await_replication()
    world.observe(laptop.node)
    if laptop.watcher is None:
        laptop.sync_once()
    wait_until(lambda: file.stat().st_size == len(theirs))  # `Laptop.tree` would read the file
    ours = world.model.contents.new()
    laptop.write(path, ours, is_renamed=is_renamed)
    if laptop.watcher is None:
        laptop.sync_once()  # a single run cannot tell a read of the save from one of the download
    laptop.unsent.add((digest(ours), path))
    laptop.is_report_outdated = True
    syncing.catch_up(world, laptop)


STEPS: Final = {"save-unaware": save_unaware}
