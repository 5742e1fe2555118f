"""Detects dead TCP connections, and reports how much sent data was acknowledged.

A connection may be dead although neither side closed it: the machine changed networks, a router
dropped the connection, or a cable was unplugged. A program that only waits for data never notices.
`enable_keepalive` makes the kernel probe idle connections, and `delivery_status` reports delivery
progress.

``TCP_USER_TIMEOUT`` is not set. A server with a slow disk may stop accepting data for a while, and
that must not abort an upload.
"""

import socket
import struct
from typing import Final, NamedTuple

KEEP_IDLE_S: Final = 4
"""Seconds of silence before the system sends the first probe."""
KEEP_EVERY_S: Final = 1
KEEP_COUNT: Final = 4
"""Unanswered probes, one every `KEEP_EVERY_S`, after which the kernel closes a connection."""
_STALLED_RETRANSMITS: Final = 3
# struct tcp_info: icsk_retransmits, tcpi_unacked, tcpi_last_ack_recv, tcpi_bytes_acked,
# tcpi_notsent_bytes
_INFO: Final = struct.Struct("@2xB21xI28xI60xQ16xI")


class DeliveryStatus(NamedTuple):
    """How much of the data sent on a connection has arrived."""

    acked_bytes: int = (
        0  # bytes that the other machine has acknowledged since the connection began
    )
    is_sending: bool = False  # whether sent data is not acknowledged yet
    is_stalled: bool = False  # whether that data was retransmitted repeatedly with no response
    silent_s: float = 0.0  # seconds since the last acknowledgement
    unsent: int = 0  # bytes that the kernel holds until the receiver has buffer space


def enable_keepalive(sock: socket.socket) -> None:
    """Make the kernel close a connection a few seconds after the remote host disappears.

    Keepalive also covers idle connections. Connections accepted by a listening socket inherit the
    setting.
    """
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", KEEP_IDLE_S),
        ("TCP_KEEPINTVL", KEEP_EVERY_S),
        ("TCP_KEEPCNT", KEEP_COUNT),
    ):
        if hasattr(socket, name):
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def delivery_status(sock: socket.socket) -> DeliveryStatus:
    """Return how much of the sent data has arrived, or the defaults if that is unknown."""
    if not hasattr(socket, "TCP_INFO"):
        return DeliveryStatus()
    try:
        info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO.size)
        retransmits, unacked, silent_ms, acked_bytes, unsent = _INFO.unpack(info)
    except (OSError, struct.error):
        return DeliveryStatus()
    return DeliveryStatus(
        acked_bytes,
        unacked > 0,
        unacked > 0 and retransmits >= _STALLED_RETRANSMITS,
        silent_ms / 1000,
        unsent,
    )
