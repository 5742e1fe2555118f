"""Running a test's coroutine."""

import asyncio
import inspect
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from typing import Any, TypeVar

T = TypeVar("T")


def run(coroutine: Coroutine[Any, Any, T], seconds: float = 30) -> T:
    """Run it to its end, in an event loop of its own, but not for ever."""

    async def bounded() -> T:
        async with asyncio.timeout(seconds):
            return await coroutine

    return asyncio.run(bounded())


async def until(condition: Callable[[], object]) -> None:
    """Let others work until something holds that nobody tells of; look ever less often."""
    pause = 0.001
    async with asyncio.timeout(45):
        while not condition():
            await asyncio.sleep(pause)
            pause = min(pause * 1.1, 0.01)


@asynccontextmanager
async def beside(work: Coroutine[Any, Any, object]) -> AsyncIterator[None]:
    """Have something run meanwhile, from the first ``await`` on; its failure is the test's."""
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
