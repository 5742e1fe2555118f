"""Tests for when a peer connection pulls, retries and backs off."""

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Any

import httpx
import pytest

from aeorsync.errors import AeorError, ConflictError, UnavailableError
from aeorsync.node.cluster.connections import peer_connection as peer_connection_module
from aeorsync.node.cluster.connections import session
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.peers.records import PeerConnectionDefaults, PeerConnectionStore
from aeorsync.node.cluster.pull.cycle import CycleReport, run_cycle
from aeorsync.node.storage.records.revocations import Revocations
from aeorsync.node.storage.repository import Repository
from aeorsync.wire.compression import Encoding
from aeorsync.wire.peer_states import Direction
from tests.cluster.pairs import (
    MIB,
    SORRY,
    run_peer_connection,
    status,
    wait_for_file,
    wait_until_idle,
)
from tests.support.cluster.cycles import context, put_large, random_bytes, remove
from tests.support.cluster.peer import FakePeer, make_response
from tests.support.disks.small_disk import FakeStorageSpace
from tests.support.storage.repositories import files, memory_repository, put
from tests.support.timing.loops import now, until

pytestmark = pytest.mark.usefixtures("short_pauses")
BAD = (b"bad", b"\xc1")


async def wait_for_cycles(connection: PeerConnection, count: int) -> None:
    """Wait for more than ``count`` further successful cycles."""
    before = status(connection).total_syncs
    await until(lambda: status(connection).total_syncs > before + count)


def count_full_listings(peer: FakePeer) -> int:
    """Return how many full listings were requested."""
    return sum(body.get("cursor") is None for body in peer.json_bodies("/sync/diff"))


async def test_connection_pulls_immediately_and_saves_the_peer_id_and_sync_time(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", b"one")
    async with run_peer_connection(ours, peer) as connection:
        await until(
            lambda: connection.peer_state().last_sync_at and peer.requests_to("/sync/wake")
        )
        assert files(ours) == {"/a": b"one"}
        told = connection.peer_state()
        assert (told.state, told.reason, told.forced) == ("active", None, False)
        assert (told.node_id, told.samples, status(connection).last_error) == (2, 5, None)
        assert abs(told.clock_offset_ms) < 10_000
        assert status(connection).total_syncs >= 1
    assert peer.json_bodies("/sync/wake") == [{"node_id": 1}]
    assert PeerConnectionStore(ours).load_all()[0].node_id == 2
    peer.down = True
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: status(connection).total_failures)
        assert connection.peer_state().last_sync_at is not None


# Pull triggers


async def test_root_change_during_a_cycle_is_not_lost(ours: Repository, peer: FakePeer) -> None:
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: connection.peer_state().last_sync_at and peer.listeners)
        for i in range(10):
            put(peer.repository, f"/f{i}", bytes([i]))
            peer.send_event()
            peer.send_event()
            await asyncio.sleep(0)
        await until(lambda: len(files(ours)) == 10)
        remove(peer.repository, "/f3")
        peer.send_event()
        await until(lambda: len(files(ours)) == 9)


async def test_wake_request_triggers_a_pull_without_an_event(
    ours: Repository, peer: FakePeer
) -> None:
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        put(peer.repository, "/a", b"one")
        connection.wake()
        await wait_for_file(ours, "/a")


