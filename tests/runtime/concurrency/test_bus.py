"""Every listener receives all events in order, or is told that it lagged."""

import asyncio
import threading
from collections.abc import AsyncIterator

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aeorsync.runtime.concurrency.bus import Batch, Bus, Listener


async def _next(listener: AsyncIterator[Batch[int]]) -> Batch[int]:
    return await asyncio.wait_for(anext(listener), 5)


@pytest.mark.usefixtures("virtual_time")
async def test_listeners_receive_events_published_after_they_subscribe() -> None:
    bus: Bus[int] = Bus()
    bus.publish(0)
    with bus.listen() as one:
        bus.publish(1)
        with bus.listen() as other:
            bus.publish(2)
            assert await _next(one) == Batch([1, 2], lagged=False)
            assert await _next(other) == Batch([2], lagged=False)


@pytest.mark.usefixtures("virtual_time")
async def test_a_waiting_listener_wakes_up() -> None:
    """The listener wakes at a set time with an empty batch, and then for an event."""
    bus: Bus[int] = Bus()
    with bus.listen() as listener:
        bus.wake_at(asyncio.get_running_loop().time() + 0.01, listener)
        assert await _next(listener) == Batch([], lagged=False)
        task = asyncio.create_task(_next(listener))
        await asyncio.sleep(0.01)
        assert not task.done()
        bus.publish(7)
        assert (await task).events == [7]


@pytest.mark.usefixtures("virtual_time")
async def test_slow_listener_is_marked_lagged_and_receives_later_events() -> None:
    bus: Bus[int] = Bus()
    with bus.listen(limit=2) as slow, bus.listen(limit=5) as quick:
        for event in range(4):
            bus.publish(event)
        assert slow.lagged
        assert await _next(slow) == Batch([], lagged=True)
        assert not slow.lagged
        bus.publish(4)
        assert await _next(slow) == Batch([4], lagged=False)
        assert await _next(quick) == Batch([0, 1, 2, 3, 4], lagged=False)


@settings(max_examples=25)
@given(st.lists(st.sampled_from(["publish", "take"]), max_size=30), st.integers(1, 4))
def test_dropped_events_are_always_reported_as_lag(steps: list[str], limit: int) -> None:
    async def main() -> None:
        bus: Bus[int] = Bus()
        with bus.listen(limit) as listener:
            published, known = 0, 0
            for step in [*steps, "publish", "take"]:
                if step == "publish":
                    bus.publish(published)
                    published += 1
                elif known < published:
                    batch = await _next(listener)
                    # A lagged listener reads the feed, which has everything published so far.
                    expected = [] if batch.lagged else list(range(known, published))
                    assert batch.events == expected
                    assert batch.lagged is (published - known > limit)
                    known = published

    asyncio.run(main())


@pytest.mark.usefixtures("virtual_time")
async def test_closing_ends_all_listeners_after_what_they_have_queued() -> None:
    bus: Bus[int] = Bus()
    with bus.listen() as busy, bus.listen() as idle:
        waiting = asyncio.create_task(_all(idle))
        await asyncio.sleep(0)
        bus.publish(1)
        bus.close()
        bus.close()
        bus.publish(2)
        assert await _all(busy) == [1]
        assert await waiting == [1]
    with bus.listen() as late:
        assert await _all(late) == []


async def _all(listener: Listener[int]) -> list[int]:
    async with asyncio.timeout(5):
        return [event async for batch in listener for event in batch.events]


@pytest.mark.usefixtures("virtual_time")
async def test_unsubscribed_listener_receives_and_retains_nothing() -> None:
    bus: Bus[int] = Bus()
    with bus.listen() as listener:
        pass
    bus.publish(1)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(anext(listener), 0.01)


async def test_another_thread_may_publish_and_keeps_its_order() -> None:
    bus: Bus[int] = Bus()
    with bus.listen() as listener:
        thread = threading.Thread(target=lambda: [*map(bus.publish_threadsafe, range(100))])
        thread.start()
        heard: list[int] = []
        while len(heard) < 100:
            heard += (await _next(listener)).events
        thread.join()
        assert heard == list(range(100))


def test_publishing_to_a_loop_that_is_gone_is_no_error() -> None:
    async def main() -> Bus[int]:
        return Bus()

    asyncio.run(main()).publish_threadsafe(1)
