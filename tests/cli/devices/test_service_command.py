"""``aeorsync service`` controls every Unix service manager, and macOS denials are explained."""

import errno
import os
import signal
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from aeorsync.cli.devices import service, service_command
from aeorsync.config import folders, settings_file
from aeorsync.config.folders import RemoteLocation, SyncFolder
from aeorsync.config.service_definitions import node_service, sync_service
from aeorsync.config.settings import Exit
from aeorsync.config.values import CommandError
from aeorsync.core.paths import parse
from aeorsync.device.folder.ledger.registry import StatusRecord
from aeorsync.device.service.folder_status import ClientState, FolderStatus
from aeorsync.device.setup import service_check
from aeorsync.system.macos import services as macos_services
from aeorsync.system.posix import service_commands
from tests.support.nodes.processes import wait_until

URL = "https://nas.example"
# Each fake keeps its state in $HOME/state.
FAKES = {
    "systemctl": """case $2 in
        restart) echo active > ~/state;;
        stop) echo inactive > ~/state;;
        is-active) /bin/cat ~/state;;
    esac""",
    "launchctl": """case $1:$2 in
        bootstrap:*) echo '    pid = 7' > ~/state;;
        bootout:*) /bin/rm ~/state;;
        print:gui/*/*) /bin/cat ~/state;;
    esac""",
    "crontab": 'if [ "$1" = -l ]; then /bin/cat ~/state; else /bin/cat > ~/state; fi',
}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> SyncFolder:
    for name in ("HOME", "XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME", "PATH"):
        monkeypatch.setenv(name, str(tmp_path))
    listed = SyncFolder(tmp_path / "notes", RemoteLocation(URL, parse("/notes")))
    return settings_file.add(folders.find_config_file(None), listed)


