"""The differences of Windows sockets and of asyncio's proactor loop."""

import asyncio
import errno
import socket
import struct
from ipaddress import IPv4Address

import pytest

from aeorsync.system import network
from aeorsync.system.windows.adapters import gateway_in_forward_table


class Greeter(asyncio.Protocol):
    def connection_made(self, transport) -> None:
        transport.write(b"hello")
        transport.close()


async def greeting(address: tuple[str, int]) -> bytes:
    reader, writer = await asyncio.open_connection(*address)
    try:
        return await reader.read()
    finally:
        writer.close()


async def test_a_listener_continues_after_a_failed_accept() -> None:
    failures = [ConnectionResetError(), OSError(errno.ENOBUFS, "no buffers")]

    class FailingListener(socket.socket):
        def accept(self):
            if failures:
                raise failures.pop()
            return super().accept()

    listener = FailingListener()
    listener.bind(("127.0.0.1", 0))
    stop = await network.serve(listener, Greeter, 5)
    assert await greeting(listener.getsockname()) == b"hello"
    assert not failures
    stop()


def test_another_program_cannot_take_over_the_port_with_reuseaddr() -> None:
    with socket.socket() as listener, socket.socket() as other:
        network.prepare_listener(listener, ("127.0.0.1", 0), is_dual_stack=False)
        listener.listen()
        assert listener.getsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE)
        other.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        with pytest.raises(OSError):
            other.bind(listener.getsockname())


@pytest.mark.parametrize("is_dual_stack", [True, False])
def test_an_ipv6_listener_accepts_ipv4_only_if_it_is_dual_stack(*, is_dual_stack: bool) -> None:
    with socket.socket(socket.AF_INET6) as listener:
        network.prepare_listener(listener, ("::", 0), is_dual_stack=is_dual_stack)
        assert listener.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY) == (not is_dual_stack)


@pytest.mark.parametrize(
    ("winerror", "number"),
    [(1231, errno.ENETUNREACH), (1232, errno.EHOSTUNREACH), (121, errno.ETIMEDOUT)],
)
async def test_connect_errors_have_portable_numbers(monkeypatch, winerror, number) -> None:
    async def fail(*_: object) -> None:
        raise OSError(0, "a long Windows text", None, winerror)

    monkeypatch.setattr(asyncio.get_running_loop(), "sock_connect", fail)
    with pytest.raises(OSError) as caught:
        await network.connect(socket.AF_INET, ("127.0.0.1", 9))
    assert caught.value.errno == number


def test_the_default_route_with_the_lowest_metric_names_the_gateway() -> None:
    def route(mask: str, next_hop: str, metric: int) -> bytes:
        packed = (IPv4Address(one).packed for one in (mask, next_hop))
        return struct.pack("<4x4s4x4s20xI16x", *packed, metric)

    zero = str(IPv4Address(0))
    vpn = route("128.0.0.0", "10.8.0.1", 1) + route(zero, zero, 1)
    routes = route(zero, "10.0.0.1", 50) + route(zero, "192.168.1.1", 25)
    assert gateway_in_forward_table(struct.pack("<I", 2) + vpn + routes) is None
    table = struct.pack("<I", 4) + vpn + routes
    assert gateway_in_forward_table(table) == IPv4Address("192.168.1.1")


def test_a_restarted_node_gets_its_port_while_old_connections_are_still_ending() -> None:
    class PortWithOldConnections(socket.socket):
        def bind(self, address) -> None:
            if self.getsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE):
                raise OSError(errno.EADDRINUSE, "the address is in use")
            super().bind(address)

    with PortWithOldConnections() as listener:
        network.prepare_listener(listener, ("127.0.0.1", 0), is_dual_stack=False)
        assert listener.getsockname()[1]
