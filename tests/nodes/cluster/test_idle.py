"""`await_idle` returns only when no work is left, and causes no work itself."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands.processes import hidden_pair
from tests.support.loopback.relay import Relay
from tests.support.nodes.idle import Activity, await_idle
from tests.support.nodes.processes import NodeProcess, Pair, pause, wait_until
from tests.support.seeded import seeded_bytes


class Scripted:
    """A participant that reports a fixed sequence of activities."""

    def __init__(self, *activities: Activity) -> None:
        self.remaining = list(activities)

    def activity(self) -> Activity:
        return self.remaining.pop(0)


def test_work_between_two_idle_rounds_requires_more_rounds() -> None:
    idle, busy = Activity(progress=2), Activity(["pulling"], progress=2)
    participant = Scripted(Activity(progress=1), idle, busy, idle, idle)
    await_idle(participant)
    assert not participant.remaining


@pytest.fixture(scope="module")
def relayed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Pair, Relay]]:
    """Two nodes, and the relay through which the second pulls from the first."""
    folder = tmp_path_factory.mktemp("relayed")
    with NodeProcess(folder / "a") as a, a.start_peer(folder / "b") as b, Relay(a.port) as relay:
        b.change(a, address=relay.url)
        await_idle(a, b)
        yield (a, b), relay


def test_a_notification_in_transit_is_not_idle(relayed: tuple[Pair, Relay]) -> None:
    (a, b), relay = relayed
    relay.stall()
    a.put("/announced")
    await_idle(a)
    with pytest.raises(TimeoutError, match=f"has not received all events of node {a.node_id}"):
        await_idle(a, b, seconds=0.2)
    relay.restore()
    await_idle(a, b)
    assert b.read("/announced") == b"/announced"


def test_a_running_pull_is_not_idle(relayed: tuple[Pair, Relay]) -> None:
    (a, b), relay = relayed
    content, before = seeded_bytes(1 << 20), relay.bytes_returned
    relay.rate = 50_000
    a.put("/large", content)
    wait_until(lambda: relay.bytes_returned > before + 10_000)
    with pytest.raises(TimeoutError, match="fetch_chunks"):
        await_idle(b, seconds=0.2)
    relay.rate = 0
    await_idle(a, b)
    assert b.read("/large") == content


def test_a_missing_connection_matters_only_if_that_peer_is_awaited(tmp_path: Path) -> None:
    with hidden_pair(tmp_path) as (a, b):
        await_idle(a)
        with pytest.raises(TimeoutError, match=f"not connected to node {b.node_id}"):
            await_idle(a, b, seconds=0)
        pause(a, b, is_paused=True)
        await_idle(a, b)


def test_waiting_starts_no_pull(relayed: tuple[Pair, Relay]) -> None:
    (a, b), _ = relayed
    await_idle(a, b)
    last_pull = b.link(a)["sync_status"]
    await_idle(a, b)
    assert b.link(a)["sync_status"] == last_pull


def test_indexing_is_not_idle(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "data") as node:
        node.get("/search", q="walrus")
        await_idle(node)
        children = Path(f"/proc/{node.process.pid}/task").glob("*/children")
        (indexer,) = (int(pid) for listing in children for pid in listing.read_text().split())
        os.kill(indexer, signal.SIGSTOP)
        try:
            node.put("/zoo.txt", b"walrus")
            with pytest.raises(TimeoutError, match="SearchService"):
                await_idle(node, seconds=0.2)
        finally:
            os.kill(indexer, signal.SIGCONT)
        await_idle(node)
        assert [hit["entry"]["path"] for hit in node.get("/search", q="walrus")["items"]] == [
            "/zoo.txt"
        ]


def test_a_purge_is_not_idle_before_all_nodes_have_completed_it(
    relayed: tuple[Pair, Relay],
) -> None:
    (a, b), _ = relayed
    a.put("/purged")
    await_idle(a, b)
    a.post("/system/purges", path="/purged")
    await_idle(a, b)
    (purge,) = b.get("/system/purges")["items"]
    assert [node["done"] for node in purge["nodes"]] == [True, True]
