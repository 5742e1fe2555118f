"""Port mapping against a fake router on loopback. `tests/networks` uses a real one."""

import asyncio
import contextlib
import subprocess
import sys
from collections.abc import AsyncIterator
from ipaddress import IPv4Address

import pytest
from msgspec.structs import replace
from structlog.testing import capture_logs

from aeorsync.config import settings as config
from aeorsync.errors import ConflictError
from aeorsync.node.server import port_mapper
from aeorsync.node.server.port_mapper import PortMapper
from aeorsync.remote.routers.base import Gateway, NoRouterError
from aeorsync.remote.routers.upnp_services import MAX_REQUESTS, MAX_RESPONSE_SIZE
from aeorsync.wire.port_mapping import PortMappingStatus
from tests.support.loopback.fake_router import (
    LOOPBACK,
    PROTOCOLS,
    SERVICE,
    Entry,
    FakeRouter,
    description,
    http_response,
    running_router,
)

ANY_HOST = "0.0.0.0"  # noqa: S104  # nothing listens
SETTINGS = config.load({"tls": "auto", "host": ANY_HOST, "data": "/unused"}, {})
UNSAFE_SETTINGS = {
    "--tls auto": replace(SETTINGS, tls=False),
    "--auth self": replace(SETTINGS, auth=config.AuthMode.DISABLED),
    "--host 0.0.0.0": replace(SETTINGS, host="127.0.0.1"),
}
URL = "https://11.0.0.2:6830"
OFF = PortMappingStatus(enabled=False, state="off")
NEIGHBOUR = Entry("127.0.0.9", 80, 3600)
each_protocol = pytest.mark.parametrize("protocol", PROTOCOLS)


class Home:
    """A router, and the parts of a node that its port mapper uses: a store and a clock."""

    def __init__(self, router: FakeRouter) -> None:
        self.router = router
        self.local_address = LOOPBACK
        self.records: dict[tuple[str, str], bytes] = {}
        self.write_count = 0
        self.now_s = 0.0
        self.published: str | None = None
        self.mapper: PortMapper

    async def start_node(self, settings=SETTINGS, port=6830) -> None:
        self.published = None
        self.mapper = PortMapper(settings, port, self, self.publish, self, locate=self.locate)
        await self.mapper.load()

    async def turn_on(self) -> PortMappingStatus:
        return await self.mapper.set_enabled(enabled=True)

    async def turn_off(self) -> PortMappingStatus:
        return await self.mapper.set_enabled(enabled=False)

    async def after_a_minute(self) -> PortMappingStatus:
        self.now_s += 60
        await self.mapper.refresh()
        return self.mapper.status

    def locate(self, _host: str) -> Gateway:
        return self.router.gateway(self.local_address)

    def publish(self, url: str | None) -> None:
        self.published = url

    def monotonic(self) -> float:
        return self.now_s

    def get_record(self, space: str, name: str) -> bytes | None:
        return self.records.get((space, name))

    def set_record(self, space: str, name: str, value: bytes) -> None:
        self.records[space, name] = value
        self.write_count += 1


@contextlib.asynccontextmanager
async def home_with(*protocols: str, **options) -> AsyncIterator[Home]:
    async with running_router(protocols=set(protocols), **options) as router:
        home = Home(router)
        await home.start_node()
        yield home


async def test_port_mapping_is_off_by_default_and_sends_nothing() -> None:
    async with home_with(*PROTOCOLS) as home:
        assert await home.after_a_minute() == OFF
        assert await home.turn_off() == OFF
        assert (home.router.datagram_count, home.write_count, home.published) == (0, 0, None)


@each_protocol
async def test_on_leases_a_port_for_an_hour_and_off_removes_it(protocol) -> None:
    async with home_with(protocol) as home:
        status = await home.turn_on()
        assert (status.state, status.url, status.protocol) == ("mapped", URL, protocol)
        assert home.published == URL
        entry = home.router.table[6830]
        assert (entry.client, entry.port, entry.lifetime_s) == ("127.0.0.1", 6830, 3600)
        assert await home.turn_off() == OFF
        assert (home.router.table, home.published) == ({}, None)


@pytest.mark.parametrize("first", range(3))
async def test_protocols_are_tried_in_the_order_pcp_nat_pmp_upnp(first) -> None:
    async with home_with(*PROTOCOLS[first:]) as home:
        await home.turn_on()
        assert home.router.mapping_requests == [PROTOCOLS[first]]


