"""First pulls take turns, and no connection waits long for one."""

import asyncio

from aeorsync.node.cluster.connections.turns import FirstPullTurns
from tests.support.timing.loops import now


async def start_times(durations: list[float], urgent_at: float | None = None) -> list[float]:
    """Run pulls of the given durations; the last one becomes urgent at ``urgent_at``."""
    turns, began = FirstPullTurns(), now()
    events = [asyncio.Event() for _ in durations]

    async def pull(seconds: float, may_start: asyncio.Event) -> float:
        async with turns.take(may_start):
            started = now() - began
            await asyncio.sleep(seconds)
        return round(started, 1)

    if urgent_at is not None:
        asyncio.get_running_loop().call_later(urgent_at, events[-1].set)
    return await asyncio.gather(*map(pull, durations, events, strict=True))


async def test_three_pulls_run_at_a_time() -> None:
    assert await start_times([1, 2, 3, 3, 3, 3]) == [0, 0, 0, 1, 2, 3]


async def test_frozen_peers_delay_all_other_connections_by_five_seconds() -> None:
    assert await start_times([9] * 8) == [0, 0, 0, 5, 5, 5, 5, 5]


async def test_urgent_pull_does_not_wait_for_its_turn() -> None:
    assert await start_times([9] * 5, urgent_at=1) == [0, 0, 0, 5, 1]
