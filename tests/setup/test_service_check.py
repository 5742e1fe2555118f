"""The setup ends only when the installed service has synced the folder, or cannot."""

import asyncio
from pathlib import Path
from types import SimpleNamespace

import pytest

from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.values import CommandError
from aeorsync.core.paths import parse
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.registry import DelayedPath, FolderState, StatusRecord
from aeorsync.device.service.folder_status import ClientState, FolderStatus
from aeorsync.device.setup import service_check
from aeorsync.runtime.concurrency.pace import IDLE_POLL_S
from aeorsync.system.linux.systemd import Systemd
from aeorsync.system.posix.cron import Cron

URL = "https://nas.example"


@pytest.fixture(autouse=True)
def _own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "PATH"):
        monkeypatch.setenv(name, str(tmp_path))


@pytest.mark.parametrize("makes_progress", [False, True])
def test_the_wait_for_the_service_is_bounded_only_while_it_makes_no_progress(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, makes_progress: bool
) -> None:
    minutes = [0]

    async def sleep(_: float) -> None:
        minutes[0] += 1

    def status(_: object) -> FolderStatus:
        left = 60 - minutes[0] * makes_progress
        note = StatusRecord(
            local=str(tmp_path), url=URL, path="/notes", started_at=1, waiting=left
        )
        return FolderStatus(note, ClientState.STARTING if left else ClientState.WATCHING)

    clock = SimpleNamespace(now_ms=lambda: 1, monotonic=lambda: minutes[0] * 60)
    monkeypatch.setattr(service_check, "SystemClock", lambda: clock)
    monkeypatch.setattr(service_check, "read_status", status)
    monkeypatch.setattr(asyncio, "sleep", sleep)
    check = service_check.ServiceCheck(SyncFolder(tmp_path, RemoteLocation(URL, parse("/notes"))))
    if makes_progress:
        list(check.follow(Systemd()))
    else:
        with pytest.raises(CommandError, match="no progress for 120 s"):
            list(check.follow(Systemd()))
    assert minutes == [60 if makes_progress else 3]


@pytest.mark.parametrize(("last_state", "expected_s"), [("in-sync", 32), ("waiting", 39)])
def test_the_wait_for_the_service_includes_large_files_but_not_a_file_that_keeps_changing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, last_state: str, expected_s: int
) -> None:
    seconds = [0]

    async def sleep(_: float) -> None:
        seconds[0] += 1

    def status(_: object) -> FolderStatus:
        late = [DelayedPath("app.log", "writing", 0, 0)]
        if seconds[0] < 30:
            late.append(DelayedPath("film.mp4", "fetching", seconds[0], 30))
        state = FolderState("waiting" if seconds[0] < 32 else last_state)
        note = StatusRecord(
            local=str(tmp_path), url=URL, path="/notes", started_at=1, state=state, late=late
        )
        return FolderStatus(note, ClientState.WATCHING)

    clock = SimpleNamespace(now_ms=lambda: 1, monotonic=lambda: seconds[0])
    monkeypatch.setattr(service_check, "SystemClock", lambda: clock)
    monkeypatch.setattr(service_check, "read_status", status)
    monkeypatch.setattr(asyncio, "sleep", sleep)
    folder = SyncFolder(tmp_path, RemoteLocation(URL, parse("/notes")))
    list(service_check.ServiceCheck(folder).follow(Systemd()))
    assert seconds == [expected_s]


def test_under_cron_an_earlier_watcher_that_takes_the_folder_late_is_restarted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = SyncFolder(tmp_path, RemoteLocation(URL, parse("/notes")))
    record = service_check.find_folder_record(folder)
    record.create_directory()
    seconds, started_at = [0], [1]

    async def sleep(_: float) -> None:
        seconds[0] += 1
        if pause.is_requested(record.folder):
            started_at[0] = 3

    def status(_: object) -> FolderStatus:
        note = StatusRecord(local=str(tmp_path), url=URL, path="/notes", started_at=started_at[0])
        return FolderStatus(note, ClientState.WATCHING if seconds[0] > 5 else ClientState.NONE)

    clock = SimpleNamespace(now_ms=lambda: 2, monotonic=lambda: seconds[0])
    monkeypatch.setattr(service_check, "SystemClock", lambda: clock)
    monkeypatch.setattr(service_check, "read_status", status)
    monkeypatch.setattr(asyncio, "sleep", sleep)
    list(service_check.ServiceCheck(folder).follow(Cron()))
    assert started_at == [3]


@pytest.mark.parametrize("start_s", [0.0, 1.0, 2.0])
def test_under_cron_an_idle_watcher_is_restarted_at_its_next_poll(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, start_s: float
) -> None:
    folder = SyncFolder(tmp_path, RemoteLocation(URL, parse("/notes")))
    record = service_check.find_folder_record(folder)
    record.create_directory()
    seconds, started_at = [start_s], [1]

    async def sleep(duration_s: float) -> None:
        has_polled = seconds[0] % IDLE_POLL_S + duration_s > IDLE_POLL_S
        seconds[0] += duration_s
        if has_polled and pause.is_requested(record.folder):
            started_at[0] = 3

    def status(_: object) -> FolderStatus:
        note = StatusRecord(local=str(tmp_path), url=URL, path="/notes", started_at=started_at[0])
        return FolderStatus(note, ClientState.WATCHING)

    clock = SimpleNamespace(now_ms=lambda: 2, monotonic=lambda: seconds[0])
    monkeypatch.setattr(service_check, "SystemClock", lambda: clock)
    monkeypatch.setattr(service_check, "read_status", status)
    monkeypatch.setattr(asyncio, "sleep", sleep)
    list(service_check.ServiceCheck(folder).follow(Cron()))
    assert seconds[0] - start_s < 2 * IDLE_POLL_S


def test_the_exit_of_the_process_that_a_restart_replaces_is_no_failure(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stored = StatusRecord(local=str(tmp_path), url=URL, path="/notes", started_at=2**62)
    states = [ClientState.NONE, ClientState.WATCHING]
    monkeypatch.setattr(
        service_check, "read_status", lambda _: FolderStatus(stored, states.pop(0))
    )
    monkeypatch.setattr(Systemd, "has_failed", lambda *_: False)
    folder = SyncFolder(tmp_path, RemoteLocation(URL, parse("/notes")))
    list(service_check.ServiceCheck(folder).follow(Systemd()))
    assert states == []
