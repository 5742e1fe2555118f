"""Runs services from ``@reboot`` lines of the user's crontab, where nothing better exists.

Cron does not track the process. It is found again by its command line, on systems with ``/proc``.
"""

import os
import re
import shlex
import signal
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.runtime.service_log import ManagerWithLogFile
from aeorsync.system.interface.services import (
    ManagerKind,
    ServiceDefinition,
    ServiceError,
)
from aeorsync.system.posix import processes, service_commands, wsl

_CRON_LINE: Final = re.compile(r"@reboot (.*) > /dev/null 2>&1")
_NO_CRONTAB: Final = re.compile("no crontab|no such file", re.IGNORECASE)
_LOCATION_VARIABLES: Final = ("AEORSYNC_CONFIG=", "XDG_CONFIG_HOME=", "XDG_STATE_HOME=")
_PROCESSES: Final = Path("/proc")
_STOP_POLLS: Final = 600
_STOP_POLL_S: Final = 0.1


class Cron(ManagerWithLogFile):
    """The user's crontab."""

    kind = ManagerKind.CRON
    replaces_running_process = False

    def install(
        self,
        service: ServiceDefinition,
        *,
        start: bool,
        warn: Callable[[str], None],  # noqa: ARG002
    ) -> bool:
        command = service_commands.service_command(service)
        # In a crontab, a percent sign ends the command.
        line = f"@reboot {shlex.join(command)} > /dev/null 2>&1".replace("%", "\\%")
        try:
            before = _read_table()
            if line not in before:
                # An earlier line would start first at boot, without the variables of this one.
                _write_table([one for one in before if not _command_in_line(one, service)], line)
        except ServiceError:
            return False
        if start:
            # A folder that another process is syncing stays with that process.
            processes.start_detached(command)
        return True

    def is_installed(self, service: ServiceDefinition) -> bool:
        return bool(_installed_command(service))

    def is_running(self, service: ServiceDefinition) -> bool | None:
        pids = _find_processes(service)
        return None if pids is None else bool(pids)

    def start(self, service: ServiceDefinition) -> None:
        if self.is_running(service):
            self.stop(service)
        command = _installed_command(service)
        if not command:
            raise ServiceError("its line is no longer in the crontab")
        try:
            processes.start_detached(command)
        except OSError as error:
            raise ServiceError(f"cannot run {command[0]}: {error.strerror}") from error

    def stop(self, service: ServiceDefinition) -> None:
        pids = _find_processes(service)
        if pids is None:
            raise ServiceError("cron does not track its process. Find it with ps, and kill it")
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
        for _ in range(_STOP_POLLS):
            if not self.is_running(service):
                return
            time.sleep(_STOP_POLL_S)
        raise ServiceError("its process is still running")

    def remove(self, service: ServiceDefinition) -> None:
        _write_table([line for line in _read_table() if not _command_in_line(line, service)])
        try:
            self.stop(service)
        except ServiceError as error:
            raise ServiceError(f"its crontab line was deleted, but {error}") from error

    def restart_command(self, service: ServiceDefinition) -> str:
        return f"nohup {shlex.join(service_commands.service_command(service))} > /dev/null 2>&1 &"

    def describe_limits(self, service: ServiceDefinition) -> str | None:
        # Without systemd, WSL does not start cron either.
        return wsl.describe_limit(service_commands.service_command(service))


def _read_table() -> list[str]:
    listed = service_commands.run_program("crontab", "-l")
    # The table is written as a whole: one that could not be read would be lost.
    if listed is None or (listed.returncode and not _NO_CRONTAB.search(listed.stderr)):
        raise ServiceError("the crontab cannot be read")
    return listed.stdout.split("\n")


def _write_table(lines: list[str], new_line: str = "") -> None:
    kept = "\n".join(lines).rstrip()
    text = f"{kept}\n{new_line}\n" if new_line else f"{kept}\n"
    service_commands.require_success("crontab", "-", given=text.lstrip())


def _installed_command(service: ServiceDefinition) -> list[str]:
    with suppress(ServiceError):
        for line in _read_table():
            if command := _command_in_line(line, service):
                return command
    return []


def _command_in_line(line: str, service: ServiceDefinition) -> list[str]:
    """Return the command of a line that runs the service with its settings, by any program."""
    found = _CRON_LINE.fullmatch(line.replace("\\%", "%"))
    try:
        words = shlex.split(found[1]) if found else []
    except ValueError:
        return []
    is_same = _locations(words) == _locations(list(service.variables))
    return words if is_same and _runs_service(words, service) else []


def _locations(words: list[str]) -> set[str]:
    return {word for word in words if word.startswith(_LOCATION_VARIABLES)}


def _runs_service(words: list[str], service: ServiceDefinition) -> bool:
    own, wanted = (
        service_commands.normalize_command(service_commands.unit_command_line(command))
        for command in (words, service_commands.service_command(service))
    )
    return own == wanted


def _find_processes(service: ServiceDefinition) -> list[int] | None:
    """Return the processes of a service; None where the system does not list processes."""
    if not (_PROCESSES / "self/cmdline").exists():
        return None
    return [
        int(one.name) for one in _PROCESSES.glob("[0-9]*") if _is_service_process(one, service)
    ]


def _is_service_process(process: Path, service: ServiceDefinition) -> bool:
    """Whether a process runs the service for these settings, and was not started by hand."""
    try:
        words = os.fsdecode((process / "cmdline").read_bytes()).split("\0")[:-1]
        # The interpreter and its options precede the program.
        at = next((at for at, word in enumerate(words) if Path(word).name == "aeorsync"), None)
        if at is None or not _runs_service(["/aeorsync", *words[at + 1 :]], service):
            return False
        variables = os.fsdecode((process / "environ").read_bytes()).split("\0")
        return (
            process.stat().st_uid == os.getuid()
            and (process / "fd/1").readlink() == Path(os.devnull)
            and f"HOME={Path.home()}" in variables
            and _locations(variables) == _locations(list(service.variables))
        )
    except OSError:  # it has exited, or belongs to another user
        return False
