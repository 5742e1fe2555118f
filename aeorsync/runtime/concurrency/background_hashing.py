"""Hashes a long file in another thread while its next bytes are fetched."""

import threading
from collections.abc import Sequence
from concurrent.futures import Future
from functools import partial
from typing import Final, Self

from blake3 import blake3

from aeorsync.core.hashing import Buffer, Hash, hasher
from aeorsync.runtime.concurrency import threads

MIN_BACKGROUND_BYTES: Final = 1 << 20
"""Smaller inputs are hashed inline, because the handoff to a thread would take as long."""
MAX_BACKGROUND_FILES: Final = 4
"""The maximum number of files hashed in the background concurrently, because their bytes stay in
memory meanwhile. Additional files are hashed in the calling thread."""
_background_slots = threading.BoundedSemaphore(MAX_BACKGROUND_FILES)


class BackgroundHasher:
    """A context manager that hashes one file.

    Use it from one thread at a time, which may be a pool thread.
    """

    def __init__(self, state: blake3 | None = None) -> None:
        """Prepare to hash a file, or to add to ``state``, which is current after the block."""
        self._hasher = hasher() if state is None else state
        self._has_slot = _background_slots.acquire(blocking=False)
        self._hashing: tuple[Sequence[Buffer], Future[None]] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._wait()
        if self._has_slot:
            _background_slots.release()

    def update(self, pieces: Sequence[Buffer]) -> None:
        """Add the next bytes, in order; they must not change any more."""
        self._wait()
        if self._has_slot and sum(map(len, pieces)) >= MIN_BACKGROUND_BYTES:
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
        """Wait for the background hashing, or hash inline if it has not started.

        Otherwise all pool threads could deadlock waiting for each other.
        """
        if self._hashing is None:
            return
        (pieces, adding), self._hashing = self._hashing, None
        if adding.cancel():
            self._add(pieces)
        else:
            adding.result()
