"""The desktop entries of Linux and macOS, and the check of who owns a connection."""

import configparser
import os
import plistlib
import shutil
import socket
import subprocess
from pathlib import Path
from types import ModuleType

import pytest

from aeorsync.system.interface.desktop import EntrySettings
from aeorsync.system.linux import desktop as linux
from aeorsync.system.macos import desktop as macos
from aeorsync.system.posix import desktop as posix

ODD = "a b'c\"d$e`f`\\g%h;"
NAMES = [f"-{ODD}.md", "two\nlines", "~"]


@pytest.fixture
def settings(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> EntrySettings:
    """Settings whose program prints its state directory and arguments."""
    home = tmp_path / "home"
    monkeypatch.setenv("HOME", str(home))
    program = tmp_path / f"python {ODD}"
    program.write_text('#!/bin/sh\nprintf "%s\\0" "$XDG_STATE_HOME" "$@"\n')
    program.chmod(0o755)
    monkeypatch.setattr(posix.sys, "executable", str(program))
    return EntrySettings(
        (f"XDG_STATE_HOME={ODD}",), home / "config", home / "data", Path("/i.svg")
    )


def arguments(*command: object, **options: object) -> list[str]:
    done = subprocess.run(list(map(str, command)), capture_output=True, check=True, **options)
    state, *words = done.stdout.decode().split("\0")[:-1]
    assert (state, words[:4]) == (ODD, ["-P", "-m", "aeorsync", "desktop"])
    return words[4:]


@pytest.mark.parametrize("system", [linux, macos])
def test_removing_the_entries_leaves_only_the_files_of_others(
    settings: EntrySettings, system: ModuleType
) -> None:
    system.remove_entries(settings)
    system.install_entries(settings)
    assert system.has_login_entry(settings)
    others = {
        Path.home() / name / "other"
        for name in ("config/autostart", "data/nautilus/scripts", "Library/Services")
    }
    for file in others:
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
    system.remove_entries(settings)
    assert {one for one in Path.home().rglob("*") if one.is_file()} == others
    assert not system.has_login_entry(settings)


@pytest.mark.parametrize("name", NAMES)
def test_the_nautilus_script_passes_any_file_name_unchanged(
    settings: EntrySettings, tmp_path: Path, name: str
) -> None:
    linux.install_entries(settings)
    (tmp_path / name).touch()
    script = settings.data_home / "nautilus/scripts/Share with aeorsync"
    assert arguments(script, name, cwd=tmp_path) == ["open", "--share", "--", f"{tmp_path}/{name}"]


def test_the_nautilus_script_works_in_search_results_and_without_a_selection(
    settings: EntrySettings, tmp_path: Path
) -> None:
    linux.install_entries(settings)
    script = settings.data_home / "nautilus/scripts/History in aeorsync"
    found = {**os.environ, "NAUTILUS_SCRIPT_SELECTED_FILE_PATHS": "/a/b c\n/d\n"}
    assert arguments(script, env=found) == ["open", "--history", "--", "/a/b c"]
    assert arguments(script, cwd=tmp_path)[-1] == str(tmp_path)


@pytest.mark.skipif(not shutil.which("gio"), reason="needs gio")
def test_glib_reads_the_commands_of_the_launcher_and_of_dolphin_as_intended(
    settings: EntrySettings, tmp_path: Path
) -> None:
    linux.install_entries(settings)
    launcher = settings.data_home / "applications/aeorsync.desktop"
    alone = {"PATH": os.environ["PATH"], "DBUS_SESSION_BUS_ADDRESS": "disabled:"}
    assert arguments("gio", "launch", launcher, env=alone) == ["open"]

    menu = configparser.ConfigParser(interpolation=None)
    menu.read(settings.data_home / "kio/servicemenus/aeorsync.desktop")
    assert menu["Desktop Entry"]["Actions"] == "share;history;"
    command = menu["Desktop Action history"]["Exec"]
    launcher.write_text(f"[Desktop Entry]\nType=Application\nName=a\nExec={command}\n")
    file = tmp_path / NAMES[0]
    words = arguments("gio", "launch", launcher, file, env=alone)
    assert words == ["open", "--history", "--", str(file)]


def test_the_finder_action_and_the_launch_agent_run_the_right_commands(
    settings: EntrySettings,
) -> None:
    macos.install_entries(settings)
    library = Path.home() / "Library"
    agent = plistlib.loads((library / "LaunchAgents/aeorsync-desktop.plist").read_bytes())
    assert arguments(*agent["ProgramArguments"]) == []
    file = library / "Services/Share with aeorsync.workflow/Contents/document.wflow"
    [step] = plistlib.loads(file.read_bytes())["actions"]
    script = step["action"]["ActionParameters"]["COMMAND_STRING"]
    assert arguments("sh", "-c", script, "-", NAMES[0]) == ["open", "--share", "--", NAMES[0]]


def test_osascript_receives_the_text_of_a_notification_as_arguments() -> None:
    text = '-e "quoted" & name.md'
    command = macos.notification_command("Title", text)
    assert command[-3:] == ["--", "Title", text]
    assert command[:-2] == macos.notification_command("", "")[:-2]


def test_a_connection_is_the_users_own_only_while_one_of_their_sockets_holds_it(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        with socket.create_connection(server.getsockname()) as client:
            ports = server.getsockname()[1], client.getsockname()[1]
            assert linux.is_own_connection(*ports)
            rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()]
        assert not linux.is_own_connection(*ports)
    other = str(os.geteuid() + 1)
    (tmp_path / "tcp").write_text("\n".join(" ".join([*one[:7], other, *one[8:]]) for one in rows))
    monkeypatch.setattr(linux, "_SOCKET_TABLES", [tmp_path / "tcp"])
    assert not linux.is_own_connection(*ports)


def test_the_app_stays_out_of_the_dock_on_macos(monkeypatch: pytest.MonkeyPatch) -> None:
    variable, calls = "QT_MAC_DISABLE_FOREGROUND_APPLICATION_TRANSFORM", []
    monkeypatch.setenv(variable, "")

    def transform(process: list[int], kind: int) -> int:
        calls.append((list(process), kind))
        return 0

    monkeypatch.setattr(macos, "bind", lambda *_, **__: transform)
    macos.run_without_windows()
    assert os.environ[variable]
    assert calls == [([0, 2], 4)]  # kCurrentProcess, kProcessTransformToUIElementApplication
