"""Tests for one peer session: identity checks, clock checks, events and reports."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import msgspec
import pytest
from msgspec.structs import replace

from aeorsync.core.replication.peer_state import ConnectionState
from aeorsync.node.cluster.connections import cycle_reporter, peer_trees, session
from aeorsync.node.cluster.connections.session import INITIAL_CLOCK_PROBES
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.server.open_data import PEER_TOKEN_SECONDS
from aeorsync.node.storage.repository import Repository
from aeorsync.remote.connection import TOKEN_REUSE_S
from aeorsync.wire.peers import ClockReadings, Heartbeat, PeerSettings, RootChangedEvent
from tests.cluster.pairs import (
    NOW,
    B,
    C,
    Network,
    run_peer_connection,
    status,
    wait_for_file,
    wait_until_idle,
)
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, put
from tests.support.timing.loops import now, until

pytestmark = pytest.mark.usefixtures("short_pauses")
BUSY = (503, b'{"error":"busy"}')


async def send_skewed_heartbeat(peer: FakePeer) -> None:
    """Send a heartbeat with an unexpected time, and wait for the probe that follows."""
    probes = peer.count("/sync/clock")
    peer.send_event("heartbeat", Heartbeat(ClockReadings(1, 2, 2)))
    await until(lambda: peer.count("/sync/clock") > probes)


@pytest.mark.parametrize(
    ("told", "reason"),
    [
        ({"node_id": 1}, "this node itself"),
        ({"node_id": -5}, "impossible node id or database"),
        *(
            ({"database": one}, "impossible node id or database")
            for one in (0, -1, 1 << 63, 10**30)
        ),
        *(({"t1": one, "t2": one}, "impossible time") for one in (0, -1, 10**400)),
    ],
)
async def test_invalid_clock_probe_response_is_rejected_with_a_reason(
    ours: Repository, peer: FakePeer, told: dict[str, int], reason: str
) -> None:
    sound = {"t0": 1, "t1": NOW, "t2": NOW, "node_id": 2, "database": 1}
    peer.status["/sync/clock"] = (200, msgspec.json.encode(sound | told))
    async with run_peer_connection(ours, peer, node_id=1) as connection:
        await until(lambda: status(connection).total_failures > 1)
        assert (connection.peer_state().state, peer.requests_to("/sync/diff")) == (
            "disconnected",
            [],
        )
        assert reason in connection.peer_state().reason


@pytest.mark.parametrize("fault", ["stream ends", "other node", "other database", "refused"])
async def test_broken_connection_restarts_with_a_honeymoon(
    ours: Repository, peer: FakePeer, fault: str
) -> None:
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        peer.requests.clear()
        peer.node_id += fault == "other node"
        peer.repository.database_id += fault == "other database"
        peer.status = {"/sync/diff": (401, b"")} if fault == "refused" else {}
        if fault == "stream ends":
            await peer.close_event_streams()
        else:
            peer.send_event()
        await until(lambda: peer.count("/sync/clock") >= INITIAL_CLOCK_PROBES)
        paths = [request.path for request in peer.requests]
        assert (
            paths[paths.index("/sync/clock") :][:INITIAL_CLOCK_PROBES]
            == ["/sync/clock"] * INITIAL_CLOCK_PROBES
        )
        peer.status.clear()
        put(peer.repository, "/a", b"one")
        connection.wake()
        await wait_for_file(ours, "/a")
        assert connection.record.peer_id == peer.node_id


async def test_a_connection_stays_up_while_its_event_stream_is_replaced(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "EVENT_STREAM_LIFETIME_S", 0.05)
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: peer.count("/sync/events") > 3)
        put(peer.repository, "/a", b"one")  # no event announces this write
        await until(lambda: files(ours) == {"/a": b"one"})
        assert peer.count("/sync/clock") == INITIAL_CLOCK_PROBES
        assert status(connection).total_failures == 0


def test_event_stream_is_replaced_before_its_token_expires() -> None:
    assert session.EVENT_STREAM_LIFETIME_S + TOKEN_REUSE_S < PEER_TOKEN_SECONDS


# Clocks


async def test_no_data_moves_before_the_clocks_agree(ours: Repository, peer: FakePeer) -> None:
    put(peer.repository, "/a", b"one")
    peer.clock_ms = lambda: NOW + 45_000
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: peer.count("/sync/clock") > 12)
        state = connection.peer_state()
        assert state.state == "honeymoon"
        assert "ahead of ours" in state.reason
        assert state.clock_offset_ms == pytest.approx(45_000, abs=1000)
        assert peer.requests_to("/sync/diff") == []
        peer.clock_ms = lambda: NOW
        await until(lambda: files(ours))
        assert connection.is_active


async def test_clock_skew_pauses_sync_until_the_clock_is_corrected(
    ours: Repository, peer: FakePeer
) -> None:
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        peer.clock_ms = lambda: NOW - 90_000
        while connection.is_active:
            await send_skewed_heartbeat(peer)
        assert connection.status.state is ConnectionState.HONEYMOON
        await until(lambda: not peer.listeners)
        put(peer.repository, "/a", b"one")
        await send_skewed_heartbeat(peer)
        assert files(ours) == {}
        peer.clock_ms = lambda: NOW
        await wait_for_file(ours, "/a")


async def test_failed_probe_extends_the_honeymoon_and_is_reported(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "HONEYMOON_RETRY_S", 0.1)

    def second_to_none() -> int:
        if peer.count("/sync/clock") == 2:
            peer.status["/sync/clock"] = (503, b'{"error":"busy"}')
        return NOW

    peer.clock_ms = second_to_none
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: "probe failed" in (connection.peer_state().reason or ""))
        assert connection.status.state is ConnectionState.HONEYMOON
        assert "busy" in (connection.peer_state().reason or "")
        assert peer.requests_to("/sync/diff") == []
        peer.status.clear()
        await until(lambda: connection.is_active)
        assert status(connection).total_failures == 0


async def test_high_jitter_keeps_a_connection_in_its_honeymoon(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("aeorsync.core.replication.peer_state.MAX_JITTER_MS", -1)
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: "round trips differ" in (connection.peer_state().reason or ""))
        assert connection.status.state is ConnectionState.HONEYMOON
        assert peer.requests_to("/sync/diff") == []
        monkeypatch.setattr("aeorsync.core.replication.peer_state.MAX_JITTER_MS", 1000)
        await until(lambda: connection.is_active)


async def test_heartbeats_probe_the_clock_and_three_failures_deactivate_the_peer(
    ours: Repository, peer: FakePeer
) -> None:
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        await send_skewed_heartbeat(peer)
        await until(lambda: connection.peer_state().samples == 6)
        peer.status["/sync/clock"] = BUSY
        for _ in range(2):
            await send_skewed_heartbeat(peer)
        await connection.wait_for_pull()
        assert (connection.is_active, status(connection).total_failures) == (True, 0)
        await send_skewed_heartbeat(peer)
        await until(lambda: not connection.is_active)
        peer.status.clear()
        await until(lambda: connection.is_active and peer.listeners)


@pytest.mark.parametrize("end", ["the connection breaks", "the clock is right"])
async def test_force_overrides_clock_skew_temporarily_and_is_reported(
    ours: Repository, peer: FakePeer, end: str
) -> None:
    peer.clock_ms = wrong = lambda: NOW + 3_600_000
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: connection.peer_state().samples)
        assert not connection.peer_state().forced
        connection.force_active()
        await wait_until_idle(connection, peer)
        for _ in range(2):
            await send_skewed_heartbeat(peer)
        assert (connection.peer_state().state, connection.peer_state().forced) == ("active", True)
        assert "3600.0 s ahead" in connection.peer_state().reason
        if end == "the connection breaks":
            await peer.close_event_streams()
        else:
            peer.clock_ms = lambda: NOW
            while connection.peer_state().forced:
                await send_skewed_heartbeat(peer)
            assert (connection.is_active, connection.peer_state().reason) == (True, None)
            peer.clock_ms = wrong
            while connection.is_active:
                await send_skewed_heartbeat(peer)
        await until(lambda: connection.status.state is ConnectionState.HONEYMOON)


async def test_force_is_not_reported_when_the_peer_clock_is_correct(
    ours: Repository, peer: FakePeer
) -> None:
    async with run_peer_connection(ours, peer) as connection:
        connection.force_active()
        await until(lambda: connection.is_active)
        assert not connection.peer_state().forced


async def test_stable_clock_is_probed_less_often(ours: Repository, peer: FakePeer) -> None:
    async def probes(beats: int) -> int:
        peer.requests.clear()
        for _ in range(beats):
            peer.send_event("heartbeat", Heartbeat(ClockReadings(0, peer.clock_ms(), 2)))
            await connection.wait_for_pull()
        return peer.count("/sync/clock")

    peer.stance = PushPolicy()
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        # A peer that cannot connect to this node relies on the probes as heartbeats.
        assert await probes(4) == 4
        connection.pusher.record_peer_pull()
        assert await probes(8) == 2
        peer.status["/sync/clock"] = BUSY
        assert await probes(4) == 1
        peer.status.clear()
        assert await probes(1) == 1
        peer.clock_ms = lambda: NOW + 5_000
        assert await probes(1) == 1


# Cycle reports sent to the peer


async def test_cycle_reports_are_batched_and_empty_cycles_are_not_reported(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cycle_reporter, "REPORT_DELAY_S", 0.5)
    peer.status["/sync/cycles"] = (200, b'{"noted":1}')
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        await asyncio.sleep(0.6)
        assert peer.requests_to("/sync/cycles") == []
        for name in ("/a", "/b"):
            put(peer.repository, name, b"1")
            await connection.wait_for_pull()
        await until(lambda: peer.requests_to("/sync/cycles"))
    told = [
        (one["direction"], one["files"]) for one in peer.json_bodies("/sync/cycles")[0]["cycles"]
    ]
    assert told == [("pull", 1)] * 2


# Node 2's changes are pulled from node 3 only if node 2 does not deliver them


@asynccontextmanager
async def run_in_mesh(network: Network, patience_s: float) -> AsyncIterator[Member]:
    """Run the local node in sync with both peers, waiting ``patience_s`` for node 2."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(peer_trees, "RELAY_POLL_S", 0.01)
        patch.setattr(peer_trees, "RELAY_WAIT_S", patience_s)
        async with network.member(B, C) as member:
            for peer in network.peers.values():
                await wait_until_idle(member.connections.by_node_id(peer.node_id), peer)
                peer.requests.clear()
            yield member


