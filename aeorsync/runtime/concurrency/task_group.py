"""Runs several coroutines concurrently and stops them together.

Unlike ``asyncio.TaskGroup``, `task_group` raises one error instead of a group, and never cancels
its caller. A cancellation that arrives while the group is failing takes precedence.
"""

import asyncio
from collections.abc import AsyncGenerator, Collection, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any


async def task_group(*work: Coroutine[Any, Any, None]) -> None:
    """Run all of ``work``; the first failure cancels the others and is raised unchanged.

    No coroutine is still running when this returns or raises.
    """
    tasks = [asyncio.create_task(one) for one in work]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_EXCEPTION)
        # One failure is enough: the others are consequences of it, or will recur.
        failure = next((f for task in tasks if task.done() and (f := task.exception())), None)
    finally:
        await cancel_and_wait(tasks)
    if failure is not None:
        raise failure


async def prefetch[T](items: AsyncGenerator[T]) -> AsyncGenerator[T]:
    """Yield from ``items``, prefetching the next item while the caller uses the current one.

    The caller must close this generator, which closes ``items``. An error in producing an item is
    raised at that item's position, so earlier items are still yielded.
    """

    async def next_item() -> tuple[T, ...]:
        async for item in items:
            return (item,)
        return ()

    try:
        made = await next_item()
        while made:
            coming = asyncio.create_task(next_item())
            try:
                yield made[0]
                made = await coming
            finally:
                await cancel_and_wait([coming])
    finally:
        await items.aclose()


async def cancel_and_wait(tasks: Collection[asyncio.Task[Any]]) -> None:
    """Cancel the tasks that still run, and wait until all have ended."""
    for task in tasks:
        task.cancel()
    cancelled: asyncio.CancelledError | None = None
    while not all(task.done() for task in tasks):
        try:
            await asyncio.wait(tasks)
        except asyncio.CancelledError as error:
            cancelled = error
    for task in tasks:
        if not task.cancelled():
            task.exception()  # mark as retrieved, so that asyncio does not log it
    if cancelled is not None:
        raise cancelled


@asynccontextmanager
async def time_limit(seconds: float | None) -> AsyncGenerator[None]:
    """Leave the block without an error after ``seconds``, if that is given."""
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            yield


async def wait_for_event(event: asyncio.Event, seconds: float | None) -> None:
    """Wait until an event is set, but at most for ``seconds``, if that is given."""
    async with time_limit(seconds):
        await event.wait()


def loop_time() -> float:
    """Return the monotonic time of the running event loop, which its timeouts use."""
    return asyncio.get_running_loop().time()
