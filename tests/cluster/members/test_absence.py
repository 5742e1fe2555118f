"""Tests for how a node checks for missed deletions after a long absence."""

import asyncio
import threading
from collections.abc import Iterator
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from aeorsync.core import dots
from aeorsync.core.paths import SYSTEM, join, parse, to_key
from aeorsync.errors import ConflictError, LongOfflineError, UnavailableError
from aeorsync.node.cluster.members import absence
from aeorsync.node.cluster.members.absence import (
    FROM_OTHER_CLUSTER,
    RELIABLE_PEER_WAIT_S,
    MissedDeletionGuard,
    MissedDeletions,
)
from aeorsync.node.cluster.peers.records import PeerConnectionRecord, PeerConnectionStore
from aeorsync.node.storage.changes.operations import FileState, put_file
from aeorsync.node.storage.records.members import Members
from tests.support.nodes.processes import wait_until
from tests.support.storage.repositories import entry_at, files, memory_repository, put
from tests.support.timing.clock import AdjustableClock

DAY_S = 86_400
SURE, UNSURE = MissedDeletions(), MissedDeletions(is_reliable=False)


class ReturningNode:
    """Node 7, which has two other members and the file /x."""

    def __init__(self) -> None:
        self.clock = AdjustableClock()
        self.repository = memory_repository(7, self.clock)
        self.answers: list[MissedDeletions] = []
        Members(self.repository).add_missing([7, 8, 9])
        PeerConnectionStore(self.repository).save(PeerConnectionRecord(id=8, address="http://8"))
        put(self.repository, "/x", b"x")

    async def start(self, after_days: int = 40) -> MissedDeletionGuard:
        self.clock.now += after_days * DAY_S * 1000
        self.absence = MissedDeletionGuard(self.repository, self.clock, 30 * DAY_S)
        await self.absence.load()
        return self.absence

    async def hear(self, peer: int, answer: MissedDeletions) -> None:
        """Run the check against a peer that returns the given result."""
        self.answers.append(answer)
        connection = SimpleNamespace(look_only=lambda: None)
        await self.absence.check_with_peer(
            peer, lambda: SimpleNamespace(connection=connection, close=AsyncMock())
        )

    def forgotten(self, path: str = "/x") -> MissedDeletions:
        """Return the response of a peer that deleted a file and dropped its tombstone."""
        key = to_key(parse(path, allow_system=True))
        with self.repository.view() as view:
            return MissedDeletions(
                {key: tuple(version.dot for version in view.entry(key).versions)}
            )


@pytest.fixture
def node(monkeypatch: pytest.MonkeyPatch) -> Iterator[ReturningNode]:
    made = ReturningNode()
    monkeypatch.setattr(
        absence,
        "find_missed_deletions",
        AsyncMock(side_effect=lambda *_, **__: made.answers.pop(0)),
    )
    with closing(made.repository):
        yield made


async def test_no_check_is_needed_within_the_retention_or_without_peers(
    node: ReturningNode,
) -> None:
    assert (await node.start(after_days=29)).may_sync
    book = PeerConnectionStore(node.repository)
    book.remove(book.load_all()[0])
    assert (await node.start()).may_sync


async def test_correcting_a_clock_that_was_years_behind_unblocks_sync(
    node: ReturningNode,
) -> None:
    node.clock.ahead = -3 * 365 * DAY_S * 1000
    away = await node.start(after_days=0)
    with pytest.raises(LongOfflineError):
        await away.require_may_sync()
    node.clock.ahead = 0
    await away.require_may_sync()
    assert away.pending_check() is None


async def test_check_starts_when_an_outdated_clock_is_corrected(node: ReturningNode) -> None:
    node.clock.ahead = then = -40 * DAY_S * 1000
    away = await node.start()
    await away.require_may_sync()
    node.clock.ahead = 0
    with pytest.raises(LongOfflineError):
        await away.require_may_sync()
    with pytest.raises(LongOfflineError, match="/x"):
        await node.hear(8, node.forgotten())
    # A detected missed deletion stays pending regardless of the clock.
    node.clock.ahead = then
    with pytest.raises(LongOfflineError):
        await away.require_may_sync()