@each_protocol
async def test_the_external_port_and_nonce_are_reused_after_restarts(protocol) -> None:
    async with home_with(protocol, table={6830: NEIGHBOUR}) as home:
        url = (await home.turn_on()).url
        assert url == "https://11.0.0.2:6831"
        entry = home.router.table[6831]
        await home.start_node()
        assert (home.mapper.status.state, home.published) == ("pending", url)
        assert (await home.after_a_minute()).url == url
        assert home.router.table == {6830: NEIGHBOUR, 6831: entry}
        home.router.table.clear()  # the router restarts
        assert (await home.after_a_minute()).url == url
        await home.turn_off()
        await home.turn_on()
        assert home.router.table == {6831: entry}


async def test_a_router_that_restarts_with_another_protocol_gets_the_same_port() -> None:
    async with home_with("pcp", table={6830: NEIGHBOUR}) as home:
        url = (await home.turn_on()).url
        home.router.protocols, home.router.table = {"upnp"}, {}
        status = await home.after_a_minute()
        assert (status.url, status.protocol) == (url, "upnp")


async def test_a_renewal_uses_the_protocol_of_the_lease_and_writes_nothing() -> None:
    async with home_with("upnp") as home:
        await home.turn_on()
        home.router.protocols, write_count = set(PROTOCOLS), home.write_count
        await home.after_a_minute()
        assert (home.router.mapping_requests, home.write_count) == (["upnp"] * 2, write_count)


@pytest.mark.parametrize(("lifetime_s", "interval_s"), [(3600, 60), (40, 20), (1, 5)])
async def test_a_lease_is_renewed_every_minute_or_sooner_if_short(lifetime_s, interval_s) -> None:
    async with home_with("pcp", max_lifetime_s=lifetime_s) as home:
        await home.turn_on()
        assert home.mapper.renewal_interval_s == interval_s


async def test_the_background_loop_keeps_trying_after_a_refusal(monkeypatch) -> None:
    monkeypatch.setattr(port_mapper, "RENEWAL_INTERVAL_S", 0.01)
    async with home_with("pcp", refuses=True) as home:
        is_mapped = asyncio.Event()
        home.publish = lambda url: is_mapped.set() if url else None
        await home.start_node()
        loop = asyncio.create_task(home.mapper.run())
        assert (await home.turn_on()).state == "refused"
        home.router.refuses = False
        await is_mapped.wait()
        loop.cancel()
        await asyncio.wait([loop])
        assert list(home.router.table) == [6830]


@each_protocol
async def test_a_new_public_address_is_published(protocol) -> None:
    async with home_with(protocol) as home:
        await home.turn_on()
        home.router.external_address = "11.0.0.7"
        await home.after_a_minute()
        assert home.published == "https://11.0.0.7:6830"
        home.router.external_address = "100.64.0.2"
        assert (await home.after_a_minute()).state == "not-public"
        assert home.published is None


@each_protocol
@pytest.mark.parametrize(
    "address",
    [
        "",
        ANY_HOST,
        "192.168.0.2",
        "10.1.1.1",
        "100.64.0.2",
        "100.127.9.9",
        "127.0.0.1",
        "224.0.0.1",
    ],
)
async def test_an_address_that_is_not_public_is_never_published(protocol, address) -> None:
    async with home_with(protocol, external_address=address) as home:
        status = await home.turn_on()
        assert (status.enabled, status.state, status.url) == (True, "not-public", None)
        assert "aeorsync addresses add" in status.advice
        assert (home.router.table, home.published) == ({}, None)


async def test_the_external_address_is_checked_before_a_port_is_requested() -> None:
    async with home_with(*PROTOCOLS, external_address="100.64.0.2") as home:
        assert "100.64.0.2" in (await home.turn_on()).reason
        assert home.router.mapping_requests == []


@each_protocol
async def test_a_refusal_names_the_protocol_and_the_port_to_forward(protocol) -> None:
    async with home_with(protocol, refuses=True) as home:
        status = await home.turn_on()
        assert (status.state, status.protocol, home.published) == ("refused", protocol, None)
        assert "TCP port 6830" in status.advice


async def test_a_silent_gateway_is_reported_as_no_router() -> None:
    async with home_with(*PROTOCOLS, is_silent=True) as home:
        status = await home.turn_on()
        assert (status.state, status.gateway, status.protocol) == ("no-router", "127.0.0.1", None)
        home.router.is_silent = False
        assert (await home.after_a_minute()).url == URL


def test_a_machine_without_a_default_route_has_no_router(monkeypatch) -> None:
    monkeypatch.setattr(port_mapper.network, "find_default_gateway", lambda: None)
    with pytest.raises(NoRouterError, match="no default IPv4 gateway"):
        port_mapper.locate_gateway(ANY_HOST)


