"""Concurrent requests that wait for the newest head share one query to the store."""

import asyncio
import threading

from aeorsync.errors import UnavailableError
from aeorsync.node.api.state.leader import LeaderTracker


async def test_waiters_share_one_failed_query_to_an_unavailable_store() -> None:
    asked: list[int] = []
    goes_on = threading.Event()

    def learn() -> None:
        asked.append(1)
        goes_on.wait(10)
        if len(asked) == 1:
            raise UnavailableError("away")

    caretaker = LeaderTracker(learn)
    waiting = [asyncio.create_task(caretaker.catch_up()) for _ in range(50)]
    await asyncio.sleep(0.05)
    goes_on.set()
    answers = await asyncio.gather(*waiting, return_exceptions=True)
    assert {type(answer) for answer in answers} == {UnavailableError}
    assert len(asked) == 1
    await caretaker.catch_up()
    assert len(asked) == 2


async def test_catch_up_sees_every_write_made_before_the_call() -> None:
    written, known = [0], [0]
    caretaker = LeaderTracker(lambda: known.append(written[-1]))
    for number in range(20):
        written.append(number)
        await asyncio.gather(*(caretaker.catch_up() for _ in range(3)))
        assert known[-1] == number


async def test_catch_up_without_a_shared_store_returns_immediately() -> None:
    await LeaderTracker().catch_up()
