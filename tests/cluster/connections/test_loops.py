"""Tests for the push loop and the repair loop of a peer connection."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from typing import Any

import pytest

from aeorsync.errors import AeorError, BadRequestError, ConflictError, UnavailableError
from aeorsync.node.cluster.connections import loops
from aeorsync.node.cluster.connections.loops import RepairLoop
from aeorsync.node.cluster.connections.peer_connection import PeerConnection
from aeorsync.node.cluster.push import PushReport
from aeorsync.node.cluster.push_receiver import PushPolicy
from aeorsync.node.storage.commit.writer import Committed
from aeorsync.node.storage.repository import Repository
from aeorsync.runtime.concurrency.bus import Bus
from aeorsync.wire.peer_states import Direction
from aeorsync.wire.peers import SyncAcknowledgement
from tests.cluster.pairs import run_peer_connection, status, wait_for_file, wait_until_idle
from tests.support.cluster.cycles import context
from tests.support.cluster.peer import FakePeer
from tests.support.storage.repositories import files, put
from tests.support.timing.loops import in_background, now, until

pytestmark = pytest.mark.usefixtures("short_pauses")
FULL = (503, b'{"error": "the disk is full"}')


@pytest.fixture
def peer(theirs: Repository, monkeypatch: pytest.MonkeyPatch) -> FakePeer:
    """Return a peer that cannot pull from this node."""
    monkeypatch.setattr(loops, "FIRST_PUSH_DELAY_S", 0.02)
    monkeypatch.setattr(loops, "DEBOUNCE_S", 0.001)
    monkeypatch.setattr(loops, "BACK_OFF_S", 0.02)
    return FakePeer(theirs, stance=PushPolicy())


@asynccontextmanager
async def run_pushing_connection(
    ours: Repository, peer: FakePeer, **terms: Any
) -> AsyncIterator[PeerConnection]:
    """Run an active peer connection that is notified of local commits."""
    with closing(Bus[Committed]()) as commits:
        ours.add_commit_listener(commits.publish_threadsafe)
        async with run_peer_connection(ours, peer, commits=commits, **terms) as connection:
            await until(lambda: connection.is_active)
            yield connection


async def write_and_wait_for_pull(ours: Repository, peer: FakePeer, path: str) -> None:
    """Write a file on the peer and wait until it is pulled."""
    await until(lambda: peer.listeners)
    put(peer.repository, path, b"theirs")
    peer.send_event()
    await wait_for_file(ours, path)


async def test_existing_and_new_files_are_pushed_immediately(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    put(ours, "/before", b"1")
    async with run_pushing_connection(ours, peer, direction=Direction.PUSH) as connection:
        await wait_for_file(theirs, "/before")
        put(ours, "/after", b"2")
        await wait_for_file(theirs, "/after")
        await until(lambda: connection.peer_state().last_push_at is not None)
        assert (connection.peer_state().push_error, peer.requests_to("/sync/diff")) == (None, [])


async def test_peer_that_pulls_is_polled_periodically_and_sent_nothing(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    peer.stance, began = PushPolicy(pulls_from_peer=True), now()
    async with run_pushing_connection(ours, peer, interval=0.05) as connection:
        for i in range(20):
            put(ours, f"/f{i}", b"x")
            await asyncio.sleep(0.005)
        await until(lambda: peer.requests_to("/sync/offer"))
        assert peer.count("/sync/offer") <= 3 + (now() - began) / 0.05
        assert (connection.peer_state().last_push_at, peer.requests_to("/sync/offer/chunks")) == (
            None,
            [],
        )
        assert files(theirs) == {}
        # The peer can no longer pull, so the next offer pushes everything.
        peer.stance = PushPolicy()
        await wait_for_file(theirs, "/f19")
        assert len(files(theirs)) == 20


async def test_peer_that_pulled_recently_gets_no_offer(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    async with run_pushing_connection(ours, peer, interval=0.3) as connection:
        for i in range(20):
            connection.pusher.record_peer_pull()
            put(ours, f"/f{i}", b"x")
            await asyncio.sleep(0.02)
        assert peer.requests_to("/sync/offer") == []
        # The peer stops pulling. After one interval it is offered everything.
        await wait_for_file(theirs, "/f19")


async def test_a_peer_is_offered_its_own_files_only_once_after_each_connection(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    def offered(name: bytes) -> bool:
        return any(name in request.body for request in peer.requests_to("/sync/offer"))

    async with run_pushing_connection(ours, peer) as connection:
        await until(lambda: connection.peer_state().last_push_at)
        offers = peer.count("/sync/offer")
        await write_and_wait_for_pull(ours, peer, "/first of theirs")
        await asyncio.sleep(0.05)
        assert peer.count("/sync/offer") == offers
        put(ours, "/one of ours", b"ours")
        await wait_for_file(theirs, "/one of ours")
        await write_and_wait_for_pull(ours, peer, "/last of theirs")
        assert (offered(b"one of ours"), offered(b"of theirs")) == (True, False)
    async with run_pushing_connection(ours, peer):
        await until(lambda: offered(b"last of theirs"))


async def test_a_connection_that_only_pulls_never_pushes(ours: Repository, peer: FakePeer) -> None:
    async with run_pushing_connection(
        ours, peer, interval=0.03, direction=Direction.PULL
    ) as connection:
        put(ours, "/ours", b"x")
        await write_and_wait_for_pull(ours, peer, "/theirs")
        with pytest.raises(ConflictError):
            await connection.pusher.wait_for_push()
        await asyncio.sleep(0.1)
        assert peer.requests_to("/sync/offer") == []


async def test_caller_gets_the_push_result_even_if_the_connection_then_closes(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    pushed, heard = PushReport(acknowledgement=SyncAcknowledgement(None)), asyncio.Event()

    async def push(*_: object, is_asked_for: bool, **__: object) -> PushReport:
        return pushed if is_asked_for else PushReport()

    async def hear(*_: object) -> None:
        heard.set()
        await asyncio.Future()

    monkeypatch.setattr(loops, "run_push", push)
    async with run_pushing_connection(ours, peer) as connection:
        connection.context.record_acknowledgement = hear
        waiting = asyncio.create_task(connection.pusher.wait_for_push())
        await heard.wait()
    await until(waiting.done)
    assert waiting.result() == pushed


async def test_caller_waiting_for_a_push_gets_the_report_or_the_error(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    peer.stance = PushPolicy(pulls_from_peer=True)
    async with run_pushing_connection(ours, peer) as connection:
        put(ours, "/a", b"x")
        report = await connection.pusher.wait_for_push()
        assert (report.changed, files(theirs)) == (1, {"/a": b"x"})
        peer.status["/sync/offer"] = FULL
        with pytest.raises(UnavailableError, match="disk is full"):
            await connection.pusher.wait_for_push()
        peer.hang.add("/sync/offer")
        waiting = asyncio.create_task(connection.pusher.wait_for_push())
        await asyncio.sleep(0.02)
        await peer.close_event_streams()
        with pytest.raises(UnavailableError):
            await waiting


async def test_failed_push_is_reported_and_retried_without_blocking_pulls(
    ours: Repository, theirs: Repository, peer: FakePeer
) -> None:
    peer.status["/sync/offer"] = FULL
    put(ours, "/ours", b"x")
    async with run_pushing_connection(ours, peer) as connection:
        await until(lambda: connection.peer_state().push_error)
        assert "the disk is full" in connection.peer_state().push_error
        await write_and_wait_for_pull(ours, peer, "/theirs")
        assert connection.is_active
        peer.status.clear()
        await wait_for_file(theirs, "/ours")
        await until(lambda: connection.peer_state().push_error is None)


async def test_new_changes_do_not_shorten_the_backoff_after_a_failure(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loops, "BACK_OFF_S", 60)
    peer.status["/sync/offer"] = (404, b"{}")
    async with run_pushing_connection(ours, peer) as connection:
        await until(lambda: connection.peer_state().push_error)
        for i in range(10):
            put(ours, f"/f{i}", b"x")
            await asyncio.sleep(0.005)
        assert peer.count("/sync/offer") == 1


async def test_rejected_entry_is_offered_again_only_when_the_retry_is_due(
    ours: Repository, theirs: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(theirs, "is_too_far_ahead", lambda entry: entry.versions[0].n >> 32 == 1)
    put(ours, "/refused", b"1")
    async with run_pushing_connection(ours, peer) as connection:
        await until(lambda: connection.peer_state().push_error)
        for i in range(3):
            put(ours, f"/f{i}", b"%d" % i)
            await wait_for_file(theirs, f"/f{i}")
        assert sum(b"refused" in request.body for request in peer.requests_to("/sync/offer")) == 1
        assert "/refused" in connection.peer_state().push_error
        monkeypatch.undo()
        await connection.pusher.wait_for_push()
        assert (files(theirs), connection.peer_state().push_error) == (files(ours), None)


# Repairs


async def test_repair_requested_by_a_peer_does_not_request_one_back(
    ours: Repository, peer: FakePeer
) -> None:
    put(ours, "/ours", b"x")
    async with run_peer_connection(ours, peer) as connection:
        connection.repairs.request_by_peer()
        await until(lambda: connection.repairs.report)
        assert (connection.repairs.report.is_ahead, connection.repairs.report.asked_peer) == (
            True,
            False,
        )


async def test_invalid_peer_data_is_reported_in_the_connection_status(
    ours: Repository, peer: FakePeer
) -> None:
    put(peer.repository, "/a", b"a")
    async with run_peer_connection(ours, peer) as connection:
        await wait_until_idle(connection, peer)
        put(ours, "/b", b"b")
        peer.node = lambda body: body + b"\0"
        with pytest.raises(AeorError, match="was not requested"):
            await connection.repairs.wait_for_repair()
        await until(lambda: status(connection).last_error)
        assert "was not requested" in status(connection).last_error


async def test_caller_waiting_for_a_repair_fails_when_the_connection_is_lost(
    ours: Repository, peer: FakePeer
) -> None:
    peer.hang.add("/sync/nodes")
    async with run_peer_connection(ours, peer) as connection:
        await until(lambda: connection.is_active)
        waiting = asyncio.create_task(connection.repairs.wait_for_repair())
        await until(lambda: peer.requests_to("/sync/nodes"))
        await peer.close_event_streams()
        with pytest.raises(UnavailableError):
            await waiting


@pytest.mark.parametrize("fails", [False, True], ids=["doubt that stays", "failures"])
async def test_unsuccessful_repairs_back_off(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch, *, fails: bool
) -> None:
    monkeypatch.setattr(loops, "MISMATCH_PAUSE_S", 0.01)
    monkeypatch.setattr(loops, "PEER_REQUEST_PAUSE_S", 0.01)
    peer.status = {"/sync/nodes": (200, b"no frames")} if fails else {}
    repairs, began = RepairLoop(lambda _: None), now()

    async def connections() -> None:
        while True:
            with suppress(BadRequestError):
                await repairs.run(lambda: context(ours, peer))

    repairs.request_by_peer()
    async with in_background(connections()):
        while peer.count("/sync/nodes") < 5:
            if not fails:
                repairs.report_mismatch()
                repairs.request_by_peer()
            await asyncio.sleep(0.002)
    assert now() - began > 0.14  # at least 10, 20, 40 and 80 ms


async def test_routine_repairs_do_not_delay_a_repair_after_a_mismatch(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loops, "ROUTINE_REPAIR_INTERVAL_S", 0.001)
    monkeypatch.setattr(loops, "MISMATCH_PAUSE_S", 0.001)
    repairs = RepairLoop(lambda _: None)
    async with in_background(repairs.run(lambda: context(ours, peer))):
        await until(lambda: peer.count("/sync/nodes") > 25)
        monkeypatch.setattr(loops, "ROUTINE_REPAIR_INTERVAL_S", 3600)
        await repairs.wait_for_repair()
        put(peer.repository, "/a", b"one")
        repairs.report_mismatch()
        await wait_for_file(ours, "/a")


async def test_repair_runs_periodically_but_only_on_request_with_a_filter(
    ours: Repository, peer: FakePeer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loops, "ROUTINE_REPAIR_INTERVAL_S", 0.005)
    put(peer.repository, "/in/a", b"one")
    put(peer.repository, "/out/b", b"two")
    repairs = RepairLoop(lambda _: None)
    async with in_background(repairs.run(lambda: context(ours, peer, sync_paths=("/in/**",)))):
        await asyncio.sleep(0.05)
        assert peer.requests_to("/sync/nodes") == []
        await repairs.wait_for_repair()
        assert files(ours) == {"/in/a": b"one"}
    async with in_background(RepairLoop(lambda _: None).run(lambda: context(ours, peer))):
        await wait_for_file(ours, "/out/b")
