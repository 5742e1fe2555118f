"""Runs the coroutines of tests."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any

loop_factory: Callable[[], asyncio.AbstractEventLoop] | None = None
"""Replaced by the fixture ``virtual_time``."""


def run[T](coroutine: Coroutine[Any, Any, T], seconds: float = 30) -> T:
    """Run a coroutine in a new event loop, with a timeout."""

    async def bounded() -> T:
        async with asyncio.timeout(seconds):
            return await coroutine

    with asyncio.Runner(loop_factory=loop_factory) as runner:
        return runner.run(bounded())


def now() -> float:
    """Return the time of the running loop, in seconds."""
    return asyncio.get_running_loop().time()


async def until(condition: Callable[[], object]) -> None:
    """Poll with a growing interval until a condition is true."""
    pause = 0.001
    async with asyncio.timeout(45):
        while not condition():
            await asyncio.sleep(pause)
            pause = min(pause * 1.1, 0.01)


@asynccontextmanager
async def in_background(work: Coroutine[Any, Any, object]) -> AsyncIterator[None]:
    """Run a coroutine during the block, from the first ``await``. Its failure fails the test."""
    task = asyncio.create_task(work)
    try:
        yield
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


def call_test(test: Any, runner: Callable[[Any], object]) -> bool | None:
    """Run a test that is a coroutine, for the hook ``pytest_pyfunc_call``; None for others."""
    if not inspect.iscoroutinefunction(test.obj):
        return None
    names = inspect.signature(test.obj).parameters
    runner(test.obj(**{name: test.funcargs[name] for name in names}))
    return True
