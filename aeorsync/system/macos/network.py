"""The ``network`` part for macOS."""

import errno
import fcntl
import socket
import struct
from contextlib import suppress
from typing import Final

from aeorsync.system import fallbacks
from aeorsync.system.interface.network import DeliveryStatus, InterfaceStatus
from aeorsync.system.posix import network as posix
from aeorsync.system.posix.network import (
    accept_connections,
    can_monitor_sockets,
    connect,
    duplicate_for_thread,
    find_default_gateway,
    find_routed_addresses,
    ignore_closed_ports,
    listening_opens_prompt,
    prepare_listener,
    send_file,
    serve,
    wait_until_sent,
)

_TCP_CONNECTION_INFO: Final = 0x106
_INFO: Final = struct.Struct("=32xI28xQQ")
"""Of ``struct tcp_connection_info``: tcpi_snd_sbbytes, tcpi_txbytes, tcpi_txretransmitbytes."""
_SIOCGIFFLAGS: Final = 0xC0206911
_IFREQ: Final = struct.Struct("16sH14x")
_IFF_UP, _IFF_POINTOPOINT, _IFF_RUNNING = 0x1, 0x10, 0x40
_VIRTUAL_MACHINE_INTERFACES: Final = ("bridge1", "vmenet", "vmnet", "vboxnet", "vnic")
"""Name prefixes. macOS numbers the bridges of its virtual machines from ``bridge100``."""


def set_reset_on_close(sock: socket.socket, *, resets: bool) -> None:
    try:
        posix.set_reset_on_close(sock, resets=resets)
    except OSError as error:
        if error.errno != errno.EINVAL:  # macOS refuses options once a connection has ended
            raise


def delivery_status(sock: socket.socket) -> DeliveryStatus:
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, _TCP_CONNECTION_INFO, _INFO.size)
        buffered, sent, sent_again = _INFO.unpack(info)
    except OSError, struct.error:
        return DeliveryStatus()
    if sent_again > sent:
        fallbacks.record("TCP_CONNECTION_INFO", "its counters contradict each other")
        return DeliveryStatus()
    # macOS does not count acknowledged bytes. It sends new bytes only while acknowledgements
    # arrive, so their count is at most one window ahead and stops at the same time.
    return DeliveryStatus(acked_bytes=sent - sent_again, is_sending=buffered > 0)


def interface_status(name: str, index: int | None) -> InterfaceStatus:  # noqa: ARG001
    is_host_only = name.startswith(_VIRTUAL_MACHINE_INTERFACES)
    with suppress(OSError, UnicodeError), socket.socket(type=socket.SOCK_DGRAM) as probe:
        flags = _IFREQ.unpack(fcntl.ioctl(probe, _SIOCGIFFLAGS, _IFREQ.pack(name.encode(), 0)))[1]
        is_running = bool(flags & _IFF_UP and flags & _IFF_RUNNING)
        return InterfaceStatus(is_running, bool(flags & _IFF_POINTOPOINT), is_host_only)
    return InterfaceStatus(is_host_only=is_host_only)
