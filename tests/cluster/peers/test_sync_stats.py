"""Tests for the history, counters, events and progress of sync cycles."""

import asyncio
from contextlib import nullcontext, suppress
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from aeorsync.core.versions import Content
from aeorsync.errors import UnavailableError
from aeorsync.node.cluster.peers import sync_stats
from aeorsync.node.cluster.peers.records import PeerConnectionRecord
from aeorsync.node.cluster.peers.sync_stats import (
    CycleProgressTracker,
    CycleStoppedError,
    SyncCompleted,
    SyncFailed,
    SyncStats,
)
from aeorsync.node.cluster.pull.cycle import CycleReport
from aeorsync.node.cluster.pull.plan import Problem
from aeorsync.node.storage.records.sync_history import CycleRow
from tests.support.cluster.peer import ADDRESS
from tests.support.timing.clock import FakeClock
from tests.support.timing.loops import run, until

CONNECTION = PeerConnectionRecord(id=1, address=ADDRESS, node_id=2)


def run_recorded_cycle(
    stats: SyncStats,
    outcome: CycleReport | Exception,
    connection: PeerConnectionRecord = CONNECTION,
) -> CycleRow:
    """Run a cycle with the given outcome and return its history row."""
    with pytest.raises(type(outcome)) if isinstance(outcome, Exception) else nullcontext():
        run(stats.run_and_record(connection, "pull", AsyncMock(side_effect=[outcome])))
    return stats.history.rows()[0]


def test_every_cycle_outcome_is_recorded_and_counted() -> None:
    stats = SyncStats(wall=FakeClock())
    good = run_recorded_cycle(
        stats, CycleReport(entries_sent=9, skipped=2, changed=7, files=5, bytes=400)
    )
    assert (good.status, good.files, good.skipped, good.bytes) == ("success", 5, 2, 400)
    assert (good.peer, good.address, good.direction, good.error) == (2, ADDRESS, "pull", None)
    problem = (Problem("/a", "it is bad"),)
    partly = run_recorded_cycle(
        stats, CycleReport(problems=problem, problem_count=1, files=1, bytes=9)
    )
    assert (partly.status, partly.files) == ("partial", 1)
    assert partly.error == "1 rejected, first /a: it is bad"
    bad = run_recorded_cycle(stats, UnavailableError("nobody there"))
    assert (bad.status, bad.error) == ("failed", "nobody there")
    bug = run_recorded_cycle(stats, ValueError("secret"))
    assert bug.status == "failed"
    assert "secret" not in (bug.error or "")
    sums = stats.sums[2, "pull"]
    assert sums.cycles == {"success": 1, "partial": 1, "failed": 2}
    assert (sums.bytes, sums.files, sums.failures) == (409, 6, 2)


@pytest.mark.parametrize(
    ("outcome", "statuses"),
    [
        (CycleReport(), []),
        (CycleReport(entries_sent=3, skipped=3), []),
        (CycleReport(entries_sent=1, changed=1), ["success"]),
        (CycleReport(problems=(Problem("/a", "it is bad"),), problem_count=1), ["partial"]),
        (UnavailableError("nobody there"), ["failed"]),
    ],
)
async def test_routine_cycle_without_an_effect_is_counted_but_not_stored(
    outcome: CycleReport | Exception, statuses: list[str]
) -> None:
    stats, cycle = SyncStats(wall=FakeClock()), AsyncMock(side_effect=[outcome])
    with suppress(UnavailableError):
        await stats.run_and_record(CONNECTION, "pull", cycle, is_routine=True)
    assert [row.status for row in stats.history.rows()] == statuses
    assert sum(stats.sums[2, "pull"].cycles.values()) == 1


async def test_routine_cycle_is_listed_as_running_while_it_transfers_files() -> None:
    stats, progress = SyncStats(wall=FakeClock()), CycleProgressTracker()

    async def transfer() -> CycleReport:
        progress.start_files({content_of_size(10): b"a"})
        await until(stats.history.rows)
        assert [row.status for row in stats.history.rows()] == ["running"]
        return CycleReport()

    await stats.run_and_record(CONNECTION, "pull", transfer, progress, is_routine=True)
    assert [row.status for row in stats.history.rows()] == ["success"]


def test_only_cycles_that_changed_something_or_failed_become_events() -> None:
    stats = SyncStats(wall=FakeClock())
    heard: list[int] = []
    stats.listen(lambda: heard.append(stats.last_event_number))
    run_recorded_cycle(stats, CycleReport(entries_sent=3, skipped=3))
    run_recorded_cycle(stats, CycleReport(changed=4, conflicts=1))
    run_recorded_cycle(stats, UnavailableError("one"))
    run_recorded_cycle(stats, UnavailableError("two"))
    run_recorded_cycle(stats, CycleReport())
    run_recorded_cycle(stats, UnavailableError("three"))
    assert [told.payload for told in stats.events] == [
        SyncCompleted(2, "pull", 4, 1),
        SyncFailed(2, "pull", "one", 1),
        SyncFailed(2, "pull", "two", 2),
        SyncFailed(2, "pull", "three", 1),
    ]
    assert heard == [told.number for told in stats.events] == [1, 2, 3, 4]


async def test_cancelled_cycle_is_recorded_as_failed() -> None:
    stats = SyncStats(wall=FakeClock())
    for turns in range(12):
        task = asyncio.create_task(
            stats.run_and_record(CONNECTION, "push", lambda: asyncio.sleep(60, CycleReport()))
        )
        for _ in range(turns):
            await asyncio.sleep(0.0005)
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task
    rows = stats.history.rows()
    assert rows
    assert {row.status for row in rows} == {"failed"}
    assert "interrupted" in (rows[0].error or "")
    assert not stats.events


def test_number_of_per_peer_counters_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sync_stats, "MAX_PEERS", 3)
    stats = SyncStats(wall=FakeClock())
    for number in range(1, 9):
        run_recorded_cycle(stats, CycleReport(), replace(CONNECTION, node_id=number))
    assert list(stats.sums) == [(6, "pull"), (7, "pull"), (8, "pull")]


def content_of_size(size: int) -> Content:
    return Content(size.to_bytes(32), size, 0, b"")


def test_progress_counts_a_file_once_its_bytes_have_arrived() -> None:
    progress = CycleProgressTracker()
    assert progress.current_state("pull", 5) is None
    progress.start_files({content_of_size(10): b"d\0a", content_of_size(20): b"d\0b"})
    progress.record_transfer(15, 4)
    told = progress.current_state("pull", 5)
    assert (told.files_done, told.files_total, told.path) == (1, 2, "/d/b")
    assert (told.bytes_done, told.bytes_total, told.started_at) == (15, 30, 5)
    progress.start_files({content_of_size(7): b".aeordb-system\0x"})
    told = progress.current_state("pull", 5)
    assert (told.files_done, told.files_total, told.path) == (2, 3, None)
    assert (told.bytes_done, told.bytes_total) == (30, 37)


async def test_a_cycle_is_stopped_once_and_not_after_its_end() -> None:
    progress = CycleProgressTracker()
    progress.record_transfer(0, 9)
    cycle = asyncio.create_task(progress.run(lambda: asyncio.sleep(60)))
    await asyncio.sleep(0)
    assert progress.stop()
    await asyncio.sleep(0)
    assert not progress.stop()
    with pytest.raises(CycleStoppedError) as stopped:
        await cycle
    assert stopped.value.report.bytes == 9
    assert not progress.stop()
