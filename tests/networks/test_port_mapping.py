"""A node maps a port on miniupnpd, under the restrictions of its systemd units."""

import json
import shlex
import sys
from pathlib import Path

from tests.support.networks.internet import GATEWAY, HOME_PUBLIC, RENTED, Internet
from tests.support.networks.router import Router
from tests.support.processes import systemd_sandbox

ROOT = Path(__file__).parents[2]
USER_UNIT = ROOT / "aeorsync/system/linux/aeorsync-node.service"
SYSTEM_UNIT = ROOT / "systemd/aeorsync.service"
NAS = "192.168.1.10"
URL = f"https://{HOME_PUBLIC}:6830"


class Nas:
    """A machine at home that runs a node."""

    def __init__(self, internet: Internet, unit: Path = USER_UNIT, address: str = NAS) -> None:
        self.machine = internet.add_machine(f"nas{address.rpartition('.')[2]}", "home", address)
        self._unit = unit
        self._job: int | None = None
        self.restart("--tls auto")
        startup = json.loads(self.machine.read("state/startup"))
        options = f"--fingerprint {startup['fingerprint']} --key {startup['root_key']}"
        self.machine.run(f"aeorsync login https://localhost:6830 {options}")
        self.machine.environment["AEORSYNC_KEY"] = startup["root_key"]

    def restart(self, flags: str) -> None:
        """Kill the node if it runs, and start it."""
        if self._job is not None:
            self.machine.kill(self._job)
        state = self.machine.write("state/startup", "").parent
        sandbox = [sys.executable, "-I", systemd_sandbox.__file__, str(self._unit), str(state)]
        start = [sys.executable, "-m", "aeorsync", "start", "--log-format", "json"]
        command = f"exec unshare --mount {shlex.join(sandbox + start)} {flags} > state/startup"
        self._job = self.machine.start(command, "node")
        self.machine.wait_until(lambda: self.machine.read("state/startup").endswith("\n"))

    def map(self, switch: str, code: int = 0) -> dict[str, object]:
        return self.machine.aeorsync(f"addresses map {switch}", code=code)

    def mapped_urls(self) -> list[str]:
        items = self.machine.aeorsync("addresses list")["items"]
        return [item["url"] for item in items if item["source"] == "mapping"]


def serve_only(router: Router, protocol: str) -> None:
    """Restart miniupnpd with one protocol. It has a single setting for PCP and NAT-PMP."""
    router.start_port_mapping(upnp=protocol == "upnp", pcp=protocol != "upnp")
    other_version = {"pcp": 0, "nat-pmp": 2}.get(protocol)
    drop_input(router, "" if other_version is None else f"udp dport 5351 @th,64,8 {other_version}")


def drop_input(router: Router, match: str) -> None:
    """Make the router drop the packets that match, instead of those that it dropped before."""
    router.write(
        "input.nft",
        "add table inet input\nflush table inet input\n"
        "add chain inet input input { type filter hook input priority filter; }\n"
        + (f"add rule inet input input {match} drop\n" if match else ""),
    )
    router.run("nft -f input.nft")


def test_each_protocol_opens_and_closes_the_port(internet: Internet) -> None:
    nas, router = Nas(internet), internet.home_router
    visitor = internet.add_machine("rented", "provider", RENTED)
    for protocol in ("pcp", "nat-pmp", "upnp"):
        serve_only(router, protocol)
        for _ in ("create", "renew"):
            status = nas.map("on")
            assert (status["state"], status["url"], status["protocol"]) == (
                "mapped",
                URL,
                protocol,
            )
            assert router.mappings() == [(6830, f"{NAS}:6830")]
        assert nas.mapped_urls() == [URL]
        assert visitor.reaches(URL)
        assert nas.map("off")["state"] == "off"
        assert router.mappings() == []
    assert nas.mapped_urls() == []


def test_on_reports_a_missing_router_a_refusal_and_carrier_nat(internet: Internet) -> None:
    nas, router = Nas(internet), internet.home_router
    status = nas.map("on", code=1)
    assert (status["state"], status["gateway"]) == ("no-router", GATEWAY)
    router.start_port_mapping(pcp=False, config="deny 0-65535 0.0.0.0/0 0-65535")
    assert nas.map("on", code=1)["state"] == "refused"
    internet.put_home_behind_carrier_nat()
    for upnp in (True, False):
        router.start_port_mapping(upnp=upnp, pcp=not upnp)
        assert nas.map("on", code=1)["state"] == "not-public"
    assert (router.mappings(), nas.mapped_urls()) == ([], [])

    nas.machine.environment["COLUMNS"] = "80"
    shown = nas.machine.run("aeorsync addresses map", code=1).stdout
    assert shown.startswith("state   not-public\n")
    assert max(map(len, shown.splitlines())) <= 80


def test_off_succeeds_after_the_router_has_forgotten_the_mapping(internet: Internet) -> None:
    nas, router = Nas(internet), internet.home_router
    for protocol in ("pcp", "nat-pmp", "upnp"):
        serve_only(router, protocol)
        nas.map("on")
        serve_only(router, protocol)
        assert nas.map("off")["reason"] is None


def test_the_system_unit_finds_a_upnp_router_that_responds_only_to_multicast(
    internet: Internet,
) -> None:
    nas, router = Nas(internet, SYSTEM_UNIT), internet.home_router
    serve_only(router, "upnp")
    drop_input(router, f"ip daddr {GATEWAY} udp dport 1900")
    assert nas.map("on")["url"] == URL


def test_two_nodes_behind_one_router_keep_their_own_ports(internet: Internet) -> None:
    first, second = Nas(internet), Nas(internet, address="192.168.1.11")
    for protocol, order in (
        ("upnp", (first, second)),
        ("pcp", (second, first)),
    ):
        serve_only(internet.home_router, protocol)
        urls = {nas: nas.map("on")["url"] for nas in order}
        assert urls == {first: URL, second: f"https://{HOME_PUBLIC}:6831"}


def test_a_node_with_a_new_address_waits_for_its_external_port(internet: Internet) -> None:
    nas, router = Nas(internet), internet.home_router
    for protocol, address in (("pcp", "192.168.1.55"), ("upnp", "192.168.1.56")):
        serve_only(router, protocol)
        nas.map("on")
        before = router.mappings()
        internet.move(nas.machine, "home", address)
        assert "earlier address" in nas.map("on", code=1)["reason"]
        assert router.mappings() == before
        serve_only(router, protocol)  # the earlier lease is gone
        assert nas.map("on")["url"] == URL
        assert router.mappings() == [(6830, f"{address}:6830")]


def test_the_mapping_survives_a_restart_but_not_one_without_tls(internet: Internet) -> None:
    nas, router = Nas(internet), internet.home_router
    serve_only(router, "pcp")
    nas.map("on")
    serve_only(router, "pcp")
    nas.restart("--tls auto")
    assert nas.mapped_urls() == [URL]
    nas.machine.wait_until(router.mappings)

    nas.restart("")
    nas.machine.wait_until(lambda: not router.mappings())
    refusal = nas.machine.run("aeorsync addresses map on --url http://localhost:6830", code=1)
    assert "--tls auto" in refusal.stderr
    assert router.mappings() == []
