"""Flattens batches of results into a cancellation-safe asynchronous iterator.

Cancelling a wait does not close the iterator, and the pending item is yielded next time. A program
can therefore poll with ``await asyncio.wait_for(anext(events), 1)`` without missing items.
"""

import asyncio
from collections.abc import AsyncGenerator, Iterator, Sequence
from contextlib import suppress
from typing import Any

from aeorsync.runtime.concurrency.task_group import cancel_and_wait


class BatchedIterator[T](AsyncGenerator[T]):
    """An iterator over the items of all batches, bound to one event loop."""

    def __init__(self, batches: AsyncGenerator[Sequence[T]]) -> None:
        self._batches = batches
        self._items: Iterator[T] = iter(())
        self._pending: asyncio.Task[Sequence[T] | None] | None = None
        self._is_closed = False

    async def asend(self, _value: None = None, /) -> T:
        """Return the next item."""
        while True:
            for item in self._items:
                return item
            self._items = iter(await self.batch())

    async def batch(self) -> Sequence[T]:
        """Return the next batch, which needs fewer waits than iterating item by item.

        Raises:
            StopAsyncIteration: The iterator is exhausted or closed.
        """
        if self._is_closed:
            raise StopAsyncIteration
        if self._pending is None:
            # Use a separate task, because cancelling a generator closes it.
            self._pending = asyncio.create_task(_next_batch(self._batches))
            self._pending.add_done_callback(_retrieve_exception)
        pending = self._pending
        await asyncio.wait((pending,))
        if self._is_closed:
            raise StopAsyncIteration
        if self._pending is not pending:
            return ()  # a concurrent waiter has consumed the batch
        self._pending = None
        batch = pending.result()
        if batch is None:
            self._is_closed = True
            raise StopAsyncIteration
        return batch

    async def athrow(self, *error: Any) -> T:  # noqa: ANN401  # the generator protocol
        """Close the iterator and raise the exception."""
        await self.aclose()
        return await super().athrow(*error)

    async def aclose(self) -> None:
        """Close the iterator, even while a task is waiting for the next item."""
        if self._is_closed:
            return
        self._is_closed, self._items = True, iter(())
        if self._pending is not None:
            await cancel_and_wait([self._pending])
        await self._batches.aclose()

    def __del__(self) -> None:
        if self._pending is not None and not self._pending.done():
            with suppress(RuntimeError):  # the loop is closed
                self._pending.get_loop().call_soon_threadsafe(self._pending.cancel)


def _retrieve_exception(task: asyncio.Task[Any]) -> None:
    """Retrieve a task's exception, so that asyncio does not log it as never retrieved."""
    if not task.cancelled():
        task.exception()


async def _next_batch[T](batches: AsyncGenerator[Sequence[T]]) -> Sequence[T] | None:
    return await anext(batches, None)
