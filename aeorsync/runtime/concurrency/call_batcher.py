"""Runs short blocking calls in batches, so that many calls share one thread hand-off.

Threads that each make one short call spend more time on competing for the interpreter lock than on
the calls. Here, one thread makes all waiting calls in turn, and then wakes the event loop once.
Calls that arrive meanwhile form the next batch.

A call may turn out to be slow, for example because the disk stalls. If a batch finishes fewer than
`MIN_CALLS` calls in `STALL_S`, each of its remaining calls gets a thread, and the next batch
starts. A slow call therefore delays the others by at most two such intervals.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final

from aeorsync.runtime.blocking import Completion, ThreadCall
from aeorsync.runtime.concurrency import threads

STALL_S: Final = 0.02
MIN_CALLS: Final = 10


class _BatchedCall(Completion):
    __slots__ = ("call", "error", "result")

    def __init__(self, call: ThreadCall[Any]) -> None:
        super().__init__()
        self.call = call
        self.result: Any = None
        self.error: BaseException | None = None


class _SubmittedCall:
    __slots__ = ("call", "error", "future", "result")

    def __init__(self, call: Callable[[], Any], future: asyncio.Future[Any]) -> None:
        self.call = call
        self.future = future
        self.result: Any = None
        self.error: BaseException | None = None

    def set(self) -> None:
        self.error = None  # its traceback refers to this object
        if not self.future.done():
            self.future.set_result(self.result)


class _Batch:
    """Calls that one thread makes. Only `_work` runs outside the event loop."""

    def __init__(self, on_ended: Callable[[], None]) -> None:
        """``on_ended`` is called once, when the batch has finished or stalled."""
        self.waiting: deque[_BatchedCall | _SubmittedCall] = deque()
        self._finished: deque[_BatchedCall | _SubmittedCall] = deque()
        self._loop = asyncio.get_running_loop()
        self._on_ended = on_ended
        self._timer: asyncio.TimerHandle | None = None
        self._is_stalled = False

    def start(self) -> None:
        self._timer = self._loop.call_later(STALL_S, self._check_progress)
        try:
            threads.worker_pool().submit(self._work)
        except RuntimeError as error:  # the system has no thread left
            for one in self.waiting:
                one.error = error
                one.set()
            self._end()

    def _work(self) -> None:
        while True:
            try:
                one = self.waiting.popleft()
            except IndexError:
                break
            try:
                one.result = one.call()
            except BaseException as error:  # noqa: BLE001 - the caller gets it
                one.error = error
            self._finished.append(one)
            if self._is_stalled:
                self._loop.call_soon_threadsafe(self._deliver)
        self._loop.call_soon_threadsafe(self._end)

    def _deliver(self) -> None:
        while self._finished:
            self._finished.popleft().set()

    def _check_progress(self) -> None:
        self._is_stalled = len(self._finished) < MIN_CALLS
        if self._is_stalled:
            for _ in range(len(self.waiting)):
                threads.worker_pool().submit(self._work)
            self._end()
        else:
            self._deliver()
            self._timer = self._loop.call_later(STALL_S, self._check_progress)

    def _end(self) -> None:
        self._deliver()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
            # The callers run first, so that they do not compete with the next batch.
            self._loop.call_soon(self._on_ended)


class CallBatcher:
    """Batches the calls of one event loop."""

    def __init__(self) -> None:
        self._next: _Batch | None = None
        self._is_running = False

    async def run[T](self, function: Callable[[], T]) -> T:
        """Like `runtime.blocking.run`, for a call that usually takes less than a millisecond."""
        batch = self._next or self._create_batch()
        one = _BatchedCall(ThreadCall(function))
        batch.waiting.append(one)

        def cancel() -> None:
            one.call.is_cancelled = True
            with suppress(ValueError):
                batch.waiting.remove(one)
                one.set()

        await one.wait(cancel)
        if one.error is not None:
            try:
                raise one.error
            finally:
                one.error = None  # its traceback refers to this frame
        return one.result  # type: ignore[no-any-return]

    def attempt[T](self, function: Callable[[], T]) -> asyncio.Future[T | None]:
        """Make a call that no task waits for. The result is None if the call raises."""
        future: asyncio.Future[T | None] = asyncio.Future()
        (self._next or self._create_batch()).waiting.append(_SubmittedCall(function, future))
        return future

    def _create_batch(self) -> _Batch:
        self._next = _Batch(self._start_next)
        if not self._is_running:
            # Requests that arrived together reach this point in the same iteration.
            self._is_running = True
            asyncio.get_running_loop().call_soon(self._start_next)
        return self._next

    def _start_next(self) -> None:
        batch, self._next = self._next, None
        self._is_running = batch is not None
        if batch is not None:
            batch.start()
