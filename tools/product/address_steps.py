"""Steps that change the address or the node that a laptop can reach.

After ``cut``, the other node lags. `syncing` then checks that a sync rolls nothing back.
"""

from typing import Final

from tools.product.laptop import Laptop
from tools.product.world import World


def switch(world: World, laptop: Laptop) -> None:
    """Make the laptop's node unreachable. Its client must find the other node by itself."""
    if laptop.entrances and len(world.site.nodes) > 1:
        laptop.entrances.switch_to(world.site.other_node(laptop.node))
        laptop.is_ahead, laptop.is_report_outdated = world.site.is_cut, True
        world.history.add(("addresses", ""))


def move(world: World, laptop: Laptop) -> None:
    """Move the laptop's node to another port. The login and the folders keep their URL."""
    if laptop.entrances:
        laptop.entrances.move()
        world.history.add(("addresses", ""))


STEPS: Final = {"switch": switch, "move": move}