@pytest.fixture
def use_manager(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    def use(program: str, script: str | None = None) -> None:
        (tmp_path / program).write_text(f"#!/bin/sh\n{script or FAKES[program]}\n")
        (tmp_path / program).chmod(0o755)
        if program == "launchctl":
            monkeypatch.setattr(service.services, "managers", macos_services.managers)

    return use


@pytest.fixture
def idle_client(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Replace aeorsync by a program that only waits, and end the processes that a test starts."""
    program = tmp_path / "bin/aeorsync"
    program.parent.mkdir()
    program.write_text(f"#!{sys.executable}\nimport signal\nsignal.pause()\n")
    program.chmod(0o755)
    monkeypatch.setattr(service_commands, "program_command", lambda: [str(program)])
    started, popen = [], subprocess.Popen

    def start(*words, **options):
        started.append(popen(*words, **options))
        return started[-1]

    monkeypatch.setattr(subprocess, "Popen", start)
    yield program
    for process in started:
        process.kill()
        process.wait()


def sync_state() -> str:
    return service_command._describe(service_command.ServiceName.SYNC)["state"]


@pytest.mark.usefixtures("idle_client")
@pytest.mark.parametrize("program", FAKES)
def test_the_sync_service_is_started_stopped_and_removed(use_manager, capsys, program) -> None:
    use_manager(program)
    for command, state in (
        (service_command.start, "running"),
        (service_command.stop, "stopped"),
        (service_command.start, "running"),
        (service_command.remove, "not-installed"),
    ):
        command()
        wait_until(lambda state=state: sync_state() == state, 20)
    service_command.remove()
    assert capsys.readouterr().out.endswith("kept.\nThe sync service is not installed.\n")
    assert folders.load_if_exists(folders.find_config_file(None))


def test_removing_from_cron_keeps_other_lines_and_a_client_started_by_hand(
    tmp_path, use_manager, idle_client
) -> None:
    use_manager("crontab")
    (tmp_path / "state").write_text("@daily mine\n")
    with (tmp_path / "output").open("w") as output:
        by_hand = subprocess.Popen([idle_client, "sync", "--all", "--watch"], stdout=output)
    service_command.start()
    wait_until(lambda: sync_state() == "running", 20)
    service_command.remove()
    assert ((tmp_path / "state").read_text(), by_hand.poll()) == ("@daily mine\n", None)


def test_a_service_that_cannot_be_stopped_is_reported_and_kept(use_manager) -> None:
    use_manager("systemctl")
    service_command.start()
    use_manager("systemctl", "echo Failed to connect to bus >&2; exit 1")
    with pytest.raises(CommandError, match=r"cannot remove the sync service: .* connect to bus"):
        service_command.remove()
    assert sync_state() == "unknown"


def test_the_node_service_is_reported_as_started_only_once_the_node_is_ready(
    tmp_path, use_manager, monkeypatch
) -> None:
    use_manager(
        "systemctl",
        f"""case $2 in
            restart) /bin/rm -f ~/state; (
                {sys.executable} -m aeorsync start -D ~/share/aeorsync --host 127.0.0.1 --port 0 &
                echo $! > ~/pid; wait; echo failed > ~/state
            ) > ~/log 2>&1 & ;;
            is-failed) /bin/cat ~/state;;
        esac""",
    )
    use_manager("journalctl", "/bin/cat ~/log")
    link, disk = tmp_path / "share/aeorsync", tmp_path / "disk"
    monkeypatch.setenv("XDG_DATA_HOME", str(link.parent))
    link.parent.mkdir()
    link.symlink_to(disk)
    service.install(node_service(), start=False)
    with pytest.raises(CommandError, match="mount its disk"):
        service_command.start(service_command.ServiceName.NODE)

    disk.mkdir()
    try:
        service_command.start(service_command.ServiceName.NODE)
        assert "is ready on" in (tmp_path / "log").read_text()
    finally:
        os.kill(int((tmp_path / "pid").read_text()), signal.SIGTERM)
        wait_until((tmp_path / "state").exists, 60)

    (disk / "signing.key").write_text("damaged")
    with pytest.raises(CommandError, match="valid signing key"):
        service_command.start(service_command.ServiceName.NODE)


def test_a_node_that_is_restarted_endlessly_is_not_reported_as_started(
    use_manager, monkeypatch
) -> None:
    use_manager("systemctl")
    monkeypatch.setattr(service_command, "_READY_TIMEOUT_S", 0)
    service.install(node_service(), start=False)
    with pytest.raises(CommandError, match=r"is not ready.*journalctl"):
        service_command.start(service_command.ServiceName.NODE)


def test_no_service_is_started_without_something_to_run(use_manager) -> None:
    use_manager("systemctl")
    folders.find_config_file(None).unlink()
    for name, code in zip(service_command.ServiceName, (Exit.CONFIG, Exit.NOT_FOUND), strict=True):
        with pytest.raises(CommandError) as raised:
            service_command.start(name)
        assert raised.value.exit_code == code
    assert sync_state() == "not-installed"


@pytest.mark.parametrize(
    ("program", "number", "advice"),
    [
        ("launchctl", errno.EPERM, "Privacy & Security > Full Disk Access.*launchctl kickstart"),
        ("launchctl", errno.EHOSTUNREACH, "Privacy & Security > Local Network"),
        ("launchctl", errno.EIO, "resumes automatically"),
        ("systemctl", errno.EPERM, "resumes automatically"),
    ],
)
def test_accept_names_the_macos_setting_that_blocks_the_launch_agent(
    folder, use_manager, monkeypatch, program, number, advice
) -> None:
    use_manager(program)
    reason = f"it failed ({os.strerror(number)})"
    record = StatusRecord(local="x", url=URL, path="/notes", started_at=1, reason=reason)
    status = FolderStatus(record, ClientState.WAITING, "Syncing resumes automatically.")
    clock = SimpleNamespace(now_ms=iter([1, 60_000]).__next__, monotonic=lambda: 0)
    monkeypatch.setattr(service_check, "SystemClock", lambda: clock)
    monkeypatch.setattr(service_check, "read_status", lambda _: status)
    check = service_check.ServiceCheck(folder)
    with pytest.raises(CommandError, match=f"has not synced.*{advice}"):
        list(check.follow(service.install(sync_service())))
