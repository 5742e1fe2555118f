"""A node skips a pull only if the peer's reported state shows that it would find nothing."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from msgspec import UNSET

from aeorsync.node.cluster.connections import peer_trees
from aeorsync.node.cluster.connections.recent_trees import trees_digest
from aeorsync.node.cluster.member import Member
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.peers import ClockReadings, Heartbeat, HelloEvent, PeerSettings, TreeState
from tests.cluster.pairs import NOW, B, Network, wait_until_idle
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import get, put
from tests.support.timing.loops import in_background

INTERVAL_S = 4
HEARTBEAT_S = 1
NEXT_PULL_S = 1.6
"""Time within which a heartbeat reports a change, and the wait for its origin ends."""


@pytest.fixture(autouse=True)
def _short_relay_wait(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(peer_trees, "RELAY_WAIT_S", 0.5)


def state_of(peer: FakePeer) -> TreeState:
    head = peer.repository.head
    return TreeState(trees_digest(head), f"feed:{head.seq}:0", is_connected=True)


async def send_heartbeats(peer: FakePeer) -> None:
    reported = None
    while True:
        state = state_of(peer)
        changed = UNSET if state == reported else state
        peer.send_event("heartbeat", Heartbeat(ClockReadings(NOW, NOW, 2), changed))
        reported = state
        await asyncio.sleep(HEARTBEAT_S)


@asynccontextmanager
async def following(network: Network, peer: FakePeer) -> AsyncIterator[Member]:
    """Run the local node in sync with a peer that reports its states, but no commits."""
    peer.status["/sync/cycles"] = (200, b'{"noted":0}')
    async with network.member(B) as member:
        member.set_sync_interval(INTERVAL_S)
        await wait_until_idle(member.connections.by_node_id(2), peer)
        async with in_background(send_heartbeats(peer)):
            await asyncio.sleep(NEXT_PULL_S)
            peer.requests.clear()
            yield member


async def test_peer_without_states_is_polled(peer: FakePeer, network: Network) -> None:
    async with network.member(B) as member:
        member.set_sync_interval(INTERVAL_S)
        await wait_until_idle(member.connections.by_node_id(2), peer)
        peer.requests.clear()
        await asyncio.sleep(2 * INTERVAL_S + 1)
        assert peer.count("/sync/diff") == 2


async def test_unannounced_change_is_pulled_after_the_next_heartbeat(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with following(network, peer):
        await asyncio.sleep(INTERVAL_S)
        assert peer.count("/sync/diff") == 0
        put(peer.repository, "/a", b"1")
        await asyncio.sleep(NEXT_PULL_S)
        assert get(ours, "/a") == b"1"
        assert peer.count("/sync/diff") == 1


async def test_change_between_two_streams_is_pulled_immediately(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with following(network, peer):
        put(peer.repository, "/a", b"1")
        peer.send_event("hello", HelloEvent(state=state_of(peer)))
        await asyncio.sleep(0.1)
        assert get(ours, "/a") == b"1"


async def test_interval_shorter_than_the_heartbeat_still_polls(
    peer: FakePeer, network: Network
) -> None:
    async with following(network, peer) as member:
        member.set_sync_interval(HEARTBEAT_S / 10)
        await asyncio.sleep(3 * HEARTBEAT_S)
        assert peer.count("/sync/diff") >= 26


async def test_requested_pull_is_never_skipped(peer: FakePeer, network: Network) -> None:
    async with following(network, peer) as member:
        await member.trigger_sync()
        assert peer.count("/sync/diff") == 1


async def test_rejected_file_is_requested_again_although_the_state_is_unchanged(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with following(network, peer):
        deliver, peer.chunk = peer.chunk, lambda _: None
        put(peer.repository, "/a", b"1")
        await asyncio.sleep(NEXT_PULL_S)
        assert get(ours, "/a") is None
        peer.chunk = deliver
        await asyncio.sleep(INTERVAL_S)
        assert get(ours, "/a") == b"1"


async def test_wider_filter_fetches_skipped_files_although_the_state_is_unchanged(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with following(network, peer) as member:
        await member.change_peer(2, PeerSettings(excludes=["/a"]))
        put(peer.repository, "/a", b"1")
        await asyncio.sleep(INTERVAL_S)
        assert get(ours, "/a") is None
        await member.connections.by_node_id(2).update_record(excludes=None)
        await asyncio.sleep(INTERVAL_S)
        assert get(ours, "/a") == b"1"


async def test_skipped_change_is_repaired_without_polls(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with following(network, peer):
        peer.items = lambda _: []
        put(peer.repository, "/a", b"1")
        await asyncio.sleep(NEXT_PULL_S)
        assert get(ours, "/a") is None
        await asyncio.sleep(INTERVAL_S + 1)
        assert get(ours, "/a") == b"1"


@pytest.mark.parametrize(("is_voting", "pulls"), [(True, 0), (False, 1)])
async def test_node_without_a_vote_does_not_rely_on_heartbeats(
    peer: FakePeer, network: Network, pulls: int, *, is_voting: bool
) -> None:
    async with following(network, peer) as member:
        if not is_voting:
            await member.guarantees.vote.suspend()
        await asyncio.sleep(INTERVAL_S)
        assert peer.count("/sync/diff") == pulls
