"""Steps that make a client lose its synced state.

`syncing` then checks that the next sync does not restore files that others have deleted, and
answers the client's question about them.
"""

from collections.abc import Callable
from typing import Final

from tools.product import syncing
from tools.product.laptop import Laptop
from tools.product.model import versions_in
from tools.product.scripts import IGNORE_FILE, SECRET_NAME, parent_of
from tools.product.world import World


def forget(world: World, laptop: Laptop) -> None:
    if laptop.is_paused:
        return
    _start_afresh(world, laptop, lambda: laptop.account.require("sync", "forget", laptop.root))


def lose_ledger(world: World, laptop: Laptop) -> None:
    _start_afresh(world, laptop, laptop.delete_ledger)


def _start_afresh(world: World, laptop: Laptop, drop_records: Callable[[], object]) -> None:
    if laptop.record() is None:
        return
    disk = laptop.tree()
    missing = {version for version in laptop.removed if version[1] not in disk.tree}
    vacated = [(source, None) for source, _ in laptop.pending]
    with laptop.stopped():
        drop_records()
    # The client cannot tell what the owner has renamed or replaced since the last sync.
    laptop.removed, laptop.pending, laptop.chmods, laptop.released = set(), [], {}, None
    if missing:  # the folder may still show these deletions, and the client then asks
        laptop.removed, laptop.pending, laptop.synced_at = missing, vacated, -1
    laptop.is_afresh = True
    world.model.modes.clear()
    disk = laptop.tree()
    laptop.unrecorded = frozenset(versions_in(disk))
    laptop.former = set()
    for content, path in versions_in(disk):
        # The manual states that withheld files lose their protection.
        if path.endswith(SECRET_NAME) and f"{parent_of(path)}/{IGNORE_FILE}" not in disk.tree:
            world.model.secrets.pop(content, None)
    world.history.add(("afresh", ""))


def sync_with(world: World, laptop: Laptop, *options: str) -> None:
    """Sync once with non-default options, such as ``--direction pull``."""
    with laptop.stopped():
        syncing.run_with(world, laptop, options)
    world.history.add(("afresh", ""))


STEPS: Final = {"forget": forget, "lose-ledger": lose_ledger, "sync-with": sync_with}
