"""Lets a thread write to a client's socket, past the event loop.

Bytes that were just read and hashed are in the cache of that thread's processor, and the system
takes them from there. Through the event loop they were copied once more, loaded by another
processor, and passed between threads once per MiB: twice the processor time for a long file.

Bytes that need no check here are not read at all: the system sends them from its cache.

Writing never blocks. Bytes that the socket does not take at once are left for the event loop.
"""

import os
import socket
from contextlib import AbstractAsyncContextManager, suppress
from typing import Final, Protocol, Self

from aeorsync.core.hashing import Buffer

TURN: Final = 4 << 20
"""Bytes that a thread writes before it is free for other work."""
_MORE: Final = getattr(socket, "MSG_MORE", 0)
"""Tells the system to send these bytes together with the next ones."""


class ByteSink(Protocol):
    """Takes bytes, in order, until it has enough."""

    def take(self, data: Buffer) -> bool:
        """Take all of ``data``; returns whether the sink wants more."""


class SocketWriter:
    """Writes to a socket without blocking; use it in a ``with`` block, in one thread at a time."""

    def __init__(self, descriptor: int) -> None:
        """Prepare to write to a socket.

        It must be non-blocking, and no data may wait to be sent on it. Raises `OSError` if this
        process has too many files open.
        """
        # A copy: if the connection is closed meanwhile, its number may soon be another file's.
        self._socket = socket.socket(fileno=os.dup(descriptor))
        self.sent = 0  # bytes that the socket took
        # Bytes that the socket did not take; they have to be sent before any others.
        self.rest: Buffer = b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._socket.close()

    def take(self, data: Buffer) -> bool:
        """See `ByteSink`."""
        left = memoryview(data)
        while left:
            try:
                written = self._socket.send(left)
            except OSError:
                # The socket is full, or the client has gone, which the event loop will notice.
                self.rest = left
                return False
            self.sent += written
            left = left[written:]
        return self.sent < TURN

    def take_file(self, head: bytes, file: int, at: int, size: int) -> int:
        """Take some bytes and, behind them, a range of a file, which is not read here.

        Returns how many bytes of both together were taken. There are fewer if the socket is full,
        or if the file cannot be read; the caller then reads the others, and takes care of them.
        """
        done = 0
        # After any error, the caller finds out why.
        with suppress(OSError):
            done = self._socket.send(head, _MORE)
            while len(head) <= done < len(head) + size:
                behind = done - len(head)
                sent = os.sendfile(self._socket.fileno(), file, at + behind, size - behind)
                if not sent:
                    break
                done += sent
        self.sent += done
        return done


class Outlets(Protocol):
    """Provides a writer as soon as no other data waits to be sent; None where it cannot."""

    def __call__(
        self, *, is_light: bool = False
    ) -> AbstractAsyncContextManager[SocketWriter | None]:
        """Provide a writer for one turn.

        ``is_light`` says that the thread does next to nothing but write. Of others, one has a
        writer at a time.
        """


EXTENSION: Final = "aeorsync.outlets"
"""Name of the ASGI extension in which the server offers `Outlets`."""
