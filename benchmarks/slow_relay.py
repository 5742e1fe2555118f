"""A TCP relay on loopback that simulates the latency and bandwidth of a long-distance line.

All connections share the bandwidth of each direction, and a new connection costs one round trip.
Packet loss and TCP slow start are not simulated.
"""

import queue
import socket
import threading
import time
from contextlib import suppress
from typing import Self

_READ_BYTES = 32 * 1024
_BUFFER_S = 0.03
"""How far a sender may run ahead of the line, as with the buffer of a router."""


class _Direction:
    """One direction of the line."""

    def __init__(self, delay: float, rate: float) -> None:
        self._delay, self._rate = delay, rate
        self._lock = threading.Lock()
        self._free_at = 0.0
        self.carried_bytes = 0

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        """Forward data until the source closes its side."""
        in_transit: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()
        delivery = threading.Thread(target=_deliver, args=(in_transit, sink), daemon=True)
        delivery.start()
        with suppress(OSError):
            while data := source.recv(_READ_BYTES):
                with self._lock:
                    sent_at = max(time.monotonic(), self._free_at) + len(data) / self._rate
                    self._free_at = sent_at
                    self.carried_bytes += len(data)
                in_transit.put((sent_at + self._delay, data))
                _sleep_until(sent_at - _BUFFER_S)
        in_transit.put((time.monotonic() + self._delay, b""))
        delivery.join()


class SlowRelay:
    """Forwards connections to a local port.

    Attributes:
        port: The port that the relay listens on.
    """

    def __init__(self, target: int, round_trip: float, rate: float) -> None:
        """``round_trip`` is in seconds, and ``rate`` in bytes per second for each direction."""
        self._target, self._round_trip = target, round_trip
        self._up, self._down = _Direction(round_trip / 2, rate), _Direction(round_trip / 2, rate)
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self._listener.getsockname()[1]
        self._thread = threading.Thread(target=self._accept, daemon=True)

    @property
    def carried_bytes(self) -> int:
        """The bytes that have entered the line, in both directions."""
        return self._up.carried_bytes + self._down.carried_bytes

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._thread.join()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        time.sleep(self._round_trip)  # the TCP handshake
        with (
            client,
            suppress(OSError),
            socket.create_connection(("127.0.0.1", self._target)) as server,
        ):
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            down = threading.Thread(target=self._down.forward, args=(server, client), daemon=True)
            down.start()
            self._up.forward(client, server)
            down.join()


def _deliver(in_transit: queue.SimpleQueue[tuple[float, bytes]], sink: socket.socket) -> None:
    """Send each piece of data at its time of arrival. Empty data ends the stream."""
    with suppress(OSError):
        while True:
            arrival, data = in_transit.get()
            _sleep_until(arrival)
            if not data:
                sink.shutdown(socket.SHUT_WR)
                return
            sink.sendall(data)


def _sleep_until(moment: float) -> None:
    if (seconds := moment - time.monotonic()) > 0:
        time.sleep(seconds)
