"""Publishes events to many listeners in one process.

    with bus.listen() as listener:
        async for batch in listener:
            if batch.lagged: ...        # some were dropped: read the feed from where you stopped
            for event in batch.events: ...

The bus only wakes listeners. The feed on disk is the source of truth. When a listener falls
behind, the bus drops its queue and marks it as lagged, and the listener reads the feed. A slow
listener therefore uses no memory and does not delay others. Later events may duplicate feed rows
that the listener has already read. Their feed sequence numbers identify such duplicates.
"""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass

MAX_QUEUE = 1024  # maximum number of queued events per listener


@dataclass(frozen=True, slots=True)
class Batch[T]:
    """Events that a listener has not received yet."""

    events: list[T]
    lagged: bool  # whether others were dropped before these


class Listener[T]:
    """Receives events for one task; iterating waits for the next batch."""

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._events: list[T] = []
        self._lagged = False
        self._closed = False
        self._is_awake = False
        # A node holds thousands of listeners, and a future is a third the size of an
        # `asyncio.Event`.
        self._waiter: asyncio.Future[None] | None = None

    @property
    def lagged(self) -> bool:
        """Whether events were dropped since the last batch."""
        return self._lagged

    def put(self, event: T) -> None:
        """Queue an event, or mark the listener as lagged when its queue is full."""
        if self._lagged:
            return  # the feed has it, and the listener will read the feed
        if len(self._events) < self._limit:
            self._events.append(event)
        else:
            self._events = []
            self._lagged = True
        self.wake()

    def wake(self) -> None:
        """Wake the reader, which immediately receives a batch, possibly empty."""
        self._is_awake = True
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def close(self) -> None:
        """End the iteration after the queued events were received."""
        self._closed = True
        self.wake()

    def __aiter__(self) -> AsyncIterator[Batch[T]]:
        return self

    async def __anext__(self) -> Batch[T]:
        if not self._is_awake:
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter
        if self._closed and not self._events and not self._lagged:
            raise StopAsyncIteration
        batch = Batch(self._events, self._lagged)
        self._events, self._lagged = [], False
        self._is_awake = self._closed
        return batch


class Bus[T]:
    """Publishes to all listeners; made, used and closed in one event loop.

    Only `publish_threadsafe` may be called from another thread.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        # A dictionary preserves the order of registration.
        self._listeners: dict[Listener[T], None] = {}
        self._closed = False
        self._alarms: dict[float, dict[Listener[T], None]] = {}

    @property
    def listener_count(self) -> int:
        """The current number of listeners."""
        return len(self._listeners)

    @contextlib.contextmanager
    def listen(self, limit: int = MAX_QUEUE) -> Iterator[Listener[T]]:
        """Yield a listener that receives all events published from now on.

        The listener is marked as lagged when more than ``limit`` events are queued. ``limit`` must
        be at least 1.
        """
        listener: Listener[T] = Listener(limit)
        if self._closed:
            listener.close()
        self._listeners[listener] = None
        try:
            yield listener
        finally:
            self._listeners.pop(listener, None)

    def publish(self, event: T) -> None:
        """Queue ``event`` for every listener; never waits. Does nothing after `close`."""
        if self._closed:
            return
        for listener in self._listeners:
            listener.put(event)

    def publish_threadsafe(self, event: T) -> None:
        """Publish from any thread; events of one thread keep their order."""
        # A closed loop has no listeners any more, and the event is in the feed.
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self.publish, event)

    def wake_at(self, when: float, listener: Listener[T]) -> None:
        """Wake a listener at an event loop time. Listeners with equal times share a timer."""
        if when not in self._alarms:
            self._alarms[when] = {}
            self._loop.call_at(when, self._wake_all, when)
        self._alarms[when][listener] = None

    def _wake_all(self, when: float) -> None:
        for listener in self._alarms.pop(when):
            listener.wake()

    def close(self) -> None:
        """Close all current and future listeners. Idempotent."""
        self._closed = True
        for listener in self._listeners:
            listener.close()
