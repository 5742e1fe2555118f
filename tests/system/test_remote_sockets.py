"""Proxy tunnels and router requests, on the event loop of each system."""

import asyncio
import socket
from ipaddress import IPv4Address

import pytest

from aeorsync.remote.proxies import proxy_for
from aeorsync.remote.routers.base import Gateway, NoRouterError, exchange_datagrams
from aeorsync.system import network

LOOPBACK = IPv4Address("127.0.0.1")


class Echo(asyncio.DatagramProtocol):
    def connection_made(self, transport) -> None:
        self.transport = transport

    def datagram_received(self, data: bytes, addr) -> None:
        self.transport.sendto(data, addr)


def closed_udp_port() -> tuple[str, int]:
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.bind((str(LOOPBACK), 0))
        return sock.getsockname()


async def test_a_connection_carries_data_after_a_proxy_has_opened_a_tunnel() -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        writer.write(await reader.readline() + head.split()[1])
        writer.close()

    async with await asyncio.start_server(serve, str(LOOPBACK)) as server:
        address = server.sockets[0].getsockname()
        proxy = proxy_for("https://node.invalid", {"https_proxy": f"{LOOPBACK}:{address[1]}"})
        sock = await network.connect(socket.AF_INET, address)
        await proxy.open_tunnel(sock, "node.invalid", 443)
        reader, writer = await asyncio.open_connection(sock=sock)
        writer.write(b"hello\n")
        assert await reader.read() == b"hello\nnode.invalid:443"
        writer.close()


async def test_a_closed_port_does_not_hide_the_response_from_another_port_of_the_router() -> None:
    loop = asyncio.get_running_loop()
    router, _ = await loop.create_datagram_endpoint(Echo, local_addr=(str(LOOPBACK), 0))
    datagrams = [(b"lost", closed_udp_port()), (b"found", router.get_extra_info("sockname"))]
    gateway = Gateway(LOOPBACK, LOOPBACK, first_timeout_s=30)
    assert await exchange_datagrams(gateway, [datagrams], bytes) == b"found"
    router.close()


async def test_a_router_with_a_closed_port_is_reported_as_not_responding() -> None:
    with pytest.raises(NoRouterError):
        await exchange_datagrams(Gateway(LOOPBACK, LOOPBACK), [[(b"?", closed_udp_port())]], bytes)
