"""Installs an aeorsync command as a background service that survives a reboot.

    systemd    a user unit; runs without a login once lingering is enabled
    launchd    a LaunchAgent; runs from login on
    cron       an ``@reboot`` line, and a detached process until the next reboot

The first available manager is used. Every step is idempotent.
"""

import asyncio
import os
import plistlib
import re
import shlex
import shutil
import subprocess
import sys
from enum import Enum
from functools import cache
from getpass import getuser
from importlib.resources import files
from pathlib import Path
from typing import Final
from xml.parsers.expat import ExpatError

import msgspec
from rich.text import Text

from aeorsync.cli.output.text import print_lines
from aeorsync.config import service_environment, services
from aeorsync.config.xdg import app_directory
from aeorsync.runtime.disk import durable
from aeorsync.runtime.redact import escape_unprintable

_COMMAND_TIMEOUT_S: Final = 60
_BOOTSTRAP_PAUSES_S: Final = (0.25, 0.5, 1, 2, 4, 8, 16)
"""Together longer than the 20 s after which launchd kills a process that it was to stop."""
_CRON_LINE: Final = re.compile(r"@reboot (.*) > /dev/null 2>&1")
_OLD_RESTART_RULES: Final = re.compile(
    r"^# Five failed starts.*\nStartLimitIntervalSec=60\nStartLimitBurst=5\n"
    r"|^# Usage, settings, .*\n(?:#.*\n)?RestartPreventExitStatus=2 3 (?:4 5 9 11 32 33|5 9 13)\n",
    re.MULTILINE,
)
"""The restart rules that versions up to 0.1.1907 wrote into units, with their comments."""
_NO_CRONTAB: Final = re.compile("no crontab|no such file", re.IGNORECASE)
_WORD_PATTERN: Final = r"""(?:"(?:[^"\\]|\\.)*"|\S+)"""
_ENV_PREFIX_PATTERN: Final = (
    rf'/usr/bin/env (?:(?="?(?:AEORSYNC_(?:CONFIG|ENV_FILE)|XDG_\w+_HOME)=){_WORD_PATTERN} )+'
)
_PROGRAM_PATTERN: Final = re.compile(
    rf'^(?:{_ENV_PREFIX_PATTERN})?(?:{_WORD_PATTERN} -m |\S*/|"[^"]*/)aeorsync"? '
)
_ADDRESS_FLAGS_PATTERN: Final = re.compile(r" --tls auto| --port \d+")


class ServiceManager(Enum):
    """The service manager that runs a command after a reboot. Values appear in JSON."""

    SYSTEMD = "systemd"
    LAUNCHD = "launchd"
    CRON = "cron"
    NO = "no"


class Service(msgspec.Struct, frozen=True):
    """A command that runs as a service."""

    name: str  # that of its unit, which `aeorsync.cli.devices` has as a file
    arguments: tuple[str, ...]  # what follows ``aeorsync``


SYNC_SERVICE: Final = Service("aeorsync-sync", ("sync", "--all", "--watch"))
"""The service that syncs all folders in ``aeorsync.toml``."""


def install(service: Service, *, start: bool = True) -> ServiceManager:
    """Enable a service at boot and (re)start it now. Returns the service manager used."""
    command = service_command(service)
    for manager, installer in (
        (ServiceManager.SYSTEMD, _install_systemd),
        (ServiceManager.LAUNCHD, _install_launchd),
        (ServiceManager.CRON, _install_cron),
    ):
        if installer(service, command, start=start):
            return manager
    return ServiceManager.NO


def update_restart_rules(service: Service) -> None:
    """Update the restart rules in a unit of an older version, without restarting the service."""
    file = _unit_file(service)
    if file.exists():
        old = os.fsdecode(file.read_bytes())
        if (new := _upgrade_restart_rules(old, file.name)) != old:
            _write_keeping_mode(file, os.fsencode(new))
            _command_succeeds("systemctl", "--user", "daemon-reload")


def describe_service_limits(manager: ServiceManager) -> str | None:
    """Describe when a service does not run. None if it always runs.

    User services require a login session, unless systemd lingering is enabled.
    """
    lingers = manager is ServiceManager.SYSTEMD and _command_succeeds("loginctl", "enable-linger")
    if manager is not ServiceManager.NO and services.is_wsl():
        return _describe_wsl_limit(manager)
    if manager is ServiceManager.SYSTEMD and not lingers:
        return (
            f"Runs while you are logged in. To run always: sudo loginctl enable-linger {getuser()}"
        )
    return "Runs while you are logged in." if manager is ServiceManager.LAUNCHD else None


@cache
def print_service_limits(manager: ServiceManager) -> None:
    """Print the `describe_service_limits` once, although a command may install two services."""
    if limit := describe_service_limits(manager):
        print_lines(Text(limit), err=True)


