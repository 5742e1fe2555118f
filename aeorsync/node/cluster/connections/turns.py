"""Lets the peer connections of a node take turns with their first pull.

A node that returns to a mesh could list the same changes from every peer. Instead, `MAX_TURNS`
connections pull first. The others then usually recognize their peer's trees, and list nothing
(`cluster.connections.peer_trees`).

A turn only saves work, so nothing depends on it. A connection pulls without one after
`MAX_TURN_WAIT_S`, or as soon as its pull is urgent.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from aeorsync.runtime.concurrency.task_group import wait_for_event

MAX_TURNS: Final = 3
"""Number of first pulls that run at a time."""
MAX_TURN_WAIT_S: Final = 5.0
"""Longest time for which slow or frozen peers can delay another connection."""


class FirstPullTurns:
    """The running and waiting first pulls of one node. Belongs to its event loop."""

    def __init__(self) -> None:
        self._running = 0
        self._waiting: list[asyncio.Event] = []

    @asynccontextmanager
    async def take(self, may_start: asyncio.Event) -> AsyncIterator[None]:
        """Wait for a turn, and hold it. The caller can end the wait by setting ``may_start``."""
        if self._running >= MAX_TURNS:
            self._waiting.append(may_start)
            try:
                await wait_for_event(may_start, MAX_TURN_WAIT_S)
            finally:
                self._waiting.remove(may_start)
        self._running += 1
        try:
            yield
        finally:
            self._running -= 1
            free_turns = max(0, MAX_TURNS - self._running)
            for waiter in self._waiting[:free_turns]:
                waiter.set()
