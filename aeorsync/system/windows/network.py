"""The ``network`` part for Windows.

Connections use asyncio's proactor loop, but listeners do not. That loop closes a listener when one
accept fails, and it binds the listener to its completion port, so that the loop of a restarted
node could not use it.
"""

import asyncio
import ctypes
import errno
import select
import socket
import struct
import sys
from collections.abc import AsyncGenerator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import aclosing, suppress
from ctypes import wintypes
from ipaddress import IPv4Address, ip_address
from typing import Any, Final

from aeorsync.system.interface.network import (
    ACCEPT_RETRY_S,
    KEEPALIVE_COUNT,
    KEEPALIVE_IDLE_S,
    KEEPALIVE_INTERVAL_S,
    DeliveryStatus,
)
from aeorsync.system.windows import native
from aeorsync.system.windows.adapters import find_default_gateway, interface_status

assert sys.platform == "win32"  # noqa: S101 - for the type checker


_LINGER: Final = struct.Struct("HH")
_SIO_TCP_INFO: Final = 0xD8000027
_TCP_INFO: Final = struct.Struct("<28xI16xQ12xI16x")  # BytesInFlight, BytesOut, BytesRetrans
_SIO_UDP_CONNRESET: Final = 0x9800000C
_SIO_TCP_INITIAL_RTO: Final = 0x98000011
_NO_SYN_RETRANSMISSIONS: Final = struct.pack("<HBx", 0xFFFF, 0xFE)
_CONNECT_ERRORS: Final = (
    # ConnectEx reports system error codes, which Python translates to EINVAL.
    ({1225, 1234}, errno.ECONNREFUSED, "Connection refused"),
    ({1231, 1222}, errno.ENETUNREACH, "Network is unreachable"),
    ({1232, 1256}, errno.EHOSTUNREACH, "No route to host"),
    ({121, 1460}, errno.ETIMEDOUT, "Connection timed out"),
    ({64}, errno.ECONNRESET, "Connection reset by peer"),
    ({1236}, errno.ECONNABORTED, "Connection aborted"),
    ({1214}, errno.EADDRNOTAVAIL, "Cannot assign requested address"),
)

_ioctl: Final = native.declare(
    "ws2_32",
    "WSAIoctl",
    ctypes.c_int,
    *(ctypes.c_size_t, wintypes.DWORD),
    *(wintypes.LPVOID, wintypes.DWORD) * 2,
    *[wintypes.LPVOID] * 3,
)


class _Connection(socket.socket):
    """A socket that the proactor loop can close without side effects.

    The loop shuts down both directions first. That fails after a reset, which leaks the socket and
    logs a traceback. It also sends an orderly end, even where a reset must tell the client that a
    response is incomplete.
    """

    __slots__ = ()

    def shutdown(self, how: int) -> None:
        if how != socket.SHUT_RDWR:
            super().shutdown(how)
            return
        with suppress(OSError):
            linger = self.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.size)
            if not _LINGER.unpack(linger)[0]:
                super().shutdown(socket.SHUT_WR)


async def connect(family: socket.AddressFamily, address: tuple[Any, ...]) -> socket.socket:
    sock = _Connection(family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
    try:
        sock.settimeout(0)
        _enable_keepalive(sock)
        if ip_address(address[0]).is_loopback:
            # Windows retries a refused connection for two seconds.
            _control(sock, _SIO_TCP_INITIAL_RTO, _NO_SYN_RETRANSMISSIONS)
        try:
            await asyncio.get_running_loop().sock_connect(sock, address)
        except OSError as error:
            for codes, number, text in _CONNECT_ERRORS:
                if error.winerror in codes or error.errno == number:
                    raise OSError(number, text) from error
            raise
    except BaseException:
        sock.close()
        raise
    return sock


def _enable_keepalive(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    with suppress(OSError):  # some network filters reject these options
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, KEEPALIVE_COUNT)


def _control(sock: socket.socket, code: int, given: bytes, size: int = 0) -> bytes | None:
    """Call ``WSAIoctl``, and return its ``size`` bytes of output, or None if it fails."""
    output, count = ctypes.create_string_buffer(size) if size else None, wintypes.DWORD()
    if _ioctl(
        sock.fileno(), code, given, len(given), output, size, ctypes.byref(count), None, None
    ):
        return None
    return b"" if output is None else output.raw


def prepare_listener(
    listener: socket.socket, address: tuple[Any, ...], *, is_dual_stack: bool
) -> None:
    # Here SO_REUSEADDR would let two programs share the port.
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE, 1)
    if listener.family == socket.AF_INET6:
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, not is_dual_stack)
    try:
        listener.bind(address)
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise
        # Exclusive use may be refused for minutes, while the previous server's connections end.
        # Without the option, only another listener is in the way.
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE, 0)
        listener.bind(address)


async def accept_connections(listener: socket.socket) -> AsyncGenerator[socket.socket]:
    loop = asyncio.get_running_loop()
    stopped, stop = socket.socketpair()
    # Closing ``stop`` ends the thread's wait, and then the executor joins the thread.
    with stopped, ThreadPoolExecutor(1, "accept") as waiter, stop:
        while True:
            try:
                try:
                    sock, _ = listener.accept()
                except BlockingIOError:
                    await loop.run_in_executor(waiter, select.select, [listener, stopped], [], [])
                    continue
            except OSError:  # the system has no buffers, or the client has left
                await asyncio.sleep(ACCEPT_RETRY_S)
                continue
            connection = _Connection(sock.family, sock.type, socket.IPPROTO_TCP, sock.detach())
            connection.settimeout(0)
            yield connection
            await asyncio.sleep(0)  # a flood of connections must not block the loop


async def serve(
    listener: socket.socket, protocol_factory: Callable[[], asyncio.Protocol], backlog: int
) -> Callable[[], object]:
    loop = asyncio.get_running_loop()

    async def accept() -> None:
        async with aclosing(accept_connections(listener)) as connections:
            async for sock in connections:
                try:
                    await loop.connect_accepted_socket(protocol_factory, sock)
                except OSError:  # the client has left
                    sock.close()

    listener.settimeout(0)
    listener.listen(backlog)
    task = loop.create_task(accept())
    task.add_done_callback(lambda _: listener.close())
    return task.cancel


def set_reset_on_close(sock: socket.socket, *, resets: bool) -> None:
    with suppress(OSError):  # the connection was reset already
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _LINGER.pack(resets, 0))


def delivery_status(sock: socket.socket) -> DeliveryStatus:
    info = _control(sock, _SIO_TCP_INFO, bytes(4), _TCP_INFO.size)
    if info is None:
        return DeliveryStatus()
    in_flight, sent, retransmitted = _TCP_INFO.unpack(info)
    # Stalls are not reported. Windows ends a connection itself after five retransmissions.
    return DeliveryStatus(max(sent - retransmitted - in_flight, 0), in_flight > 0)


def ignore_closed_ports(sock: socket.socket) -> None:
    _control(sock, _SIO_UDP_CONNRESET, bytes(4))


def can_monitor_sockets() -> bool:
    return False


def wait_until_sent(sock: socket.socket, idle_timeout_s: float, *, ends_on_data: bool) -> None:
    """Return immediately, because the size of the send queue is unknown."""


def duplicate_for_thread(descriptor: int) -> socket.socket | None:  # noqa: ARG001
    return None  # a direct write could overtake an overlapped one


def send_file(sock: socket.socket, head: bytes, file: int, at: int, size: int) -> int:  # noqa: ARG001
    return 0


def find_routed_addresses() -> list[IPv4Address]:
    return []


def listening_opens_prompt() -> bool:
    return True
