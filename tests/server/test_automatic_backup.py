"""When a node updates its backup, and when it warns about it."""

import asyncio
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from aeorsync.node.api.state.backups import BackupMonitor
from aeorsync.node.server import automatic_backup
from aeorsync.node.storage.backup.state import BackupState, write_state
from aeorsync.system import processes
from aeorsync.wire.status import BackupStatus
from tests.support.timing.clock import AdjustableClock

HOUR_S, DAY_S = 3600, 86_400


class Schedule:
    """The loop, with simulated time and a simulated command."""

    def __init__(self, data: Path) -> None:
        self.clock = AdjustableClock()
        self.monitor = BackupMonitor(data, self.clock)
        self.elapsed_s = self.duration_s = self.failures = self.end_s = 0
        self.starts_s: list[int] = []
        self.events: dict[int, Callable[[], object]] = {}

    def record_backup(self, *, is_automatic: bool = True, error: str | None = None) -> None:
        write_state(
            self.monitor.data, BackupState("usb", is_automatic, self.clock.now_ms(), error)
        )

    def change_access(self) -> None:
        self.monitor.record_change([])

    def warning(self) -> str | None:
        return self.monitor.status(has_peers=False).warning

    async def sleep(self, seconds: float) -> None:
        self.elapsed_s += round(seconds)
        self.clock.now += 1000 * round(seconds)
        if self.elapsed_s > self.end_s:
            raise asyncio.CancelledError
        for at_s in [at_s for at_s in self.events if at_s <= self.elapsed_s]:
            self.events.pop(at_s)()

    async def run_backup(self, *_: str) -> None:
        self.starts_s.append(self.elapsed_s)
        if len(self.starts_s) <= self.failures:
            raise ChildProcessError
        self.record_backup()
        await self.sleep(self.duration_s)

    async def starts_within(self, seconds: int) -> list[int]:
        self.end_s = seconds
        with suppress(asyncio.CancelledError):
            await automatic_backup.backup_loop(self.monitor)
        return self.starts_s


@pytest.fixture
def schedule(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Schedule:
    schedule = Schedule(tmp_path)
    monkeypatch.setattr(automatic_backup, "sleep", schedule.sleep)
    monkeypatch.setattr(automatic_backup, "_run_backup", schedule.run_backup)
    return schedule


async def test_a_backup_is_repeated_once_when_awaited_files_have_arrived(
    schedule: Schedule,
) -> None:
    monitor = schedule.monitor
    state = BackupState(
        "usb", is_automatic=True, good_ms=schedule.clock.now_ms(), was_receiving=True
    )
    write_state(monitor.data, state)
    monitor.is_due, monitor.is_receiving = False, True
    schedule.events = {90: lambda: setattr(monitor, "is_receiving", False)}
    assert await schedule.starts_within(300) == [100]


async def test_a_running_node_notices_init_and_leaves_a_manual_backup_alone(
    schedule: Schedule,
) -> None:
    schedule.events = {
        50: lambda: schedule.record_backup(is_automatic=False),
        90: schedule.record_backup,
    }
    assert await schedule.starts_within(300) == [100]


@pytest.mark.parametrize(
    ("jump_s", "starts_s"),
    [(DAY_S - 200, [20, 220]), (400 * DAY_S, [20, 100]), (-400 * DAY_S, [20, 100])],
)
async def test_a_day_or_a_clock_jump_causes_one_run(
    schedule: Schedule, jump_s: int, starts_s: list[int]
) -> None:
    schedule.record_backup()
    schedule.events = {90: lambda: setattr(schedule.clock, "ahead", 1000 * jump_s)}
    assert await schedule.starts_within(400) == starts_s


@pytest.mark.parametrize(("duration_s", "next_s"), [(1, 41), (10, 130), (1000, 4620)])
async def test_a_change_during_a_run_is_backed_up_after_a_pause(
    schedule: Schedule, duration_s: int, next_s: int
) -> None:
    schedule.record_backup()
    schedule.duration_s, schedule.events = duration_s, {21: schedule.change_access}
    assert await schedule.starts_within(2 * next_s) == [20, next_s]


async def test_failures_are_retried_with_pauses_of_up_to_an_hour(schedule: Schedule) -> None:
    schedule.record_backup()
    schedule.failures = 8
    assert await schedule.starts_within(9000) == [20, 60, 140, 300, 620, 1260, 2540, 5100, 8700]


async def test_a_stop_kills_a_hanging_child(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def stop_once_started(_: float) -> None:
        if not workers:
            raise asyncio.CancelledError

    workers = [processes.start_worker([sys.executable, "-c", "input()"])]
    child: subprocess.Popen[bytes] = workers[0][0]
    monkeypatch.setattr(processes, "start_worker", lambda _: workers.pop())
    monkeypatch.setattr(automatic_backup, "sleep", stop_once_started)
    schedule = Schedule(tmp_path)
    schedule.record_backup()
    with child:
        await schedule.starts_within(0)
        assert child.wait(60) != 0


def test_a_missing_backup_is_a_warning_only_without_peers(schedule: Schedule) -> None:
    assert "aeorsync backup init" in schedule.warning()
    assert schedule.monitor.status(has_peers=True) == BackupStatus(None, None)


def test_a_backup_is_old_after_two_days(schedule: Schedule) -> None:
    schedule.record_backup()
    schedule.clock.ahead = 47_000 * HOUR_S
    assert schedule.warning() is None
    schedule.clock.ahead = 49_000 * HOUR_S
    advice = "two days old. Check its disk, and run on the server: aeorsync backup run usb"
    assert advice in schedule.warning()


def test_an_access_change_is_a_warning_after_an_hour_until_the_next_backup(
    schedule: Schedule,
) -> None:
    schedule.record_backup()
    schedule.change_access()
    assert schedule.warning() is None
    schedule.clock.ahead = 1001 * HOUR_S
    schedule.change_access()
    assert "access change" in schedule.warning()
    schedule.record_backup()
    assert schedule.warning() is None


def test_an_unreadable_record_is_a_warning(schedule: Schedule, tmp_path: Path) -> None:
    (tmp_path / "backup.json").mkdir()
    assert "cannot be read" in schedule.warning()
