"""Gathers the rest of a long body whose length is known.

It needs no parser, and is passed on `GATHERED` bytes at a time, because each piece costs its
receivers much more than a read.
"""

from contextlib import AbstractContextManager
from typing import Final, Protocol

from aeorsync.wire.limits import MIB

GATHERED: Final = MIB
GATHER_S: Final = 0.05
"""Seconds after which the bytes that have been gathered by then are passed on."""


class Lender(Protocol):
    """Memory of the request that a body belongs to."""

    @property
    def should_save(self) -> bool:
        """Whether memory is short, so that only what is needed should be taken."""

    def try_take(self, size: int) -> bool:
        """Take bytes; returns False if not enough are left."""

    def give(self, size: int) -> None:
        """Give bytes back."""


class Lending(Protocol):
    """Tells the server whose memory the body of a request may take."""

    def __call__(self, lender: Lender) -> AbstractContextManager[None]:
        """Let the body take memory from ``lender`` in this block."""


EXTENSION: Final = "aeorsync.lending"
"""Where a server of ours puts a `Lending` into ``scope["extensions"]``."""


class LongBody:
    """What is to come of one body."""

    def __init__(self, left: int, most: int = GATHERED) -> None:
        """Begin with a body of which ``left`` bytes are to come, ``most`` gathered at a time."""
        self.left = left  # bytes that have not arrived
        self.gather(most)

    @property
    def room(self) -> memoryview:
        """Where to put the next bytes."""
        return self._buffer[self._size : self._size + self.left]

    @property
    def is_due(self) -> bool:
        """Whether the gathered bytes have to be taken before more can be read."""
        return not self.left or self._size == len(self._buffer)

    def gather(self, most: int) -> None:
        """Gather so many bytes at a time from now on; those that were gathered must be taken."""
        self._buffer = memoryview(bytearray(most))
        self._size = 0

    def note(self, size: int) -> None:
        """Count the bytes that were put into `room`."""
        self._size += size
        self.left -= size

    def take(self) -> bytes:
        """Return the gathered bytes, and begin anew."""
        size, self._size = self._size, 0
        return bytes(self._buffer[:size])
