"""What a node takes for a sign of life, and what it does not blame others for."""

import asyncio
from collections.abc import Coroutine
from dataclasses import dataclass, field
from typing import Any

import pytest

from aeorsync.cluster.links.registry import PresenceWatch
from aeorsync.cluster.links.status import PeerPresence
from aeorsync.core.replication.failure_detector import DetectorSettings, Presence
from tests.support.clock import FakeClock
from tests.tools.simulation.loop import Loop


@dataclass
class Watched:
    """A link of which only the presence is looked at, and what was told of that."""

    is_active: bool = True
    told: list[Presence] = field(default_factory=list)
    wall: FakeClock = field(default_factory=FakeClock)

    def __post_init__(self) -> None:
        self.presence = PeerPresence(
            DetectorSettings(), lambda: self.told.append(self.presence.state)
        )
        watch = PresenceWatch(lambda: [self], self.wall, 1)  # type: ignore[list-item]
        self.task = asyncio.create_task(watch.run())

    async def hear(self, seconds: int) -> None:
        """Hear the peer every second."""
        for _ in range(seconds):
            await asyncio.sleep(1)
            self.presence.hear(1)


def run(loop: Loop, work: Coroutine[Any, Any, None]) -> None:
    try:
        loop.run_until_complete(work)
    finally:
        loop.close()


@pytest.mark.parametrize("stops_monotonic_clock", [False, True])
def test_who_was_suspended_suspects_nobody(stops_monotonic_clock: bool) -> None:  # noqa: FBT001
    loop = Loop()

    async def main() -> None:
        link = Watched()
        await link.hear(30)
        if stops_monotonic_clock:
            await asyncio.sleep(3)
            link.wall.now += 3_600_000
        else:
            loop.jump(3600)
        await asyncio.sleep(1.5)
        assert link.told == [Presence.ACTIVE]
        await asyncio.sleep(6)
        assert link.told == [Presence.ACTIVE, Presence.SUSPECTED]
        link.task.cancel()

    run(loop, main())


def test_a_peer_that_cannot_be_reached_is_there_while_it_calls() -> None:
    async def main() -> None:
        link = Watched()
        await link.hear(20)
        link.presence.note_call()
        await asyncio.sleep(0.1)
        link.presence.lose()
        link.is_active = False
        await asyncio.sleep(7)
        for _ in range(5):
            link.presence.note_call()
            await asyncio.sleep(15)
        was_heard = [Presence.ACTIVE, Presence.SUSPECTED, Presence.ACTIVE]
        assert link.told == was_heard
        await asyncio.sleep(20)
        assert link.told == [*was_heard, Presence.SUSPECTED, Presence.FAILED]
        link.task.cancel()

    run(Loop(), main())