async def test_one_reliable_peer_completes_the_check(node: ReturningNode) -> None:
    away = await node.start()
    with pytest.raises(LongOfflineError):
        await away.require_may_sync()
    await node.hear(8, SURE)
    await away.require_may_sync()
    assert (await node.start(after_days=1)).may_sync, "that it runs was noted"


@pytest.mark.parametrize(
    ("second", "later_s"), [(9, 0), (8, RELIABLE_PEER_WAIT_S)], ids=["all", "patience"]
)
async def test_unreliable_peer_suffices_if_no_reliable_peer_responds(
    node: ReturningNode, second: int, later_s: float
) -> None:
    away = await node.start()
    with pytest.raises(LongOfflineError, match="another node"):
        await node.hear(8, UNSURE)
    node.clock.now += int(later_s * 1000)
    await node.hear(second, UNSURE)
    assert away.may_sync


async def test_reliable_peer_is_used_after_an_unreliable_one(node: ReturningNode) -> None:
    away = await node.start()
    with pytest.raises(LongOfflineError):
        await node.hear(8, UNSURE)
    with pytest.raises(LongOfflineError, match="/x"):
        await node.hear(9, node.forgotten())
    with pytest.raises(LongOfflineError) as caught:
        await away.require_may_sync()
    assert "/x" not in caught.value.message  # the caller may lack access to it
    assert (await away.apply_user_decision(deletes=True, author=7), files(node.repository)) == (
        1,
        {},
    )
    assert dots.author_mark(entry_at(node.repository, "/x").versions[0].dot[1]) == 7
    with pytest.raises(ConflictError):
        await away.apply_user_decision(deletes=True)


async def test_missed_deletion_counts_when_two_peers_respond_concurrently(
    node: ReturningNode,
) -> None:
    def delete(_: object) -> int:
        wait_until(
            lambda: away._missed_deletions
        )  # the first check is still running when the second ends
        return 0

    away = await node.start()
    away._delete_entries = delete
    looks = node.hear(8, SURE), node.hear(9, node.forgotten())
    ends = await asyncio.gather(*looks, return_exceptions=True)
    assert ([type(end) for end in ends], away.may_sync) == (
        [LongOfflineError, LongOfflineError],
        False,
    )


async def test_restart_does_not_clear_a_pending_decision(node: ReturningNode) -> None:
    await node.start()
    with pytest.raises(LongOfflineError, match="/x"):
        await node.hear(8, node.forgotten())
    again = await node.start(after_days=0)
    with pytest.raises(LongOfflineError, match="/x"):
        await node.hear(9, SURE)
    assert await again.apply_user_decision(deletes=True) == 1
    assert (await node.start(after_days=0)).may_sync


