"""Under cron and launchd, a service keeps a log that is private, bounded and never synced."""

import faulthandler
import os
import resource
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from aeorsync.config.service_definitions import node_service, sync_service
from aeorsync.config.settings import Exit
from aeorsync.runtime import service_log
from aeorsync.system.posix.cron import Cron
from tests.support.loopback.ports import free_port
from tests.support.nodes.processes import NodeProcess, wait_until

ROOT = Path(__file__).parents[2]
AS_ON_A_MAC = {
    "PYTHONPATH": f"{ROOT / 'tests/support/fake_macos/site'}:{ROOT}",
    "TEST_MACOS_LIBRARY": "fake",
}


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    for name in ("XDG_CONFIG_HOME", "XDG_STATE_HOME", "XDG_DATA_HOME"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    (tmp_path / "home/.config/aeorsync").mkdir(parents=True)
    return tmp_path / "home"


@contextmanager
def unattended(*words: str, **variables: str) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command as cron and launchd do."""
    discarded = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    command = [sys.executable, "-m", "aeorsync", *words]
    with subprocess.Popen(command, env=os.environ | variables, **discarded) as process:
        try:
            yield process
        finally:
            process.terminate()


def read_log(home: Path, name: str) -> str:
    file = home / f".local/state/aeorsync/services/aeorsync-{name}.log"
    return file.read_text() if file.exists() else ""


@pytest.mark.parametrize(
    ("variables", "code"),
    [({}, Exit.CONFIG), ({**AS_ON_A_MAC, "XPC_SERVICE_NAME": "aeorsync-sync"}, Exit.OK)],
    ids=["cron", "launchd"],
)
def test_a_final_error_is_logged_and_makes_launchd_give_up(
    variables: dict[str, str], code: int
) -> None:
    with unattended(*sync_service().arguments, **variables) as process:
        assert process.wait(120) == code
    tail = Cron().read_log_tail(sync_service(), 0)
    assert "aeorsync.toml does not exist" in tail
    assert tail.endswith("exited with code 3")
    assert Path(Cron().log_location(sync_service())).stat().st_mode & 0o777 == 0o600


def test_the_log_of_a_synced_home_directory_is_not_uploaded(home: Path, tmp_path: Path) -> None:
    (home / "aeorsync-sync.log").write_text("the user's own file")
    with NodeProcess(tmp_path / "node") as node:
        settings = f'[[sync]]\nlocal = "~"\nremote = "{node.url}/home"\n'
        (home / ".config/aeorsync/aeorsync.toml").write_text(settings)
        with unattended(*sync_service().arguments, AEORSYNC_KEY=node.key or ""):
            wait_until(lambda: "uploaded aeorsync-sync.log" in read_log(home, "sync"), 120)
            (home / "later").write_text("x")
            wait_until(lambda: node.read("/home/later") == b"x", 120)
        assert node.read("/home/.local/state/aeorsync/services/aeorsync-sync.log") is None


def test_the_log_of_a_node_has_no_root_key(home: Path) -> None:
    service = node_service(has_tls=False, port=free_port())
    key_file = home / ".local/share/aeorsync/root.key"
    key_file.parents[1].mkdir(parents=True)
    with unattended(*service.arguments, "--host", "127.0.0.1"):
        wait_until(lambda: key_file.exists() and "[info" in read_log(home, "node"), 120)
    assert key_file.read_text().strip()[-32:] not in read_log(home, "node")


def crash(process: subprocess.Popen[bytes]) -> None:
    resource.prlimit(process.pid, resource.RLIMIT_CORE, (0, 0))
    process.send_signal(signal.SIGSEGV)
    assert process.wait(60) == -signal.SIGSEGV


def test_a_node_that_crashes_natively_logs_a_traceback(tmp_path: Path) -> None:
    with NodeProcess(tmp_path / "node") as node:
        crash(node.process)
    assert "Segmentation fault" in node.log
    assert "aeorsync/node/server/node.py" in node.log


def test_a_service_that_crashes_natively_writes_a_traceback_to_its_log_file(home: Path) -> None:
    service = node_service(has_tls=False, port=free_port())
    (home / ".local/share").mkdir(parents=True)
    with unattended(*service.arguments, "--host", "127.0.0.1") as process:
        wait_until(lambda: "[info" in read_log(home, "node"), 120)
        crash(process)
    assert "Segmentation fault" in read_log(home, "node")
    assert "aeorsync/node/server/node.py" in read_log(home, "node")


def test_the_traceback_of_a_crash_goes_to_the_newest_log_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    descriptors: list[int] = []
    monkeypatch.setattr(faulthandler, "enable", descriptors.append)
    monkeypatch.setattr(service_log, "_MAX_LOG_BYTES", 300)
    log = service_log.BoundedLog(tmp_path / "a.log")
    log.capture_crashes()
    for number in range(100):
        log.write(b"line %d" % number)
    with os.fdopen(descriptors[-1], "wb") as file:
        file.write(b"traceback")
    assert (tmp_path / "a.log").read_text().endswith(" line 99\ntraceback")


def test_the_log_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service_log, "_MAX_LOG_BYTES", 300)
    with service_log.BoundedLog(tmp_path / "logs/a.log").open_stream(1) as stream:
        for number in range(100):
            print("line", number, file=stream)
    assert (tmp_path / "logs/a.log").read_text().endswith(" line 99\n")
    assert [file.stat().st_size <= 300 for file in (tmp_path / "logs").iterdir()] == [True, True]
