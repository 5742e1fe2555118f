"""Batched calls share a thread, but a slow or failing call affects only its own caller."""

import asyncio
import contextvars
import threading
from functools import partial
from unittest.mock import patch

import pytest

from aeorsync.runtime import blocking
from aeorsync.runtime.concurrency import call_batcher, threads
from aeorsync.runtime.concurrency.call_batcher import CallBatcher
from tests.support.timing.loops import until


@pytest.fixture
def never_stalls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(call_batcher, "STALL_S", 600)


@pytest.mark.usefixtures("never_stalls")
async def test_concurrent_calls_take_one_hand_off_and_keep_their_own_outcomes() -> None:
    batcher, pool = CallBatcher(), threads.worker_pool()
    divisor = contextvars.ContextVar[int]("divisor")

    async def divide_by(number: int) -> int:
        divisor.set(number)
        return await batcher.run(lambda: 12 // divisor.get())

    with patch.object(pool, "submit", wraps=pool.submit) as submit:
        failure, *results = await asyncio.gather(*map(divide_by, range(5)), return_exceptions=True)
    assert isinstance(failure, ZeroDivisionError)
    assert (results, submit.call_count) == ([12, 6, 4, 3], 1)


async def test_a_stalled_call_holds_up_neither_its_batch_nor_later_ones() -> None:
    batcher, release = CallBatcher(), threading.Event()
    calls = [partial(str, 0), release.wait, release.wait, partial(str, 1)]
    before, *stalled, after = (asyncio.create_task(batcher.run(call)) for call in calls)
    try:
        async with asyncio.timeout(30):
            assert (await before, await after) == ("0", "1")
            assert await batcher.run(partial(str, 2)) == "2"
        assert not any(task.done() for task in stalled)
    finally:
        release.set()
    assert await asyncio.gather(*stalled) == [True, True]


@pytest.mark.usefixtures("never_stalls")
async def test_a_cancelled_call_is_skipped_if_it_waits_and_awaited_if_it_runs() -> None:
    batcher, release, events = CallBatcher(), threading.Event(), list[str]()

    def work() -> None:
        events.append("started")
        release.wait()
        try:
            blocking.raise_if_cancelled()
        except asyncio.CancelledError:
            events.append("stopped")
            raise

    calls = (work, partial(events.append, "skipped"), partial(events.append, "other"))
    running, waiting, other = (asyncio.create_task(batcher.run(call)) for call in calls)
    try:
        await until(lambda: events)
        running.cancel()
        waiting.cancel()
        await asyncio.wait([waiting])
        assert not running.done()
    finally:
        release.set()
    await asyncio.wait([running, other])
    assert (running.cancelled(), waiting.cancelled()) == (True, True)
    assert events == ["started", "stopped", "other"]


async def test_calls_fail_while_the_system_has_no_thread_and_then_work_again() -> None:
    batcher = CallBatcher()
    with (
        patch.object(threads.worker_pool(), "submit", side_effect=RuntimeError("no thread")),
        pytest.raises(RuntimeError, match="no thread"),
    ):
        await batcher.run(int)
    assert await batcher.run(int) == 0
