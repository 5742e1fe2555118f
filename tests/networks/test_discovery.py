"""A node publishes and announces its interface addresses, and clients discover it."""

import asyncio
import errno
import json
import logging
import socket
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import ifaddr
import pytest
from zeroconf import IPVersion, ServiceInfo
from zeroconf.asyncio import AsyncZeroconf

from aeorsync.remote.discovery import MAX_RESULTS, SERVICE_TYPE, discover_nodes
from tests.support.networks import programs
from tests.support.networks.internet import Internet
from tests.support.networks.machine import Machine

FIRST, SECOND, LAPTOP = "192.168.1.10", "192.168.1.55", "192.168.1.20"
FINGERPRINT = "0a" * 32
PATIENT_S = 30.0
"""A timeout for queries that are answered. They return soon after the answer."""


def start_node(machine: Machine, flags: str = "") -> str:
    """Start a node, log in to it, and return the fingerprint of its CA."""
    machine.start(f"aeorsync start --tls auto -D data --log-format json {flags} > ready", "node")
    machine.wait_until(lambda: (machine.read("ready") or "").endswith("\n"))
    ready = json.loads(machine.read("ready") or "")
    machine.write("key", ready["root_key"])
    machine.run(f"aeorsync login {ready['url']} --fingerprint {ready['fingerprint']} < key")
    return str(ready["fingerprint"])


def discover(machine: Machine, fingerprint: str, timeout_s: float = PATIENT_S) -> list[str]:
    with machine.entered():
        return asyncio.run(discover_nodes(fingerprint, timeout_s))


def published(machine: Machine) -> list[str]:
    return [one["url"] for one in machine.aeorsync("addresses list")["items"]]


def test_a_node_is_published_and_discovered_at_its_new_address(internet: Internet) -> None:
    nas = internet.add_machine("nas", "home", FIRST)
    laptop = internet.add_machine("laptop", "home", LAPTOP)
    fingerprint = start_node(nas)
    assert published(nas) == discover(laptop, fingerprint) == [f"https://{FIRST}:6830"]
    assert discover(laptop, FINGERPRINT, 1.0) == []

    internet.move(nas, "home", SECOND)
    nas.wait_until(lambda: published(nas) == [f"https://{SECOND}:6830"])
    assert discover(laptop, fingerprint) == [f"https://{SECOND}:6830"]


def test_a_device_finds_a_node_that_has_moved_and_rotated_its_key(internet: Internet) -> None:
    nas = internet.add_machine("nas", "home", FIRST)
    laptop = internet.add_machine("laptop", "home", LAPTOP)
    fingerprint = start_node(nas)
    nas.run("echo a > a; aeorsync put a /notes/a")
    laptop.write("key", nas.aeorsync("keys create laptop --read /notes")["key"])
    laptop.run(f"aeorsync login https://{FIRST}:6830 --fingerprint {fingerprint} < key")

    nas.run("aeorsync key rotate -D data --yes")
    internet.move(nas, "home", SECOND)
    laptop.wait_until(lambda: laptop.run("aeorsync ls /notes", code=None).returncode == 0)


def test_other_nodes_list_a_changed_address_and_an_ipv6_one(internet: Internet) -> None:
    nas = internet.add_machine("nas", "home", FIRST)
    attic = internet.add_machine("attic", "home", LAPTOP)
    fingerprint = start_node(nas)
    joining = f"--join https://{FIRST}:6830 --join-token {nas.read('key')}"
    attic.start(
        f"aeorsync start --tls auto -D data --host :: {joining} --fingerprint {fingerprint}",
        "node",
    )
    own, other = f"https://{FIRST}:6830", f"https://{LAPTOP}:6830"
    nas.wait_until(lambda: published(nas) == [own, other])
    attic.ip("address add fd00::20/64 dev eth0 nodad")
    nas.wait_until(lambda: published(nas) == [own, other, "https://[fd00::20]:6830"])
    attic.ip("address del fd00::20/64 dev eth0")
    nas.wait_until(lambda: published(nas) == [own, other])


def test_a_node_with_announce_off_is_not_discovered(internet: Internet) -> None:
    nas = internet.add_machine("nas", "home", FIRST)
    laptop = internet.add_machine("laptop", "home", LAPTOP)
    fingerprint = start_node(nas, "--announce off")
    assert published(nas) == [f"https://{FIRST}:6830"]
    assert discover(laptop, fingerprint, 2.0) == []