@pytest.mark.parametrize(
    ("host", "local"), [(ANY_HOST, "127.0.0.1"), ("::", "127.0.0.1"), ("127.0.0.5", "127.0.0.5")]
)
def test_the_mapping_leads_to_an_address_that_the_node_listens_on(
    monkeypatch, host, local
) -> None:
    monkeypatch.setattr(port_mapper.network, "find_default_gateway", lambda: LOOPBACK)
    assert port_mapper.locate_gateway(host) == Gateway(LOOPBACK, IPv4Address(local))


async def test_the_url_outlasts_a_silent_router_until_the_lease_expires() -> None:
    async with home_with("pcp") as home:
        await home.turn_on()
        home.router.is_silent = True
        assert ((await home.after_a_minute()).state, home.published) == ("no-router", URL)
        home.now_s += 7200
        await home.after_a_minute()
        assert home.published is None


@pytest.mark.parametrize("error", [725, 402])
async def test_a_refused_upnp_lease_leads_to_a_permanent_one(error: int) -> None:
    async with home_with("upnp", only_permanent_leases=True, lease_error=error) as home:
        assert (await home.turn_on()).url == URL
        assert home.router.table[6830].lifetime_s == 0
        home.now_s += 7200
        assert await home.turn_off() == OFF
        assert home.router.table == {}


async def test_a_upnp_router_that_calls_a_renewal_a_conflict_gets_no_second_mapping() -> None:
    async with home_with("upnp", renewal_conflicts=True) as home:
        await home.turn_on()
        assert (await home.after_a_minute()).url == URL
        assert list(home.router.table) == [6830]


async def test_upnp_tries_only_a_few_ports() -> None:
    async with home_with("upnp", table=dict.fromkeys(range(6830, 6838), NEIGHBOUR)) as home:
        assert (await home.turn_on()).state == "refused"


@each_protocol
async def test_off_leaves_the_mapping_of_another_machine(protocol) -> None:
    async with home_with(protocol) as home:
        await home.turn_on()
        home.router.table[6830] = NEIGHBOUR
        assert await home.turn_off() == OFF
        assert home.router.table == {6830: NEIGHBOUR}


@each_protocol
async def test_off_reports_a_mapping_that_remains_and_removes_it_later(protocol) -> None:
    async with home_with(protocol) as home:
        await home.turn_on()
        home.router.is_silent = True
        status = await home.turn_off()
        assert (status.enabled, status.state, home.published) == (False, "off", None)
        assert "Port 6830 may still be open" in status.reason
        home.router.is_silent = False
        await home.start_node()
        assert await home.after_a_minute() == OFF
        assert home.router.table == {}


@each_protocol
async def test_off_removes_a_mapping_that_was_granted_just_before_a_crash(protocol) -> None:
    async with home_with(protocol, refuses=True) as home:
        await home.turn_on()
        before_the_grant, home.router.refuses = dict(home.records), False
        assert (await home.after_a_minute()).state == "mapped"
        home.records = before_the_grant
        await home.start_node()
        assert await home.turn_off() == OFF
        assert home.router.table == {}


async def test_a_former_gateway_is_not_contacted() -> None:
    async with home_with("pcp") as home:
        await home.turn_on()
        count = home.router.datagram_count
        home.locate = lambda _: Gateway(IPv4Address("127.0.0.2"), LOOPBACK, ssdp_group=None)
        await home.start_node()
        assert "no longer the default gateway" in (await home.turn_off()).reason
        assert home.router.datagram_count == count


@each_protocol
async def test_a_node_with_a_new_port_or_address_keeps_its_external_port(protocol) -> None:
    async with home_with(protocol) as home:
        await home.turn_on()
        home.local_address = IPv4Address("127.0.0.5")
        await home.start_node(port=7000)
        assert (await home.after_a_minute()).url == URL
        assert [(one.client, one.port) for one in home.router.table.values()] == [
            ("127.0.0.5", 7000)
        ]


@each_protocol
@pytest.mark.parametrize("is_released", [True, False])
async def test_a_port_held_by_the_nodes_earlier_address_is_awaited(
    monkeypatch, protocol, is_released
) -> None:
    monkeypatch.setattr(port_mapper, "is_own_address", lambda _: False)
    async with home_with(protocol, deletes_only_for_owner=True) as home:
        await home.turn_on()
        home.local_address = IPv4Address("127.0.0.5")
        status = await home.after_a_minute()
        assert (status.state, home.published, list(home.router.table)) == ("refused", URL, [6830])
        assert "earlier address" in status.reason
        if is_released:
            home.router.table.clear()
            assert (await home.after_a_minute()).url == URL
        else:
            home.now_s += 7200
            assert (await home.after_a_minute()).url == "https://11.0.0.2:6831"


