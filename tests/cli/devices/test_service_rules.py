"""An installed service restarts after every transient failure and gets its environment."""

import re
from pathlib import Path

import pytest

from aeorsync.cli.devices import service
from aeorsync.config import service_environment
from aeorsync.config.service_definitions import kind_of, node_service, sync_service
from aeorsync.config.settings import Exit
from aeorsync.core import internal_files
from aeorsync.system.interface.services import ManagerKind
from aeorsync.system.macos import services as macos_services
from aeorsync.system.posix import service_commands

ROOT = Path(__file__).parents[3]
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
    monkeypatch.setattr(service.services, "managers", macos_services.managers)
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
