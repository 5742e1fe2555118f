"""Presence detection for an AeorDB node, which sends no heartbeat between pulls."""

import asyncio
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from aeorsync.core.replication.failure_detector import DetectorSettings, Presence
from aeorsync.core.replication.peer_state import ClockEstimate
from aeorsync.node.adapters.aeordb.peers import AeordbSession
from aeorsync.node.adapters.aeordb.state_store import AeordbStateStore
from aeorsync.node.cluster.connections.status import PeerPresence
from aeorsync.runtime.clock import WallClock
from tests.support.timing.loops import run

pytestmark = pytest.mark.usefixtures("virtual_time")
INTERVAL_S = 30


@dataclass
class _Healthy:
    """An AeorDB node that responds."""

    clock: ClockEstimate = field(default_factory=ClockEstimate)

    async def check_sync_blocker(self, _: WallClock) -> str | None:
        return None


def test_aeordb_node_is_online_until_it_misses_three_intervals() -> None:
    told: list[Presence] = []

    async def main() -> None:
        presence = PeerPresence(DetectorSettings(), lambda: told.append(presence.state))
        site = SimpleNamespace(wall=None, sync_interval_s=INTERVAL_S)
        link = SimpleNamespace(context=site, status=SimpleNamespace(), presence=presence)
        session = AeordbSession(link, _Healthy(), AeordbStateStore())  # type: ignore[arg-type]

        async def pass_by(seconds: int) -> None:
            for _ in range(seconds):
                await asyncio.sleep(1)
                presence.evaluate(0, is_connected=True)

        await asyncio.sleep(1)
        for _ in range(40):
            await session.check_sync_blocker()
            await pass_by(INTERVAL_S)
        await session.check_sync_blocker()
        assert told == [Presence.ACTIVE]
        await pass_by(3 * INTERVAL_S)
        assert told == [Presence.ACTIVE]
        await pass_by(20)
        assert told == [Presence.ACTIVE, Presence.SUSPECTED, Presence.FAILED]

    run(main(), seconds=7200)
