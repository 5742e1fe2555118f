"""Result iterators lose no items when a wait is cancelled or another task calls `close`."""

import asyncio
from collections.abc import AsyncGenerator

import pytest

from aeorsync.client.batched_iterator import BatchedIterator
from tests.support.timing.loops import run, until

pytestmark = pytest.mark.usefixtures("virtual_time")


class Source:
    """A source that yields batches as the test supplies them."""

    def __init__(self) -> None:
        self.coming: asyncio.Queue[list[int]] = asyncio.Queue()
        self.is_closed = False

    async def batches(self) -> AsyncGenerator[list[int]]:
        try:
            while batch := await self.coming.get():
                yield batch
        finally:
            self.is_closed = True


def test_cancelled_wait_loses_no_items_and_keeps_the_iterator_open() -> None:
    async def main() -> list[int]:
        source = Source()
        flow = BatchedIterator(source.batches())
        for _ in range(3):
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(anext(flow), 0.01)
        for batch in ([1, 2], [3], []):
            source.coming.put_nowait(batch)
        found = [await asyncio.wait_for(anext(flow), 5)]
        return found + [item async for item in flow]

    assert run(main()) == [1, 2, 3]


def test_closing_the_iterator_wakes_a_waiting_task() -> None:
    async def main() -> None:
        source = Source()
        flow = BatchedIterator(source.batches())
        waiting = asyncio.create_task(anext(flow, None))
        await asyncio.sleep(0.01)
        await flow.aclose()
        assert await waiting is None
        assert source.is_closed
        assert await anext(flow, None) is None

    run(main())


def test_an_abandoned_iterator_is_closed() -> None:
    async def main() -> None:
        source = Source()
        flow = BatchedIterator(source.batches())
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(flow), 0.01)
        del flow
        await until(lambda: source.is_closed)

    run(main())


def test_error_is_raised_once_after_the_preceding_items() -> None:
    async def batches() -> AsyncGenerator[list[int]]:
        yield [1]
        raise ZeroDivisionError

    async def main() -> None:
        flow = BatchedIterator(batches())
        assert await anext(flow) == 1
        with pytest.raises(ZeroDivisionError):
            await anext(flow)
        assert await anext(flow, None) is None

    run(main())
