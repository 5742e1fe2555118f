"""Calls blocking code from the event loop, in a thread of `runtime.concurrency.threads`.

*Cancellation waits for the thread*: a running call cannot be interrupted, so a cancelled caller
waits until the call returns. Otherwise a closed request could still be writing when the next
request or the shutdown assumes exclusive access. Long-running code calls `raise_if_cancelled`
periodically to stop early.
"""

import asyncio
import contextvars
import functools
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from typing import ParamSpec, TypeVar

import anyio

from aeorsync.errors import UnavailableError
from aeorsync.runtime.concurrency import threads

P = ParamSpec("P")
T = TypeVar("T")


class _CancellationFlag:
    """Tells a call in a thread whether its caller was cancelled."""

    __slots__ = ("has_left",)

    def __init__(self) -> None:
        self.has_left = False


_caller: contextvars.ContextVar[_CancellationFlag | None] = contextvars.ContextVar(
    "caller", default=None
)


def raise_if_cancelled() -> None:
    """Raise `CancelledError` if the caller of this blocking call was cancelled.

    Call this function at points where long-running work can safely stop.
    """
    caller = _caller.get()
    if caller is not None and caller.has_left:
        raise asyncio.CancelledError


async def run(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Call blocking code in a thread and return its result.

    If the caller is cancelled, a call that has not started is skipped, and a running call is
    awaited.
    """
    caller, context = _CancellationFlag(), contextvars.copy_context()
    context.run(_caller.set, caller)
    call = functools.partial(context.run, _call_wrapping_stop_iteration, function, args, kwargs)
    future: Future[T] = threads.worker_pool().submit(call)

    def cancel_call() -> None:
        caller.has_left = True
        future.cancel()

    return await _await_future(future, on_cancel=cancel_call)


def submit(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> Future[T]:
    """Start a call of blocking code in a thread; `await_result` waits for it."""
    call = functools.partial(_call_wrapping_stop_iteration, function, args, kwargs)
    return threads.worker_pool().submit(call)


async def run_shielded(function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
    """Like `run`, but make the call even if the caller is cancelled before it starts.

    Use this function to close resources: a file left open for writing would appear to be in use.
    """
    return await await_result(submit(function, *args, **kwargs))


async def await_result(future: Future[T]) -> T:
    """Return the result of a future that a thread completes.

    When the caller is cancelled, this still waits for the thread, and then raises the cancellation
    whatever the result is. It never cancels the future itself, which other callers may share.

    Raises `UnavailableError` if the future was cancelled, because the node is shutting down.
    """
    return await _await_future(future, on_cancel=None)


def _call_wrapping_stop_iteration(
    function: Callable[..., T], args: Sequence[object], named: dict[str, object]
) -> T:
    try:
        return function(*args, **named)
    except StopIteration as error:
        # An asyncio future cannot carry StopIteration, so the caller would wait forever.
        message = "blocking code raised StopIteration"
        raise RuntimeError(message) from error


async def _await_future(future: Future[T], on_cancel: Callable[[], object] | None) -> T:
    if future.done() and not future.cancelled():
        return future.result()
    waiter = asyncio.wrap_future(future)
    try:
        return await asyncio.shield(waiter)
    except asyncio.CancelledError as error:
        task = asyncio.current_task()
        if waiter.cancelled() and task is not None and not task.cancelling():
            # The future was cancelled, not the caller, so the caller must not end as cancelled.
            raise UnavailableError("The node is shutting down.") from error
        if on_cancel is not None:
            on_cancel()
        await _wait_ignoring_cancellation(waiter)
        raise


async def _wait_ignoring_cancellation(waiter: asyncio.Future[T]) -> None:
    # The scope blocks repeated cancellation by anyio, which would cause a busy loop. The loop
    # absorbs cancellation by asyncio.
    with anyio.CancelScope(shield=True):
        while not waiter.done():
            try:
                await asyncio.wait((waiter,))
            except asyncio.CancelledError:
                continue
    if not waiter.cancelled():
        waiter.exception()  # mark as retrieved, so that asyncio does not log it
