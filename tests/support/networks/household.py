"""A node and a laptop at home, set up with ``invite`` and ``accept``."""

import itertools
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from tests.support.networks.decoy import Decoy
from tests.support.networks.internet import Internet
from tests.support.networks.machine import Machine

NAS: Final = "192.168.1.10"
LAPTOP_AT_HOME: Final = "192.168.1.20"
LAPTOP_IN_CAFE: Final = "192.168.1.77"


class Household:
    """The machines ``nas`` and ``laptop``, whose services keep ``~/notes`` in sync.

    Attributes:
        decoy: A server in the café, at the address that the node has at home.
    """

    def __init__(self, internet: Internet) -> None:
        self._internet = internet
        self._numbers = itertools.count()
        self.nas = internet.add_machine("nas", "home", NAS)
        self.laptop = internet.add_machine("laptop", "home", LAPTOP_AT_HOME)
        self.decoy = Decoy(internet.add_machine("decoy", "cafe", NAS))
        self.nas.write("notes/plan.txt", "the plan")
        self.laptop.run(self.nas.aeorsync("invite ~/notes")["command"])

    @property
    def root_key(self) -> str:
        """The root key of the cluster."""
        return self.nas.path(".local/share/aeorsync/root.key").read_text().strip()

    def wait_until_laptop_knows(self, host: str) -> None:
        """Wait until the laptop's service has cached an address."""
        cache = self.laptop.path(".local/state/aeorsync/addresses")
        self.laptop.wait_until(
            lambda: any(f"//{host}" in file.read_text() for file in cache.glob("*.json"))
        )

    def go_to_cafe(self, address: str = LAPTOP_IN_CAFE) -> None:
        """Move the laptop to the café."""
        self._internet.move(self.laptop, "cafe", address)

    def go_home(self) -> None:
        """Move the laptop home."""
        self._internet.move(self.laptop, "home", LAPTOP_AT_HOME)

    def check_sync(self, other: Machine | None = None) -> None:
        """Check that a new file reaches the laptop, and then that one leaves it.

        The download comes first, because a local change would prompt the client to connect. The
        other end is ``~/notes`` on ``other``, by default on the NAS.
        """
        other = other or self.nas
        self._transfer(other, self.laptop)
        self._transfer(self.laptop, other)
        assert self.decoy.requests == []
        assert "unit exited" not in self.laptop.log("aeorsync-sync")

    def _transfer(self, source: Machine, target: Machine) -> None:
        name = f"notes/{next(self._numbers)}-from-{source.name}"
        source.write(name, name)
        self.laptop.wait_until(lambda: target.read(name) == name)

    @contextmanager
    def sync_resumes_after(self, move: str, other: Machine | None = None) -> Iterator[None]:
        """Check sync after the block, and print how long that took. See it with ``pytest -s``."""
        yield
        began = time.monotonic()
        self.check_sync(other)
        print(f"\n{time.monotonic() - began:5.1f} s  {move}")  # noqa: T201
