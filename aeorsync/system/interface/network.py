"""The ``network`` part: connecting, listening, socket options, interfaces and routes.

A connection may be dead although neither side closed it: the machine changed networks, a router
dropped the connection, or a cable was unplugged. A program that only waits for data never notices.
`Network.connect` therefore makes the system probe idle connections, and `Network.delivery_status`
reports delivery progress.

``TCP_USER_TIMEOUT`` is not set. A server with a slow disk may stop accepting data for a while, and
that must not abort an upload.
"""

from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

if TYPE_CHECKING:
    import asyncio
    import socket
    from collections.abc import AsyncGenerator, Callable
    from ipaddress import IPv4Address

KEEPALIVE_IDLE_S: Final = 4
"""Seconds of silence before the system sends the first probe."""
KEEPALIVE_INTERVAL_S: Final = 1
KEEPALIVE_COUNT: Final = 4
"""Unanswered probes, one every `KEEPALIVE_INTERVAL_S`, after which a connection is closed."""
ACCEPT_RETRY_S: Final = 0.05
"""The pause after a failed accept."""


class DeliveryStatus(NamedTuple):
    """How much of the data sent on a connection has arrived. The defaults mean "unknown"."""

    acked_bytes: int = 0  # bytes that the other machine has acknowledged so far
    is_sending: bool = False  # whether sent data is not acknowledged yet
    is_stalled: bool = False  # whether that data was retransmitted repeatedly with no response
    silent_s: float = 0.0  # seconds since the last acknowledgement
    unsent: int = 0  # bytes that the kernel holds until the receiver has buffer space


class InterfaceStatus(NamedTuple):
    """The state and kind of a network interface. The defaults mean "unknown"."""

    is_running: bool = True
    is_tunnel: bool = False  # as for a VPN
    is_host_only: bool = False  # whether it leads only to local containers or virtual machines


class Network(Protocol):
    """Opens TCP connections and describes this machine's networks."""

    async def connect(
        self, family: socket.AddressFamily, address: tuple[Any, ...]
    ) -> socket.socket:
        """Connect to a numeric address, and return a non-blocking socket with keepalive.

        Raises `OSError` with a portable ``errno`` and a ``strerror`` that users can read.
        """

    def prepare_listener(
        self, listener: socket.socket, address: tuple[Any, ...], *, is_dual_stack: bool
    ) -> None:
        """Set the options of a TCP socket, and bind it.

        No other program can listen on its port, and a restarted server can bind the port again.
        An IPv6 socket also accepts IPv4 connections only with ``is_dual_stack``.
        """

    def accept_connections(self, listener: socket.socket) -> AsyncGenerator[socket.socket]:
        """Yield the connections of a non-blocking listener, and continue after failed accepts.

        Close the generator before the listener. Another event loop can then use the listener.
        """

    async def serve(
        self,
        listener: socket.socket,
        protocol_factory: Callable[[], asyncio.Protocol],
        backlog: int,
    ) -> Callable[[], object]:
        """Give each connection of a listener to a new protocol, and continue after failed accepts.

        Returns a function that stops accepting and closes the listener.
        """

    def set_reset_on_close(self, sock: socket.socket, *, resets: bool) -> None:
        """Set whether a connection ends with a TCP reset, even if this process is killed."""

    def delivery_status(self, sock: socket.socket) -> DeliveryStatus:
        """Return how much of the sent data has arrived, as far as the system reports it."""

    def ignore_closed_ports(self, sock: socket.socket) -> None:
        """Keep an unconnected UDP socket receiving after it has sent to a closed port."""

    def can_monitor_sockets(self) -> bool:
        """Whether `wait_until_sent` works, and the event loop can watch a library's sockets."""

    def wait_until_sent(
        self, sock: socket.socket, idle_timeout_s: float, *, ends_on_data: bool
    ) -> None:
        """Block until the other machine has acknowledged the whole send buffer.

        With ``ends_on_data``, received data also ends the wait. Without `can_monitor_sockets`, the
        call returns immediately.

        Raises:
            TimeoutError: Nothing was acknowledged for ``idle_timeout_s``.
        """

    def duplicate_for_thread(self, descriptor: int) -> socket.socket | None:
        """Return a copy of an event loop's socket, to which another thread may write.

        Returns None if the event loop does not allow that.
        """

    def send_file(self, sock: socket.socket, head: bytes, file: int, at: int, size: int) -> int:
        """Send ``head`` and a range of a file to a result of `duplicate_for_thread`.

        Returns the total number of bytes sent, and never blocks. The count is short if the socket
        is full, the file is unreadable, or the system cannot send files.
        """

    def interface_status(self, name: str, index: int | None) -> InterfaceStatus:
        """Describe a network interface, given its name and index from ``ifaddr``. Blocking."""

    def find_default_gateway(self) -> IPv4Address | None:
        """Return the default IPv4 gateway, if any, without sending a packet. Blocking."""

    def find_routed_addresses(self) -> list[IPv4Address]:
        """Return this machine's IPv4 addresses, for a process that may not list its interfaces.

        Tunnels are left out. The list is empty on systems that have no such restriction. Blocking.
        """

    def listening_opens_prompt(self) -> bool:
        """Whether the default firewall asks the user when a program binds a fixed port."""
