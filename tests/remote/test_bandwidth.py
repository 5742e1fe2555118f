"""The bandwidth limit, in simulated time."""

import asyncio

import httpx
import pytest

from aeorsync.client.call import connect
from aeorsync.errors import ResponseTimeoutError
from aeorsync.remote.bandwidth import BandwidthLimit, LimitedConnection
from aeorsync.remote.connection import Connection
from tests.support.timing.loops import now, run

pytestmark = pytest.mark.usefixtures("virtual_time")


class Server(httpx.AsyncBaseTransport):
    """Responds to ``/N`` with N bytes, and never to ``/silent``."""

    def __init__(self) -> None:
        self.longest_gap_s = 0.0

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        assert isinstance(request.stream, httpx.AsyncByteStream)
        last = now()
        async for _ in request.stream:
            self.longest_gap_s, last = max(self.longest_gap_s, now() - last), now()
        if request.url.path == "/silent":
            await asyncio.Event().wait()
        return httpx.Response(200, stream=httpx.ByteStream(bytes(int(request.url.path[1:]))))


def limited(limit: BandwidthLimit, server: Server) -> Connection:
    connection = LimitedConnection("http://node", transport=server)
    connection.limit = limit
    return connection


def test_uploads_and_downloads_of_all_connections_share_one_limit_without_timing_out() -> None:
    async def test() -> None:
        limit, server = BandwidthLimit(1000), Server()
        one, other = limited(limit, server), limited(limit, server)
        await asyncio.gather(one.call("POST", "/0", bytes(100_000)), other.call("GET", "/200000"))
        assert now() == pytest.approx(300, abs=1)
        assert server.longest_gap_s < 2

    run(test(), seconds=600)


def test_a_small_transfer_does_not_wait_for_large_ones() -> None:
    async def test() -> None:
        connection = limited(BandwidthLimit(10_000), Server())
        large = asyncio.gather(*(connection.call("GET", "/300000") for _ in range(3)))
        await asyncio.sleep(1)
        await connection.call("POST", "/100", bytes(5000))
        assert now() < 4
        await large

    run(test(), seconds=600)


def test_a_new_limit_applies_to_running_transfers() -> None:
    async def test() -> None:
        limit = BandwidthLimit(1000)
        asyncio.get_running_loop().call_later(10, setattr, limit, "rate", 0)
        await limited(limit, Server()).call("POST", "/100000", bytes(100_000))
        assert now() == pytest.approx(10, abs=1)

    run(test(), seconds=600)


def test_a_silent_server_still_times_out() -> None:
    async def test() -> None:
        with pytest.raises(ResponseTimeoutError):
            await limited(BandwidthLimit(1000), Server()).call("POST", "/silent", bytes(50_000))
        assert now() == pytest.approx(80, abs=1)

    run(test(), seconds=600)


def test_a_client_without_a_limit_runs_none_of_its_code() -> None:
    assert type(connect("http://node", None, None)) is Connection