def _describe_wsl_limit(manager: ServiceManager) -> str:
    name = services.wsl_distribution()
    # Without systemd, WSL does not start cron either.
    command = (
        ["sleep", "infinity"]
        if manager is ServiceManager.SYSTEMD
        else service_command(SYNC_SERVICE)
    )
    words = ["wsl.exe", *(["-d", name] if name else []), "--exec", *command]
    return (
        "WSL stops the service when its last terminal closes. Keep one open, or have the"
        f" Windows Task Scheduler run this at logon: {subprocess.list2cmdline(words)}"
    )


def restart_command(service: Service, manager: ServiceManager) -> str:
    """Return the shell command that starts an installed service again."""
    if manager is ServiceManager.SYSTEMD:
        return f"systemctl --user restart {service.name}"
    if manager is ServiceManager.LAUNCHD:
        return f"launchctl kickstart -k gui/{os.getuid()}/{service.name}"
    return f"nohup {shlex.join(service_command(service))} > /dev/null 2>&1 &"


def has_failed(service: Service, manager: ServiceManager) -> bool:
    """Whether systemd has given up on a service. The other managers never say so."""
    if manager is not ServiceManager.SYSTEMD:
        return False
    done = _run_program("systemctl", "--user", "is-failed", service.name)
    return done is not None and done.stdout.strip() == "failed"


def read_log_tail(service: Service, manager: ServiceManager, since_ms: int) -> str:
    """Return the end of a service's log since a time; only systemd keeps one."""
    if manager is not ServiceManager.SYSTEMD:
        return ""
    since = f"--since=@{since_ms // 1000}"
    done = _run_program(
        "journalctl", "--user", "-q", "-u", service.name, since, "-n", "8", "-o", "cat"
    )
    return "" if done is None else escape_unprintable(" ".join(done.stdout.split()))


def service_command(service: Service) -> list[str]:
    """Return the command with absolute paths, as a service needs it."""
    called = Path(sys.argv[0])
    is_program = called.name == "aeorsync" and called.is_file()
    program = [str(called.absolute())] if is_program else [sys.executable, "-m", "aeorsync"]
    variables = services.location_variables()
    if service == SYNC_SERVICE and service_environment.file_path().exists():
        variables.append(f"{service_environment.FILE_VARIABLE}={service_environment.file_path()}")
    return [*(["/usr/bin/env", *variables] if variables else []), *program, *service.arguments]


def _install_systemd(service: Service, command: list[str], *, start: bool = True) -> bool:
    file = _unit_file(service)
    if not _command_succeeds("systemctl", "--user", "daemon-reload"):
        return False
    if not _write_unit(file, _unit_command_line(command)) and start:
        _warn_of_edited_file(file, _unit_command_line(command))
    update_restart_rules(service)
    steps = [("daemon-reload",), ("enable", str(file)), *[("restart", service.name)] * start]
    return all(_command_succeeds("systemctl", "--user", *words) for words in steps)


def _unit_file(service: Service) -> Path:
    return app_directory("XDG_CONFIG_HOME").parent / "systemd/user" / f"{service.name}.service"


def _read_unit_template(name: str) -> str:
    return (files("aeorsync.cli.devices") / name).read_text("utf-8")


def _write_unit(file: Path, command: str) -> bool:
    """Set a unit's command. Returns False if the user has customized the command.

    The rest of the file is preserved, and so is its mode, since it may contain a passphrase.
    """
    is_new = not file.exists()
    unit = _read_unit_template(file.name) if is_new else os.fsdecode(file.read_bytes())
    found = re.search(r"^ExecStart=([^\r\n]*)", unit, re.MULTILINE)
    if found is None or not (
        is_new or _normalize_command(found[1]) == _normalize_command(command)
    ):
        return False
    if is_new or found[1] != command:
        _write_keeping_mode(
            file, os.fsencode(unit[: found.start(1)] + command + unit[found.end(1) :])
        )
    return True


def _upgrade_restart_rules(unit: str, name: str) -> str:
    """Replace each old restart rule that the user has not changed by that of the template."""

    def current_rule(old: re.Match[str]) -> str:
        key = "StartLimitIntervalSec" if "StartLimit" in old[0] else "RestartPreventExitStatus"
        rule: str = re.findall(rf"^(?:#.*\n)*{key}=.*\n", _read_unit_template(name), re.MULTILINE)[
            0
        ]
        return rule

    return _OLD_RESTART_RULES.sub(current_rule, unit)


def _warn_of_edited_file(file: Path, command: str) -> None:
    text = f"{file} was edited by hand and is left unchanged. The default command is: {command}"
    print_lines(Text(escape_unprintable(text), "yellow"), err=True)


def _write_keeping_mode(file: Path, data: bytes) -> None:
    mode = file.stat().st_mode & 0o777 if file.exists() else 0o644
    durable.make_folders(file.parent, mode=0o700)
    durable.write_atomically(file.resolve(), data, mode=mode)


