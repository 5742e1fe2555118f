"""Finds this machine's default IPv4 gateway, without sending a packet. Blocking."""

import re
import socket
import subprocess
import sys
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

# Unlike /proc/net, this path also exists in a systemd unit with ProcSubset=pid.
_LINUX_ROUTES: Final = Path("/proc/self/net/route")
_BSD_COMMAND: Final = ("/sbin/route", "-n", "get", "default")
_UP_AND_GATEWAY_FLAGS: Final = 0x3
_DISCARD_PORT: Final = 9


def find_default_gateway() -> IPv4Address | None:
    """Return the address of the default gateway, or None if there is none."""
    try:
        if sys.platform == "linux":
            return gateway_in_linux_routes(_LINUX_ROUTES.read_text(errors="replace"))
        result = subprocess.run(  # noqa: S603  # a fixed command
            _BSD_COMMAND, capture_output=True, text=True, check=False, timeout=5
        )
        return gateway_in_bsd_route(result.stdout)
    except (OSError, ValueError, subprocess.TimeoutExpired):
        return None


def gateway_in_linux_routes(table: str) -> IPv4Address | None:
    """Return the gateway of the default route with the lowest metric."""
    defaults = []
    for line in table.splitlines()[1:]:
        _, destination, gateway, flags, _, _, metric, mask, *_ = line.split()
        is_usable = int(flags, 16) & _UP_AND_GATEWAY_FLAGS == _UP_AND_GATEWAY_FLAGS
        if is_usable and int(destination, 16) == int(mask, 16) == 0:
            defaults.append((int(metric), IPv4Address(socket.ntohl(int(gateway, 16)))))
    return min(defaults, key=lambda route: route[0])[1] if defaults else None


def gateway_in_bsd_route(output: str) -> IPv4Address | None:
    """Return the gateway in the output of ``route -n get default``, as on macOS."""
    match = re.search(r"^ *gateway: ([0-9.]+)$", output, re.MULTILINE)
    return None if match is None else IPv4Address(match[1])


def source_address_toward(gateway: IPv4Address) -> IPv4Address:
    """Return the address from which this machine reaches ``gateway``. Raises `OSError`."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.connect((str(gateway), _DISCARD_PORT))  # this only chooses a route
        return IPv4Address(probe.getsockname()[0])


def is_own_address(address: IPv4Address) -> bool:
    """Whether this machine can send from ``address``."""
    try:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.bind((str(address), 0))
    except OSError:
        return False
    return True
