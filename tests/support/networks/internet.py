"""The networks of the test bed, and the machines in them."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.support.networks import programs
from tests.support.networks.machine import Machine
from tests.support.networks.router import Router

if TYPE_CHECKING:
    from tests.support.networks.recipes import Recipe

GATEWAY: Final = "192.168.1.1"
"""The inside address of the home router, and also of the café's."""
# miniupnpd maps no ports behind a private or documentation address, so these look public. They
# exist only inside the namespaces.
HOME_PUBLIC: Final = "11.0.0.2"
CAFE_PUBLIC: Final = "11.0.0.3"
CARRIER_PUBLIC: Final = "11.0.0.4"
RENTED: Final = "11.0.0.9"
_CARRIER_GATEWAY: Final = "100.64.0.1"
HOME_BEHIND_CARRIER: Final = "100.64.0.2"
_NETWORKS: Final = ("home", "cafe", "carrier", "provider")


class Internet:
    """The networks ``home``, ``cafe``, ``carrier`` and ``provider``.

    The bridges are in a namespace too, so the real machine gets no interface and no route. Routers
    are created on first use.
    """

    def __init__(self, folder: Path, cleanup: ExitStack) -> None:
        programs.require("ip")
        self.machines: dict[str, Machine] = {}
        self.recipes: list[Recipe] = []
        self._folder = folder
        self._cleanup = cleanup
        self._names: dict[str, str] = {}
        self._switch = Machine("switch", folder / "switch")
        cleanup.callback(self._switch.power_off)
        self._switch.ip(
            *(f"link add name {one} up type bridge mcast_snooping 0" for one in _NETWORKS)
        )

    def add_machine(self, name: str, network: str, address: str) -> Machine:
        """Create a host in a network. Its name has at most 10 characters."""
        machine = Machine(name, self._folder / name, self._switch)
        self._register(machine)
        self.move(machine, network, address)
        return machine

    def reboot(self, machine: Machine, network: str, address: str) -> Machine:
        """Cut a host's power, and return it with the same home and its enabled units running."""
        if machine.is_on:
            machine.unplug()
            machine.power_off()
        booted = self.add_machine(machine.name, network, address)
        for unit in sorted(booted.path(".config/systemd/user/default.target.wants").glob("*")):
            booted.run(f"systemctl --user start {unit.name}")
        return booted

    def move(self, machine: Machine, network: str, address: str) -> None:
        """Connect a host to a network, with that network's router as its gateway."""
        has_router = network in {"home", "cafe"} and getattr(self, f"{network}_router")
        machine.connect(network, address, GATEWAY if has_router else None)
        # A DHCP client announces its address, so that others forget the previous owner.
        for other in self.machines.values():
            if other.is_on:
                other.ip(f"neighbour flush to {address}")

    def add_router(self, network: str, inside: str, public: str) -> Router:
        """Create a router between a network and the provider."""
        name = f"{network}-gw"
        router = Router(name, self._folder / name, self._switch)
        self._register(router)
        router.connect(network, inside)
        router.connect("provider", public, interface="wan")
        return router

    @cached_property
    def home_router(self) -> Router:
        """The router of the home, at `HOME_PUBLIC`."""
        return self.add_router("home", GATEWAY, HOME_PUBLIC)

    @cached_property
    def cafe_router(self) -> Router:
        """The router of the café, at `CAFE_PUBLIC`."""
        return self.add_router("cafe", GATEWAY, CAFE_PUBLIC)

    def put_home_behind_carrier_nat(self) -> Router:
        """Give the home router the address `HOME_BEHIND_CARRIER`. Returns the carrier's router."""
        carrier = self.add_router("carrier", _CARRIER_GATEWAY, CARRIER_PUBLIC)
        self.home_router.connect("carrier", HOME_BEHIND_CARRIER, _CARRIER_GATEWAY, interface="wan")
        return carrier

    def set_dns_name(self, name: str, address: str) -> None:
        """Make a name resolve to an address on all machines, including future ones."""
        self._names[name] = address
        for machine in self.machines.values():
            self._write_hosts_file(machine)

    def _register(self, machine: Machine) -> None:
        self._cleanup.callback(machine.power_off)
        self.machines[machine.name] = machine
        self._write_hosts_file(machine)

    def _write_hosts_file(self, machine: Machine) -> None:
        names = {"localhost": "127.0.0.1", machine.name: "127.0.1.1", **self._names}
        lines = [f"{address} {name}\n" for name, address in names.items()]
        machine.write("/etc/hosts", "".join(lines) + "::1 localhost\n")


@contextmanager
def isolated_internet(folder: Path) -> Iterator[Internet]:
    """Provide the test bed during the block. Afterwards, none of its processes remain."""
    with ExitStack() as cleanup:
        yield Internet(folder, cleanup)
