"""Detects dead TCP connections, and reads how much of the sent data has arrived.

A connection may be dead although neither side closed it: the machine changed its network, a router
forgot the connection, a cable was pulled. A program that only waits for data never notices. So
`look_after` makes the system probe idle connections, and `flow` returns how much has arrived.

How long the other end may refuse more data is not limited here (``TCP_USER_TIMEOUT``): a server
with a slow disk does that for a while, and an upload to it must not be cut off.
"""

import socket
import struct
from typing import Final, NamedTuple

KEEP_IDLE_S: Final = 4
"""Seconds of silence before the system sends the first probe."""
KEEP_EVERY_S: Final = 1
KEEP_COUNT: Final = 4
"""Probes without an answer, one each `KEEP_EVERY_S`, after which the system ends a connection."""
_REPEATS: Final = 3
# struct tcp_info: icsk_retransmits, tcpi_unacked, tcpi_last_ack_recv, tcpi_bytes_acked,
# tcpi_notsent_bytes
_INFO: Final = struct.Struct("@2xB21xI28xI60xQ16xI")


class Flow(NamedTuple):
    """How much of the data sent on a connection has arrived."""

    taken: int = 0  # bytes that the other machine has acknowledged since the connection began
    is_sending: bool = False  # whether sent data is not acknowledged yet
    is_vain: bool = False  # whether the system has sent that data repeatedly without an answer
    silent_s: float = 0.0  # seconds since the last acknowledgement
    unsent: int = 0  # bytes that the system holds until the other machine has room for them


def look_after(wire: socket.socket) -> None:
    """Make the system end a connection some seconds after the other machine is gone.

    This works for idle connections, too. Connections accepted by a listening socket inherit it.
    """
    wire.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for name, value in (
        ("TCP_KEEPIDLE", KEEP_IDLE_S),
        ("TCP_KEEPINTVL", KEEP_EVERY_S),
        ("TCP_KEEPCNT", KEEP_COUNT),
    ):
        if hasattr(socket, name):
            wire.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


def flow(wire: socket.socket) -> Flow:
    """Return how much of the sent data has arrived; `Flow()` if the system does not know."""
    if not hasattr(socket, "TCP_INFO"):
        return Flow()
    try:
        info = wire.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO.size)
        repeats, unacked, silent_ms, taken, unsent = _INFO.unpack(info)
    except (OSError, struct.error):
        return Flow()
    return Flow(taken, unacked > 0, unacked > 0 and repeats >= _REPEATS, silent_ms / 1000, unsent)
