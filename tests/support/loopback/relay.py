"""A TCP relay between two nodes that a test can cut, stall, throttle and restore."""

import socket
import threading
import time
from contextlib import suppress
from typing import Self

_PIECE = 1 << 16


class Relay:
    """Forwards connections to a local port.

    Attributes:
        url: The relay's URL.
        passed: The number of bytes forwarded to the target.
        returned: The number of bytes forwarded from the target.
        heard: If a test sets this buffer, it records all bytes forwarded to the target.
        rate: The limit in bytes per second for each direction, shared by all connections. 0 means
            no limit.
    """

    def __init__(self, target: int, rate: float = 0) -> None:
        """Listen on a free port.

        Args:
            target: The port to forward connections to.
            rate: The initial rate limit.
        """
        self.rate = rate
        self.captured: bytearray | None = None
        self._free_at = {True: 0.0, False: 0.0}
        self.target = target
        self.bytes_forwarded = 0
        self.bytes_returned = 0
        self._is_cut = threading.Event()
        self._may_flow = threading.Event()
        self._may_flow.set()
        self._blackholed = threading.Event()
        self._lock = threading.Lock()
        self._open: set[socket.socket] = set()
        self._threads: list[threading.Thread] = []
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.url = f"http://127.0.0.1:{self._listener.getsockname()[1]}"
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    @property
    def is_cut(self) -> bool:
        """Whether the relay is refusing connections."""
        return self._is_cut.is_set()

    def cut(self) -> None:
        """Break every connection and refuse new ones."""
        self._is_cut.set()
        with self._lock:
            for end in self._open:
                with suppress(OSError):
                    end.shutdown(socket.SHUT_RDWR)

    def restore(self) -> None:
        """Undo `cut` and `stall`."""
        self._is_cut.clear()
        self._may_flow.set()

    def stall(self) -> None:
        """Keep accepting connections, but forward no data."""
        self._may_flow.clear()

    def blackhole_connections(self) -> None:
        """Silently drop all further data of the open connections. New connections work.

        This simulates a computer that changes networks or wakes up in another network.
        """
        self._blackholed, old = threading.Event(), self._blackholed
        old.set()

    def close(self) -> None:
        """Close all connections and stop the relay."""
        self.cut()
        self._may_flow.set()
        with suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self._thread.join()
        for thread in self._threads:
            thread.join()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _accept(self) -> None:
        while True:
            try:
                near, _ = self._listener.accept()
            except OSError:
                return
            thread = threading.Thread(target=self._serve, args=(near,), daemon=True)
            self._threads = [one for one in self._threads if one.is_alive()]
            self._threads.append(thread)
            thread.start()

    def _serve(self, near: socket.socket) -> None:
        is_blackholed = self._blackholed
        with near:
            if self._is_cut.is_set():
                return
            try:
                far = socket.create_connection(("127.0.0.1", self.target), timeout=10)
            except OSError:
                return
            with far:
                far.settimeout(None)
                for end in (near, far):
                    # Otherwise Nagle's algorithm delays a message in two pieces by 40 ms.
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                with self._lock:
                    self._open |= {near, far}
                if self._is_cut.is_set():
                    self.cut()
                ends = far, near, is_blackholed
                back = threading.Thread(target=self._forward, args=ends, daemon=True)
                back.start()
                self._forward(near, far, is_blackholed, is_forward=True)
                back.join()
                with self._lock:
                    self._open -= {near, far}

    def _throttle(self, size: int, *, is_forward: bool) -> None:
        """Sleep as long as the rate limit requires."""
        if self.rate:
            with self._lock:
                begins = max(time.monotonic(), self._free_at[is_forward])
                self._free_at[is_forward] = ends = begins + size / self.rate
            time.sleep(max(0.0, ends - time.monotonic()))

    def _forward(
        self,
        source: socket.socket,
        sink: socket.socket,
        is_blackholed: threading.Event,
        *,
        is_forward: bool = False,
    ) -> None:
        with suppress(OSError):
            while piece := source.recv(_PIECE // 8 if self.rate else _PIECE):
                self._may_flow.wait()
                if is_blackholed.is_set():
                    continue
                self._throttle(len(piece), is_forward=is_forward)
                if is_forward and self.captured is not None:
                    self.captured += piece
                sink.sendall(piece)
                if is_forward:
                    self.bytes_forwarded += len(piece)
                else:
                    self.bytes_returned += len(piece)
        with suppress(OSError):
            if is_blackholed.is_set():
                self._is_cut.wait()
            sink.shutdown(socket.SHUT_WR)
