"""The simulation counts the bytes between nodes, and a small cluster stays within its costs."""

import asyncio

import pytest

from aeorsync.core.replication.topology import Topology
from tests.support.timing.virtual_loop import Loop
from tools.simulation.costs import Scenario, describe, measure_costs
from tools.simulation.lines import Lines, request_head_size


def test_request_head_is_counted_as_http_sends_it() -> None:
    head = b"GET /a?b=1 HTTP/1.1\r\nHost: node\r\nAccept: */*\r\n\r\n"
    headers = [(b"Host", b"node"), (b"Accept", b"*/*")]
    assert request_head_size("GET", b"/a?b=1", headers) == len(head)


def test_two_transfers_share_a_limited_uplink() -> None:
    loop = Loop()
    lines = Lines(loop)
    lines.limit(1, 100_000)

    async def finish_time(receiver: int) -> float:
        async for _ in lines.transmit(1, receiver, "/path", bytes(500_000)):
            pass
        return loop.time()

    async def send_both() -> tuple[float, float]:
        return await asyncio.gather(finish_time(2), finish_time(3))

    assert loop.run_until_complete(send_both()) == pytest.approx([10, 10], abs=0.2)
    loop.close()
    assert lines.traffic == {(1, 2, "/path"): 500_000, (1, 3, "/path"): 500_000}


def test_hub_of_a_star_sends_a_large_file_once_to_each_other_node() -> None:
    scenario = Scenario(4, Topology.EXPLICIT, heartbeat_s=5, large_bytes=1_000_000)
    costs = measure_costs(scenario)
    assert costs.writer_sent_copies == pytest.approx(1, abs=0.05)
    assert costs.most_sent_copies == pytest.approx(2, abs=0.05)
    assert costs.most_received_copies == pytest.approx(1, abs=0.05)
    assert costs.return_sources == 1
    assert costs.small_disk_writes > 0
    assert "star of 4 nodes" in describe(scenario, costs)


def test_mesh_writes_nothing_when_idle_and_transfers_a_large_file_about_once() -> None:
    costs = measure_costs(Scenario(4, heartbeat_s=5, large_bytes=24_000_000))
    assert costs.idle_disk_writes == 0
    assert 1000 < costs.small_bytes_per_receiver <= 6000
    assert 1 <= costs.writer_sent_copies <= 1.5
    assert 1 <= costs.most_received_copies <= 1.25
    assert 1 <= costs.return_received_copies <= 1.25
    assert costs.return_sources >= 2


def test_writer_with_an_upload_limit_obeys_it_and_sends_to_five_peers_about_once() -> None:
    costs = measure_costs(Scenario(6, heartbeat_s=5, large_bytes=12_000_000, upload_limit=1000))
    assert 1 <= costs.writer_sent_copies <= 1.5
    assert 12 <= costs.spread_s <= 18
