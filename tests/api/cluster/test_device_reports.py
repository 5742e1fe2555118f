"""Nodes exchange the reports of sync clients without commits."""

import asyncio
from pathlib import Path
from typing import Any, cast

import msgspec
import pytest
from msgspec.structs import replace

from aeorsync.errors import AeorError, UnavailableError
from aeorsync.node.cluster import device_reports
from aeorsync.node.cluster.safety import exchange
from aeorsync.node.cluster.safety.exchange import DeviceReportExchange, ReportFollower
from aeorsync.remote.connection import Connection
from aeorsync.remote.peer import PeerClient
from aeorsync.wire import limits
from aeorsync.wire.device_reports import MAX_PAGE_REPORTS, REPORT_LIFETIME_S
from aeorsync.wire.peers import HelloEvent, TreeState
from tests.api.api_requests import assert_no_commits
from tests.api.report_requests import hex_id, listed_clients, send_report, shown_states
from tests.support.api.nodes import NodeClient, Start
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import in_background, until

SETTLE_S = 0.1


class Link:
    """A peer connection from one node to another that cannot connect back."""

    def __init__(self, caller: NodeClient, peer: NodeClient) -> None:
        self.caller, self.peer = caller, peer
        self.requests: list[Any] = []
        self.failure: AeorError | bytes | None = None
        self.address = "http://peer"
        node, remote = caller.here.node, PeerClient(cast("Connection", self))
        table = node.member.device_reports
        self._exchange = DeviceReportExchange(table, 2, remote, node.repository, node.wall, tuple)
        self.follower = ReportFollower(node.member.reports, 2, remote, bool, self._exchange)

    async def call(self, method: str, path: str, body: bytes, **_: object) -> bytes:
        self.requests.append(msgspec.json.decode(body))
        if isinstance(self.failure, AeorError):
            raise self.failure
        if self.failure is not None:
            return self.failure
        async with self.peer.here.peer() as client:
            return (await client.request(method, path, content=body)).raise_for_status().content

    def tick(self, wait_ms: float = 0, *, is_poll: bool = True) -> None:
        self.caller.here.wait(wait_ms)
        self.caller.run(self._exchange.exchange_page(is_poll=is_poll))

    def add_report(self, sequence: int) -> None:
        """Add the next report of the caller's only device."""
        node = self.caller.here.node
        [held] = node.member.device_reports.all()
        received = replace(held.received, report=replace(held.report, sequence=sequence))
        node.member.device_reports.add(received, device_reports.Now.read(node.wall), None)

    async def receive_event(self, *, is_connected: bool) -> None:
        self.follower.record_event(HelloEvent(state=TreeState("", "", is_connected)))
        await asyncio.sleep(SETTLE_S)


@pytest.fixture
def link(start: Start, tmp_path: Path) -> Link:
    """Two nodes whose clocks are a day apart."""
    late = FakeClock(1_800_086_400_000)
    return Link(start(tmp_path / "a"), start(tmp_path / "b", wall=late))


def names(call: NodeClient) -> list[str]:
    return [client["name"] for client in listed_clients(call)]


def test_reports_travel_both_ways_without_a_commit_and_are_sent_once(link: Link) -> None:
    send_report(link.caller, name="a")
    send_report(link.peer, name="b", client_id=hex_id(2))
    with assert_no_commits(link.caller), assert_no_commits(link.peer):
        link.tick()
    assert names(link.caller) == names(link.peer) == ["a", "b"]
    assert shown_states(link.caller) == shown_states(link.peer) == [("in-sync", "")] * 2
    link.tick(is_poll=False)
    link.tick()
    assert [len(request["reports"]) for request in link.requests] == [1, 0]


def test_relaying_does_not_make_an_old_report_look_recent(link: Link) -> None:
    send_report(link.caller)
    link.tick(REPORT_LIFETIME_S * 1000)
    assert shown_states(link.peer) == [("stopped", "silent")]


def test_device_that_moved_to_another_node_is_shown_with_its_latest_state(link: Link) -> None:
    send_report(link.caller)
    link.caller.here.wait(5000)
    send_report(link.peer, state="held", run_id=hex_id(2), sequence=1)
    link.tick()
    assert shown_states(link.caller) == shown_states(link.peer) == [("held", "")]


def test_all_pages_are_exchanged(link: Link, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(device_reports, "MAX_PAGE_REPORTS", 2)
    for number in range(8):
        send_report(link.caller if number < 3 else link.peer, folder_id=hex_id(number))
    link.tick()
    for _ in range(4):
        link.tick(is_poll=False)
    assert len(shown_states(link.caller)) == len(shown_states(link.peer)) == 8


def test_page_of_the_largest_reports_fits_in_a_message(call: NodeClient) -> None:
    text = "\U0001f600" * 64
    path = ("/" + '"' * 255) * 4
    send_report(call, name=text, system=text, version=text, path=path, cause="x" * 32)
    size = len(call("POST", "/sync/device-reports", json={}).content)
    assert 2048 < size < limits.MAX_JSON / MAX_PAGE_REPORTS


def test_peer_that_lost_its_reports_gets_them_again(
    link: Link, start: Start, tmp_path: Path
) -> None:
    send_report(link.peer)
    link.tick()
    link.peer = start(tmp_path / "restarted")
    link.tick()
    link.tick(is_poll=False)
    assert names(link.peer) == ["laptop"]


@pytest.mark.parametrize(("is_connected", "polls"), [(True, 0), (False, 2)])
def test_only_a_peer_that_cannot_connect_back_is_polled(
    link: Link, polls: int, *, is_connected: bool
) -> None:
    async def follow() -> None:
        async with in_background(link.follower.run()):
            await link.receive_event(is_connected=is_connected)
            await until(lambda: is_connected or link.requests)
            await link.receive_event(is_connected=is_connected)
            await until(lambda: len(link.requests) >= polls)

    link.caller.run(follow())
    assert len(link.requests) == polls


def test_a_burst_of_reports_is_sent_in_one_request_without_a_heartbeat(
    link: Link, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def follow() -> None:
        async with in_background(link.follower.run()):
            await asyncio.sleep(0)
            link.add_report(2)
            await asyncio.sleep(0)
            link.add_report(3)
            await until(link.peer.here.node.member.device_reports.all)

    monkeypatch.setattr(exchange, "_BURST_S", SETTLE_S)
    send_report(link.caller, sequence=1)
    link.caller.run(follow())
    [request] = link.requests
    assert [one["report"]["sequence"] for one in request["reports"]] == [3]


@pytest.mark.parametrize(
    "failure",
    [b'{"reports": [{"report": 1}]}', UnavailableError("offline")],
    ids=["malformed response", "offline"],
)
def test_failed_exchange_is_retried_with_the_next_heartbeat(
    link: Link, failure: AeorError | bytes, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def follow() -> None:
        async with in_background(link.follower.run()):
            await link.receive_event(is_connected=True)
            link.failure = None
            link.add_report(2)
            await asyncio.sleep(SETTLE_S)
            assert len(link.requests) == 1
            await link.receive_event(is_connected=True)
            await until(link.peer.here.node.member.device_reports.all)

    monkeypatch.setattr(exchange, "_BURST_S", 0.01)
    send_report(link.caller, sequence=1)
    link.failure = failure
    link.caller.run(follow())
    assert names(link.peer) == ["laptop"]
