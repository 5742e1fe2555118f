"""Concurrent requests that wait for the newest head share one query to the store."""

import asyncio
import threading

from aeorsync.api.state.caretaker import LeaderTracker
from aeorsync.errors import UnavailableError


async def test_who_waits_for_a_store_that_is_away_waits_once() -> None:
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


async def test_an_answer_covers_only_what_was_asked_before_it() -> None:
    written, known = [0], [0]
    caretaker = LeaderTracker(lambda: known.append(written[-1]))
    for number in range(20):
        written.append(number)
        await asyncio.gather(*(caretaker.catch_up() for _ in range(3)))
        assert known[-1] == number


async def test_a_node_alone_asks_nobody() -> None:
    await LeaderTracker().catch_up()
