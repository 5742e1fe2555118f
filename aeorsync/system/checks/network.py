"""Contract checks of the ``network`` part, on the loopback interface."""

import asyncio
import errno
import socket
from collections.abc import Coroutine
from pathlib import Path
from typing import Any, Final, cast

import ifaddr

from aeorsync.system import network, processes
from aeorsync.system.checking import (
    missing_feature,
    require,
    require_error,
)

_TIMEOUT_S: Final = 30.0
_GREETING: Final = b"!"


class _Greeter(asyncio.Protocol):
    """Sends one byte, and then closes the connection or resets it when the client responds."""

    def __init__(self, ended: asyncio.Event, *, resets: bool) -> None:
        self._ended = ended
        self._resets = resets

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.Transport", transport)
        self._transport.write(_GREETING)
        if not self._resets:
            transport.close()

    def data_received(self, data: bytes) -> None:  # noqa: ARG002  # asyncio's signature
        network.set_reset_on_close(self._transport.get_extra_info("socket"), resets=True)
        self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002
        self._ended.set()


def check_exclusive_port(_: Path) -> None:
    """Two programs cannot listen on the same port."""
    with _listen() as first, require_error("the port was bound twice", errno.EADDRINUSE):
        _listen(first.getsockname()[1]).close()


def check_refused_connection(_: Path) -> None:
    """Connecting to a closed port is reported as refused."""
    with _listen() as listener:
        address = listener.getsockname()
    with require_error("the connection succeeded", errno.ECONNREFUSED):
        _run(_connect(address)).close()


def check_keepalive(_: Path) -> None:
    """Outgoing connections are probed while they are idle."""
    with _listen() as listener, _run(_connect(listener.getsockname())) as sock:
        require(sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE), "keepalive is off")


def check_restart(_: Path) -> None:
    """A restarted server can serve on its listener and its port."""
    with _listen() as listener:
        port = listener.getsockname()[1]
        for _round in range(2):
            _run(_serve_one_client(listener)).close()
    with _listen(port) as listener:
        _run(_serve_one_client(listener)).close()


def check_reset(_: Path) -> None:
    """An aborted response ends with a reset, not as if complete."""
    with (
        _listen() as listener,
        require_error("the connection ended in order", errno.ECONNRESET, errno.ECONNABORTED),
        _run(_serve_one_client(listener, resets=True)) as sock,
    ):
        sock.settimeout(_TIMEOUT_S)
        sock.recv(1)


def check_delivery_status(_: Path) -> None:
    """The system reports how much sent data has arrived."""
    with _listen() as listener, _run(_connect(listener.getsockname())) as sock:
        sock.settimeout(_TIMEOUT_S)
        before = network.delivery_status(sock).acked_bytes
        with listener.accept()[0] as server:
            server.settimeout(_TIMEOUT_S)
            sock.sendall(_GREETING)
            server.sendall(server.recv(1))  # the response acknowledges the byte
            sock.recv(1)
            acked = network.delivery_status(sock).acked_bytes - before
    if not acked:
        raise missing_feature("slow uploads are recognized only by their responses")
    require(acked <= len(_GREETING) + 1, "more bytes were acknowledged than sent")


def check_interfaces(_: Path) -> None:
    """Network interfaces and the default gateway can be read."""
    statuses = [network.interface_status(one.name, one.index) for one in ifaddr.get_adapters()]
    require(any(one.is_running for one in statuses), "no interface is running, not even loopback")
    gateway = network.find_default_gateway()
    require(gateway is None or not gateway.is_unspecified, "the gateway has no address")


def _listen(port: int = 0) -> socket.socket:
    listener = socket.socket()
    try:
        network.prepare_listener(listener, ("127.0.0.1", port), is_dual_stack=False)
        listener.listen()
        listener.settimeout(_TIMEOUT_S)
    except OSError:
        listener.close()
        raise
    return listener


def _run(work: Coroutine[Any, Any, socket.socket]) -> socket.socket:
    return processes.run(asyncio.wait_for(work, _TIMEOUT_S))


async def _connect(address: tuple[str, int]) -> socket.socket:
    return await network.connect(socket.AF_INET, address)


async def _serve_one_client(listener: socket.socket, *, resets: bool = False) -> socket.socket:
    """Serve one client with `_Greeter`, and then return the client's socket."""
    loop, ended = asyncio.get_running_loop(), asyncio.Event()
    stop = await network.serve(listener.dup(), lambda: _Greeter(ended, resets=resets), 1)
    sock = await _connect(listener.getsockname())
    try:
        require(await loop.sock_recv(sock, 1) == _GREETING, "the server did not respond")
        if resets:
            await loop.sock_sendall(sock, _GREETING)
        await ended.wait()
    except BaseException:
        sock.close()
        raise
    finally:
        stop()
    return sock
