"""``aeorsync sync pause`` and ``aeorsync sync resume`` (`folder.ledger.user_pauses`).

``pause`` waits until no process has the folders open, and fails if one keeps syncing. Both
commands apply to mounts too.
"""

import json
import os
import textwrap
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from aeorsync.cli.commands import UsageError
from aeorsync.config.folders import parse_local
from aeorsync.config.values import Exit, RawValue, parse_duration
from aeorsync.config.xdg import app_directory
from aeorsync.device.service.folder_list import ListedFolder, list_folders, list_mount, user_pauses
from aeorsync.device.service.folder_status import ClientState, describe_pause
from aeorsync.device.service.mounts import mount_states
from aeorsync.device.service.user_records import user_registry
from aeorsync.errors import BusyError, StartupError
from aeorsync.runtime import clock
from aeorsync.runtime.command_lines import command_line
from aeorsync.runtime.redact import redact

CLOSE_TIMEOUT_S: Final = 15.0
_POLL_S: Final = 0.1
_MAX_PAUSE_S: Final = 365 * 24 * 3600
_STILL_OPEN: Final = (
    "Its client has not stopped yet, and pauses as soon as it can. Check with: aeorsync sync "
    "status"
)


def pause_folders(text: str | None, duration: str | None, *, as_json: bool) -> int:
    """Pause the folder that contains the path ``text``, or all; return the exit code."""
    seconds = None if duration is None else _parse_length(duration)
    local = _find_folder(text)
    pauses = user_pauses()
    _store(lambda: pauses.pause(local, seconds))
    obstacles = _wait_until_closed(local)
    found = {path: pauses.find(path) for path in obstacles}
    if as_json:
        objects = [
            {
                "local": str(path),
                "is_paused": not obstacles[path],
                "pause": msgspec.to_builtins(pause),
                "advice": obstacles[path],
            }
            for path, pause in found.items()
        ]
        print(json.dumps({"folders": objects}))  # noqa: T201 - this line is the product
    else:
        for path, pause in found.items():
            if obstacles[path]:
                _print_state(path, "NOT paused", obstacles[path])
            else:
                _print_state(path, describe_pause(pause) if pause else "the pause has ended")
        resume = command_line("sync", "resume", *([] if local is None else [local]))
        print(f"To resume: {redact(resume)}")  # noqa: T201
    return Exit.DATA_LOCKED if any(obstacles.values()) else Exit.OK


def resume_folders(text: str | None, *, as_json: bool) -> None:
    """Resume the folder that contains the path ``text``, or all."""
    local = _find_folder(text, allow_none=True)
    listed = _listed(local)
    _store(lambda: user_pauses().resume(local))
    was_paused = {one.local: one.status.pause is not None for one in listed}
    running = {one.local for one in listed if one.status.client is not ClientState.NONE}
    if as_json:
        objects = [
            {"local": str(path), "was_paused": was, "is_running": path in running}
            for path, was in was_paused.items()
        ]
        print(json.dumps({"folders": objects}))  # noqa: T201 - this line is the product
        return
    for path in filter(was_paused.get, was_paused):
        advice = (
            ""
            if path in running
            else "No client is running, so nothing is synced until you start one."
        )
        _print_state(path, "resumed", advice)
    if not any(was_paused.values()):
        text = "No folder was paused." if local is None else f"{local} was not paused."
        print(redact(text))  # noqa: T201


def _parse_length(text: str) -> int:
    try:
        return parse_duration(RawValue(text, "--for"), 1, _MAX_PAUSE_S)
    except StartupError as error:
        raise UsageError(f"{error.message}; nothing was paused") from error


def _find_folder(text: str | None, *, allow_none: bool = False) -> Path | None:
    """Return the innermost synced folder that contains a path; None stands for all folders."""
    if text is None:
        if not (allow_none or _listed(None)):
            raise UsageError("no folder is synced; nothing was paused")
        return None
    path = user_registry().recorded_spelling(parse_local(RawValue(text, "FOLDER")))
    known = {one.local for one in (*list_folders().folders, *_list_unmounted())}
    real = Path(os.path.realpath(path))  # a mount point is recorded without symlinks
    found = next((top for top in (path, *path.parents, real, *real.parents) if top in known), None)
    if found is None:
        reason = f"{redact(str(path))} is not in a synced folder; aeorsync sync status lists them"
        raise UsageError(reason)
    return found


def _store(change: Callable[[], None]) -> None:
    try:
        change()
    except BusyError as error:
        raise StartupError(error.message, Exit.DATA_LOCKED) from error
    except OSError as error:
        reason = f"cannot write to {app_directory('XDG_STATE_HOME')}: {error.strerror}"
        raise StartupError(f"{reason}; nothing was changed", Exit.DATA_UNUSABLE) from error


def _listed(local: Path | None) -> Sequence[ListedFolder]:
    """Return all folders and running mounts, or those at a path, including unmounted ones."""
    listed = list_folders().folders
    if local is None:
        return listed
    return [one for one in (*listed, *_list_unmounted()) if one.local == local]


def _list_unmounted() -> list[ListedFolder]:
    states = mount_states(app_directory("XDG_STATE_HOME"))
    return [found for state in states if not state.is_running and (found := list_mount(state))]


def _wait_until_closed(local: Path | None) -> dict[Path, str]:
    """Return for each folder why it is still being synced, or an empty string."""
    now = clock.SystemClock().monotonic
    began = now()
    while True:
        obstacles: dict[Path, str] = {}
        for one in _listed(local):
            obstacles.setdefault(one.local, "")
            if one.status.pause and one.record.is_running:
                obstacles[one.local] = _STILL_OPEN
        if not any(obstacles.values()) or now() - began >= CLOSE_TIMEOUT_S:
            return obstacles
        clock.sleep(_POLL_S)


def _print_state(path: Path, state: str, advice: str = "") -> None:
    print(f"{redact(str(path))}: {state}")  # noqa: T201 - these lines are the product
    if advice:
        print(textwrap.indent(textwrap.fill(advice, 77), "  "))  # noqa: T201
