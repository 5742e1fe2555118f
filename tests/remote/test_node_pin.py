"""A connection that must stay on one node does so behind a load balancer."""

import asyncio
from collections.abc import Iterable
from itertools import chain, cycle, repeat

import httpx
import pytest

from aeorsync.errors import NodeChangedError
from aeorsync.remote.connection import Connection
from aeorsync.remote.messages import Request
from tests.support.cluster.peer import make_response

HEADER = "X-AeorSync-Pin"
UNNAMED = ""


class FakeBalancer(httpx.AsyncBaseTransport):
    """Passes each request to the next of some nodes, which follow the protocol's page."""

    def __init__(self, nodes: Iterable[str]) -> None:
        self._nodes = iter(nodes)
        self.received: list[str] = []
        self.handled: list[tuple[str, str]] = []
        self.connection = Connection("http://balancer", None, self)
        self.connection.stay_on_one_node()

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        node, path = next(self._nodes), request.url.path
        self.received.append(path)
        await asyncio.sleep(0)
        is_refused = node != UNNAMED and request.headers[HEADER] not in {"any", node}
        response = make_response(421 if is_refused else 200, node.encode())
        if node != UNNAMED:
            response.headers[HEADER] = node
        if not is_refused:
            self.handled.append((node, path))
        return response

    async def read(self) -> bytes:
        return await self.connection.call("GET", "/read")

    async def write(self) -> None:
        async with self.connection.exchange(Request("PUT", "/write", b"data", may_repeat=False)):
            pass


@pytest.mark.parametrize("nodes", ["1", "12", "123", "1234", "12345"])
async def test_one_node_handles_each_request_once_behind_a_round_robin_balancer(
    nodes: str,
) -> None:
    balancer = FakeBalancer(cycle(nodes))
    for _ in range(3):
        assert await balancer.read() == b"1"
        await balancer.write()
    handled = [one for one in balancer.handled if one[1] != "/system/ready"]
    assert handled == [("1", "/read"), ("1", "/write")] * 3


async def test_first_reads_that_run_concurrently_are_answered_by_one_node() -> None:
    balancer = FakeBalancer(cycle("123"))
    assert await asyncio.gather(*(balancer.read() for _ in range(3))) == [b"1"] * 3


async def test_write_that_another_node_has_applied_is_not_repeated() -> None:
    balancer = FakeBalancer(cycle("12"))
    _, written = await asyncio.gather(balancer.read(), balancer.write(), return_exceptions=True)
    assert isinstance(written, NodeChangedError)
    assert balancer.handled == [("1", "/read"), ("2", "/write")]


async def test_failover_ends_the_connection_without_sending_an_upload_many_times() -> None:
    balancer = FakeBalancer(chain("1", repeat("2")))
    await balancer.read()
    with pytest.raises(NodeChangedError):
        await balancer.write()
    assert balancer.received.count("/write") <= 3
    balancer.received.clear()
    with pytest.raises(NodeChangedError):
        await balancer.read()
    assert balancer.received == []
    assert balancer.handled == [("1", "/read")]


async def test_server_that_names_no_node_gets_each_request_once() -> None:
    balancer = FakeBalancer(repeat(UNNAMED))
    await balancer.read()
    await balancer.write()
    assert balancer.received == ["/read", "/write"]
