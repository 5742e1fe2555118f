"""An installed service finds its settings, and the user's own configuration is kept."""

import plistlib
import shutil
import subprocess
from pathlib import Path

import pytest

from aeorsync.cli.devices import service
from aeorsync.config.service_definitions import kind_of, sync_service
from aeorsync.system.interface.services import ManagerKind
from aeorsync.system.macos.services import Launchd
from aeorsync.system.posix import desktop, service_commands


@pytest.mark.parametrize(
    ("listing", "stays", "kept"),
    [
        ("echo 'no crontab for ada' >&2; exit 1", ManagerKind.CRON, b"@reboot "),
        (r"printf '# caf\351\n'", ManagerKind.CRON, b"# caf\xe9\n@reboot "),
        ("echo 'Input/output error' >&2; exit 1", ManagerKind.NO, b"as it was"),
    ],
)
def test_no_line_of_a_crontab_is_lost(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    listing: str,
    stays: ManagerKind,
    kept: bytes,
) -> None:
    table, program = tmp_path / "table", tmp_path / "crontab"
    table.write_bytes(b"as it was")
    writing = f"{shutil.which('cat')} > '{table}'"
    program.write_text(f'#!/bin/sh\nif [ "$1" = -l ]; then {listing}; else {writing}; fi\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(service_commands, "service_command", lambda _: ["/bin/sh", "-c", ":"])
    begun, popen = [], subprocess.Popen

    def begin(*words, **options):
        begun.append(popen(*words, **options))
        return begun[-1]

    monkeypatch.setattr(subprocess, "Popen", begin)
    assert kind_of(service.install(sync_service())) is stays
    assert all(process.wait() is not None for process in begun)
    assert table.read_bytes().startswith(kept)


def test_a_service_finds_the_list_of_folders_from_anywhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AEORSYNC_CONFIG", "mine.toml")
    assert f"AEORSYNC_CONFIG={tmp_path}/mine.toml" in service_commands.service_command(
        sync_service()
    )


@pytest.mark.parametrize(
    ("line", "stays"),
    [
        ('/usr/bin/env "XDG_STATE_HOME=/a b" "/my old/aeorsync" sync --all --watch', False),
        ("/old/python3 -m aeorsync sync --all --watch", False),
        ("/old/aeorsync sync --all --watch --max-delete 5", True),
        ("/usr/bin/nice /old/aeorsync sync --all --watch", True),
        ("/usr/bin/env https_proxy=http://p /old/aeorsync sync --all --watch", True),
    ],
)
def test_user_changes_to_a_systemd_unit_are_kept(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
    line: str,
    *,
    stays: bool,
) -> None:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.setattr(service_commands, "command_succeeds", lambda *_: True)
    monkeypatch.setattr(
        service_commands, "service_command", lambda _: ["/new/aeorsync", *sync_service().arguments]
    )
    unit, link = tmp_path / "mine", tmp_path / "systemd/user/aeorsync-sync.service"
    text = b"# caf\xe9\nEnvironment=AEORSYNC_PASSPHRASE=secret\nExecStart=%s\n"
    unit.write_bytes(text % line.encode())
    unit.chmod(0o600)
    link.parent.mkdir(parents=True)
    link.symlink_to(unit)
    assert kind_of(service.install(sync_service())) is ManagerKind.SYSTEMD
    new = "/new/aeorsync sync --all --watch"
    assert link.read_bytes() == text % (line if stays else new).encode()
    assert (link.is_symlink(), link.stat().st_mode & 0o777) == (True, 0o600)
    assert (new in capsys.readouterr().err) is stays


@pytest.mark.parametrize(
    ("directory", "word"),
    [
        ("o'neil", '"/o\'neil/aeorsync"'),
        ('a"b', r'"/a\"b/aeorsync"'),
        ("a\\b", r'"/a\\b/aeorsync"'),
        ("a$b", "/a$$b/aeorsync"),
        ("a$=b", r'/bin/sh -c "exec \"$$0\" \"$$@\"" /a$$=b/aeorsync'),
    ],
)
def test_a_program_path_that_systemd_refuses_is_passed_as_an_argument(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, directory: str, word: str
) -> None:
    monkeypatch.setattr(service_commands, "command_succeeds", lambda *_: True)
    definition = sync_service()._replace(variables=(), config_directory=tmp_path / "aeorsync")
    for program, line in (
        (f"/{directory}/aeorsync", f"/usr/bin/env {word}"),
        ("/new/aeorsync", "/new/aeorsync"),  # the first line is not taken for the user's own
    ):
        monkeypatch.setattr(service_commands, "program_command", lambda path=program: [path])
        service.install(definition)
        unit = (tmp_path / "systemd/user/aeorsync-sync.service").read_text()
        assert f"\nExecStart={line} sync --all --watch\n" in unit


def test_a_program_path_with_an_equals_sign_is_not_taken_for_a_variable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    program = tmp_path / "a=b/aeorsync"
    program.parent.mkdir()
    program.write_text('#!/bin/sh\necho "$XDG_STATE_HOME" "$@"\n')
    program.chmod(0o755)
    for module in (service_commands, desktop):
        monkeypatch.setattr(module, "program_command", lambda: [str(program)])
    definition = sync_service()._replace(variables=("XDG_STATE_HOME=/s",), arguments=("true",))
    for command in (
        service_commands.service_command(definition),
        desktop.entry_command(definition, ["true"]),
    ):
        assert subprocess.check_output(command) == b"/s true\n"


@pytest.mark.parametrize("added", [[], ["--max-delete", "5"]])
def test_user_changes_to_a_launch_agent_are_kept(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, added: list[str]
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(service_commands, "command_succeeds", lambda *_: True)
    old, new = (
        ["/my old/aeorsync", *sync_service().arguments],
        ["/new/aeorsync", *sync_service().arguments],
    )

    def install(command: list[str]) -> bool:
        monkeypatch.setattr(service_commands, "service_command", lambda _: command)
        return Launchd().install(sync_service(), start=True, warn=print)

    assert install(old)
    file = tmp_path / "Library/LaunchAgents/aeorsync-sync.plist"
    mine = plistlib.loads(file.read_bytes()) | {"EnvironmentVariables": {"A": "secret"}}
    mine["ProgramArguments"] += added
    file.write_bytes(plistlib.dumps(mine))
    file.chmod(0o600)
    assert install(new)
    assert plistlib.loads(file.read_bytes()) == mine | ({} if added else {"ProgramArguments": new})
    assert file.stat().st_mode & 0o777 == 0o600
    file.write_bytes(b"<plist><dict")
    install(new)
    assert file.read_bytes() == b"<plist><dict"
