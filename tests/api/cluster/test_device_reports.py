"""Nodes exchange the reports of sync clients without commits."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import msgspec
import pytest

from aeorsync.errors import AeorError, NotFoundError, UnavailableError
from aeorsync.node.api.device_reports import PeerExchange
from aeorsync.node.cluster import device_reports
from aeorsync.remote.peer import PeerClient
from aeorsync.wire import limits
from aeorsync.wire.device_reports import MAX_PAGE_REPORTS, REPORT_LIFETIME_S
from tests.api.api_requests import assert_no_commits
from tests.api.report_requests import hex_id, listed_clients, send_report, shown_states
from tests.support.api.nodes import NodeClient, Start
from tests.support.timing.clock import FakeClock

POLL_MS = 10_000


class Link:
    """A peer connection from one node to another that cannot connect back."""

    def __init__(self, caller: NodeClient, peer: NodeClient) -> None:
        self.caller, self.peer = caller, peer
        self.requests: list[Any] = []
        self.failure: AeorError | bytes | None = None
        remote = cast("PeerClient", SimpleNamespace(connection=self))
        self._exchange = PeerExchange(caller.here.node, 2, remote)

    async def call(self, method: str, path: str, body: bytes, **_: object) -> bytes:
        self.requests.append(msgspec.json.decode(body))
        if isinstance(self.failure, AeorError):
            raise self.failure
        if self.failure is not None:
            return self.failure
        async with self.peer.here.peer() as client:
            return (await client.request(method, path, content=body)).raise_for_status().content

    def tick(self, wait_ms: float = 0) -> None:
        self.caller.here.wait(wait_ms)
        self.caller.run(self._exchange.exchange_if_due())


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
    link.tick()
    link.tick(POLL_MS)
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
    for _ in range(5):
        link.tick()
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
    link.tick(POLL_MS)
    link.tick()
    assert names(link.peer) == ["laptop"]


@pytest.mark.parametrize(
    ("failure", "pause_ms"),
    [
        (NotFoundError("a node of an older release"), 600_000),
        (b'{"reports": [{"report": 1}]}', 600_000),
        (UnavailableError("offline"), POLL_MS),
    ],
    ids=["released node", "malformed response", "offline"],
)
def test_failed_exchange_is_retried_after_a_pause(
    link: Link, failure: AeorError | bytes, pause_ms: int
) -> None:
    link.failure = failure
    link.tick()
    link.failure = None
    send_report(link.caller)
    link.tick(pause_ms - 1000)
    assert len(link.requests) == 1
    link.tick(1000)
    assert names(link.peer) == ["laptop"]