def _normalize_command(command: str) -> str:
    """Return a command of a unit without what differs from one `install` to the next."""
    return _ADDRESS_FLAGS_PATTERN.sub("", _PROGRAM_PATTERN.sub("", command))


def _unit_command_line(command: list[str]) -> str:
    return " ".join(map(_quote_for_systemd, command))


def _quote_for_systemd(word: str) -> str:
    """Quote a word of a command for a systemd unit."""
    plain = word.replace("%", "%%").replace("$", "$$")
    if re.fullmatch(r"[\w@%+=:,./$-]+", plain):
        return plain
    return '"' + plain.replace("\\", "\\\\").replace('"', '\\"') + '"'


def _install_launchd(service: Service, command: list[str], *, start: bool = True) -> bool:
    if sys.platform != "darwin":
        return False
    file = Path(f"~/Library/LaunchAgents/{service.name}.plist").expanduser()
    agent = {
        "Label": service.name,
        "ProgramArguments": command,
        "RunAtLoad": True,
        "KeepAlive": {"SuccessfulExit": False},
    }
    if not file.exists():
        _write_keeping_mode(file, plistlib.dumps(agent))
    elif not _set_launch_agent_command(file, command) and start:
        _warn_of_edited_file(file, shlex.join(command))
    if not start:
        return True
    domain = f"gui/{os.getuid()}"
    if not _command_succeeds(
        "launchctl", "print", domain
    ):  # as under ssh, while nobody is logged in
        return False
    _command_succeeds("launchctl", "bootout", f"{domain}/{service.name}")  # it may run already
    # bootout returns before the process has ended, and bootstrap fails until then.
    for seconds in _BOOTSTRAP_PAUSES_S:
        if _command_succeeds("launchctl", "bootstrap", domain, str(file)):
            return True
        asyncio.run(asyncio.sleep(seconds))
    return _command_succeeds("launchctl", "bootstrap", domain, str(file))


def _set_launch_agent_command(file: Path, command: list[str]) -> bool:
    """Set a LaunchAgent's command. Returns False if the user has customized the command."""
    try:
        agent = plistlib.loads(file.read_bytes())
        is_ours = _normalize_command(
            _unit_command_line(agent["ProgramArguments"])
        ) == _normalize_command(_unit_command_line(command))
    except (ExpatError, ValueError, LookupError, TypeError, AttributeError):
        agent, is_ours = {}, False
    if is_ours and agent["ProgramArguments"] != command:
        _write_keeping_mode(file, plistlib.dumps(agent | {"ProgramArguments": command}))
    return is_ours


def _install_cron(_: Service, command: list[str], *, start: bool = True) -> bool:
    if shutil.which("crontab") is None:
        return False
    # In a crontab, a percent sign ends the command.
    line = f"@reboot {shlex.join(command)} > /dev/null 2>&1".replace("%", "\\%")
    listed = _run_program("crontab", "-l")
    # The table is written as a whole: one that could not be read would be lost.
    if listed is None or (listed.returncode and not _NO_CRONTAB.search(listed.stderr)):
        return False
    before = listed.stdout.split("\n")
    if line not in before:
        # An earlier line would start first at boot, without the variables of this one.
        others = "\n".join(one for one in before if not _is_same_service_cron_line(one, command))
        text = f"{others.rstrip()}\n{line}\n".lstrip()
        done = _run_program("crontab", "-", given=text)
        if done is None or done.returncode:
            return False
    if not start:
        return True
    # A folder that another process is syncing stays with that process.
    subprocess.Popen(  # noqa: S603  # this very program
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )
    return True


def _is_same_service_cron_line(line: str, command: list[str]) -> bool:
    """Whether a crontab line runs the same service with the same settings, by whatever program."""

    def normalize(words: list[str]) -> tuple[list[str], str]:
        variables = [word for word in words if word.startswith(("AEORSYNC_CONFIG=", "XDG_"))]
        return variables, _normalize_command(_unit_command_line(words))

    found = _CRON_LINE.fullmatch(line.replace("\\%", "%"))
    try:
        return found is not None and normalize(shlex.split(found[1])) == normalize(command)
    except ValueError:
        return False


def _command_succeeds(*words: str) -> bool:
    done = _run_program(*words)
    return done is not None and not done.returncode


def _run_program(*words: str, given: str = "") -> "subprocess.CompletedProcess[str] | None":
    """Run a system program. Returns None if it is missing or times out."""
    program = shutil.which(words[0])
    if program is None:
        return None
    try:
        return subprocess.run(  # noqa: S603  # looked up in PATH, as a shell would
            [program, *words[1:]],
            input=given,
            capture_output=True,
            errors="surrogateescape",
            env=services.with_user_bus(),
            timeout=_COMMAND_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.SubprocessError):
        return None
