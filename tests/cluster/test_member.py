"""Tests for adding, changing, removing, waking and triggering peer connections."""

import asyncio

import msgspec
import pytest

from aeorsync.errors import BadRequestError, ConflictError, CorruptError, NotFoundError
from aeorsync.node.cluster import on_demand
from aeorsync.node.cluster.connections import peer_connection as peer_connection_module
from aeorsync.node.cluster.connections import registry, session
from aeorsync.node.cluster.member import Member
from aeorsync.node.cluster.peers.records import PeerConnectionStore
from aeorsync.node.storage.commit.draft import Draft
from aeorsync.node.storage.records.node_metadata import NodeMetadata
from aeorsync.node.storage.repository import Repository
from aeorsync.node.storage.tree.views import View
from aeorsync.wire.peer_states import Direction
from aeorsync.wire.peers import PeerSettings
from tests.cluster.pairs import (
    NOW,
    SORRY,
    B,
    C,
    Network,
    add,
    state,
    wait_for_file,
    wait_until_idle,
)
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, put
from tests.support.timing.loops import until

AWAY = "http://away:1"


async def test_added_peer_is_pulled_from_also_after_a_restart(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    put(peer.repository, "/a/1", b"one")
    async with network.member() as member:
        added = await member.add_peer("http://B:1/", PeerSettings(label="west", sync_paths=["/a"]))
        assert (added.node_id, added.address, added.label) == (2, B, "west")
        assert (added.state, added.sync_paths) == ("disconnected", ("/a", "/a/**"))
        await wait_for_file(ours, "/a/1")
        assert state(member).state == "active"
    assert peer.listeners == []
    put(peer.repository, "/a/2", b"two")
    async with network.member() as member:
        assert state(member).label == "west"
        await wait_for_file(ours, "/a/2")


async def test_new_sync_interval_applies_to_running_connections(network: Network) -> None:
    async with network.member(B) as member:
        member.set_sync_interval(0.002)
        before = state(member).sync_status.total_syncs
        await until(lambda: state(member).sync_status.total_syncs > before + 5)


async def test_node_with_a_damaged_tree_starts_because_its_peers_can_repair_it(
    network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    def damaged(*_: object, **__: object) -> None:
        raise CorruptError("a tree node is damaged")

    monkeypatch.setattr(Draft, "live", damaged)
    monkeypatch.setattr(View, "children", damaged)
    async with network.member(facts=NodeMetadata("me")) as member:
        await member.connections.add(B, {}, 2)
        await until(lambda: state(member).samples == 5)  # it has connected and compared clocks


async def test_offline_peer_can_be_added_before_start_and_is_identified_later(
    peer: FakePeer, network: Network
) -> None:
    member = network.unstarted()
    stand_in = await member.add_peer(AWAY)
    network.peers[AWAY] = peer
    await member.start()
    await until(lambda: state(member).node_id == 2)
    # The peer can be removed by either id, including the placeholder id reported earlier.
    assert (await member.remove_peer(stand_in.node_id)).node_id == 2
    await member.stop()


async def test_adding_a_peer_again_changes_only_the_given_settings(
    ours: Repository, network: Network
) -> None:
    async with network.member() as member:
        await member.add_peer(
            B, PeerSettings(direction="pull", enabled=False, sync_paths=["/a/**"])
        )
        await member.add_peer(B, PeerSettings(label="west"))
        again = await member.add_peer("http://B:1/")
        assert (again.node_id, again.direction, again.label) == (2, Direction.PULL, "west")
        assert (again.enabled, again.state, again.reason) == (False, "disconnected", "paused")
        await add(member, B, enabled=True, label="east", sync_paths=["/b/**"])
        assert (state(member).label, state(member).sync_paths) == ("east", ("/b/**",))
    [record] = PeerConnectionStore(ours).load_all()
    assert (record.label, record.sync_paths) == ("east", ("/b/**",))


async def test_node_cannot_be_added_as_its_own_peer(peer: FakePeer, network: Network) -> None:
    peer.node_id = 1
    async with network.member() as member:
        for address, node_id in (("http://me:1/", None), (AWAY, 1), (B, None)):
            with pytest.raises(ConflictError, match="this node itself"):
                await member.add_peer(address, node_id=node_id)
        assert member.peers() == []


@pytest.mark.parametrize(
    ("address", "terms"),
    [
        ("b:1", PeerSettings()),
        (B, PeerSettings(label="a\nb")),
        (B, PeerSettings(sync_paths=["["])),
    ],
    ids=["address", "label", "filter"],
)
async def test_invalid_peer_settings_are_rejected_before_any_request(
    network: Network, address: str, terms: PeerSettings
) -> None:
    async with network.member() as member:
        with pytest.raises(BadRequestError):
            await member.add_peer(address, terms)
        assert (member.peers(), network.dialed) == ([], [])


async def test_hanging_peer_blocks_neither_add_peer_nor_other_connections(
    ours: Repository,
    peer: FakePeer,
    third: FakePeer,
    network: Network,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(registry, "IDENTIFY_TIMEOUT_S", 0.01)
    third.hang.update({"/sync/clock", "/sync/diff", "/sync/events"})
    put(peer.repository, "/a", b"one")
    async with network.member() as member:
        assert (await member.add_peer(C)).state == "disconnected"
        await member.add_peer(B)
        await wait_for_file(ours, "/a")


async def test_wake_reaches_the_named_peer_and_unidentified_peers(
    ours: Repository, peer: FakePeer, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "BACK_OFF_S", 1000)
    monkeypatch.setattr(peer_connection_module, "MIN_RETRY_S", 0.001)
    async with network.member(B) as member:
        await wait_until_idle(member.connections.by_node_id(2), peer)
        put(peer.repository, "/a", b"one")
        member.wake_peer_connection(99)
        await asyncio.sleep(0.01)
        assert files(ours) == {}
        member.wake_peer_connection(2)
        await wait_for_file(ours, "/a")
        await member.add_peer(AWAY)
        await until(lambda: member.peers()[1].sync_status.total_failures)
        failures = member.peers()[1].sync_status.total_failures
        member.wake_peer_connection(44)
        await until(lambda: member.peers()[1].sync_status.total_failures > failures)


async def send_requests(member: Member, node_id: int, *, seconds: int) -> None:
    """Act as a node that sends one request each second."""
    for _ in range(seconds):
        member.connections.record_incoming_request(node_id)
        await asyncio.sleep(1)


@pytest.mark.parametrize("direction", ["both", "push"])
async def test_request_from_a_returned_peer_ends_the_backoff_after_each_outage(
    peer: FakePeer, network: Network, monkeypatch: pytest.MonkeyPatch, direction: str
) -> None:
    monkeypatch.setattr(session, "BACK_OFF_S", 1000)
    async with network.member() as member:
        await member.add_peer(B, PeerSettings(direction=direction))
        for _ in range(4):
            await asyncio.sleep(1)
            peer.down = True
            await peer.close_event_streams()
            await until(lambda: state(member).state == "disconnected")
            await send_requests(member, 2, seconds=2)  # the first attempts still fail
            peer.down = False
            await send_requests(member, 2, seconds=3)
            assert state(member).state == "active"


async def test_peer_that_sends_requests_but_cannot_be_reached_is_dialed_rarely(
    peer: FakePeer, network: Network
) -> None:
    async with network.member(B) as member:
        peer.down = True
        await peer.close_event_streams()
        await send_requests(member, 2, seconds=20)
        early_failures = state(member).sync_status.total_failures
        await send_requests(member, 2, seconds=20)
        late_failures = state(member).sync_status.total_failures - early_failures
    # The backoff and the interval between early attempts both double from 0.5 s.
    assert early_failures <= 12
    assert late_failures <= 2


# Changes


async def test_changing_filters_or_limits_does_not_reconnect(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    put(peer.repository, "/q/b", b"2")
    async with network.member() as member:
        await add(member, B, sync_paths=["/p/**"])
        await until(lambda: peer.listeners)
        stream = peer.listeners[0]
        terms = PeerSettings(sync_paths=None, label="b", bandwidth_limit=9999, compression="none")
        changed = await member.change_peer(2, terms)
        assert (changed.label, changed.sync_paths, changed.bandwidth_limit) == ("b", None, 9999)
        await wait_for_file(ours, "/q/b")
        assert peer.listeners == [stream]
    [record] = PeerConnectionStore(ours).load_all()
    assert (record.label, record.bandwidth_limit) == ("b", 9999)


async def test_one_invalid_setting_rejects_the_whole_change(
    ours: Repository, network: Network
) -> None:
    async with network.member(B) as member:
        with pytest.raises(BadRequestError):
            await member.change_peer(2, PeerSettings(label="new", direction="sideways"))
        assert state(member).label is PeerConnectionStore(ours).load_all()[0].label is None


async def test_paused_connection_transfers_nothing_and_stays_paused_after_restart(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with network.member(B) as member:
        paused = await member.change_peer(2, PeerSettings(enabled=False))
        assert (paused.state, paused.reason, peer.listeners) == ("disconnected", "paused", [])
    put(peer.repository, "/a", b"one")
    peer.requests.clear()
    async with network.member() as member:
        member.wake_peer_connection(2)
        report = await member.trigger_sync(force_activate=True)
        assert [skipped.reason for skipped in report.skipped] == ["paused"]
        assert (report.results, report.forced_active, peer.requests) == ((), (), [])
        await member.change_peer(2, PeerSettings(enabled=True))
        await wait_for_file(ours, "/a")
        with pytest.raises(NotFoundError):
            await member.change_peer(99, PeerSettings(enabled=True))


async def test_resumed_connection_pulls_immediately_although_a_user_cancelled_its_cycle(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with network.member(B) as member:
        put(peer.repository, "/a", b"one")
        peer.hang = {"/sync/diff"}
        member.wake_peer_connection(2)
        await until(lambda: member.stop_cycles(2))
        await until(lambda: state(member).sync_status.last_error)
        await member.change_peer(2, PeerSettings(enabled=False))
        peer.hang = set()
        await member.change_peer(2, PeerSettings(enabled=True))
        await wait_for_file(ours, "/a")


# Removing peers


async def test_removed_peer_is_notified_and_forgotten(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    put(peer.repository, "/a", b"one")
    async with network.member(B) as member:
        removal = await member.remove_peer(2)
        assert (removal.node_id, removal.peer_told, removal.reason) == (2, True, None)
        assert peer.json_bodies("/sync/leave") == [{"node_id": 1, "told": 2}]
        with pytest.raises(NotFoundError):
            await member.remove_peer(2)
        assert member.peers() == peer.listeners == PeerConnectionStore(ours).load_all() == []
        assert ours.list_records("cursors") == {}
        await add(member, B)
    assert [body.get("cursor") for body in peer.json_bodies("/sync/diff")].count(None) == 2


@pytest.mark.parametrize("fault", ["down", "hangs", "refuses"])
async def test_connection_is_removed_even_if_the_peer_cannot_be_notified(
    peer: FakePeer, network: Network, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    monkeypatch.setattr(registry, "REMOVAL_NOTICE_TIMEOUT_S", 0.05)
    async with network.member(B) as member:
        peer.down = fault == "down"
        peer.hang = {"/sync/leave"} if fault == "hangs" else set()
        peer.status["/sync/leave"] = (404, b'{"error":"what?"}')
        removing = asyncio.create_task(member.remove_peer(2))
        await until(lambda: not member.peers())
        await member.add_peer(AWAY)  # not blocked by the pending notification
        removal = await removing
        assert not removal.peer_told
        assert removal.reason


async def test_notified_peer_removes_its_connection_without_notifying_anyone(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    async with network.member(B) as member:
        assert (await member.forget_peer(2)).address == B
        assert await member.forget_peer(2) is None
        assert (
            member.peers()
            == peer.requests_to("/sync/leave")
            == PeerConnectionStore(ours).load_all()
            == []
        )


# Triggers


async def test_trigger_pulls_from_every_active_peer_and_reports_the_results(
    ours: Repository, peer: FakePeer, third: FakePeer, network: Network
) -> None:
    async with network.member(B, C) as member:
        await wait_until_idle(member.connections.by_node_id(2), peer)
        await wait_until_idle(member.connections.by_node_id(3), third)
        await member.add_peer(AWAY)
        put(peer.repository, "/a", b"one")
        third.status["/sync/diff"] = SORRY
        report = await member.trigger_sync()
        assert files(ours) == {"/a": b"one"}
    assert (report.peers_synced, report.peers_failed, report.peers_skipped) == (1, 1, 1)
    assert [skipped.state for skipped in report.skipped] == ["disconnected"]
    good, bad = msgspec.to_builtins(report.results)
    counts = {"changes_applied": True, "operations_applied": 1, "conflicts_detected": 0}
    assert good == {"node_id": 2, "ok": True, **counts}
    assert "sorry" in bad.pop("error")
    assert bad == {"node_id": 3, "ok": False}


async def test_forced_trigger_activates_every_reachable_peer(
    ours: Repository, peer: FakePeer, network: Network
) -> None:
    peer.clock_ms = lambda: NOW + 3_600_000
    put(peer.repository, "/a", b"one")
    async with network.member() as member:
        await member.add_peer(B)
        await member.add_peer(AWAY)
        await until(lambda: member.peers()[0].state == "honeymoon")
        assert (await member.trigger_sync()).peers_skipped == 2
        assert files(ours) == {}
        report = await member.trigger_sync(force_activate=True)
        assert (report.peers_synced, report.peers_failed, report.peers_skipped) == (1, 1, 0)
        assert report.forced_active == (2,)
        assert files(ours) == {"/a": b"one"}


async def test_trigger_times_out(
    peer: FakePeer, network: Network, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(on_demand, "SYNC_TIMEOUT_S", 0.05)
    async with network.member(B) as member:
        peer.hang.add("/sync/diff")
        [result] = (await member.trigger_sync()).results
        assert (result.ok, result.error) == (False, "timed out after 0.05 s")


async def test_trigger_skips_push_only_peers(peer: FakePeer, network: Network) -> None:
    async with network.member() as member:
        await member.add_peer(B, PeerSettings(direction="push"))
        await until(lambda: state(member).state == "active")
        report = await member.trigger_sync(force_activate=True)
    assert [one.reason for one in report.skipped] == ["nothing is pulled: its direction is push"]
    assert (report.results, peer.requests_to("/sync/diff")) == ((), [])


async def test_connection_with_a_limit_or_a_filter_is_not_used_for_relaying(
    network: Network,
) -> None:
    async with network.member(B, C) as member:
        assert set(member.downloads.relays()) == {2, 3}
        await member.change_peer(2, PeerSettings(bandwidth_limit=10))
        await member.change_peer(3, PeerSettings(excludes=["/secret"]))
        assert member.downloads.relays() == {}
