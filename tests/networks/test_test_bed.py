"""The test bed behaves as the other tests in this folder assume."""

import os
import shlex
import socket
import struct
from pathlib import Path

from tests.support.networks.decoy import Decoy
from tests.support.networks.internet import CARRIER_PUBLIC, GATEWAY, HOME_PUBLIC, RENTED, Internet

NAS = "192.168.1.10"


def test_ordinary_tests_neither_announce_nor_discover_nodes() -> None:
    assert os.environ["AEORSYNC_ANNOUNCE"] == os.environ["AEORSYNC_DISCOVERY"] == "off"


def test_a_machine_has_no_route_out_and_leaves_nothing_behind(internet: Internet) -> None:
    interfaces = socket.if_nameindex()
    rented = internet.add_machine("rented", "provider", RENTED)
    assert rented.run("ip route show default; ip -6 route show default").stdout == ""
    rented.run("touch /etc/made-by-a-test")
    assert rented.read("/etc/made-by-a-test") == ""
    assert not Path("/etc/made-by-a-test").exists()
    assert socket.if_nameindex() == interfaces

    marker = str(rented.home)
    rented.start(f"echo started; exec -a {shlex.quote(marker)} sleep 1000", "sleep")
    rented.wait_until(lambda: is_running(marker))
    rented.power_off()
    assert not is_running(marker)


def is_running(name: str) -> bool:
    def program(file: Path) -> bytes:
        try:
            return file.read_bytes().partition(b"\0")[0]
        except OSError:
            return b""

    return name.encode() in map(program, Path("/proc").glob("[0-9]*/cmdline"))


def test_a_router_maps_ports_on_request_and_does_not_loop_back(internet: Internet) -> None:
    nas = internet.add_machine("nas", "home", NAS)
    laptop = internet.add_machine("laptop", "cafe", "192.168.1.20")
    server, outside = Decoy(nas), f"https://{HOME_PUBLIC}:7000"
    internet.home_router.start_port_mapping()
    assert not laptop.reaches(outside)

    with nas.entered(), socket.socket(type=socket.SOCK_DGRAM) as nat_pmp:
        nat_pmp.settimeout(30)
        nat_pmp.sendto(struct.pack("!BBxxHHI", 0, 2, 6830, 7000, 3600), (GATEWAY, 5351))
        nat_pmp.recv(16)
    assert internet.home_router.mappings() == [(7000, f"{NAS}:6830")]
    assert laptop.reaches(outside)
    assert len(server.requests) == 1

    internet.move(laptop, "home", "192.168.1.20")
    assert not laptop.reaches(outside)
    internet.home_router.start_port_mapping(pcp=False)
    assert internet.home_router.mappings() == []


def test_a_captive_portal_intercepts_connections_until_the_login(internet: Internet) -> None:
    laptop = internet.add_machine("laptop", "cafe", "192.168.1.20")
    server = Decoy(internet.add_machine("rented", "provider", RENTED))
    portal = internet.cafe_router.start_captive_portal()
    assert laptop.reaches(f"http://{RENTED}:6830")
    assert (len(portal.requests), server.connection_count) == (1, 0)

    internet.cafe_router.stop_captive_portal()
    assert laptop.reaches(f"https://{RENTED}:6830")
    assert (len(portal.requests), len(server.requests)) == (1, 1)


def test_the_carrier_lets_connections_out_but_not_in(internet: Internet) -> None:
    nas = internet.add_machine("nas", "home", NAS)
    rented = internet.add_machine("rented", "provider", RENTED)
    Decoy(nas), Decoy(rented)
    internet.home_router.forward_port(6830, NAS)
    assert rented.reaches(f"https://{HOME_PUBLIC}:6830")

    internet.put_home_behind_carrier_nat()
    assert nas.reaches(f"https://{RENTED}:6830")
    assert not rented.reaches(f"https://{CARRIER_PUBLIC}:6830")
