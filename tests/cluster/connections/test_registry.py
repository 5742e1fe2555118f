"""Tests that peer connections follow node ids when addresses change."""

import msgspec
import pytest

from aeorsync.errors import ConflictError
from aeorsync.node.cluster.connections.registry import ABANDONED_AFTER_MS
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.peer_states import PeerState
from aeorsync.wire.peers import PeerPatch, PeerSettings
from tests.cluster.pairs import B, C, Network, add, state
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, put
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import until

pytestmark = pytest.mark.usefixtures("short_pauses")
NEW = "http://new:1"


def peer_state_of(member: Member, node_id: int) -> PeerState:
    return next(peer for peer in member.peers() if peer.node_id == node_id)


def is_active_at(member: Member, node_id: int, address: str) -> bool:
    peers = [peer for peer in member.peers() if peer.node_id == node_id]
    return [(peer.address, peer.state) for peer in peers] == [(address, "active")]


async def test_peer_added_under_a_new_address_keeps_its_settings_and_cursor(
    peer: FakePeer, network: Network
) -> None:
    put(peer.repository, "/a", b"1")
    async with network.member() as member:
        await add(member, B, label="b", excludes=["/x"])
        network.peers = {NEW: peer}
        moved = await member.add_peer(NEW)
        assert (moved.node_id, moved.address, moved.other_addresses) == (2, NEW, (B,))
        assert (moved.label, moved.excludes) == ("b", ("/x", "/x/**"))
        peer.requests.clear()
        await until(lambda: peer.requests_to("/sync/diff"))
        assert peer.json_bodies("/sync/diff")[0]["cursor"]
        await member.add_peer(B)  # the old address still identifies the same peer
        assert is_active_at(member, 2, NEW)


async def test_address_added_while_offline_merges_with_the_peer_that_responds(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with network.member() as member:
        await add(member, B, label="b")
        peer.down = True
        await peer.close_event_streams()
        await member.add_peer(NEW, PeerSettings(bandwidth_limit=9))
        assert len(member.peers()) == 2
        network.peers, peer.down = {NEW: peer}, False
        await until(lambda: len(member.peers()) == 1 and is_active_at(member, 2, NEW))
        assert (state(member).label, state(member).bandwidth_limit) == ("b", 9)
    assert [connection.address for connection in PeerConnectionStore(ours).load_all()] == [NEW]


async def test_peers_that_swap_addresses_keep_their_own_settings(
    peer: FakePeer, third: FakePeer, network: Network
) -> None:
    async with network.member() as member:
        await add(member, B, sync_paths=["/b/**"])
        await add(member, C, sync_paths=["/c/**"])
        network.peers = {B: third, C: peer}
        await peer.close_event_streams()
        await third.close_event_streams()
        await until(lambda: is_active_at(member, 2, C) and is_active_at(member, 3, B))
        assert (peer_state_of(member, 2).sync_paths, peer_state_of(member, 3).sync_paths) == (
            ("/b/**",),
            ("/c/**",),
        )
    assert {tuple(body["paths"]) for body in peer.json_bodies("/sync/diff")} == {("/b/**",)}
    assert {tuple(body["paths"]) for body in third.json_bodies("/sync/diff")} == {("/c/**",)}


async def test_member_at_the_address_of_another_gets_its_own_connection(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network
) -> None:
    put(third.repository, "/all", b"1")
    async with network.member() as member:
        await add(member, B, sync_paths=["/b/**"])
        Members(ours).add_missing((1, 3))
        network.peers = {B: third}
        await peer.close_event_streams()
        await until(lambda: files(ours))
        assert peer_state_of(member, 3).sync_paths is None
        await until(
            lambda: "node 3 answers at http://b:1 now" in str(peer_state_of(member, 2).reason)
        )
        # The moved node reports its new address in its wake request.
        network.peers[NEW] = peer
        member.wake_peer_connection(2, address=NEW)
        await until(lambda: is_active_at(member, 2, NEW) and is_active_at(member, 3, B))
        assert peer_state_of(member, 2).sync_paths == ("/b/**",)


async def test_unknown_node_at_a_peer_address_exchanges_no_data(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network
) -> None:
    put(third.repository, "/theirs", b"1")
    async with network.member(B) as member:
        network.peers = {B: third}
        await peer.close_event_streams()
        await until(lambda: state(member).sync_status.total_failures > 2)
        assert (state(member).node_id, state(member).state) == (2, "disconnected")
        network.peers = {B: peer}
        await until(lambda: is_active_at(member, 2, B))
    assert {request.path for request in third.requests} == {"/sync/clock"}
    assert files(ours) == {}


async def test_unknown_address_of_a_node_is_requested_from_other_peers(
    peer: FakePeer, third: FakePeer, network: Network
) -> None:
    told = {"items": [{"node_id": 2, "address": NEW}, {"node_id": 3, "address": None}]}
    third.status["/sync/members"] = (200, msgspec.json.encode(told))
    async with network.member(B, C) as member:
        network.peers = {NEW: peer, C: third}
        await peer.close_event_streams()
        await until(lambda: is_active_at(member, 2, NEW))


async def test_peer_is_not_followed_from_https_to_http(peer: FakePeer, network: Network) -> None:
    network.peers = {"https://b": peer}
    async with network.member("https://b") as member:
        network.peers = {NEW: peer}
        await peer.close_event_streams()
        member.wake_peer_connection(2, address=NEW)
        await until(lambda: state(member).sync_status.total_failures > 2)
        assert (await member.add_peer(NEW)).address == "https://b"
        # An explicit address change is allowed, and the cursor is kept.
        peer.requests.clear()
        await member.change_peer(2, PeerPatch(address=NEW))
        await until(lambda: is_active_at(member, 2, NEW) and peer.requests_to("/sync/diff"))
        assert peer.json_bodies("/sync/diff")[0]["cursor"]


async def test_displaced_peer_is_dropped_after_a_day_unless_it_has_settings(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network
) -> None:
    clock = FakeClock()
    fourth = network.peers[C] = FakePeer(peer.repository, node_id=4)
    async with network.member(wall=clock) as member:
        await add(member, B, label="plain")
        await add(member, C, direction="pull")
        Members(ours).add_missing((1, 3))
        network.peers = {B: third, C: third}
        await fourth.close_event_streams()
        await peer.close_event_streams()
        await until(lambda: len(member.peers()) == 3 and not is_active_at(member, 2, B))
        third.clock_ms = clock.now_ms
        clock.now += ABANDONED_AFTER_MS
        await until(lambda: [one.node_id for one in member.peers()] == [4, 3])


async def test_address_of_this_node_or_of_another_peer_is_rejected(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network
) -> None:
    network.peers |= {"http://c:2": third, "http://mirror:1": FakePeer(ours)}
    async with network.member(B, C) as member:
        for address in ("http://me:1", "http://mirror:1", "http://c:2"):
            with pytest.raises(ConflictError):
                await member.change_peer(2, PeerPatch(address=address))
        with pytest.raises(ConflictError, match="node 3 answers at http://c:1 now"):
            await member.change_peer(2, PeerPatch(address=C))
        assert [one.address for one in member.peers()] == [B, C]
        # Node 3 no longer has that address.
        network.peers = {C: peer, NEW: third}
        assert (await member.change_peer(2, PeerPatch(address=C))).address == C
        await until(lambda: is_active_at(member, 2, C))
