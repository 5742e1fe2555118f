"""The supervisor restarts a service and bounds its log; autostart explains what it cannot do."""

import os
import sys
import winreg
from pathlib import Path

import pytest

from aeorsync.runtime import service_log
from aeorsync.system.interface.services import ServiceDefinition
from aeorsync.system.windows import services, supervisor

FAIL_TWICE = """
import os, pathlib, sys
runs = pathlib.Path(os.environ["RUNS"])
runs.write_text(runs.read_text() + "x")
print("the key is", os.environ.get("AEORSYNC_KEY"))
print("run", len(runs.read_text()), file=sys.stderr)
sys.exit(3 if runs.read_text() == "xx" else 1)
"""


@pytest.fixture
def service(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    key = rf"Software\aeorsync-test-{os.getpid()}"
    monkeypatch.setattr(services, "_RUN_KEY", key)
    monkeypatch.setattr(services, "_APPROVED_KEY", key)
    monkeypatch.chdir(tmp_path)
    winreg.CreateKey(winreg.HKEY_CURRENT_USER, key).Close()
    (tmp_path / "runs").touch()
    variables = (f"RUNS={tmp_path / 'runs'}",)
    yield ServiceDefinition("aeorsync-sync", (), variables, tmp_path, tmp_path, (3,))
    winreg.DeleteKey(winreg.HKEY_CURRENT_USER, key)


@pytest.mark.parametrize("prints_secrets", [False, True])
def test_a_service_is_restarted_until_its_exit_code_is_final(service, monkeypatch, prints_secrets):
    monkeypatch.setenv("AEORSYNC_KEY", "from this shell")
    monkeypatch.setattr(supervisor, "program_command", lambda: [sys.executable, "-c", FAIL_TWICE])
    monkeypatch.setattr(supervisor, "_RESTART_PAUSES_S", (0,))
    manager, service = services.Autostart(), service._replace(prints_secrets=prints_secrets)
    assert manager.install(service, start=False, warn=print)
    assert services.supervise(services._definition_file(service)) == 3
    log = manager.read_log_tail(service, 0)
    assert "run 2" in log
    assert ("the key is None" in log) is not prints_secrets
    assert log.endswith("exited with code 3; a restart would not help")
    assert manager.has_failed(service)
    assert manager.read_log_tail(service, 1 << 50) == ""


def test_a_damaged_definition_is_reported_in_the_log(tmp_path) -> None:
    (tmp_path / "a.json").write_text("[]")
    assert services.supervise(tmp_path / "a.json") == 1
    assert "not the definition of a service" in (tmp_path / "a.log").read_text()


@pytest.mark.parametrize("is_viewed", [False, True])
def test_the_log_is_bounded_even_while_a_viewer_has_it_open(tmp_path, monkeypatch, is_viewed):
    monkeypatch.setattr(service_log, "_MAX_LOG_BYTES", 200)
    monkeypatch.setattr(supervisor.time, "sleep", lambda _: None)
    path = tmp_path / "a.log"
    path.touch()
    with (path if is_viewed else Path(__file__)).open():
        for number in range(20):
            service_log.BoundedLog(path).write(b"line %d" % number)
    assert path.read_bytes().endswith(b" line 19\n")
    sizes = [file.stat().st_size for file in tmp_path.iterdir()]
    assert (len(sizes), max(sizes) <= 200) == (1 if is_viewed else 2, True)


def test_a_command_too_long_for_the_run_key_is_refused(service, tmp_path) -> None:
    manager, warnings = services.Autostart(), []
    service = service._replace(state_directory=tmp_path / ("x" * 200))
    assert not manager.install(service, start=True, warn=warnings.append)
    assert "260 characters" in warnings[0]
    assert not manager.is_installed(service)


def test_a_startup_app_that_the_user_turned_off_is_reported(service) -> None:
    with winreg.CreateKey(winreg.HKEY_CURRENT_USER, services._APPROVED_KEY) as key:
        winreg.SetValueEx(key, service.name, 0, winreg.REG_BINARY, b"\3" + bytes(11))
    assert "Settings > Apps > Startup" in services.Autostart().describe_limits(service)
