"""Remembers which packs were in the bucket a moment ago, so that it is not asked each time.

Whoever sends a file again relies on what the index says of its chunks. If their pack has gone from
the bucket, what he was told is stored could not be read.
"""

from collections.abc import Collection
from concurrent.futures import Future, wait
from typing import Final

from aeorsync.errors import UnavailableError
from aeorsync.runtime.clock import WallClock
from aeorsync.runtime.concurrency import threads
from aeorsync.runtime.concurrency.threads import waiting
from aeorsync.storage.shared.packs import ObjectPacks

_FRESH_S: Final = 600.0
_KEPT: Final = 100_000
_AT_ONCE: Final = 8
_PATIENCE_S: Final = 2.0
_REST_S: Final = 10.0
"""How long a bucket that does not answer is not asked again."""


class Sights:
    """When each pack was last seen. Safe from any thread."""

    def __init__(self, packs: ObjectPacks, wall: WallClock) -> None:
        self._packs = packs
        self._wall = wall
        self._seen: dict[int, float] = {}
        self._rests_until = 0.0

    def missing(self, numbers: Collection[int]) -> set[int]:
        """Return those packs of which the bucket says that they are not there.

        If it does not answer, nobody knows, and they count as there.
        """
        now = self._wall.monotonic()
        since = now - _FRESH_S
        doubtful = [number for number in numbers if self._seen.get(number, since) <= since]
        gone: set[int] = set()
        for at in range(0, len(doubtful), _AT_ONCE):
            if now < self._rests_until:
                break
            asked = {number: self._ask(number) for number in doubtful[at : at + _AT_ONCE]}
            with waiting():
                wait(asked.values(), _PATIENCE_S)
            told = {number: one.result() for number, one in asked.items() if one.done()}
            gone.update(number for number, is_there in told.items() if is_there is False)
            self._see([number for number, is_there in told.items() if is_there], now)
            if len(told) < len(asked) or None in told.values():
                self._rests_until = self._wall.monotonic() + _REST_S
        return gone

    def _ask(self, number: int) -> Future[bool | None]:
        """Ask whether a pack is there; None if nobody knows."""

        def ask() -> bool | None:
            try:
                return self._packs.has(number)
            except UnavailableError:
                return None

        return threads.worker_pool().submit(ask)

    def _see(self, numbers: Collection[int], now: float) -> None:
        if len(self._seen) > _KEPT:
            self._seen = {}
        self._seen.update(dict.fromkeys(numbers, now))
