"""Lets a worker thread write directly to a client's socket, bypassing the event loop.

Bytes that were just read and hashed are still in that thread's CPU cache, and the kernel copies
them from there. Sending them through the event loop required another copy, a load by another CPU
and a thread handoff per MiB, which doubled the CPU time for a large file.

Bytes that need no verification here are not read at all: the kernel sends them from its cache.

Writing never blocks. Bytes that the socket does not accept immediately are left for the event
loop.
"""

import socket
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol, Self

from aeorsync.core.hashing import Buffer
from aeorsync.system import network

MAX_BYTES_PER_ROUND: Final = 4 << 20
"""Bytes that a thread writes before it is free for other work."""


class ByteSink(Protocol):
    """Accepts bytes in order until it is full."""

    def write(self, data: Buffer) -> bool:
        """Accept all of ``data``, and return whether the sink can accept more."""


class SocketWriter:
    """Writes to a socket without blocking; use it in a ``with`` block, in one thread at a time."""

    def __init__(self, sock: socket.socket) -> None:
        """Take over a duplicate of a connection's socket (`network.duplicate_for_thread`).

        It must be non-blocking, and no data may wait to be sent on it. The original descriptor
        would not do: if the connection closes, its number may be reused.
        """
        self._socket = sock
        self.sent = 0  # bytes that the socket accepted
        # Bytes that the socket did not accept. They must be sent before any others.
        self.unsent: Buffer = b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def write(self, data: Buffer) -> bool:
        """Send what fits, leaving the rest in `unsent`. Return whether more may be written."""
        left = memoryview(data)
        while left:
            try:
                written = self._socket.send(left)
            except OSError:
                # The socket is full, or the client has gone, which the event loop will notice.
                self.unsent = left
                return False
            self.sent += written
            left = left[written:]
        return self.sent < MAX_BYTES_PER_ROUND

    def send_file(self, head: bytes, file: int, at: int, size: int) -> int:
        """Send ``head`` followed by a range of a file, without reading the file.

        Returns the total number of bytes sent. The count is short if the socket is full or the
        file is unreadable. The caller must then read and send the remainder.
        """
        done = network.send_file(self._socket, head, file, at, size)
        self.sent += done
        return done


class SocketWriterProvider(Protocol):
    """Provides a writer once no other data is queued, or None if that is impossible."""

    def __call__(
        self, *, is_light: bool = False
    ) -> AbstractAsyncContextManager[SocketWriter | None]:
        """Provide a writer for one round of writes.

        ``is_light`` means that the thread does almost nothing but write. Among threads that are
        not light, only one holds a writer at a time.
        """


ASGI_EXTENSION: Final = "aeorsync.outlets"
"""Name of the ASGI extension in which the server offers `SocketWriterProvider`."""
