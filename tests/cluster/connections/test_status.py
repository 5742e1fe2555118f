"""Tests for lag tracking and failure detection on a peer connection."""

import asyncio
from dataclasses import dataclass, field

import pytest

from aeorsync.core.replication.failure_detector import DetectorSettings, Presence
from aeorsync.core.replication.peer_state import ConnectionEvent
from aeorsync.node.cluster.connections.registry import PresenceWatch
from aeorsync.node.cluster.connections.status import (
    RECENT_PUSH_MS,
    PeerConnectionStatus,
    PeerPresence,
)
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.storage.repository import Repository
from tests.cluster.pairs import SORRY, run_peer_connection, status, wait_until_idle
from tests.support.cluster.peer import FakePeer
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import run, until

RECORD = PeerConnectionRecord(id=1, address="http://127.0.0.1:1")


def active_status() -> PeerConnectionStatus:
    """Return the status of a connection whose peer pushed before it became active."""
    status = PeerConnectionStatus(FakeClock(), is_paused=False)
    status.record_received_push()
    status.apply_event(RECORD, ConnectionEvent.CONNECTED)
    status.apply_event(RECORD, ConnectionEvent.CLOCK_SETTLED)
    return status


def test_pushing_peer_counts_as_in_sync_until_it_goes_silent() -> None:
    wall = FakeClock()
    status = PeerConnectionStatus(wall, is_paused=False)
    assert status.to_peer_state(RECORD).behind_since is not None
    status.record_received_push()
    taken_at = wall.now
    status.record_failure("cannot reach it")
    wall.now += RECENT_PUSH_MS - 100
    assert status.to_peer_state(RECORD).behind_since is None
    assert status.to_peer_state(RECORD).last_offer_at == taken_at
    wall.now += 200
    assert status.to_peer_state(RECORD).behind_since == taken_at


def test_earlier_pushes_hide_neither_the_lag_of_an_active_connection_nor_that_it_broke() -> None:
    status = active_status()
    status.record_remote_change()
    assert status.to_peer_state(RECORD).behind_since is not None
    status.record_attempt()
    status.record_success()
    assert status.to_peer_state(RECORD).behind_since is None
    status.apply_event(RECORD, ConnectionEvent.LOST)
    assert status.to_peer_state(RECORD).behind_since is not None
    status.record_received_push()
    assert status.to_peer_state(RECORD).behind_since is None


def test_notification_during_a_cycle_is_not_lost_when_the_cycle_ends() -> None:
    status = active_status()
    status.record_attempt()
    status.record_remote_change()
    came = status.behind_since
    status.record_remote_change()
    status.record_success()
    assert status.behind_since >= came
    status.record_attempt()
    status.record_success()
    assert status.behind_since is None
    status.apply_event(RECORD, ConnectionEvent.CLOCK_OFF)
    assert status.behind_since is not None


@pytest.mark.usefixtures("short_pauses")
async def test_connection_reports_since_when_it_is_behind(
    ours: Repository, peer: FakePeer
) -> None:
    async with run_peer_connection(ours, peer) as connection:
        assert connection.peer_state().behind_since is not None
        await wait_until_idle(connection, peer)
        assert connection.peer_state().behind_since is None
        # Lag starts at the notification, not at the end of the resulting cycle.
        peer.hang.add("/sync/diff")
        peer.send_event()
        await until(lambda: connection.peer_state().behind_since)
        since = connection.peer_state().behind_since
        assert status(connection).last_error is None
        # If the pull fails, the lag still starts at the notification, regardless of retries.
        peer.hang, peer.status = set(), {"/sync/diff": SORRY}
        await peer.close_event_streams()
        await until(lambda: status(connection).total_failures > 3)
        assert connection.peer_state().behind_since == since
        peer.status.clear()
        await until(lambda: connection.peer_state().behind_since is None)
        # While disconnected, the node would miss notifications.
        peer.down = True
        await peer.close_event_streams()
        await until(lambda: not connection.is_active)
        assert connection.peer_state().behind_since is not None


@dataclass
class PresenceRecorder:
    """A fake peer connection that records changes of the peer's presence."""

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
        """Receive one heartbeat per second."""
        for _ in range(seconds):
            await asyncio.sleep(1)
            self.presence.record_heartbeat(1)


@pytest.mark.parametrize("stops_monotonic_clock", [False, True])
def test_resuming_from_suspend_does_not_mark_peers_as_suspected(
    stops_monotonic_clock: bool,  # noqa: FBT001
) -> None:
    async def main() -> None:
        connection = PresenceRecorder()
        await connection.hear(30)
        if stops_monotonic_clock:
            await asyncio.sleep(3)
            connection.wall.now += 3_600_000
        else:
            asyncio.get_running_loop().jump(3600)
        await asyncio.sleep(1.5)
        assert connection.told == [Presence.ACTIVE]
        await asyncio.sleep(6)
        assert connection.told == [Presence.ACTIVE, Presence.SUSPECTED]
        connection.task.cancel()

    run(main(), seconds=7200)


def test_unreachable_peer_counts_as_active_while_it_sends_requests() -> None:
    async def main() -> None:
        connection = PresenceRecorder()
        await connection.hear(20)
        connection.presence.record_incoming_request()
        await asyncio.sleep(0.1)
        connection.presence.record_disconnect()
        connection.is_active = False
        await asyncio.sleep(7)
        for _ in range(5):
            connection.presence.record_incoming_request()
            await asyncio.sleep(15)
        was_heard = [Presence.ACTIVE, Presence.SUSPECTED, Presence.ACTIVE]
        assert connection.told == was_heard
        await asyncio.sleep(20)
        assert connection.told == [*was_heard, Presence.SUSPECTED, Presence.FAILED]
        connection.task.cancel()

    run(main(), seconds=7200)
