"""Tests for listening on all addresses of a host and for graceful shutdown."""

import asyncio
import errno
import socket
import ssl
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast
from unittest.mock import patch

import pytest
from starlette.responses import Response
from starlette.types import Receive, Scope, Send

from aeorsync.config.settings import Exit, Settings
from aeorsync.errors import StartupError
from aeorsync.node.server import http1, web_server
from aeorsync.node.server.web_server import listen
from aeorsync.remote.trust import load_trust
from aeorsync.runtime import blocking
from aeorsync.wire import limits
from aeorsync.wire.limits import MIB
from tests.server.site import GET, Site, serving, statuses
from tests.support.loopback.certificates import CertificateAuthority
from tests.support.timing.loops import until

V4 = socket.AF_INET, "127.0.0.1"
V6 = socket.AF_INET6, "::1"
ELSEWHERE = socket.AF_INET, "192.0.2.1"


@dataclass
class Host:
    """The settings that matter."""

    host: str = "localhost"
    port: int = 0


def named(monkeypatch: pytest.MonkeyPatch, *places: tuple[socket.AddressFamily, str]) -> Settings:
    """Return settings whose host name resolves to the given addresses."""

    def look_up(_host: str, port: int, **_: object) -> list[Any]:
        kind = socket.SOCK_STREAM
        return [
            (family, kind, 6, "", (name, port) if family == socket.AF_INET else (name, port, 0, 0))
            for family, name in places
        ]

    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    return cast("Settings", Host())


def test_all_addresses_of_a_host_name_listen_on_the_same_port(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    listeners = listen(named(monkeypatch, V6, V4, V4))
    try:
        names = [listener.getsockname()[:2] for listener in listeners]
    finally:
        for listener in listeners:
            listener.close()
    assert len({port for _, port in names}) == 1
    assert [name for name, _ in names] in (["::1", "127.0.0.1"], ["127.0.0.1"])


def test_unavailable_address_is_skipped_unless_it_is_the_only_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    (listener,) = listen(named(monkeypatch, ELSEWHERE, V4))
    listener.close()
    with pytest.raises(StartupError) as failed:
        listen(named(monkeypatch, ELSEWHERE))
    assert failed.value.exit_code == Exit.PORT_IN_USE
    assert cast("OSError", failed.value.__cause__).errno == errno.EADDRNOTAVAIL


def test_port_in_use_on_any_address_fails_startup(monkeypatch: pytest.MonkeyPatch) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        settings = named(monkeypatch, (socket.AF_INET, "127.0.0.2"), V4)
        cast("Host", settings).port = other.getsockname()[1]
        with pytest.raises(StartupError, match="in use"):
            listen(settings)


def test_invalid_host_name_is_reported() -> None:
    with pytest.raises(StartupError, match=r"cannot listen on a\.\.b"):
        listen(cast("Settings", Host("a..b")))


async def test_shutdown_waits_for_tls_responses_but_not_for_idle_clients(tmp_path: Path) -> None:
    authority = CertificateAuthority(tmp_path, "ours")
    _, cert, _, key = authority.issue("127.0.0.1")
    trust = load_trust(authority.file)

    def ask(port: int) -> ssl.SSLSocket:
        wire = socket.create_connection(("127.0.0.1", port), 10)
        talk = trust.wrap_socket(wire, server_hostname="127.0.0.1")
        talk.sendall(GET % 1)
        assert statuses(talk.recv(12)) == [200]
        return talk

    async with serving(Response(b"short"), ssl_certfile=cert, ssl_keyfile=key) as site:
        with await asyncio.to_thread(ask, site.port):
            site.app = Response(bytes(8 * MIB) + b"end")
            with await asyncio.to_thread(ask, site.port) as slow, slow.makefile("rb") as rest:
                stopping = asyncio.create_task(site.web.stop())
                await until(lambda: len(site.state.connections) == 1)
                await asyncio.sleep(0.3)
                assert (await asyncio.to_thread(rest.read)).endswith(b"end")
                await asyncio.wait_for(stopping, 10)


async def test_shutdown_lets_a_new_connection_send_its_request(site: Site) -> None:
    reader, writer = await site.connect()
    await until(lambda: site.state.connections)
    with patch.object(http1, "IDLE_SECONDS", 10):
        stopping = asyncio.create_task(site.web.stop())
        await asyncio.sleep(0.2)
        writer.write(GET % 1)
        assert statuses(await reader.read()) == [200]
        await stopping
    writer.close()


async def test_request_that_outlasts_shutdown_is_cancelled_without_a_response(
    site: Site, caplog: pytest.LogCaptureFixture
) -> None:
    async def writes(_scope: Scope, _receive: Receive, _send: Send) -> None:
        await blocking.run(time.sleep, 1)
        await asyncio.Event().wait()

    site.app = writes
    reader, writer = await site.connect(GET % 1)
    await until(lambda: site.state.tasks)
    with patch.object(web_server, "DRAIN_SECONDS", 0.1):
        await site.web.stop()
    assert (site.state.tasks, await reader.read()) == (set(), b"")
    assert not [one for one in caplog.records if one.name == "uvicorn.error"]
    writer.close()


async def test_slow_tls_reader_gets_the_end_of_the_final_response(tmp_path: Path) -> None:
    authority = CertificateAuthority(tmp_path, "ours")
    _, cert, _, key = authority.issue("127.0.0.1")

    def read_late(port: int) -> bytes:
        wire = socket.create_connection(("127.0.0.1", port), 10)
        with load_trust(authority.file).wrap_socket(wire, server_hostname="127.0.0.1") as talk:
            talk.sendall(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
            time.sleep(0.5)
            with talk.makefile("rb") as answer:
                return answer.read()

    long = Response(bytes(8 * MIB) + b"end")
    with patch("asyncio.constants.SSL_SHUTDOWN_TIMEOUT", 0.1):
        async with serving(long, ssl_certfile=cert, ssl_keyfile=key) as site:
            assert (await asyncio.to_thread(read_late, site.port)).endswith(b"end")


async def test_stalled_handshakes_count_as_connections_and_do_not_block_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = CertificateAuthority(tmp_path, "ours")
    _, cert, _, key = authority.issue("127.0.0.1")
    monkeypatch.setattr(limits, "MAX_CONNECTIONS", 40)
    async with serving(Response(b"short"), ssl_certfile=cert, ssl_keyfile=key) as site:
        silent = [await site.connect() for _ in range(60)]
        reader, writer = await site.connect(GET % 1, ssl=load_trust(authority.file))
        assert statuses(await reader.read(12)) == [200]
        writer.transport.abort()
        await until(lambda: sum(not one.at_eof() for one, _ in silent) <= 40)
    await until(lambda: all(one.at_eof() for one, _ in silent))  # shutdown closes the rest
    for _, one in silent:
        one.close()