@pytest.mark.usefixtures("real_time")
async def test_decision_holds_when_a_peer_connects_while_it_is_stored(
    node: ReturningNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    storing, connected = threading.Event(), threading.Event()
    end_absence = absence.end_absence

    def end_slowly(repository) -> None:
        storing.set()
        connected.wait(30)
        end_absence(repository)

    away = await node.start()
    with pytest.raises(LongOfflineError, match="/x"):
        await node.hear(8, node.forgotten())
    monkeypatch.setattr(absence, "end_absence", end_slowly)
    decision = asyncio.create_task(away.apply_user_decision(deletes=False))
    await asyncio.to_thread(storing.wait, 30)
    connection = asyncio.create_task(node.hear(9, node.forgotten()))
    await asyncio.wait([connection], timeout=0.5)
    connected.set()
    await asyncio.gather(decision, connection, return_exceptions=True)
    assert away.pending_check() is None
    assert (await node.start(after_days=0)).may_sync


@pytest.mark.usefixtures("real_time")
async def test_decision_made_while_the_findings_are_stored_survives_a_restart(
    node: ReturningNode,
) -> None:
    storing, decided = threading.Event(), threading.Event()

    def delete_slowly(_: object) -> int:
        storing.set()
        decided.wait(30)
        return 0

    away = await node.start()
    away._delete_entries = delete_slowly
    connection = asyncio.create_task(node.hear(8, node.forgotten()))
    await asyncio.to_thread(storing.wait, 30)
    decision = asyncio.create_task(away.apply_user_decision(deletes=False))
    await asyncio.wait([decision], timeout=0.5)
    decided.set()
    await asyncio.gather(connection, return_exceptions=True)
    await decision
    assert (await node.start(after_days=0)).may_sync


async def test_deleting_is_refused_until_a_peer_has_responded(node: ReturningNode) -> None:
    away = await node.start()
    with pytest.raises(ConflictError, match="no other node"):
        await away.apply_user_decision(deletes=True)
    assert (await away.apply_user_decision(deletes=False), away.may_sync) == (0, True)
    with pytest.raises(LongOfflineError, match="/x"):  # a peer responds after all
        await node.hear(8, node.forgotten())
    await away.apply_user_decision(deletes=False)
    await node.hear(8, node.forgotten())


async def test_node_that_joins_with_files_cannot_skip_the_comparison(node: ReturningNode) -> None:
    FROM_OTHER_CLUSTER.write(node.repository, value=True)
    away = await node.start(after_days=0)
    with pytest.raises(ConflictError, match="aeorsync leave"):
        await away.apply_user_decision(deletes=False)
    assert not away.may_sync


async def run_old_copy_without_peers(node: ReturningNode) -> MissedDeletionGuard:
    """Start a 20-day-old copy and run it for 20 more days without reaching a peer."""
    await (await node.start(after_days=20))._record_running()
    away = await node.start(after_days=20)
    await away.require_may_sync()  # folder clients are served
    return away


async def test_old_copy_that_ran_alone_checks_with_the_first_peer_it_reaches(
    node: ReturningNode,
) -> None:
    away = await run_old_copy_without_peers(node)
    with pytest.raises(LongOfflineError, match="/x"):
        await node.hear(8, node.forgotten())
    assert await away.apply_user_decision(deletes=True) == 1


@pytest.mark.parametrize("is_reached", [True, False])
async def test_node_that_ran_alone_blocks_peers_until_its_check_ends_or_times_out(
    node: ReturningNode, *, is_reached: bool
) -> None:
    away = await run_old_copy_without_peers(node)
    with pytest.raises(LongOfflineError):
        await away.require_may_sync(for_node=True)
    if is_reached:
        await node.hear(8, UNSURE)
    else:
        node.clock.now += int(RELIABLE_PEER_WAIT_S * 1000)
    await away.require_may_sync(for_node=True)
    await (await node.start(after_days=1)).require_may_sync(for_node=True)


def old_key(node: ReturningNode) -> str:
    path = join(join(SYSTEM, "api-keys"), "old.json")
    record = FileState(node.repository.store_bytes(b"{}"), "application/json")
    node.repository.commit(lambda draft: put_file(draft, path, record)).result()
    return path


async def test_missed_deletions_of_system_records_apply_without_confirmation(
    node: ReturningNode,
) -> None:
    path = old_key(node)
    away = await node.start()
    await node.hear(8, node.forgotten(path))
    assert (away.may_sync, files(node.repository)) == (True, {"/x": b"x"})
    with node.repository.view() as view:
        assert view.live_data(to_key(path)) is None


@pytest.mark.parametrize("restarts", [False, True])
async def test_interrupted_absence_check_does_not_restore_a_deleted_key(
    node: ReturningNode, *, restarts: bool
) -> None:
    path = old_key(node)
    answer = MissedDeletions(node.forgotten(path).entries | node.forgotten().entries)
    away = await node.start()
    away._delete_entries = Mock(side_effect=UnavailableError("the disk is full"))
    with pytest.raises(UnavailableError, match="full"):
        await node.hear(8, answer)
    del away._delete_entries
    if restarts:
        away = await node.start(after_days=0)
    with pytest.raises(LongOfflineError, match="/x"):
        await node.hear(8, answer)
    await away.apply_user_decision(deletes=False)
    with node.repository.view() as view:
        assert view.live_data(to_key(path)) is None
