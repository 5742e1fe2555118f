"""Steps that pause and resume a laptop. `frozen` checks that nothing moves in between."""

from typing import Final

from tools.product import syncing
from tools.product.frozen import changing_disk
from tools.product.laptop import Laptop
from tools.product.model import InvariantError
from tools.product.world import World


def pause(world: World, laptop: Laptop, what: str = "folder") -> None:
    """Run ``sync pause`` for the synced folder, or with ``all`` for all folders."""
    if laptop.is_paused or laptop.is_locked_out or laptop.record() is None:
        return
    if laptop.is_asleep:
        syncing.catch_up(world, laptop)
    # A device's other folders must keep syncing for `device_steps`.
    is_for_all = what == "all" and laptop.device is None
    with changing_disk(world, laptop):
        laptop.account.require("sync", "pause", *[laptop.root] * (not is_for_all))
        laptop.is_paused = True
    if (state := laptop.status()["state"]) != "paused":
        raise InvariantError("truth", "the status does not show a pause", state)
    world.cover(laptop.route, (), "pausing")


def resume(world: World, laptop: Laptop, what: str = "folder") -> None:
    if laptop.is_paused:
        with changing_disk(world, laptop):
            laptop.account.require("sync", "resume", *[laptop.root] * (what != "all"))
            laptop.is_paused = False


STEPS: Final = {"pause": pause, "resume": resume}
