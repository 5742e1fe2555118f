"""A client uses no node that is too old, and checks that once."""

import asyncio

import httpx
import pytest

from aeorsync import AsyncClient, Connection, NotFoundError, TooOldError, UnavailableError
from tests.support.cluster.peer import make_response

pytestmark = pytest.mark.usefixtures("virtual_time")


class FakeNode:
    def __init__(self, version, *, protocol=None, status=200, health_status=200):
        self.version, self.protocol = version, protocol
        self.status, self.health_status = status, health_status
        self.requests = []

    def __call__(self, request):
        self.requests.append(f"{request.method} {request.url.path}")
        response = make_response(self.status, b"{}")
        if request.url.path == "/system/health":
            body = b'{"version":"%b"}' % self.version.encode()
            response = make_response(self.health_status, body)
        if self.protocol and "X-AeorSync-Protocol" in request.headers:
            response.headers["X-AeorSync-Protocol"] = self.protocol
        return response

    def client(self):
        connection = Connection("http://nas", None, httpx.MockTransport(self))
        connection.require_supported_node()
        return AsyncClient("", connection=connection)


@pytest.mark.parametrize("protocol", ["1", "2"])
async def test_a_first_read_needs_no_further_request(protocol):
    node = FakeNode("0.7.0", protocol=protocol)
    async with node.client() as client:
        await client.call("GET", "/a")
        await client.call("PUT", "/b")
    assert node.requests == ["GET /a", "PUT /b"]


async def test_the_number_decides_before_a_write_whatever_the_version():
    node = FakeNode("nightly", protocol="1")
    async with node.client() as client:
        await client.call("PUT", "/a")
    assert node.requests == ["GET /system/health", "PUT /a"]


@pytest.mark.parametrize("version", ["0.6.0", "0.9.5", "0.10.0", "1.0.0"])
async def test_a_node_without_a_number_is_asked_for_its_version_once(version):
    node = FakeNode(version)
    async with node.client() as client:
        for method in ("GET", "PUT", "GET"):
            await client.call(method, "/a")
    assert node.requests == ["GET /a", "GET /system/health", "PUT /a", "GET /a"]


@pytest.mark.parametrize("method", ["POST", "PUT", "PATCH", "DELETE"])
async def test_no_write_reaches_an_older_node(method):
    node = FakeNode("0.5.0")
    async with node.client() as client:
        for _ in range(2):
            with pytest.raises(TooOldError) as caught:
                await client.call(method, "/a")
    assert caught.value.message == "http://nas runs 0.5.0. Upgrade it; nothing was changed."
    assert set(node.requests) == {"GET /system/health"}


@pytest.mark.parametrize("status", [200, 404, 422])
async def test_no_response_of_an_older_node_reaches_the_caller(status):
    async with FakeNode("0.5.0", status=status).client() as client:
        reads = [client.call("GET", "/a") for _ in range(40)]
        errors = await asyncio.gather(*reads, return_exceptions=True)
    assert set(map(type, errors)) == {TooOldError}


async def test_a_stream_is_opened_only_after_the_check():
    node = FakeNode("0.5.0")
    async with node.client() as client:
        with pytest.raises(TooOldError):
            await client.read("/a")
    assert node.requests == ["GET /system/health"]


async def test_a_client_continues_once_the_node_is_upgraded():
    node = FakeNode("0.5.0")
    async with node.client() as client:
        with pytest.raises(TooOldError):
            await client.call("PUT", "/a")
        node.version = "0.6.0"
        assert await client.call("PUT", "/a") == {}


async def test_no_write_is_sent_while_the_version_is_unknown():
    node = FakeNode("0.5.0", health_status=502)
    async with node.client() as client:
        with pytest.raises(UnavailableError):
            await client.call("PUT", "/a")
    assert node.requests == ["GET /system/health"]


async def test_a_server_that_is_no_node_gives_the_error_of_the_request():
    async with FakeNode("", status=404, health_status=404).client() as client:
        with pytest.raises(NotFoundError):
            await client.call("GET", "/a")


async def test_a_version_that_is_not_one_is_not_shown():
    async with FakeNode("\\u001b[2J").client() as client:
        with pytest.raises(TooOldError, match="runs an old version"):
            await client.call("GET", "/a")
