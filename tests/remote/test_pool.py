"""Tests for connection pool limits, reuse and address selection."""

import asyncio
import gc
import select
import socket
import ssl
from unittest.mock import AsyncMock, Mock

import pytest

from aeorsync.errors import UnavailableError
from aeorsync.remote import connection, pool
from aeorsync.remote.connection import Connection
from aeorsync.remote.messages import Request
from aeorsync.remote.trust import load_trust
from aeorsync.system import processes
from tests.remote.servers import OK, Server, listening, serving
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.timing.loops import until


async def test_concurrent_requests_are_limited_to_the_pool_size() -> None:
    now = most = 0

    async def slow(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal now, most
        while await reader.readline():
            await reader.readuntil(b"\r\n\r\n")
            now += 1
            most = max(most, now)
            await asyncio.sleep(0.02)
            now -= 1
            writer.write(OK)

    async with serving(slow, size=2) as way:
        await asyncio.gather(*(way.call("GET", "/") for _ in range(6)))
    assert most == 2


async def test_cancelled_or_timed_out_request_frees_its_pool_slot() -> None:
    async def silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if b"/silent" in await reader.readuntil(b"\r\n\r\n"):
            await reader.read()
        writer.write(OK)

    async with serving(silent, size=1) as way:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(way.call("GET", "/silent"), 0.05)
        with pytest.raises(UnavailableError, match="in time"):
            async with way.exchange(Request("GET", "/silent", idle_s=0.05)):
                pass
        assert await way.call("GET", "/") == b"{}"


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest.mark.parametrize("run", [processes.run, asyncio.run], ids=["product", "asyncio"])
def test_a_connection_that_is_reset_at_once_closes_no_other_file(monkeypatch, run, scheme) -> None:
    async def connect_and_reset(*_: object) -> socket.socket:
        with socket.create_server(("127.0.0.1", 0)) as listener:  # closing it resets the client
            sock = socket.create_connection(listener.getsockname())
        select.select([sock], [], [])
        return sock

    async def call() -> list[socket.socket]:
        client = Connection(f"{scheme}://127.0.0.1:1")
        with pytest.raises(UnavailableError):
            await client.call("GET", "/")
        others = [socket.socket() for _ in range(20)]  # these get the free descriptors
        await client.close()
        return others

    monkeypatch.setattr(pool.network, "connect", connect_and_reset)
    gc.disable()
    try:
        others = run(call())
    finally:
        gc.enable()
    gc.collect()
    for other in others:
        other.bind(("127.0.0.1", 0))  # fails if the descriptor was closed
        other.close()


@pytest.mark.parametrize("run", [processes.run, asyncio.run], ids=["product", "asyncio"])
def test_cancelling_a_tls_handshake_at_any_moment_breaks_no_later_request(tmp_path, run) -> None:
    authority = CertificateAuthority(tmp_path, "ca")
    _, certificate, _, key = authority.issue("127.0.0.1")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    trust = load_trust(authority.file)

    async def cancel_and_call(iterations: int) -> bytes:
        has_begun = asyncio.Event()
        tls.sni_callback = lambda *_: has_begun.set()
        async with serving(Server(OK), tls, trust=trust) as connection:
            request = asyncio.create_task(connection.call("GET", "/"))
            await has_begun.wait()
            for _ in range(iterations):
                await asyncio.sleep(0)
            request.cancel()
            await asyncio.wait([request])
            return await connection.call("GET", "/")

    for iterations in range(10):
        assert run(cancel_and_call(iterations)) == b"{}"


async def test_all_addresses_are_tried_and_unknown_schemes_are_rejected(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async with listening(server := Server(OK)) as port:

        async def both(*_: object, **__: object) -> list[object]:
            return [(2, 1, 6, "", (f"127.0.0.{last}", port)) for last in (2, 1)]

        monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", both)
        for url in ("ftp://some.host", f"ftp://some.host:{port}"):
            with pytest.raises(UnavailableError):
                await Connection(url).call("GET", "/")
        way = Connection(f"http://some.host:{port}")
        assert (await way.call("GET", "/"), len(server.seen)) == (b"{}", 1)
        await way.close()


async def test_idle_connections_are_kept_warm_and_not_used_once_the_peer_has_closed_them() -> None:
    server, writers = Server(OK), []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        await server(reader, writer)

    async with serving(serve) as way:
        await way.call("GET", "/")
        pool = way._client._transport
        assert (pool.size, pool.keep_s >= 60) == (connection._DEFAULT_POOL_SIZE, True)
        [idle] = pool._idle
        writers[0].close()
        await until(lambda: not idle.is_reusable)
        await way.call("GET", "/")
    assert len(server.seen) == 2


async def test_losing_connection_of_an_address_race_is_closed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    both, lines = asyncio.Barrier(2), [Mock(), Mock()]

    async def opens(_origin: object, address: int, _proxy: object) -> Mock:
        await both.wait()
        return lines[address]

    ways = pool.ConnectionPool(Mock(), 1, 1)
    monkeypatch.setattr(pool, "resolve_host", AsyncMock(return_value=[0, 1]))
    monkeypatch.setattr(ways, "_open", opens)
    taken = await ways._connect_fastest(("http", "some.host", 1), None)
    await asyncio.sleep(0)
    assert [one.abort.called for one in lines] == [one is not taken for one in lines]
