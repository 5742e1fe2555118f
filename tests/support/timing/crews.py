"""Runs blocking work without threads.

InlineCrew          runs each call immediately when it is submitted
DelayedCrew         runs each call slightly later, as if a thread had to wake up; blocking code
                    that waits for a result runs the pending calls itself
NextIterationCrew   like DelayedCrew, but the delay is one iteration of the running loop
"""

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from functools import cached_property, partial
from random import Random
from threading import Condition
from typing import Any

from tests.support.timing.virtual_loop import Loop

_ENDED = frozenset({"FINISHED", "CANCELLED", "CANCELLED_AND_NOTIFIED"})


class Light(Future[Any]):
    """A future without a lock. The lock is its main cost, and there is only one thread."""

    def __init__(self) -> None:
        self._state = "PENDING"
        self._result: Any = None
        self._exception: BaseException | None = None
        self._waiters: list[Any] = []
        self._done_callbacks: list[Any] = []

    @cached_property
    def _condition(self) -> Condition:  # type: ignore[override]  # made when it is needed
        """For the few that are waited for after all."""
        return Condition()

    def done(self) -> bool:
        return self._state in _ENDED

    def cancelled(self) -> bool:
        return self._state in _ENDED and self._state != "FINISHED"

    def set_running_or_notify_cancel(self) -> bool:
        if self._state != "PENDING":
            return super().set_running_or_notify_cancel()
        self._state = "RUNNING"
        return True

    def set_result(self, result: Any) -> None:
        if self._done_callbacks or self._state in _ENDED:
            super().set_result(result)
            return
        self._result, self._state = result, "FINISHED"

    def result(self, timeout: float | None = None) -> Any:
        if self._state == "FINISHED" and self._exception is None:
            return self._result
        return super().result(timeout)


def _made[T](future: Future[T], call: Callable[[], T]) -> Future[T]:
    if future.set_running_or_notify_cancel():
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001  # it belongs to who asked
            future.set_exception(error)
    return future


class InlineAttendant:
    """Processes work immediately. Work submitted meanwhile is processed next."""

    def __init__(self, serve: Callable[[], bool], is_waited_for: Callable[[], bool]) -> None:
        self._serve = serve
        self._is_waited_for = is_waited_for
        self._is_busy = False

    def create_future(self) -> Future[Any]:
        return Light()

    def notify(self) -> None:
        if self._is_busy:
            return
        self._is_busy = True
        # Not undone where serving dies: then the node is dead, and nobody serves any more.
        while self._is_waited_for():
            self._serve()
        self._is_busy = False

    def join(self) -> None:
        pass


class InlineCrew:
    """See `runtime.concurrency.threads.WorkerPool`."""

    def submit[T](self, call: Callable[[], T]) -> Future[T]:
        future = Light()
        try:
            future.set_result(call())
        except Exception as error:  # noqa: BLE001  # it belongs to who asked
            future.set_exception(error)
        return future

    def serve_queue(
        self, name: str, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> InlineAttendant:
        del name
        return InlineAttendant(serve, is_waited_for)


class _Promise(Future[Any]):
    """A future that runs its owner's pending work while a caller waits for it."""

    def __init__(self, attendant: InlineAttendant) -> None:
        super().__init__()
        self._attendant = attendant

    def result(self, timeout: float | None = None) -> Any:
        if not self.done():
            self._attendant.notify()
        return super().result(0 if timeout is None else timeout)


class DelayedAttendant(InlineAttendant):
    """Processes work after a short delay."""

    def __init__(
        self, crew: DelayedCrew, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> None:
        super().__init__(serve, is_waited_for)
        self._crew = crew

    def create_future(self) -> Future[Any]:
        return _Promise(self)

    def call_later(self) -> None:
        """Serve when a thread would have woken up."""
        self._crew.later(self.notify)

    def join(self) -> None:
        self.notify()


class _Outer:
    """The interface through which callers submit work to a `DelayedAttendant`."""

    def __init__(self, inner: DelayedAttendant) -> None:
        self._inner = inner
        self.create_future = inner.create_future
        self.notify = inner.call_later
        self.join = inner.join


class DelayedCrew:
    """See `runtime.concurrency.threads.WorkerPool`."""

    def __init__(self, loop: asyncio.AbstractEventLoop, chance: Random) -> None:
        self._loop = loop
        self._chance = chance

    def later(self, call: Callable[[], object]) -> None:
        """Do something soon: most often at once, sometimes only after a long while."""
        slow = self._chance.random()
        delay = self._chance.random() * (0.002 if slow < 0.95 else 0.2)
        self._loop.call_later(delay, call)

    def submit[T](self, call: Callable[[], T]) -> Future[T]:
        future: Future[T] = Future()
        self.later(partial(_made, future, call))
        return future

    def serve_queue(
        self, name: str, serve: Callable[[], bool], is_waited_for: Callable[[], bool]
    ) -> _Outer:
        del name
        return _Outer(DelayedAttendant(self, serve, is_waited_for))


class NextIterationCrew(DelayedCrew):
    """See `runtime.concurrency.threads.WorkerPool`. Outside a loop, calls run immediately."""

    def __init__(self) -> None:
        """It belongs to no particular loop, and draws no delays."""

    def later(self, call: Callable[[], object]) -> None:
        loop = asyncio._get_running_loop()
        if isinstance(loop, Loop):
            loop.jump(1e-6)  # as on a real clock, what follows a call is later than what preceded
        if loop is None:
            call()
        else:
            loop.call_soon(call)
