"""Runs services as systemd user units, whose templates are beside this module."""

import os
import re
from collections.abc import Callable
from getpass import getuser
from importlib.resources import files
from pathlib import Path
from typing import Final

from aeorsync.runtime import presence
from aeorsync.system.interface.services import (
    ManagerKind,
    ServiceDefinition,
    ServiceManager,
)
from aeorsync.system.posix import service_commands, wsl

_OLD_RESTART_RULES: Final = re.compile(
    r"^# Five failed starts.*\nStartLimitIntervalSec=60\nStartLimitBurst=5\n"
    r"|^# Usage, settings, .*\n(?:#.*\n)?RestartPreventExitStatus=2 3 (?:4 5 9 11 32 33|5 9 13)\n",
    re.MULTILINE,
)
"""The restart rules that versions before 0.2.0 wrote into units, with their comments."""
_SYSTEMCTL: Final = ("systemctl", "--user")


class Systemd(ServiceManager):
    """The user's own systemd instance."""

    kind = ManagerKind.SYSTEMD

    def install(
        self, service: ServiceDefinition, *, start: bool, warn: Callable[[str], None]
    ) -> bool:
        if not service_commands.command_succeeds(*_SYSTEMCTL, "daemon-reload"):
            return False
        file = _unit_file(service)
        command = _exec_line(service_commands.service_command(service))
        if not _write_unit(file, command, _template_name(service)) and start:
            warn(service_commands.describe_edited_file(file, command))
        self.update_restart_rules(service)
        steps = [("daemon-reload",), ("enable", str(file)), *[("restart", service.name)] * start]
        return all(service_commands.command_succeeds(*_SYSTEMCTL, *words) for words in steps)

    def is_installed(self, service: ServiceDefinition) -> bool:
        return presence.exists(_unit_file(service))

    def is_running(self, service: ServiceDefinition) -> bool | None:
        state = _query(service, "is-active")
        return state not in {"inactive", "failed"} if state else None

    def start(self, service: ServiceDefinition) -> None:
        service_commands.require_success(*_SYSTEMCTL, "restart", service.name)

    def stop(self, service: ServiceDefinition) -> None:
        service_commands.require_success(*_SYSTEMCTL, "stop", service.name)

    def remove(self, service: ServiceDefinition) -> None:
        self.stop(service)
        service_commands.require_success(*_SYSTEMCTL, "disable", service.name)
        service_commands.delete_definition(_unit_file(service))
        service_commands.command_succeeds(*_SYSTEMCTL, "daemon-reload")

    def restart_command(self, service: ServiceDefinition) -> str:
        return f"systemctl --user restart {service.name}"

    def describe_limits(self, service: ServiceDefinition) -> str | None:  # noqa: ARG002
        lingers = service_commands.command_succeeds("loginctl", "enable-linger")
        if (limit := wsl.describe_limit(["sleep", "infinity"])) or lingers:
            return limit
        return (
            f"Runs while you are logged in. To run always: sudo loginctl enable-linger {getuser()}"
        )

    def update_restart_rules(self, service: ServiceDefinition) -> None:
        file = _unit_file(service)
        if presence.exists(file):
            old = os.fsdecode(file.read_bytes())
            if (new := _upgrade_restart_rules(old, _template_name(service))) != old:
                service_commands.write_keeping_mode(file, os.fsencode(new))
                service_commands.command_succeeds(*_SYSTEMCTL, "daemon-reload")

    def has_failed(self, service: ServiceDefinition) -> bool:
        return _query(service, "is-failed") == "failed"

    def log_location(self, service: ServiceDefinition) -> str:
        return f"journalctl --user -u {service.name}"

    def read_log_tail(self, service: ServiceDefinition, since_ms: int) -> str:
        since = f"--since=@{since_ms // 1000}"
        done = service_commands.run_program(
            "journalctl", "--user", "-q", "-u", service.name, since, "-n", "8", "-o", "cat"
        )
        return "" if done is None else done.stdout


def _exec_line(command: list[str]) -> str:
    """Return the value of ``ExecStart``. Some characters are allowed only in arguments."""
    if re.search(r"""["'\\$\x00-\x1f]""", command[0]):
        command = service_commands.env_command((), command)
    return service_commands.unit_command_line(command)


def _query(service: ServiceDefinition, verb: str) -> str:
    """Return the state of a unit, or an empty string if systemd cannot be asked."""
    done = service_commands.run_program(*_SYSTEMCTL, verb, service.name)
    return "" if done is None else done.stdout.strip()


def _unit_file(service: ServiceDefinition) -> Path:
    return service.config_directory.parent / "systemd/user" / f"{service.name}.service"


def _template_name(service: ServiceDefinition) -> str:
    return f"{service.template or service.name}.service"


def _read_unit_template(name: str) -> str:
    return (files("aeorsync.system.linux") / name).read_text("utf-8")


def _write_unit(file: Path, command: str, template: str) -> bool:
    """Set a unit's command. Returns False if the user has customized the command.

    The rest of the file is preserved, and so is its mode, since it may contain a passphrase.
    """
    is_new = not presence.exists(file)
    unit = _read_unit_template(template) if is_new else os.fsdecode(file.read_bytes())
    found = re.search(r"^ExecStart=([^\r\n]*)", unit, re.MULTILINE)
    if found is None or not (
        is_new
        or service_commands.normalize_command(found[1])
        == service_commands.normalize_command(command)
    ):
        return False
    if is_new or found[1] != command:
        service_commands.write_keeping_mode(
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
