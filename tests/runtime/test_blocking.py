"""Blocking code runs in a thread, and is never left running behind a cancelled caller."""

import asyncio
import contextvars
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress

import anyio
import pytest

from aeorsync.errors import UnavailableError
from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency import threads
from tests.support.nodes.processes import wait_until


async def test_a_call_runs_in_a_thread_with_the_callers_context() -> None:
    variable = contextvars.ContextVar("variable", default="")

    def work(first: int, *, second: int) -> tuple[int, str, bool]:
        return first + second, variable.get(), threading.current_thread() is main

    main = threading.current_thread()
    variable.set("mine")
    assert await blocking.run(work, 1, second=2) == (3, "mine", False)


@pytest.mark.parametrize("error", [ValueError("why"), KeyError("what"), OSError(5, "io")])
def test_exception_propagates_to_the_caller(error: Exception) -> None:
    def work() -> None:
        raise error

    with pytest.raises(type(error)) as caught:
        asyncio.run(blocking.run(work))
    assert caught.value is error


async def test_a_stop_iteration_does_not_leave_the_caller_waiting() -> None:
    with pytest.raises(RuntimeError):
        await asyncio.wait_for(blocking.run(next, iter(())), 5)


async def _cancel_by_asyncio(work: Callable[[], None], started: threading.Event) -> None:
    task = asyncio.create_task(blocking.run(work))
    await asyncio.to_thread(started.wait, 5)
    for _ in range(3):  # repeated cancellation has no further effect
        task.cancel()
        await asyncio.sleep(0)
    with pytest.raises(asyncio.CancelledError):
        await task


async def _cancel_by_anyio(work: Callable[[], None], started: threading.Event) -> None:
    async with anyio.create_task_group() as group:
        group.start_soon(blocking.run, work)
        await asyncio.to_thread(started.wait, 5)
        group.cancel_scope.cancel()


@pytest.mark.parametrize("cancel", [_cancel_by_asyncio, _cancel_by_anyio])
@pytest.mark.parametrize("fails", [False, True])
async def test_cancelled_caller_waits_for_the_thread_to_finish(
    cancel: Callable[[Callable[[], None], threading.Event], asyncio.Future[None]], *, fails: bool
) -> None:
    started, done = threading.Event(), threading.Event()

    def work() -> None:
        started.set()
        with suppress(asyncio.CancelledError):
            wait_until(blocking.raise_if_cancelled)
        time.sleep(0.05)  # a caller that did not wait would return meanwhile
        done.set()
        if fails:
            raise ValueError("too late to matter")

    await cancel(work, started)
    assert done.is_set()


def test_waiting_for_the_thread_uses_no_cpu_time() -> None:
    started, release = threading.Event(), threading.Event()

    def work() -> None:
        started.set()
        release.wait(5)

    async def caller() -> None:
        asyncio.get_running_loop().call_later(0.3, release.set)
        await _cancel_by_anyio(work, started)

    began = time.process_time()
    asyncio.run(caller())
    assert time.process_time() - began < 0.15


async def test_call_cancelled_before_it_starts_is_skipped() -> None:
    release, made = threading.Event(), list[int]()
    busy = [asyncio.create_task(blocking.run(release.wait, 5)) for _ in range(threads.MAX_WORKING)]
    await asyncio.sleep(0)
    waiting = asyncio.create_task(blocking.run(made.append, 1))
    await asyncio.sleep(0)
    waiting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await waiting
    release.set()
    await asyncio.gather(*busy)
    await blocking.run(made.append, 2)
    assert made == [2]


@pytest.mark.usefixtures("virtual_time")
async def test_cancelling_a_waiter_does_not_cancel_the_future() -> None:
    future: Future[str] = Future()

    task = asyncio.create_task(blocking.await_result(future))
    other = asyncio.create_task(blocking.await_result(future))
    await asyncio.sleep(0)
    task.cancel()
    await asyncio.sleep(0.01)
    assert not task.done()
    future.set_result("done")
    with pytest.raises(asyncio.CancelledError):
        await task
    assert await other == await blocking.await_result(future) == "done"


@pytest.mark.usefixtures("virtual_time")
async def test_cancelled_future_raises_an_error_instead_of_a_cancellation() -> None:
    future: Future[str] = Future()

    asyncio.get_running_loop().call_later(0.01, future.cancel)
    with pytest.raises(UnavailableError):
        await blocking.await_result(future)


def test_long_call_stops_when_its_caller_is_cancelled() -> None:
    started = threading.Event()

    def work() -> None:
        started.set()
        while True:
            blocking.raise_if_cancelled()
            time.sleep(0.001)

    asyncio.run(asyncio.wait_for(_cancel_by_asyncio(work, started), 5))
    blocking.raise_if_cancelled()  # no effect outside a bridged call
