"""Runs services as LaunchAgents of the user, or with cron while nobody is logged in."""

import errno
import os
import plistlib
import re
import shlex
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final
from xml.parsers.expat import ExpatError

from aeorsync.runtime import presence
from aeorsync.runtime.service_log import ManagerWithLogFile
from aeorsync.system.interface.services import (
    ManagerKind,
    ServiceDefinition,
    ServiceError,
    ServiceManager,
)
from aeorsync.system.posix import service_commands
from aeorsync.system.posix.cron import Cron
from aeorsync.system.posix.service_commands import program_command, supervise

_UNLOAD_PAUSES_S: Final = (0.25, 0.5, 1, 2, 4, 8, 16)
"""Together longer than the 20 s after which launchd kills a process that it was to stop."""
_PRIVACY_SETTINGS: Final = "System Settings > Privacy & Security"


def managers() -> tuple[ServiceManager, ...]:
    return Launchd(), Cron()


class Launchd(ManagerWithLogFile):
    """The launchd domain of the user's graphical session."""

    kind = ManagerKind.LAUNCHD

    def install(
        self, service: ServiceDefinition, *, start: bool, warn: Callable[[str], None]
    ) -> bool:
        file, command = _agent_file(service), service_commands.service_command(service)
        agent = {
            "Label": service.name,
            "ProgramArguments": command,
            "RunAtLoad": True,
            "KeepAlive": {"SuccessfulExit": False},
        }
        if not presence.exists(file):
            service_commands.write_keeping_mode(file, plistlib.dumps(agent))
        elif not _set_launch_agent_command(file, command) and start:
            warn(service_commands.describe_edited_file(file, shlex.join(command)))
        try:
            if start:
                self.start(service)
        except ServiceError:
            return False
        return True

    def is_installed(self, service: ServiceDefinition) -> bool:
        return presence.exists(_agent_file(service))

    def is_running(self, service: ServiceDefinition) -> bool | None:
        done = service_commands.run_program("launchctl", "print", _target(service))
        if done is None:
            return None
        return bool(
            re.search(r"^\s*(pid = \d+|state = spawn scheduled)", done.stdout, re.MULTILINE)
        )

    def start(self, service: ServiceDefinition) -> None:
        if not service_commands.command_succeeds("launchctl", "print", _domain()):  # as under ssh
            raise ServiceError("it runs only while you are logged in at the screen of this Mac")
        service_commands.command_succeeds(
            "launchctl", "bootout", _target(service)
        )  # it may run already
        # bootout returns before the process has ended, and bootstrap fails until then.
        bootstrap = ("launchctl", "bootstrap", _domain(), str(_agent_file(service)))
        for seconds in _UNLOAD_PAUSES_S:
            if service_commands.command_succeeds(*bootstrap):
                return
            time.sleep(seconds)
        service_commands.require_success(*bootstrap)

    def stop(self, service: ServiceDefinition) -> None:
        # Its exit code says little: it also fails if the agent is not loaded or is still exiting.
        service_commands.command_succeeds("launchctl", "bootout", _target(service))
        for seconds in (0, *_UNLOAD_PAUSES_S):
            time.sleep(seconds)
            if not service_commands.command_succeeds("launchctl", "print", _target(service)):
                return
        raise ServiceError("launchd has not unloaded it")

    def remove(self, service: ServiceDefinition) -> None:
        self.stop(service)
        service_commands.delete_definition(_agent_file(service))

    def restart_command(self, service: ServiceDefinition) -> str:
        return f"launchctl kickstart -k {_target(service)}"

    def describe_limits(self, service: ServiceDefinition) -> str:  # noqa: ARG002
        return "Runs while you are logged in."

    def restarts_this_process(self, service: ServiceDefinition) -> bool:
        # launchd distinguishes only zero from other exit codes. It sets this to the agent's label.
        return os.environ.get("XPC_SERVICE_NAME") == service.name

    def permission_advice(self, reason: str | None) -> str:
        # A command in Terminal has Terminal's permissions. An agent needs its own.
        program = os.path.realpath(sys.executable)
        if reason is None:
            return f"macOS may be asking whether to allow {Path(program).name}: check the screen."
        if os.strerror(errno.EPERM) in reason:
            return (
                "macOS keeps background programs out of Documents, Desktop, Downloads and "
                f"external disks. Open {_PRIVACY_SETTINGS} > Full Disk Access and add {program}."
            )
        if os.strerror(errno.EHOSTUNREACH) in reason:
            return (
                "If the server is on, macOS may be keeping the service off the local network. "
                f"Open {_PRIVACY_SETTINGS} > Local Network and allow {Path(program).name}."
            )
        return ""


def _agent_file(service: ServiceDefinition) -> Path:
    return Path(f"~/Library/LaunchAgents/{service.name}.plist").expanduser()


def _domain() -> str:
    return f"gui/{os.getuid()}"


def _target(service: ServiceDefinition) -> str:
    return f"{_domain()}/{service.name}"


def _set_launch_agent_command(file: Path, command: list[str]) -> bool:
    """Set a LaunchAgent's command. Returns False if the user has customized the command."""
    try:
        agent = plistlib.loads(file.read_bytes())
        is_ours = service_commands.normalize_command(
            service_commands.unit_command_line(agent["ProgramArguments"])
        ) == service_commands.normalize_command(service_commands.unit_command_line(command))
    except ExpatError, ValueError, LookupError, TypeError, AttributeError:
        agent, is_ours = {}, False
    if is_ours and agent["ProgramArguments"] != command:
        service_commands.write_keeping_mode(
            file, plistlib.dumps(agent | {"ProgramArguments": command})
        )
    return is_ours
