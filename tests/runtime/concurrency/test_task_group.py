"""Concurrent tasks raise one failure, leave no task running and lose no cancellation."""

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing

import pytest

from aeorsync.errors import UnavailableError
from aeorsync.runtime.concurrency.task_group import prefetch, task_group
from tests.support.timing.loops import run

pytestmark = pytest.mark.usefixtures("virtual_time")


async def fail() -> None:
    raise UnavailableError("no")


async def sleep_for_ever() -> None:
    await asyncio.Event().wait()


def test_all_coroutines_complete() -> None:
    done: list[int] = []

    async def work(number: int) -> None:
        await asyncio.sleep(0)
        done.append(number)

    run(task_group(work(1), work(2), work(3)))
    assert sorted(done) == [1, 2, 3]


async def test_first_failure_cancels_the_others_and_is_raised_unchanged() -> None:
    with pytest.raises(UnavailableError, match="no"):
        await task_group(sleep_for_ever(), fail(), fail())
    assert asyncio.current_task().cancelling() == 0
    assert len(asyncio.all_tasks()) == 1


async def test_a_cancellation_that_meets_a_failure_is_not_lost() -> None:
    tasks: list[asyncio.Task[None]] = []

    async def stubborn() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            # Cancel during cleanup, after the other task has already failed.
            tasks[0].cancel()
            await asyncio.sleep(0)

    tasks.append(asyncio.create_task(task_group(stubborn(), fail())))
    with pytest.raises(asyncio.CancelledError):
        await tasks[0]
    assert len(asyncio.all_tasks()) == 1


async def test_prefetch_stays_exactly_one_item_ahead() -> None:
    made: list[int] = []

    async def items() -> AsyncGenerator[int]:
        for number in range(5):
            await asyncio.sleep(0)
            made.append(number)
            yield number

    used = []
    async with aclosing(prefetch(items())) as numbers:
        async for number in numbers:
            for _ in range(9):
                await asyncio.sleep(0)
            assert made[-1] == min(number + 1, 4)
            used.append(number)
    assert used == [0, 1, 2, 3, 4]


async def test_prefetch_raises_an_error_after_yielding_earlier_items() -> None:
    async def items() -> AsyncGenerator[int]:
        yield 1
        raise UnavailableError("no")

    used = []

    async def use() -> None:
        async for number in prefetch(items()):
            await asyncio.sleep(0.001)
            used.append(number)

    with pytest.raises(UnavailableError, match="no"):
        await use()
    assert used == [1]
    assert len(asyncio.all_tasks()) == 1


async def test_closing_prefetch_early_cancels_the_pending_item() -> None:
    ended: list[str] = []

    async def items() -> AsyncGenerator[int]:
        try:
            yield 1
            await asyncio.Event().wait()
        finally:
            ended.append("items")

    async with aclosing(prefetch(items())) as numbers:
        async for _ in numbers:
            await asyncio.sleep(0)
            break
    assert ended == ["items"]
    assert len(asyncio.all_tasks()) == 1
