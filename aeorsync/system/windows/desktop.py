"""The desktop on Windows: the user's ``Run`` key and Explorer's context menu."""

import subprocess
import sys
import winreg
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.system.interface.desktop import FILE_ACTIONS, EntrySettings, FileAction

assert sys.platform == "win32"  # noqa: S101 - for the type checker

_USER: Final = winreg.HKEY_CURRENT_USER
_RUN_KEY: Final = r"Software\Microsoft\Windows\CurrentVersion\Run"
_RUN_VALUE: Final = "aeorsync-desktop"
_FILE_CLASSES: Final = ("*", "Directory")


def program_command() -> list[str]:
    return [str(Path(sys.executable).with_name("pythonw.exe")), "-P", "-m", "aeorsync"]


def install_entries(settings: EntrySettings) -> None:  # noqa: ARG001
    for action in FILE_ACTIONS:
        # Explorer replaces %1 with the path, and %% with a percent sign.
        command = _format_command(*action.arguments).replace("%", "%%") + ' "%1"'
        for key in _verb_keys(action):
            _set_value(rf"{key}\command", "", command)
            _set_value(key, "", action.label)
            _set_value(key, "MultiSelectModel", "Single")
    _set_value(_RUN_KEY, _RUN_VALUE, _format_command("desktop"))


def remove_entries(settings: EntrySettings) -> None:  # noqa: ARG001
    with suppress(FileNotFoundError), winreg.OpenKey(_USER, _RUN_KEY, 0, winreg.KEY_WRITE) as run:
        winreg.DeleteValue(run, _RUN_VALUE)
    for action in FILE_ACTIONS:
        for key in _verb_keys(action):
            for path in (rf"{key}\command", key):
                with suppress(FileNotFoundError):
                    winreg.DeleteKey(_USER, path)


def has_login_entry(settings: EntrySettings) -> bool:  # noqa: ARG001
    with suppress(OSError), winreg.OpenKey(_USER, _RUN_KEY) as run:
        return bool(winreg.QueryValueEx(run, _RUN_VALUE)[0])
    return False


def _verb_keys(action: FileAction) -> list[str]:
    return [rf"Software\Classes\{name}\shell\aeorsync.{action.name}" for name in _FILE_CLASSES]


def _format_command(*arguments: str) -> str:
    return subprocess.list2cmdline([*program_command(), *arguments])


def _set_value(path: str, name: str, text: str) -> None:
    with winreg.CreateKeyEx(_USER, path, 0, winreg.KEY_SET_VALUE) as key:
        winreg.SetValueEx(key, name, 0, winreg.REG_SZ, text)


def run_without_windows() -> None:
    """Do nothing, because only a window would appear in the task bar."""


def qt_advice() -> str:
    return "Update Windows, and install aeorsync[desktop] again"


def escape_notification(text: str) -> str:
    return text  # desktop-notifier escapes the XML of a toast


def notification_command(title: str, text: str) -> list[str] | None:  # noqa: ARG001
    return None


def is_own_connection(server_port: int, client_port: int) -> bool:  # noqa: ARG001
    return True  # only administrators can read the command lines of other users