def test_invitations_and_links_name_the_lan_address_on_which_the_node_listens(
    internet: Internet,
) -> None:
    nas = internet.add_machine("nas", "provider", "11.0.0.9")
    nas.ip("address flush dev eth0")
    for name, address in ("docker0", "172.17.0.1"), ("wg0", "10.8.0.2"), ("eth2", "10.9.0.2"):
        nas.ip(
            f"link add {name} type veth peer name p{name}",
            f"address add {address}/24 dev {name}",
            *([] if name == "eth2" else [f"link set {name} up", f"link set p{name} up"]),
        )
    nas.connect("home", FIRST, interface="eth1")
    nas.ip("address add fd00::10/64 dev eth1 nodad", "address add 169.254.0.7/16 dev eth1")
    internet.set_dns_name("nas.local", "fd00::10")  # the node listens only on IPv4
    start_node(nas)
    assert published(nas) == [f"https://{FIRST}:6830", "https://10.8.0.2:6830"]

    nas.run("echo a > a; aeorsync put a /notes/a")
    assert nas.aeorsync("invite /notes")["url"] == f"https://{FIRST}:6830"
    link = nas.aeorsync("share /notes/a")["url"]
    assert link.startswith(f"https://{FIRST}:6830/s/")
    assert internet.add_machine("laptop", "home", LAPTOP).http_status(link) == 200
    internet.set_dns_name("nas.local", FIRST)
    assert nas.aeorsync("invite /notes")["url"] == "https://nas.local:6830"


def test_discovery_without_a_network_finds_nothing(internet: Internet) -> None:
    laptop = internet.add_machine("laptop", "home", LAPTOP)
    laptop.disconnect()
    assert discover(laptop, FINGERPRINT, 0.5) == []


def discover_among(
    internet: Internet, services: list[dict[str, Any]], laptop_setup: str = "true"
) -> list[str]:
    """Return what a laptop discovers while another machine announces these services."""
    other = internet.add_machine("other", "home", FIRST)
    laptop = internet.add_machine("laptop", "home", LAPTOP)
    laptop.run(laptop_setup)

    async def announce_and_discover() -> list[str]:
        with other.entered():
            zeroconf = AsyncZeroconf([FIRST], ip_version=IPVersion.V4Only)
            await zeroconf.zeroconf.async_wait_for_start()
        async with zeroconf:
            for number, fields in enumerate(services):
                name = f"s{number}.{SERVICE_TYPE}"
                info = ServiceInfo(SERVICE_TYPE, name, server=f"s{number}.local.", **fields)
                zeroconf.zeroconf.registry.async_add(info)
            with laptop.entered():
                return await discover_nodes(FINGERPRINT, PATIENT_S)

    return asyncio.run(announce_and_discover())


def service(host: str, port: int = 6830, ca: str = FINGERPRINT[:16]) -> dict[str, Any]:
    return {"addresses": [socket.inet_aton(host)], "port": port, "properties": {"ca": ca}}


def firewall(*rules: str) -> str:
    """Return the command for a firewall that admits only replies, and what these rules accept."""
    accepted = "; ".join(f"{rule} accept" for rule in ("ct state established,related", *rules))
    chain = f"chain input {{ type filter hook input priority 0; policy drop; {accepted}; }}"
    return f"echo 'table inet wall {{ {chain}; }}' | {programs.require('nft')} -f -"


@pytest.mark.parametrize("is_service", [False, True])
@pytest.mark.parametrize(
    "setup",
    [
        lambda: firewall("ip daddr 224.0.0.251 udp dport 5353"),
        lambda: firewall(f"ip daddr {LAPTOP} udp sport 5353"),
        lambda: "ip route del default",
        lambda: (
            "ip link add other up type veth peer name peer && ip link set peer up && "
            "ip address add 10.8.0.2/24 dev other && ip route replace default via 10.8.0.1"
        ),
    ],
    ids=["ufw", "only unicast replies", "no default route", "default route elsewhere"],
)
def test_a_node_is_discovered_despite_the_firewall_and_routes_of_a_laptop(
    internet: Internet,
    setup: Callable[[], str],
    monkeypatch: pytest.MonkeyPatch,
    *,
    is_service: bool,
) -> None:
    if is_service:  # its unit forbids the netlink socket that lists the interfaces
        monkeypatch.setattr(
            ifaddr, "get_adapters", Mock(side_effect=OSError(errno.EAFNOSUPPORT, ""))
        )
    assert discover_among(internet, [service(FIRST)], setup()) == [f"https://{FIRST}:6830"]


def test_discovery_returns_at_most_eight_results(internet: Internet) -> None:
    services = [service(f"192.168.1.{100 + number}") for number in range(12)]
    assert len(discover_among(internet, services)) == MAX_RESULTS == 8


def test_malformed_discovery_answers_are_ignored_with_a_log_line(
    internet: Internet, caplog: pytest.LogCaptureFixture
) -> None:
    malformed = [service(SECOND, ca="short"), service(SECOND, port=0), service("127.0.0.1")]
    with caplog.at_level(logging.WARNING, "aeorsync.remote.discovery"):
        assert discover_among(internet, [*malformed, service(FIRST)]) == [f"https://{FIRST}:6830"]
    assert caplog.text.count("ignoring a malformed discovery answer") == len(malformed)