@pytest.mark.parametrize("remedy", UNSAFE_SETTINGS)
async def test_on_is_refused_without_tls_auto_or_auth_or_on_loopback(remedy) -> None:
    async with home_with(*PROTOCOLS) as home:
        await home.start_node(UNSAFE_SETTINGS[remedy])
        with pytest.raises(ConflictError, match=remedy):
            await home.turn_on()
        assert remedy in home.mapper.status.unavailable
        assert (home.router.datagram_count, home.write_count) == (0, 0)


@pytest.mark.parametrize("remedy", UNSAFE_SETTINGS)
async def test_a_node_that_restarts_with_unsafe_settings_closes_its_port(remedy) -> None:
    async with home_with("pcp") as home:
        await home.turn_on()
        await home.start_node(UNSAFE_SETTINGS[remedy])
        assert home.published is None
        status = await home.after_a_minute()
        assert (status.enabled, status.state, home.router.table) == (True, "refused", {})
        assert remedy in status.reason
        await home.start_node()
        assert (await home.after_a_minute()).url == URL


@each_protocol
async def test_malformed_datagrams_are_ignored_with_a_log_line(protocol) -> None:
    def garble(response: bytes) -> list[bytes]:
        return [b"\xff", b"\x07" * 60, b"\x07" * 5000, response]

    async with home_with(protocol, garble=garble) as home:
        with capture_logs() as logged:
            assert (await home.turn_on()).url == URL
        ignored = [line for line in logged if line["event"] == "router response ignored"]
        assert 0 < len(ignored) <= home.router.datagram_count


async def test_a_upnp_location_on_another_host_is_ignored() -> None:
    def garble(response: bytes) -> list[bytes]:
        return [response.replace(b"127.0.0.1", b"127.0.0.2"), response]

    async with home_with("upnp", garble=garble) as home:
        with capture_logs() as logged:
            assert (await home.turn_on()).url == URL
        assert any("the location" in str(line.get("reason")) for line in logged)


@pytest.mark.parametrize("link", ["redirect", "scpd", "control"])
async def test_upnp_documents_cannot_send_the_node_to_another_host(link) -> None:
    async with running_router() as other, home_with("upnp") as home:
        elsewhere = f"http://localhost:{other.http_port}"  # not the gateway's literal address
        home.router.pages["/root.xml"] = {
            "redirect": http_response("", 302, f"Location: {elsewhere}/root.xml"),
            "scpd": http_response(description([SERVICE], scpd=f"{elsewhere}/service.xml")),
            "control": http_response(description([SERVICE], control=f"{elsewhere}/control")),
        }[link]
        assert (await home.turn_on()).url is None
        assert other.http_paths == []


async def test_upnp_requests_use_no_proxy(monkeypatch) -> None:
    async with running_router() as proxy, home_with("upnp") as home:
        monkeypatch.setenv("http_proxy", f"http://127.0.0.1:{proxy.http_port}")
        monkeypatch.setenv("no_proxy", "")
        assert (await home.turn_on()).url == URL
        assert proxy.http_paths == []


MALFORMED_PAGES = {
    "not HTTP": b"\0\1\2\r\n\r\n",
    "not XML": http_response("<root"),
    "too large": http_response(description([SERVICE]) + " " * MAX_RESPONSE_SIZE),
    "entities": http_response('<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>'),
    "another document": http_response("<html/>"),
}


@pytest.mark.parametrize("path", ["/root.xml", "/control"])
@pytest.mark.parametrize("kind", MALFORMED_PAGES)
async def test_malformed_upnp_documents_are_ignored_with_a_log_line(kind, path) -> None:
    async with home_with("upnp", pages={path: MALFORMED_PAGES[kind]}) as home:
        with capture_logs() as logged:
            assert (await home.turn_on()).state == "no-router"
        assert "router response ignored" in [line["event"] for line in logged]


async def test_a_upnp_description_causes_a_bounded_number_of_requests() -> None:
    pages = {"/root.xml": http_response(description([SERVICE] * 200))}
    async with home_with("upnp", pages=pages) as home:
        assert (await home.turn_on()).state == "no-router"
        assert len(home.router.http_paths) == MAX_REQUESTS


def test_the_upnp_library_is_imported_only_when_needed() -> None:
    code = (
        "import sys, aeorsync.node.server.port_mapper;sys.exit('async_upnp_client' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
