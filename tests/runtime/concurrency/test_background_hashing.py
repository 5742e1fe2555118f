"""A large file has the same hash whether it is hashed inline or in the background."""

from collections.abc import Callable
from concurrent.futures import Future
from contextlib import ExitStack
from typing import Any

from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.core.hashing import hasher
from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.concurrency.background_hashing import (
    MAX_BACKGROUND_FILES,
    MIN_BACKGROUND_BYTES,
    BackgroundHasher,
)

SIZES = [
    0,
    1,
    70_000,
    MIN_BACKGROUND_BYTES - 1,
    MIN_BACKGROUND_BYTES,
    MIN_BACKGROUND_BYTES + 1,
    3 * MIN_BACKGROUND_BYTES,
]


class CountingPool(threads.ThreadWorkerPool):
    """A worker pool that counts submitted calls."""

    def __init__(self) -> None:
        self.asked = 0

    def submit(self, call: Callable[[], Any]) -> Future[Any]:
        """Count the call and submit it."""
        self.asked += 1
        return super().submit(call)


class BusyPool(CountingPool):
    """A worker pool that never has a free worker."""

    def submit(self, call: Callable[[], Any]) -> Future[Any]:
        """Count the call and never run it."""
        del call
        self.asked += 1
        return Future()


def hashes(sizes: list[int]) -> tuple[bytes, bytes]:
    """Return the background hash and the expected hash."""
    plain = hasher()
    with BackgroundHasher() as ahead:
        for number, size in enumerate(sizes):
            pieces = [bytes([number + 1]) * (size // 3), bytes([number + 2]) * (size - size // 3)]
            ahead.update(pieces)
            plain.update(b"".join(pieces))
        assert ahead.digest() == ahead.digest()
        return ahead.digest(), plain.digest()


@settings(max_examples=25)
@given(st.lists(st.sampled_from(SIZES), max_size=5))
def test_hash_does_not_depend_on_piece_sizes(sizes: list[int]) -> None:
    ahead, plain = hashes(sizes)
    assert ahead == plain


def test_large_pieces_are_hashed_in_the_background_and_small_pieces_inline() -> None:
    crew = CountingPool()
    with threads.use_worker_pool(crew):
        hashes([MIN_BACKGROUND_BYTES - 1] * 3)
        assert crew.asked == 0
        hashes([MIN_BACKGROUND_BYTES, 3 * MIN_BACKGROUND_BYTES, MIN_BACKGROUND_BYTES - 1])
        assert crew.asked == 2


def test_caller_hashes_inline_when_no_worker_is_free() -> None:
    crew = BusyPool()
    with threads.use_worker_pool(crew):
        ahead, plain = hashes(SIZES)
    assert ahead == plain
    assert crew.asked > 1


def test_background_hashing_has_a_concurrency_limit() -> None:
    crew = CountingPool()
    with threads.use_worker_pool(crew):
        with ExitStack() as turns:
            for _ in range(MAX_BACKGROUND_FILES):
                turns.enter_context(BackgroundHasher())
            ahead, plain = hashes([2 * MIN_BACKGROUND_BYTES])
            assert ahead == plain
            assert crew.asked == 0
        hashes([2 * MIN_BACKGROUND_BYTES])
        assert crew.asked == 1
