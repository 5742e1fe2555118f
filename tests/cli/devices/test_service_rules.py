"""An installed service restarts after every transient failure and gets its environment."""

import asyncio
import re
from pathlib import Path
from types import SimpleNamespace

import pytest

from aeorsync.config import service_definitions as service
from aeorsync.config import service_environment
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.service_definitions import kind_of, node_service, sync_service
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core import internal_files
from aeorsync.core.paths import parse
from aeorsync.device.folder.ledger import pause
from aeorsync.device.folder.ledger.registry import DelayedPath, FolderState, StatusRecord
from aeorsync.device.service.folder_status import ClientState, FolderStatus
from aeorsync.device.setup import service_check
from aeorsync.runtime.concurrency.pace import IDLE_POLL_S
from aeorsync.system.interface.services import ManagerKind
from aeorsync.system.linux.systemd import Systemd
from aeorsync.system.macos import services as macos_services
from aeorsync.system.posix import service_commands
from aeorsync.system.posix.cron import Cron

ROOT = Path(__file__).parents[3]
URL = "https://nas.example"
RELEASED_UNIT = """[Unit]
# Five failed starts in a minute are a mistake in the settings, not bad luck.
StartLimitIntervalSec=60
StartLimitBurst=5

[Service]
ExecStart=/old/aeorsync sync --all --watch
Nice=5
# Usage, settings, folders in use, certificates, keys that are refused, mass deletions and folders
# that are gone need a person; see docs/reference/exit-codes.md.
RestartPreventExitStatus=2 3 4 5 9 11 32 33
"""


@pytest.fixture(autouse=True)
def _own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "PATH"):
        monkeypatch.setenv(name, str(tmp_path))


def rules(unit: Path) -> dict[str, str]:
    return dict(re.findall(r"^(\w+)=(.*)", unit.read_text(), re.MULTILINE))


@pytest.mark.parametrize(
    "name",
    [
        "systemd/aeorsync.service",
        "systemd/aeorsync-sync.service",
        "aeorsync/system/linux/aeorsync-node.service",
    ],
)
def test_systemd_always_restarts_after_a_transient_failure(name: str) -> None:
    unit = rules(ROOT / name)
    assert (unit["Restart"], unit["StartLimitIntervalSec"]) == ("on-failure", "0")
    final = set(map(int, unit["RestartPreventExitStatus"].split()))
    assert final.isdisjoint({Exit.JOIN_UNREACHABLE, Exit.DATA_LOCKED, Exit.PORT_IN_USE})


def test_every_system_gives_up_on_the_same_exit_codes() -> None:
    for definition in (sync_service(), node_service()):
        unit = rules(ROOT / f"aeorsync/system/linux/{definition.name}.service")
        codes = tuple(map(int, unit["RestartPreventExitStatus"].split()))
        assert definition.final_exit_codes == codes


@pytest.mark.parametrize("is_changed", [False, True])
def test_restart_rules_of_a_released_unit_are_updated_unless_customized(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_changed: bool
) -> None:
    monkeypatch.setattr(service_commands, "command_succeeds", lambda *_: True)
    unit = tmp_path / "systemd/user/aeorsync-sync.service"
    unit.parent.mkdir(parents=True)
    unit.write_text(RELEASED_UNIT.replace("32 33", "32 33 1") if is_changed else RELEASED_UNIT)
    service.install(sync_service())
    found = rules(unit)
    assert (found["StartLimitIntervalSec"], found["Nice"]) == ("0", "5")
    wanted = "2 3 4 5 9 11 32 33 1" if is_changed else "2 3 34"
    assert found["RestartPreventExitStatus"] == wanted


def test_launchctl_bootstrap_is_retried_after_bootout(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    results = [False, False, True]
    monkeypatch.setattr(service, "services", macos_services)
    monkeypatch.setattr(macos_services, "_UNLOAD_PAUSES_S", (0, 0, 0))
    monkeypatch.setattr(
        service_commands,
        "command_succeeds",
        lambda program, verb, *_: (
            program == "launchctl" and (verb != "bootstrap" or results.pop(0))
        ),
    )
    save({"https_proxy": "http://ada:s3cret@proxy"})
    assert (kind_of(service.install(sync_service())), results) == (ManagerKind.LAUNCHD, [])
    agent = (tmp_path / "Library/LaunchAgents/aeorsync-sync.plist").read_text()
    assert f"AEORSYNC_ENV_FILE={service_environment.file_path()}" in agent
    assert "s3cret" not in agent


def save(environment: dict[str, str], *, keep_stored: bool = False) -> None:
    service_environment.save(
        uses_proxy="https_proxy" in environment,
        uses_certificates=False,
        keep_stored=keep_stored,
        environment=environment,
    )


def test_a_stored_proxy_stays_only_while_another_server_may_need_it() -> None:
    save({"https_proxy": "http://proxy"})
    save({"no_proxy": "nas"}, keep_stored=True)
    lines = service_environment.file_path().read_text().splitlines()
    assert lines[1:] == ["https_proxy=http://proxy", "no_proxy=nas"]
    save({})
    assert not service_environment.file_path().exists()


def test_the_file_with_the_proxy_password_is_never_uploaded() -> None:
    save({"https_proxy": "http://ada:s3cret@proxy"})
    file = service_environment.file_path()
    assert (
        internal_files.classify_file(file.name, lambda _: file.read_bytes())
        is internal_files.InternalFileKind.LOGIN
    )
    assert internal_files.classify_file(file.name, lambda _: b"MINE=1\n") is None


def test_a_new_cron_line_replaces_earlier_ones_of_the_service(tmp_path: Path) -> None:
    table, program = tmp_path / "table", tmp_path / "crontab"
    places = f"/usr/bin/env XDG_CONFIG_HOME={tmp_path} XDG_STATE_HOME={tmp_path}"
    commands = ("mine", f"{places} /old/aeorsync sync --all --watch")
    table.write_text("".join(f"@reboot {one} > /dev/null 2>&1\n" for one in commands))
    program.write_text(
        f'#!/bin/sh\nif [ "$1" = -l ]; then /bin/cat {table}; else /bin/cat > {table}; fi\n'
    )
    program.chmod(0o755)
    for environment in ({}, {"https_proxy": "http://proxy"}):
        save(environment)
        assert kind_of(service.install(sync_service(), start=False)) is ManagerKind.CRON
    mine, ours = table.read_text().splitlines()
    assert (mine.split()[1], "AEORSYNC_ENV_FILE" in ours) == ("mine", True)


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
        check.wait(Systemd())
    else:
        with pytest.raises(CommandError, match="no progress for 120 s"):
            check.wait(Systemd())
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
    service_check.ServiceCheck(folder).wait(Systemd())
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
    service_check.ServiceCheck(folder).wait(Cron())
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
    service_check.ServiceCheck(folder).wait(Cron())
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
    service_check.ServiceCheck(folder).wait(Systemd())
    assert states == []