async def test_burst_of_notifications_runs_few_serial_cycles_and_the_first_starts_immediately(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    at_once: list[int] = [0]

    async def counted(*args: Any) -> CycleReport:
        at_once.append(at_once[-1] + 1)
        await asyncio.sleep(0.002)
        report = await run_cycle(*args)
        at_once.append(at_once[-1] - 1)
        return report

    monkeypatch.setattr(session, "run_cycle", counted)
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        monkeypatch.setattr(peer_connection_module, "DEBOUNCE_S", 1000)
        put(peer.repository, "/a", b"1")
        peer.send_event()
        await wait_for_file(ours, "/a")
        monkeypatch.setattr(peer_connection_module, "DEBOUNCE_S", 0.1)
        began, before = now(), status(connection).total_syncs
        for _ in range(200):
            peer.send_event()
            connection.wake()
            await asyncio.sleep(0.001)
        assert status(connection).total_syncs - before <= 2 * (now() - began) / 0.1 + 4
        await asyncio.gather(*(connection.wait_for_pull() for _ in range(5)))
    assert max(at_once) == 1


async def test_waiting_caller_gets_the_cycle_result_and_it_is_recorded(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", b"one")
    async with run_peer_connection(ours, peer) as connection:
        assert (await connection.wait_for_pull()).changed == 1
        put(peer.repository, "/b", b"two")
        # Two waiting callers share one cycle, which starts after both requests.
        reports = await asyncio.gather(connection.wait_for_pull(), connection.wait_for_pull())
        assert [report.changed for report in reports] == [1, 1]
        peer.status["/sync/diff"] = SORRY
        with pytest.raises(UnavailableError, match="sorry"):
            await connection.wait_for_pull()
    newest, *_, oldest = connection.context.stats.history.rows()
    assert (oldest.status, oldest.files, oldest.peer) == ("success", 1, 2)
    assert (newest.status, "sorry" in newest.error) == ("failed", True)


async def test_waiting_caller_fails_when_the_peer_is_unreachable_or_the_connection_stops(
    ours: Repository, peer: FakePeer
) -> None:
    peer.down = True
    async with run_peer_connection(ours, peer) as connection:
        with pytest.raises(UnavailableError, match="refused"):
            await connection.wait_for_pull()
        peer.down, peer.hang = False, {"/sync/diff"}
        await until(lambda: peer.requests_to("/sync/diff"))
        waiting = asyncio.create_task(connection.wait_for_pull())
        await asyncio.sleep(0)
    with pytest.raises(AeorError):
        await waiting


# Settings


async def test_push_only_connection_pulls_nothing_and_fails_the_waiting_caller(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", b"one")
    async with run_peer_connection(
        ours, peer, interval=0.01, direction=Direction.PUSH
    ) as connection:
        await until(lambda: connection.is_active and peer.listeners)
        peer.send_event()
        with pytest.raises(ConflictError, match="only pushes"):
            await connection.wait_for_pull()
        await asyncio.sleep(0.03)
        assert peer.requests_to("/sync/diff") == []
        await connection.update_record(
            direction=Direction.BOTH, bandwidth_limit=7, excludes=("/x/**",)
        )
        assert PeerConnectionStore(ours).load_all() == [connection.record]
        await wait_for_file(ours, "/a")


@pytest.mark.parametrize(
    ("compression", "asked"), [("zstd", "zstd"), ("gzip", "gzip"), ("none", "identity")]
)
async def test_peer_is_asked_for_the_configured_compression(
    ours: Repository, peer: FakePeer, compression: str, asked: str
) -> None:
    put(peer.repository, "/a", bytes(50_000))
    async with run_peer_connection(ours, peer, compression=Encoding(compression)):
        await wait_for_file(ours, "/a")
    first = [peer.requests_to(f"/sync/{name}")[0] for name in ("diff", "chunks", "clock")]
    assert [one.headers["accept-encoding"] for one in first] == [asked, asked, "identity"]


async def test_bandwidth_limit_throttles_chunks_but_not_clock_probes(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", random_bytes(150_000))
    async with run_peer_connection(ours, peer) as connection:
        began = now()
        await connection.update_record(bandwidth_limit=200)
        await wait_for_file(ours, "/a")
        assert 0.3 < now() - began < 1
        await connection.update_record(bandwidth_limit=1)
        put(peer.repository, "/b", random_bytes(150_000, 2))  # minutes, at this rate
        connection.wake()
        await until(lambda: peer.count("/sync/chunks") == 2)
        for _ in range(3):
            await connection.remote.probe_clock(1)
        assert list(files(ours)) == ["/a"]


# Partial cycles


async def test_failed_system_record_is_retried_even_with_auto_sync_off(
    ours: Repository, peer: FakePeer
) -> None:
    Revocations(peer.repository).add([7])
    whole, peer.chunk = peer.chunk, lambda _: None
    async with run_peer_connection(ours, peer, interval=0.01) as connection:
        connection.context.defaults = PeerConnectionDefaults(auto_sync=False)
        await until(lambda: peer.requests_to("/sync/chunks") and peer.count("/sync/diff") > 1)
        peer.chunk = whole
        revocations = Revocations(ours)
        await until(lambda: 7 in revocations.all())


async def test_partial_cycle_is_reported_and_does_not_block_later_changes(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", b"one")
    peer.items = lambda items: [*items, BAD] if b"a" in dict(items) else items
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        assert "1 rejected, first /bad" in status(connection).last_error
        peer.requests.clear()
        put(peer.repository, "/b", b"two")
        peer.send_event()
        await wait_for_file(ours, "/b")
        assert [body["cursor"] for body in peer.json_bodies("/sync/diff")] == ["feed:1:0"]
        assert (connection.is_active, connection.peer_state().last_sync_at) == (True, None)
        # An explicitly requested cycle starts from the saved cursor.
        peer.items = lambda items: items
        report = await connection.wait_for_pull()
        assert (report.entries_sent, report.problem_count, status(connection).last_error) == (
            2,
            0,
            None,
        )
        assert connection.peer_state().last_sync_at is not None
        # This node's own writes are requested too, until one cycle completes without problems.
        assert {body.get("node_id") for body in peer.json_bodies("/sync/diff")} == {None}
        await connection.wait_for_pull()
        assert peer.json_bodies("/sync/diff")[-1]["node_id"] == 1


async def test_changed_filter_restarts_the_listing_even_after_a_partial_cycle(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", b"one")
    peer.items = lambda items: [*items, BAD]
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        await connection.update_record(sync_paths=("/a",))
        peer.requests.clear()
        peer.send_event()
        await until(lambda: peer.requests_to("/sync/diff"))
    body = peer.json_bodies("/sync/diff")[0]
    assert (body.get("cursor"), body["paths"]) == (None, ["/a"])


async def test_failed_entries_are_retried_while_the_peer_changes_constantly(
    ours: Repository, peer: FakePeer
) -> None:
    peer.withheld = {put(peer.repository, "/a", b"held back").content.refs[:32]}
    async with run_peer_connection(ours, peer, interval=0.1) as connection:
        await until(lambda: status(connection).total_failures)
        peer.withheld.clear()
        while not files(ours):
            peer.send_event()
            await asyncio.sleep(0.01)


async def test_file_that_does_not_fit_is_downloaded_once_there_is_free_space(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(peer_connection_module, "SPACE_CHECK_S", 0.01)
    put_large(peer.repository, "/big", random_bytes(MIB))
    room = ours.store.disk_space = FakeStorageSpace(MIB // 3)
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: connection.peer_state().awaited_bytes == MIB)
        assert "not enough space" in status(connection).last_error
        asked, room.free = peer.count("/sync/diff"), 10 * MIB
        await until(lambda: connection.peer_state().awaited_bytes == 0)
        assert (list(files(ours)), status(connection).last_error) == (["/big"], None)
        assert peer.count("/sync/diff") <= asked + 2


async def test_node_restored_from_a_backup_recovers_its_later_writes(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", b"one")
    async with run_peer_connection(ours, peer) as connection:
        await connection.wait_for_pull()
    with closing(memory_repository(node=1)) as later:
        put(later, "/written-since", b"two")
        await run_cycle(context(peer.repository, FakePeer(later)))
    async with run_peer_connection(ours, peer, node_id=2):
        await wait_for_file(ours, "/written-since")


# Backoff


async def test_offline_peer_is_retried_and_the_reason_is_reported(
    ours: Repository, peer: FakePeer
) -> None:
    peer.down = True
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: status(connection).total_failures >= 3)
        told = connection.peer_state()
        assert (told.state, status(connection).last_error) == ("disconnected", told.reason)
        assert "connection refused" in told.reason
        peer.down = False
        await until(lambda: status(connection).consecutive_failures == 0)


class PeerWithWakeCallback(FakePeer):
    """A peer that runs a callback when it is woken."""

    def _routes(self) -> dict[str, Callable[[bytes], httpx.Response]]:
        def wake(_: bytes) -> httpx.Response:
            self.woken()
            return make_response(202, b"{}")

        return {**super()._routes(), "/sync/wake": wake}

    woken: Callable[[], None] = staticmethod(lambda: None)


async def test_two_failing_nodes_do_not_cancel_each_others_backoff(
    ours: Repository, theirs: Repository, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "BACK_OFF_S", 0.1)
    sides = [PeerWithWakeCallback(one, status={"/sync/diff": SORRY}) for one in (ours, theirs)]
    began = now()
    async with (
        run_peer_connection(ours, sides[1]) as here,
        run_peer_connection(theirs, sides[0]) as there,
    ):
        sides[0].woken, sides[1].woken = here.wake, there.wake
        await asyncio.sleep(0.5)
        await until(lambda: all(side.count("/sync/diff") >= 3 for side in sides))
    # Delays are 50, 100, 200 and 400 ms. Each node's wake request shortens one of the other's.
    assert [side.count("/sync/wake") for side in sides] == [1, 1]
    assert all(side.count("/sync/diff") <= 6 + now() - began for side in sides)


async def test_wake_request_shortens_only_the_current_backoff_to_the_minimum(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(session, "BACK_OFF_S", 1000)
    monkeypatch.setattr(peer_connection_module, "MIN_RETRY_S", 0.05)
    peer.down, began = True, now()
    async with run_peer_connection(ours, peer) as connection:
        while status(connection).total_failures < 4:
            connection.wake()
            await asyncio.sleep(0.005)
        failures = status(connection).total_failures
        assert failures <= 2 + (now() - began) / 0.05
        await asyncio.sleep(0.15)
        assert status(connection).total_failures <= failures + 1


async def test_only_a_user_or_a_successful_cycle_resets_the_backoff(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    pauses: list[int] = []
    monkeypatch.setattr(session, "backoff", lambda failures, *_: pauses.append(failures) or 0.002)
    peer.down = True
    async with run_peer_connection(ours, peer) as connection:
        while len(pauses) < 5:
            connection.wake()
            await asyncio.sleep(0.001)
        assert pauses[:5] == [1, 2, 3, 4, 5]
        connection.retry_now()
        await until(lambda: 1 in pauses[5:] and pauses[-1] > 1)
        peer.down = False
        await wait_until_idle(connection, peer)
        pauses.clear()
        await peer.close_event_streams()
        await until(lambda: pauses)
        assert pauses[0] == 1


async def test_peer_is_woken_after_the_first_successful_cycle_following_a_failure(
    ours: Repository, peer: FakePeer
) -> None:
    peer.status["/sync/diff"] = (500, b"{}")
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: status(connection).total_failures >= 4)
        assert peer.count("/sync/wake") <= 1
        greeted = peer.count("/sync/wake")
        del peer.status["/sync/diff"]
        await until(lambda: peer.count("/sync/wake") == greeted + 1)
        assert status(connection).consecutive_failures == 0


# Cursor mismatches


@pytest.mark.parametrize("shows_tree", [True, False], ids=["in the trees", "in a listing"])
async def test_change_missing_from_the_feed_is_found_once_the_peer_is_idle(
    ours: Repository, peer: FakePeer, *, shows_tree: bool
) -> None:
    put(peer.repository, "/hidden", b"one")
    peer.items = lambda _: []
    peer.status = {} if shows_tree else {"/sync/nodes": (404, b"{}")}
    async with run_peer_connection(ours, peer, interval=0.01) as connection:
        await until(lambda: peer.requests_to("/sync/diff"))
        peer.items = lambda items: items
        await wait_for_file(ours, "/hidden")
        await wait_for_cycles(connection, 4)
    assert count_full_listings(peer) == (1 if shows_tree else 2)
    assert not shows_tree or 2 <= peer.count("/sync/nodes") <= 3


async def test_peer_that_is_behind_is_asked_to_repair_only_once(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/theirs", b"one")
    put(ours, "/ours", b"two")
    async with run_peer_connection(ours, peer, interval=0.002) as connection:
        await until(lambda: connection.repairs.report)
        await wait_for_cycles(connection, 10)
    assert [wake.get("repair", False) for wake in peer.json_bodies("/sync/wake")] == [False, True]
    assert (count_full_listings(peer), peer.count("/sync/nodes") <= 3) == (1, True)


@pytest.mark.parametrize("reason", ["same", "filter", "problem"])
async def test_cursor_is_kept_without_a_tree_mismatch(
    ours: Repository, peer: FakePeer, reason: str
) -> None:
    put(peer.repository, "/a", b"one")
    filters = ("/a",) if reason == "filter" else None
    await run_cycle(context(ours, peer, sync_paths=filters))
    if reason != "same":
        put(ours, "/ours", b"two")
    if reason == "problem":
        peer.items = lambda items: [*items, BAD]
    async with run_peer_connection(
        ours, peer, interval=0.002, node_id=2, sync_paths=filters
    ) as connection:
        await wait_for_cycles(connection, 8)
    assert (count_full_listings(peer), peer.requests_to("/sync/nodes")) == (1, [])
