"""Calls blocking code from the event loop, in a thread of `runtime.concurrency.threads`.

*Cancellation waits for the thread*: a running call cannot be interrupted, so a cancelled caller
waits until the call returns. Otherwise a closed request could still be writing when the next
request or the shutdown assumes exclusive access. Long-running code calls `raise_if_cancelled`
periodically to stop early.
"""

import asyncio
import contextvars
import sys
from collections.abc import Callable, Iterator
from concurrent.futures import CancelledError, Future
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from functools import partial
from typing import Any

from aeorsync.errors import UnavailableError
from aeorsync.runtime import clock
from aeorsync.runtime.concurrency import threads


class ProcessorMeter:
    """Adds up the processor time of blocking calls. See `count_processor_time`."""

    def __init__(self) -> None:
        self.seconds = 0.0


class ThreadCall[T]:
    """A call for another thread, in a copy of the caller's context."""

    __slots__ = ("_context", "_function", "is_cancelled")

    def __init__(self, function: Callable[[], T]) -> None:
        self._context = contextvars.copy_context()
        self._function = function
        self.is_cancelled = False  # see `raise_if_cancelled`

    def __call__(self) -> T:
        """Make the call."""
        return self._context.run(self._call_in_context)

    def _call_in_context(self) -> T:
        token = _current_call.set(self)
        meter = _current_meter.get()
        began_s = 0.0 if meter is None else clock.thread_processor_seconds()
        try:
            return _call_wrapping_stop_iteration(self._function)
        finally:
            _current_call.reset(token)  # the context must not refer to its owner
            if meter is not None:
                used_s = clock.thread_processor_seconds() - began_s
                meter.seconds += used_s


class Completion:
    """Lets one task wait for work in a thread. Used on the event loop."""

    __slots__ = ("_is_set", "_waiter")

    def __init__(self) -> None:
        self._is_set = False
        self._waiter: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    def set(self) -> None:
        """Report that the work has ended."""
        self._is_set = True
        if not self._waiter.done():
            self._waiter.set_result(None)

    async def wait(self, on_cancel: Callable[[], object] | None) -> None:
        """Wait for `set`. If the task is cancelled, call ``on_cancel`` and keep waiting."""
        try:
            await self._waiter
        except asyncio.CancelledError:
            if on_cancel is not None:
                on_cancel()
            # The scope blocks repeated cancellation by anyio, which would cause a busy loop. The
            # loop absorbs cancellation by asyncio.
            with _shield_from_anyio():
                while not self._is_set:
                    self._waiter = self._waiter.get_loop().create_future()
                    with suppress(asyncio.CancelledError):
                        await self._waiter
            raise


_current_call: contextvars.ContextVar[ThreadCall[Any] | None] = contextvars.ContextVar(
    "current_call", default=None
)
_current_meter: contextvars.ContextVar[ProcessorMeter | None] = contextvars.ContextVar(
    "current_meter", default=None
)


@contextmanager
def count_processor_time(meter: ProcessorMeter | None) -> Iterator[None]:
    """Count each `run` in the block, and in the tasks that it starts, on ``meter``.

    The innermost block decides, so None excludes a part of an outer block.
    """
    token = _current_meter.set(meter)
    try:
        yield
    finally:
        _current_meter.reset(token)


def raise_if_cancelled() -> None:
    """Raise `CancelledError` if the caller of this blocking call was cancelled.

    Call this function at points where long-running work can safely stop.
    """
    call = _current_call.get()
    if call is not None and call.is_cancelled:
        raise asyncio.CancelledError


async def run[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call blocking code in a thread and return its result.

    If the caller is cancelled, a call that has not started is skipped, and a running call is
    awaited.
    """
    call = ThreadCall(partial(function, *args, **kwargs))
    future: Future[T] = threads.worker_pool().submit(call)

    def cancel_call() -> None:
        call.is_cancelled = True
        future.cancel()

    return await _await_future(future, on_cancel=cancel_call)


def submit[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> Future[T]:
    """Start a call of blocking code in a thread; `await_result` waits for it."""
    call = partial(_call_wrapping_stop_iteration, partial(function, *args, **kwargs))
    return threads.worker_pool().submit(call)


async def run_shielded[**P, T](function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Like `run`, but make the call even if the caller is cancelled before it starts.

    Use this function to close resources: a file left open for writing would appear to be in use.
    """
    return await await_result(submit(function, *args, **kwargs))


async def await_result[T](future: Future[T]) -> T:
    """Return the result of a future that a thread completes.

    When the caller is cancelled, this still waits for the thread, and then raises the cancellation
    whatever the result is. It never cancels the future itself, which other callers may share.

    Raises `UnavailableError` if the future was cancelled, because the node is shutting down.
    """
    return await _await_future(future, on_cancel=None)


def _shield_from_anyio() -> AbstractContextManager[object]:
    if "anyio" not in sys.modules:  # then it cancels nothing, and it is slow to load
        return nullcontext()
    import anyio  # noqa: PLC0415

    return anyio.CancelScope(shield=True)


def _call_wrapping_stop_iteration[T](function: Callable[[], T]) -> T:
    try:
        return function()
    except StopIteration as error:
        # A coroutine cannot raise StopIteration.
        message = "blocking code raised StopIteration"
        raise RuntimeError(message) from error


async def _await_future[T](future: Future[T], on_cancel: Callable[[], object] | None) -> T:
    if not future.done():
        completion = Completion()
        future.add_done_callback(partial(_set_from_thread, asyncio.get_running_loop(), completion))
        await completion.wait(on_cancel)
    try:
        return future.result()
    except CancelledError:
        # The future was cancelled, not the caller, so the caller must not end as cancelled.
        raise UnavailableError("The node is shutting down.") from None
    finally:
        del future  # the traceback of its exception refers to this frame


def _set_from_thread(loop: asyncio.AbstractEventLoop, completion: Completion, _: object) -> None:
    if not loop.is_closed():
        threads.wake_loop(loop, completion.set)
