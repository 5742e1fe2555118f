"""The ``network`` part for Linux."""

import fcntl
import select
import socket
import struct
import sys
import termios
import time
from contextlib import suppress
from ipaddress import IPv4Address
from pathlib import Path
from typing import Final

from aeorsync.system.interface.network import DeliveryStatus, InterfaceStatus
from aeorsync.system.posix import network as posix
from aeorsync.system.posix.network import (
    accept_connections,
    connect,
    duplicate_for_thread,
    ignore_closed_ports,
    listening_opens_prompt,
    prepare_listener,
    send_file,
    serve,
    set_reset_on_close,
)

_IS_LINUX: Final[bool] = sys.platform == "linux"
_STALLED_RETRANSMITS: Final = 3
# struct tcp_info: icsk_retransmits, tcpi_unacked, tcpi_last_ack_recv, tcpi_bytes_acked,
# tcpi_notsent_bytes
_INFO: Final = struct.Struct("@2xB21xI28xI60xQ16xI")
_TCP_INFO: Final[int | None] = getattr(socket, "TCP_INFO", None)
_SIOCOUTQ: Final = termios.TIOCOUTQ
_SIOCGIFFLAGS: Final = 0x8913
_IFREQ: Final = struct.Struct("16sH22x")
_SIOCGIFADDR: Final = 0x8915
_IFREQ_ADDRESS: Final = struct.Struct("20x4s16x")
_IFF_POINTOPOINT: Final = 0x10
_IFF_RUNNING: Final = 0x40
# Unlike /proc/net, this path also exists in a systemd unit with ProcSubset=pid.
_ROUTES: Final = Path("/proc/self/net/route")
_UP_AND_GATEWAY_FLAGS: Final = 0x3


def delivery_status(sock: socket.socket) -> DeliveryStatus:
    if _TCP_INFO is None:
        return DeliveryStatus()
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, _INFO.size)
        retransmits, unacked, silent_ms, acked_bytes, unsent = _INFO.unpack(info)
    except OSError, struct.error:
        return DeliveryStatus()
    return DeliveryStatus(
        acked_bytes,
        unacked > 0,
        unacked > 0 and retransmits >= _STALLED_RETRANSMITS,
        silent_ms / 1000,
        unsent,
    )


def can_monitor_sockets() -> bool:
    return _IS_LINUX


def wait_until_sent(sock: socket.socket, idle_timeout_s: float, *, ends_on_data: bool) -> None:
    poller = select.poll()  # select() does not support descriptors above 1023
    if ends_on_data:
        poller.register(sock, select.POLLIN)
    poll_s = 0.001
    left, since = _unacknowledged_bytes(sock), time.monotonic()
    while left:
        if poller.poll(1000 * poll_s):
            return
        poll_s, now = min(2 * poll_s, 0.2), time.monotonic()
        if (still := _unacknowledged_bytes(sock)) < left:
            left, since = still, now
        elif now - since > idle_timeout_s:
            raise TimeoutError("the server timed out")


def _unacknowledged_bytes(sock: socket.socket) -> int:
    if not _IS_LINUX:
        return 0
    size: int = struct.unpack("i", fcntl.ioctl(sock, _SIOCOUTQ, b"\0" * 4))[0]
    return size


def interface_status(name: str, index: int | None) -> InterfaceStatus:  # noqa: ARG001
    if _IS_LINUX:
        with suppress(OSError, UnicodeError), socket.socket(type=socket.SOCK_DGRAM) as probe:
            reply = fcntl.ioctl(probe, _SIOCGIFFLAGS, _IFREQ.pack(name.encode(), 0))
            flags = _IFREQ.unpack(reply)[1]
            return InterfaceStatus(bool(flags & _IFF_RUNNING), bool(flags & _IFF_POINTOPOINT))
    return InterfaceStatus()


def find_routed_addresses() -> list[IPv4Address]:
    try:
        routes = _ROUTES.read_text("utf-8", errors="replace").splitlines()[1:]
    except OSError:
        return []
    addresses = []
    for name in dict.fromkeys(route.split()[0] for route in routes):
        status = interface_status(name, None)
        if status.is_running and not status.is_tunnel:
            with suppress(OSError), socket.socket(type=socket.SOCK_DGRAM) as probe:
                reply = fcntl.ioctl(probe, _SIOCGIFADDR, _IFREQ.pack(name.encode(), 0))
                addresses.append(IPv4Address(_IFREQ_ADDRESS.unpack(reply)[0]))
    return addresses


def find_default_gateway() -> IPv4Address | None:
    if not _IS_LINUX:
        return posix.find_default_gateway()
    try:
        return gateway_in_linux_routes(_ROUTES.read_text("ascii", errors="replace"))
    except OSError, ValueError:
        return None


def gateway_in_linux_routes(table: str) -> IPv4Address | None:
    """Return the gateway of the default route with the lowest metric."""
    defaults = []
    for line in table.splitlines()[1:]:
        _, destination, gateway, flags, _, _, metric, mask, *_ = line.split()
        is_usable = int(flags, 16) & _UP_AND_GATEWAY_FLAGS == _UP_AND_GATEWAY_FLAGS
        if is_usable and int(destination, 16) == int(mask, 16) == 0:
            defaults.append((int(metric), IPv4Address(socket.ntohl(int(gateway, 16)))))
    return min(defaults, key=lambda route: route[0])[1] if defaults else None
