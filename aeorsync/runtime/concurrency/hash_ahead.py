"""Hashes a long file in another thread while its next bytes are fetched."""

import threading
from collections.abc import Sequence
from concurrent.futures import Future
from functools import partial
from typing import Final, Self

from aeorsync.core.hashing import Buffer, Hash, hasher
from aeorsync.runtime.concurrency import threads

LEAST: Final = 1 << 20
"""Fewer bytes are hashed at once, since passing them to the other thread would take as long."""
MOST_AHEAD: Final = 4
"""Files that are hashed in another thread at the same time, since the bytes of each stay in memory
meanwhile. Further files are hashed in the calling thread."""
_turns = threading.BoundedSemaphore(MOST_AHEAD)


class HasherAhead:
    """Hashes one file, in a ``with`` block; used by one thread at a time, also of the pool."""

    def __init__(self) -> None:
        """Prepare to hash a file."""
        self._hasher = hasher()
        self._has_turn = _turns.acquire(blocking=False)
        self._hashing: tuple[Sequence[Buffer], Future[None]] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._wait()
        if self._has_turn:
            _turns.release()

    def update(self, pieces: Sequence[Buffer]) -> None:
        """Add the next bytes, in order; they must not change any more."""
        self._wait()
        if self._has_turn and sum(map(len, pieces)) >= LEAST:
            adding = threads.worker_pool().submit(partial(self._add, pieces))
            self._hashing = pieces, adding
        else:
            self._add(pieces)

    def digest(self) -> Hash:
        """Return the hash of all bytes so far."""
        self._wait()
        return self._hasher.digest()

    def _add(self, pieces: Sequence[Buffer]) -> None:
        for piece in pieces:
            self._hasher.update(piece)

    def _wait(self) -> None:
        """Wait until the other thread has hashed, or hash here if it has not begun.

        Otherwise all threads of the pool could be waiting for one another.
        """
        if self._hashing is None:
            return
        (pieces, adding), self._hashing = self._hashing, None
        if adding.cancel():
            self._add(pieces)
        else:
            adding.result()
