"""Tests that mesh nodes connect automatically unless configured otherwise."""

import asyncio
from contextlib import closing
from unittest.mock import Mock

import msgspec
import pytest
from msgspec.structs import replace

from aeorsync.core.paths import join
from aeorsync.core.replication.topology import Topology
from aeorsync.node.cluster.connections import mesh
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.records import (
    DisconnectedNodes,
    PeerConnectionRecord,
    PeerConnectionStore,
    RemovalSide,
)
from aeorsync.node.cluster.pull.cycle import run_cycle
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.records.members import Members
from aeorsync.node.storage.records.node_metadata import NODES, NodeMetadata
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.peers import PeerSettings
from tests.cluster.pairs import MIB, B, C, Network
from tests.support.cluster.cycles import context, put_large, random_bytes
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import get, memory_repository, put
from tests.support.timing.loops import until

pytestmark = pytest.mark.usefixtures("short_pauses")
ME = NodeMetadata("me", topology=Topology.JOINING)


@pytest.fixture(autouse=True)
def _node_2_is_connected_to_node_3(ours: Repository, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(mesh, "RECONCILE_PAUSE_S", 0.01)
    monkeypatch.setattr(mesh, "BACK_OFF_S", 0.01)
    Members(ours).add_missing([1, 2, 3])
    write_node_metadata(ours, 2, linked=(3,))


def write_node_metadata(repository: Repository, node: int, **facts: object) -> None:
    """Write another node's facts as if they had been replicated."""
    told = replace(NodeMetadata(str(node), topology=Topology.MESH), **facts)
    state = FileState(repository.store_bytes(msgspec.json.encode(told)), "application/json")
    repository.commit(lambda draft: put_file(draft, join(NODES, f"{node}.json"), state)).result(9)


async def wait_for_discovery_round(repository: Repository, network: Network) -> None:
    """Wait for a full discovery round, detected by two dials to an absent node."""
    Members(repository).add_missing([4])
    write_node_metadata(repository, 2, linked=(3, 4))
    write_node_metadata(repository, 4, addresses=("http://d:1",))
    before = network.dialed.count("http://d:1")
    await until(lambda: network.dialed.count("http://d:1") >= before + 2)


async def wait_for_active_peers(member: Member, meshed: dict[int, bool]) -> None:
    """Wait until exactly these peers are active, each meshed or not as given."""
    await until(
        lambda: meshed == {p.node_id: p.meshed for p in member.peers() if p.state == "active"}
    )


async def test_unconfigured_member_is_connected_after_the_initial_sync(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network
) -> None:
    put(peer.repository, "/a", b"1")
    write_node_metadata(ours, 3, addresses=("http://wrong:1", B, C))
    async with network.member(facts=ME) as member:
        peer.hang = {"/sync/diff"}
        await member.add_peer(B)
        await until(lambda: peer.requests_to("/sync/diff"))
        assert (member.roster.facts.own.topology, third.requests) == (Topology.JOINING, [])
        peer.hang = set()
        await peer.close_event_streams()
        await wait_for_active_peers(member, {2: False, 3: True})
        await until(lambda: third.requests_to("/sync/diff"))
    # The trees are compared before anything is listed.
    paths = [one.path for one in third.requests]
    assert paths.index("/sync/nodes") < paths.index("/sync/diff")


@pytest.mark.parametrize("is_filtered", [False, True], ids=["whole", "filtered"])
async def test_large_first_sync_connects_to_the_other_members_early_unless_it_is_filtered(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network, *, is_filtered: bool
) -> None:
    put_large(peer.repository, "/film", random_bytes(6 * MIB))
    Members(peer.repository).add_missing([3])
    write_node_metadata(peer.repository, 3, addresses=(C,))
    await run_cycle(context(third.repository, FakePeer(peer.repository)))
    excludes = ["/secret"] if is_filtered else None
    async with network.member(facts=ME) as member:
        # At this rate the first peer alone needs a minute.
        await member.add_peer(B, PeerSettings(bandwidth_limit=100, excludes=excludes))
        await asyncio.sleep(10)
        assert (get(ours, "/film") is None, third.requests == []) == (is_filtered, is_filtered)


@pytest.mark.parametrize(
    "facts",
    [{"topology": Topology.EXPLICIT}, {"topology": Topology.JOINING}, {"limited": (2,)}, None],
    ids=["explicit", "joining", "behind a filter", "of the first release"],
)
async def test_node_outside_the_mesh_is_not_connected(
    ours: Repository, third: FakePeer, network: Network, facts: dict[str, object] | None
) -> None:
    if facts is not None:
        write_node_metadata(ours, 3, addresses=(C,), **facts)
    async with network.member(B, facts=ME) as member:
        await until(lambda: member.roster.facts.own.topology is Topology.MESH)
        await wait_for_discovery_round(ours, network)
        assert third.requests == []


async def test_link_removed_by_a_user_is_not_recreated_until_a_user_adds_it(
    ours: Repository, third: FakePeer, network: Network
) -> None:
    write_node_metadata(ours, 3, addresses=(C,))
    async with network.member(B, facts=ME) as member:
        await wait_for_active_peers(member, {2: False, 3: True})
        await member.remove_peer(3)
        third.requests.clear()
        member.wake_peer_connection(3)  # node 3 still has its side of the connection
        await wait_for_discovery_round(ours, network)
    async with network.member(facts=ME) as member:
        await wait_for_active_peers(member, {2: False})
        await wait_for_discovery_round(ours, network)
        assert third.requests == []
        await member.add_peer(C)
        await wait_for_active_peers(member, {2: False, 3: False})
        # A peer that removed the connection itself is reconnected when it sends a wake request.
        await member.forget_peer(3)
        member.wake_peer_connection(3)
        await wait_for_active_peers(member, {2: False, 3: True})


async def test_filter_that_splits_the_mesh_removes_only_automatic_connections(
    ours: Repository, network: Network
) -> None:
    write_node_metadata(ours, 3, addresses=(C,))
    async with network.member(B, facts=ME) as member:
        await wait_for_active_peers(member, {2: False, 3: True})
        await member.change_peer(2, PeerSettings(excludes=["/private"]))
        await wait_for_active_peers(member, {2: False})
        await member.change_peer(2, PeerSettings(excludes=None))
        await wait_for_active_peers(member, {2: False, 3: True})


async def test_a_filter_divides_the_mesh_also_after_its_connection_was_removed(
    ours: Repository, network: Network
) -> None:
    Members(ours).add_missing([5, 6])
    PeerConnectionStore(ours).save(
        PeerConnectionRecord(id=5, address="http://e:1", node_id=5, excludes=("/x",))
    )
    async with network.member(B, facts=ME) as member:
        await wait_for_discovery_round(ours, network)
        write_node_metadata(ours, 5, linked=(1, 6))
        write_node_metadata(ours, 6, addresses=("http://behind:1",))
        await member.remove_peer(5)
        await wait_for_discovery_round(ours, network)
        assert "http://behind:1" not in network.dialed


@pytest.mark.parametrize("between", ["nothing", "a filter", "a removed connection"])
async def test_star_reconnects_after_hub_removal_unless_deliberately_split(
    network: Network, between: str
) -> None:
    with closing(memory_repository(node=5)) as network.ours:
        ours = network.ours
        Members(ours).add_missing([2, 3, 5])
        PeerConnectionStore(ours).save(PeerConnectionRecord(id=3, address=C, node_id=3))
        write_node_metadata(ours, 2, addresses=(B,), topology=Topology.EXPLICIT)
        write_node_metadata(ours, 3, linked=(2, 5), limited=(2,) if between == "a filter" else ())
        if between == "a removed connection":
            DisconnectedNodes(ours).add(2, RemovalSide.HERE)
        Members(ours).remove(3)
        async with network.member(facts=NodeMetadata("me")) as member:
            await until(lambda: member.connections.by_node_id(3) is None)
            assert [one.node_id for one in member.peers()] == ([2] if between == "nothing" else [])


@pytest.mark.parametrize(
    "between", ["a filter", "a filter to an old node", "a removed connection"]
)
async def test_excluded_node_gets_no_connection_by_taking_the_address_of_a_peer(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network, between: str
) -> None:
    if between == "a filter to an old node":  # an old node publishes no facts
        write_node_metadata(ours, 2, limited=(3,))
    else:
        write_node_metadata(
            ours, 3, topology=Topology.EXPLICIT, limited=(2,) if between == "a filter" else ()
        )
    if between == "a removed connection":
        DisconnectedNodes(ours).add(3, RemovalSide.HERE)
    async with network.member(B, facts=ME) as member:
        await until(lambda: member.roster.facts.own.linked == (2,))
        network.peers = {B: third}
        await peer.close_event_streams()
        await until(lambda: member.peers()[0].sync_status.total_failures > 3)
        assert [one.node_id for one in member.peers()] == [2]


async def test_mesh_connection_returns_when_the_peer_removes_its_filter(
    ours: Repository, third: FakePeer, network: Network
) -> None:
    write_node_metadata(ours, 2)
    write_node_metadata(ours, 3, addresses=(C,), linked=(1,))
    third.hang = {"/sync/diff"}
    async with network.member(B, facts=ME) as member:
        await wait_for_active_peers(member, {2: False, 3: True})
        await member.connections.require(3).update_record(given_excludes=("/x",))
        write_node_metadata(ours, 3, addresses=(C,), linked=(1,), limited=(1,))
        await until(lambda: member.connections.by_node_id(3) is None)
        write_node_metadata(ours, 3, addresses=(C,), linked=(1,))
        await wait_for_active_peers(member, {2: False, 3: True})


async def test_complete_mesh_is_checked_without_reading_the_disk(
    ours: Repository, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    # A read after a write updates the access time of the database, which wakes a sleeping disk.
    monkeypatch.setattr(mesh, "IDLE_PAUSE_S", 1)
    async with network.member(B, C, facts=ME) as member:
        await until(lambda: member.roster.facts.own.topology is Topology.MESH)
        await asyncio.sleep(5)
        reads = Mock()
        for name in ("get_record", "list_records"):
            reads.attach_mock(Mock(wraps=getattr(ours.store, name)), name)
            monkeypatch.setattr(ours.store, name, getattr(reads, name))
        await asyncio.sleep(5)
        assert reads.mock_calls == []
