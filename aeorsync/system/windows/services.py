"""Starts services at login from the user's ``Run`` key, each under a `supervisor`."""

import os
import subprocess
import sys
import sysconfig
import time
import winreg
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from aeorsync.runtime.service_log import ManagerWithLogFile
from aeorsync.system.interface.processes import Signal
from aeorsync.system.interface.services import (
    ManagerKind,
    ServiceDefinition,
    ServiceError,
    ServiceManager,
)
from aeorsync.system.windows import files, processes, supervisor
from aeorsync.system.windows.supervisor import StoredDefinition, program_command, supervise

assert sys.platform == "win32"  # noqa: S101 - for the type checker


_RUN_KEY: Final = r"Software\Microsoft\Windows\CurrentVersion\Run"
_APPROVED_KEY: Final = r"Software\Microsoft\Windows\CurrentVersion\Explorer\StartupApproved\Run"
"""Here the Settings app and Task Manager record which values the user has turned off."""
_MAX_RUN_COMMAND: Final = 260
_LAUNCHER: Final = "aeorsync-background.exe"
_PROFILE_VARIABLES: Final = ("LOCALAPPDATA", "USERPROFILE")
_POLL_S: Final = 0.1
_START_POLLS: Final = 600
_STOP_POLLS: Final = int((supervisor.STOP_TIMEOUT_S + 10) / _POLL_S)


def managers() -> tuple[ServiceManager, ...]:
    return (Autostart(),)


class Autostart(ManagerWithLogFile):
    """The programs that Explorer starts when the user logs in."""

    kind = ManagerKind.AUTOSTART

    def install(
        self, service: ServiceDefinition, *, start: bool, warn: Callable[[str], None]
    ) -> bool:
        try:
            with _as_service_error():
                _register(service)
            if start:
                self.start(service)
        except ServiceError as error:
            if start:
                warn(f"Cannot set up {service.name}: {error}.")
            return False
        return True

    def is_installed(self, service: ServiceDefinition) -> bool:
        command = str(_read_value(_RUN_KEY, service.name)).lower()
        return str(_definition_file(service)).lower() in command or bool(self.is_running(service))

    def is_running(self, service: ServiceDefinition) -> bool | None:
        try:
            return supervisor.find_pid(_definition_file(service)) is not None
        except OSError:
            return None

    def start(self, service: ServiceDefinition) -> None:
        self.stop(service)
        with _as_service_error():
            pid = processes.start_detached(_login_command(service))
        for _ in range(_START_POLLS):
            if self.is_running(service):
                return
            if not processes.is_alive(pid):
                break
            time.sleep(_POLL_S)
        raise ServiceError(f"it did not start; see {self.log_location(service)}")

    def stop(self, service: ServiceDefinition) -> None:
        pid = None
        with _as_service_error():
            for _ in range(_STOP_POLLS):
                if (pid := supervisor.find_pid(_definition_file(service))) is None:
                    return
                with suppress(ProcessLookupError):  # it is just starting or exiting
                    processes.send_signal(pid, Signal.TERMINATE)
                time.sleep(_POLL_S)
        raise ServiceError(
            f"it does not respond. End it: {processes.format_kill_command(pid or 0)}"
        )

    def remove(self, service: ServiceDefinition) -> None:
        self.stop(service)
        file = _definition_file(service)
        with _as_service_error():
            for key in (_RUN_KEY, _APPROVED_KEY):
                with suppress(FileNotFoundError), _open_key(key, winreg.KEY_SET_VALUE) as opened:
                    winreg.DeleteValue(opened, service.name)
            for suffix in (".json", ".lock"):  # the log stays
                with suppress(FileNotFoundError):
                    files.remove(file.with_suffix(suffix))

    def restart_command(self, service: ServiceDefinition) -> str:
        return f"aeorsync service start {service.name.removeprefix('aeorsync-')}"

    def end_process_command(self, pid: int) -> str:
        return processes.format_kill_command(pid)

    def describe_limits(self, service: ServiceDefinition) -> str:
        approval = _read_value(_APPROVED_KEY, service.name)
        if isinstance(approval, bytes) and approval and approval[0] & 1:
            return "It will not start at your next login. Turn it on in Settings > Apps > Startup."
        return "Runs while you are logged in."

    def has_failed(self, service: ServiceDefinition) -> bool:
        return self.is_running(service) is False


def _register(service: ServiceDefinition) -> None:
    """Store the definition, and then the value that refers to it."""
    command = subprocess.list2cmdline(_login_command(service))
    if len(command) > _MAX_RUN_COMMAND:
        raise ServiceError(
            f"Windows runs no command over {_MAX_RUN_COMMAND} characters at login. "
            "Install aeorsync in a folder with a shorter path"
        )
    at_login = supervisor.login_environment()
    variables = {
        name: value
        for name in _PROFILE_VARIABLES
        if (value := os.environ.get(name)) and value != at_login.get(name)
    }
    variables |= dict(one.split("=", 1) for one in service.variables)
    codes = list(service.final_exit_codes)
    definition = StoredDefinition(
        list(service.arguments), variables, codes, service.prints_secrets
    )
    definition.write(_definition_file(service))
    user = winreg.HKEY_CURRENT_USER
    with winreg.CreateKeyEx(user, _RUN_KEY, 0, winreg.KEY_SET_VALUE) as key:
        winreg.SetValueEx(key, service.name, 0, winreg.REG_SZ, command)


def _definition_file(service: ServiceDefinition) -> Path:
    return service.state_directory / "services" / f"{service.name}.json"


def _login_command(service: ServiceDefinition) -> list[str]:
    launcher = Path(sysconfig.get_path("scripts"), _LAUNCHER)
    if launcher.is_file():
        return [str(launcher), str(_definition_file(service))]
    # The launcher is elsewhere after "pip install --user", and missing in a source tree.
    python = str(Path(sys.executable).with_name("pythonw.exe"))
    return [python, "-P", "-m", "aeorsync.cli.background", str(_definition_file(service))]


def _open_key(path: str, access: int) -> winreg.HKEYType:
    return winreg.OpenKey(winreg.HKEY_CURRENT_USER, path, 0, access)


def _read_value(path: str, name: str) -> object:
    try:
        with _open_key(path, winreg.KEY_QUERY_VALUE) as key:
            return winreg.QueryValueEx(key, name)[0]
    except OSError:
        return None


@contextmanager
def _as_service_error() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        where = f"{error.filename}: " if error.filename else ""
        raise ServiceError(f"{where}{error.strerror or error}") from error
