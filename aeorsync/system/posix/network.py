"""The functions of the ``network`` part that are the same on all Unix systems."""

import asyncio
import errno
import os
import re
import socket
import struct
import subprocess
from collections.abc import AsyncGenerator, Callable
from contextlib import suppress
from ipaddress import IPv4Address
from typing import Any, Final

from aeorsync.system.interface.files import posix_error
from aeorsync.system.interface.network import (
    ACCEPT_RETRY_S,
    KEEPALIVE_COUNT,
    KEEPALIVE_IDLE_S,
    KEEPALIVE_INTERVAL_S,
)

_MORE: Final = getattr(socket, "MSG_MORE", 0)
"""Tells the system to send these bytes together with the next ones."""
_ROUTE_COMMAND: Final = ("/sbin/route", "-n", "get", "default")


async def connect(family: socket.AddressFamily, address: tuple[Any, ...]) -> socket.socket:
    # uvloop's own functions drop the scope of a link-local address.
    sock = socket.socket(family, socket.SOCK_STREAM)
    try:
        sock.settimeout(0)
        _enable_keepalive(sock)
        await _wait_until_connected(sock, sock.connect_ex(address))
    except BaseException:
        sock.close()
        raise
    return sock


def _enable_keepalive(sock: socket.socket) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", KEEPALIVE_IDLE_S),
        ("TCP_KEEPALIVE", KEEPALIVE_IDLE_S),  # the same option on macOS
        ("TCP_KEEPINTVL", KEEPALIVE_INTERVAL_S),
        ("TCP_KEEPCNT", KEEPALIVE_COUNT),
    ):
        if hasattr(socket, name):
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


async def _wait_until_connected(sock: socket.socket, result: int) -> None:
    if result == errno.EINPROGRESS:
        loop = asyncio.get_running_loop()
        is_ready = asyncio.Event()
        loop.add_writer(sock, is_ready.set)
        try:
            await is_ready.wait()
        finally:
            loop.remove_writer(sock)
        result = sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
    if result:
        raise posix_error(result)


def prepare_listener(
    listener: socket.socket, address: tuple[Any, ...], *, is_dual_stack: bool
) -> None:
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    if listener.family == socket.AF_INET6 and not is_dual_stack:
        listener.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    listener.bind(address)


async def accept_connections(listener: socket.socket) -> AsyncGenerator[socket.socket]:
    loop = asyncio.get_running_loop()
    while True:
        try:
            sock, _ = await loop.sock_accept(listener)
        except OSError:  # too many open files, or the client has left
            await asyncio.sleep(ACCEPT_RETRY_S)
        else:
            yield sock


async def serve(
    listener: socket.socket, protocol_factory: Callable[[], asyncio.Protocol], backlog: int
) -> Callable[[], object]:
    loop = asyncio.get_running_loop()
    return (await loop.create_server(protocol_factory, sock=listener, backlog=backlog)).close


def set_reset_on_close(sock: socket.socket, *, resets: bool) -> None:
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))


def ignore_closed_ports(sock: socket.socket) -> None:
    """Do nothing, because Unix reports closed ports only to connected sockets."""


def can_monitor_sockets() -> bool:
    return False


def wait_until_sent(sock: socket.socket, idle_timeout_s: float, *, ends_on_data: bool) -> None:
    """Return immediately, because the size of the send queue is unknown."""


def duplicate_for_thread(descriptor: int) -> socket.socket | None:
    return socket.socket(fileno=os.dup(descriptor))


def send_file(sock: socket.socket, head: bytes, file: int, at: int, size: int) -> int:
    done = 0
    with suppress(OSError):  # the caller finds out why when it sends the remainder
        done = sock.send(head, _MORE)
        while len(head) <= done < len(head) + size:
            behind = done - len(head)
            sent = os.sendfile(sock.fileno(), file, at + behind, size - behind)
            if not sent:
                break
            done += sent
    return done


def find_default_gateway() -> IPv4Address | None:
    """Ask the ``route`` command of macOS and the BSDs."""
    try:
        result = subprocess.run(  # noqa: S603  # a fixed command
            _ROUTE_COMMAND, capture_output=True, text=True, check=False, timeout=5
        )
        return gateway_in_bsd_route(result.stdout)
    except OSError, ValueError, subprocess.TimeoutExpired:
        return None


def gateway_in_bsd_route(output: str) -> IPv4Address | None:
    """Return the gateway in the output of ``route -n get default``."""
    match = re.search(r"^ *gateway: ([0-9.]+)$", output, re.MULTILINE)
    return None if match is None else IPv4Address(match[1])


def find_routed_addresses() -> list[IPv4Address]:
    return []


def listening_opens_prompt() -> bool:
    return False