UNKNOWN = RootChangedEvent("01", 1, via=(2,), graves_hash="02")


def event_with_same_roots(ours: Repository) -> RootChangedEvent:
    return RootChangedEvent(
        ours.head.root.hex(), 1, via=(2,), graves_hash=ours.head.tombstone_root.hex()
    )


async def test_change_delivered_by_its_writer_is_not_pulled_from_other_peers(
    ours: Repository, third: FakePeer, network: Network
) -> None:
    async with run_in_mesh(network, 0.2):
        third.send_event(data=event_with_same_roots(ours))
        await asyncio.sleep(0.3)
        # The same holds if other nodes receive the change first.
        third.send_event(data=UNKNOWN)
        put(ours, "/b", b"2")
        await asyncio.sleep(0.002)
        third.send_event(data=event_with_same_roots(ours))
        await asyncio.sleep(0.3)
        assert third.count("/sync/diff") == 0


async def test_change_not_delivered_by_its_writer_is_pulled_once(
    third: FakePeer, network: Network
) -> None:
    async with run_in_mesh(network, 0.2):
        began = now()
        for _ in range(10):
            third.send_event(data=UNKNOWN)
        await until(lambda: third.count("/sync/diff"))
        assert now() - began >= 0.2
        await asyncio.sleep(0.1)
        assert third.count("/sync/diff") == 1


async def test_change_from_an_indirect_source_is_pulled_immediately(
    peer: FakePeer, third: FakePeer, network: Network
) -> None:
    async with run_in_mesh(network, 1000):
        third.send_event(data=replace(UNKNOWN, via=(2, 7)))
        await until(lambda: third.count("/sync/diff"))
        # The same holds if the writer disconnects before notifying this node.
        third.send_event(data=UNKNOWN)
        await asyncio.sleep(0.05)
        assert third.count("/sync/diff") == 1
        peer.down = True
        await peer.close_event_streams()
        await until(lambda: third.count("/sync/diff") > 1)


async def test_closed_connection_reports_no_changes(third: FakePeer, network: Network) -> None:
    async with run_in_mesh(network, 0.1) as member:
        connection = member.connections.by_node_id(3)
        third.send_event(data=UNKNOWN)
        await asyncio.sleep(0.02)
        await member.change_peer(3, PeerSettings(enabled=False))
        connection.changes_reported.clear()
        await asyncio.sleep(0.2)
        assert not connection.changes_reported.is_set()
