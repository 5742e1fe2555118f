"""The desktop on macOS: a launch agent, Finder Quick Actions, and AppleScript notifications."""

import ctypes
import os
import plistlib
import shlex
import shutil
from contextlib import suppress
from pathlib import Path
from typing import Final

from aeorsync.system.interface.desktop import FILE_ACTIONS, EntrySettings, FileAction
from aeorsync.system.macos.native.feature import NativeFeature, bind, require
from aeorsync.system.posix.desktop import entry_command, program_command, write_entry

_LABEL: Final = "aeorsync-desktop"
_APPLICATION_SERVICES: Final = (
    "/System/Library/Frameworks/ApplicationServices.framework/ApplicationServices"
)
_CURRENT_PROCESS: Final = (0, 2)
_UI_ELEMENT_APPLICATION: Final = 4
_NOTIFICATION_SCRIPT: Final = (
    "on run argv",
    "display notification (item 2 of argv) with title (item 1 of argv)",
    "end run",
)


def install_entries(settings: EntrySettings) -> None:
    for action in FILE_ACTIONS:
        contents = _workflow_bundle(action) / "Contents"
        write_entry(contents / "document.wflow", plistlib.dumps(_workflow(settings, action)))
        write_entry(contents / "Info.plist", plistlib.dumps(_service(action)))
    agent = {
        "Label": _LABEL,
        "ProgramArguments": entry_command(settings, ["desktop"]),
        "RunAtLoad": True,
        "LimitLoadToSessionType": "Aqua",
        "ProcessType": "Interactive",
    }
    write_entry(_agent_file(), plistlib.dumps(agent))


def remove_entries(settings: EntrySettings) -> None:  # noqa: ARG001
    _agent_file().unlink(missing_ok=True)
    for action in FILE_ACTIONS:
        with suppress(FileNotFoundError):
            shutil.rmtree(_workflow_bundle(action))


def has_login_entry(settings: EntrySettings) -> bool:  # noqa: ARG001
    return _agent_file().exists()


def _agent_file() -> Path:
    return Path.home() / "Library" / "LaunchAgents" / f"{_LABEL}.plist"


def _workflow_bundle(action: FileAction) -> Path:
    return Path.home() / "Library" / "Services" / f"{action.label}.workflow"


def _service(action: FileAction) -> dict[str, object]:
    service = {
        "NSMenuItem": {"default": action.label},
        "NSMessage": "runWorkflowAsService",
        "NSRequiredContext": {"NSApplicationIdentifier": "com.apple.finder"},
        "NSSendFileTypes": ["public.item"],
    }
    return {"NSServices": [service]}


def _workflow(settings: EntrySettings, action: FileAction) -> dict[str, object]:
    """Return an Automator workflow with one step, which runs a shell command."""
    strings = {"Container": "List", "Types": ["com.apple.cocoa.string"]}
    step = {
        "AMAccepts": {**strings, "Optional": True},
        "AMProvides": strings,
        "ActionBundlePath": "/System/Library/Automator/Run Shell Script.action",
        "ActionName": "Run Shell Script",
        "ActionParameters": {
            "COMMAND_STRING": f'{shlex.join(entry_command(settings, action.arguments))} "$1"',
            "CheckedForUserDefaultShell": True,
            "inputMethod": 1,  # as arguments
            "shell": "/bin/sh",
        },
        "BundleIdentifier": "com.apple.RunShellScript",
        "Class Name": "RunShellScriptAction",
    }
    return {
        "AMDocumentVersion": "2",
        "actions": [{"action": step}],
        "connectors": {},
        "workflowMetaData": {
            "serviceApplicationBundleID": "com.apple.finder",
            "serviceInputTypeIdentifier": "com.apple.Automator.fileSystemObject",
            "serviceOutputTypeIdentifier": "com.apple.Automator.nothing",
            "workflowTypeIdentifier": "com.apple.Automator.servicesMenu",
        },
    }


def run_without_windows() -> None:
    os.environ["QT_MAC_DISABLE_FOREGROUND_APPLICATION_TRANSFORM"] = "1"
    # That is not enough for the Python of Homebrew or python.org, which is itself an app.
    NativeFeature("TransformProcessType", _leave_dock).load()


def _leave_dock() -> None:
    parameters = (ctypes.c_void_p, ctypes.c_uint32)
    transform = bind(
        "TransformProcessType", ctypes.c_int32, *parameters, library=_APPLICATION_SERVICES
    )
    process = (ctypes.c_uint32 * 2)(*_CURRENT_PROCESS)
    require(not transform(process, _UI_ELEMENT_APPLICATION), "the system refused it")


def qt_advice() -> str:
    return "Update macOS, and install aeorsync[desktop] again"


def escape_notification(text: str) -> str:
    return text


def notification_command(title: str, text: str) -> list[str] | None:
    # Notification Center accepts only signed app bundles. The texts never become script source.
    script = [word for line in _NOTIFICATION_SCRIPT for word in ("-e", line)]
    return ["/usr/bin/osascript", *script, "--", title, text]


def is_own_connection(server_port: int, client_port: int) -> bool:  # noqa: ARG001
    return True  # a browser receives a link as an Apple event
