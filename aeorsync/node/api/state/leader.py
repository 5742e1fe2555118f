"""Tracks the leader among the processes of one node, and keeps each process up to date.

The *leader* runs the node's background work: peer connections, tasks and garbage collection. The
other processes forward to it the requests that only it can handle (`api.forwarding`).

A client that writes through one process may read through another. Each request therefore first
queries the store for the newest head. Requests that arrive during a query share the next one.
"""

import asyncio
from collections.abc import Callable

from aeorsync.errors import UnavailableError
from aeorsync.runtime import blocking


class LeaderTracker:
    """This process's view of the leader. Used on a single event loop."""

    def __init__(self, refresh: Callable[[], None] | None = None) -> None:
        """Start as the leader. ``refresh`` loads the changes of other processes, and blocks."""
        self.address: str | None = None  # base URL of the leader; None if it is this process
        # Set when the leader did not respond, since another process may have taken over.
        self.is_unresponsive = asyncio.Event()
        self._refresh = refresh
        self._lock = asyncio.Lock()
        self._next_query: asyncio.Task[None] | None = None  # a query that has not started yet
        self._failure: UnavailableError | None = None

    async def catch_up(self) -> None:
        """Wait until this process has seen every write that completed before this call.

        Raises:
            UnavailableError: The store is not responding.
        """
        if self._refresh is None:
            return
        if self._next_query is None:
            self._next_query = asyncio.create_task(self._query_store(self._refresh, self._failure))
        await asyncio.shield(self._next_query)

    async def _query_store(
        self, refresh: Callable[[], None], failure: UnavailableError | None
    ) -> None:
        async with self._lock:
            self._next_query = None
            if self._failure is not None and self._failure is not failure:
                # The store just timed out. Requests that already waited need not wait as long
                # again.
                raise self._failure
            try:
                await blocking.run(refresh)
            except UnavailableError as error:
                self._failure = error
                raise
