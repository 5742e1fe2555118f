"""A step in which a program saves a file without noticing that a sync has replaced it."""

from typing import Final

from tests.support.nodes.processes import wait_until
from tools.folders.trees import digest
from tools.product import server_steps, syncing
from tools.product.laptop import Laptop
from tools.product.model import versions_in
from tools.product.world import World

_PLAN: Final = b"Monday: pack\nTuesday: drive\nWednesday: rest\n"


def save_unaware(world: World, laptop: Laptop, path: str, style: str = "in-place") -> None:
    """Read a file, let someone else's edit arrive, and save. Both edits are then required.

    Where reads cannot tell the client about that, the file is a text, and a search reads it too.
    """
    is_renamed = style != "in-place"
    is_text = laptop.system is not None or (laptop.watcher is None and is_renamed)
    if world.site.is_cut or world.is_in_newest_folder(path):
        return
    if is_text:
        server_steps.save(world, world.routes["http"], path, body=world.model.contents.new(_PLAN))
        world.site.await_replication()
    is_in_sync = syncing.catch_up(world, laptop) is syncing.SyncOutcome.IN_SYNC
    if not is_in_sync or len(versions_in(laptop.tree(), path)) != 1:
        return
    file = laptop.folder / path
    size = len(file.read_bytes())
    theirs = world.model.contents.new(_PLAN + b"Call the vet\n" if is_text else b"x" * size)
    server_steps.save(world, world.routes["http"], path, body=theirs)
    world.site.await_replication()
    world.observe(laptop.node)
    if laptop.watcher is None:
        laptop.sync_once()
    wait_until(lambda: file.stat().st_size == len(theirs))  # `Laptop.tree` would read the file
    if is_text:
        file.read_bytes()
    ours = world.model.contents.new(_PLAN + b"Thursday: hike\n" if is_text else None)
    laptop.write(path, ours, is_renamed=is_renamed)
    if laptop.watcher is None:
        laptop.sync_once()  # a single run cannot tell a read of the save from one of the download
    laptop.unsent.add((digest(ours), path))
    laptop.is_report_outdated = True
    syncing.catch_up(world, laptop)


STEPS: Final = {"save-unaware": save_unaware}
