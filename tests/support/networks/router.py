"""A NAT router. Like many real ones, it does not loop back to its own public address."""

import re
from pathlib import Path
from typing import Final

from tests.support.networks import programs
from tests.support.networks.decoy import Decoy
from tests.support.networks.machine import Machine

_RULES: Final = """
table inet filter {
    chain forward {
        type filter hook forward priority filter; policy drop;
        jump portal_filter
        iifname "eth0" oifname "wan" accept
        ct state established,related accept
        ct status dnat accept
    }
    chain prerouting {
        type nat hook prerouting priority dstnat;
        jump portal
        iifname "wan" jump port_forwards
        jump prerouting_miniupnpd
    }
    chain postrouting {
        type nat hook postrouting priority srcnat;
        oifname "wan" masquerade
    }
    chain portal {}
    chain portal_filter {}
    chain port_forwards {}
    chain miniupnpd {}
    chain prerouting_miniupnpd {}
    chain postrouting_miniupnpd {}
}
"""
_MINIUPNPD_CHAINS: Final = ("miniupnpd", "prerouting_miniupnpd", "postrouting_miniupnpd")
_MINIUPNPD_CONFIG: Final = """\
ext_ifname=wan
listening_ip=eth0
enable_upnp={upnp}
enable_natpmp={pcp}
secure_mode=yes
ipv6_disable=yes
uuid=7c0ffee0-0000-4000-8000-000000000001
upnp_table_name=filter
upnp_nat_table_name=filter
"""
_PORTAL_PORT: Final = 8080


class Router(Machine):
    """A machine with the interfaces ``eth0`` (inside) and ``wan``. See `Internet.add_router`."""

    def __init__(self, name: str, home: Path, switch: Machine) -> None:
        programs.require("nft")
        super().__init__(name, home, switch)
        self._miniupnpd: int | None = None
        self._portal: Decoy | None = None
        self.write("rules.nft", _RULES)
        self.run("echo 1 > /proc/sys/net/ipv4/ip_forward; nft -f rules.nft")

    def forward_port(self, port: int, address: str) -> None:
        """Forward a TCP port to the same port of a host inside, as a user would configure it."""
        self._nft(f"add rule inet filter port_forwards tcp dport {port} dnat ip to {address}")

    def start_port_mapping(self, *, upnp: bool = True, pcp: bool = True, config: str = "") -> None:
        """Start or restart miniupnpd, without mappings.

        ``pcp`` includes NAT-PMP. ``config`` has further lines for miniupnpd.conf.
        """
        programs.require("miniupnpd")
        self.stop_port_mapping()
        words = {True: "yes", False: "no"}
        text = _MINIUPNPD_CONFIG.format(upnp=words[upnp], pcp=words[pcp])
        self.write("miniupnpd.conf", f"{text}{config}\n")
        self.write(".logs/miniupnpd", "")
        command = "rm -f /run/miniupnpd.pid; exec miniupnpd -d -f miniupnpd.conf"
        self._miniupnpd = self.start(command, "miniupnpd")
        ready = "Listening for NAT-PMP" if pcp else "HTTP listening"
        self.wait_until(lambda: ready in self.log("miniupnpd"))

    def stop_port_mapping(self) -> None:
        """Stop miniupnpd and discard its mappings, as a power failure does."""
        if self._miniupnpd is not None:
            self.kill(self._miniupnpd)
            self._miniupnpd = None
        self._nft(*(f"flush chain inet filter {chain}" for chain in _MINIUPNPD_CHAINS))

    def mappings(self) -> list[tuple[int, str]]:
        """Return the external port and the internal ``address:port`` of each mapping."""
        rules = self._nft("list chain inet filter prerouting_miniupnpd")
        found = re.findall(r"dport (\d+) .*dnat ip to (\S+)", rules)
        assert len(found) == rules.count("dnat"), rules
        return [(int(port), target) for port, target in found]

    def start_captive_portal(self) -> Decoy:
        """Redirect new outgoing TCP connections to a login page, and drop all other traffic."""
        self._portal = self._portal or Decoy(self, _PORTAL_PORT)
        redirect = f"meta l4proto tcp redirect to :{_PORTAL_PORT}"
        self._nft(
            f'add rule inet filter portal iifname "eth0" {redirect}',
            "add rule inet filter portal_filter drop",
        )
        return self._portal

    def stop_captive_portal(self) -> None:
        """Let traffic pass, as after the user has logged in."""
        self._nft("flush chain inet filter portal", "flush chain inet filter portal_filter")

    def _nft(self, *commands: str) -> str:
        return self.run(f"nft -n '{'; '.join(commands)}'").stdout
