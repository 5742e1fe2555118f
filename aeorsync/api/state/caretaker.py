"""Lets several processes be one node: one of them is the caretaker, all know what the others did.

The *caretaker* runs what a node does by itself: links, tasks, garbage collection. The others
forward to it what only it can answer (`api.forwarding`).

Whoever wrote something through one process may read it through another. So each request first asks
the store for the newest head; requests that arrive meanwhile share the next question.
"""

import asyncio
from collections.abc import Callable

from aeorsync.errors import UnavailableError
from aeorsync.runtime import bridge


class Caretaker:
    """The caretaker, as this process knows it. Belongs to one event loop."""

    def __init__(self, learn: Callable[[], None] | None = None) -> None:
        """Begin as the caretaker; ``learn`` learns what other processes did, if any. It blocks."""
        self.address: str | None = None  # base URL of that process; None if it is this one
        # Set when that process did not answer, since another may have taken over.
        self.is_doubted = asyncio.Event()
        self._learn = learn
        self._turn = asyncio.Lock()
        self._next: asyncio.Task[None] | None = None  # a question that was not asked yet
        self._failure: UnavailableError | None = None

    async def catch_up(self) -> None:
        """Return when this process knows all that was answered before this call.

        Raises:
            UnavailableError: The store does not answer.
        """
        if self._learn is None:
            return
        if self._next is None:
            self._next = asyncio.create_task(self._ask(self._learn, self._failure))
        await asyncio.shield(self._next)

    async def _ask(self, learn: Callable[[], None], failure: UnavailableError | None) -> None:
        async with self._turn:
            self._next = None
            if self._failure is not None and self._failure is not failure:
                # It was away for long: nobody who waits already has to wait as long again.
                raise self._failure
            try:
                await bridge.run(learn)
            except UnavailableError as error:
                self._failure = error
                raise
